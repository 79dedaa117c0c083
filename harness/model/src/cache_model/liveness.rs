//! The liveness check. Once faults stop, the cache's policy must eventually replicate every shard to all
//! nodes, and every shard must serve requests.

use std::sync::Arc;
use std::time::Duration;

use cache::policy::Policy;
use raft::NodeId;

use super::state::{Shared, State};
use super::step::{Ask, Step};
use super::{CacheModel, CacheViolation};

/// The simulated time between two calls of the cache's shard placement policy.
const TICK: Duration = Duration::from_millis(25);
/// The number of ticks within which the cluster must recover. It is large because, after removing a node
/// several times, the policy waits up to ten seconds before giving that node new shard copies.
const ROUNDS: usize = 1_200;

impl CacheModel {
    /// Continues the execution without faults. Sets `state.failure` if the cluster doesn't recover.
    pub(super) fn calm_phase(&self, state: &mut State) {
        let nodes = [1, 2, 3].map(NodeId);
        let mut policies = nodes.map(|_| Policy::new(String::new(), 3));
        let mut now = Duration::ZERO;
        for round in 0..ROUNDS {
            now += TICK;
            for (id, policy) in nodes.into_iter().zip(&mut policies) {
                let mut proposals = Vec::new();
                self.pass(state, id, round % 2 == 0, |process| {
                    proposals = policy.tick(&mut process.node, now);
                    Ok(())
                });
                state.proposals.extend(proposals.into_iter().map(Shared::new));
            }
            self.settle(state, None);
            if state.failure.is_some() {
                return;
            }
            if state.can_spare() && self.is_fully_replicated(state) {
                return self.serve(state);
            }
        }
        let map = state.map();
        let shards = map.shards.iter().map(|shard| format!("{:?} of {:?}", shard.primary, shard.members));
        let how = shards.collect::<Vec<_>>().join("; ");
        state.failure = Some(Arc::new(CacheViolation::Stuck(how)));
    }

    fn is_fully_replicated(&self, state: &State) -> bool {
        let map = state.map();
        (0..self.profile.shards).all(|shard| {
            let known = &map.shards[shard];
            known.members.len() == 3
                && known.primary.is_some_and(|primary| state.process(primary).node.serves(shard, true))
        })
    }

    /// Sends a read, a write and another read to each shard's primary. Sets `state.failure` if a response is
    /// wrong or missing.
    fn serve(&self, state: &mut State) {
        for shard in 0..self.profile.shards {
            let Some(primary) = state.map().shards[shard].primary else { continue };
            for ask in [Ask::Read, Ask::Write, Ask::Read] {
                if state.ops[shard].is_full() {
                    break;
                }
                let mut asks = [Ask::Nothing; 2];
                asks[shard] = ask;
                self.apply(state, Step::Ask(primary, asks));
                self.settle(state, None);
                if !state.process(primary).answers.is_empty() && state.failure.is_none() {
                    let how = format!("{primary} never answers for shard {shard}");
                    state.failure = Some(Arc::new(CacheViolation::Stuck(how)));
                }
            }
        }
    }
}
