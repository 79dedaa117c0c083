//! Normalizes a node's state, so that a model checker can recognize equivalent states.
//!
//! Two nodes that will always behave alike should be one state to a model checker: the more states it
//! recognises as equal, the deeper it can search. These differences are removed:
//!
//! - **IDs of writes.** They are only compared with each other, so all are lowered by the same amount, until
//!   the oldest pending write is number 1. A candidate whose own vote is already on disk keeps number 0,
//!   "before all pending writes".
//! - **Times**, if `election_min` is zero. In that case, no decision depends on when a node last heard from a
//!   leader.
//! - **The count of log writes**, which exists for observers and is not part of the log.

use super::{Outstanding, Raft, Standing};
use crate::interface::PersistId;

impl Raft {
    /// Normalizes the state. Returns the amount subtracted from the IDs of pending writes. The caller must
    /// subtract the same amount from the IDs that it holds.
    pub fn forget_counts(&mut self) -> u64 {
        let oldest = self.writes.outstanding.front().map_or(self.writes.last.0 + 1, |write| write.id.0);
        let lower = oldest - 1;
        for Outstanding { id, .. } in &mut self.writes.outstanding {
            id.0 -= lower;
        }
        self.writes.last.0 -= lower;
        if let Standing::Candidate { own, .. } = &mut self.standing {
            *own = PersistId(own.0.saturating_sub(lower));
        }
        if self.config.election_min.is_zero() {
            self.leader_heard_at = None;
            self.no_vote_until = None;
        }
        self.log.forget_writes();
        lower
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::ids::{NodeId, Now};
    use crate::interface::{Input, Output, Timer};
    use crate::membership::Membership;
    use crate::raft::{Config, Restored};

    fn alone() -> Raft {
        let mut config = Config::new(NodeId(1));
        config.election_min = Duration::ZERO;
        Raft::restart(
            config,
            Restored::blank(Membership::from_voters([NodeId(1)])),
            Now::default(),
            &mut Output::default(),
        )
    }

    fn step(node: &mut Raft, input: Input) -> Vec<PersistId> {
        let mut out = Output::default();
        node.step(Now::default(), input, &mut out);
        out.persist.iter().map(|write| write.id).collect()
    }

    #[test]
    fn normalised_node_behaves_alike() {
        let mut whole = alone();
        let mut lowered = alone();
        let mut lower = 0;
        for round in 0..4 {
            let writes = step(&mut whole, Input::Timeout(Timer::Election));
            let same = step(&mut lowered, Input::Timeout(Timer::Election));
            assert_eq!(writes.len(), same.len(), "round {round}");
            for (id, low) in writes.into_iter().zip(same) {
                assert_eq!(id.0, low.0 + lower);
                step(&mut whole, Input::Persisted(id));
                step(&mut lowered, Input::Persisted(low));
                lower += lowered.forget_counts();
            }
            assert_eq!(whole.role(), lowered.role());
            assert_eq!(whole.commit(), lowered.commit());
        }
        assert!(lower > 0, "something was lowered");
    }

    #[test]
    fn normalised_nodes_are_equal() {
        let elected = |times: usize| {
            let mut node = alone();
            for _ in 0..times {
                for id in step(&mut node, Input::Timeout(Timer::Election)) {
                    for next in step(&mut node, Input::Persisted(id)) {
                        step(&mut node, Input::Persisted(next));
                    }
                }
            }
            node
        };
        let mut once = elected(1);
        let mut again = Raft {
            writes: super::super::Writes { last: PersistId(9), ..once.writes.clone() },
            ..once.clone()
        };
        assert_ne!(once, again);
        once.forget_counts();
        again.forget_counts();
        assert_eq!(once, again);
    }
}
