//! Injects random, delayed and duplicate proposals for the cluster map.
//!
//! Any node may propose any change at any time, so safety must not depend on the policy making only sensible
//! proposals. A proposal may also arrive late or twice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cache::map::{Change, Proposal};
use cache::replication::Node;
use raft::Index;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::situations::Situations;

/// The time between two random proposals of a process, in milliseconds.
const PAUSE: std::ops::Range<u64> = 300..6_000;
/// The probability, per event loop iteration, of proposing another failover for a shard whose previous
/// failover hasn't reported its lost writes yet.
const AGAIN: f64 = 0.3;
/// The delay of a late proposal, in milliseconds.
const LATE: std::ops::Range<u64> = 10..5_000;

/// Generates one process's random changes to the cluster map, and delays or duplicates its real proposals.
pub(super) struct RandomProposals {
    rng: ChaCha8Rng,
    next: Duration,
    /// Delayed proposals and their arrival times, or `None` if this run doesn't delay proposals.
    late: Option<Vec<(Duration, Proposal)>>,
    /// For each shard, the epoch of the last proposal, used to avoid proposing a failover twice. Only one
    /// proposal per epoch can succeed, and repeating it in every event loop iteration would flood a slow Raft
    /// log.
    proposed: BTreeMap<usize, Index>,
}

impl RandomProposals {
    /// Creates a proposer with probability 1/2, or always in async mode.
    pub(super) fn new(seed: u64, are_late: bool, is_async: bool) -> Option<RandomProposals> {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let next = Duration::from_millis(rng.random_range(PAUSE));
        (rng.random_bool(0.5) || is_async).then(|| RandomProposals {
            rng,
            next,
            late: are_late.then(Vec::new),
            proposed: BTreeMap::new(),
        })
    }

    /// Delays or duplicates some of the policy's proposals, and adds a random proposal if one is due.
    pub(super) fn change(
        &mut self,
        sent: &mut Vec<Proposal>,
        node: &Node,
        now: Duration,
        situations: &mut Situations,
    ) {
        let RandomProposals { rng, late, .. } = self;
        if let Some(late) = late {
            sent.retain(|proposal| {
                let (is_late, is_sent) =
                    *[(false, true), (true, true), (true, false)].choose(rng).expect("three");
                if is_late {
                    late.push((now + Duration::from_millis(rng.random_range(LATE)), proposal.clone()));
                }
                is_sent
            });
            for (_, proposal) in late.extract_if(.., |(at, _)| *at <= now) {
                situations.arrives_late(&proposal, node.map());
                sent.push(proposal);
            }
        }
        sent.extend(self.next(node, now));
    }

    /// Returns a random proposal if one is due. It picks a primary and a subset of the members for one shard.
    /// In async mode, it often targets a shard whose last failover hasn't reported its lost writes yet.
    fn next(&mut self, node: &Node, now: Duration) -> Option<Proposal> {
        if !node.is_registered() {
            return None;
        }
        let map = node.map();
        let uncounted = map.async_mode.replaced.keys().map(|(shard, _)| *shard);
        let uncounted = uncounted.filter(|shard| map.shards[*shard].primary != Some(node.id()));
        let uncounted = uncounted.filter(|shard| self.proposed.get(shard) != Some(&map.shards[*shard].epoch));
        let again = uncounted.choose(&mut self.rng).filter(|_| self.rng.random_bool(AGAIN));
        if now < self.next && again.is_none() {
            return None;
        }
        self.next = now + Duration::from_millis(self.rng.random_range(PAUSE));
        let shard = again.or_else(|| (0..map.shards.len()).choose(&mut self.rng))?;
        let known = &map.shards[shard];
        let all: Vec<_> = known.members.iter().copied().collect();
        let others = all.iter().filter(|other| again.is_none() || known.primary != Some(**other));
        let primary = *others.choose(&mut self.rng)?;
        let mut members: BTreeSet<_> = all.into_iter().filter(|_| self.rng.random_bool(0.7)).collect();
        members.insert(primary);
        if known.primary == Some(node.id()) && primary != node.id() {
            // This node is proposing to replace itself as primary. It hasn't paused the shard, so it must
            // also leave the members. In async mode, skip the proposal, because the map would assume a
            // voluntary handover that loses no writes.
            if node.map().async_mode.window.is_some() {
                return None;
            }
            members.remove(&node.id());
        }
        self.proposed.insert(shard, known.epoch);
        let change = Change { shard, epoch: known.epoch, primary, members, added: None };
        Some(Proposal::Change { by: node.incarnation(), shards: vec![change] })
    }
}
