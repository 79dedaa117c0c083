//! Adds a member to a shard, by sending it a full copy (rule D4 in `replication`).
//!
//! The primary takes a [snapshot](crate::store::Snapshot) and sends it in pieces, as fast as the receiver's
//! [window](super::window) allows. The shard keeps serving, and the receiver buffers the new records until
//! the copy is complete. The receiver then works off that backlog, a little with each batch. The primary
//! proposes the receiver as a member only after that, because a new primary has to apply its whole backlog
//! before it can respond to anyone.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::NodeId;

use super::replica::MAX_BACKLOG_PER_BATCH;
use super::window::{Window, transfer_allowance};
use super::{Action, Data, Holding, Joining, Node, Update};
use crate::bug::Bug;
use crate::map::{Change, Incarnation};

/// The maximum total [cost](crate::mutation::Mutation::cost) of the shard copy pieces that peers haven't
/// acknowledged yet. It bounds the memory that copies use in the replication streams.
pub(super) const MAX_IN_FLIGHT: usize = 16 << 20;
/// The maximum total cost of the shard copy pieces in one batch. Batches must stay small, because neither the
/// sender nor the receiver serves clients while it processes a batch.
const MAX_PER_BATCH: usize = 1 << 20;
/// The limit on how far writes can outpace a shard copy. If the [cost](crate::mutation::Mutation::cost) of
/// the writes exceeds the cost of the copied data by more than this, further writes wait. This bounds the
/// writes that the receiver has to buffer.
const MAX_WRITES_AHEAD: usize = 32 << 20;
/// The memory that one write may duplicate while a snapshot exists, which is one chunk of the store.
const COPY_ON_WRITE_BYTES: usize = 32 << 10;

impl Node {
    /// Starts copying a shard to a non-member (rule D4 in `replication`). The snapshot is taken at the end of
    /// the pass that sends the first piece.
    pub fn copy_to(&mut self, shard: usize, node: NodeId) {
        let Some(incarnation) = self.map.incarnation(node) else { return };
        let is_member = self.map.shards[shard].members.contains(&node);
        if let Some(lead) = &mut self.shards[shard].lead
            && lead.joining.is_none()
            && lead.handover.is_none()
            && !is_member
        {
            lead.joining = Some(Joining::new(node, incarnation));
            self.joining.insert(shard);
        }
    }

    /// Returns the node that is being added to a shard, and a flag that is true once the node has been
    /// proposed as a member.
    pub fn joining(&self, shard: usize) -> Option<(NodeId, bool)> {
        let joining = self.shards[shard].lead.as_ref()?.joining.as_ref()?;
        Some((joining.node, joining.is_proposed))
    }

    /// True if a copy of the shard needs several pieces, and some of them have yet to be sent.
    pub(crate) fn is_mid_copy(&self, shard: usize) -> bool {
        let joining = self.shards[shard].lead.as_ref().and_then(|lead| lead.joining.as_ref());
        joining.is_some_and(Joining::is_mid_copy)
    }

    /// Estimates the memory that this event loop pass has duplicated by copy-on-write, while an unsharded
    /// cluster's data is being copied to a new member.
    ///
    /// The estimate lets the server end the pass early. A long pass of random writes could otherwise
    /// duplicate the whole store, and stall the node long enough to cause a failover.
    pub(super) fn copy_on_write_bytes(&self) -> usize {
        if !self.map.is_unsharded() || !self.is_mid_copy(0) {
            return 0;
        }
        self.shards[0].lead.as_ref().map_or(0, |lead| lead.effects.len() * COPY_ON_WRITE_BYTES)
    }

    /// Cancels a shard's copy, unless its receiver has already been proposed as a member.
    pub fn give_up_copy(&mut self, shard: usize) {
        if let Some(lead) = &mut self.shards[shard].lead
            && lead.joining.as_ref().is_some_and(|joining| !joining.is_proposed)
        {
            lead.joining = None;
            self.joining.remove(&shard);
            self.confirm();
        }
    }

