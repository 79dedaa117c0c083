//! Runs maintenance commands in the background, so that other faults can hit their nodes meanwhile.
//!
//! A maintenance step ends when its scheduled duration has passed and its command has exited, timed out or
//! been interrupted. The step counts as tested only if the command is known to work: it succeeded, or it was
//! interrupted and had succeeded earlier in the run.

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{AnyFault, Effect, Nodes, Time};
use report::Coverage;
use serde_json::Value;
use tokio_util::task::AbortOnDropHandle;

use super::{Played, Player};
use crate::error::Error;
use crate::execution::findings::{OwnFaultReport, split_effect};
use crate::execution::own_faults;
use crate::execution::recorder::ClientState;

/// The op name (`f`) of the history lines that end a maintenance step.
const HEAL: &str = "heal-maintenance";

/// How long a command may keep running after its step's scheduled end, before it is killed.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The running maintenance commands, and the results of earlier ones.
#[derive(Default)]
pub(crate) struct Maintenance {
    pub(super) active: Vec<ActiveCommand>,
    /// The number of steps that have begun.
    pub(crate) started: usize,
    /// The results of each command that was started, by name.
    results: BTreeMap<String, Results>,
}

pub(super) struct ActiveCommand {
    pub(super) fault: AnyFault,
    name: String,
    began: Time,
    clients: ClientState,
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
    /// True if a step has passed its scheduled end but is still waiting for its command.
    pub(super) fn is_overdue(&self) -> bool {
        self.active.iter().any(|command| command.due.is_some())
    }

    /// Returns the positions of the active commands that have not exited.
    pub(super) fn running(&self) -> Vec<usize> {
        self.active
            .iter()
            .positions(|command| command.task.as_ref().is_some_and(|task| !task.is_finished()))
            .collect()
    }

    /// Kills the `running` commands whose nodes have all just been stopped by a fault. Any error would be due
    /// to the fault, and a command that kept running could retry after the restart.
    pub(super) fn interrupt(&mut self, running: &[usize], stopped: &Nodes) {
        for index in running {
            let command = &mut self.active[*index];
            if command.fault.nodes().is_subset(stopped) {
                command.task = None;
            }
        }
    }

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

impl ActiveCommand {
    fn has_ended(&self, now: Time) -> bool {
        let Some(due) = self.due else { return false };
        now >= due.after(GRACE_PERIOD) || self.task.as_ref().is_none_or(AbortOnDropHandle::is_finished)
    }
}

impl Player {
    pub(super) fn begin_maintenance(
        &self,
        fault: &AnyFault,
        name: &str,
        played: &mut Played,
    ) -> Result<(), Error> {
        let began = self.recorder.nemesis(fault.name(), line_value(fault, None))?;
        self.recorder.fault_began();
        let clients = self.recorder.client_state(&fault.nodes());
        played.maintenance.started += 1;
        let task = Some(self.cluster.start_maintenance(name, &fault.nodes(), played.maintenance.started));
        self.recorder.nemesis(fault.name(), line_value(fault, Some("the command is starting")))?;
        self.report(&self.describe_own(fault));
        let command =
            ActiveCommand { fault: fault.clone(), name: name.to_owned(), began, clients, task, due: None };
        played.maintenance.active.push(command);
        Ok(())
    }

    /// Records that a maintenance step has reached its scheduled end. `finish_maintenance` completes it once
    /// the command exits.
    pub(super) fn end_maintenance(&self, fault: &AnyFault, played: &mut Played) -> Result<(), Error> {
        let due = self.recorder.nemesis(HEAL, line_value(fault, None))?;
        for command in played.maintenance.active.iter_mut().filter(|command| command.fault == *fault) {
            command.due.get_or_insert(due);
        }
        Ok(())
    }

    /// Records the result of each maintenance step that has ended, in the history and the report.
    pub(super) fn finish_maintenance(&self, played: &mut Played) -> Result<(), Error> {
        let now = self.recorder.time();
        while let Some(index) = played.maintenance.active.iter().position(|command| command.has_ended(now)) {
            let ActiveCommand { fault, name, began, clients, task, due } =
                played.maintenance.active.remove(index);
            let result = task.map(|task| {
                if task.is_finished() {
                    self.cluster.wait_for(task).expect("running a command does not panic")
                } else {
                    // Dropping the task kills the command.
                    Err(format!("it was still running {} s after its step", GRACE_PERIOD.as_secs()))
                }
            });
            let (took_effect, because) = split_effect(played.maintenance.record(&name, result));
            self.recorder.fault_ended();
            let heal_effective = self.recorder.nemesis(HEAL, line_value(&fault, Some(&because)))?;
            self.report(&format!("ended: {}", self.describe_own(&fault)));
            played.own.reports.push(OwnFaultReport {
                fault: fault.name().to_owned(),
                nodes: fault.nodes(),
                began,
                heal_requested: due.unwrap_or(heal_effective),
                heal_effective,
                ops: self.recorder.client_state(&fault.nodes()).invoked - clients.invoked + clients.open,
                took_effect,
                because,
            });
            self.publish(played)?;
        }
        Ok(())
    }
}

/// Builds the `value` of a maintenance history line. The start and the end each write two lines, and only the
/// second has `evidence`.
fn line_value(fault: &AnyFault, evidence: Option<&str>) -> Value {
    let mut value = own_faults::line_value(&fault.nodes(), evidence);
    value["command"] = fault.command().into();
    value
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
