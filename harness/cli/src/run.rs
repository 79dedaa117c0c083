//! `harness run`: runs clients against a real cluster, and prints the verdict.

mod describe;
mod executor;
mod finished;
mod full_disk;
mod interval;
mod live;
pub(crate) mod series;
mod trial;
pub(crate) mod virtual_time;

use std::path::Path;

use report::exit::{CliError, Exit};
use report::formats::TestCase;
use report::series::seeds;
use report::words::{program, quote};
use report::{Board, Output, render};
use runner::{Password, Plan, RealRun};

pub(crate) use self::executor::Executor;
pub(crate) use self::finished::{Finished, RunError};
pub(crate) use self::full_disk::exit_after_error;
use crate::args::{KeepArg, RunArgs};
use crate::case::Case;
use crate::plan::Job;
use crate::{run_summary, saved_findings};

/// Runs `harness run`. `argv` is its command line, which the run records.
pub(crate) fn run(args: &RunArgs, argv: Vec<String>, password: Option<Password>) -> Result<Exit, CliError> {
    let output = &args.destination.output;
    output.reports.check()?;
    let seeds = args.seeds.as_deref().map(seeds).transpose()?;
    if seeds.is_none() && args.part.is_given() {
        return Err(CliError::usage("--part needs --seeds, such as 0..100"));
    }
    let part = seeds.as_ref().map(|seeds| args.part.part(seeds)).transpose()?.flatten();

    let mut case = Case::from_args(args)?;
    case.note_on_system.iter().for_each(|note| Board::new().line(&format!("note: {note}")));
    let password = case.take_password(password);
    if case.flags().seed.is_none() {
        case = case.with_seed(rand::random::<u32>().into());
    }
    if args.replay.is_none() {
        interval::fit_to_time_limit(&mut case)?;
    }
    let keep = args.keep.unwrap_or(KeepArg::UnlessValid);
    let job =
        Job { is_trial: args.check, argv, password, ..Job::new(case, args.destination.out.clone(), keep) };
    let executor = Executor::prepare(job)?;
    let plan = executor.job.plan()?;
    match seeds {
        Some(seeds) => series::run(&executor, &plan, seeds, part, output),
        None if args.check => run_trial(&executor, &plan),
        None => run_once(&executor, &plan, output),
    }
}

fn run_once(executor: &Executor, plan: &Plan, output: &Output) -> Result<Exit, CliError> {
    let board = Board::new();
    if !output.json {
        describe::announce(plan, output.verbose).lines().for_each(|line| board.line(line));
    }
    for warning in describe::warnings(plan) {
        board.line(&format!("warning: {warning}"));
    }
    let title = describe::title(plan);
    match executor.execute_with_progress(plan) {
        Ok(mut finished) => {
            finished.record.details.recheck = recheck_after_divergence(&executor.job.case, &finished.record);
            output.report(&title, vec![finished.test_case()], print(&finished, output))
        }
        Err(error) => {
            // Ignore a failure to write the reports, so that it doesn't hide the run's error.
            let _ = output.reports.write(&title, &[test_case_of_error(plan.seed, &error)]);
            Err(error)
        }
    }
}

/// Returns a `harness recheck` command to suggest if this run replayed a failed run, but found nothing or has
/// a different checksum.
fn recheck_after_divergence(case: &Case, record: &RealRun) -> Option<String> {
    let directory = case.file.as_deref()?;
    let directory = directory.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
    let has_other_checksum =
        record.details.virtual_time.as_ref().is_some_and(|run| run.is_recorded_run == Some(false));
    let has_failed_before = saved_findings::is_finding(directory);
    if !has_failed_before || (!record.findings.is_empty() && !has_other_checksum) {
        return None;
    }
    Some(format!("{} recheck {}", program(), quote(&directory.to_string_lossy())))
}

fn print(finished: &Finished, output: &Output) -> Result<Exit, CliError> {
    if output.json {
        render::json(&finished.record)?;
    } else {
        output.print_summary(&finished.text, &run_summary::summary(&finished.record))?;
    }
    Ok(finished.check_cleanup().map_or_else(CliError::print, |()| finished.verdict().into()))
}

fn run_trial(executor: &Executor, plan: &Plan) -> Result<Exit, CliError> {
    let finished = executor.execute_with_progress(plan)?;
    finished.check_cleanup()?;
    if executor.cancel.is_cancelled() {
        return render::text("interrupted\n").map(|()| Exit::Unknown);
    }
    render::text(&finished.text)?;
    Ok(if finished.can_be_tested { Exit::Valid } else { Exit::Usage })
}

fn test_case_of_error(seed: u64, error: &CliError) -> TestCase {
    TestCase::of_error(&format!("seed {seed}"), error)
}

pub(crate) fn to_cli_error(error: &runner::Error) -> CliError {
    if error.is_users() { CliError::usage(error) } else { CliError::internal(error) }
}
