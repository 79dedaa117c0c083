//! `harness recheck`: reruns saved findings and variations of them, to test whether they are fixed.
//!
//! [`report::recheck`] decides when a finding counts as fixed.

#[cfg(feature = "full")]
mod programs;
#[cfg(feature = "full")]
mod stored;

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use history::text::count;
use report::exit::{CliError, Exit};
use report::flags::{MAX_TIME_LIMIT, seconds, writable_directory};
use report::formats::TestCase;
use report::recheck::{Recheck, Variations};
use report::signals::is_interrupted;
use report::{Board, RunDirectory, RunVerdict, SavedEngine, TerminalSummary, render, stamp, threads};
use runner::Password;
use serde_json::{Value, json};

use crate::args::RecheckArgs;
use crate::saved_findings::{self, Located};
use crate::search;

/// The directory and the result of each finding.
type Results = Vec<(String, Result<Recheck, CliError>)>;

/// Runs `harness recheck`.
pub(crate) fn recheck(args: &RecheckArgs, password: Option<&Password>) -> Result<Exit, CliError> {
    let output = &args.destination.output;
    output.reports.check()?;
    let mut cases = Vec::new();
    let result = recheck_all(args, password).and_then(|results| {
        cases = results.iter().map(|(name, result)| test_case(name, result)).collect();
        conclude(args, results)
    });
    output.report("harness recheck", cases, result)
}

fn recheck_all(args: &RecheckArgs, password: Option<&Password>) -> Result<Results, CliError> {
    let budget = seconds("--for", args.budget, MAX_TIME_LIMIT)?;
    threads::use_threads(args.threads)?;
    let findings = saved_findings::find_all(&args.findings)?;
    if findings.is_empty() {
        return Err(CliError::usage(format_args!(
            "{}: there is no finding to recheck",
            args.findings[0].display()
        )));
    }
    findings.iter().try_for_each(|located| check_flags(args, located))?;
    // Findings that aren't from `harness run`, such as simulations, need the `full` feature. Switch to the
    // full build before any run starts, because switching restarts the command.
    #[cfg(not(feature = "full"))]
    if findings.iter().any(|located| located.saved.engine != SavedEngine::Run) {
        return Err(crate::partial_build::build_and_continue("recheck"));
    }
    writable_directory("--out", &args.destination.out)?;

    let mut results = Results::new();
    for mut located in findings {
        let name = located.directory.to_string_lossy().into_owned();
        // Don't limit real runs to one per core. They mostly wait, and their scheduler adapts to the
        // machine's load.
        let max_threads =
            if located.saved.engine == SavedEngine::Run { threads::MAX_THREADS } else { threads::count() };
        let saved_threads = located.saved.threads;
        located.saved.threads = args.threads.unwrap_or(saved_threads.min(max_threads));
        let result = recheck_one(args, &located, password, budget);
        if let Some(measured) = result.as_ref().ok().and_then(Recheck::measured) {
            let mut measured = measured.clone();
            measured.threads = saved_threads;
            measured.write(&RunDirectory::open(&located.directory)?)?;
        }
        // Skip the remaining findings after a harness failure, because it may have left a fault active. A
        // usage error affects only this finding.
        let must_stop = result.as_ref().is_err_and(|error| !error.is_usage());
        results.push((name, result));
        if must_stop {
            break;
        }
    }
    Ok(results)
}

/// Rejects flags that don't apply to this type of finding, such as `--bin` for a simulation.
fn check_flags(args: &RecheckArgs, Located { directory, saved }: &Located) -> Result<(), CliError> {
    let (accepted, advice): (&[&str], _) = match saved.engine {
        SavedEngine::Run => (&["--system", "--set", "--bin", "--bug"], "use --set, --bin or --system"),
        SavedEngine::Sim => {
            (&["--set", "--bug"], "the simulator runs the code in this program, so rebuild it, or use --bug")
        }
        _ => (&["--bin", "--"], "change the program itself, use --bin, or put other arguments after --"),
    };
    match args.changes.flags().into_iter().find(|flag| !accepted.contains(flag)) {
        Some(flag) => {
            Err(CliError::usage(format_args!("{flag} doesn't apply to {}; {advice}", directory.display())))
        }
        None => Ok(()),
    }
}

