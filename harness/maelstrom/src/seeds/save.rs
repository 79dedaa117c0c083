//! Writes the run directory for one seed. An invalid run is reduced first.

use std::io;
use std::path::{Path, PathBuf};

use history::text::count;
use itertools::Itertools as _;
use report::exit::CliError;
use report::render::Lines;
use report::signals::stop_on_signal;
use report::{Board, Example, RunDirectory, RunVerdict, TerminalSummary};
use serde_json::{Value, json};

use super::args::CaseFile;
use super::trials::{Repetition, Trial, Trials};
use super::variations::save_finding;
use crate::driver::{Entry, Fate, Finding, Notice, Observer as _, Record};
use crate::live::Live;
use crate::output::{self, Report, seconds};
use crate::search::{Case, Run, Shrunk};
use crate::test::Test;

/// The summary lists the steps of a reduced case only if there are at most this many. Longer lists need
/// `--verbose`.
const MAX_STEPS_IN_SUMMARY: usize = 2;

/// A run whose directory has been written.
pub(super) struct Saved {
    pub(super) directory: PathBuf,
    pub(super) report: Report,
    pub(super) object: Value,
    reduced: Option<Reduced>,
}

struct Reduced {
    case: Case,
    /// Why the reduced run is invalid.
    reason: String,
    /// A sentence that compares the case's size before and after reduction.
    sentence: String,
    /// Why the original run was invalid, if different from `reason`. Removing steps can lead to a different
    /// violation of the same rule.
    original_reason: Option<String>,
}

impl Saved {
    /// Sets the example's directory, and updates it to describe the reduced case if there is one.
    pub(super) fn describe_in(&self, example: &mut Example) {
        example.directory = Some(self.directory.clone());
        if let Some(Reduced { case, reason, sentence, .. }) = &self.reduced {
            example.ops = case.ops().len() as u64;
            example.faults = case.script.faults.len() as u64;
            example.steps = steps(case);
            example.evidence = example.steps.join("\n");
            example.sentence.clone_from(reason);
            example.synopsis = Some(self.report.synopsis());
            example.reduction = Some(sentence.clone());
            example.is_reduced = true;
        }
    }

    /// Returns the terminal summary of this run. `verdict` is the overall verdict for all seeds.
    pub(super) fn summary(&self, verdict: RunVerdict) -> TerminalSummary {
        let reduction = self.reduced.as_ref().map(|Reduced { case, sentence, .. }| {
            let steps = steps(case);
            let shown = if steps.len() <= MAX_STEPS_IN_SUMMARY { &steps[..] } else { &[] };
            [sentence].into_iter().chain(shown).join(" ")
        });
        self.report.summary(verdict, reduction.as_deref())
    }

    /// Returns the text for `--verbose`.
    pub(super) fn details(&self) -> String {
        let mut lines = Lines::default();
        if let Some(Reduced { case, original_reason, .. }) = &self.reduced {
            if let Some(reason) = original_reason {
                lines.add(format_args!("before reducing: {reason}"));
            }
            let steps = steps(case);
            if steps.len() > MAX_STEPS_IN_SUMMARY {
                lines.add("steps of the reduced case:");
                for step in steps {
                    lines.add(format_args!("  {step}"));
                }
            }
        }
        format!("{}{lines}", self.report.details())
    }
}

/// Saves a run. If it is invalid, `finding` selects the finding to reduce and to report first.
pub(super) fn save(
    trials: &Trials<'_>,
    out: &Path,
    trial: Trial,
    finding: Option<&Finding>,
) -> Result<Saved, CliError> {
    let of_seed = trials.test.with_seed(trial.seed);
    let test = Test { out: out.to_owned(), ..of_seed.for_case(&trial.case) };
    let mut remarks = Vec::from_iter(of_seed.drawn_settings(&trial.case));
    if let Some(repetition) = trial.repetition {
        let sentence = format!("seed {} is invalid, and {}", trial.seed, repetition.text());
        // Announce the failure now, because reducing takes a while. Add the sentence to the report only if
        // the run didn't repeat exactly.
        if trials.seeds.part.is_none() {
            test.output.print(&format!("{sentence}\n"))?;
        }
        if repetition != Repetition::Exact {
            remarks.push(sentence);
        }
    }
    if trials.is_virtual {
        remarks.extend(virtual_time_hint(&trial));
    }
    let shrunk = match finding {
        Some(finding) => shrink(trials, &trial, finding)?,
        None => None,
    };
    let directory = test.create_run_directory()?;

    let mut run = trial.run;
    let mut planned = trial.case.script;
    let mut reduced = None;
    put_first(&mut run, finding);
    if let Some(Shrunk { case, run: mut smaller, is_finished, .. }) = shrunk {
        put_first(&mut smaller, finding);
        let path = CaseFile::new(&of_seed, &case).write(&directory)?;
        remarks.push(format!("to repeat only the reduced run, add `--replay {path}`"));
        remarks.extend(lost_by_reducing(&run, &smaller));
        planned = case.script.clone();
        reduced = smaller.finding().map(|finding| Reduced {
            case,
            reason: finding.sentence.clone(),
            sentence: describe_reduction(&run, &smaller, is_finished),
            original_reason: run
                .finding()
                .map(|original| original.sentence.clone())
                .filter(|reason| *reason != finding.sentence),
        });
        run = smaller;
    }

    write_logs(&test, &directory, &run.record).map_err(CliError::internal)?;
    run.results.remarks.extend(remarks);
    let report = output::conclude(&test, &directory, &planned, &run.record, run.results)?;
    if let Some(finding) = finding {
        save_finding(
            &of_seed,
            &finding.signature(),
            &report.record.coverage,
            &directory,
            !trials.is_virtual,
        )?;
    }
    let mut object = json!(report.full_record());
    object["repetition"] = json!(trial.repetition);
    object["minimized"] = json!(reduced.as_ref().map(|reduced| CaseFile::new(&of_seed, &reduced.case)));
    Ok(Saved { directory: directory.path().to_owned(), report, object, reduced })
}

