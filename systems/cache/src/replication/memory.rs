//! The memory limit of a process that holds copies of many shards.
//!
//! Only a shard's primary may evict keys, or the copies would diverge. A process that exceeds its limit
//! therefore asks the primaries of all its shards to shrink them by the same fraction, or *share*. It also
//! shrinks the shards that it leads. Requests are spaced out, so that the evictions arrive before the next
//! check. A primary acts on each request only once, so that a silent or lagging process can't cause endless
//! evictions.
//!
//! With [`Policy::NoEviction`], commands that need memory are rejected while any member of the shard is above
//! its limit.
//!
//! Expired keys don't count toward the limit, because they are about to be removed. A replica can't remove
//! them itself, and would otherwise cause rejections or evictions until the primary's removals arrive.
//!
//! A tick only evicts a limited number of keys from each shard, which may be too few in an unsharded cluster.
//! The next ticks then continue the work, and writes have to wait if they add data faster than it is evicted.

use raft::{Index, NodeId};

use super::{Action, Holding, Node, Update};
use crate::mutation::Log;
use crate::store::{Limit, Millis, Policy};

/// The share that means 100%. Shares are measured in parts per million.
const WHOLE: usize = 1_000_000;
/// The number of heartbeats between eviction requests.
const INTERVAL: u32 = 2;
/// The maximum number of expired keys whose sizes are subtracted from the memory usage. This bounds the time
/// spent summing them, and the amount by which a replica with a fast clock can exceed its limit.
const MAX_DISCOUNTED_KEYS: usize = 10_000;

/// The state for enforcing a process's memory limit.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Memory {
    limit: Limit,
    /// True if, at the last call to `evict`, this node had a memory limit or a peer had requested evictions.
    is_limited: bool,
    /// True if some shard rejects commands that need memory.
    is_full: bool,
    /// The time at which the memory was last compared with the limits.
    checked: Millis,
    /// The number of heartbeats since the last eviction request.
    beats: u32,
    /// The fraction by which this node last asked the primaries to shrink its shards, in parts per million.
    share: u32,
    /// The number of bytes that this node expects to free when its peers act on its last eviction request.
    expected: usize,
    /// While an eviction takes several ticks, the lowest memory usage that it has reached.
    low_mark: Option<usize>,
    /// True if writes must wait because they outpace eviction, meaning that memory usage was above `low_mark`
    /// after the last tick. The flag only changes on a tick, so it can't interrupt a transaction.
    pub(super) throttles_writes: bool,
}

impl Node {
    /// Limits the memory for the keys and values of all shards together.
    pub fn set_limit(&mut self, limit: Limit) {
        self.memory.limit = limit;
    }

    /// The memory limit.
    pub fn limit(&self) -> Limit {
        self.memory.limit
    }

    /// The memory for keys, values and their indexes in all shards that this process holds, in bytes.
    pub fn used_memory(&self) -> usize {
        let held = self.shards.iter().filter_map(|holding| holding.data.as_ref());
        held.map(|data| data.store.used_memory()).sum()
    }

    /// Returns the number of keys that this process has evicted from the shards that it holds.
    pub fn evicted(&self) -> u64 {
        let held = self.shards.iter().filter_map(|holding| holding.data.as_ref());
        held.map(|data| data.store.evicted()).sum()
    }

    /// Evicts keys from the shards that this process leads, if it or a replica needs memory. Skips shards
    /// that are paused for a change of primary.
    pub(crate) fn evict(&mut self, now: Millis) {
        let Limit { bytes, policy } = self.memory.limit;
        let low_mark = self.memory.low_mark.take().unwrap_or(usize::MAX);
        self.memory.throttles_writes = false;
        let is_asked = self.peers.values().any(|peer| peer.share > 0);
        // Run once more after the last limit is removed, to clear the per-shard limits.
        let was_limited = std::mem::replace(&mut self.memory.is_limited, bytes > 0 || is_asked);
        if !was_limited && !self.memory.is_limited {
            return;
        }
        self.memory.checked = now;
        self.memory.is_full = false;
        if policy == Policy::NoEviction {
            return self.close_full_shards();
        }
        let used = self.counted_memory();
        let excess = used.saturating_sub(self.memory.expected).saturating_sub(bytes);
        let own = if bytes > 0 { share(excess, used) } else { 0 };
        let mut fulfilled_share = u32::MAX;
        for shard in 0..self.shards.len() {
            let asked = |node: NodeId| self.peers.get(&node).map_or(0, |peer| peer.share);
            let share = self.required(shard).map(asked).fold(own, u32::max) as usize;
            let Holding { data: Some(data), lead: Some(lead), .. } = &mut self.shards[shard] else {
                continue;
            };
            if lead.is_paused() {
                continue;
            }
            // The limit to restore after this eviction. It can never be reached, but it keeps the policy set,
            // so that the store goes on recording key accesses for that policy.
            let unlimited = Limit { bytes: usize::MAX, policy };
            if share > 0 {
                let used = data.store.used_memory();
                let bytes = (used - used * share.min(WHOLE) / WHOLE).max(1);
                data.store.set_limit(Limit { bytes, policy });
                let before = lead.effects.len();
                data.store.record_events(self.event_classes);
                let can_evict = data.store.make_room(now, &mut Log(Some(&mut lead.effects)));
                if can_evict && data.store.is_over() && self.map.is_unsharded() {
                    let left = data.store.used_memory();
                    fulfilled_share = self::share(used.saturating_sub(left), used);
                    self.memory.low_mark = Some(left.min(low_mark));
                    self.memory.throttles_writes = left > low_mark;
                }
                if lead.effects.len() > before {
                    self.touched.insert(shard);
                }
                if let Some(changes) = &mut self.changes {
                    changes.add_all(&lead.effects[before..]);
                }
            }
            data.store.set_limit(unlimited);
            self.collect_events(shard);
        }
        for peer in self.peers.values_mut() {
            peer.share = peer.share.saturating_sub(fulfilled_share);
            peer.ceiling = None;
        }
    }

