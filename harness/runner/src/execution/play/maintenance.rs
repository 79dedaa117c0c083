//! Runs maintenance commands in the background, so that other faults can hit their nodes meanwhile.
//!
//! A maintenance step ends when its scheduled duration has passed and its command has exited, timed out or
//! been interrupted. The step counts as tested only if the command is known to work: it succeeded, or it was
//! interrupted and had succeeded earlier in the run.

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{Effect, Fault, Nodes, Time};
use report::Coverage;
use serde_json::json;
use tokio_util::task::AbortOnDropHandle;

use super::{ActiveFault, Played, Player};
use crate::error::Error;

/// How long a command may keep running after its step's scheduled end, before it is killed.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The results of the maintenance commands so far.
#[derive(Default)]
pub(crate) struct Maintenance {
    /// The number of steps that have begun.
    started: usize,
    /// The results of each command that was started, by name.
    results: BTreeMap<String, Results>,
}

/// The command of an active `maintenance` fault.
pub(super) struct RunningCommand {
    name: String,
    /// The task that runs the command, or `None` if a fault has interrupted it.
    task: Option<AbortOnDropHandle<Result<(), String>>>,
    /// When the step reached its scheduled end, or `None` if it hasn't yet.
    due: Option<Time>,
}

#[derive(Default)]
struct Results {
    successes: u64,
    last_error: Option<String>,
}

impl Maintenance {
    /// Records the result of a command, which is `None` if it was interrupted, and returns the effect of its
    /// step.
    fn record(&mut self, name: &str, result: Option<Result<(), String>>) -> Effect {
        let results = self.results.entry(name.to_owned()).or_default();
        match result {
            Some(Ok(())) => {
                results.successes += 1;
                Effect::Observed(format!("`{name}` succeeded"))
            }
            Some(Err(error)) => {
                Effect::NotObserved(format!("`{name}` failed: {}", results.last_error.insert(error)))
            }
            None if results.successes > 0 => Effect::Observed(format!("a fault interrupted `{name}`")),
            None => {
                Effect::NotObserved(format!("a fault interrupted `{name}`, which had not succeeded before"))
            }
        }
    }

    pub(crate) fn add_to(&self, coverage: &mut Coverage) {
        for (name, results) in &self.results {
            coverage.add_maintenance(name, results.successes);
        }
    }

    /// Returns a sentence with the error of each command that has failed and never succeeded, by the
    /// command's name.
    pub(crate) fn errors(&self) -> BTreeMap<String, String> {
        let mut errors = BTreeMap::new();
        for (name, results) in &self.results {
            if results.successes == 0
                && let Some(error) = &results.last_error
            {
                errors.insert(name.clone(), format!("the maintenance command `{name}` failed: {error}"));
            }
        }
        errors
    }
}

impl RunningCommand {
    fn has_ended(&self, now: Time) -> bool {
        let Some(due) = self.due else { return false };
        now >= due.after(GRACE_PERIOD) || self.task.as_ref().is_none_or(AbortOnDropHandle::is_finished)
    }
}

impl ActiveFault {
    /// True if this is a maintenance step that has passed its scheduled end, but is still waiting for its
    /// command.
    pub(super) fn is_overdue(&self) -> bool {
        self.command.as_ref().is_some_and(|command| command.due.is_some())
    }
}

impl Played {
    /// Returns the positions of the active faults whose maintenance command has not exited.
    pub(super) fn running_commands(&self) -> Vec<usize> {
        let tasks = self.active.iter().map(|active| active.command.as_ref()?.task.as_ref());
        tasks.positions(|task| task.is_some_and(|task| !task.is_finished())).collect()
    }

    /// Kills the `running` commands whose nodes have all just been stopped by a fault. Any error would be due
    /// to the fault, and a command that kept running could retry after the restart.
    pub(super) fn interrupt_commands(&mut self, running: &[usize], stopped: &Nodes) {
        for index in running {
            let active = &mut self.active[*index];
            if let Some(command) = &mut active.command
                && active.fault.nodes().is_subset(stopped)
            {
                command.task = None;
            }
        }
    }

    /// Removes a maintenance step that has ended from the active faults, and returns it with its command.
    fn take_ended_command(&mut self, now: Time) -> Option<(ActiveFault, RunningCommand)> {
        let has_ended =
            |active: &ActiveFault| active.command.as_ref().is_some_and(|command| command.has_ended(now));
        let position = self.active.iter().position(has_ended)?;
        let mut active = self.active.remove(position);
        let command = active.command.take()?;
        Some((active, command))
    }
}

impl Player {
    pub(super) fn start_command(&self, name: &str, nodes: &Nodes, played: &mut Played) -> RunningCommand {
        played.maintenance.started += 1;
        let task = self.cluster.start_maintenance(name, nodes, played.maintenance.started);
        RunningCommand { name: name.to_owned(), task: Some(task), due: None }
    }

    /// Records that a maintenance step has reached its scheduled end. `finish_maintenance` completes it once
    /// the command exits.
    pub(super) fn end_maintenance(&self, fault: &Fault, played: &mut Played) -> Result<(), Error> {
        // Skip an earlier step with the same command and nodes that is still waiting for its command.
        let active = played.active.iter_mut().find(|active| active.fault == *fault && !active.is_overdue());
        let active = active.expect("only active faults are healed");
        let due = self.record_heal(active, None)?;
        if let Some(command) = &mut active.command {
            command.due = Some(due);
        }
        Ok(())
    }

    /// Records the result of each maintenance step that has ended, in the history and the report.
    pub(super) fn finish_maintenance(&self, played: &mut Played) -> Result<(), Error> {
        let now = self.recorder.time();
        while let Some((active, RunningCommand { name, task, due })) = played.take_ended_command(now) {
            let result = task.map(|task| {
                if task.is_finished() {
                    self.cluster.wait_for(task).expect("running a command does not panic")
                } else {
                    // Dropping the task kills the command.
                    Err(format!("it was still running {} s after its step", GRACE_PERIOD.as_secs()))
                }
            });
            let effect = played.maintenance.record(&name, result);
            self.recorder.fault_ended();
            let effective = self.record_heal(&active, Some(json!(effect.reason())))?;
            self.report(&format!("ended: {}", self.roles().describe(&active.fault)));
            let ops = active.ops_until(self.recorder.client_state(&active.fault.nodes()));
            played.faults.push(active.healed(due.unwrap_or(effective), effective, ops, effect));
            self.publish(played)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_that_is_known_to_work_counts() {
        let mut maintenance = Maintenance::default();
        let failure = || Some(Err("exit 1".to_owned()));
        let mut counts = |name, result| maintenance.record(name, result).is_observed();
        assert!(!counts("broken", failure()) && !counts("broken", None));
        assert!(!counts("flaky", failure()) && counts("flaky", Some(Ok(()))) && counts("flaky", None));

        let mut coverage = Coverage::default();
        maintenance.add_to(&mut coverage);
        assert_eq!(coverage.not_tried().unwrap(), "maintenance that never succeeded: broken");
        itertools::assert_equal(
            maintenance.errors().into_values(),
            ["the maintenance command `broken` failed: exit 1"],
        );
    }
}
