//! `harness reduce`: makes a failed run of real processes smaller, as long as it keeps one of its findings.
//!
//! 1. Look for a few faults at [requests] that reproduce the finding. If there are any, they replace the
//!    original faults.
//! 2. Confirm that the case still fails.
//! 3. Apply the reduction [passes].
//! 4. Measure how often variations of the result fail.
//!
//! Only steps 1 and 3 count toward the time budget.

mod requests;

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use engine::Reducer;
use itertools::Itertools as _;
use nemesis::{Schedule, Time};
use report::exit::{CliError, Exit};
use report::flags::{MAX_TIME_LIMIT, seconds};
use report::formats::TestCase;
use report::recheck::SavedFinding;
use report::signals::is_interrupted;
use report::{Finding, Kind, RunDirectory, RunOutcome, RunVerdict, SavedEngine, render, threads};
use runner::{Observed, Password, Plan, RealRun};
use serde_json::json;

use self::requests::Narrowing;
use super::bug_report::BugReport;
use super::candidate::{Candidate, SCHEDULE, repeats_at_request};
use super::process::Launcher;
use super::recorded::{duration, record_of};
use super::reduction::{Ending, Reduced, Reduction, Size};
use super::tries::{Target, Tries};
use super::variations::RunVariations;
use super::{ops, passes, progress, use_threads};
use crate::args::{ReduceArgs, RunFlags};
use crate::case::{Case, schedule_of_run};
use crate::conditions;
use crate::fault_sentences::{instruction, stated_start};
use crate::plan::resolve;

/// The maximum number of runs for measuring the reduced case's failure rate. Measuring also stops after
/// `MIN_MEASURING_TIME` or the reducer's time budget, whichever is longer.
const MAX_MEASURED_RUNS: u64 = 40;
const MIN_MEASURING_TIME: Duration = Duration::from_mins(2);
/// The number of attempts to reproduce the original failure. A deterministic case gets `FIRST_EXACT_TRIES`
/// attempts with different seeds, because converting its faults to a schedule changes the timing.
const FIRST_TRIES: u64 = 2;
const FIRST_EXACT_TRIES: u64 = 6;
/// The maximum number of operations to list in a bug report's reproduction steps. If the reduced case has
/// more, only its faults are listed.
const MAX_LISTED_OPS: usize = 20;

/// The reducer's input: a failed run, and the finding that each smaller case must reproduce.
pub(super) struct Original<'a> {
    pub(super) case: Case,
    pub(super) directory: &'a Path,
    pub(super) target: Target,
    /// True if this run gets a bug report even if the finding doesn't appear again.
    pub(super) must_report: bool,
}

/// Runs `harness reduce`.
pub(crate) fn reduce(args: &ReduceArgs, password: Option<Password>) -> Result<Exit, CliError> {
    let output = &args.output;
    output.reports.check()?;
    let budget = seconds("--for", args.budget, MAX_TIME_LIMIT)?;
    if RunDirectory::results_metadata(&args.directory).is_none() {
        let path = args.directory.display();
        return Err(CliError::usage(format_args!(
            "{path}: expected the directory of a run that has finished"
        )));
    }
    let recorded = Observed::read(&args.directory)?;
    if recorded.verdict == RunVerdict::Valid {
        let directory = args.directory.display();
        return Err(CliError::usage(format_args!(
            "{directory}: this run is valid, so there is nothing to reduce"
        )));
    }
    let saved = Case::read(&args.directory)?;
    let mut case = saved.clone();
    case.apply(&RunFlags { virtual_time: case.flags().virtual_time, ..RunFlags::default() })?;
    case.retarget(&saved)?;
    let launcher = Launcher::new(case.take_password(password));
    let (target, kind) = choose_target(&recorded, args.finding.as_deref())?;
    // Stop each run at its first violation to save time, but only if that can't hide the finding to reduce.
    case.generated.fail_fast |= kind == Kind::History && recorded.findings.len() <= 1;
    use_threads(args.threads, &resolve(&case)?)?;

    let original = Original { case, directory: &args.directory, target, must_report: false };
    // Mark the run as in use, so that `harness clean` doesn't delete it during the reduction.
    let run = RunDirectory::open(&args.directory)?.in_use();
    let reduction = reduce_run(original, &run.file("reduced"), &launcher, budget)?;
    let finding = reduction.finding();
    let verdict = if finding.is_some() { RunVerdict::Invalid } else { RunVerdict::Unknown };
    if output.json {
        let finding = finding.map(|Finding { signature, kind, sentence, evidence, .. }| {
            json!({ "name": signature, "kind": kind, "sentence": sentence, "evidence": evidence })
        });
        render::json(&json!({ "verdict": verdict, "finding": finding, "reduction": reduction.object() }))?;
    } else {
        output.print_summary("", &reduction.summary(&args.directory))?;
    }
    let case = TestCase::new("the reduced run", verdict, &reduction.sentence());
    output.report("harness reduce", vec![case], Ok(verdict.into()))
}

