//! `harness search` and `harness reduce`: many short runs of real processes, and the smallest run that shows a finding.
//!
//! A case is a command line of `harness run`, which a [`Mix`] draws from a seed. Each runs in a [process] of its
//! own, as soon as the machine [has room](admission). A finding is then [reduced](reduce), and gets a [report](bug_report).

mod admission;
mod bug_report;
mod mix;
mod novelty;
mod ops;
pub(crate) mod process;
pub(crate) mod reduce;
mod reduction;

use std::collections::BTreeSet;
use std::fs;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use engine::{Example, Finding, Folder, Group, Kind, Outcome, Rule, Verdict, stamp};
use frontend::exit::{Exit, Refusal};
use frontend::flags::{LONGEST, count, in_seconds, quote, seconds, writable_folder};
use frontend::render::{self, Lines};
use frontend::series::{Engine, Series, Summary};
use frontend::signals::is_interrupted;
use frontend::{Board, threads};
use runner::Password;
use serde_json::{Value, json};

use self::admission::Admission;
use self::mix::Mix;
use self::novelty::{Novelty, line_kinds};
use self::process::{Ended, Launcher};
use self::reduction::Reduction;
use crate::args::RunArgs;
use crate::common::seeds;
use crate::run::finished::Failure;

/// How many seeds a search has without `--seeds`. Its budget ends first.
const SEEDS: u64 = 1_000_000_000;
/// Fewer valid runs than these say too little about a system.
const MIN_VALID_RUNS: u64 = 5;
/// Runs mostly wait, so several fit on a core.
const RUNS_PER_CORE: usize = 4;
/// If so many runs fail to start before any has a result, the system or the flags are wrong.
const MAX_EARLY_ERRORS: u64 = 3;
/// How many runs of a finding are tried until one fails again.
const MAX_REDUCED_RUNS: usize = 3;

/// Look hard for bugs in many short runs, and reduce each finding.
///
/// Each run draws its workload, faults, load and settings. A flag of `harness run` fixes what it names; of the faults in
/// --nemesis, each run takes a few.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 a finding, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness search --system etcd --for 10m",
    mut_arg("fail_fast", |arg| arg.help("Stop at the first finding")),
    mut_arg("check", |arg| arg.hide(true)),
    mut_arg("nemesis", |arg| arg.hide_default_value(true).help(
        "Comma-separated faults to draw from [see: harness list faults] [default: all that the system supports]"
    )),
    mut_arg("workload", |arg| arg.help("What the clients do [see: harness list workloads] [default: drawn for each run]")),
    mut_arg("seed", |arg| arg.help("The seed of the first run [default: chosen at random and printed]")),
    mut_arg("seeds", |arg| arg.help("Make only the runs with the seeds from A (inclusive) to B (exclusive)")),
    mut_arg("time_limit", |arg| arg.help("The longest time with faults in one run [default: 30, or two failovers]"))
)]
pub(crate) struct SearchArgs {
    #[command(flatten)]
    run: RunArgs,

    /// How long to start new runs; with --part, in each part
    #[arg(long = "for", value_name = "TIME", default_value = "10m", value_parser = in_seconds)]
    budget: f64,

    /// The most runs at a time; fewer start if the machine is busy [default: 4 for each core]
    #[arg(long, value_name = "N")]
    threads: Option<usize>,

    /// Set aside the findings whose name contains this text, to get to others; repeatable
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    ignore: Vec<String>,

    /// Report findings without reducing them
    #[arg(long)]
    no_shrink: bool,

    /// How long to reduce each finding
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = in_seconds, conflicts_with = "no_shrink")]
    reduce_for: f64,
}

/// The drawn cases of a search, as an engine.
struct Search<'a> {
    mix: &'a Mix,
    launcher: &'a Launcher,
    admission: Admission,
    deadline: Instant,
    fails_fast: bool,
    /// Ends the runs in progress.
    is_over: AtomicBool,
}

