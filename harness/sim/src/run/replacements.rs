//! The `membership` fault, which replaces a member.
//!
//! Other faults are injected and healed immediately. This fault is a request to the
//! [operator](crate::cluster::operator), which makes each membership change while clients and other faults
//! continue. The removal takes time, and may not happen before the fault is healed. The successor may become
//! a voter much later still. Only then is the fault's effect known.

use nemesis::fault::evidence::{Joining, Removal};
use nemesis::{Evidence, Fault, NodeId, ProcessStart, Span, effect_of};

use super::Run;
use super::faults::{ActiveFault, as_value};
use crate::cluster::index_of;
use crate::system::Machine;

/// A `membership` fault in progress, which removes a member and later adds a new member in its place.
pub(super) struct Replacement {
    slot: NodeId,
    member: raft::NodeId,
    led: bool,
    active: ActiveFault,
    /// When the member was removed.
    removed_at: Option<u64>,
    healed: Option<Healed>,
}

/// The state of a `membership` fault that has been healed, but whose new member isn't a voter yet.
struct Healed {
    at: u64,
    met: nemesis::Met,
    /// The new member in the slot, and the time at which it joined.
    successor: Option<(raft::NodeId, u64)>,
}

impl<M: Machine> Run<'_, M> {
    /// Asks the operator to remove the member in this slot, unless it is being replaced already.
    pub(super) fn begin_replacement(&mut self, slot: NodeId, active: ActiveFault) {
        let node = &self.cluster.nodes[index_of(slot)];
        let (member, led) = (node.id, self.cluster.leader() == Some(index_of(slot)));
        let free = self.operator.as_ref().is_some_and(|operator| !operator.is_replacing(slot, &self.cluster));
        if free && let Some(operator) = &mut self.operator {
            operator.vacate_slot(slot);
            self.replacements.push(Replacement { slot, member, led, active, removed_at: None, healed: None });
        } else {
            // Don't reword this message: it goes into the history, which is part of the run's digest.
            let why = "somebody is at work there already";
            self.end_without_effect(
                &Replacement { slot, member, led, active, removed_at: None, healed: None },
                why,
            );
        }
    }

    /// Heals a `membership` fault by asking the operator to add a new member in this slot.
    pub(super) fn heal_replacement(&mut self, slot: NodeId) {
        if let Some(operator) = &mut self.operator {
            operator.refill_slot(slot);
        }
        let Some(at) = self
            .replacements
            .iter()
            .position(|replacement| replacement.slot == slot && replacement.healed.is_none())
        else {
            return;
        };
        if self.replacements[at].removed_at.is_none() {
            let replacement = self.replacements.remove(at);
            return self.end_without_effect(&replacement, "it was not done in time");
        }
        let met = self.met(&self.replacements[at].active);
        self.clients.nemesis(
            self.cluster.now,
            "heal-membership",
            as_value(&self.replacements[at].active.fault, None),
        );
        self.replacements[at].healed = Some(Healed { at: self.cluster.now, met, successor: None });
    }

    /// Reports that the member was not removed, so that the fault had no effect.
    fn end_without_effect(&mut self, replacement: &Replacement, why: &str) {
        let evidence = replacement.removal(self.cluster.now, Some(why.to_owned()));
        let fault = &replacement.active.fault;
        self.clients.nemesis(self.cluster.now, fault.name(), as_value(fault, Some(&evidence)));
        self.cluster.coverage.fault(fault.kind(), false);
    }

    /// Records the progress of each `membership` fault, and stops tracking a fault once its new member is a
    /// voter.
    pub(super) fn check_replacements(&mut self) {
        let mut pending = std::mem::take(&mut self.replacements);
        pending.retain_mut(|replacement| !self.is_replaced(replacement));
        self.replacements = pending;
    }

    fn is_replaced(&mut self, replacement: &mut Replacement) -> bool {
        let now = self.cluster.now;
        let members = self.cluster.members.1.clone();
        let fault = replacement.active.fault.clone();
        if replacement.removed_at.is_none() && members.removed(replacement.member) {
            replacement.removed_at = Some(now);
            replacement.active.evidence = replacement.removal(now, None);
            let evidence = &replacement.active.evidence;
            self.clients.nemesis(now, fault.name(), as_value(&fault, Some(evidence)));
        }
        let occupant = self.cluster.nodes[index_of(replacement.slot)].id;
        let Some(healed) = &mut replacement.healed else { return false };
        if occupant == replacement.member || !members.contains(occupant) {
            return false;
        }
        let (successor, since) = *healed.successor.get_or_insert((occupant, now));
        if !members.voters().contains(successor) {
            return false;
        }
        let joining = Joining {
            member: successor.to_string(),
            took: Span(since - healed.at),
            learned: (now > since).then_some(Span(now - since)),
            votes: true,
        };
        let pid = self.cluster.pid(replacement.slot);
        let evidence = Evidence {
            joinings: [(replacement.slot, joining)].into(),
            births: vec![ProcessStart { node: replacement.slot, pid }],
            ..Evidence::default()
        };
        self.clients.nemesis(now, &fault.heal_name(), as_value(&fault, Some(&evidence)));
        let effect = effect_of(&fault, &replacement.active.evidence, &evidence, healed.met);
        self.cluster.coverage.fault(fault.kind(), effect.is_observed());
        true
    }
}

impl Replacement {
    fn removal(&self, now: u64, rejected: Option<String>) -> Evidence {
        let (member, led) = (self.member.to_string(), self.led);
        let took = Span(now - self.active.began);
        let removal = Removal { member, led, took, rejected };
        Evidence { removals: [(self.slot, removal)].into(), ..Evidence::default() }
    }
}

/// The slot whose member a fault replaces; `None` for other kinds of faults.
pub(super) fn replaced_slot(fault: &Fault) -> Option<NodeId> {
    match fault {
        Fault::Membership { node } => Some(*node),
        _ => None,
    }
}
