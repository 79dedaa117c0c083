//! Injects and heals the faults of a user, and decides whether they had an effect.
//!
//! A command that exits with 0 may have done nothing, such as a rule for the wrong interface. So the fault counts only if
//! its command `effect` fails before it and succeeds during it; without that command, only if the harness itself has noticed something.

use std::collections::BTreeSet;

use checker::proof::BY_COMMAND;
use nemesis::{AnyFault, Effect, Nodes, Time};
use serde_json::{Value, json};

use super::play::Player;
use crate::cluster::probe::Leadership;
use crate::error::Error;
use crate::execution::findings::{OwnFaultReport, Standing, Untested};
use crate::execution::recorder::ClientState;

/// The user's faults of a run.
#[derive(Default)]
pub(crate) struct OwnFaults {
    pub(super) active: Vec<ActiveOwnFault>,
    /// All that were injected and healed.
    pub(crate) reports: Vec<OwnFaultReport>,
    /// The names of those that could not be injected.
    pub(super) skipped: BTreeSet<String>,
    /// A line for each that says why, with the number of built-in faults that were skipped before it.
    pub(super) skipped_lines: Vec<(usize, String)>,
    /// The names of those whose moment has never come.
    pub(super) without_moment: BTreeSet<String>,
}

pub(super) struct ActiveOwnFault {
    pub(super) fault: AnyFault,
    began: Time,
    /// The clients and the leader before it began.
    clients: ClientState,
    leadership: Leadership,
    /// Whether its command `effect` succeeded even then.
    seemed_active: bool,
    /// Whether another fault was active meanwhile, which may have caused all that the harness notices.
    pub(super) overlaps: bool,
}

impl OwnFaults {
    /// The position of this fault among the active ones.
    pub(super) fn position(&self, fault: &AnyFault) -> usize {
        let position = self.active.iter().position(|active| active.fault == *fault);
        position.expect("only what was injected is healed")
    }

    /// Those of the requested ones that never had an effect.
    pub(crate) fn untested(&self, requested: &[&str]) -> Vec<Untested> {
        let untested = requested.iter().filter_map(|name| {
            let effects =
                self.reports.iter().filter(|report| report.fault == *name).map(|report| report.took_effect);
            let why =
                Untested::why(self.without_moment.contains(*name), effects, self.skipped.contains(*name))?;
            // The released type has a static name. This leaks a few bytes for each run.
            Some(Untested { fault: String::from(*name).leak(), why })
        });
        untested.collect()
    }
}

impl Player {
    pub(super) fn inject_own(&mut self, fault: &AnyFault, own: &mut OwnFaults) -> Result<(), Error> {
        let name = fault.name();
        let nodes = fault.nodes();
        let seemed_active = matches!(self.cluster.effect_of_own_fault(name, &nodes), Some(Ok(_)));
        let began = self.recorder.nemesis(name, line_value(&nodes, None))?;
        self.recorder.fault_began();
        let (clients, leadership) = (self.recorder.client_state(&nodes), *self.leader.borrow());
        own.active.push(ActiveOwnFault {
            fault: fault.clone(),
            began,
            clients,
            leadership,
            seemed_active,
            overlaps: false,
        });

        let begun = self.cluster.begin_own_fault(name, &nodes);
        begun.map_err(|source| Error::Fault { fault: fault.to_string(), source })?;
        self.recorder.nemesis(name, line_value(&nodes, Some("`begin` succeeded")))?;
        self.report(&fault.to_string());
        Ok(())
    }

    /// Heals the active fault at this position. After an interruption or an error, its effect does not matter.
    pub(super) fn heal_own(
        &mut self,
        position: usize,
        own: &mut OwnFaults,
        is_urgent: bool,
    ) -> Result<(), Error> {
        let active = own.active.remove(position);
        let fault = &active.fault;
        let name = fault.name();
        let nodes = fault.nodes();
        let ops = self.recorder.client_state(&nodes).invoked - active.clients.invoked + active.clients.open;
        let effect = match ops {
            _ if is_urgent => Effect::NotObserved("the run ended before its effect was checked".to_owned()),
            0 => Effect::NotObserved("no client was active while it lasted".to_owned()),
            _ => self.effect(&active, &nodes),
        };
        let Standing { bit: took_effect, because } = effect.into();

        // The fault is healed even if the history cannot be written.
        let heal_name = format!("heal-{name}");
        let requested = self.recorder.nemesis(&heal_name, line_value(&nodes, None));
        self.recorder.fault_ended();
        let healed = self.cluster.heal_own_fault(name, &nodes);
        healed.map_err(|source| Error::Fault { fault: format!("healing {fault}"), source })?;
        let heal_effective = self.recorder.nemesis(&heal_name, line_value(&nodes, Some(&because)))?;
        self.report(&format!("healed: {fault}"));

        let heal_requested = requested?;
        own.reports.push(OwnFaultReport {
            fault: name.to_owned(),
            nodes,
            began: active.began,
            heal_requested,
            heal_effective,
            ops,
            took_effect,
            because,
        });
        Ok(())
    }

    fn effect(&self, active: &ActiveOwnFault, nodes: &Nodes) -> Effect {
        if active.seemed_active {
            return Effect::NotObserved(
                "`effect` succeeded even before `begin`, so it shows nothing".to_owned(),
            );
        }
        match self.cluster.effect_of_own_fault(active.fault.name(), nodes) {
            Some(Ok(said)) if said.is_empty() => return Effect::Observed("`effect` succeeded".to_owned()),
            Some(Ok(said)) => return Effect::Observed(format!("`effect` says: {said:.200}")),
            Some(Err(why)) => return Effect::NotObserved(why),
            None => {}
        }
        if active.overlaps {
            return Effect::NotObserved(
                "another fault was active too; a command `effect` can tell them apart".to_owned(),
            );
        }
        let (before, now) = (active.leadership, *self.leader.borrow());
        let is_involved = [before.leader, now.leader].iter().flatten().any(|leader| nodes.contains(leader));
        if now.changes > before.changes && is_involved {
            return Effect::Observed("the leader changed".to_owned());
        }
        let unanswered = self.recorder.client_state(nodes).lost_here - active.clients.lost_here;
        if unanswered > 0 {
            return Effect::Observed(format!("ops at its nodes with an unknown outcome: {unanswered}"));
        }
        match self.cluster.wait_for(self.cluster.probes().only(nodes).missing()).first() {
            Some(node) => Effect::Observed(format!("{node} did not serve clients")),
            None => Effect::NotObserved(
                "its nodes went on serving and the leader stayed; a command `effect` can show more"
                    .to_owned(),
            ),
        }
    }
}

/// The value of a history line. The second line of each pair has the evidence.
fn line_value(nodes: &Nodes, evidence: Option<&str>) -> Value {
    let mut value = json!({ "nodes": nodes, "by": BY_COMMAND });
    if let Some(evidence) = evidence {
        value["evidence"] = evidence.into();
    }
    value
}