/// Runs `harness search`.
pub(crate) fn search(
    args: &SearchArgs,
    argv: &[String],
    password: Option<Password>,
) -> Result<Exit, Refusal> {
    let RunArgs { common, part, .. } = &args.run;
    if args.run.check || args.run.replay.is_some() {
        return Err(Refusal::wrong("--check and --replay belong to `harness run`"));
    }
    let output = &common.output;
    output.reports.check()?;
    writable_folder("--out", &common.out)?;
    let budget = seconds("--for", args.budget, LONGEST)?;
    let reduce_for = seconds("--reduce-for", args.reduce_for, LONGEST)?;
    let mix = Mix::new(argv)?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    // A run in virtual time never waits.
    let usual_threads = if args.run.virtual_time { cores } else { cores * RUNS_PER_CORE }.min(threads::MOST);
    threads::use_threads(Some(if mix.has_running_nodes() {
        1
    } else {
        args.threads.unwrap_or(usual_threads)
    }))?;

    // Parts must agree on their seeds. Any other search should try new ones each time.
    let given = args.run.seeds.as_deref().map(seeds).transpose()?;
    let part = part.part(given.as_ref().unwrap_or(&(0..SEEDS)))?;
    let first =
        args.run.seed.unwrap_or_else(|| if part.is_some() { 0 } else { rand::random::<u32>().into() });
    let seeds = given.unwrap_or(first..first.saturating_add(SEEDS));
    let definition = mix.definition(seeds.clone(), budget, &args.ignore, rule_for(&mix)).within(budget);
    let out = match part {
        Some(_) => common.out.clone(),
        None => Folder::create(&common.out.join("searches"), &stamp(SystemTime::now()))?.path().to_owned(),
    };
    let mut series = Series::open(&out, definition, part)?;
    output.print(&(announcement(&mix, budget, &seeds) + &series.announcement()))?;

    // Search, and then reduce what was found.
    let launcher = Launcher::new(password, &args.ignore);
    let fails_fast = args.run.fail_fast && !series.is_part();
    let search = Search {
        mix: &mix,
        launcher: &launcher,
        admission: Admission::new(series.unfinished().start),
        deadline: Instant::now() + series.time_left().unwrap_or(budget),
        fails_fast,
        is_over: AtomicBool::new(false),
    };
    let mut novelty = Novelty::default();
    let mut reductions = Vec::new();
    let mut ended = search.fill(&mut series, &mut novelty);
    if ended.is_ok() && !args.no_shrink {
        ended = reduce_findings(&mut series, &launcher, reduce_for, &mut reductions);
    }
    if series.is_part() {
        return series.conclude_part(ended, output);
    }

    // The findings before an error are reported.
    let summary = series.saved_summary();
    let error = match ended {
        Err(error) if summary.totals().failures.is_empty() => {
            return output.report(&summary.title(), Vec::new(), Err(error));
        }
        ended => ended.err(),
    };
    let printed = print(&summary, &reductions, &novelty, error.as_ref(), output.json);
    let exit =
        output.report(&summary.title(), summary.cases(), printed.map(|()| summary.verdict().into()))?;
    Ok(error.map_or(exit, |error| error.tell().worse(exit)))
}

fn rule_for(mix: &Mix) -> Rule {
    let mut rule = Rule::default();
    rule.min_valid_runs = MIN_VALID_RUNS;
    if !mix.listed_faults().is_empty() {
        // Each of them must take effect, and few searches of real processes reach the usual number of runs.
        rule.enough_runs = 1;
    }
    rule
}

fn announcement(mix: &Mix, budget: Duration, seeds: &Range<u64>) -> String {
    format!("seed {}: searching for {} s, with {mix}\n", seeds.start, budget.as_secs_f64())
}

