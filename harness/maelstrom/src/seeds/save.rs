//! Minimizes the run of a seed if it is invalid, and writes the folder of what is left.

use std::io;
use std::path::{Path, PathBuf};

use engine::{Example, Folder};
use frontend::Board;
use frontend::exit::Refusal;
use frontend::flags::count;
use frontend::render::Lines;
use frontend::signals::stop_on_signal;
use maelstrom_core::{Entry, Fate, Finding, Notice, Observer as _, Record};
use maelstrom_search::{Case, Run, Shrunk};
use serde_json::{Value, json};

use super::args::CaseFile;
use super::trials::{Repetition, Trial, Trials};
use crate::live::Live;
use crate::report::{self, seconds};
use crate::test::Test;

/// How many ops and faults of a minimized case are printed.
const MAX_LISTED: usize = 30;

/// A run whose folder has been written.
pub(super) struct Saved {
    folder: PathBuf,
    pub(super) text: String,
    pub(super) object: Value,
    /// The smaller case, and why it is invalid.
    minimized: Option<(Case, String)>,
}

impl Saved {
    /// Gives the example of this run its folder, and the minimized case.
    pub(super) fn describe_in(&self, example: &mut Example) {
        example.folder = Some(self.folder.clone());
        if let Some((case, sentence)) = &self.minimized {
            example.ops = case.ops().len() as u64;
            example.faults = case.script.faults.len() as u64;
            example.evidence = timeline(case).join("\n");
            example.sentence.clone_from(sentence);
            example.minimized = true;
        }
    }
}

/// Saves a run. If it is invalid, `finding` selects the finding to reduce and to report first.
pub(super) fn save(
    trials: &Trials<'_>,
    out: &Path,
    trial: Trial,
    finding: Option<&Finding>,
) -> Result<Saved, Refusal> {
    let of_seed = trials.test.with_seed(trial.seed);
    let test = Test { out: out.to_owned(), ..of_seed.for_case(&trial.case) };
    let mut lines = Lines::default();
    let mut remarks = Vec::from_iter(of_seed.drawn_settings(&trial.case));
    if let Some(repetition) = trial.repetition {
        let sentence = format!("seed {} is invalid, and {}", trial.seed, repetition.text());
        // Minimizing takes a while, so this is said first. The page has it only if it is a warning.
        if trials.seeds.part.is_none() {
            test.output.print(&format!("{sentence}\n"))?;
        }
        if repetition != Repetition::Exact {
            remarks.push(sentence);
        }
    }
    if trials.is_virtual {
        remarks.extend(doubt(&trial));
    }
    let shrunk = match finding {
        Some(finding) => shrink(trials, &trial, finding)?,
        None => None,
    };
    let folder = test.create_folder()?;

    let (mut run, mut planned, mut minimized) = (trial.run, trial.case.script, None);
    put_first(&mut run, finding);
    if let Some(Shrunk { case, run: mut smaller, is_finished, .. }) = shrunk {
        put_first(&mut smaller, finding);
        describe_minimizing(&mut lines, &run, &case, &smaller, is_finished);

        let path = CaseFile::of(&of_seed, &case).write(&folder)?;
        remarks.push(format!("this is the minimized run; add `--replay {path}` to repeat only that"));
        remarks.extend(lost_by_reducing(&run, &smaller));
        run = smaller;
        planned = case.script.clone();
        minimized = run.finding().map(|finding| (case, finding.sentence.clone()));
    }

    write_logs(&test, &folder, &run.record).map_err(Refusal::broken)?;
    run.results.remarks.extend(remarks);
    let report = report::conclude(&test, &folder, &planned, &run.record, run.results)?;
    let mut object = json!(report);
    object["repetition"] = json!(trial.repetition);
    object["minimized"] = json!(minimized.as_ref().map(|(case, _)| CaseFile::of(&of_seed, case)));
    let text = format!("{lines}{}", report.text());
    Ok(Saved { folder: folder.path().to_owned(), text, object, minimized })
}

/// Makes the finding with the same signature the reason for the verdict.
fn put_first(run: &mut Run, finding: Option<&Finding>) {
    if let Some(same) = finding.and_then(|finding| run.finding_named(&finding.signature())) {
        run.results.put_first(same.clone());
    }
}

/// Returns a remark on each finding and stack trace that only the original run has.
fn lost_by_reducing(original: &Run, reduced: &Run) -> Vec<String> {
    let mut remarks = Vec::new();
    for finding in original.results.findings() {
        if reduced.finding_named(&finding.signature()).is_none() {
            remarks.push(format!("before minimizing, the run was also invalid: {}", finding.sentence));
        }
    }
    for (signature, remark) in &original.results.stack_traces {
        if !reduced.results.stack_traces.contains_key(signature) {
            remarks.push(format!("before minimizing, {remark}"));
        }
    }
    remarks
}

/// What else may explain a node that crashed or stayed silent.
fn doubt(Trial { seed, run, .. }: &Trial) -> Option<String> {
    let finding = run.finding()?;
    // Then the program has said what went wrong.
    if run.results.stack_trace.is_some() || finding.has_stack_trace() {
        return None;
    }
    if !["crash", "setup", "no-success", "unanswered", "availability"].contains(&finding.rule) {
        return None;
    }
    Some(format!(
        "if the program shows no cause, try `--seed {seed} --real-time`: virtual time does not emulate everything"
    ))
}

