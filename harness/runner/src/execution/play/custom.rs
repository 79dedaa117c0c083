//! Heals custom faults, and decides whether they had an effect.
//!
//! A command can exit with 0 and still do nothing, for example if it adds a firewall rule for the wrong
//! interface. A fault therefore counts only if its `effect` command fails before the fault and succeeds
//! during it. Without an `effect` command, the fault counts only if it visibly affects ops or leadership.

use nemesis::{Effect, Fault, Nodes};
use serde_json::json;

use super::heals::heal_error;
use super::{ActiveFault, Played, Player};
use crate::error::Error;

impl Player {
    /// True if this is a custom fault, and its `effect` command succeeds.
    pub(super) fn seems_active(&self, fault: &Fault) -> bool {
        let Fault::Custom { name, nodes } = fault else { return false };
        matches!(self.cluster.effect_of_custom_fault(name, nodes), Some(Ok(_)))
    }

    /// Heals a custom fault. `is_urgent` skips the check of its effect, which doesn't matter after an
    /// interruption or an error.
    pub(super) fn heal_custom(
        &self,
        active: &ActiveFault,
        played: &mut Played,
        is_urgent: bool,
    ) -> Result<(), Error> {
        let fault = &active.fault;
        let nodes = fault.nodes();
        let ops = active.ops_until(self.recorder.client_state(&nodes));
        let effect = match ops {
            _ if is_urgent => Effect::NotObserved("the run ended before its effect was checked".to_owned()),
            0 => Effect::NotObserved("no client was active while it lasted".to_owned()),
            _ => self.custom_effect(active, &nodes, played),
        };

        // Check this write's result only after the heal, so that the fault is healed even if the history
        // can't be written.
        let requested = self.record_heal(active, None);
        self.recorder.fault_ended();
        self.cluster.heal_custom_fault(fault.name(), &nodes).map_err(heal_error(fault))?;
        let effective = self.record_heal(active, Some(json!(effect.reason())))?;
        self.report(&format!("healed: {}", self.roles().describe(fault)));
        played.faults.push(active.healed(requested?, effective, ops, effect));
        Ok(())
    }

    fn custom_effect(&self, active: &ActiveFault, nodes: &Nodes, played: &Played) -> Effect {
        if active.seemed_active {
            return Effect::NotObserved(
                "`effect` already succeeded before `begin`, so it proves nothing".to_owned(),
            );
        }
        match self.cluster.effect_of_custom_fault(active.fault.name(), nodes) {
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
