//! Picks the leader when each node only reports whether it is the leader itself.
//!
//! A partitioned or paused leader may still claim leadership after its successor does. The nodes report no
//! terms, so the newest claim wins. The terms in this module are just sequence numbers for the claims.

use std::collections::BTreeMap;

use nemesis::NodeId;

/// The nodes of one role that currently claim to be the leader.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    terms: BTreeMap<NodeId, u64>,
    last_term: u64,
}

impl Claims {
    /// Records whether a node claims leadership. Returns the term of its claim, if it has one.
    pub(crate) fn update(&mut self, node: NodeId, leads: bool) -> Option<u64> {
        if leads {
            if !self.terms.contains_key(&node) {
                self.claim(node);
            }
            return self.terms.get(&node).copied();
        }

        // If the newest leadership claim is withdrawn, the previous claimant is the leader again. Give its
        // claim a new term, or it would look stale.
        let was_newest = self.terms.remove(&node) == Some(self.last_term);
        let previous = self.terms.iter().max_by_key(|(_, term)| **term).map(|(node, _)| *node);
        if was_newest && let Some(previous) = previous {
            self.claim(previous);
        }
        None
    }

    fn claim(&mut self, node: NodeId) {
        self.last_term += 1;
        self.terms.insert(node, self.last_term);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_claim_does_not_regain_leadership() {
        let mut claims = Claims::default();
        assert_eq!(claims.update(NodeId(1), true), Some(1));
        assert_eq!(claims.update(NodeId(2), false), None);
        assert_eq!(claims.update(NodeId(2), true), Some(2));
        assert_eq!(claims.update(NodeId(1), true), Some(1));
    }

    #[test]
    fn older_claim_counts_when_the_newest_ends() {
        let mut claims = Claims::default();
        claims.update(NodeId(1), true);
        claims.update(NodeId(2), true);
        claims.update(NodeId(2), false);
        assert_eq!(claims.update(NodeId(1), true), Some(3));
    }
}
