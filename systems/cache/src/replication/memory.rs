//! The memory limit of a process that holds copies of many shards.
//!
//! Only the primary of a shard may remove keys: otherwise the copies would differ. So a process that needs more than its
//! limit asks the primaries of all that it holds to shrink their shards by the same *share*, and does so itself with those
//! that it leads. It asks at intervals, so that the removals have arrived before it looks again, and a primary follows each
//! request once: a process that is silent, or far behind, must not cause removals again and again.
//!
//! If no key may be removed ([`Policy::NoEviction`]), commands that need memory are refused as long as any member of the
//! shard is above its limit.

use raft::{Index, NodeId};

use super::{Action, Holding, Node, Update};
use crate::mutation::Log;
use crate::store::{Limit, Millis, Policy};

/// Shares are in millionths.
const WHOLE: usize = 1_000_000;
/// A process asks the others for memory at every second heartbeat.
const INTERVAL: u32 = 2;

/// How a process keeps its memory limit.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Memory {
    limit: Limit,
    /// Whether this node or another one had a limit at the last eviction.
    is_limited: bool,
    /// Heartbeats since it last asked.
    beats: u32,
    /// By which share everything that it holds has to shrink, when it last asked.
    share: u32,
    /// How many bytes the others will remove because of that.
    expected: usize,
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

    /// How many keys this process has removed because of memory limits, in the shards that it holds.
    pub fn evicted(&self) -> u64 {
        let held = self.shards.iter().filter_map(|holding| holding.data.as_ref());
        held.map(|data| data.store.evicted()).sum()
    }

    /// Removes keys of the shards that this process leads, as far as it or other nodes with copies need memory, except
    /// while commands for the shard have to wait (D7, E2).
    pub fn evict(&mut self, now: Millis) {
        let Limit { bytes, policy } = self.memory.limit;
        let is_asked = self.peers.values().any(|peer| peer.share > 0);
        // One more round after the last limit has gone lifts those of the shards.
        let was_limited = std::mem::replace(&mut self.memory.is_limited, bytes > 0 || is_asked);
        if !was_limited && !self.memory.is_limited {
            return;
        }
        let used = self.used_memory();
        let excess = used.saturating_sub(self.memory.expected).saturating_sub(bytes);
        let own = if bytes > 0 { share(excess, used) } else { 0 };
        for shard in 0..self.shards.len() {
            let asked = |node: NodeId| self.peers.get(&node).map_or(0, |peer| peer.share);
            let share = self.required(shard).map(asked).fold(own, u32::max) as usize;
            let Holding { data: Some(data), lead: Some(lead), .. } = &mut self.shards[shard] else {
                continue;
            };
            if lead.is_paused() {
                continue;
            }
            // Between two removals, the limit only says that the store has to know when keys were used.
            let calm = Limit { bytes: usize::MAX, policy };
            if policy == Policy::NoEviction {
                data.store.set_limit(Limit { bytes: if share > 0 { 1 } else { usize::MAX }, policy });
                continue;
            }
            if share > 0 {
                let used = data.store.used_memory();
                let bytes = (used - used * share.min(WHOLE) / WHOLE).max(1);
                data.store.set_limit(Limit { bytes, policy });
                let before = lead.effects.len();
                data.store.record_events(self.event_classes);
                data.store.shrink(now, &mut Log(Some(&mut lead.effects)));
                if lead.effects.len() > before {
                    self.touched.insert(shard);
                }
                if let Some(changes) = &mut self.changes {
                    changes.add_all(&lead.effects[before..]);
                }
            }
            data.store.set_limit(calm);
            self.collect_events(shard);
        }
        if policy != Policy::NoEviction {
            self.peers.values_mut().for_each(|peer| peer.share = 0);
        }
    }

    /// At a heartbeat: computes by how much the others have to shrink what this process holds. Returns whether they are told.
    pub(super) fn asks_for_memory(&mut self) -> bool {
        let Limit { bytes, .. } = self.memory.limit;
        self.memory.beats += 1;
        if bytes == 0 && self.peers.values().all(|peer| peer.told == 0) || self.memory.beats < INTERVAL {
            return false;
        }
        let used = self.used_memory();
        let share = if bytes > 0 { share(used.saturating_sub(bytes), used) } else { 0 };
        let led = self.shards.iter().filter(|holding| holding.lead.is_some());
        let led: usize = led.filter_map(|holding| Some(holding.data.as_ref()?.store.used_memory())).sum();
        self.memory.expected = (used - led) * share as usize / WHOLE;
        (self.memory.beats, self.memory.share) = (0, share);
        true
    }

    /// What a peer is told about the memory of this process. A peer that was told of no need is not told so again.
    pub(super) fn request_for_memory(&mut self, node: NodeId) -> Option<Update> {
        let share = self.memory.share;
        let told = std::mem::replace(&mut self.peers.get_mut(&node)?.told, share);
        let is_news = share > 0 || told > 0;
        is_news.then(|| Update { shard: 0, since: Index::default(), what: Action::Shrink(share) })
    }
}

/// Which share `part` is of `all`.
fn share(part: usize, all: usize) -> u32 {
    u32::try_from((part.saturating_mul(WHOLE)).div_ceil(all.max(1))).unwrap_or(u32::MAX)
}