/// Returns the first finding of a run whose name contains `pattern`, and its kind.
fn choose_target(recorded: &RealRun, pattern: Option<&str>) -> Result<(Target, Kind), CliError> {
    let mut findings = recorded.findings.iter();
    match (findings.find(|finding| finding.matches(pattern.unwrap_or_default())), pattern) {
        (Some(finding), _) => Ok((Target::Signature(finding.signature.clone()), finding.kind)),
        (None, None) => Ok((Target::Verdict(recorded.verdict), Kind::History)),
        (None, Some(pattern)) => {
            let names = recorded.findings.iter().map(|finding| format!("`{}`", finding.signature)).join(", ");
            let names = if names.is_empty() { "none" } else { &names };
            Err(CliError::usage(format_args!(
                "--finding {pattern}: no finding matches; this run lists {names}"
            )))
        }
    }
}

/// Reduces a run, and writes its bug report to the directory `report`. If that exists, a number is appended
/// to the name.
pub(super) fn reduce_run(
    original: Original<'_>,
    report: &Path,
    launcher: &Launcher,
    budget: Duration,
) -> Result<Reduction, CliError> {
    let Original { mut case, directory: run, target, must_report } = original;
    case.generated.fail_on_crash = true;
    let recorded = Observed::read(run)?;
    let (candidate, plan) = first_candidate(&case, &recorded)?;
    let mut reduction = Reduction {
        before: Size::new(&candidate, &plan, &recorded),
        after: None,
        repeat: case.run_command(&case.with_absolute_paths().words()),
        ending: Ending::Finished,
        has_minimal_faults: false,
    };

    let name = report.file_name().unwrap_or_default().to_string_lossy();
    let directory = RunDirectory::create(report.parent().unwrap_or(run), &name)?;
    // Store the reducer's runs next to the bug report instead of inside it, because they contain node data.
    // After an error, they are left in place for `harness heal`.
    let mut scratch = directory.path().to_owned();
    scratch.as_mut_os_string().push("-runs");
    let tries = Tries::new(&plan, launcher, &scratch, threads::count(), target, &recorded);
    let faults_left = AtomicUsize::new(candidate.steps.len());
    let smallest = progress::while_reducing(&faults_left, || {
        let mut smallest = find_smallest(
            &tries,
            &candidate,
            (&case, &recorded),
            &plan,
            budget,
            &faults_left,
            &mut reduction,
        )?;
        // If the failure didn't recur or the user pressed Ctrl-C, report the original run, so that the
        // finding isn't lost.
        if smallest.is_none() && (must_report || is_interrupted()) {
            smallest = tries.with_target(outcome_of(&recorded)).map(|outcome| (candidate, outcome));
        }
        let measure = |(candidate, outcome): (Candidate, RunOutcome)| {
            let plain_name = tries.plain_target(&outcome).map(|finding| finding.signature.as_str());
            let name = plain_name.or(tries.name()).expect("a run has shown the target");
            // Choose the run whose faults are saved as the finding's trigger. Use the original run if the
            // reduced run doesn't have exactly the same finding, because it may show a different bug.
            let certain = if tries.is_certain(&outcome) { &outcome } else { &outcome_of(&recorded) };
            let mut saved = measure(name, &candidate, certain, launcher, &scratch, budget)?;
            saved.reduced = Some(reduction.has_minimal_faults && tries.is_certain(&outcome));
            Ok::<_, CliError>((candidate, outcome, saved))
        };
        smallest.map(measure).transpose()
    })?;
    let Some((mut candidate, mut outcome, saved)) = smallest else {
        drop(fs::remove_dir_all(directory.path()));
        drop(fs::remove_dir_all(&scratch));
        return Ok(reduction);
    };

    let reduced_run = outcome.directory.clone().unwrap_or_default();
    // Use an empty record if the cluster didn't start and so wrote none.
    let results = record_of(&outcome)?
        .unwrap_or_else(|| Observed::default().into_record(&plan.layout, outcome.seed, RunVerdict::Invalid));
    if let Some(finding) = &mut outcome.finding {
        requests::describe_faults(finding, &results);
    }
    let original_case = std::mem::replace(&mut case, candidate.to_case());
    case.checksum = (outcome.checksum != 0).then(|| format!("{:08x}", outcome.checksum));
    if case.checksum.is_some() {
        case.environment = Case::read(&reduced_run)?.environment;
    }
    // If a deterministic failure didn't recur, save the original case. Converting its faults to a schedule
    // changed the timing, so only the original reproduces it.
    if reduction.ending == Ending::NotRepeated && plan.capabilities.repeats_exactly() {
        let Case { checksum, environment, .. } = Case::read(run)?;
        case = Case { checksum, environment, ..original_case };
    }
    let plan = resolve(&case)?;
    // Update the node IDs in the steps, because they change when the cluster is made smaller.
    let schedule = Schedule::from(candidate.steps.clone());
    if let Ok(schedule) = schedule.retargeted(&candidate.roles, plan.layout.roles()) {
        candidate.steps = schedule.steps;
    }
    let steps = steps_in_words(&candidate, plan.layout.roles(), &plan, &results);
    let report = BugReport {
        case: &case,
        plan: &plan,
        password: launcher.password.as_ref(),
        steps: &steps,
        finding: outcome.finding.as_ref().expect("a failed run has a finding"),
        saved: &saved,
        run: &reduced_run,
        results: &results,
    };
    report.write(&directory)?;
    remove_other_tries(&scratch, &reduced_run);

    let size = Size::new(&candidate, &plan, &results);
    reduction.repeat = case.run_command(&case.with_absolute_paths().replay_words(directory.path()));
    reduction.after =
        Some(Reduced { size, outcome, directory: directory.path().to_owned(), steps, rate: saved.rate });
    Ok(reduction)
}

