//! Renders the terminal summary of a real run from its record.
//!
//! Both `harness run` and `harness show` use this module. Records from earlier releases have no `findings`,
//! so their summary uses the `reason` field.

use std::time::Duration;

use history::text::count;
use report::{Finding, RunDirectory, RunVerdict, Synopsis, TerminalSummary};
use runner::results::{Counts, Untested, VirtualTime};
use runner::{Observed, RealRun};

/// The maximum number of secondary findings to describe. If there are more, only their headlines are listed,
/// to leave room for the main finding.
const MAX_DESCRIBED_FINDINGS: usize = 3;

/// The shortest time without a successful write that the summary mentions.
const MIN_OUTAGE: Duration = Duration::from_secs(1);

pub(crate) fn summary(record: &RealRun) -> TerminalSummary {
    let mut summary = TerminalSummary::new(record.verdict);
    if record.verdict == RunVerdict::Valid {
        explain_valid(&record.details, &mut summary);
    } else {
        explain_problems(record, &mut summary);
    }
    if record.details.recheck.is_some() && record.findings.is_empty() {
        summary.field(
            "warning",
            "the recorded run failed, but this replay is a different run and proves no fix",
        );
    }
    if let Some(virtual_time) = &record.details.virtual_time {
        explain_virtual_time(virtual_time, &mut summary);
    }

    summary.setbacks(&record.coverage);

    // Show the full coverage only if there are no findings, which need the space.
    if record.verdict != RunVerdict::Invalid && record.findings.is_empty() {
        explain_coverage(record, &mut summary);
    } else if let Some((tested, rest)) = record.coverage.requests().tested() {
        summary.field("tested", format_args!("{tested} {rest}"));
    }
    add_pointers(record, &mut summary);
    summary
}

/// Adds a section about the most serious finding, or about why the run is inconclusive, and lists the other
/// problems.
pub(crate) fn explain_problems(record: &RealRun, summary: &mut TerminalSummary) {
    let mut synopses = record.problems().map(Finding::synopsis);
    let main = synopses.next().unwrap_or_else(|| {
        let is_invalid = record.verdict == RunVerdict::Invalid;
        let mut synopsis =
            Synopsis::new(if is_invalid { "a violation was found" } else { "the run has no verdict" });
        synopsis.add_sentence(record.reason.as_deref().unwrap_or_default());
        synopsis
    });
    summary.finding(record.verdict, &main);
    let others: Vec<Synopsis> = synopses.collect();
    if others.len() > MAX_DESCRIBED_FINDINGS {
        let headlines: Vec<&str> = others.iter().map(|other| other.headline.as_str()).collect();
        summary.field(&format!("{} more findings", others.len()), headlines.join("; "));
    } else {
        for other in &others {
            summary.also(other);
        }
    }
}

fn explain_valid(Observed { figures, writes, .. }: &Observed, summary: &mut TerminalSummary) {
    let Counts { ok, fail, info } = figures.ops;
    if figures.ops == Counts::default() {
        summary.section(RunVerdict::Valid, "no violation was found");
    } else {
        let all = count(ok + fail + info, "operation");
        let counts = format!("{ok} succeeded, {fail} failed, {info} with an unknown outcome");
        summary.section(RunVerdict::Valid, format_args!("no violation in {all}: {counts}"));
    }
    if let Some(lost @ 1..) = writes.lost() {
        let all = count(writes.acknowledged(), "acknowledged write");
        summary.sentence(format_args!("The system lost {lost} of {all}, which this workload allows."));
    }
}

fn explain_coverage(record: &RealRun, summary: &mut TerminalSummary) {
    let Observed { untested, coverage_notes, logs, writes, .. } = &record.details;
    summary.coverage(&record.coverage);
    // Warn about untested faults only in a valid run. An unknown run already explains why it is inconclusive.
    if record.verdict == RunVerdict::Valid {
        for Untested { fault, why } in untested {
            summary.field("warning", format_args!("{fault} was requested, but {why}"));
        }
    }
    for note in coverage_notes {
        summary.sentence(note);
    }
    for line in logs.lines() {
        summary.field("log", line);
    }
    // Mention the longest time without a successful write only if there are no notes about coverage. The
    // summary has limited rows, and those notes matter more.
    let has_notes = !coverage_notes.is_empty() || !untested.is_empty();
    let outage = writes.longest_outage().unwrap_or_default();
    if outage >= MIN_OUTAGE && !has_notes {
        let seconds = outage.as_secs_f64();
        summary.field("longest time without a successful write", format_args!("{seconds:.1} s"));
    }
}

fn add_pointers(record: &RealRun, summary: &mut TerminalSummary) {
    if let Some(directory) = &record.directory
        && directory.join(RunDirectory::FAILED_COMMANDS).is_file()
    {
        summary.file_of_run("output of failed commands", directory, RunDirectory::FAILED_COMMANDS);
    }
    match &record.directory {
        Some(directory) if record.report().is_some() => {
            summary.file_of_run("report", directory, RunDirectory::PAGE);
        }
        Some(directory) if directory.join("nodes").is_dir() => {
            summary.file_of_run("output of the nodes", directory, "nodes");
        }
        _ => {}
    }
    if let Some(command) = &record.details.recheck {
        summary.command("to test a fix", command);
    }
    match &record.details.virtual_time {
        Some(virtual_time) => summary.command("replay", &virtual_time.replay),
        None if record.commands.repeat.is_empty() => {}
        None => summary.command("repeat", &record.commands.repeat),
    }
}

fn explain_virtual_time(virtual_time: &VirtualTime, summary: &mut TerminalSummary) {
    let is_recorded_run = virtual_time.is_recorded_run == Some(true);
    if is_recorded_run {
        summary.field("virtual time", "this run is identical to the recorded run");
    }
    if let Some(repetition) = virtual_time.repetition()
        && (!is_recorded_run || virtual_time.difference.is_some())
    {
        summary.field("virtual time", repetition);
    }
    for note in &virtual_time.notes {
        summary.field("note", note);
    }
}
