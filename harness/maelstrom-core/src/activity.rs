//! What the messages between nodes reveal about any protocol: which node leads, and when a node changes its
//! role.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::MILLISECOND;
use crate::random::real;

/// A message counts half after this time, so that a new leader soon outweighs the old one.
const HALF_LIFE: u64 = 100 * MILLISECOND;
/// A node has changed its role if it sends a type of message that it has not sent for so long.
const PAUSE: u64 = 250 * MILLISECOND;

pub(crate) struct Activity {
    /// How many messages each node has lately sent, at the time `updated`.
    weights: Vec<f64>,
    updated: u64,
    /// When each node last sent each type of message.
    last_sent: BTreeMap<(usize, Arc<str>), u64>,
}

impl Activity {
    pub(crate) fn new(node_count: usize) -> Activity {
        Activity { weights: vec![0.0; node_count], updated: 0, last_sent: BTreeMap::new() }
    }

    /// Counts a message to another node. Returns whether it shows a change of role, as a request for votes, a
    /// vote, and the first heartbeat of a leader do.
    pub(crate) fn count(&mut self, now: u64, sender: usize, kind: &Arc<str>) -> bool {
        let decay = (-real(now - self.updated) / real(HALF_LIFE)).exp2();
        for weight in &mut self.weights {
            *weight *= decay;
        }
        self.updated = now;
        self.weights[sender] += 1.0;

        let previous = self.last_sent.insert((sender, Arc::clone(kind)), now);
        previous.is_none_or(|previous| now - previous >= PAUSE)
    }

    /// The node that the others follow, among these. A leader sends to all nodes, and a follower only to the
    /// leader.
    pub(crate) fn leader(&self, nodes: impl Iterator<Item = usize>) -> Option<usize> {
        nodes.max_by(|first, second| self.weights[*first].total_cmp(&self.weights[*second]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_leader_is_known_after_its_first_heartbeat() {
        let (mut activity, append) = (Activity::new(3), Arc::from("append"));
        let changes = (0..100).filter(|beat| activity.count(beat * 50 * MILLISECOND, 0, &append)).count();
        assert_eq!((changes, activity.leader(0..3)), (1, Some(0)));

        assert!(activity.count(5400 * MILLISECOND, 1, &append));
        assert_eq!(activity.leader(0..3), Some(1));
    }
}
