//! `harness sim`: simulates a cluster once for each seed in a range (a *sweep*), and reduces the first
//! failure.

mod arguments;
mod describe;
mod failure;
mod findings;
mod output;
mod page;
mod record;
mod replay;
pub(crate) mod sentences;
mod series;
mod settings;
mod synopsis;
mod variations;

use std::ops::ControlFlow;
use std::time::Instant;

use report::exit::{CliError, Exit};
use report::formats::TestCase;
use report::series::{Inputs, Series};
use report::{Output, RunVerdict, render, threads};
use serde_json::json;
use sim::SweepResult;

use self::arguments::Arguments;
pub(crate) use self::variations::variations;
use crate::args::SimArgs;

/// The title of the CI report for `--replay`. A range of seeds uses the title of its series.
const TITLE: &str = "harness sim";

/// Runs `harness sim`.
pub(crate) fn sim(args: &SimArgs) -> Result<Exit, CliError> {
    let output = &args.destination.output;
    threads::use_threads(args.threads)?;
    output.reports.check()?;
    let mut cases = Vec::new();
    if let Some(path) = &args.replay {
        let result = replay::replay(path, args.trace, output, &mut cases);
        return output.report(TITLE, cases, result);
    }

    let arguments = Arguments::from(args)?;
    let part = args.part.part(&arguments.seeds)?;
    let mut series =
        Series::open(&arguments.out, series::definition(&arguments), part, &|| Ok(Inputs::default()))?;
    series.set_command(arguments.command());
    output.print(&(arguments.announce() + &series.announcement()))?;
    if series.is_part() {
        let ended = series.run(&arguments, &mut |_, _| Ok(ControlFlow::Continue(())));
        let ended = ended.and_then(|()| series.reduce_failures(&arguments));
        return series.conclude_part(ended, output);
    }
    let title = series.summary().title();
    let result = sweep(series, &arguments, output, &mut cases);
    output.report(&title, cases, result)
}

/// Runs seeds until one fails, and then reduces that failure.
fn sweep(
    mut series: Series,
    arguments: &Arguments,
    output: &Output,
    cases: &mut Vec<TestCase>,
) -> Result<Exit, CliError> {
    if arguments.trace {
        let traced = arguments.plan.record(arguments.seeds.start, sim::RunOptions::traced());
        print_trace(traced.result.trace.as_deref());
    }
    let started = Instant::now();
    let mut swept = SweepResult::default();
    let mut failed = None;
    series.run(arguments, &mut |seed, run| {
        if let Some(first) = run.failures.first() {
            failed = Some((seed, run.result.clone(), first.clone()));
        }
        Ok(swept.add(seed, run.result))
    })?;

    let report = output::Report::new(arguments, &swept, started.elapsed(), &series.summary());
    let mut failure = None;
    if let Some((seed, run, first)) = &failed {
        let found = failure.insert(failure::investigate(arguments, &arguments.out, *seed, run, first)?);
        series.update_finding(&first.signature(), |example| found.describe_in(example));
    }

    let summary = series.saved_summary();
    let verdict = summary.verdict();
    let mut object = report.object();
    object["bad"] = json!(null);
    object["reason"] = json!(null);
    object["repeat"] = json!(arguments.command());
    object["coverage"] = json!(summary.totals().coverage);
    object["series"] = summary.object();
    object["verdict"] = json!(verdict);
    failure.iter().try_for_each(|failure| failure.save(&mut object))?;
    if output.json {
        render::json(&object)?;
    } else {
        let mut terminal = summary.terminal();
        if verdict == RunVerdict::Valid
            && let Some(hint) = hint_for_missed_bugs(arguments)
        {
            terminal.field("hint", hint);
        }
        let details = report.text() + failure.as_ref().map_or("", |failure| &failure.details);
        output.print_summary(&details, &terminal)?;
    }
    *cases = summary.cases();
    Ok(summary.verdict().into())
}

/// Returns a hint if known bugs were enabled, for a sweep in which no run has failed.
fn hint_for_missed_bugs(Arguments { plan, .. }: &Arguments) -> Option<String> {
    let bugs = plan.bug_names();
    if bugs.is_empty() {
        return None;
    }
    let others = plan.system.workloads().filter(|workload| *workload != plan.workload);
    Some(format!(
        "no run exposed {}; try more --seeds, or a different --workload ({})",
        bugs.join(", "),
        itertools::join(others, ", ")
    ))
}

/// Prints a trace on standard error.
fn print_trace(trace: Option<&str>) {
    use std::io::Write as _;
    // Ignore write errors, such as a closed pipe.
    let _ =
        std::io::stderr().lock().write_all(render::without_controls(trace.unwrap_or_default()).as_bytes());
}
