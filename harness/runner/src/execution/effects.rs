//! Decides whether a fault had an effect. Only the system's own traffic, ops and leaders count, and never the probes of
//! the harness.

use nemesis::{Effect, Evidence, Fault, Link, Met, Nodes, Time, effect_of};

use super::play::{Played, Player};
use crate::cluster::probe::Leadership;

/// The state of a run when a fault began.
#[derive(Default)]
pub(super) struct Onset {
    pub(super) time: Time,
    leaders: Vec<Leadership>,
    /// Whether another fault was active meanwhile, which may have caused all that clients have noticed.
    pub(super) overlaps: bool,
}

/// What the system has shown of a fault, apart from the evidence of its injection.
pub(super) struct Symptoms {
    /// The change in its ops or leaders, or why none counts.
    pub(super) effect: Effect,
    /// The nodes that clients have asked meanwhile.
    asked: Nodes,
}

impl Player {
    pub(super) fn onset(&self, time: Time, played: &Played) -> Onset {
        Onset { time, leaders: self.leaderships(played), overlaps: false }
    }

    /// The leader of each role that has one.
    fn leaderships(&self, played: &Played) -> Vec<Leadership> {
        let others = played.other_leaders.iter().map(|(_, leadership)| leadership);
        [&self.leader].into_iter().chain(others).map(|leadership| *leadership.borrow()).collect()
    }

    /// The symptoms of a fault of these nodes, which is still active.
    pub(super) fn symptoms(&self, onset: &Onset, nodes: &Nodes, played: &Played) -> Symptoms {
        let has_changed = |(before, now): (&Leadership, Leadership)| {
            let is_involved =
                [before.leader, now.leader].iter().flatten().any(|leader| nodes.contains(leader));
            now.changes > before.changes && is_involved
        };
        let effect = if onset.overlaps {
            Effect::NotObserved("another fault was active too".to_owned())
        } else if onset.leaders.iter().zip(self.leaderships(played)).any(has_changed) {
            Effect::Observed("the leader changed".to_owned())
        } else if let Some(symptom) = self.recorder.symptom(onset.time, nodes) {
            Effect::Observed(symptom)
        } else {
            Effect::NotObserved("ops and leaders were the same as without faults".to_owned())
        };
        Symptoms { effect, asked: self.recorder.nodes_asked_since(onset.time) }
    }
}

/// The effect of a built-in fault.
pub(super) fn effect(
    fault: &Fault,
    injected: &Evidence,
    healed: &Evidence,
    met: Met,
    symptoms: Symptoms,
) -> Effect {
    // A link from the clients to a node that they have not asked may have carried only probes and queries.
    let is_used = |link: &Link| {
        !link.has_clients() || symptoms.asked.contains(&link.from) || symptoms.asked.contains(&link.to)
    };
    let mut of_system = healed.clone();
    of_system.links.retain(|link, _| is_used(link));
    of_system.packets.retain(|link, _| is_used(link));
    of_system.connections.retain(|link, _| is_used(link));
    let direct = effect_of(fault, injected, &of_system, met);

    // A fault behind the nodes that clients ask needs a symptom. It must still have been injected.
    let has_happened = effect_of(fault, injected, healed, Met { outlived: 1, ..met }).is_observed();
    if direct.is_observed() || !has_happened {
        return direct;
    }
    match symptoms.effect {
        Effect::NotObserved(why) if !matches!(fault, Fault::Pause { .. }) => Effect::NotObserved(format!(
            "only the harness's own probes and queries are known to use these links; {why}"
        )),
        effect => effect,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use nemesis::{Grudge, LinkCounts, NodeId, ProcessState, Sever};

    use super::*;

    const MET: Met = Met { ops: 50, outlived: 0, lasted: Duration::from_secs(1) };

    /// Clients have asked only n1.
    fn symptoms(has_any: bool) -> Symptoms {
        let effect = if has_any { Effect::Observed } else { Effect::NotObserved };
        Symptoms { effect: effect(String::new()), asked: [NodeId(1)].into() }
    }

    #[test]
    fn cut_between_probes_and_a_node_needs_a_symptom() {
        let took_effect = |from, to, has_symptom| {
            let link = Link::new(from, NodeId(to));
            let fault = Fault::Partition { grudge: Grudge::Links([link].into()), sever: Sever::Hold };
            let links = [(link, LinkCounts { bytes: 62, ..LinkCounts::default() })].into();
            let healed = Evidence { links, ..Evidence::default() };
            effect(&fault, &Evidence::default(), &healed, MET, symptoms(has_symptom)).is_observed()
        };
        assert!(!took_effect(NodeId::CLIENTS, 2, false));
        assert!(took_effect(NodeId::CLIENTS, 2, true));
        assert!(took_effect(NodeId::CLIENTS, 1, false));
        assert!(took_effect(NodeId(3), 2, false));
    }

    #[test]
    fn pause_behind_another_role_counts_by_its_symptom() {
        let states = |state| vec![ProcessState { node: NodeId(2), pid: 7, state }];
        let fault = Fault::Pause { nodes: [NodeId(2)].into() };
        let stopped = Evidence { states: states('T'), ..Evidence::default() };
        let healed = Evidence { found: states('T'), states: states('S'), ..Evidence::default() };
        assert!(effect(&fault, &stopped, &healed, MET, symptoms(true)).is_observed());
        assert!(!effect(&fault, &stopped, &healed, MET, symptoms(false)).is_observed());
        let never_stopped = Evidence::default();
        assert!(!effect(&fault, &never_stopped, &healed, MET, symptoms(true)).is_observed());
    }
}
