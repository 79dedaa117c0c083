//! `harness sim --replay`: repeats the run in a file.

use std::fs;
use std::path::Path;
use std::time::Duration;

use engine::{Finding, Verdict};
use frontend::exit::{Exit, Refusal};
use frontend::flags::{count, program, quote};
use frontend::formats::TestCase;
use frontend::render;
use frontend::signals::stop_on_signal;
use serde_json::{Value, json};
use sim::{OutcomeKind, ReplayError, ReplayFile, RunOptions, RunOutcome};

use super::findings::findings;
use super::{describe, print_trace, series, settings};

/// Repeats the run, prints its outcome, and adds its test case.
pub(super) fn replay(
    path: &Path,
    trace: bool,
    as_json: bool,
    cases: &mut Vec<TestCase>,
) -> Result<Exit, Refusal> {
    let name = path.display().to_string();
    let wrong = |why: &ReplayError| {
        // Errors in single fields need no hint: the file is of the right kind.
        let hint = match why {
            ReplayError::Json(_) => "; a replay file is the replay.json in the folder of a failed run",
            _ => "",
        };
        Refusal::wrong(format_args!("--replay {name}: {why}{hint}"))
    };
    let text =
        fs::read_to_string(path).map_err(|error| Refusal::wrong(format_args!("--replay {name}: {error}")))?;
    let file = ReplayFile::parse(&text).map_err(|error| wrong(&error))?;
    let checked = file.check(RunOptions::traced().until(stop_on_signal())).map_err(|error| wrong(&error))?;
    let result = &checked.result;
    if trace {
        print_trace(result.trace.as_deref());
    }
    let kind = result.outcome.kind();
    let unproven = result.unproven.as_ref().filter(|_| kind == OutcomeKind::Passed);
    let finding = findings(&checked).into_iter().next();
    let verdict = finding.as_ref().map_or(Verdict::Valid, Finding::verdict);
    cases.push(TestCase::new(&name, verdict, &finding.map(|finding| finding.sentence).unwrap_or_default()));
    let system = file.simulated().expect("a file that has run names a system");
    let coverage = series::coverage(system, file.nodes, result);
    let repeat = format!("{} sim --replay {}", program(), quote(&name));
    if as_json {
        let witness =
            if let RunOutcome::Invalid(witness) = &result.outcome { json!(witness) } else { Value::Null };
        render::json(&json!({
            "replay": name,
            "life": name,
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
            "sort": kind.to_string(),
            "sentence": result.outcome.to_string(),
            "witness": witness,
            "signatures": checked.failures.iter().map(sim::Failure::signature).collect::<Vec<_>>(),
            "digest": format!("{:016x}", result.digest),
            "repeat": repeat,
            "coverage": coverage,
            "verdict": verdict,
        }))?;
    } else {
        let reason = unproven.map_or_else(String::new, |why| format!("{why}\n"));
        let text = describe(&file, result, unproven.is_some());
        let mut others = render::Lines::default();
        describe::add_other_failures(&mut others, checked.failures.iter().skip(1));
        let mut tried = render::Lines::default();
        tried.add_coverage(&coverage, verdict);
        render::text(&format!("{text}{others}repeat: {repeat}\n{tried}{reason}verdict: {verdict}\n"))?;
    }
    Ok(verdict.into())
}

fn describe(file: &ReplayFile, result: &sim::RunResult, is_inconclusive: bool) -> String {
    let with_bugs =
        if file.bugs.is_empty() { String::new() } else { format!(", with {}", file.bugs.join(", ")) };
    let faults = count(result.faults.len() as u64, "fault");
    let counts = result.counts;
    format!(
        "seed: {}\n{} on {}{with_bugs}; {} with {}\n{} and {faults}:\n{}{}{}what happened:\n{}\n{}ops: ok {}, fail {}, info {}\ndigest: {:016x}\n",
        file.seed,
        file.system,
        count(file.nodes.into(), "node"),
        file.workload,
        count(file.concurrency as u64, "client"),
        count(file.ops.len() as u64, "op"),
        describe::ops(file),
        describe::faults(result),
        settings::describe(&file.settings),
        describe::trace(result.trace.as_deref().unwrap_or_default(), "the output of --trace"),
        if is_inconclusive { String::new() } else { describe::outcome(&result.outcome) },
        counts.ok,
        counts.fail,
        counts.info,
        result.digest,
    )
}
