//! `harness run --seeds`: real processes as an engine.

use std::collections::BTreeSet;
use std::fs;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};

use engine::{Finding, Kind, Outcome, Rule, Verdict};
use frontend::exit::{Exit, Refusal};
use frontend::render::{self, Lines};
use frontend::series::{Definition, Engine, Part, Series, Summary};
use runner::{Overrides, Plan, Report, Results};
use serde_json::json;

use super::{Finished, Runs, Settings, case_of_error, describe};

struct Processes<'a> {
    runs: &'a Runs,
    plan: &'a Plan,
}

/// Makes one run for each seed. An error ends the series, since it would most likely repeat.
pub(super) fn run(runs: &Runs, plan: &Plan, seeds: Range<u64>, part: Option<Part>) -> Result<Exit, Refusal> {
    let Runs { output, settings, cancel, .. } = runs;
    let mut series = Series::open(&plan.out, definition(plan, settings, seeds.clone()), part)?;
    output.print(&(describe::announce_many(plan, settings, &seeds) + &series.announcement()))?;

    let mut finished = Vec::new();
    let ended = series.run(&Processes { runs, plan }, &mut |_, run| {
        output.print(&run.line)?;
        let left = run.check_cleanup();
        if part.is_none() {
            finished.push(run);
        }
        left.map(|()| if cancel.is_cancelled() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    });
    if series.is_part() {
        return series.conclude_part(ended, output);
    }

    // The runs before an error are reported.
    let error = ended.err();
    let summary = series.saved_summary();
    let mut cases: Vec<_> = finished.iter().map(Finished::case).collect();
    if let Some(error) = &error {
        // The error is that of the next seed, unless the last run has left something behind.
        let has_left = finished.last().filter(|run| run.check_cleanup().is_err());
        let seed = has_left.map_or(series.unfinished().start, |run| run.outcome.seed);
        cases.push(case_of_error(seed, error));
    } else if !summary.doubts().is_empty() {
        cases.push(summary.case_of_series());
    }
    if output.json {
        render::json(&json!({
            "verdict": summary.verdict(),
            "runs": finished.iter().map(|run| &run.object).collect::<Vec<_>>(),
            "error": error.as_ref().map(Refusal::why),
            "coverage": summary.totals().coverage,
            "series": summary.object(),
        }))?;
    } else {
        render::text(&last_lines(&summary))?;
    }
    let exit = output.report(&describe::title(plan, settings), cases, Ok(summary.verdict().into()))?;
    Ok(error.map_or(exit, |error| error.tell().worse(exit)))
}

fn last_lines(summary: &Summary) -> String {
    let mut out = Lines::default();
    summary.doubts().iter().for_each(|doubt| out.add(doubt));
    out.add(summary.counts());
    format!("{}{out}{}", summary.page_line(), summary.last_lines())
}

impl Engine for Processes<'_> {
    type Run = Finished;

    const IS_PARALLEL: bool = false;

    fn run(&self, seed: u64, out: &Path) -> Result<Finished, Refusal> {
        self.runs.run(&Plan { out: out.to_owned(), ..with_seed(self.plan, seed) })
    }

    fn outcome(&self, _: u64, finished: &Finished) -> Option<Outcome> {
        // An interrupted run counts only if it has found something.
        let counts = !self.runs.cancel.is_cancelled() || finished.verdict() == Verdict::Invalid;
        counts.then(|| finished.outcome.clone())
    }
}

/// What a run adds to its series.
pub(super) fn outcome(runs: &Runs, plan: &Plan, results: &Results) -> Outcome {
    let report = &results.report;
    let ops = report.figures.ops;

    let mut outcome = Outcome::default();
    outcome.seed = report.seed;
    outcome.finding = finding(results);
    outcome.ops = ops.ok + ops.fail + ops.info;
    outcome.faults = (report.faults.len() + results.own_faults.len()) as u64;
    outcome.requested_faults = requested_faults(&runs.settings, plan);
    outcome.coverage = results.coverage.clone();
    outcome.situations.insert("leader change".to_owned(), report.figures.leader_changes);
    let note = runner::report::note_on_service(&results.nodes_without_service);
    outcome.notes.extend(note.map(|note| (note.clone(), note)));
    outcome.repeat.clone_from(&report.commands.repeat);
    outcome.folder = Some(report.folder.clone());
    outcome
}

/// The kinds of fault that a run asks for, built in or the user's own.
pub(crate) fn requested_faults(settings: &Settings, plan: &Plan) -> BTreeSet<String> {
    let requested = settings.overrides.requested_faults(plan);
    let kinds = requested.kinds();
    let built_in = kinds.as_slice().iter().map(ToString::to_string);
    built_in.chain(requested.own().into_iter().map(str::to_owned)).collect()
}

