//! Removes expired keys. Only a shard's primary does that, and it replicates each removal like a write.

use std::collections::VecDeque;

use super::{Holding, Node};
use crate::bug::Bug;
use crate::mutation::{Log, total_cost};
use crate::store::Millis;

/// The limit for the [cost](crate::mutation::Mutation::cost) of removals that replicas haven't acknowledged.
/// Without it, a million keys that expire together would queue up in the streams, and the replicas would look
/// silent.
const MAX_IN_FLIGHT: usize = 4 << 20;

/// The state of [`Node::expire_backlog`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Expiry {
    /// The shard to visit next. Shards take turns, so that a busy shard can't starve the others.
    next_shard: usize,
    /// The unconfirmed batches that contain removals, each with the cost of those removals.
    in_flight: VecDeque<(u64, usize)>,
}

impl Node {
    /// Removes up to `max` expired keys from each shard that this process leads.
    pub fn expire(&mut self, now: Millis, max: usize) {
        for shard in 0..self.shards.len() {
            self.expire_shard(shard, now, max);
        }
    }

    /// Removes up to `max_keys` expired keys from the next shard that has any. Returns false if there are
    /// none, or if the replicas have to catch up first. A server calls this repeatedly, for as long as it can
    /// spare the time.
    pub fn expire_backlog(&mut self, now: Millis, max_keys: usize) -> bool {
        let in_flight = &mut self.expiry.in_flight;
        while in_flight.pop_front_if(|(batch, _)| *batch <= self.confirmed).is_some() {}
        if in_flight.iter().map(|(_, cost)| cost).sum::<usize>() >= MAX_IN_FLIGHT {
            return false;
        }

        for _ in 0..self.shards.len() {
            let shard = self.expiry.next_shard;
            self.expiry.next_shard = (shard + 1) % self.shards.len();
            let cost = self.expire_shard(shard, now, max_keys);
            if cost == 0 {
                continue;
            }
            let batch = self.number + 1;
            match self.expiry.in_flight.back_mut() {
                Some((last, total)) if *last == batch => *total += cost,
                _ => self.expiry.in_flight.push_back((batch, cost)),
            }
            return true;
        }
        false
    }

    /// Removes up to `max_keys` expired keys from a shard, if this process leads it. Returns the cost of the
    /// removals.
    fn expire_shard(&mut self, shard: usize, now: Millis, max_keys: usize) -> usize {
        let Holding { data: Some(data), lead: Some(lead), .. } = &mut self.shards[shard] else { return 0 };
        // Don't expire keys while the shard is paused for a handover, because the next primary wouldn't
        // receive the removals (rule D7 in `replication`).
        if lead.is_paused() && !self.bugs.has(Bug::ExpireDuringHandover) {
            return 0;
        }
        let before = lead.effects.len();
        data.store.record_events(self.event_classes);
        data.store.expire_noting(now, max_keys, &mut Log(Some(&mut lead.effects)));
        let removals = &lead.effects[before..];
        if removals.is_empty() {
            return 0;
        }

        let cost = total_cost(removals);
        if let Some(changes) = &mut self.changes
            && !self.bugs.has(Bug::KeepExpired)
        {
            changes.add_all(removals);
        }
        self.touched.insert(shard);
        self.collect_events(shard);
        cost
    }
}