fn describe_minimizing(lines: &mut Lines, whole: &Run, case: &Case, smaller: &Run, is_finished: bool) {
    // Leaving things out can lead to another failure of the same rule, so the reader gets to compare.
    if let (Some(before), Some(after)) = (whole.finding(), smaller.finding())
        && before.sentence != after.sentence
    {
        lines.add(format_args!("before minimizing: {}", before.sentence));
    }

    let (before, after) = (size(&whole.record), size(&smaller.record));
    let timeline = timeline(case);
    if timeline.is_empty() {
        lines.add(format_args!("minimized from {before}: the failure needs none of them"));
    } else {
        let limit = if is_finished { "" } else { ", until the search was stopped" };
        lines.add(format_args!("minimized from {before} to {after}{limit}; times count from the first:"));
    }
    for line in timeline.iter().take(MAX_LISTED) {
        lines.add(format_args!("  {line}"));
    }
    if timeline.len() > MAX_LISTED {
        lines.add(format_args!("  and {} more", timeline.len() - MAX_LISTED));
    }
    let final_reads = smaller.results.ops.count.saturating_sub(case.ops().len() as u64);
    if final_reads > 0 {
        let reads = count(final_reads, "final read");
        lines.add(format_args!("  then time to settle, and {reads}, which every run of this workload has"));
    }
}

fn shrink(trials: &Trials<'_>, trial: &Trial, finding: &Finding) -> Result<Option<Shrunk>, Refusal> {
    // A missed target is an average over all ops.
    let has_cause = finding.rule != "target";
    // Minimizing in real time takes minutes, so it must be asked for.
    let is_wanted = trials.seeds.shrinks && (trials.is_virtual || trials.seeds.is_real_time);
    let cannot_repeat = trials.is_virtual && trial.repetition == Some(Repetition::NoFailure);
    if !is_wanted || !has_cause || cannot_repeat {
        return Ok(None);
    }
    let board = Board::new();
    let mut shown = None;
    let mut progress = |case: &Case| {
        let (ops, faults) = (case.ops().len() as u64, case.script.faults.len() as u64);
        // A case may also get smaller by getting shorter.
        if shown == Some((ops, faults)) {
            return;
        }
        board.state(|| {
            shown = Some((ops, faults));
            format!(
                "minimizing: {} and {} are left; Ctrl-C stops here",
                count(ops, "op"),
                count(faults, "fault")
            )
        });
    };
    let shrunk = trials.with_subject(|subject| {
        maelstrom_search::shrink_finding(subject, &trial.case, &trial.run, finding, &mut progress)
    });
    board.end();
    shrunk
}

/// Such as `3 ops and 1 fault`, without the final reads.
fn size(Record { script, .. }: &Record) -> String {
    let ops = script.ops.as_ref().map_or(0, Vec::len);
    format!("{} and {}", count(ops as u64, "op"), count(script.faults.len() as u64, "fault"))
}

/// The ops and faults of a case in the order of their times, a line for each.
fn timeline(case: &Case) -> Vec<String> {
    let nodes = &case.settings.nodes;
    let mut events = Vec::new();
    for planned in &case.script.faults {
        let length = seconds(planned.until - planned.from);
        events.push((planned.from, format!("{}, for {length:.3} s", planned.fault)));
    }
    for op in case.ops() {
        let value = if op.value.is_null() { String::new() } else { format!(" {}", op.value) };
        let key = op.key.as_ref().map(|key| format!(" of key {key}")).unwrap_or_default();
        events.push((op.time, format!("{}{value}{key} at {}", op.f, nodes[op.client % nodes.len()])));
    }
    events.sort_by_key(|(time, _)| *time);
    // As on the page, times count from the first event.
    let first = events.first().map_or(0, |(time, _)| *time);
    events.into_iter().map(|(time, text)| format!("{:7.3} s  {text}", seconds(time - first))).collect()
}

/// Writes the logs of the nodes, and prints what the flags `--log-…` ask for, as during a run in real time.
fn write_logs(test: &Test, folder: &Folder, record: &Record) -> io::Result<()> {
    let nodes = &test.settings.nodes;
    let mut live = Live::new(&folder.file("node-logs"), nodes, test.logging, stop_on_signal())?;
    for entry in &record.journal.entries {
        match entry {
            Entry::Log(line) => {
                let position = nodes.iter().position(|node| *node == line.node).unwrap_or_default();
                live.notice(line.time, Notice::Logged(position, &line.text));
            }
            Entry::Message(sent) => {
                let line = format!(r#"{{"src":"{}","dest":"{}","body":{}}}"#, sent.src, sent.dest, sent.body);
                live.notice(sent.time, Notice::Sent(&line));
                if let (Some(time), Fate::Delivered | Fate::Duplicate) = (sent.arrived, sent.fate) {
                    live.notice(time, Notice::Received(&line));
                }
            }
            _ => {}
        }
    }
    live.finish()
}
