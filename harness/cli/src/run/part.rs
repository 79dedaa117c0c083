//! `harness run --part`: one run for each seed of a part.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use checker::Verdict;
use nemesis::{Kind, Schedule};
use parts::{Case, Part, Progress, Results, Search, Tally};
use runner::{Check, Plan, Report};
use terminal::exit::{Exit, Refusal};
use terminal::render;

use super::{Runs, Settings, describe, left_by, with_seed};
use crate::common::ENOUGH_RUNS;

impl Runs {
    /// An error ends the part, since it would most likely repeat. Its seed stays unfinished.
    pub(super) fn part(&self, plan: &Plan, seeds: &Range<u64>, part: Part) -> Result<Exit, Refusal> {
        let mut progress = Progress::open(&plan.out, search(plan, &self.settings, seeds), part)?;
        self.print(&(describe::announce_many(plan, &self.settings, seeds) + &progress.announce()))?;
        for seed in progress.unfinished() {
            let run = self.run(Plan { out: progress.folder().to_owned(), ..with_seed(plan, seed) }).0?;
            let report = &run.report;
            let is_interrupted = self.cancel.is_cancelled();
            // An interrupted run is repeated at the next start, unless it has found something.
            if !is_interrupted || report.verdict == "invalid" {
                let results = results(plan, &self.settings, &run, &progress);
                progress.update(|all| all.add(results))?;
                self.print(&describe::summary_line(report))?;
            }
            left_by(&run)?;
            if is_interrupted {
                break;
            }
        }
        progress.conclude(self.json, &self.build_server)
    }
}

/// Paths may differ between machines, so files count by their content.
fn search(plan: &Plan, settings: &Settings, seeds: &Range<u64>) -> Search {
    let system = runner::system::find(&plan.system)
        .map_or_else(|_| plan.system.clone(), |found| found.name().to_owned());
    let same = Plan { system, bin: None, toxiproxy: None, seed: 0, out: Plan::default().out, ..plan.clone() };
    let mut overrides = settings.overrides.clone();
    let role_programs = std::mem::take(&mut overrides.role_programs);
    let flags = runner::again::flags_with(&same, &overrides, &settings.layout).replacen(" --seed 0", "", 1);
    let faults = match plan.schedule {
        Some(_) => "--schedule …".to_owned(),
        None => format!(
            "--nemesis {} --interval {},{}",
            overrides.faults_of(plan),
            plan.rhythm.on.as_secs_f64(),
            plan.rhythm.off.as_secs_f64()
        ),
    };
    let paths =
        [runner::system::is_file(&plan.system).then_some(Path::new(&plan.system)), plan.bin.as_deref()];
    let contents = paths
        .into_iter()
        .flatten()
        .chain(role_programs.values().map(PathBuf::as_path))
        .map(|path| fs::read(path).unwrap_or_else(|_| path.as_os_str().as_encoded_bytes().into()));
    let contents = contents.chain(plan.schedule.as_ref().map(Schedule::to_toml).map(String::into_bytes));
    let contents = contents.chain([overrides.targets.to_string().into_bytes()]);
    Search {
        command: format!("run {flags} {faults}"),
        files: contents.fold(0, |sum, content| crc32c::crc32c_append(sum, &content)),
        seeds: seeds.clone(),
        enough_runs: ENOUGH_RUNS,
    }
}

fn results(plan: &Plan, settings: &Settings, run: &runner::Results, progress: &Progress) -> Results {
    let report = &run.report;
    let (built_in, own) = settings.overrides.targets.split(&plan.faults());
    let own = own.into_iter().map(|name| {
        let faults = run.own_faults.iter().filter(|fault| fault.took_effect && fault.fault == name);
        (name.to_owned(), Tally::of_run(faults.count() as u64))
    });
    let effective = |kind: &Kind| {
        let faults = report.faults.iter().filter(|fault| fault.took_effect && fault.fault.kind() == *kind);
        (kind.to_string(), Tally::of_run(faults.count() as u64))
    };
    let ops = report.figures.ops;
    let mut results = Results {
        runs: 1,
        conclusive: (report.verdict != "unknown").into(),
        ops: ops.ok + ops.fail + ops.info,
        faults: built_in.as_slice().iter().map(effective).chain(own).collect(),
        situations: [("leader change".to_owned(), Tally::of_run(report.figures.leader_changes))].into(),
        ..Results::default()
    };
    let case = Case {
        seed: report.seed,
        sentence: report.reason.clone().unwrap_or_default(),
        ops: results.ops,
        faults: (report.faults.len() + run.own_faults.len()) as u64,
        minimized: false,
        evidence: report.checks.iter().map(|check| render::evidence(&check.verdict)).collect(),
        repeat: report.commands.repeat.clone(),
        folder: Some(progress.relative(&report.folder)),
    };
    match report.verdict {
        "valid" => {}
        "invalid" => results.failed(group(report), case),
        _ => results.undecided(case),
    }
    results
}

/// Why a run is invalid, without details.
fn group(report: &Report) -> String {
    if !report.violations.is_empty() {
        return "invalid response".to_owned();
    }
    let of_checks = report.checks.iter().find_map(|check| {
        let Verdict::Invalid { witness } = &check.verdict else { return None };
        // The sentence on transactions begins with the name of the anomaly.
        let anomaly = witness
            .sentence
            .split_once(": ")
            .filter(|_| ["transactions", Check::DURABILITY].contains(&check.name));
        Some(format!("history: {}", anomaly.map_or(check.name, |(name, _)| name)))
    });
    of_checks.unwrap_or_else(|| "nodes differ".to_owned())
}