fn recheck_one(
    args: &RecheckArgs,
    located: &Located,
    password: Option<&Password>,
    budget: Duration,
) -> Result<Recheck, CliError> {
    let Located { directory, saved } = located;
    if !is_interrupted() {
        let name = if saved.name.is_empty() { String::new() } else { format!(" ({})", saved.name) };
        let verb = if args.measure { "measuring" } else { "rechecking" };
        Board::new().line(&format!("{verb} {}{name}", directory.display()));
    }
    let run = |variations: &dyn Variations, out: &Path| {
        RunDirectory::create_output(out)?;
        let directory = RunDirectory::create(&out.join("rechecks"), &stamp(SystemTime::now()))?.in_use();
        let recheck = if args.measure {
            saved.remeasure(variations, directory.path(), budget)
        } else {
            saved.recheck(variations, directory.path(), budget, args.long_faults)
        };
        // Remove the directory if it is empty. If it contains a kept run, save the result there for
        // `harness runs`.
        if fs::remove_dir(directory.path()).is_err()
            && let Ok(recheck) = &recheck
        {
            directory.save_summary(&recheck.object())?;
        }
        recheck
    };

    let out = std::path::absolute(&args.destination.out).map_err(CliError::internal)?;
    match saved.engine {
        SavedEngine::Run => run(&search::RunVariations::of_finding(located, args, password)?, &out),
        #[cfg(feature = "full")]
        SavedEngine::Sim => run(&*crate::sim::variations(directory, saved, &args.changes)?, &out),
        #[cfg(feature = "full")]
        _ => programs::with_variations(located, &args.changes, &out, |variations| run(variations, &out)),
        #[cfg(not(feature = "full"))]
        _ => unreachable!("the full build has taken over"),
    }
}

/// Prints the results, and returns the worst exit code.
fn conclude(args: &RecheckArgs, mut results: Results) -> Result<Exit, CliError> {
    if let [(_, Err(_))] = results[..] {
        return results.remove(0).1.map(|_| Exit::Unknown);
    }
    let verdicts: Vec<RunVerdict> =
        results.iter().map(|(name, result)| test_case(name, result).verdict).collect();
    let with_verdict = |wanted| verdicts.iter().filter(|verdict| **verdict == wanted).count();
    let mut worst_first = [RunVerdict::Invalid, RunVerdict::Unknown].into_iter();
    let verdict = worst_first.find(|verdict| with_verdict(*verdict) > 0).unwrap_or(RunVerdict::Valid);

    let output = &args.destination.output;
    if output.json {
        let findings: Vec<Value> = results.iter().map(|(name, result)| object(name, result)).collect();
        render::json(&json!({ "verdict": verdict, "findings": findings }))?;
    } else {
        let mut summary = TerminalSummary::new(verdict);
        for (name, result) in &results {
            match result {
                Ok(recheck) if results.len() == 1 => recheck.add_to(&mut summary, ""),
                Ok(recheck) => recheck.add_to(&mut summary, &format!("{name}: ")),
                Err(error) => {
                    summary.section(RunVerdict::Unknown, format_args!("{name}: not rechecked"));
                    summary.field("error", error.why());
                }
            }
        }
        if results.len() > 1 {
            let [fixed, failing, unknown] =
                [RunVerdict::Valid, RunVerdict::Invalid, RunVerdict::Unknown].map(with_verdict);
            let findings = count(results.len(), "finding");
            summary.section(
                verdict,
                format_args!("{findings}: {fixed} fixed, {failing} failing, {unknown} unknown"),
            );
        }
        output.print_summary("", &summary)?;
    }

    let errors = results.iter().filter_map(|(_, result)| result.as_ref().err());
    let exits = errors.map(|error| if error.is_usage() { Exit::Usage } else { Exit::Internal });
    Ok(exits.fold(verdict.into(), Exit::worse))
}

fn test_case(name: &str, result: &Result<Recheck, CliError>) -> TestCase {
    match result {
        Ok(recheck) => recheck.test_case(name),
        Err(error) => TestCase::of_error(name, error),
    }
}

fn object(name: &str, result: &Result<Recheck, CliError>) -> Value {
    let mut object = match result {
        Ok(recheck) => recheck.object(),
        Err(error) => json!({ "verdict": RunVerdict::Unknown, "status": "error", "reason": error.why() }),
    };
    object["path"] = name.into();
    object
}
