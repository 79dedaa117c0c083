//! The primary of a shard: it sends batches, waits for acknowledgments and hands over (rules D3, D7 in
//! `replication`).

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use raft::NodeId;

use super::early::Pending;
use super::{Action, Frame, Holding, Node, Parcel, Update};
use crate::bug::Bug;
use crate::command::Command;
use crate::effect::Effect;
use crate::map::Change;
use crate::mutation::{Mutation, total_cost};
use crate::store;

/// The outcome of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandOutcome {
    /// The reply has been written to the buffer. If there is a [`Wait`], the reply must be held back until
    /// its condition holds.
    Replied(Option<Wait>),
    /// The command wasn't executed, because its shard is paused or writes are being throttled. Retry it
    /// later.
    Later(Command),
}

/// The condition that must hold before a reply is sent.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Wait {
    /// The batch in which the reply was computed.
    batch: u64,
    /// A bitset of the shards that the reply depends on.
    shards: [u64; 4],
    /// True for a reply to a write, which also requires the shards to have enough members (rule D3 in
    /// `replication`).
    writes: bool,
    /// In async mode, the writes that the reply acknowledges.
    pub(super) pending: Vec<Pending>,
}

/// Whether a reply may be sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Progress {
    /// The reply may be sent.
    Free,
    /// The reply must wait.
    Waiting,
    /// The reply must be dropped. This process was replaced as primary, and can't know whether the command
    /// took effect (rule D6 in `replication`).
    Void,
}

impl Wait {
    pub(super) fn new(batch: u64, shard: usize, writes: bool) -> Wait {
        let mut shards = [0; 4];
        shards[shard / 64] = 1 << (shard % 64);
        Wait { batch, shards, writes, pending: Vec::new() }
    }

    pub(super) fn batch(&self) -> u64 {
        self.batch
    }

    /// Copies this condition for an additional message that results from the same command. The copy omits the
    /// pending writes, so that async mode counts them only once.
    #[must_use]
    pub fn for_another(&self) -> Wait {
        Wait { pending: Vec::new(), ..self.clone() }
    }

    /// Merges `more` into `all` like [`join`](Wait::join). `None` means that there is nothing to wait for.
    pub fn add(all: &mut Option<Wait>, more: Option<Wait>) {
        match (all, more) {
            (Some(all), Some(more)) => all.join(&more),
            (all @ None, more) => *all = more,
            (Some(_), None) => {}
        }
    }

    /// Extends this wait to cover `other` too, because a client's replies are sent in order.
    pub(crate) fn join(&mut self, other: &Wait) {
        self.batch = self.batch.max(other.batch);
        self.writes |= other.writes;
        for (own, other) in self.shards.iter_mut().zip(other.shards) {
            *own |= other;
        }
        self.pending.extend(other.pending.iter().cloned());
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = usize> {
        let bits = |(word, bits): (usize, u64)| {
            (0..64).filter(move |bit| bits >> bit & 1 == 1).map(move |bit| word * 64 + bit)
        };
        self.shards.into_iter().enumerate().flat_map(bits)
    }
}

impl Node {
    /// Prefetches the data for the next pipelined requests into the CPU cache. Returns the number of requests
    /// covered, or 0 if the next request isn't suitable for prefetching.
    pub fn read_ahead(&self, bytes: &[u8]) -> usize {
        store::read_ahead(bytes, |key| Some(&self.shards[self.shard_of(key)].data.as_ref()?.store))
    }

    pub(super) fn wait(&self, shard: usize, writes: bool, has_changed: bool) -> Option<Wait> {
        let is_immediate = self.has(if writes { Bug::AnswerWritesAtOnce } else { Bug::AnswerReadsAtOnce });
        let mut wait = (!is_immediate).then(|| Wait::new(self.number + 1, shard, writes))?;
        if writes && has_changed && self.map.async_mode.window.is_some() {
            // Remember which record will hold this write, so that the write can be counted if a failover
            // loses that record.
            let record = self.shards[shard].data.as_ref().map_or(0, |data| data.seq) + 1;
            wait.pending.push(Pending { shard, record, count: 1 });
        }
        Some(wait)
    }

