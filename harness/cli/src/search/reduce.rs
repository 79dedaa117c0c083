//! `harness reduce`: makes a failed run of real processes smaller.
//!
//! Real runs do not repeat, so each candidate runs several times at once. A candidate that fails once by luck would lead to
//! a case that hardly ever does. So if the original run fails often, a candidate must fail twice.
//!
//! In virtual time one run of a candidate is enough, and single ops can be left out, too.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use clap::Args;
use engine::{Finding, Folder, Outcome, Reducer, Reducible, Verdict};
use frontend::exit::{Exit, Refusal};
use frontend::flags::{LONGEST, count, in_seconds, seconds};
use frontend::formats::TestCase;
use frontend::render::{self, Lines};
use frontend::signals::is_interrupted;
use frontend::{Board, Output};
use itertools::Itertools as _;
use nemesis::{Aim, AnySchedule, AnyStep, End, Start, Time, Trigger, Who};
use runner::again::flags_with;
use runner::{Disk, Password, Plan, ScriptedOp};
use serde_json::{Value, json};

use super::bug_report::{self, BugReport};
use super::mix::planned;
use super::ops;
use super::process::{self, Ended, Launcher};
use super::reduction::{Reduction, Size, count_of};
use crate::run::case::CaseFile;
use crate::run::settings::Settings;

/// How often a candidate runs, and how often the result.
const TRIES: u64 = 4;
const FINAL_TRIES: u64 = 5;
/// In virtual time: with how many seeds the first candidate is tried, and each list of ops. Any change to a case
/// changes its timing.
const FIRST_SEEDS: u64 = 6;
const SEEDS: u64 = 2;
/// The longest time without a fault that a reduced schedule keeps.
const MAX_GAP: Duration = Duration::from_secs(1);
const SCHEDULE: &str = "schedule.toml";

/// Reduce a failed run, and write a bug report.
///
/// Repeats the run with fewer faults, less time, fewer clients and nodes, and fewer changed settings, as long as it fails in
/// the same way.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 1 it fails again, 2 it does not, 254 wrong arguments, 255 the harness itself failed.
Example:   harness reduce histories/runs/latest"
)]
pub(crate) struct ReduceArgs {
    /// The folder of a run of `harness run` or `harness search`; the report goes into its folder `reduced`
    #[arg(value_name = "RUN-FOLDER")]
    folder: PathBuf,

    /// How long to try smaller runs; repeating the original and measuring the result take further time
    #[arg(long = "for", value_name = "TIME", default_value = "5m", value_parser = in_seconds)]
    budget: f64,

    #[command(flatten)]
    output: Output,
}

/// All that decides a run.
#[derive(Clone)]
struct Case {
    plan: Plan,
    steps: Vec<AnyStep>,
    /// None if the workload draws them.
    ops: Option<Vec<ScriptedOp>>,
}

/// The runs of one case.
struct Batch {
    /// Those that have the finding.
    failed: Vec<Outcome>,
}

/// Runs the cases of one finding.
struct Tries<'a> {
    settings: Settings,
    launcher: &'a Launcher,
    /// Holds the folders of all tries.
    scratch: &'a Path,
    /// The name of the finding. Unknown until the first failure, since a run of `harness run` has none.
    signature: OnceLock<String>,
    original: Verdict,
    /// How many runs of a batch must fail.
    needed: AtomicU64,
    batches: AtomicU64,
    /// Set when the original case has failed again.
    deadline: OnceLock<Instant>,
}

