//! Renders the summary of a real run from its `results.json`.
//!
//! A run that has just ended and one that `harness show` reads from disk take this same path. Results of earlier releases
//! have no synopses, so their summary falls back on the reason.

use std::fs;
use std::path::{Path, PathBuf};

use engine::{Coverage, Folder, Synopsis, Verdict};
use frontend::TerminalSummary;
use frontend::exit::Refusal;
use frontend::flags::count;
use runner::{Commands, LogReport};
use serde::Deserialize;
use serde_json::Value;

/// Shorter pauses in the writes are not worth a line, in seconds.
const MIN_OUTAGE: f64 = 1.0;

/// The keys of `results.json` that a summary needs.
#[derive(Deserialize)]
pub(crate) struct RunResults {
    verdict: Verdict,
    #[serde(flatten)]
    optional: OptionalKeys,
}

/// Older runs lack some of these, and so does a run that ended before it had a history.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OptionalKeys {
    reason: Option<String>,
    folder: Option<PathBuf>,
    findings: Vec<Problem>,
    doubts: Vec<Problem>,
    figures: Option<Figures>,
    writes: Writes,
    coverage: Coverage,
    coverage_notes: Vec<String>,
    untested: Vec<UntestedFault>,
    logs: LogReport,
    commands: Commands,
    virtual_time: Option<VirtualTime>,
    /// The command that tests a fix, if this replay differs from the failed run that it repeats.
    recheck: Option<String>,
}

/// A finding or a doubt.
#[derive(Deserialize)]
struct Problem {
    name: String,
    sentence: String,
    synopsis: Option<Synopsis>,
}

#[derive(Deserialize)]
struct Figures {
    ops: OpCounts,
}

#[derive(Deserialize)]
struct OpCounts {
    ok: u64,
    fail: u64,
    info: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Writes {
    acknowledged: u64,
    lost: Option<u64>,
    longest_outage_s: Option<f64>,
}

#[derive(Deserialize)]
struct UntestedFault {
    fault: String,
    why: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct VirtualTime {
    repeated: Option<bool>,
    is_recorded_run: Option<bool>,
    difference: Option<String>,
    replay: String,
    notes: Vec<String>,
}

impl RunResults {
    /// Converts the object that `--json` prints.
    pub(crate) fn from_object(object: &Value) -> Result<RunResults, Refusal> {
        RunResults::deserialize(object).map_err(Refusal::broken)
    }

    /// Reads the results in the directory of a run, which may have been moved since.
    pub(crate) fn read(directory: &Path) -> Result<RunResults, Refusal> {
        let path = directory.join(Folder::RESULTS);
        let failure = |why: &dyn std::fmt::Display| Refusal::wrong(format_args!("{}: {why}", path.display()));
        if !path.is_file() {
            return Err(failure(
                &"there is no such file; `harness runs` lists the runs and shows which were interrupted",
            ));
        }
        let bytes = fs::read(&path).map_err(|error| failure(&error))?;
        let mut results: RunResults = serde_json::from_slice(&bytes).map_err(|error| {
            failure(&format_args!(
                "these are not the results of a single `harness run` ({error}); try `harness open`"
            ))
        })?;
        results.optional.folder = Some(directory.to_owned());
        Ok(results)
    }

    pub(crate) fn verdict(&self) -> Verdict {
        self.verdict
    }

    pub(crate) fn summary(&self) -> TerminalSummary {
        let mut summary = TerminalSummary::new(self.verdict);
        let keys = &self.optional;
        if self.verdict == Verdict::Valid {
            keys.explain_valid(&mut summary);
        } else {
            self.explain_problems(&mut summary);
        }
        if keys.recheck.is_some() && keys.findings.is_empty() {
            summary.field(
                "warning",
                "the recorded run failed, but this replay is a different run and proves no fix",
            );
        }
        if let Some(virtual_time) = &keys.virtual_time {
            virtual_time.explain(&mut summary);
        }

        // A finding matters more than the tests that were left out.
        if self.verdict != Verdict::Invalid && keys.findings.is_empty() {
            keys.explain_coverage(&mut summary, self.verdict);
        }
        keys.add_pointers(&mut summary);
        summary
    }