    /// Checks whether a reply may be sent, which requires acknowledgments from all members of its shards
    /// (rule D3 in `replication`).
    pub fn progress(&self, wait: &Wait) -> Progress {
        let mut progress = Progress::Free;
        for shard in wait.shards() {
            if wait.batch <= self.shards[shard].ended {
                return Progress::Void;
            }
            let is_large = self.has_enough_members(shard, wait);
            // Check `confirmed` first as a fast path. It is the minimum over all shards, so this shard's own
            // replicas may be further ahead.
            let is_confirmed = wait.batch <= self.confirmed
                || wait.batch <= self.acked_by(self.required(shard))
                || self.has(Bug::AnswerAfterMajority) && self.majority_has(shard, wait.batch);
            if !is_large || !is_confirmed {
                progress = Progress::Waiting;
            }
        }
        progress
    }

    /// True unless the reply is for a write and the shard has fewer than `min_in_sync` members (rule D3 in
    /// `replication`).
    pub(super) fn has_enough_members(&self, shard: usize, wait: &Wait) -> bool {
        !wait.writes || self.map.shards[shard].members.len() >= self.map.min_in_sync
    }

    /// True if a majority of this process and its required peers have the batch.
    fn majority_has(&self, shard: usize, batch: u64) -> bool {
        let acked: Vec<bool> =
            self.required(shard).map(|node| batch <= self.acked_by([node].into_iter())).collect();
        acked.iter().filter(|acked| **acked).count() + 1 > acked.len().div_ceil(2)
    }

    /// Pauses a shard, so that another member can become its primary (rule D7 in `replication`). Commands for
    /// it wait meanwhile.
    pub fn hand_over(&mut self, shard: usize, to: NodeId) {
        let is_member = to != self.id && self.map.shards[shard].members.contains(&to);
        if let Some(lead) = &mut self.shards[shard].lead
            && lead.joining.is_none()
            && lead.handover.is_none()
            && is_member
        {
            lead.handover = Some(to);
        }
    }

    /// During a handover, returns the shard's next primary, and a flag that is true once the change has been
    /// proposed.
    pub fn handover(&self, shard: usize) -> Option<(NodeId, bool)> {
        let lead = self.shards[shard].lead.as_ref()?;
        lead.handover.map(|to| (to, lead.proposed.is_some()))
    }

    /// Cancels a handover that was not proposed yet.
    pub(crate) fn keep_lead(&mut self, shard: usize) {
        if let Some(lead) = &mut self.shards[shard].lead
            && lead.proposed.is_none()
        {
            lead.handover = None;
        }
    }

    /// Proposes a pending handover, once the members have acknowledged all of the shard's batches. Returns
    /// true if this call made the proposal.
    pub fn propose_handover(&mut self, shard: usize) -> bool {
        let known = &self.map.shards[shard];
        let Some(lead) = &self.shards[shard].lead else { return false };
        let Some(to) = lead.handover.filter(|_| lead.proposed.is_none()) else { return false };
        let is_quiet = lead.effects.is_empty() && lead.takeover.is_none() && !self.touched.contains(&shard);
        if !is_quiet || self.acked_by(self.required(shard)) < lead.last {
            return false;
        }
        let change =
            Change { shard, epoch: known.epoch, primary: to, members: known.members.clone(), added: None };
        if let Some(lead) = &mut self.shards[shard].lead {
            lead.proposed = Some(change);
        }
        true
    }

    /// Returns the pending map changes, which must be retried until they are decided (rule D9 in
    /// `replication`).
    pub fn proposals(&self) -> impl Iterator<Item = &Change> {
        self.shards.iter().filter_map(|holding| holding.lead.as_ref()?.proposed.as_ref())
    }

    /// Rejects new commands for shards whose replies would wait for a `silent` node, until that node responds
    /// again.
    pub(crate) fn stall(&mut self, silent: impl Fn(NodeId) -> bool) {
        for shard in 0..self.shards.len() {
            if self.leads(shard) {
                let is_stalled = self.required(shard).any(&silent);
                if let Some(lead) = &mut self.shards[shard].lead {
                    lead.is_stalled = is_stalled;
                }
            }
        }
    }

