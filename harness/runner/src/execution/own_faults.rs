//! Injects and heals custom faults, and decides whether they had an effect.
//!
//! A command can exit with 0 and still do nothing, for example if it adds a firewall rule for the wrong
//! interface. A fault therefore counts only if its `effect` command fails before the fault and succeeds
//! during it. Without an `effect` command, the fault counts only if it visibly affects ops or leadership.

use std::collections::BTreeSet;

use checker::proof::BY_COMMAND;
use nemesis::{AnyFault, Effect, Nodes};
use serde_json::{Value, json};

use super::effects::Onset;
use super::play::{Played, Player};
use crate::error::Error;
use crate::execution::findings::{OwnFaultReport, Untested, split_effect};
use crate::execution::recorder::ClientState;

/// The custom faults of a run.
#[derive(Default)]
pub(crate) struct OwnFaults {
    pub(super) active: Vec<ActiveOwnFault>,
    /// The faults that were injected and healed.
    pub(crate) reports: Vec<OwnFaultReport>,
    /// The names of the faults that could not be injected.
    pub(super) skipped: BTreeSet<String>,
    /// The messages about skipped custom faults. Each has the number of built-in faults that were skipped
    /// before it, so that both lists can be merged in order.
    pub(super) skipped_lines: Vec<(usize, String)>,
    /// The names of the faults whose trigger, such as a file operation or an output line, never occurred.
    pub(super) without_moment: BTreeSet<String>,
}

pub(super) struct ActiveOwnFault {
    pub(super) fault: AnyFault,
    pub(super) onset: Onset,
    /// The state of the clients before the fault began.
    clients: ClientState,
    /// True if the `effect` command already succeeded before the fault began.
    seemed_active: bool,
}

impl OwnFaults {
    /// Returns the index of `fault` in `active`.
    pub(super) fn position(&self, fault: &AnyFault) -> usize {
        let position = self.active.iter().position(|active| active.fault == *fault);
        position.expect("only active faults are healed")
    }

    /// Returns the requested faults that remain untested, for example because they never had an effect.
    pub(crate) fn untested(&self, requested: &[&str]) -> Vec<Untested> {
        let untested = requested.iter().filter_map(|name| {
            let effects =
                self.reports.iter().filter(|report| report.fault == *name).map(|report| report.took_effect);
            let why =
                Untested::why(self.without_moment.contains(*name), effects, self.skipped.contains(*name))?;
            // Leak the name, because the public field `Untested::fault` is a `&'static str`. This costs a few
            // bytes per run.
            Some(Untested { fault: String::from(*name).leak(), why })
        });
        untested.collect()
    }
}

impl Player {
    /// Describes a user's fault for a progress line, such as `drain db (n2)`.
    pub(super) fn describe_own(&self, fault: &AnyFault) -> String {
        let command = fault.command().map_or_default(|name| format!(" ({name})"));
        format!("{} {}{command}", fault.name(), self.roles().label(&fault.nodes()))
    }

    pub(super) fn inject_own(&mut self, fault: &AnyFault, played: &mut Played) -> Result<(), Error> {
        let name = fault.name();
        let nodes = fault.nodes();
        let seemed_active = matches!(self.cluster.effect_of_own_fault(name, &nodes), Some(Ok(_)));
        let began = self.recorder.nemesis(name, line_value(&nodes, None))?;
        self.recorder.fault_began();
        let onset = self.onset(began, played);
        let clients = self.recorder.client_state(&nodes);
        played.own.active.push(ActiveOwnFault { fault: fault.clone(), onset, clients, seemed_active });

        let begun = self.cluster.begin_own_fault(name, &nodes);
        begun.map_err(|source| Error::Fault { fault: fault.to_string(), source })?;
        let confirmed = self.recorder.nemesis(name, line_value(&nodes, Some("`begin` succeeded")))?;
        played.confirmed.insert((began, fault.to_string()), confirmed);
        self.report(&self.describe_own(fault));
        Ok(())
    }

    /// Heals the active fault at `position`. `is_urgent` skips the check of its effect, which doesn't matter
    /// after an interruption or an error.
    pub(super) fn heal_own(
        &mut self,
        position: usize,
        played: &mut Played,
        is_urgent: bool,
    ) -> Result<(), Error> {
        let active = played.own.active.remove(position);
        let fault = &active.fault;
        let name = fault.name();
        let nodes = fault.nodes();
        let ops = self.recorder.client_state(&nodes).invoked - active.clients.invoked + active.clients.open;
        let effect = match ops {
            _ if is_urgent => Effect::NotObserved("the run ended before its effect was checked".to_owned()),
            0 => Effect::NotObserved("no client was active while it lasted".to_owned()),
            _ => self.effect(&active, &nodes, played),
        };
        let (took_effect, because) = split_effect(effect);

        // Check this write's result only after the heal, so that the fault is healed even if the history
        // can't be written.
        let heal_name = format!("heal-{name}");
        let requested = self.recorder.nemesis(&heal_name, line_value(&nodes, None));
        self.recorder.fault_ended();
        let healed = self.cluster.heal_own_fault(name, &nodes);
        healed.map_err(|source| Error::Fault { fault: format!("healing {fault}"), source })?;
        let heal_effective = self.recorder.nemesis(&heal_name, line_value(&nodes, Some(&because)))?;
        self.report(&format!("healed: {}", self.describe_own(fault)));

        let heal_requested = requested?;
        played.own.reports.push(OwnFaultReport {
            fault: name.to_owned(),
            nodes,
            began: active.onset.time,
            heal_requested,
            heal_effective,
            ops,
            took_effect,
            because,
        });
        Ok(())
    }

    fn effect(&self, active: &ActiveOwnFault, nodes: &Nodes, played: &Played) -> Effect {
        if active.seemed_active {
            return Effect::NotObserved(
                "`effect` already succeeded before `begin`, so it proves nothing".to_owned(),
            );
        }
        match self.cluster.effect_of_own_fault(active.fault.name(), nodes) {
            Some(Ok(said)) if said.is_empty() => return Effect::Observed("`effect` succeeded".to_owned()),
            Some(Ok(said)) => return Effect::Observed(format!("`effect` says: {said:.200}")),
            Some(Err(why)) => return Effect::NotObserved(why),
            None => {}
        }
        match self.symptoms(&active.onset, nodes, played).effect {
            Effect::NotObserved(why) => {
                Effect::NotObserved(format!("{why}; add an `effect` command to detect it"))
            }
            observed @ Effect::Observed(_) => observed,
        }
    }
}

/// Builds the `value` of a custom fault's history line. Each injection or heal writes two lines, and only the
/// second has `evidence`.
pub(super) fn line_value(nodes: &Nodes, evidence: Option<&str>) -> Value {
    let mut value = json!({ "nodes": nodes, "by": BY_COMMAND });
    if let Some(evidence) = evidence {
        value["evidence"] = evidence.into();
    }
    value
}