fn outcome_of(run: &RealRun) -> RunOutcome {
    let mut outcome = RunOutcome::default();
    outcome.set_findings(run.findings.clone());
    outcome.directory.clone_from(&run.directory);
    outcome
}

/// Measures the failure rate of a reduced case, and returns the finding to save. `run` is a failed run, which
/// supplies the required faults.
fn measure(
    signature: &str,
    case: &Candidate,
    run: &RunOutcome,
    launcher: &Launcher,
    scratch: &Path,
    budget: Duration,
) -> Result<SavedFinding, CliError> {
    let mut saved = match record_of(run)? {
        Some(record) => conditions::finding_of(signature, &record),
        None => SavedFinding::new(SavedEngine::Run, signature, &run.coverage),
    };
    let variations = RunVariations::new(case.to_case(), saved.clone(), launcher.clone(), 1)?;
    saved.measure(&variations, &scratch.join("tries"), MAX_MEASURED_RUNS, budget.max(MIN_MEASURING_TIME))?;
    Ok(saved)
}

/// Returns the smallest case and one of its failed runs, or `None` if the original case doesn't fail again.
/// Sets `reduction.ending` to the reason why the reducer stopped.
fn find_smallest(
    tries: &Tries<'_>,
    original: &Candidate,
    (case, recorded): (&Case, &RealRun),
    plan: &Plan,
    budget: Duration,
    faults_left: &AtomicUsize,
    reduction: &mut Reduction,
) -> Result<Option<(Candidate, RunOutcome)>, CliError> {
    let mut progress = |candidate: &Candidate, _| faults_left.store(candidate.steps.len(), Ordering::Relaxed);
    let first_tries = if plan.capabilities.repeats_exactly() { FIRST_EXACT_TRIES } else { FIRST_TRIES };
    let deadline = Instant::now() + budget;
    let named = Narrowing { tries, original, deadline }.find(case, recorded)?;
    let budget = deadline.saturating_duration_since(Instant::now());

    let mut named_progress = progress;
    let mut reducer = None;
    let mut is_reliable = false;
    if let Some(named) = named {
        reducer = Reducer::start(tries, named.candidate, first_tries, u64::MAX, &mut named_progress)?;
        is_reliable = named.is_reliable && reducer.is_some();
    }
    if reducer.is_none() {
        reducer = Reducer::start(tries, original.clone(), first_tries, u64::MAX, &mut progress)?;
    }
    if let Some(reducer) = &mut reducer {
        tries.start_budget(reducer.run(), budget);
        if is_reliable {
            // Only try to drop sampled flags. The faults are already minimal, and fewer clients would make
            // the targeted requests rarer.
            tries.require_reliable_failure();
            reduction.has_minimal_faults = true;
            passes::drop_sampled_flags(reducer);
        } else {
            passes::drop_faults(reducer);
            reduction.has_minimal_faults = !tries.is_out_of_time() && !is_interrupted();
            passes::run_others(reducer, plan);
        }
    }
    if is_interrupted() {
        reduction.ending = Ending::Interrupted;
    } else if reducer.is_none() {
        reduction.ending = Ending::NotRepeated;
    } else if tries.is_out_of_time() {
        reduction.ending = Ending::OutOfTime;
    }
    let smallest = reducer.map(Reducer::finish).transpose()?;
    Ok(smallest.map(|(candidate, mut batch)| (candidate, batch.failed.swap_remove(0))))
}

