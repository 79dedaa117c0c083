//! Applies the nemesis's faults to the cluster, and records whether each fault had an effect.

use std::time::Duration;

use nemesis::{Evidence, Fault, Met, Seen, Time, Turn, effect_of};
use serde_json::{Value, json};

use super::{Run, replacements};
use crate::clients::ClientProgress;
use crate::cluster::slot_at;
use crate::system::Machine;

/// A fault that has not been healed yet.
pub(super) struct ActiveFault {
    pub(super) fault: Fault,
    pub(super) began: u64,
    met: ClientProgress,
    pub(super) evidence: Evidence,
}

impl<M: Machine> Run<'_, M> {
    pub(super) fn advance_nemesis(&mut self, limit: u64) {
        loop {
            let seen = Seen {
                leader: self.cluster.leader().map(slot_at),
                ops: self.clients.invoked,
                leader_changes: self.cluster.coverage.leader_changes,
            };
            match self.nemesis.next_turn(Time(self.cluster.now - self.start), &seen, &mut |_| true) {
                Turn::Inject(fault) => self.inject(fault),
                Turn::Heal(fault) => self.heal_fault(&fault),
                Turn::Skip(aim, why) => self.cluster.trace_line(|| format!("fault skipped: {aim}, {why}")),
                Turn::Wait(until) => return self.check_at((until.0 + self.start).min(limit)),
                Turn::Done => return,
            }
        }
    }

    fn inject(&mut self, fault: Fault) {
        self.cluster.trace_line(|| format!("fault: {fault}"));
        self.clients.nemesis(self.cluster.now, fault.name(), as_value(&fault, None));
        if let Some(slot) = replacements::replaced_slot(&fault) {
            let met = self.clients.progress(&fault.nodes());
            let evidence = Evidence::default();
            return self
                .begin_replacement(slot, ActiveFault { fault, began: self.cluster.now, met, evidence });
        }
        let evidence = fault.inject(&mut self.cluster).expect("a simulated fault cannot fail");
        self.clients.nemesis(self.cluster.now, fault.name(), as_value(&fault, Some(&evidence)));
        let met = self.clients.progress(&fault.nodes());
        self.active_faults.push(ActiveFault { fault, began: self.cluster.now, met, evidence });
    }

    pub(super) fn heal_fault(&mut self, fault: &Fault) {
        if let Some(slot) = replacements::replaced_slot(fault) {
            self.cluster.trace_line(|| format!("healed: {fault}"));
            return self.heal_replacement(slot);
        }
        let active = self.active_faults.iter().position(|active| active.fault == *fault);
        let active = self.active_faults.remove(active.expect("only injected faults are healed"));
        let met = self.met(&active);
        self.cluster.trace_line(|| format!("healed: {fault}"));
        let name = fault.heal_name();
        self.clients.nemesis(self.cluster.now, &name, as_value(fault, None));
        let evidence = fault.heal(&mut self.cluster).expect("a simulated fault cannot fail");
        self.clients.nemesis(self.cluster.now, &name, as_value(fault, Some(&evidence)));
        let effect = effect_of(fault, &active.evidence, &evidence, met);
        self.cluster.coverage.fault(fault.kind(), effect.is_observed());
    }

    pub(super) fn met(&self, active: &ActiveFault) -> Met {
        let (before, after) = (active.met, self.clients.progress(&active.fault.nodes()));
        Met {
            ops: after.invoked - before.invoked + before.open,
            outlived: after.open_on_nodes + after.lost_on_nodes - before.lost_on_nodes,
            lasted: Duration::from_nanos(self.cluster.now - active.began),
        }
    }
}

/// Serializes a fault for the history. Faults are logged before and after they are applied, and the second
/// line includes the evidence.
pub(super) fn as_value(fault: &Fault, evidence: Option<&Evidence>) -> Value {
    let mut value = json!(fault);
    if let Value::Object(fields) = &mut value {
        fields.shift_remove("fault"); // The history line's `f` field already names the fault.
        fields.extend(evidence.map(|evidence| ("evidence".to_owned(), json!(evidence))));
    }
    value
}
