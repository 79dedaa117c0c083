//! `harness sim --replay`: repeats the run in a file.

use std::fs;
use std::path::Path;
use std::time::Duration;

use history::text::count;
use report::exit::{CliError, Exit};
use report::formats::TestCase;
use report::render::{self, Lines};
use report::signals::stop_on_signal;
use report::words::{program, quote};
use report::{Finding, Output, RunVerdict, TerminalSummary};
use serde_json::{Value, json};
use sim::{ReplayError, ReplayFile, RunOptions, SimOutcome};

use super::findings::findings;
use super::synopsis::synopsis;
use super::{describe, print_trace, series};

/// Replays the simulation in the file at `path` and prints its outcome. Adds the result to `cases`, for CI
/// reports.
pub(super) fn replay(
    path: &Path,
    trace: bool,
    output: &Output,
    cases: &mut Vec<TestCase>,
) -> Result<Exit, CliError> {
    let name = path.display().to_string();
    let usage_error = |why: &ReplayError| {
        // Explain what a replay file is only after a JSON error. Other errors mean that the user passed the
        // right kind of file.
        let hint = match why {
            ReplayError::Json(_) => "; a replay file is the replay.json in the directory of a failed run",
            _ => "",
        };
        CliError::usage(format_args!("--replay {name}: {why}{hint}"))
    };
    let text = fs::read_to_string(path)
        .map_err(|error| CliError::usage(format_args!("--replay {name}: {error}")))?;
    let file = ReplayFile::parse(&text).map_err(|error| usage_error(&error))?;
    let checked =
        file.check(RunOptions::traced().until(stop_on_signal())).map_err(|error| usage_error(&error))?;
    let result = &checked.result;
    if trace {
        print_trace(result.trace.as_deref());
    }
    let kind = result.outcome.kind();
    let finding = findings(&checked).into_iter().next();
    let verdict = finding.as_ref().map_or(RunVerdict::Valid, Finding::verdict);
    cases.push(TestCase::new(&name, verdict, finding.as_ref().map_or("", |finding| &finding.sentence)));
    let system = file.simulated().expect("a file that has run names a system");
    let coverage = series::coverage(system, file.nodes, result);
    let repeat = format!("{} sim --replay {}", program(), quote(&name));
    if output.json {
        let witness =
            if let SimOutcome::Invalid(witness) = &result.outcome { json!(witness) } else { Value::Null };
        render::json(&json!({
            "replay": name,
            "workload": file.workload,
            "nodes": file.nodes,
            "bugs": file.bugs,
            "seeds": [file.seed, file.seed.saturating_add(1)],
            "asks": file.ops.len(),
            "faults": result.faults.len(),
            "ops": result.counts,
            "events": result.coverage.events,
            "virtual_seconds": Duration::from_nanos(result.lasted).as_secs_f64(),
            "kind": kind.to_string(),
            "sentence": result.outcome.to_string(),
            "witness": witness,
            "signatures": checked.failures.iter().map(sim::FailedCheck::signature).collect::<Vec<_>>(),
            "digest": format!("{:016x}", result.digest),
            "repeat": repeat,
            "coverage": coverage,
            "verdict": verdict,
        }))?;
    } else {
        let mut summary = TerminalSummary::new(verdict);
        match finding {
            None => {
                summary.section(
                    verdict,
                    format_args!("no violation in {}", count(result.counts.all(), "operation")),
                );
                summary.coverage(&coverage);
            }
            Some(doubt) if verdict == RunVerdict::Unknown => summary.finding(verdict, &doubt.synopsis()),
            Some(_) => {
                // Run again to record the history, which `check` doesn't keep. Ignore Ctrl-C here, so that
                // the rerun reaches the same failure.
                let recorded = file.run(RunOptions::traced()).map_err(|error| usage_error(&error))?;
                summary.finding(
                    verdict,
                    &synopsis(&recorded, Some(&file.settings)).map_err(CliError::internal)?,
                );
            }
        }
        // Warn if the replay of a saved failure now passes. A saved failure has a schedule file next to it,
        // unlike a handwritten replay file, which may never have failed.
        let was_recorded = path.with_file_name(super::failure::SMALL_SCHEDULE_FILE).exists();
        if was_recorded && verdict != RunVerdict::Invalid {
            summary.field(
                "warning",
                "the recorded run failed, but this replay is a different run and proves no fix",
            );
            summary.command("to test a fix", &format!("{} recheck {}", program(), quote(&name)));
        }
        for other in checked.failures.iter().skip(1) {
            summary.field("also failed", &other.outcome);
        }
        output.print(&announcement(&file))?;
        output.print_summary(&details(&file, result), &summary)?;
    }
    Ok(verdict.into())
}

fn announcement(file: &ReplayFile) -> String {
    let with_bugs =
        if file.bugs.is_empty() { String::new() } else { format!(", with {}", file.bugs.join(", ")) };
    let nodes = count(file.nodes, "node");
    let clients = count(file.concurrency, "client");
    format!("seed: {}\n{} on {nodes}{with_bugs}; {} with {clients}\n", file.seed, file.system, file.workload)
}

/// Returns the text for `--verbose`.
fn details(file: &ReplayFile, result: &sim::RunResult) -> String {
    let mut out = Lines::default();
    let counts = result.counts;
    out.add(format_args!("ops: ok {}, fail {}, info {}", counts.ok, counts.fail, counts.info));
    out.add(format_args!("digest: {:016x}", result.digest));
    out.add("steps:");
    for step in describe::steps(file, result) {
        out.add(format_args!("  {step}"));
    }
    let trace = describe::trace(result.trace.as_deref().unwrap_or_default(), "the output of --trace");
    format!("{out}trace:\n{trace}")
}