    /// Starts a section with the most serious finding or doubt, and names the others.
    pub(crate) fn explain_problems(&self, summary: &mut TerminalSummary) {
        let OptionalKeys { reason, findings, doubts, .. } = &self.optional;
        // Doubts don't weaken a violation.
        let doubts = if self.verdict == Verdict::Invalid { &[] } else { doubts.as_slice() };
        let mut synopses = findings.iter().chain(doubts).map(Problem::synopsis);
        let main = synopses.next().unwrap_or_else(|| {
            let is_invalid = self.verdict == Verdict::Invalid;
            let mut synopsis =
                Synopsis::new(if is_invalid { "a violation was found" } else { "the run has no verdict" });
            synopsis.add_sentence(reason.as_deref().unwrap_or_default());
            synopsis
        });
        summary.finding(self.verdict, &main);
        for other in synopses {
            summary.also(&other);
        }
    }
}

impl OptionalKeys {
    fn explain_valid(&self, summary: &mut TerminalSummary) {
        match &self.figures {
            Some(Figures { ops: OpCounts { ok, fail, info } }) => {
                let all = count(ok + fail + info, "operation");
                let counts = format!("{ok} succeeded, {fail} failed, {info} with an unknown outcome");
                summary.section(Verdict::Valid, format_args!("no violation in {all}: {counts}"));
            }
            None => summary.section(Verdict::Valid, "no violation was found"),
        }
        if let Some(lost @ 1..) = self.writes.lost {
            let all = count(self.writes.acknowledged, "acknowledged write");
            summary.sentence(format_args!("The system lost {lost} of {all}, which this workload allows."));
        }
    }

    fn explain_coverage(&self, summary: &mut TerminalSummary, verdict: Verdict) {
        summary.coverage(&self.coverage);
        // For an unknown run, the doubts have said this already.
        if verdict == Verdict::Valid {
            for UntestedFault { fault, why } in &self.untested {
                summary.field("warning", format_args!("{fault} was requested, but {why}"));
            }
        }
        for note in &self.coverage_notes {
            summary.sentence(note);
        }
        for line in self.logs.lines() {
            summary.field("log", line);
        }
        // This figure must not take a row from the notes, which limit the verdict.
        let has_notes = !self.coverage_notes.is_empty() || !self.untested.is_empty();
        if let Some(seconds @ MIN_OUTAGE..) = self.writes.longest_outage_s
            && !has_notes
        {
            summary.field("longest time without a successful write", format_args!("{seconds:.1} s"));
        }
    }

    fn add_pointers(&self, summary: &mut TerminalSummary) {
        match &self.folder {
            Some(folder) if folder.join(Folder::PAGE).is_file() => {
                summary.file_of_run("report", folder, Folder::PAGE);
            }
            Some(folder) if folder.join("nodes").is_dir() => {
                summary.file_of_run("output of the nodes", folder, "nodes");
            }
            _ => {}
        }
        if let Some(command) = &self.recheck {
            summary.command("to test a fix", command);
        }
        match &self.virtual_time {
            Some(virtual_time) => summary.command("replay", &virtual_time.replay),
            None if self.commands.repeat.is_empty() => {}
            None => summary.command("repeat", &self.commands.repeat),
        }
    }
}

impl Problem {
    fn synopsis(&self) -> Synopsis {
        self.synopsis.clone().unwrap_or_else(|| {
            let mut synopsis = Synopsis::new(&self.name);
            synopsis.add_sentence(&self.sentence);
            synopsis
        })
    }
}

impl VirtualTime {
    fn explain(&self, summary: &mut TerminalSummary) {
        if self.is_recorded_run == Some(true) {
            summary.field("virtual time", "this run is identical to the recorded run");
        } else if self.repeated == Some(true) {
            summary.field("virtual time", "a second run repeated it exactly");
        }
        if let Some(difference) = &self.difference {
            summary.field("virtual time", format_args!("a second run was different: {difference}"));
        }
        for note in &self.notes {
            summary.field("note", note);
        }
    }
}
