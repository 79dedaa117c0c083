//! Derives a run's verdict, its coverage, and the notes about what it didn't test.

use std::fmt;

use faulty_disk::model::{NameModel, Sector};
use history::text::count;
use report::{Coverage, Fact, RunVerdict, Synopsis};
use serde::{Serialize, Serializer};

use super::failure::FailureReport;
use super::{Findings, States};
use crate::args::{CrashSettings, DATA, OUTPUT};
use crate::blindness::{Blindness, late_output};
use crate::check::Checker;
use crate::explore::Explored;
use crate::record::Recorded;
use crate::states::CrashPointCounts;

pub(super) struct Conclusion {
    pub(super) verdict: RunVerdict,
    /// The synopsis in one line, for `--json` and JUnit. None if the verdict is valid.
    pub(super) reason: Option<String>,
    pub(super) synopsis: Synopsis,
}

/// A note about something that the run didn't test or the report doesn't show.
pub(crate) struct Note {
    /// `not tested` or `not shown`.
    pub(super) label: &'static str,
    pub(super) text: String,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.label, self.text)
    }
}

impl Serialize for Note {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Decides the verdict. A confirmed failure always makes it invalid. Otherwise, a problem such as a flaky
/// check or an unfinished program makes it unknown.
pub(super) fn conclude(
    recorded: &Recorded,
    findings: &Findings,
    failures: &[FailureReport],
    states: &States,
    checker: &Checker<'_>,
) -> Conclusion {
    if let Some(failure) = failures.iter().find(|failure| failure.certain) {
        return violation(failure, states, findings.explored.groups.len());
    }
    if let Some(doubt) = doubt(recorded, findings, checker) {
        return doubt;
    }
    let mut synopsis =
        Synopsis::new(format!("the check passes after a power failure, in {}", states.describe()));
    let operations = count(recorded.recording.steps.len(), "file operation");
    synopsis.add_sentence(&format!("the program ran once, with {operations}"));
    Conclusion { verdict: RunVerdict::Valid, reason: None, synopsis }
}

fn violation(failure: &FailureReport, states: &States, kinds: usize) -> Conclusion {
    let share = |noun| format!("the check fails in {} of {}", states.failed, count(states.checked, noun));
    let mut synopsis = Synopsis::new(format!("after a power failure, {}", failure.symptom()));
    synopsis.add_sentence(&failure.explanation);
    synopsis.add_sentence(&share("simulated disk state"));

    let excerpt = if failure.message.is_empty() { &failure.ending } else { &failure.message };
    let for_example = if kinds > 1 { ", for example" } else { "" };
    let reason = format!("{}{for_example}: {excerpt}", share("state"));
    Conclusion { verdict: RunVerdict::Invalid, reason: Some(reason), synopsis }
}

fn doubt(recorded: &Recorded, findings: &Findings, checker: &Checker<'_>) -> Option<Conclusion> {
    let explored = &findings.explored;
    let check_failure = findings.kinds.first().map(|finding| &finding.example.check_failure);
    Some(if let Some(flaw) = &recorded.flaw {
        unknown("the recording failed", Some(flaw), None)
    } else if checker.is_interrupted() {
        unknown("interrupted", None, None)
    } else if let Some(check_failure) = check_failure.filter(|check_failure| check_failure.is_undecided) {
        let detail = format!("it was killed: {}", check_failure.ending);
        unknown("the check did not finish", Some(&detail), Some("fix the check, or raise --check-timeout"))
    } else if check_failure.is_some() {
        let detail = "it failed once, but passed when it was repeated on the same state";
        let hint = "if checks share a port or a file, use --threads 1";
        unknown("the check is flaky", Some(detail), Some(hint))
    } else if let Some(cut) = &recorded.cut {
        unknown("the program did not finish", Some(&format!("it was stopped: {cut}")), None)
    } else if !recorded.has_states() {
        let hint = format!("pass {DATA} to the program as the directory to write to");
        unknown(&format!("the program changed nothing in {DATA}"), None, Some(&hint))
    } else if !explored.is_complete && explored.lossy == 0 {
        unknown("no sampled state lost a write", None, Some("raise --max-states"))
    } else {
        blind_check(findings.blindness?)
    })
}

fn blind_check(blindness: Blindness) -> Conclusion {
    match blindness {
        Blindness::NoOutput => {
            let detail = format!("the check reads {OUTPUT}, but the program printed nothing");
            let hint = "print a line to standard output for each acknowledged write";
            unknown("no write was acknowledged", Some(&detail), Some(hint))
        }
        Blindness::BufferedOutput => {
            let detail = "all acknowledgements came after the last sync, which hides any that are too early";
            let hint = "flush each line; for a C program, put `stdbuf -oL` before the command";
            unknown("the output is buffered", Some(detail), Some(hint))
        }
        Blindness::ToLosses => {
            let detail = "it also passes if all writes are lost";
            let hint =
                format!("require the data that {OUTPUT} acknowledges, or remove {OUTPUT} from the check");
            unknown("the check accepts lost writes", Some(detail), Some(&hint))
        }
        Blindness::ToEverything => {
            let detail = "it also passes if all writes are lost, and if all files are overwritten";
            let hint = format!(
                "look for a pipe or a later command that hides its exit code, and for data outside {DATA}. If it \
                 fails only at rare moments, raise --max-states"
            );
            unknown("the check cannot fail", Some(detail), Some(&hint))
        }
    }
}

fn unknown(headline: &str, detail: Option<&str>, hint: Option<&str>) -> Conclusion {
    let mut synopsis = Synopsis::new(headline);
    synopsis.add_sentence(detail.unwrap_or_default());
    synopsis.hint = hint.map(str::to_owned);
    let parts: Vec<&str> = [Some(headline), detail, hint].into_iter().flatten().collect();
    Conclusion { verdict: RunVerdict::Unknown, reason: Some(parts.join("; ")), synopsis }
}

/// Returns the numbers of checked crash points and states, and the kinds of state that the flags excluded.
pub(super) fn coverage(settings: &CrashSettings, explored: &Explored) -> Coverage {
    let mut coverage = Coverage::default();
    if explored.checked == 0 {
        return coverage;
    }
    coverage.add(Fact::CRASH_POINT, explored.checked_points as u64);
    coverage.add(Fact::CRASH_STATE, explored.checked as u64);
    coverage.add(Fact::STATE_WITH_LOSS, explored.lossy as u64);

    if !explored.is_complete && explored.checked == explored.selected {
        coverage.leave_out("states outside the sample (--max-states)");
    }
    if settings.rules.names == NameModel::Journal {
        coverage.leave_out("reordered directory changes (--crash-model posix)");
    }
    if settings.rules.sector == Sector::Page {
        coverage.leave_out("torn pages (--sector 512)");
    }
    coverage
}

/// Returns notes about failures that the report omits, and about behavior that wasn't tested.
pub(super) fn notes(recorded: &Recorded, findings: &Findings, checker: &Checker<'_>) -> Vec<Note> {
    let mut notes = Vec::new();
    if !recorded.has_states() {
        return notes;
    }
    let hidden = findings.explored.groups.len() - findings.kinds.len();
    if hidden > 0 {
        notes.push(Note { label: "not shown", text: format!("{} of failure", count(hidden, "more kind")) });
    }
    let untested = [
        untested_states(&findings.explored, checker),
        unrecorded(recorded),
        Vec::from_iter(untested_durability(recorded, findings, checker)),
    ];
    notes.extend(untested.into_iter().flatten().map(|text| Note { label: "not tested", text }));
    notes
}

fn untested_states(explored: &Explored, checker: &Checker<'_>) -> Vec<String> {
    let mut untested = Vec::new();
    if explored.checked < explored.selected {
        let why = if checker.is_interrupted() {
            "the run was interrupted"
        } else {
            "several checks did not finish"
        };
        untested.push(format!("{}, because {why}", count(explored.selected - explored.checked, "state")));
    }
    let CrashPointCounts { total, skipped, groups, skipped_groups } = explored.moments;
    if skipped > 0 {
        let covered = groups - skipped_groups;
        untested.push(format!(
            "{skipped} of {total} crash points; the sample covers {covered} of {} of similar points",
            count(groups, "group")
        ));
    }
    untested
}

/// Describes the parts of the program's behavior that the recording missed, such as the order of `mmap`
/// stores.
fn unrecorded(recorded: &Recorded) -> Vec<String> {
    let recording = &recorded.recording;
    let mut untested = Vec::new();
    if let [first, others @ ..] = &recording.mapped_files[..] {
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        untested.push(format!(
            "the order of stores into the mapped file {first}{more}; they are seen only at each sync"
        ));
    }
    if let Some(cut) = &recorded.cut {
        untested.push(format!("what the program does after op {} ({cut})", recording.steps.len()));
    }
    if recorded.was_outlived {
        untested.push("the program's other processes, which were killed when it exited".to_owned());
    }
    if recording.uncertain_ops() > 0 {
        untested.push(format!(
            "power failures before op {}, because a signal interrupted a call to `sync` or `syncfs`",
            recording.uncertain_ops()
        ));
    }
    untested
}

/// Explains why the check could not have noticed a lost acknowledged write. Returns `None` if there is no
/// such gap.
fn untested_durability(recorded: &Recorded, findings: &Findings, checker: &Checker<'_>) -> Option<String> {
    if !checker.reads_output() {
        return Some(format!("whether acknowledged writes survive, because the check has no {OUTPUT}"));
    }
    let why = "the output came after the last sync; flush each line";
    let is_late = findings.blindness.is_none() && late_output(recorded).is_some();
    is_late.then(|| format!("whether writes are acknowledged too early, because {why}"))
}