/// Describes the faults of a case in chronological order. Includes its operations if there are at most
/// `MAX_LISTED_OPS`.
fn steps_in_words(candidate: &Candidate, roles: &nemesis::Roles, plan: &Plan, run: &RealRun) -> Vec<String> {
    let ops = candidate.base.ops.as_deref().filter(|ops| ops.len() <= MAX_LISTED_OPS).unwrap_or_default();
    let decimals = if ops.is_empty() { 1 } else { 3 };
    // Use the times observed in the run, because a step may wait for the system. This only works if steps and
    // faults correspond one to one.
    let mut periods = run.faults.iter().map(|fault| (fault.began, fault.heal_requested)).collect_vec();
    if periods.len() != candidate.steps.len() || candidate.steps.iter().any(repeats_at_request) {
        periods.clear();
    }

    let first_power_failure = candidate.steps.iter().position(|step| step.aim.kind() == nemesis::Kind::Power);
    let mut steps = Vec::new();
    let mut time = Time::default();
    for (index, step) in candidate.steps.iter().enumerate() {
        let observed = periods.get(index).copied();
        let mut text = instruction(step, roles, observed, decimals);
        // Explain at the first power failure how it is simulated, so that readers can reproduce it and see
        // why the logs show the kill after the stated time.
        if first_power_failure == Some(index) {
            text.push_str(
                " A power failure starts with a short period in which syncs hang, and the kill follows.",
            );
        }
        // A step without any known time stays after the previous one.
        time = stated_start(step, observed).or(observed.map(|(began, _)| began)).unwrap_or(time);
        steps.push((time, text));
    }
    steps.extend(ops.iter().map(|op| (Time(op.time), ops::in_words(op, plan.concurrency()))));
    steps.sort_by_key(|(time, _)| *time);
    steps.into_iter().map(|(_, step)| step).collect()
}

fn remove_other_tries(scratch: &Path, kept_run: &Path) {
    for entry in fs::read_dir(scratch).into_iter().flatten().flatten() {
        if !kept_run.starts_with(entry.path()) {
            // Ignore errors, because a leftover directory only wastes space.
            drop(fs::remove_dir_all(entry.path()));
        }
    }
    // Remove `scratch` if it is now empty, which happens when the kept run is the original run.
    drop(fs::remove_dir(scratch));
}

/// Returns the reducer's starting point: `case` with its requested faults replaced by the schedule that the
/// run recorded. Also returns the plan of `case`.
pub(super) fn first_candidate(case: &Case, recorded: &RealRun) -> Result<(Candidate, Plan), CliError> {
    let plan = resolve(case)?;
    let run = recorded.directory.clone().unwrap_or_default();
    let roles = plan.layout.roles().clone();
    let faults = &plan.faults;
    let steps = if recorded.faults.is_empty() && !run.join("history.jsonl").exists() {
        // There are no faults to replay, because the cluster failed during its first startup.
        Vec::new()
    } else if faults.is_empty() || case.ops.is_some() {
        // Keep the requested schedule instead of the recorded one. A case with scripted operations invokes
        // them at fixed times, so its faults must not move.
        faults.schedule().map_or_default(|schedule| schedule.steps.clone())
    } else {
        let path = run.join(SCHEDULE);
        let text = history::read_text(&path);
        let text = text.map_err(|error| CliError::usage(format_args!("{}: {error}", path.display())))?;
        schedule_of_run(&text, recorded, &roles)?.steps
    };

    // Use the actual duration if the run exceeded its time limit, for example by waiting for a failover.
    let lasted = duration(recorded);
    let has_overtime = lasted > plan.load.time_limit + Duration::from_secs(1);
    let time_limit = if has_overtime { lasted } else { plan.load.time_limit };

    let mut base = Case { checksum: None, file: None, ..case.clone() };
    base.clear_faults();
    // Turn off `--strict`, because a fault without an effect is acceptable in a reduced case.
    base.chosen.common.strict = false;
    Ok((Candidate { base, steps, roles, time_limit }, plan))
}