/// If `run` has a finding with the signature of `finding`, makes it the primary finding, which the verdict
/// reports.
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
            remarks.push(format!("before reducing, the run was also invalid: {}", finding.sentence));
        }
    }
    for (signature, remark) in &original.results.stack_traces {
        if !reduced.results.stack_traces.contains_key(signature) {
            remarks.push(format!("before reducing, {remark}"));
        }
    }
    remarks
}

/// Returns a hint that virtual time may be the reason why a node crashed or didn't reply.
fn virtual_time_hint(Trial { seed, run, .. }: &Trial) -> Option<String> {
    let finding = run.finding()?;
    // A stack trace already explains the failure.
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

fn describe_reduction(original: &Run, reduced: &Run, is_finished: bool) -> String {
    let before = size(&original.record);
    let after = size(&reduced.record);
    let limit = if is_finished { "" } else { ", but stopped early" };
    let listed_ops = reduced.record.script.ops.as_ref().map_or(0, Vec::len) as u64;
    let final_reads = match reduced.results.ops.count.saturating_sub(listed_ops) {
        0 => String::new(),
        reads => format!(", plus {}", count(reads, "final read")),
    };
    if before == after {
        format!("Found no smaller case than {after}{final_reads}{limit}.")
    } else {
        format!("Reduced from {before} to {after}{final_reads}{limit}.")
    }
}

fn shrink(trials: &Trials<'_>, trial: &Trial, finding: &Finding) -> Result<Option<Shrunk>, CliError> {
    // A missed performance target can't be reduced, because it is measured over all ops.
    let has_cause = finding.rule != "target";
    // Reducing in real time takes minutes, so do it only if the user passed `--real-time`.
    let is_wanted = trials.seeds.shrinks && (trials.is_virtual || trials.seeds.is_real_time);
    let cannot_repeat = trials.is_virtual && trial.repetition == Some(Repetition::NoFailure);
    if !is_wanted || !has_cause || cannot_repeat {
        return Ok(None);
    }
    let board = Board::new();
    let mut shown = None;
    let mut progress = |case: &Case| {
        let (ops, faults) = (case.ops().len() as u64, case.script.faults.len() as u64);
        // Don't print the same counts twice. They stay the same when a step only shortens the run's duration.
        if shown == Some((ops, faults)) {
            return;
        }
        board.state(|| {
            shown = Some((ops, faults));
            format!(
                "reducing ({} and {} left); press Ctrl-C to stop and keep the finding",
                count(ops, "operation"),
                count(faults, "fault")
            )
        });
    };
    let shrunk = trials.with_subject(|subject| {
        crate::search::shrink(subject, &trial.case, &trial.run, finding, &mut progress)
    });
    board.end();
    shrunk
}

/// Describes a run's size without the final reads, for example `3 operations and 1 fault`.
fn size(Record { script, .. }: &Record) -> String {
    let ops = script.ops.as_ref().map_or(0, Vec::len);
    format!("{} and {}", count(ops, "operation"), count(script.faults.len(), "fault"))
}

/// Returns a sentence for each operation and fault of a case, in the order of time.
fn steps(case: &Case) -> Vec<String> {
    let nodes = &case.settings.nodes;
    let mut events = Vec::new();
    for planned in &case.script.faults {
        let length = seconds(planned.until - planned.from);
        events.push((planned.from, format!("inject `{}` for {length:.3} s", planned.fault)));
    }
    for op in case.ops() {
        let value = if op.value.is_null() { String::new() } else { format!(" {}", op.value) };
        let key = op.key.as_ref().map_or_default(|key| format!(" for key {key}"));
        events.push((op.time, format!("send `{}{value}`{key} to {}", op.f, nodes[op.client % nodes.len()])));
    }
    events.sort_by_key(|(time, _)| *time);
    // As in the report, times count from the first event.
    let first = events.first().map_or(0, |(time, _)| *time);
    events.into_iter().map(|(time, text)| format!("At {:.3} s, {text}.", seconds(time - first))).collect()
}

/// Writes the node logs and prints the output of the `--log-…` flags, by replaying the journal through the
/// observer that real-time runs use.
fn write_logs(test: &Test, directory: &RunDirectory, record: &Record) -> io::Result<()> {
    let nodes = &test.settings.nodes;
    let mut live = Live::new(&directory.file("node-logs"), nodes, test.logging, stop_on_signal())?;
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
        }
    }
    live.finish()
}
