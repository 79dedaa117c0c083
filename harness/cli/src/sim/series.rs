//! The simulator as an engine.

use std::path::Path;

use engine::{Example, Finding, Kind, Outcome, Rule, Verdict};
use frontend::exit::Refusal;
use frontend::series::{Definition, Engine};
use frontend::signals::stop_on_signal;
use serde_json::json;
use sim::{RunOutcome, RunResult};
use suite::simulated::{command, flags, only};

use super::arguments::Arguments;
use super::failure::investigate;
use super::report::applies_to;

pub(super) fn definition(Arguments { plan, schedule, seeds, strict, .. }: &Arguments) -> Definition {
    // The file may be in another folder on each machine.
    let name = schedule.as_deref().and_then(|path| Some(path.file_name()?.as_ref()));
    let files = plan.schedule.as_ref().map_or(0, |schedule| crc32c::crc32c(schedule.to_toml().as_bytes()));
    let mut command = format!("sim {}", flags(plan, name));
    let mut rule = Rule::default();
    if *strict {
        command.push_str(" --strict");
        rule.enough_runs = 1;
    }
    Definition::new(command, files, seeds.clone(), rule)
}

impl Engine for Arguments {
    type Run = RunResult;

    fn run(&self, seed: u64, _: &Path) -> Result<RunResult, Refusal> {
        Ok(self.plan.run_until(seed, stop_on_signal()))
    }

    fn outcome(&self, seed: u64, run: &RunResult) -> Option<Outcome> {
        if run.outcome == RunOutcome::Stopped {
            return None;
        }
        let mut outcome = Outcome::default();
        outcome.seed = seed;
        outcome.ops = run.counts.all();
        outcome.faults = run.faults.len() as u64;
        outcome.checksum = crc32c::crc32c(&run.digest.to_le_bytes());
        outcome.finding = finding(run);
        if outcome.finding.is_some() {
            outcome.repeat = command(&self.plan, self.schedule.as_deref(), only(seed));
        }

        let coverage = &run.coverage;
        for kind in self.kinds.as_slice() {
            let effective = coverage.faults.get(kind).map_or(0, |(_, effective)| *effective);
            outcome.effects.insert(kind.name().to_owned(), effective);
        }
        let situations = coverage.situations().into_iter().chain(coverage.special.clone());
        let possible = situations.filter(|(name, _)| applies_to(self, name));
        outcome.situations = possible.map(|(name, times)| (name.to_owned(), times)).collect();
        Some(outcome)
    }

    fn reduce(&self, example: &mut Example, out: &Path) -> Result<(), Refusal> {
        let run = self.run(example.seed, out)?;
        let failure = investigate(self, out, example.seed, &run)?;
        failure.describe_in(example);
        failure.save(&json!({
            "workload": self.plan.workload.to_string(),
            "bad": failure.object,
            "reason": failure.reason,
            "verdict": Verdict::Invalid,
        }))
    }
}

/// Why a run is not valid.
pub(super) fn finding(RunResult { outcome, unproven, .. }: &RunResult) -> Option<Finding> {
    let kind = match outcome {
        RunOutcome::Passed => {
            return unproven.as_ref().map(|why| Finding::new(Kind::Inconclusive, "nothing to check", why));
        }
        // These reasons have no detail of the run.
        RunOutcome::Unknown(why) => return Some(Finding::new(Kind::Undecided, why, why)),
        RunOutcome::Stopped => Kind::Undecided,
        RunOutcome::Broken(_) => Kind::Invariant,
        RunOutcome::Panicked(_) => Kind::Crash,
        RunOutcome::Invalid(_) | RunOutcome::InvalidResponse(_) => Kind::History,
        RunOutcome::Stuck { .. } => Kind::Liveness,
    };
    Some(Finding::new(kind, outcome.group(), outcome.to_string()))
}
