//! Builds the report of a run, and writes these files to the run directory:
//!
//! * `results.json` and `report.html`: the verdict, its evidence and the figures;
//! * `history.jsonl`: all ops and faults, for `harness check`;
//! * `messages.jsonl`: the journal of the messages and of the nodes' own output;
//! * `results.edn`, `history.edn` and `node-logs/`, as Maelstrom has them.

mod edn;
mod page;
mod run_record;
mod text;

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::time::Duration;

use checker::Witness;
use history::{Plain, Writer};
use report::exit::CliError;
use report::{Coverage, RunDirectory, RunRecord, Synopsis};
use serde::Serialize;

pub(crate) use self::text::{announcement, print};
use crate::challenges::Grade;
use crate::coverage::{coverage, has_peer_messages};
use crate::driver::{
    Counts, DriverVerdict, Ending, FaultKind, Finding, PlainHistory, Record, Results, Script, SetFigures,
    Traffic,
};
use crate::test::Test;

/// The name of the nodes' working directory inside the run directory.
pub(crate) const NODE_FILES: &str = "node-files";

/// The percentiles that Maelstrom reports for stable latency, the time until a value appears in every read.
const PERCENTILES: [usize; 5] = [0, 50, 95, 99, 100];

/// The report of a run: the engine-independent [`RunRecord`], plus Maelstrom-specific details.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    #[serde(skip)]
    pub(crate) record: RunRecord,
    /// The name of the rule that was broken.
    rule: Option<&'static str>,
    /// The string that groups equal failures: the name of the violated rule, plus the cause if a node
    /// crashed.
    pub(crate) signature: Option<String>,
    witness: Option<Box<Witness>>,
    /// Violations other than the primary one in `rule`, excluding those listed in `stricter`.
    other_findings: Vec<BrokenRule>,
    /// The last log lines of the node that crashed or didn't respond.
    node_output: Vec<String>,
    strict: bool,
    /// True if only Maelstrom's own checks decided the verdict.
    maelstrom_rules: bool,
    /// The violations that only the `--strict` checks detect, excluding the primary one in `rule`.
    stricter: Vec<BrokenRule>,
    remarks: Vec<String>,
    targets: Vec<Grade>,

    /// Maelstrom's name for the workload. `workload` is the name that `harness check` uses.
    maelstrom_workload: String,
    workload: Option<&'static str>,
    ops: Counts,
    by_f: BTreeMap<String, Counts>,
    messages: Messages,
    set: Option<SetFigures>,
    /// The time until a value appears in every read, keyed by percentile.
    stable_latencies_ms: BTreeMap<usize, u64>,
    /// The number of set elements that were lost, at one node or more.
    #[serde(skip)]
    missing_values: usize,
    #[serde(skip)]
    directory: PathBuf,
    /// The EDN results to print for scripts, if the harness runs as a drop-in replacement for Maelstrom.
    #[serde(skip)]
    edn: Option<String>,
    /// The explanation of the rule that was broken.
    #[serde(skip)]
    synopsis: Option<Synopsis>,
}

#[derive(Debug, Serialize)]
struct BrokenRule {
    rule: &'static str,
    sentence: String,
}

impl From<&Finding> for BrokenRule {
    fn from(finding: &Finding) -> BrokenRule {
        BrokenRule { rule: finding.rule, sentence: finding.sentence.clone() }
    }
}

#[derive(Debug, Serialize)]
struct Messages {
    clients: Traffic,
    servers: Traffic,
    /// The average number of messages between servers per op.
    per_op: Option<f64>,
}