    /// If commands are being rejected for lack of memory, checks whether expiry or deletion has freed enough
    /// memory to accept them again.
    pub fn recheck_memory(&mut self, now: Millis) {
        if self.memory.is_full && now > self.memory.checked {
            self.memory.checked = now;
            self.close_full_shards();
        }
    }

    /// Makes each shard reject commands that need memory if one of its members is full, and accept them
    /// otherwise.
    fn close_full_shards(&mut self) {
        let Limit { bytes, policy } = self.memory.limit;
        // Check the policy again, because `CONFIG SET` may have changed it. A full shard gets a limit of one
        // byte below, which would make any other policy evict the shard's keys.
        if policy != Policy::NoEviction {
            return;
        }
        let used = self.counted_memory();
        self.memory.is_full = false;
        for shard in 0..self.shards.len() {
            if !self.leads(shard) {
                continue;
            }
            let lowest = self.required(shard).filter_map(|node| self.peers.get(&node)?.ceiling).min();
            let is_full = bytes > 0 && used > bytes || lowest.is_some_and(|ceiling| used > ceiling);
            self.memory.is_full |= is_full;
            if let Some(data) = &mut self.shards[shard].data {
                data.store.set_limit(Limit { bytes: if is_full { 1 } else { usize::MAX }, policy });
            }
        }
    }

    /// Returns the memory usage to compare with the limits. Expired keys are subtracted only if this node or
    /// a peer is over its limit, because they take time to add up.
    fn counted_memory(&self) -> usize {
        let used = self.used_memory();
        let bytes = self.memory.limit.bytes;
        let is_over = bytes > 0 && used > bytes;
        if !is_over && self.peers.values().all(|peer| peer.share == 0) {
            return used;
        }
        let held = self.shards.iter().filter_map(|holding| holding.data.as_ref());
        let expired = held.flat_map(|data| data.store.expired_sizes(self.memory.checked));
        used.saturating_sub(expired.take(MAX_DISCOUNTED_KEYS).sum())
    }

    /// Handles a peer's request to shrink the shards that the peer holds by `share` parts per million.
    pub(super) fn on_memory_request(&mut self, from: NodeId, share: u32) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.share = share;
        // Estimate the local memory usage at which the peer will have room again, assuming that both nodes
        // hold similar data. Writes can resume at that level, without waiting for the peer's next report.
        let used = self.counted_memory();
        let excess = used.saturating_mul(share as usize).div_ceil(WHOLE);
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.ceiling = (share > 0).then_some(used.saturating_sub(excess));
        }
    }

    /// Computes the next eviction request on a heartbeat. Returns true if it should be sent to the peers.
    pub(super) fn asks_for_memory(&mut self) -> bool {
        let Limit { bytes, .. } = self.memory.limit;
        self.memory.beats += 1;
        if bytes == 0 && self.peers.values().all(|peer| peer.sent_share == 0) || self.memory.beats < INTERVAL
        {
            return false;
        }
        let used = self.counted_memory();
        let share = if bytes > 0 { share(used.saturating_sub(bytes), used) } else { 0 };
        let led = self.shards.iter().filter(|holding| holding.lead.is_some());
        let led: usize = led.filter_map(|holding| Some(holding.data.as_ref()?.store.used_memory())).sum();
        self.memory.expected = used.saturating_sub(led) * share as usize / WHOLE;
        self.memory.beats = 0;
        self.memory.share = share;
        true
    }

    /// Returns the eviction request to send to a peer. Returns `None` if this node needs no evictions, and
    /// has no earlier request to withdraw.
    pub(super) fn request_for_memory(&mut self, node: NodeId) -> Option<Update> {
        let share = self.memory.share;
        let sent_share = std::mem::replace(&mut self.peers.get_mut(&node)?.sent_share, share);
        let should_send = share > 0 || sent_share > 0;
        should_send.then(|| Update { shard: 0, since: Index::default(), what: Action::Shrink(share) })
    }
}

/// Returns `part / all` in parts per million, rounded up.
fn share(part: usize, all: usize) -> u32 {
    u32::try_from((part.saturating_mul(WHOLE)).div_ceil(all.max(1))).unwrap_or(u32::MAX)
}
