//! `harness sim`: runs a sweep of simulated clusters, and minimizes the first failure.

mod arguments;
mod describe;
mod failure;
mod part;
mod replay;
mod report;
mod settings;

use std::time::{Duration, Instant};

use serde_json::json;
use sim::SweepResult;
use terminal::exit::{Exit, Refusal};
use terminal::flags::count;
use terminal::live::Board;
use terminal::render;
use terminal::signals::stop_on_signal;
use terminal::threads;

use crate::args::SimArgs;
use arguments::Arguments;

/// Runs what the arguments ask for, and prints the results.
pub(crate) fn sim(args: &SimArgs) -> Result<Exit, Refusal> {
    threads::use_threads(args.threads)?;
    if let Some(path) = &args.replay {
        return replay::replay(path, args.trace, args.common.json);
    }
    let arguments = Arguments::from(args)?;
    match args.part.part(&arguments.seeds)? {
        Some(part) => part::run(&arguments, part, args.common.json),
        None => run_sweep(&arguments, args.common.json),
    }
}

fn run_sweep(arguments: &Arguments, json: bool) -> Result<Exit, Refusal> {
    if !json {
        render::text(&arguments.announce())?;
    }
    if arguments.trace {
        print_trace(
            arguments.plan.record(arguments.seeds.start, sim::RunOptions::traced()).result.trace.as_deref(),
        );
    }
    let board = Board::new();
    let started = Instant::now();
    let swept = sim::sweep(
        &arguments.plan,
        arguments.seeds.clone(),
        &mut |swept| {
            if !arguments.trace {
                board.state(|| progress(arguments, swept, started.elapsed()));
            }
        },
        stop_on_signal(),
    );
    let took = started.elapsed();
    board.end();
    let report = report::Report::of(arguments, &swept, took);
    if !json {
        render::text(&report.text())?;
    }
    let failure = swept
        .failed
        .as_ref()
        .map(|(seed, replay)| failure::investigate(arguments, &arguments.out, *seed, replay, &Board::new()))
        .transpose()?;
    let verdict = if failure.is_some() { "invalid" } else { report.verdict() };
    let mut object = report.object();
    object["bad"] = json!(failure.as_ref().map(|failure| failure.object.clone()));
    object["reason"] = json!(failure.as_ref().map(failure::Failure::reason));
    object["repeat"] = json!(arguments.command());
    object["verdict"] = json!(verdict);
    if let Some(failure) = &failure {
        failure.save(&object)?;
    }
    if json {
        render::json(&object)?;
    } else {
        let text = failure.as_ref().map_or_else(|| not_found(arguments), |failure| failure.text.clone());
        render::text(&format!("{text}repeat: {}\nverdict: {verdict}\n", arguments.repeat(&swept)))?;
    }
    Ok(Exit::of_verdict(verdict))
}

/// A hint if known bugs were switched on, and no run has failed.
fn not_found(arguments: &Arguments) -> String {
    let (bugs, plan) = (arguments.plan.bug_names(), &arguments.plan);
    if bugs.is_empty() {
        return String::new();
    }
    let others = plan.simulated().workloads().iter().filter(|workload| **workload != plan.workload);
    let others: Vec<&str> = others.map(|workload| workload.as_str()).collect();
    format!(
        "no run exposed {}: try more seeds, or another workload ({})\n",
        bugs.join(", "),
        others.join(", ")
    )
}

/// Prints a trace on standard error.
fn print_trace(trace: Option<&str>) {
    use std::io::Write as _;
    // It is not an error if the reader has closed its end.
    let _ =
        std::io::stderr().lock().write_all(render::without_controls(trace.unwrap_or_default()).as_bytes());
}

/// The progress of a sweep.
fn progress(arguments: &Arguments, swept: &SweepResult, took: Duration) -> String {
    let all = arguments.seeds.end - arguments.seeds.start;
    format!(
        "{}/{all} runs  {:.0} s of virtual time per second and core  {}",
        swept.table.runs,
        report::speed(swept, took),
        count(swept.table.events, "event"),
    )
}