/// Applies a challenge's targets and a course step's rules to the verdict. Returns a grade for each target.
pub(crate) fn grade(test: &Test, record: &Record, results: &mut Results) -> Vec<Grade> {
    // Report violations of a step's rules first. They are closer to the root cause than the symptoms that
    // clients see.
    if record.ending == Ending::Complete {
        let majority = test.majority.and_then(|duty| duty.check(record));
        let broken: Vec<Finding> =
            test.rules.iter().filter_map(|rule| rule(record)).chain(majority).collect();
        for finding in broken.into_iter().rev() {
            // Skip rules that already have a finding. A run is graded again when it is saved, and that must
            // not reorder its findings.
            if results.findings().all(|known| known.rule != finding.rule) {
                results.put_first(finding);
            }
        }
    }
    let targets = test.targets.map_or_default(|targets| targets.grade(record, results));
    if let Some(Grade { name, unit, value, below, .. }) = targets.iter().find(|grade| !grade.met)
        && results.verdict == DriverVerdict::Valid
    {
        let sentence = format!(
            "the results are correct, but a target was missed: {name} {value:.1}{unit}, not below {below}{unit}"
        );
        results.verdict = DriverVerdict::Invalid(Finding::new("target", sentence));
    }

    let cuts_links = |kind: &FaultKind| matches!(kind, FaultKind::Partition | FaultKind::Isolate);
    if test.settings.nodes.len() == 1
        && test.settings.nemesis.iter().any(cuts_links)
        && results.verdict == DriverVerdict::Valid
    {
        results.verdict =
            DriverVerdict::Unknown("a partition needs at least 2 nodes; set --node-count".to_owned());
    }
    targets
}

/// Grades a finished run and writes its run directory. `planned` is the fault and op script that the run
/// started with.
pub(crate) fn conclude(
    test: &Test,
    directory: &RunDirectory,
    planned: &Script,
    record: &Record,
    mut results: Results,
) -> Result<Report, CliError> {
    let targets = grade(test, record, &mut results);
    let coverage = coverage(&test.settings, planned, record);
    let mut report = Report::new(test, directory, record, &results, targets, coverage);

    let history = results.strict_history.as_ref().unwrap_or(&record.history);
    write(directory, "history.jsonl", |out| write_history(Writer::new(Unflushed(out)), history))?;
    write(directory, "history.edn", |out| write_history(Writer::edn(Unflushed(out)), &record.history))?;
    write(directory, "messages.jsonl", |out| {
        record.journal.entries.iter().try_for_each(|entry| {
            serde_json::to_writer(&mut *out, entry)?;
            writeln!(out)
        })
    })?;
    let edn = edn::results(&test.settings, record, &results);
    directory.write("results.edn", &edn).map_err(CliError::internal)?;
    directory
        .write(RunDirectory::PAGE, page::page(test, record, history, &results, &report))
        .map_err(CliError::internal)?;
    report.full_record().save(directory).map_err(CliError::internal)?;
    report.edn = test.is_drop_in.then_some(edn);
    Ok(report)
}

