//! Decides whether a fault had an effect. The evidence comes from the system's traffic, client ops and leader
//! changes. The harness's own probes never count.

use std::time::Duration;

use nemesis::{
    ConnectionCounts, Effect, Evidence, Fault, Link, Met, Nodes, PacketCounts, Roles, Time, effect_of,
};

use super::play::{Played, Player};
use crate::cluster::probe::Leadership;
use crate::cluster::traffic::Traffic;

/// A node counts as busy for this long after it has sent data. Workers often poll once a second.
const BUSY_PERIOD: Duration = Duration::from_secs(2);

/// The state of a run when a fault began.
#[derive(Default)]
pub(super) struct Onset {
    pub(super) time: Time,
    leaders: Vec<Leadership>,
    /// True if another fault overlapped with this one, so that symptoms can't be attributed to either.
    pub(super) overlaps: bool,
}

/// The observable symptoms of a fault, such as client errors or a leader change.
pub(super) struct Symptoms {
    /// The symptom that was observed, or the reason why there is none.
    pub(super) effect: Effect,
    /// The nodes that clients sent ops to during the fault.
    asked: Nodes,
}

impl Player {
    pub(super) fn onset(&self, time: Time, played: &Played) -> Onset {
        Onset { time, leaders: self.leaderships(played), overlaps: false }
    }

    /// Returns the current leadership of each role whose leader is tracked.
    fn leaderships(&self, played: &Played) -> Vec<Leadership> {
        let others = played.other_leaders.iter().map(|(_, leadership)| leadership);
        [&self.leader].into_iter().chain(others).map(|leadership| *leadership.borrow()).collect()
    }

    /// Looks for symptoms of a fault on these nodes. Call this before the fault is healed.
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

impl Symptoms {
    /// Marks a pause from `began` until `now` as effective if it blocked or interrupted traffic. Unlike the
    /// errors of clients, this evidence is tied to the paused nodes, so it counts even if faults overlap.
    pub(super) fn add_traffic(
        &mut self,
        paused: &Nodes,
        traffic: &Traffic,
        roles: &Roles,
        began: Time,
        now: Time,
    ) {
        if self.effect.is_observed() {
            return;
        }
        let lasted = now.since(began);
        let held_up = traffic.used_within(lasted).find(|link| paused.contains(&link.to));
        // A polling worker receives no requests, so also check whether a paused node was sending shortly
        // before the pause. Traffic from before the run's start doesn't count.
        let recently = (lasted + lasted.max(BUSY_PERIOD)).min(now.since(Time::default()));
        let interrupted = traffic.used_within(recently).find(|link| paused.contains(&link.from));

        let name = |node| roles.label(&[node].into());
        if let Some(Link { from, to }) = held_up {
            self.effect = Effect::Observed(format!("it held up traffic from {} to {}", name(from), name(to)));
        } else if let Some(Link { from, to }) = interrupted {
            self.effect =
                Effect::Observed(format!("it stopped {}, which was talking to {}", name(from), name(to)));
        }
    }
}

/// Returns the nodes whose traffic a network fault has blocked or disturbed.
pub(super) fn disturbed_nodes(healed: &Evidence) -> Nodes {
    let mut links: Vec<&Link> = Vec::new();
    links.extend(healed.links.keys().filter(|link| healed.links[link].had_effect()));
    links.extend(healed.packets.keys().filter(|link| healed.packets[link] != PacketCounts::default()));
    links.extend(
        healed.connections.keys().filter(|link| healed.connections[link] != ConnectionCounts::default()),
    );
    links.into_iter().flat_map(|link| [link.from, link.to]).collect()
}

/// Decides whether a generic fault had an effect, from its direct evidence and its symptoms.
pub(super) fn effect(
    fault: &Fault,
    injected: &Evidence,
    healed: &Evidence,
    met: Met,
    symptoms: Symptoms,
) -> Effect {
    // Ignore client links to nodes that received no ops, because their traffic may be only the harness's
    // probes and queries.
    let is_used = |link: &Link| {
        !link.has_clients() || symptoms.asked.contains(&link.from) || symptoms.asked.contains(&link.to)
    };
    let mut of_system = healed.clone();
    of_system.links.retain(|link, _| is_used(link));
    of_system.packets.retain(|link, _| is_used(link));
    of_system.connections.retain(|link, _| is_used(link));
    let direct = effect_of(fault, injected, &of_system, met);

    // Without direct evidence, as for a back end that clients don't contact, fall back to the symptoms. First
    // confirm that the fault was really injected.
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
    use nemesis::{Grudge, LinkCounts, LinkTraffic, NodeId, ProcessState, Role, Sever};

    use super::*;
    use crate::settings::layout::{Layout, Ports};

    const MET: Met = Met { ops: 50, outlived: 0, lasted: Duration::from_secs(1) };

    /// Creates the symptoms of a run in which clients sent ops only to n1.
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

    #[test]
    fn pause_counts_if_it_holds_up_traffic_or_stops_a_busy_node() {
        let mut layout = Layout::of_one_role(1, Ports::starting_at(1), Duration::ZERO);
        let role = |name, node| Role::new(name, [NodeId(node)].into(), &[], false);
        layout.roles = Roles::new(vec![role("api", 1), role("worker", 2)], 0);
        // Returns true if a one-second pause of n2 counts as effective, given that `link` was last used
        // `idle_millis` before the pause ended.
        let counts = |link: &str, idle_millis, began| {
            let used = LinkTraffic::new(true, Duration::from_millis(idle_millis));
            let traffic = Traffic::new(&layout, [(link.parse().unwrap(), used)].into());
            let mut symptoms = symptoms(false);
            let paused = [NodeId(2)].into();
            symptoms.add_traffic(
                &paused,
                &traffic,
                &layout.roles,
                Time::seconds(began),
                Time::seconds(began + 1),
            );
            symptoms.effect.is_observed()
        };
        assert!(counts("n1->n2", 500, 9));
        assert!(counts("n2->n1", 2500, 9));
        assert!(!counts("n2->n1", 2500, 1), "the traffic was part of the startup");
        assert!(!counts("n2->n1", 5000, 9), "the node was idle");
        assert!(!counts("n1->n2", 1500, 9), "the traffic arrived before the pause");
        assert!(!counts("clients->n2", 500, 9), "the traffic may be a probe");
    }
}