/// Runs `harness reduce`.
pub(crate) fn reduce(args: &ReduceArgs, password: Option<Password>) -> Result<Exit, Refusal> {
    let output = &args.output;
    output.reports.check()?;
    let budget = seconds("--for", args.budget, LONGEST)?;
    let reduction =
        reduce_run(&args.folder, None, &args.folder.join("reduced"), &Launcher::new(password, &[]), budget)?;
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

/// Reduces the run in this folder, and writes the folder `report`, or one with a number if that exists. Without a
/// `signature`, the first failure that is like the original one names the finding.
pub(super) fn reduce_run(
    run: &Path,
    signature: Option<String>,
    report: &Path,
    launcher: &Launcher,
    budget: Duration,
) -> Result<Reduction, Refusal> {
    let results = results_of(run)?;
    let (case, settings) = case_of(run, &results)?;
    let board = Board::new();
    board.line(&format!("reducing {}", run.display()));
    let name = report.file_name().unwrap_or_default().to_string_lossy();
    let folder = Folder::create(report.parent().unwrap_or(run), &name)?;
    // After an error, the tries stay: `harness heal` may need one of them.
    let scratch = folder.file("tries");
    let is_virtual = settings.overrides.is_virtual;
    let mut launcher = launcher.clone();
    launcher.repeats_failures = false;
    let tries = Tries {
        settings,
        launcher: &launcher,
        scratch: &scratch,
        signature: signature.map_or_else(OnceLock::new, OnceLock::from),
        original: Verdict::of_word(results["verdict"].as_str().unwrap_or_default()),
        needed: 1.into(),
        batches: 0.into(),
        deadline: OnceLock::new(),
    };
    let repeat = if is_virtual { &results["virtual_time"]["replay"] } else { &results["commands"]["repeat"] };
    let mut reduction = Reduction {
        seed: case.plan.seed,
        folder: run.to_owned(),
        failures: None,
        tries: if is_virtual { 2 } else { FINAL_TRIES },
        ops: None,
        before: Size::of(&results),
        after: None,
        steps: Vec::new(),
        repeat: repeat.as_str().unwrap_or_default().to_owned(),
    };

    // Find the smallest case that fails in the same way.
    let mut progress = |case: &Case, _| {
        let ops = count_of(case.ops.as_deref());
        board.state(|| format!("fails with {ops}{}", count(case.steps.len() as u64, "fault")));
    };
    let Some(mut reducer) =
        Reducer::start(&tries, case, if is_virtual { FIRST_SEEDS } else { 2 }, u64::MAX, &mut progress)?
    else {
        board.end();
        drop(fs::remove_dir_all(folder.path()));
        return Ok(reduction);
    };
    tries.needed.store(reducer.run().failed.len().min(2) as u64, Ordering::Relaxed);
    tries.deadline.get_or_init(|| Instant::now() + budget);
    drop_faults(&mut reducer);
    // On a system that already runs, other targets or settings could reach what the user has kept out of the test.
    if !tries.settings.layout.has_running_nodes() {
        // In virtual time, the same node leads again.
        if !is_virtual {
            aim_at_leader(&mut reducer);
        }
        drop_settings(&mut reducer);
    }
    if is_virtual && ops::REDUCIBLE.contains(&tries.settings.workload.entry().name()) {
        drop_ops(&mut reducer);
    }
    let (case, batch) = reducer.finish()?;

    // The tries that have chosen the case would flatter it, so new ones measure it.
    let measured = tries.batch(&case, if is_interrupted() { 0 } else { reduction.tries })?;
    board.end();
    reduction.failures = (!is_interrupted()).then_some(measured.failed.len() as u64);
    let example = measured.failed.into_iter().chain(batch.failed).next().expect("the case has failed");
    let example_folder = example.folder.clone().unwrap_or_default();
    let example_results = results_of(&example_folder).unwrap_or_default();

    let flags = tries.flags(&case, &folder)?;
    reduction.steps = case.steps.iter().map(bug_report::in_words).collect();
    let in_words = |op| ops::in_words(op, case.plan.concurrency());
    reduction.ops = case.ops.as_ref().map(|ops| ops.iter().map(in_words).collect());
    reduction.repeat = process::command(&flags);
    folder.path().clone_into(&mut reduction.folder);
    let finding = example.finding.as_ref().expect("it has failed");
    let frequency = reduction.frequency();
    let report = BugReport {
        plan: &case.plan,
        workload: &tries.settings.workload,
        flags: &flags,
        steps: &reduction.all_steps(),
        draws_ops: case.ops.is_none(),
        finding,
        frequency: &frequency,
        run: &example_folder,
        results: &example_results,
    };
    report.write(&folder)?;
    drop(fs::remove_dir_all(&scratch));
    reduction.after = Some((Size::of(&example_results), example));
    Ok(reduction)
}

fn results_of(run: &Path) -> Result<Value, Refusal> {
    let path = run.join(Folder::RESULTS);
    let wrong = |why: &dyn fmt::Display| {
        Refusal::wrong(format_args!(
            "{}: {why}; expected the folder of a run of `harness run`",
            path.display()
        ))
    };
    let text = history::read_text(&path).map_err(|error| wrong(&error))?;
    serde_json::from_str(&text).map_err(|error| wrong(&error))
}

/// The case of the run in this folder, which has these results.
fn case_of(run: &Path, results: &Value) -> Result<(Case, Settings), Refusal> {
    let wrong = |why: &str| Refusal::wrong(format_args!("{}: {why}", run.display()));
    let commands = &results["commands"];
    let command = commands["same_faults"].as_str().or(commands["repeat"].as_str());
    let words = command.and_then(shlex::split).unwrap_or_default();
    let Some(position) = words.iter().take(3).position(|word| word == "run") else {
        return Err(wrong("this is not the folder of a run of `harness run`"));
    };
    if results["verdict"] == Verdict::Valid.word() {
        return Err(wrong("this run is valid, so there is nothing to reduce"));
    }

    // The folder may have moved since.
    let mut flags = words[position + 1..].to_vec();
    if flags.iter().any(|flag| flag.starts_with("--replay")) && run.join(CaseFile::NAME).is_file() {
        flags = vec!["--virtual-time".to_owned(), format!("--replay={}", run.display())];
    }
    if flags.first().is_some_and(|flag| flag == "--schedule") {
        flags.splice(..flags.len().min(2), [format!("--schedule={}", run.join(SCHEDULE).display())]);
    }
    let (plan, settings) = planned(&flags)?;
    let faults = settings.overrides.requested_faults(&plan);
    let steps = faults.schedule().map(|schedule| schedule.steps.clone()).unwrap_or_default();
    let plan = Plan { out: Plan::default().out, fail_fast: true, strict: false, ..plan };
    Ok((Case { plan, steps, ops: settings.overrides.script.clone() }, settings))
}

/// Tries fewer faults, and less time.
fn drop_faults(reducer: &mut Reducer<'_, Tries<'_>>) {
    let steps = reducer.case().steps.clone();
    // A run mostly ends at its first violation, so its last faults are the most likely cause.
    let mut lengths = [1, 2, 4].into_iter().filter(|length| *length < steps.len());
    lengths.any(|length| reducer.attempt(1, |case| case.set_steps(&steps[steps.len() - length..])));
    let steps = reducer.case().steps.clone();
    reducer.drop_items(&steps, |_| 1, Case::set_steps);

    // Without faults, only the time limit ends a run.
    while reducer.case().steps.is_empty() && reducer.case().plan.time_limit >= 2 * MAX_GAP {
        if !reducer.attempt(1, |case| case.plan.time_limit /= 2) {
            break;
        }
    }
}

/// Replaces the workload's ops by a list, and shortens that.
fn drop_ops(reducer: &mut Reducer<'_, Tries<'_>>) {
    let folder = reducer.run().failed[0].folder.clone().unwrap_or_default();
    let lists = ops::suspects(&folder, &results_of(&folder).unwrap_or_default());
    let Some(list) = lists.iter().find(|ops| reducer.attempt(SEEDS, |case| case.set_ops(ops))) else {
        return;
    };
    reducer.drop_items(list, |_| 1, Case::set_ops);

    // The ops keep their times, so the faults must, too.
    let steps = reducer.case().steps.clone();
    reducer.drop_items(&steps, |_| 1, |case, kept| case.steps = kept.to_vec());
}

/// Another node may lead next time, so a fault that has hit the leader by chance fails more often if it aims there.
fn aim_at_leader(reducer: &mut Reducer<'_, Tries<'_>>) {
    let mut has_new_aims = false;
    for index in 0..reducer.case().steps.len() {
        let Some(Aim::Exactly(fault)) = reducer.case().steps[index].aim.built_in().cloned() else { continue };
        let general = match fault.harm() {
            Some((harm, nodes)) if nodes.len() == usize::from(reducer.case().plan.nodes) => {
                Aim::Harm { who: Who::All, harm }
            }
            Some((harm, _)) => Aim::Harm { who: Who::Leader, harm },
            None => Aim::telling(fault.kind()),
        };
        has_new_aims |= reducer.attempt(1, |case| case.steps[index].aim = general.into());
    }
    if has_new_aims && reducer.case().steps.len() > 1 {
        let steps = reducer.case().steps.clone();
        reducer.drop_items(&steps, |_| 1, Case::set_steps);
    }
}

/// Tries fewer changed settings, nodes and clients.
fn drop_settings(reducer: &mut Reducer<'_, Tries<'_>>) {
    let Plan { settings, link_delay, disk, nodes, .. } = reducer.case().plan.clone();
    let settings = settings.into_iter().collect_vec();
    reducer.drop_items(&settings, |_| 1, |case, kept| case.plan.settings = kept.iter().cloned().collect());
    if !link_delay.is_zero() {
        reducer.attempt(1, |case| case.plan.link_delay = Duration::ZERO);
    }
    if disk != Disk::Real {
        reducer.attempt(1, |case| case.plan.disk = Disk::Real);
    }
    for fewer in [3, 1].into_iter().filter(|fewer| *fewer < nodes) {
        reducer.attempt(1, |case| case.plan.nodes = fewer);
    }
    let nodes = usize::from(reducer.case().plan.nodes);
    for fewer in [2 * nodes, nodes] {
        if fewer < reducer.case().plan.concurrency()
            && !reducer.attempt(1, |case| case.plan.concurrency = Some(fewer))
        {
            break;
        }
    }
}

impl Case {
    fn set_ops(&mut self, ops: &[ScriptedOp]) {
        self.ops = Some(ops.to_vec());
        let op_times = ops.iter().map(|op| Duration::from_nanos(op.time));
        let fault_ends = self.steps.iter().filter_map(|step| match step.end {
            End::Until(until) => Some(until.since(Time::default())),
            End::Lasting(_) => None,
        });
        self.plan.time_limit = op_times.chain(fault_ends).max().unwrap_or_default() + MAX_GAP;
    }

    /// Keeps these steps. If they go by the clock, it closes the gaps between them, and ends the run after them.
    fn set_steps(&mut self, steps: &[AnyStep]) {
        self.steps = steps.to_vec();
        // The first step has no previous one to wait for.
        if let Some(cue) = self.steps.first_mut().and_then(|step| step.start_cue.as_mut()) {
            cue.trigger = Trigger::Serving;
        }
        let time_of = |step: &AnyStep| if let Start::At(at) = step.start { Some(at) } else { None };
        if steps.iter().any(|step| time_of(step).is_none()) {
            return;
        }
        self.steps.sort_by_key(time_of);
        let mut healed = Time::default();
        let mut shift = 0;
        for step in &mut self.steps {
            let (Start::At(at), End::Until(until)) = (&mut step.start, &mut step.end) else { return };
            shift += (at.0 - shift).saturating_sub(healed.after(MAX_GAP).0);
            at.0 -= shift;
            until.0 -= shift;
            healed = healed.max(*until);
        }
        if !self.steps.is_empty() {
            self.plan.time_limit = healed.after(MAX_GAP).since(Time::default());
        }
    }
}

impl Tries<'_> {
    /// The flags of a case. Its schedule is written into this folder.
    fn flags(&self, case: &Case, folder: &Folder) -> Result<Vec<String>, Refusal> {
        let flags = flags_with(&case.plan, &self.settings.overrides, &self.settings.layout);
        let mut flags = shlex::split(&flags).unwrap_or_default();
        let path = |name| folder.file(name).to_string_lossy().into_owned();
        let schedule = (!case.steps.is_empty()).then(|| AnySchedule::from(case.steps.clone()).to_toml());
        if self.settings.overrides.is_virtual {
            let of_flags = CaseFile::of(&[vec!["harness".to_owned(), "run".to_owned()], flags].concat())?;
            folder.write_json(CaseFile::NAME, &CaseFile { schedule, ops: case.ops.clone(), ..of_flags })?;
            return Ok(vec!["--virtual-time".to_owned(), "--replay".to_owned(), path(CaseFile::NAME)]);
        }
        if let Some(schedule) = schedule {
            folder.write(SCHEDULE, schedule)?;
            flags.extend(["--schedule".to_owned(), path(SCHEDULE)]);
        }
        Ok(flags)
    }

    /// Runs a case so many times.
    fn batch(&self, case: &Case, tries: u64) -> Result<Batch, Refusal> {
        let folder = Folder::create(self.scratch, &self.batches.fetch_add(1, Ordering::Relaxed).to_string())?;
        let flags = [self.flags(case, &folder)?, vec!["--keep=never".to_owned()]].concat();
        let run = |number: u64| self.launcher.run(&flags, &folder.file(&number.to_string()), &is_interrupted);

        // Runs on a system that already runs would disturb each other.
        let at_once = if self.settings.layout.has_running_nodes() { 1 } else { usize::MAX };
        let mut failed = Vec::new();
        let mut errors = Vec::new();
        for numbers in (0..tries).collect_vec().chunks(at_once) {
            let all_ended = thread::scope(|scope| {
                let threads = numbers.iter().map(|number| scope.spawn(|| run(*number))).collect_vec();
                threads.into_iter().map(|thread| thread.join().expect("a try does not panic")).collect_vec()
            });
            for ended in all_ended {
                match ended? {
                    Ended::Outcome(outcome) if self.is_alike(outcome.finding.as_ref()) => {
                        failed.push(*outcome);
                    }
                    Ended::Failure(failure) if at_once == 1 => return Err(failure.refusal()),
                    Ended::Failure(failure) => errors.push(failure),
                    _ => {}
                }
            }
        }

        // A smaller case may be impossible, but the original one must start.
        let is_original = self.deadline.get().is_none();
        if is_original && errors.len() as u64 == tries {
            return Err(errors[0].refusal());
        }
        Ok(Batch { failed })
    }

    fn is_alike(&self, finding: Option<&Finding>) -> bool {
        let Some(finding) = finding.filter(|finding| finding.verdict() == Verdict::Invalid) else {
            return false;
        };
        let is_violation = matches!(finding.kind, engine::Kind::History | engine::Kind::Invariant);
        is_violation == (self.original == Verdict::Invalid)
            && *self.signature.get_or_init(|| finding.signature.clone()) == finding.signature
    }
}