impl Search<'_> {
    /// Makes the runs of a series.
    fn fill(&self, series: &mut Series, novelty: &mut Novelty) -> Result<(), Refusal> {
        let board = Board::new();
        let mut signatures = Vec::new();
        let mut errors = Vec::new();
        let has_earlier_results = series.totals().conclusive > 0;
        series.run(self, &mut |seed, (ended, line_kinds)| {
            match ended {
                Ended::Outcome(outcome) => {
                    novelty.add(&outcome.coverage, line_kinds);
                    let finding = outcome.finding.filter(|finding| finding.verdict() == Verdict::Invalid);
                    if let Some(Finding { signature, .. }) =
                        finding.filter(|new| !signatures.contains(&new.signature))
                    {
                        board.line(&format!("found with seed {seed}: {signature}"));
                        signatures.push(signature);
                    }
                }
                // One of its faults may still be active.
                Ended::Failure(failure) if self.mix.has_running_nodes() => return Err(self.abort(&failure)),
                Ended::Failure(failure) => errors.push(failure),
                Ended::Interrupted | Ended::NotStarted => {}
            }
            let is_hopeless = novelty.runs == 0 && errors.len() as u64 >= MAX_EARLY_ERRORS;
            if is_hopeless && !has_earlier_results {
                return Err(self.abort(&errors[0]));
            }
            let has_enough = self.fails_fast && !signatures.is_empty();
            Ok(if has_enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        match errors.first() {
            Some(first) if novelty.runs == 0 && !has_earlier_results => Err(first.refusal()),
            _ => Ok(()),
        }
    }

    fn abort(&self, failure: &Failure) -> Refusal {
        self.is_over.store(true, Ordering::Relaxed);
        failure.refusal()
    }

    fn must_stop(&self) -> bool {
        is_interrupted() || self.is_over.load(Ordering::Relaxed)
    }
}

impl Engine for Search<'_> {
    /// How the run has ended, and the kinds of line in its logs.
    type Run = (Ended, BTreeSet<String>);

    fn run(&self, seed: u64, out: &Path) -> Result<Self::Run, Refusal> {
        let is_too_late = || self.must_stop() || Instant::now() >= self.deadline;
        let Some(_ticket) = self.admission.admit(seed, &is_too_late) else {
            return Ok((Ended::NotStarted, BTreeSet::new()));
        };
        let flags = self.mix.case(seed)?;
        let folder = folder_of(out, seed);
        let mut ended = self.launcher.run(&flags, &folder, &|| self.must_stop())?;

        // Only the folder of a finding is worth its space.
        let mut is_kept = self.mix.keeps_all_runs();
        let mut kinds = BTreeSet::new();
        match &mut ended {
            Ended::Outcome(outcome) => {
                kinds = outcome.folder.as_deref().map(line_kinds).unwrap_or_default();
                is_kept |= outcome.finding.as_ref().is_some_and(|finding| finding.kind != Kind::Inconclusive);
                outcome.folder = outcome.folder.take().filter(|_| is_kept);
                let is_invalid = outcome.finding.as_ref().map(Finding::verdict) == Some(Verdict::Invalid);
                self.is_over.fetch_or(is_invalid && self.fails_fast, Ordering::Relaxed);
            }
            // `harness heal` needs the folder.
            Ended::Failure(_) => is_kept = true,
            Ended::Interrupted | Ended::NotStarted => {}
        }
        if !is_kept {
            // What cannot be removed only takes space.
            drop(fs::remove_dir_all(folder));
        }
        Ok((ended, kinds))
    }

    fn outcome(&self, seed: u64, (ended, _): &Self::Run) -> Option<Outcome> {
        let mut outcome = Outcome::default();
        outcome.seed = seed;
        outcome.finding = Some(match ended {
            Ended::Outcome(outcome) => return Some(with_listed_faults(outcome, self.mix)),
            Ended::NotStarted => return None,
            // Results count in the order of the seeds, so this run must not hide the finding of a later one.
            Ended::Interrupted => Finding::new(Kind::Inconclusive, "interrupted", "the run was interrupted"),
            Ended::Failure(Failure { why, is_users: true, .. }) => {
                outcome.notes.insert("error".to_owned(), format!("no result: {why}"));
                Finding::new(Kind::Inconclusive, "no result", why)
            }
            Ended::Failure(Failure { why, .. }) => {
                Finding::new(Kind::Undecided, "the harness has failed", why)
            }
        });
        Some(outcome)
    }
}

/// A run takes only a few of the listed faults. The series must also report those that no run has drawn.
fn with_listed_faults(outcome: &Outcome, mix: &Mix) -> Outcome {
    let mut outcome = outcome.clone();
    outcome.requested_faults.extend(mix.listed_faults());
    outcome
}

/// The output folder of the run with this seed.
fn folder_of(out: &Path, seed: u64) -> PathBuf {
    out.join(format!("seed-{seed}"))
}

/// Reduces one run of each finding, and adds the results to `reductions`. What is interrupted is not saved, so that a part does it again.
fn reduce_findings(
    series: &mut Series,
    launcher: &Launcher,
    budget: Duration,
    reductions: &mut Vec<Reduction>,
) -> Result<(), Refusal> {
    let groups = series.totals().failures.clone();
    for (number, (signature, group)) in (1..).zip(groups) {
        let Example { seed, folder, minimized, .. } = group.smallest;
        let Some(folder) = folder.filter(|_| !minimized && !is_interrupted()) else { continue };
        let run = if series.is_part() { series.out().join(folder) } else { folder };
        let report = series.out().join(format!("finding-{number}"));
        let reduce = |run: &Path| reduce::reduce_run(run, Some(signature.clone()), &report, launcher, budget);
        let mut reduction = reduce(&run)?;

        // That run may have needed luck that another one did not.
        let others = group.seeds.iter().filter(|other| **other != seed);
        let others =
            others.filter_map(|other| folder_of(series.out(), *other).join("latest").canonicalize().ok());
        for other in others.take(MAX_REDUCED_RUNS - 1) {
            if reduction.has_failed_again() || is_interrupted() {
                break;
            }
            reduction = reduce(&other)?;
            reduction.seed = seed;
        }
        if !is_interrupted() {
            let folder = series.recorded_path(&reduction.folder);
            series.update_example(seed, |example| reduction.update(example, folder));
            series.update(|_| {})?;
        }
        reductions.push(reduction);
    }
    Ok(())
}

fn print(
    summary: &Summary,
    reductions: &[Reduction],
    novelty: &Novelty,
    error: Option<&Refusal>,
    json: bool,
) -> Result<(), Refusal> {
    let totals = summary.totals();
    let reduction_of =
        |group: &Group| reductions.iter().find(|reduction| reduction.seed == group.smallest.seed);
    if json {
        let finding = |(signature, group): (&String, &Group)| {
            let Example { seed, kind, sentence, evidence, repeat, folder, .. } = &group.smallest;
            json!({
                "name": signature,
                "kind": kind,
                "sentence": sentence,
                "evidence": evidence,
                "runs": group.seeds.len(),
                "seed": seed,
                "repeat": repeat,
                "folder": folder.as_deref().map(Path::to_string_lossy),
                "reduction": reduction_of(group).map(Reduction::object),
            })
        };
        return render::json(&json!({
            "verdict": summary.verdict(),
            "findings": totals.failures.iter().map(finding).collect::<Vec<Value>>(),
            "coverage": totals.coverage,
            "error": error.map(Refusal::why),
            "series": summary.object(),
        }));
    }

    let mut out = Lines::default();
    for (number, (signature, group)) in (1..).zip(&totals.failures) {
        let Example { sentence, repeat, folder, .. } = &group.smallest;
        let runs = format!("in {} of {}", group.seeds.len(), count(totals.runs, "run"));
        let reduction = reduction_of(group);
        let reduced = reduction.map(|reduction| format!("; {}", reduction.summary())).unwrap_or_default();
        out.add(format_args!("finding {number}: {signature}, {runs}{reduced}"));
        out.add(format_args!("  {sentence}"));
        if let Some(reduction) = reduction {
            reduction.add_lines(&mut out);
        } else {
            let page = folder.as_ref().map(|folder: &PathBuf| folder.join(Folder::PAGE));
            if let Some(page) = page {
                out.add_whole(format_args!("  page: {}", quote(&page.to_string_lossy())));
            }
            out.add_whole(format_args!("  repeat: {repeat}"));
        }
    }
    for line in summary.notes().into_iter().chain(summary.reasons_for_unknown()) {
        out.add(line);
    }
    out.add(summary.counts());
    if novelty.last_new_run > 0 {
        out.add(novelty);
    }
    // Other series leave this out after a failure. A search may have more to find.
    totals.coverage.lines().iter().for_each(|line| out.add_whole(line));
    render::text(&format!("{out}{}verdict: {}\n", summary.page_line(), summary.verdict()))
}

#[cfg(test)]
mod tests {
    use engine::Totals;

    use super::*;

    #[test]
    fn listed_fault_must_take_effect() {
        let verdict = |faults: &str| {
            let argv = ["harness", "search", "--nemesis", faults].map(str::to_owned);
            let mix = Mix::new(&argv).unwrap();
            let rule = rule_for(&mix);
            let mut totals = Totals::default();
            for _ in 0..MIN_VALID_RUNS {
                let mut outcome = Outcome::default();
                outcome.requested_faults.insert("kill".to_owned());
                outcome.coverage.add_faults("kill", 1);
                totals.add(rule.count(with_listed_faults(&outcome, &mix)));
            }
            Rule::verdict(&totals, &rule.doubts(&totals, true))
        };
        assert_eq!(verdict("kill,pause"), Verdict::Unknown);
        assert_eq!(["kill", "all", "none"].map(verdict), [Verdict::Valid; 3]);
    }
}
