//! `harness reduce`: makes a failed run of real processes smaller, as long as it keeps one of its findings.
//!
//! The reduction first confirms the original case, then applies its [passes] until the time budget is over, and finally
//! measures how often the result fails. Only the passes count toward the budget.

use std::fs;
use std::path::Path;
use std::time::Duration;

use engine::{Finding, Folder, Kind, Reducer, Verdict};
use frontend::exit::{Exit, Refusal};
use frontend::flags::{LONGEST, count, seconds};
use frontend::formats::TestCase;
use frontend::render::{self, Lines};
use frontend::signals::is_interrupted;
use frontend::{Board, threads};
use itertools::Itertools as _;
use runner::Password;
use serde_json::json;

use super::bug_report::{self, BugReport};
use super::candidate::{Candidate, SCHEDULE};
use super::process::Launcher;
use super::recorded::RecordedRun;
use super::reduction::{Reduction, Size, count_of};
use super::tries::{Target, Tries};
use super::{ops, passes, use_threads};
use crate::args::{ReduceArgs, parse_schedule};
use crate::case::{Case, run_command};
use crate::plan::{Settings, resolve};

/// How often the result is run to measure it: in real time, and if it repeats exactly.
const FINAL_TRIES: u64 = 5;
const FINAL_EXACT_TRIES: u64 = 2;
/// How often the original case is tried. If it repeats exactly, each try has another seed, because turning its faults into
/// a schedule changes the timing.
const FIRST_TRIES: u64 = 2;
const FIRST_EXACT_TRIES: u64 = 6;

/// A failed run, and the finding to keep.
pub(super) struct Original<'a> {
    pub(super) case: Case,
    pub(super) folder: &'a Path,
    pub(super) target: Target,
}

/// Runs `harness reduce`.
pub(crate) fn reduce(args: &ReduceArgs, password: Option<Password>) -> Result<Exit, Refusal> {
    let output = &args.output;
    output.reports.check()?;
    let budget = seconds("--for", args.budget, LONGEST)?;
    let recorded = RecordedRun::read(&args.folder)?;
    if recorded.verdict() == Verdict::Valid {
        let folder = args.folder.display();
        return Err(Refusal::wrong(format_args!(
            "{folder}: this run is valid, so there is nothing to reduce"
        )));
    }
    let mut case = Case::read(&args.folder)?;
    case.resolve_secrets()?;
    let launcher = Launcher::new(case.take_password(password));
    let (target, kind) = choose_target(&recorded, args.finding.as_deref())?;
    // Stopping at the first contradiction saves time, but would keep any later finding from showing.
    case.generated.fail_fast |= kind == Kind::History && recorded.findings.len() <= 1;
    use_threads(args.threads, &resolve(&case)?.1)?;

    let original = Original { case, folder: &args.folder, target };
    // `harness clean` must not delete the run meanwhile.
    let run = Folder::open(&args.folder)?.in_use();
    let reduction = reduce_run(original, &run.file("reduced"), &launcher, budget)?;
    let finding = reduction.after.as_ref().and_then(|(_, outcome)| outcome.finding.as_ref());
    let verdict = if finding.is_some() { Verdict::Invalid } else { Verdict::Unknown };
    if output.json {
        let finding = finding.map(|Finding { signature, kind, sentence, evidence, .. }| {
            json!({ "name": signature, "kind": kind, "sentence": sentence, "evidence": evidence })
        });
        render::json(&json!({ "verdict": verdict, "finding": finding, "reduction": reduction.object() }))?;
    } else {
        let mut out = Lines::default();
        let name = finding.map(|finding| format!("{}; ", finding.signature)).unwrap_or_default();
        out.add(format_args!("{name}{}", reduction.summary()));
        reduction.add_lines(&mut out);
        out.add(format_args!("verdict: {verdict}"));
        render::text(&out.to_string())?;
    }
    let case = TestCase::new("the reduced run", verdict, &reduction.summary());
    output.report("harness reduce", vec![case], Ok(verdict.into()))
}

/// Returns the first finding of a run whose name contains `pattern`, and its kind.
fn choose_target(recorded: &RecordedRun, pattern: Option<&str>) -> Result<(Target, Kind), Refusal> {
    let mut findings = recorded.findings.iter();
    match (findings.find(|finding| finding.name.contains(pattern.unwrap_or_default())), pattern) {
        (Some(finding), _) => Ok((Target::Signature(finding.name.clone()), finding.kind)),
        (None, None) => Ok((Target::Verdict(recorded.verdict()), Kind::History)),
        (None, Some(pattern)) => {
            let names = recorded.findings.iter().map(|finding| format!("`{}`", finding.name)).join(", ");
            let names = if names.is_empty() { "none" } else { &names };
            Err(Refusal::wrong(format_args!(
                "--finding {pattern}: no finding matches; this run lists {names}"
            )))
        }
    }
}