pub(super) fn finding(results: &Results) -> Option<Finding> {
    let report = &results.report;
    let (kind, signature) = match report.typed_verdict() {
        Verdict::Valid => return None,
        Verdict::Invalid => classify_failure(results),
        Verdict::Unknown => classify_doubt(report),
    };
    let mut finding = Finding::new(kind, signature, report.reason.clone().unwrap_or_default());
    finding.evidence = report.checks.iter().map(|check| render::evidence(&check.verdict)).collect();
    Some(finding)
}

fn classify_failure(results: &Results) -> (Kind, String) {
    let report = &results.report;
    if !report.violations.is_empty() {
        return (Kind::History, "invalid response".to_owned());
    }
    for check in &report.checks {
        if Verdict::from(&check.verdict) == Verdict::Invalid {
            let anomaly = results.diagnosis.as_ref().and_then(checker::Diagnosis::anomaly);
            let name = anomaly.unwrap_or(check.name);
            return (Kind::History, format!("history: {name}"));
        }
    }
    if let Some(logged) = results.logs.findings().first() {
        return (Kind::Invariant, format!("log: {}", logged.pattern().unwrap_or_default()));
    }
    (Kind::Invariant, "nodes differ".to_owned())
}

fn classify_doubt(report: &Report) -> (Kind, String) {
    let has_passed_checks = report.checks.iter().all(|check| Verdict::from(&check.verdict) == Verdict::Valid);
    let (kind, signature) = if !report.failings.ended.is_empty() {
        (Kind::Undecided, "a node ended by itself")
    } else if !report.failings.stuck.is_empty() {
        (Kind::Undecided, "the cluster did not recover")
    } else if !has_passed_checks {
        (Kind::Undecided, "the check did not decide")
    } else if !report.untested.is_empty() {
        (Kind::Inconclusive, "a requested fault was not tested")
    } else {
        (Kind::Inconclusive, "the run proves too little")
    };
    (kind, signature.to_owned())
}

/// The plan for one seed of a series, with a command line that repeats this run.
pub(super) fn with_seed(plan: &Plan, seed: u64) -> Plan {
    let mut argv = Vec::new();
    let mut words = plan.argv.iter();
    while let Some(word) = words.next() {
        if word == "--seeds" || word == "--part" {
            words.next();
        } else if !word.starts_with("--seeds=") && !word.starts_with("--part=") {
            argv.push(word.clone());
        }
    }
    Plan { seed, argv, ..plan.clone() }
}

/// Paths may differ between machines, so files count by their content.
fn definition(plan: &Plan, settings: &Settings, seeds: Range<u64>) -> Definition {
    let system = runner::system::find(&plan.system)
        .map_or_else(|_| plan.system.clone(), |found| found.name().to_owned());
    let same = Plan { system, bin: None, toxiproxy: None, seed: 0, out: Plan::default().out, ..plan.clone() };
    let mut overrides = settings.overrides.clone();
    overrides.role_programs.clear();
    let flags = runner::again::flags_with(&same, &overrides, &settings.layout).replacen(" --seed 0", "", 1);
    let faults = match (&plan.schedule, overrides.requested_faults(plan).chain()) {
        (Some(_), _) => "--schedule …".to_owned(),
        (None, Some(length)) => format!("--nemesis {} --chain {length}", overrides.faults_of(plan)),
        (None, None) => format!(
            "--nemesis {} --interval {},{}",
            overrides.faults_of(plan),
            plan.rhythm.on.as_secs_f64(),
            plan.rhythm.off.as_secs_f64()
        ),
    };
    let files = checksum_of_files(plan, &settings.overrides);

    // Real runs are few, and each is reported by itself. So none may prove nothing.
    let mut rule = Rule::default();
    rule.requires_every_run = true;
    Definition::new(format!("run {flags} {faults}"), files, seeds, rule)
}

/// A checksum of the system file, the programs and the schedule.
pub(crate) fn checksum_of_files(plan: &Plan, overrides: &Overrides) -> u32 {
    let paths =
        [runner::system::is_file(&plan.system).then_some(Path::new(&plan.system)), plan.bin.as_deref()];
    let contents = paths
        .into_iter()
        .flatten()
        .chain(overrides.role_programs.values().map(PathBuf::as_path))
        .map(|path| fs::read(path).unwrap_or_else(|_| path.as_os_str().as_encoded_bytes().into()));
    let contents = contents.chain([overrides.requested_faults(plan).fingerprint().into_bytes()]);
    contents.fold(0, |sum, content| crc32c::crc32c_append(sum, &content))
}
