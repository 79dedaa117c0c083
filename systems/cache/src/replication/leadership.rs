//! Adopts a new map, and decides which shards this process leads, keeps or drops (rules D5, D6, D8 in
//! `replication`).

use std::mem;
use std::sync::Arc;

use raft::NodeId;

use super::{Data, Fault, Holding, Lead, Node, Peer};
use crate::bug::Bug;
use crate::map::{Map, Shard};
use crate::store::Limit;

impl Node {
    /// Adopts a map, if it is newer. Versions may be skipped, so this also detects that the process lost a
    /// shard's leadership and regained it in between.
    ///
    /// The current pass must be flushed first, because its changes were made under the old map.
    ///
    /// # Errors
    /// Fails if the map contradicts this process's state. The process must then restart.
    pub fn learn(&mut self, map: &Arc<Map>) -> Result<(), Fault> {
        assert!(self.touched.is_empty(), "the pass is flushed");
        if map.version <= self.map.version {
            return Ok(());
        }
        let was_registered = self.is_registered();
        let was = mem::replace(&mut self.map, Arc::clone(map));
        if map.is_unsharded() && !was.is_unsharded() {
            // Dropping the other shards loses no data, because a cluster can only become unsharded before its
            // shards are assigned.
            self.shards.truncate(1);
            self.empty.make_unsharded();
        }
        if !self.is_registered() {
            if map.forgotten.contains(&self.id) {
                // This node was removed from the map, so drop its state. Don't return an error, because its
                // vote may still be needed to remove it from the Raft cluster.
                self.peers.clear();
                self.joining.clear();
                for holding in &mut self.shards {
                    *holding = Holding { ended: self.number, ..Holding::default() };
                }
                self.confirm();
                return Ok(());
            }
            return if was_registered { Err(Fault::Replaced(self.id)) } else { Ok(()) };
        }
        self.peers.retain(|node, _| map.nodes.contains_key(node));
        for (node, known) in map.nodes.iter().filter(|(node, _)| **node != self.id) {
            if self.peers.get(node).is_none_or(|peer| peer.incarnation != known.incarnation) {
                self.peers.insert(*node, Peer::new(known.incarnation));
            }
        }
        for (shard, known) in map.shards.iter().enumerate() {
            self.learn_shard(shard, known, &was.shards[shard])?;
        }
        for shard in &was.async_mode.unreported {
            if let Some(lead) = &mut self.shards[*shard].lead {
                lead.is_unreported = map.async_mode.unreported.contains(shard);
            }
        }
        self.forget_answered();
        self.confirm();
        Ok(())
    }

    /// Discards the current pass's changes to a slot's shard, if `newer` shows that this process has lost
    /// its copy of the shard in a failover. Returns true if so. The caller must [`learn`](Node::learn) that
    /// map, or a later one, in the next pass.
    ///
    /// This lets a server stop a script halfway. Sending the script's changes wouldn't be safe, because the
    /// new primary would apply them if they arrived before the map did (rule D5 in `replication`).
    pub fn abandon(&mut self, slot: u16, newer: &Map) -> bool {
        let shard = self.shard_of_slot(slot);
        let Some(lead) = &mut self.shards[shard].lead else { return false };
        if newer.version <= self.map.version || newer.shards[shard].members.contains(&self.id) {
            return false;
        }
        lead.effects.clear();
        lead.is_abandoned = true;
        // In async mode, the discarded writes must not be acknowledged early.
        self.distrust();
        true
    }

    fn learn_shard(&mut self, shard: usize, known: &Shard, was: &Shard) -> Result<(), Fault> {
        let is_member = known.members.contains(&self.id);
        let is_primary = is_member && known.primary == Some(self.id);
        let led_since = self.shards[shard].lead.as_ref().map(|lead| lead.since);
        if let Some(since) = led_since {
            if is_primary && (since == known.since || self.has(Bug::SkipTakeover)) {
                self.continue_as_primary(shard, known, was);
                return Ok(());
            }
            self.joining.remove(&shard);
            let was_ended = mem::replace(&mut self.shards[shard].ended, self.number);
            self.shards[shard].lead = None;
            if self.map.async_mode.window.is_some() {
                let others = was.members.iter().copied().filter(|node| *node != self.id);
                let kept = self.acked_by(others);
                let holding = &mut self.shards[shard];
                if holding.ended_with < was_ended {
                    holding.unsure = was_ended;
                }
                holding.ended_with = kept;
            }
        }
        self.keep_or_drop(shard, known, is_member)?;
        if is_primary {
            self.become_primary(shard, known);
        }
        Ok(())
    }

