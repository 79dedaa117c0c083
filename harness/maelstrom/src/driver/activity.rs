//! Infers the leader and role changes from the message traffic between nodes, without knowing their protocol.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::driver::MILLISECOND;
use crate::driver::random::real;

/// The half-life of a message's weight. It is short, so that a new leader soon outweighs the old one.
const HALF_LIFE: u64 = 100 * MILLISECOND;
/// A node is assumed to have changed roles if it sends a message type that it hasn't sent for at least this
/// long.
const ROLE_CHANGE_GAP: u64 = 250 * MILLISECOND;

pub(crate) struct Activity {
    /// An exponentially decaying count of each node's sent messages, as of the time `updated`.
    weights: Vec<f64>,
    updated: u64,
    /// When each node last sent each type of message.
    last_sent: BTreeMap<(usize, Arc<str>), u64>,
}

impl Activity {
    pub(crate) fn new(node_count: usize) -> Activity {
        Activity { weights: vec![0.0; node_count], updated: 0, last_sent: BTreeMap::new() }
    }

    /// Counts a message to another node. Returns true if it suggests a role change, as a vote request, a vote
    /// or a leader's first heartbeat does.
    pub(crate) fn count(&mut self, now: u64, sender: usize, kind: &Arc<str>) -> bool {
        let decay = (-real(now - self.updated) / real(HALF_LIFE)).exp2();
        for weight in &mut self.weights {
            *weight *= decay;
        }
        self.updated = now;
        self.weights[sender] += 1.0;

        let previous = self.last_sent.insert((sender, Arc::clone(kind)), now);
        previous.is_none_or(|previous| now - previous >= ROLE_CHANGE_GAP)
    }

    /// Guesses the leader among `nodes` as the most active recent sender. A leader sends to all nodes, but a
    /// follower only to the leader.
    pub(crate) fn leader(&self, nodes: impl Iterator<Item = usize>) -> Option<usize> {
        nodes.max_by(|first, second| self.weights[*first].total_cmp(&self.weights[*second]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_leader_is_known_after_its_first_heartbeat() {
        let mut activity = Activity::new(3);
        let append = Arc::from("append");
        let changes = (0..100).filter(|beat| activity.count(beat * 50 * MILLISECOND, 0, &append)).count();
        assert_eq!((changes, activity.leader(0..3)), (1, Some(0)));

        assert!(activity.count(5400 * MILLISECOND, 1, &append));
        assert_eq!(activity.leader(0..3), Some(1));
    }
}