    /// Proposes to add the copy's receiver as a member, and to remove the members in `without`. All resulting
    /// members must first have acknowledged the copy's last batch (rule D4 in `replication`). Returns true if
    /// this call made the proposal.
    pub fn propose_joining(&mut self, shard: usize, without: &[NodeId]) -> bool {
        let known = &self.map.shards[shard];
        let Some(joining) = self.shards[shard].lead.as_ref().and_then(|lead| lead.joining.as_ref()) else {
            return false;
        };
        let mut members = known.members.clone();
        members.insert(joining.node);
        members.retain(|node| *node == self.id || !without.contains(node));
        let others = members.iter().copied().filter(|node| *node != self.id);
        let has_all = if self.has(Bug::ProposeEarly) {
            joining.sent > 0
        } else {
            joining.is_sent() && self.acked_by(others) >= joining.sent
        };
        let is_kept = members.contains(&joining.node);
        if joining.is_proposed || !has_all || !is_kept || members.len() < self.map.min_in_sync {
            return false;
        }
        let added = Some((joining.node, joining.incarnation));
        let change = Change { shard, epoch: known.epoch, primary: self.id, members, added };
        if let Some(lead) = &mut self.shards[shard].lead
            && let Some(joining) = &mut lead.joining
        {
            (joining.is_proposed, joining.is_required) = (true, true);
            lead.proposed = Some(change);
        }
        self.confirm();
        true
    }

    /// Returns the bytes that have been sent for the copies that are in progress.
    pub(crate) fn copied_bytes(&self) -> usize {
        self.copies().map(|(_, joining)| joining.bytes).sum()
    }

    /// Returns the extra time that a peer gets to acknowledge a copy, based on the largest piece in flight.
    pub(crate) fn copy_allowance(&self, peer: NodeId) -> Duration {
        transfer_allowance(self.peers.get(&peer).map_or(0, |peer| peer.window.largest_piece()))
    }

    /// Iterates over the copies that are in progress, each with its shard.
    fn copies(&self) -> impl Iterator<Item = (usize, &Joining)> {
        self.joining
            .iter()
            .filter_map(|shard| Some((*shard, self.shards[*shard].lead.as_ref()?.joining.as_ref()?)))
    }

    /// Adds the next pieces of the shard copies to the outgoing batch, as far as each peer's flow control
    /// window allows.
    pub(super) fn pack_copies(&mut self, now: Duration, parcels: &mut BTreeMap<NodeId, Vec<Update>>) {
        let mut in_flight = 0;
        for peer in self.peers.values_mut() {
            peer.window.on_acked(peer.acked, now);
            in_flight += peer.window.in_flight();
            // Reset the window once all copies are done, because the link may be slower when the next copy
            // starts.
            if self.joining.is_empty() && peer.window.in_flight() == 0 {
                peer.window = Window::default();
            }
        }

        // Start with the copy that has waited longest, so that a large shard doesn't hold up the other
        // copies.
        let unsent = self.copies().filter(|(_, joining)| !joining.is_sent());
        let mut turns: Vec<(u64, usize)> = unsent.map(|(shard, joining)| (joining.sent, shard)).collect();
        turns.sort_unstable();
        let mut budget = MAX_IN_FLIGHT.saturating_sub(in_flight).min(MAX_PER_BATCH);
        let mut drained = Vec::new();
        for (_, shard) in turns {
            let cost = self.pack_copy(shard, budget, &mut drained, now, parcels);
            budget = budget.saturating_sub(cost);
        }
    }