    /// Updates a shard that this process still leads in the same primary term. The members may have changed.
    fn continue_as_primary(&mut self, shard: usize, known: &Shard, was: &Shard) {
        let Some(lead) = &mut self.shards[shard].lead else { return };
        lead.since = known.since;
        let is_decided = known.epoch != was.epoch;
        if is_decided {
            (lead.proposed, lead.handover) = (None, None);
        }
        let Some(joining) = &mut lead.joining else { return };
        let has_ended = self.map.incarnation(joining.node) != Some(joining.incarnation);
        let is_void = known.members.contains(&joining.node) || has_ended;
        let has_failed = is_decided && joining.is_proposed;
        if has_failed && !is_void && self.bugs.has(Bug::ReuseCopy) {
            (joining.is_proposed, joining.is_required) = (false, false);
        } else if is_void || has_failed {
            // Stop adding the node: it has become a member, its process has exited, or the proposal failed.
            // Drop the proposal even if the epoch is unchanged, because the map would never add an exited
            // process (rule D9 in `replication`).
            (lead.joining, lead.proposed) = (None, None);
            self.joining.remove(&shard);
        }
    }

    /// Drops a shard's data, unless this node is a member of the shard or is receiving a copy from its
    /// current primary (rule D8 in `replication`). Fails if this node is a member but lacks the data.
    fn keep_or_drop(&mut self, shard: usize, known: &Shard, is_member: bool) -> Result<(), Fault> {
        let drops = self.has(Bug::DropCopy);
        let data = &mut self.shards[shard].data;
        let copy = data.as_ref().and_then(|data| data.copy.clone());
        if !is_member {
            if copy.is_none_or(|copy| copy.since != known.since) {
                *data = None;
            }
            return Ok(());
        }
        if let Some(copy) = copy {
            if drops && copy.since != known.since {
                *data = None;
            } else if !copy.is_whole {
                return Err(Fault::NoData(shard));
            } else if let Some(data) = data {
                data.copy = None;
            }
        }
        if data.is_none() {
            let registered = self.map.nodes.get(&self.id).map(|known| known.since);
            if registered.is_none_or(|registered| known.generation < registered) {
                return Err(Fault::NoData(shard));
            }
            // The shard started out empty after this process registered, so there is nothing to copy.
            *data = Some(Data { store: self.empty.clone(), ..Data::default() });
        }
        Ok(())
    }

    /// Makes this process a shard's primary. Applies the unconfirmed records from the old primary, and queues
    /// them to be sent to the other members (rule D5 in `replication`).
    fn become_primary(&mut self, shard: usize, known: &Shard) {
        let sends = !self.has(Bug::KeepTail);
        let splits = self.has(Bug::SplitTransaction);
        let limit = Limit { bytes: usize::MAX, ..self.limit() };
        let holding = &mut self.shards[shard];
        if let Some(data) = &mut holding.data {
            // Clear any memory limit that is left over from an earlier primary term.
            data.store.set_limit(limit);
        }
        let Some(data) = &mut holding.data else { return };
        if let Some((_, record)) = data.tail.back_mut().filter(|(_, record)| splits && record.len() > 1) {
            record.truncate(1);
        }
        let base = data.seq;
        let tail = data.tail.iter().map(|(_, record)| record.clone()).filter(|_| sends).collect();
        while data.apply_next() {}
        data.tail_term = known.since;
        holding.lead = Some(Lead {
            since: known.since,
            effects: Vec::new(),
            takeover: Some((base, tail)),
            last: 0,
            joining: None,
            handover: None,
            proposed: None,
            is_stalled: false,
            is_unreported: self.map.async_mode.unreported.contains(&shard),
            is_abandoned: false,
        });
        self.touched.insert(shard);
    }

    /// Returns a shard's members, according to this process's latest map.
    pub fn members(&self, shard: usize) -> impl Iterator<Item = NodeId> {
        self.map.shards[shard].members.iter().copied()
    }
}
