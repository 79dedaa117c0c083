//! Handles messages from peers. Records are buffered until the primary confirms that all members have them
//! (rules D1, D2, D5 in `replication`).

use std::collections::VecDeque;

use raft::{Index, NodeId};

use super::{Action, Copying, Data, Fault, Frame, Missing, Node, Parcel, Update};
use crate::bug::Bug;
use crate::map::Incarnation;
use crate::mutation::total_cost;

/// The number of confirmed records per shard that a replica applies on each incoming batch, regardless of
/// their cost. A batch adds at most one record per shard, so a backlog shrinks even while writes continue.
const MIN_RECORDS_PER_BATCH: usize = 2;

/// The [cost](crate::mutation::Mutation::cost) budget for the records that a replica applies on each batch,
/// beyond `MIN_RECORDS_PER_BATCH`. A long copy builds up a large backlog of writes, and applying it in one
/// step would make this node look unresponsive.
pub(super) const MAX_BACKLOG_PER_BATCH: usize = 256 << 10;

/// The reason why a message was rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MessageError {
    /// A batch is missing, so the stream has to be restarted.
    #[error(transparent)]
    Missing(#[from] Missing),
    /// This process's state is inconsistent, so the process has to restart.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl Node {
    /// True if a message must wait until this process has a newer map (rule D1 in `replication`). Later
    /// messages on its stream must wait too.
    pub fn must_hold(&self, message: &Frame) -> bool {
        message.map() > self.map.version && !self.has(Bug::IgnoreMapVersion)
    }

    /// Returns the last batch received from the given peer, for the handshake of a new stream.
    pub fn taken_from(&self, node: NodeId, incarnation: Incarnation) -> u64 {
        self.peers.get(&node).filter(|peer| peer.incarnation == incarnation).map_or(0, |peer| peer.taken)
    }

    /// Processes a message from a peer. Call this only if [`must_hold`](Node::must_hold) is false for the
    /// message.
    ///
    /// # Errors
    /// The stream has a gap, or this process cannot continue.
    pub fn receive_frame(
        &mut self,
        from: NodeId,
        incarnation: Incarnation,
        message: Frame,
    ) -> Result<(), MessageError> {
        // Ignore messages unless both the sender and this process are currently registered.
        if !self.is_registered() || self.map.incarnation(from) != Some(incarnation) {
            return Ok(());
        }
        match message {
            Frame::Ack { number, .. } => {
                self.acked(from, number);
                Ok(())
            }
            Frame::Batch(batch) => self.take(from, batch),
        }
    }

    fn take(&mut self, from: NodeId, batch: Parcel) -> Result<(), MessageError> {
        let Some(peer) = self.peers.get_mut(&from) else { return Ok(()) };
        peer.is_owed = true;
        if batch.number <= peer.taken {
            return Ok(());
        }
        if batch.previous != peer.taken {
            return Err(Missing { from, previous: batch.previous }.into());
        }
        peer.taken = batch.number;
        for part in batch.parts {
            self.take_part(from, batch.number, part)?;
        }
        self.apply_confirmed(from, batch.confirmed);
        Ok(())
    }

    /// True if the map shows that `from` has been the shard's primary since log index `since`.
    fn follows(&self, shard: usize, from: NodeId, since: Index) -> bool {
        let known = &self.map.shards[shard];
        known.primary == Some(from) && (known.since == since || self.has(Bug::IgnoreSince))
    }

    fn take_part(&mut self, from: NodeId, batch: u64, part: Update) -> Result<(), Fault> {
        if part.is_stop_notice() {
            if let Some(peer) = self.peers.get_mut(&from) {
                peer.is_stopping = true;
            }
            return Ok(());
        }
        let Update { shard, since, what } = part;
        if let Action::Shrink(share) = what {
            self.on_memory_request(from, share);
            return Ok(());
        }
        if let Action::Publish { channel, message } = what {
            self.incoming_messages.push((channel, message));
            return Ok(());
        }
        let shard = usize::from(shard);
        if shard >= self.shards.len() || !self.follows(shard, from, since) {
            return Ok(());
        }
        let holding = &mut self.shards[shard];
        if let Action::Copy { piece: 0, seq, .. } = what {
            let copy = Some(Copying { since, pieces: 0, is_whole: false });
            let store = self.empty.clone();
            holding.data = Some(Data { store, seq, tail: VecDeque::new(), tail_term: since, copy });
        }
        let Some(data) = &mut holding.data else { return Ok(()) };
        let gap = |has, next| Fault::Gap { shard, from, has, next };
        match what {
            // These actions aren't tied to a shard, and were handled above.
            Action::Shrink(_) | Action::Publish { .. } => {}
            Action::Record { seq, effects } => {
                let has = data.seq + data.tail.len() as u64;
                if seq != has + 1 {
                    return Err(gap(has, seq));
                }
                data.tail.push_back((batch, effects));
                data.tail_term = since;
            }
            Action::Takeover { base, tail } => {
                while data.seq < base && data.apply_next() {}
                let known = data.seq.checked_sub(base).and_then(|known| usize::try_from(known).ok());
                let known = known.filter(|known| *known <= tail.len()).ok_or(gap(data.seq, base))?;
                data.tail = tail.into_iter().skip(known).map(|record| (batch, record)).collect();
                data.tail_term = since;
            }
            Action::Copy { piece, content, last, .. } => {
                let copy = data.copy.as_mut().filter(|copy| copy.pieces == piece && !copy.is_whole);
                let Some(copy) = copy else { return Err(gap(data.seq, u64::from(piece))) };
                copy.pieces = piece + 1;
                copy.is_whole = last;
                data.store.apply_mutations(&content);
            }
        }
        Ok(())
    }

    /// Applies the records that were confirmed by the primary that sent them (rule D2 in `replication`).
    fn apply_confirmed(&mut self, from: NodeId, confirmed: u64) {
        let mut budget = MAX_BACKLOG_PER_BATCH;
        for (shard, holding) in self.shards.iter_mut().enumerate() {
            let Some(data) = &mut holding.data else { continue };
            let known = &self.map.shards[shard];
            let is_sender = known.primary == Some(from)
                && (known.since == data.tail_term || self.bugs.has(Bug::ApplyByAnother));
            // Records wait until the copy is complete: its remaining pieces must not overwrite newer changes.
            let is_incomplete = data.copy.as_ref().is_some_and(|copy| !copy.is_whole);
            if data.tail.is_empty() || !is_sender || is_incomplete && !self.bugs.has(Bug::ApplyDuringCopy) {
                continue;
            }
            data.apply_through(confirmed, &mut budget);
        }
    }
}

impl Data {
    /// Applies records from batches up to `confirmed`, and charges `budget` for them. Leaving a confirmed
    /// record in the tail is safe, because that is the same state as if the confirmation had been delayed.
    fn apply_through(&mut self, confirmed: u64, budget: &mut usize) {
        let mut applied = 0;
        while let Some((batch, record)) = self.tail.front()
            && *batch <= confirmed
        {
            if applied >= MIN_RECORDS_PER_BATCH {
                if *budget == 0 {
                    return;
                }
                *budget = budget.saturating_sub(total_cost(record));
            }
            self.apply_next();
            applied += 1;
        }
    }

    /// Applies the oldest record of the tail. Returns whether there was one.
    pub(super) fn apply_next(&mut self) -> bool {
        let Some((_, record)) = self.tail.pop_front() else { return false };
        self.store.apply_mutations(&record);
        self.seq += 1;
        true
    }
}