    /// Advances the copy of one shard, and returns the cost that this adds to the batch.
    ///
    /// After the last piece, each batch makes the receiver apply a fixed amount of its buffered writes,
    /// across all shards. `drained` lists the receivers for which this batch has already been counted, so
    /// that it isn't counted twice.
    fn pack_copy(
        &mut self,
        shard: usize,
        budget: usize,
        drained: &mut Vec<NodeId>,
        now: Duration,
        parcels: &mut BTreeMap<NodeId, Vec<Update>>,
    ) -> usize {
        let Holding { data: Some(data), lead: Some(lead), .. } = &mut self.shards[shard] else { return 0 };
        let Some(joining) = &mut lead.joining else { return 0 };
        let Some(peer) = self.peers.get_mut(&joining.node) else { return 0 };
        let room = peer.window.room().min(budget);
        // Send nothing more until the first piece is acknowledged. The receiver may first have to discard an
        // old copy or wait for a newer map.
        let is_starting = joining.pieces == 1 && peer.acked < joining.sent;
        if room == 0 || is_starting || joining.is_whole && drained.contains(&joining.node) {
            return 0;
        }

        let parcel = parcels.entry(joining.node).or_default();
        let cost = if joining.is_whole {
            // All pieces have been sent. Send a batch anyway, because even an empty batch makes the receiver
            // apply some of its buffered writes.
            drained.push(joining.node);
            MAX_BACKLOG_PER_BATCH
        } else {
            let (what, cost) = joining.next_piece(data, self.piece, room);
            let shard = u16::try_from(shard).expect("there are fewer shards than slots");
            parcel.push(Update { shard, since: lead.since, what });
            cost
        };
        let batch = self.number + 1;
        peer.window.on_sent(batch, cost, now);
        joining.sent = batch;
        lead.last = batch;

        // Send this batch to the existing members too, because they must acknowledge it before the receiver
        // can be proposed as a member (rule D4 in `replication`).
        for member in self.map.shards[shard].members.iter().filter(|member| **member != self.id) {
            parcels.entry(*member).or_default();
        }
        if joining.is_whole {
            joining.backlog = joining.backlog.saturating_sub(MAX_BACKLOG_PER_BATCH);
            self.confirm();
        }
        cost
    }
}

impl Joining {
    fn new(node: NodeId, incarnation: Incarnation) -> Joining {
        Joining {
            node,
            incarnation,
            rest: None,
            seq: 0,
            pieces: 0,
            sent: 0,
            bytes: 0,
            cost: 0,
            backlog: 0,
            is_whole: false,
            is_proposed: false,
            is_required: true,
        }
    }

    /// True if the first piece has been sent, but not the last.
    pub(super) fn is_mid_copy(&self) -> bool {
        self.pieces > 0 && !self.is_whole
    }

    /// True if writes to the shard must wait for the copy to advance. The result only changes at the end of
    /// an event loop pass, so throttling can't interrupt a transaction.
    pub(super) fn throttles_writes(&self) -> bool {
        self.is_mid_copy() && self.backlog > self.cost + MAX_WRITES_AHEAD
    }

    /// True if the receiver has been sent all pieces, and enough further batches to apply the writes that it
    /// buffered during the copy.
    fn is_sent(&self) -> bool {
        self.is_whole && self.backlog == 0
    }

    /// Returns the next piece of the shard copy, and its cost. Mutations are added to the piece until it
    /// reaches `max_size` or `max_cost`.
    fn next_piece(&mut self, data: &mut Data, max_size: usize, max_cost: usize) -> (Action, usize) {
        if self.pieces == 0 {
            self.seq = data.seq;
        }
        let rest = self.rest.get_or_insert_with(|| Box::new(data.store.snapshot()));
        let mut content: Vec<_> = rest.selection().into_iter().collect();
        let mut size = 0;
        let mut cost = 0;
        self.is_whole = loop {
            let Some(mutation) = rest.next() else { break true };
            size += mutation.size();
            cost += mutation.cost();
            content.push(mutation);
            if size >= max_size || cost >= max_cost {
                break false;
            }
        };
        let piece = Action::Copy { seq: self.seq, piece: self.pieces, content, last: self.is_whole };
        self.pieces += 1;
        self.bytes += size;
        self.cost += cost;
        (piece, cost)
    }
}
