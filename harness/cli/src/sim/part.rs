//! `harness sim --part`: runs the seeds of one part, and then minimizes the smallest failure of each reason.

use std::sync::atomic::Ordering;

use parts::{Case, Part, Progress, Results, Search, Tally};
use rayon::prelude::*;
use serde_json::json;
use sim::{RunOutcome, RunResult};
use suite::simulated::{flags, only};
use terminal::build_server::BuildServer;
use terminal::exit::{Exit, Refusal};
use terminal::live::Board;
use terminal::signals::stop_on_signal;
use terminal::{render, threads};

use super::arguments::Arguments;
use super::failure::investigate;
use super::report::applies_to;
use crate::common::ENOUGH_RUNS;

/// Results are saved after this many runs of each thread. Threads wait for each other only then.
const BATCH: u64 = 16;

pub(super) fn run(arguments: &Arguments, part: Part, json: bool) -> Result<Exit, Refusal> {
    let mut progress = Progress::open(&arguments.out, search(arguments), part)?;
    if !json {
        render::text(&(arguments.announce() + &progress.announce()))?;
    }
    run_seeds(arguments, &mut progress)?;
    minimize(arguments, &mut progress)?;
    progress.conclude(json, &BuildServer { junit: None, summary: None })
}

fn search(Arguments { plan, schedule, seeds, strict, .. }: &Arguments) -> Search {
    // The file may be in another folder on each machine.
    let name = schedule.as_deref().and_then(|path| Some(path.file_name()?.as_ref()));
    Search {
        command: format!("sim {}{}", flags(plan, name), if *strict { " --strict" } else { "" }),
        files: plan.schedule.as_ref().map_or(0, |schedule| crc32c::crc32c(schedule.to_toml().as_bytes())),
        seeds: seeds.clone(),
        enough_runs: if *strict { 1 } else { ENOUGH_RUNS },
    }
}

fn is_stopped() -> bool {
    stop_on_signal().load(Ordering::Relaxed)
}

fn run_seeds(arguments: &Arguments, progress: &mut Progress) -> Result<(), Refusal> {
    let board = Board::new();
    while !progress.unfinished().is_empty() && !is_stopped() {
        let left = progress.unfinished();
        let (runs, invalid) = (progress.results().runs, || progress.results().invalid());
        board.state(|| format!("{runs}/{} runs  {} invalid", runs + (left.end - left.start), invalid()));
        let batch = left.start..left.end.min(left.start.saturating_add(BATCH * threads::count() as u64));
        let run = |seed| results(arguments, seed, &arguments.plan.run_until(seed, stop_on_signal()));
        let runs: Vec<Option<Results>> = batch.into_par_iter().map(run).collect();
        progress.update(|all| runs.into_iter().map_while(|run| run).for_each(|run| all.add(run)))?;
    }
    board.end();
    Ok(())
}

/// The results of one run, unless it was stopped.
fn results(arguments: &Arguments, seed: u64, run: &RunResult) -> Option<Results> {
    let RunResult { coverage, outcome, .. } = run;
    let tally = |(name, times): (&str, u64)| (name.to_owned(), Tally::of_run(times));
    let requested = arguments.kinds.as_slice().iter();
    let faults =
        requested.map(|kind| (kind.name(), coverage.faults.get(kind).map_or(0, |(_, effective)| *effective)));
    let situations = coverage.situations().into_iter().chain(coverage.special.clone());
    let mut results = Results {
        runs: 1,
        conclusive: run.unproven.is_none().into(),
        ops: run.counts.all(),
        checksum: crc32c::crc32c(&run.digest.to_le_bytes()),
        faults: faults.map(tally).collect(),
        situations: situations.filter(|(name, _)| applies_to(arguments, name)).map(tally).collect(),
        ..Results::default()
    };
    let case = |sentence| {
        let repeat = suite::simulated::command(&arguments.plan, arguments.schedule.as_deref(), only(seed));
        Case {
            seed,
            sentence,
            ops: run.counts.all(),
            faults: run.faults.len() as u64,
            repeat,
            ..Case::default()
        }
    };
    match outcome {
        RunOutcome::Stopped => return None,
        RunOutcome::Passed => {}
        RunOutcome::Unknown(why) => results.undecided(case(why.clone())),
        failure => results.failed(failure.group(), case(failure.to_string())),
    }
    Some(results)
}

/// What is interrupted is not saved, so the next start of the part does it again.
fn minimize(arguments: &Arguments, progress: &mut Progress) -> Result<(), Refusal> {
    for (reason, mut finding) in progress.results().failures.clone() {
        let case = &mut finding.smallest;
        if case.folder.is_some() || is_stopped() {
            continue;
        }
        let run = arguments.plan.run_until(case.seed, stop_on_signal());
        let failure = investigate(arguments, progress.folder(), case.seed, &run, &Board::new())?;
        failure.save(&json!({
            "workload": arguments.plan.workload.to_string(),
            "bad": failure.object,
            "reason": failure.reason(),
            "verdict": "invalid",
        }))?;
        if let Some(minimized) = failure.minimized {
            *case = minimized;
        }
        case.folder = Some(progress.relative(failure.folder.path()));
        if !is_stopped() {
            progress.update(|results| drop(results.failures.insert(reason, finding)))?;
        }
    }
    Ok(())
}
