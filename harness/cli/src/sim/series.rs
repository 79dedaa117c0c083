//! Implements `Engine` for the simulator, so that a `Series` can run it with many seeds and collect the
//! results.

use std::path::Path;

use report::exit::CliError;
use report::series::{Definition, Engine};
use report::signals::stop_on_signal;
use report::{Coverage, ENOUGH_RUNS_FOR_NAMED_KINDS, Example, Fact, Rule, RunOutcome};
use sim::{CheckedRun, RunResult, SimOutcome, System};

use super::arguments::{Arguments, possible_faults};
use super::failure::investigate;
use super::findings::findings;
use super::output::applies_to;
use crate::sim::sentences::{self, only};

pub(super) fn definition(arguments: &Arguments) -> Definition {
    let Arguments { plan, schedule, seeds, strict, has_named_kinds, .. } = arguments;
    // Use only the schedule's file name, because the parts of a series may have it in different directories.
    let name = schedule.as_deref().and_then(|path| Some(path.file_name()?.as_ref()));
    let files = plan.schedule.as_ref().map_or(0, |schedule| crc32c::crc32c(schedule.to_toml().as_bytes()));
    let mut command = format!("sim {}", sentences::flags(plan, name));
    let mut rule = Rule::default();
    if *strict {
        command.push_str(" --strict");
        rule.enough_runs = 1;
    } else if *has_named_kinds {
        rule.enough_runs = ENOUGH_RUNS_FOR_NAMED_KINDS;
    }
    Definition::new(command, files, seeds.clone(), rule)
}

impl Engine for Arguments {
    type Run = CheckedRun;

    fn run(&self, seed: u64, _: &Path) -> Result<CheckedRun, CliError> {
        Ok(self.plan.check(seed, stop_on_signal()))
    }

    fn outcome(&self, seed: u64, checked: &CheckedRun) -> Option<RunOutcome> {
        let run = &checked.result;
        if run.outcome == SimOutcome::Stopped {
            return None;
        }
        let mut outcome = RunOutcome {
            seed,
            ops: run.counts.all(),
            faults: run.faults.len() as u64,
            checksum: crc32c::crc32c(&run.digest.to_le_bytes()),
            requested_faults: self.kinds.as_slice().iter().map(ToString::to_string).collect(),
            coverage: coverage(self.plan.system, self.plan.nodes, run),
            ..RunOutcome::default()
        };
        outcome.set_findings(findings(checked));
        if outcome.finding.is_some() {
            outcome.repeat = sentences::command(&self.plan, self.schedule.as_deref(), only(seed));
        }
        Some(outcome)
    }

    fn reduce(&self, signature: &str, example: &mut Example, out: &Path) -> Result<(), CliError> {
        let run = self.run(example.seed, out)?;
        // The failure is missing if the rerun was interrupted, so there is nothing to reduce.
        let Some(selected) = run.failures.iter().find(|failure| failure.signature() == signature) else {
            return Ok(());
        };
        let failure = investigate(self, out, example.seed, &run.result, selected)?;
        failure.describe_in(example);
        failure.save_alone(self)
    }
}

/// Returns the coverage of a run.
pub(super) fn coverage(system: System, nodes: u16, run: &RunResult) -> Coverage {
    let mut coverage = Coverage::default();
    for kind in &possible_faults(system, nodes) {
        coverage.add_faults(kind.name(), 0);
    }
    for (kind, (_, effective)) in &run.coverage.faults {
        coverage.add_faults(kind.name(), *effective);
    }

    coverage.add(Fact::OP, run.counts.ok);
    let overlapping = run.faults.iter().enumerate().filter(|(position, fault)| {
        run.faults[..*position].iter().any(|earlier| (earlier.at..earlier.until).contains(&fault.at))
    });
    coverage.add(Fact::OVERLAP, overlapping.count() as u64);

    let situations = run.coverage.situations().into_iter().chain(run.coverage.special.clone());
    for (name, times) in situations.filter(|(name, _)| applies_to(system, name)) {
        coverage.add_situation(name, times);
    }
    coverage
}