    /// Ends a pass by sending its updates to the affected peers and acknowledging received batches. If `beat`
    /// is true, a peer with no updates gets an empty batch as a heartbeat, unless it has an unacknowledged
    /// batch.
    ///
    /// `now` must come from the same clock as the time that [`release`](Node::release) gets.
    pub fn flush_frames(&mut self, now: Duration, beat: bool, out: &mut Vec<(NodeId, Frame)>) {
        let is_async = self.map.async_mode.window.is_some();
        let map = self.map.version;
        for (node, peer) in &mut self.peers {
            if mem::take(&mut peer.is_owed) {
                out.push((*node, Frame::Ack { number: peer.taken, map }));
            }
        }
        let touched = mem::take(&mut self.touched);
        self.changed = 0;
        let mut parcels: BTreeMap<NodeId, Vec<Update>> = BTreeMap::new();
        let asks_for_memory = beat && self.asks_for_memory();
        if beat && self.is_registered() {
            let quiet = self.peers.iter().filter(|(_, peer)| peer.acked == peer.sent);
            parcels.extend(quiet.map(|(node, _)| (*node, Vec::new())));
        }
        for (node, update) in self.outgoing_messages.drain(..) {
            parcels.entry(node).or_default().push(update);
        }
        for shard in &touched {
            self.pack(*shard, &mut parcels);
        }
        // Pack copies after the records. A new snapshot already contains this pass's changes, so its receiver
        // must not also get them as a record.
        self.pack_copies(now, &mut parcels);
        self.pack_stop_notices(&mut parcels);
        if touched.is_empty() && parcels.is_empty() {
            return;
        }
        self.number += 1;
        let (number, confirmed) = (self.number, self.confirmed.min(self.number));
        for (node, mut parts) in parcels {
            if asks_for_memory {
                parts.extend(self.request_for_memory(node));
            }
            if let Some(peer) = self.peers.get_mut(&node) {
                let previous = mem::replace(&mut peer.sent, number);
                if is_async {
                    peer.wait_for(number, now);
                }
                out.push((node, Frame::Batch(Parcel { number, previous, map, confirmed, parts })));
            }
        }
    }

    /// Packs one shard's changes from this pass into the outgoing batch. They go to the shard's replicas, and
    /// to any node that is receiving a copy.
    fn pack(&mut self, shard: usize, parcels: &mut BTreeMap<NodeId, Vec<Update>>) {
        let forgets = self.has(Bug::ForgetExpiry);
        let members = self.map.shards[shard].members.iter().copied().filter(|node| *node != self.id);
        let members: Vec<NodeId> = members.collect();
        let Holding { data: Some(data), lead: Some(lead), .. } = &mut self.shards[shard] else { return };
        let part = |what| Update { shard: u16::try_from(shard).unwrap_or(u16::MAX), since: lead.since, what };
        lead.last = self.number + 1;
        let mut parts = Vec::new();
        if let Some((base, tail)) = lead.takeover.take() {
            parts.push(part(Action::Takeover { base, tail }));
        }
        let mut effects = mem::take(&mut lead.effects);
        if forgets {
            effects.retain(|effect| !matches!(effect, Mutation::Key(Effect::Expired(_))));
        }
        if !effects.is_empty() {
            if let Some(joining) = &mut lead.joining
                && joining.is_mid_copy()
            {
                joining.backlog += total_cost(&effects);
            }
            data.seq += 1;
            parts.push(part(Action::Record { seq: data.seq, effects }));
        }
        for node in members {
            parcels.entry(node).or_default().extend(parts.iter().cloned());
        }
        if let Some(joining) = &lead.joining
            && joining.pieces > 0
        {
            parcels.entry(joining.node).or_default().extend(parts);
        }
    }

    /// Records that a peer has acknowledged all batches up to `number`.
    pub(super) fn acked(&mut self, from: NodeId, number: u64) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.acked = peer.acked.max(number.min(peer.sent));
        let acked = peer.acked;
        while peer.unacked.pop_front_if(|(batch, _)| *batch <= acked).is_some() {}
        self.confirmed = self.acked_by(self.awaited.iter().copied());
    }
}