/// Reduces a run, and writes the directory `report`, or one with a number if that exists.
pub(super) fn reduce_run(
    original: Original<'_>,
    report: &Path,
    launcher: &Launcher,
    budget: Duration,
) -> Result<Reduction, Refusal> {
    let Original { mut case, folder: run, target } = original;
    case.generated.fail_on_crash = true;
    let recorded = RecordedRun::read(run)?;
    let (candidate, settings) = first_candidate(&case, run, &recorded)?;
    let repeats_exactly = settings.place.repeats_exactly();
    let mut reduction = Reduction {
        folder: run.to_owned(),
        failures: None,
        tries: if repeats_exactly { FINAL_EXACT_TRIES } else { FINAL_TRIES },
        ops: None,
        before: Size::from_run(&recorded),
        after: None,
        steps: Vec::new(),
        repeat: run_command(&case.with_absolute_paths().words()),
        ran_out_of_time: false,
    };

    let board = Board::new();
    board.line(&format!("reducing {}", run.display()));
    let name = report.file_name().unwrap_or_default().to_string_lossy();
    let folder = Folder::create(report.parent().unwrap_or(run), &name)?;
    // After an error, the tries stay: `harness heal` may need one of them.
    let scratch = folder.file("tries");
    let tries = Tries::new(&settings, launcher, &scratch, threads::count(), target);

    // Find the smallest case that has the same finding.
    let mut progress = |candidate: &Candidate, _| {
        let ops = count_of(candidate.base.ops.as_deref());
        board.state(|| format!("fails with {ops}{}", count(candidate.steps.len() as u64, "fault")));
    };
    let first_tries = if repeats_exactly { FIRST_EXACT_TRIES } else { FIRST_TRIES };
    let Some(mut reducer) = Reducer::start(&tries, candidate, first_tries, u64::MAX, &mut progress)? else {
        board.end();
        drop(fs::remove_dir_all(folder.path()));
        return Ok(reduction);
    };
    tries.start_budget(reducer.run(), budget);
    passes::run_all(&mut reducer, &settings);
    reduction.ran_out_of_time = tries.is_out_of_time();
    let (candidate, batch) = reducer.finish()?;

    // The tries that have chosen the case would flatter it, so new ones measure it.
    let measured = tries.measure(&candidate, reduction.tries)?;
    board.end();
    reduction.failures = (!is_interrupted()).then_some(measured.failed.len() as u64);
    let example = measured.failed.into_iter().chain(batch.failed).next().expect("the case has failed");
    let example_folder = example.folder.clone().unwrap_or_default();
    let example_run = RecordedRun::read(&example_folder).unwrap_or_default();

    let (plan, reduced_settings) = resolve(&candidate.to_case())?;
    let words = candidate.save(&folder, repeats_exactly)?;
    reduction.steps = candidate.steps.iter().map(bug_report::in_words).collect();
    let in_words = |op| ops::in_words(op, plan.concurrency());
    reduction.ops = candidate.base.ops.as_ref().map(|ops| ops.iter().map(in_words).collect());
    reduction.repeat = run_command(&words);
    folder.path().clone_into(&mut reduction.folder);
    let report = BugReport {
        plan: &plan,
        settings: &reduced_settings,
        flags: &words,
        steps: &reduction.all_steps(),
        finding: example.finding.as_ref().expect("it has failed"),
        frequency: &reduction.frequency(),
        run: &example_folder,
        results: &example_run,
    };
    report.write(&folder)?;
    drop(fs::remove_dir_all(&scratch));
    reduction.after = Some((Size::from_run(&example_run), example));
    Ok(reduction)
}

/// Returns a case with the faults as they happened in the directory `run`, instead of those that it requests.
fn first_candidate(
    case: &Case,
    run: &Path,
    recorded: &RecordedRun,
) -> Result<(Candidate, Settings), Refusal> {
    let (plan, settings) = resolve(case)?;
    let faults = settings.overrides.requested_faults(&plan);
    let steps = if !run.join("history.jsonl").exists() {
        // The cluster failed during its first startup.
        Vec::new()
    } else if faults.is_empty() || case.ops.is_some() {
        // A list of operations has fixed times, so its faults must stay exactly as they are.
        faults.schedule().map(|schedule| schedule.steps.clone()).unwrap_or_default()
    } else {
        let path = run.join(SCHEDULE);
        let text = history::read_text(&path);
        let text = text.map_err(|error| Refusal::wrong(format_args!("{}: {error}", path.display())))?;
        parse_schedule(&text, Some(&path), settings.layout.roles())?.steps
    };

    // A run that has waited for a failover has lasted longer than its time limit.
    let lasted = Duration::try_from_secs_f64(recorded.figures.seconds).unwrap_or_default();
    let has_overtime = lasted > plan.time_limit + Duration::from_secs(1);
    let time_limit = if has_overtime { lasted } else { plan.time_limit };

    let mut base = Case { checksum: None, file: None, ..case.clone() };
    base.clear_faults();
    // A smaller case may well have a fault without an effect.
    base.chosen.common.strict = false;
    Ok((Candidate { base, steps, time_limit }, settings))
}