impl Report {
    fn new(
        test: &Test,
        directory: &RunDirectory,
        record: &Record,
        results: &Results,
        targets: Vec<Grade>,
        coverage: Coverage,
    ) -> Report {
        let journal = &record.journal;
        let finding =
            if let DriverVerdict::Invalid(finding) = &results.verdict { Some(finding) } else { None };
        let stricter = results.stricter.iter().filter(|stricter| Some(*stricter) != finding);
        let other_findings = results.findings().skip(1).filter(|other| !results.stricter.contains(other));
        let latency = |percentile: usize| Some((percentile, results.set.as_ref()?.latency(percentile)?));

        let mut remarks = results.remarks.clone();
        remarks.extend(stall_note(results));
        if results.verdict == DriverVerdict::Valid {
            remarks.extend(idle_faults(test, record).map(str::to_owned));
        }
        let lost = results.set.as_ref().map(|set| set.lost.len());
        let lost_anywhere = results.fates.as_ref().map_or(0, |fates| fates.lost.len());
        let missing_values = lost.map_or(0, |lost| lost.max(lost_anywhere));
        if let Some(lost) = lost.filter(|lost| (1..missing_values).contains(lost)) {
            remarks.push(format!(
                "{missing_values} values are missing from the final read of at least one node; \
                 Maelstrom's rule and :lost-count consider only the very last read, which lacks {lost}"
            ));
        }
        if journal.left_out > 0 {
            remarks.push(format!(
                "the journal is full, so it omits {} later messages or log lines",
                journal.left_out
            ));
        }

        Report {
            record: run_record::new(test, directory, record, results, coverage),
            rule: finding.map(|finding| finding.rule),
            signature: finding.map(Finding::signature),
            other_findings: other_findings.map(BrokenRule::from).collect(),
            witness: finding.and_then(|finding| finding.witness.clone()),
            node_output: finding.map_or_default(|finding| finding.output.clone()),
            strict: test.settings.strict,
            maelstrom_rules: !test.settings.needs_safety,
            stricter: stricter.map(BrokenRule::from).collect(),
            remarks,
            targets,
            maelstrom_workload: test.settings.workload.to_string(),
            workload: test.settings.workload.in_registry(),
            ops: results.ops,
            by_f: results.by_f.clone(),
            messages: Messages {
                clients: journal.clients,
                servers: journal.servers,
                per_op: results.ops.per_op(journal.servers.sent),
            },
            set: results.set.clone(),
            stable_latencies_ms: PERCENTILES.into_iter().filter_map(latency).collect(),
            missing_values,
            directory: directory.path().to_owned(),
            edn: None,
            synopsis: finding.map(|finding| crate::finding::convert(finding, record).synopsis()),
        }
    }

    /// Returns the record with this engine's details, as it is saved and printed.
    pub(crate) fn full_record(&self) -> RunRecord<&Report> {
        self.record.clone().with_details(self)
    }
}

/// Converts a Maelstrom verdict into the engine-independent verdict, dropping the reason.
fn typed(verdict: &DriverVerdict) -> report::RunVerdict {
    match verdict {
        DriverVerdict::Valid => report::RunVerdict::Valid,
        DriverVerdict::Invalid(_) => report::RunVerdict::Invalid,
        DriverVerdict::Unknown(_) => report::RunVerdict::Unknown,
    }
}

/// Returns a note if the cluster stopped serving requests. Returns `None` if the run is already invalid.
pub(crate) fn stall_note(results: &Results) -> Option<String> {
    let stall = results.stall.as_ref().filter(|stall| stall.is_notable)?;
    let has_failed = matches!(results.verdict, DriverVerdict::Invalid(_));
    (!has_failed).then(|| stall.sentence.clone())
}

/// Returns a note for the user if faults were requested but none had any effect.
fn idle_faults(test: &Test, record: &Record) -> Option<&'static str> {
    let Record { journal, script, .. } = record;
    let affects_node = script.faults.iter().any(|planned| ["pause", "kill"].contains(&planned.fault.name()));
    if test.settings.nemesis.is_empty() || journal.disturbed > 0 || affects_node {
        return None;
    }
    if has_peer_messages(&test.settings, record) {
        Some("no fault affected a message between nodes")
    } else {
        Some("the nodes sent each other no messages, which is fine: network faults can't affect them")
    }
}

/// Converts nanoseconds to seconds.
pub(crate) fn seconds(time: u64) -> f64 {
    Duration::from_nanos(time).as_secs_f64()
}

/// Streams a large file into the run directory.
fn write(
    directory: &RunDirectory,
    name: &str,
    fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), CliError> {
    let mut out = BufWriter::new(directory.create_file(name).map_err(CliError::internal)?);
    let written = fill(&mut out).and_then(|()| out.flush());
    written.map_err(|error| CliError::internal(format_args!("{}: {error}", directory.file(name).display())))
}

/// A writer that ignores flushes. The history writer flushes after every line, which is only useful while a
/// run is in progress.
struct Unflushed<'a>(&'a mut dyn Write);

impl Write for Unflushed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_history(mut writer: Writer<Unflushed<'_>, Plain>, history: &PlainHistory) -> io::Result<()> {
    crate::driver::lines(history).try_for_each(|line| writer.line(line)).map_err(io::Error::other)
}