impl Reducible for Tries<'_> {
    type Case = Case;
    type Run = Batch;
    type Error = Refusal;

    fn run(&self, case: &Case) -> Result<Batch, Refusal> {
        self.batch(case, if self.settings.overrides.is_virtual { 1 } else { TRIES })
    }

    fn vary(&self, case: &mut Case, try_number: u64) {
        if self.settings.overrides.is_virtual {
            case.plan.seed = case.plan.seed.wrapping_add(try_number);
        }
    }

    fn fails_alike(&self, batch: &Batch) -> bool {
        batch.failed.len() as u64 >= self.needed.load(Ordering::Relaxed)
    }

    fn cost(&self, _: &Batch) -> u64 {
        TRIES
    }

    fn is_stopped(&self) -> bool {
        is_interrupted() || self.deadline.get().is_some_and(|deadline| Instant::now() >= *deadline)
    }
}

#[cfg(test)]
mod tests {
    use nemesis::Kind;

    use super::*;

    #[test]
    fn gaps_are_closed_and_overlaps_stay() {
        let step = |at, until| {
            AnyStep::once(
                Start::At(Time::seconds(at)),
                End::Until(Time::seconds(until)),
                Aim::telling(Kind::Kill),
            )
        };
        let mut case = Case { plan: Plan::default(), steps: Vec::new(), ops: None };
        case.set_steps(&[step(12, 13), step(10, 15), step(30, 32)]);
        assert_eq!(case.steps, [step(1, 6), step(3, 4), step(7, 9)]);
        assert_eq!(case.plan.time_limit, Duration::from_secs(10));
    }
}
