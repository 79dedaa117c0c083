//! In-memory primary-backup replication for each shard. A failover never undoes a result that a client has
//! seen.
//!
//! A shard's primary executes commands immediately, and sends their effects to the other members. **It holds
//! back every reply, even for a read, until all of the shard's members have acknowledged the corresponding
//! batch.** Everything that a client has seen is therefore on every node that could become the next primary.
//!
//! The same rule stops a deposed primary from replying, without relying on clocks. A new primary is always
//! one of the nodes whose acknowledgment the old primary needs before it can reply (rules D3 and D4 below).
//! The new primary's acknowledgments carry the version of the [map](crate::map) that records the failover,
//! and the old primary must read that map before it processes them (D1). The old primary therefore learns
//! that it was replaced before it can send another reply.
//!
//! A *batch* is everything that a process sends to its peers in one pass of its event loop. A *record* holds
//! the changes that one pass made to one shard. A *primary term* is an uninterrupted period in which one
//! process is a shard's primary. It is identified by the index of the Raft log entry that started it
//! (`since`), and is unrelated to Raft's terms.
//!
//! The code refers to these rules by name:
//!
//! * **D1** A message is only processed once the receiver's map is at least as new as the sender's. Until
//!   then, the receiver queues it, and keeps queued messages in order.
//! * **D2** A replica buffers incoming records in a *tail*. It applies them once the primary that sent them
//!   confirms that all members have the batch. A confirmation from a different primary doesn't count, because
//!   each process numbers its batches independently.
//! * **D3** Before it replies, a primary waits for acknowledgments from all current members, and from any
//!   node that is being added (see D4). Writes need at least `min_in_sync` members.
//! * **D4** A new node receives a full copy of the shard, in pieces. Once the last piece is sent, replies
//!   wait for the new node too. When the new node and the existing members have acknowledged the batch that
//!   contains that piece, the primary proposes the new node as a member.
//! * **D5** A new primary applies its tail, and sends it to the members before anything else.
//! * **D6** A primary has been replaced if the map shows a different primary, *or a later primary term on the
//!   same node*. A later term means that another node was the primary in between.
//! * **D7** During a planned handover to a new primary, the shard is paused until the map shows whether the
//!   handover succeeded.
//! * **D8** A node keeps a shard's data while it is a member, or while it is receiving a copy from the
//!   current primary.
//! * **D9** A primary keeps retrying a proposed map change until the shard's epoch changes.
//!
//! [Async mode](early) relaxes these guarantees. A primary may reply before the members have acknowledged a
//! batch, so a failover may lose the latest writes.
//!
//! A [`Node`] uses no clocks, sockets or threads. The server passes it commands, messages and maps, calls
//! [`flush_frames`](Node::flush_frames) at the end of each pass, and calls [`progress`](Node::progress) to
//! find out which replies it can send. [`policy`](super::policy) decides when to copy a shard, remove a
//! member or hand a shard over to another primary. Safety doesn't depend on those decisions.

mod copy;
mod early;
mod expiry;
mod leadership;
mod memory;
pub(crate) mod message;
mod primary;
mod publications;
mod replica;
mod router;
mod stopping;
mod window;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::{Bugs, Index, NodeId};

pub use early::AwaitedBatches;
pub use message::{Action, Frame, Hello, Parcel, Update};
pub use primary::{CommandOutcome, Progress, Wait};
pub use replica::MessageError;
pub use router::AdmissionError;
pub use window::transfer_allowance;

use crate::bug::Bug;
use crate::effect::Changes;
use crate::events::{Classes, Event};
use crate::map::{Change, Incarnation, Map};
use crate::mutation::Mutation;
use crate::slots::slot;
use crate::store::{Snapshot, Store};

/// The replication state of one process, including the shards that it holds as a primary or a replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Node {
    id: NodeId,
    incarnation: Incarnation,
    bugs: Bugs,
    /// The target size of each piece of a shard copy, in bytes.
    piece: usize,
    /// An empty store that is cloned for each new shard.
    empty: Store,
    map: Arc<Map>,
    shards: Vec<Holding>,
    /// The other processes, by node.
    peers: BTreeMap<NodeId, Peer>,
    /// The number of this process's latest batch.
    number: u64,
    /// The highest batch that every peer in `awaited` has acknowledged.
    confirmed: u64,
    /// The peers that must acknowledge batches before this process can reply, across all shards that it
    /// leads.
    awaited: BTreeSet<NodeId>,
    /// The shards that have data to send at the end of the current event loop pass.
    touched: BTreeSet<usize>,
    /// The total size of the keys and values changed in the current pass, in bytes.
    changed: usize,
    /// The shards to which this process is adding a node.
    joining: BTreeSet<usize>,
    /// The keys that have changed since the last call to `take_changes`, or `None` if tracking is off.
    changes: Option<Changes>,
    /// The classes of keyspace events that are recorded.
    event_classes: Classes,
    /// The keyspace events since the last call to `take_events`, each with the condition that must hold
    /// before it is published.
    events: Vec<(Event, Wait)>,
    /// The pub/sub messages to send at the end of the current pass, with their receivers.
    outgoing_messages: Vec<(NodeId, Update)>,
    /// The channels and pub/sub messages that have arrived since the last call to `take_published`.
    incoming_messages: Vec<(Bytes, Bytes)>,
    memory: memory::Memory,
    expiry: expiry::Expiry,
    /// True once this process is shutting down.
    is_stopping: bool,
    /// In async mode, the batch that the peers must acknowledge before this process can start replying
    /// without waiting for them.
    trusted: u64,
    /// In async mode, the writes that were acknowledged to clients before they were fully replicated.
    answered: early::AcknowledgedWrites,
}

/// This process's state for one shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Holding {
    data: Option<Data>,
    lead: Option<Lead>,
    /// The last batch of this process's previous term as the shard's primary. Any reply that is still waiting
    /// for an acknowledgment of that batch, or of an earlier batch, is dropped.
    ended: u64,
    /// In async mode, the last batch that all members had acknowledged when this process last stopped being
    /// the shard's primary.
    ended_with: u64,
    /// In async mode, the last batch of an older primary term whose writes may have been lost, because that
    /// term ended before all members had acknowledged the batch. The most recently ended term is tracked by
    /// `ended` and `ended_with` instead.
    unsure: u64,
}

/// The content of a shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Data {
    store: Store,
    /// The sequence number of the last applied record.
    seq: u64,
    /// The records that have been received but not yet confirmed, each with its batch number (D2).
    tail: VecDeque<(u64, Vec<Mutation>)>,
    /// The primary term in which the records in `tail` were sent, identified by the log index at which their
    /// sender became the primary.
    tail_term: Index,
    /// The progress of an incoming copy. It is kept until this process becomes a member.
    copy: Option<Copying>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Copying {
    /// The log index at which the copy's sender became the shard's primary.
    since: Index,
    /// The number of pieces received so far.
    pieces: u32,
    is_whole: bool,
}

/// The state that only a shard's primary has.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Lead {
    since: Index,
    /// The changes made in the current pass.
    effects: Vec<Mutation>,
    /// The records that were still unconfirmed when this process became the primary, as
    /// `(sequence number before the first record, records)`. They must be sent to the members before anything
    /// else (D5).
    takeover: Option<(u64, Vec<Vec<Mutation>>)>,
    /// The last batch that involved this shard.
    last: u64,
    joining: Option<Joining>,
    /// The next primary during a planned handover. The shard is paused until the handover ends (D7).
    handover: Option<NodeId>,
    /// The map change that this primary has proposed. It is kept for retries until its outcome is known (D9).
    proposed: Option<Change>,
    /// True if new commands are rejected because their replies would wait for an unresponsive node.
    is_stalled: bool,
    /// In async mode, true while a new primary waits for the map to record how much data it inherited (rule
    /// E2 in `early.rs`). The shard is paused during that wait.
    is_unreported: bool,
    /// True if the local copy has changes that were [discarded](Node::abandon) instead of replicated. The
    /// shard is paused until this process drops that copy.
    is_abandoned: bool,
}

/// A node that is being added to a shard (D4).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Joining {
    node: NodeId,
    incarnation: Incarnation,
    /// The data that remains to be copied, or `None` before the first piece is sent.
    rest: Option<Box<Snapshot>>,
    /// The sequence number of the last record that the copy contains.
    seq: u64,
    pieces: u32,
    /// The latest batch that was sent for this copy.
    sent: u64,
    /// The total size of the pieces so far.
    bytes: usize,
    /// The total [cost](Mutation::cost) of the pieces so far.
    cost: usize,
    /// The [cost](Mutation::cost) of the records that the receiver has buffered during the copy and may not
    /// have applied yet.
    backlog: usize,
    /// True once the last piece has been sent.
    is_whole: bool,
    is_proposed: bool,
    /// True if the primary needs this node's acknowledgment before replying, once the copy is complete. Only
    /// the deliberate bug `ReuseCopy` sets this field to false.
    is_required: bool,
}

/// The state of replication to and from another process.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Peer {
    incarnation: Incarnation,
    /// The last batch sent to the peer.
    sent: u64,
    /// The last batch that the peer has acknowledged.
    acked: u64,
    /// The last batch received from the peer.
    taken: u64,
    /// True if this process owes the peer an acknowledgment.
    is_owed: bool,
    /// The peer's current eviction request, as a fraction of each shard's data. The unit is parts per
    /// million. A peer asks for evictions when it exceeds its memory limit.
    share: u32,
    /// This node's estimate of how far its own memory usage must fall, before the peer is back under the
    /// peer's memory limit. The value is the target usage in bytes, or `None` if the peer isn't asking for
    /// memory.
    ceiling: Option<usize>,
    /// The last eviction request sent to the peer, as a fraction of each shard's data. The unit is parts per
    /// million.
    sent_share: u32,
    /// In async mode, the batches that the peer hasn't acknowledged, with their send times.
    unacked: VecDeque<(u64, Duration)>,
    window: window::Window,
    /// True if the peer has announced its shutdown.
    is_stopping: bool,
    /// The batch in which this process announced its own shutdown to the peer.
    stop_notice: Option<u64>,
}

/// A fatal error: this process's state contradicts the map or the messages that it received. The process must
/// discard its data by restarting, after which it receives fresh copies.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Fault {
    /// The map lists this process as a member of a shard for which it has no data.
    #[error("this process is a member of shard {0}, but has no copy of it")]
    NoData(usize),
    /// Records or pieces of a copy are missing.
    #[error("shard {shard} is at record {has}, but {from} continues at {next}")]
    Gap {
        /// The index of the shard with missing data.
        shard: usize,
        /// The primary that sent the data.
        from: NodeId,
        /// The last record that this process has.
        has: u64,
        /// The record number at which the sender's data resumes, or the piece number for a copy.
        next: u64,
    },
    /// Another process has registered as the same node.
    #[error("another process is running as {0}")]
    Replaced(NodeId),
}

/// A batch is missing from a peer's replication stream, so the stream must be restarted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("batch {previous} of {from} is missing")]
pub struct Missing {
    /// The sender of the stream.
    pub(crate) from: NodeId,
    /// The number of the missing batch.
    pub(crate) previous: u64,
}

impl Node {
    /// Creates the state of a process that has just started and hasn't received a map yet.
    pub fn new(id: NodeId, incarnation: Incarnation, shards: usize, bugs: Bugs) -> Node {
        Node {
            id,
            incarnation,
            bugs,
            piece: 1 << 20,
            empty: Store::default(),
            map: Arc::new(Map::new(shards)),
            shards: vec![Holding::default(); shards],
            peers: BTreeMap::new(),
            number: 0,
            confirmed: u64::MAX,
            awaited: BTreeSet::new(),
            touched: BTreeSet::new(),
            changed: 0,
            joining: BTreeSet::new(),
            changes: None,
            event_classes: Classes::default(),
            events: Vec::new(),
            outgoing_messages: Vec::new(),
            incoming_messages: Vec::new(),
            memory: memory::Memory::default(),
            expiry: expiry::Expiry::default(),
            is_stopping: false,
            trusted: 0,
            answered: early::AcknowledgedWrites::new(),
        }
    }

    /// Sets the target size of each piece of a shard copy, in bytes. Keys are added to a piece until it
    /// reaches this size.
    #[must_use]
    pub fn with_pieces_of(self, piece: usize) -> Node {
        Node { piece, ..self }
    }

    /// Sets the empty store that is cloned for each new shard.
    #[must_use]
    pub fn with_stores_like(self, empty: Store) -> Node {
        Node { empty, ..self }
    }

    /// The node on which this process runs.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The incarnation that identifies this process.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The newest map that this process has read.
    pub fn map(&self) -> &Arc<Map> {
        &self.map
    }

    /// True if the map lists this process. A process doesn't take part in replication until it is listed.
    pub fn is_registered(&self) -> bool {
        self.map.incarnation(self.id) == Some(self.incarnation)
    }

    /// True if this process is the shard's primary.
    pub fn leads(&self, shard: usize) -> bool {
        self.shards[shard].lead.is_some()
    }

    /// The shard to which a key belongs.
    pub fn shard_of(&self, key: &[u8]) -> usize {
        if self.map.is_unsharded() { 0 } else { self.shard_of_slot(slot(key)) }
    }

    /// Returns this process's copy of a shard, if it has one. The copy may be incomplete or have unconfirmed
    /// changes.
    pub fn store(&self, shard: usize) -> Option<&Store> {
        self.shards[shard].data.as_ref().map(|data| &data.store)
    }

    /// If this process is the shard's primary, returns the index of the Raft log entry that made it the
    /// primary.
    pub fn term(&self, shard: usize) -> Option<Index> {
        self.shards[shard].lead.as_ref().map(|lead| lead.since)
    }

    /// Returns the number of the last record that this process has received for a shard, including unapplied
    /// records.
    pub fn held(&self, shard: usize) -> Option<u64> {
        self.shards[shard].data.as_ref().map(|data| data.seq + data.tail.len() as u64)
    }

    /// Returns the number of a shard's last applied record and a digest of its contents, or `None` if this
    /// process doesn't hold the shard.
    pub fn digest(&self, shard: usize) -> Option<(u64, u64)> {
        self.shards[shard].data.as_ref().map(|data| (data.seq, data.store.digest()))
    }

    /// Returns each peer's ID, the last batch sent to the peer, and the last batch that the peer has
    /// acknowledged.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, u64, u64)> {
        self.peers.iter().map(|(node, peer)| (*node, peer.sent, peer.acked))
    }

    /// Returns the number of keys in the shards that this process leads.
    pub fn keys(&self) -> usize {
        let led = self.shards.iter().filter(|holding| holding.lead.is_some());
        led.filter_map(|holding| holding.data.as_ref()).map(|data| data.store.len()).sum()
    }

    /// Returns the number of keys in this process's copy of a shard.
    pub(crate) fn keys_in(&self, shard: usize) -> usize {
        self.shards[shard].data.as_ref().map_or(0, |data| data.store.len())
    }

    /// Returns the lowest replica count among the shards that this process leads, not counting the primary.
    pub fn replicas(&self) -> usize {
        let led = (0..self.shards.len()).filter(|shard| self.leads(*shard));
        led.map(|shard| self.map.shards[shard].members.len().saturating_sub(1)).min().unwrap_or(0)
    }

    /// Returns the size in bytes of the keys and values changed in the current event loop pass. These changes
    /// are sent as one message, so a server should end the pass when the size gets large.
    ///
    /// While an unsharded cluster's data is being copied to a new member, the size also includes an estimate
    /// of the copy-on-write overhead.
    pub fn changed(&self) -> usize {
        self.changed + self.copy_on_write_bytes()
    }

    /// Returns the locally stored value of a key in database 0, even if the key has expired and is waiting to
    /// be removed.
    pub fn value(&self, key: &[u8]) -> Option<&[u8]> {
        self.shards[self.shard_of(key)].data.as_ref()?.store.value(key)
    }

    /// Turns change tracking on or off. While it is on, changed keys are collected for
    /// [`take_changes`](Node::take_changes).
    pub fn watch(&mut self, is_on: bool) {
        if is_on != self.changes.is_some() {
            self.changes = is_on.then(Changes::default);
        }
    }

    /// Returns the keys that have changed since the previous call.
    pub fn take_changes(&mut self) -> Changes {
        self.changes.as_mut().map_or_default(std::mem::take)
    }

    /// True if this process needs acknowledgments from `peer` before it can reply.
    pub fn waits_for(&self, peer: NodeId) -> bool {
        self.awaited.contains(&peer)
    }

    /// True if this process is adding a node to a shard, or has paused a shard for a change of primary.
    pub(crate) fn is_changing(&self) -> bool {
        let is_paused = |holding: &Holding| holding.lead.as_ref().is_some_and(Lead::is_paused);
        !self.joining.is_empty() || self.shards.iter().any(is_paused)
    }

    pub(crate) fn has(&self, bug: Bug) -> bool {
        self.bugs.has(bug)
    }

    /// Returns the nodes that must acknowledge a batch before the primary can reply for this shard: the other
    /// members, and a new node that has been sent a complete copy (D3, D4).
    fn required(&self, shard: usize) -> impl Iterator<Item = NodeId> {
        let joining = self.shards[shard].lead.as_ref().and_then(|lead| lead.joining.as_ref());
        let joining = joining.filter(|joining| {
            let early = self.has(Bug::RequireAfterProposal) && !joining.is_proposed;
            let forgotten = self.has(Bug::ForgetProposed) && joining.is_proposed;
            joining.is_whole && joining.is_required && !early && !forgotten
        });
        let members = self.map.shards[shard].members.iter().copied();
        members.filter(|node| *node != self.id).chain(joining.map(|joining| joining.node))
    }

    /// Returns the highest batch that `peer` has acknowledged.
    pub(crate) fn acked_by_peer(&self, peer: NodeId) -> u64 {
        self.acked_by([peer].into_iter())
    }

    /// Returns the highest batch that all of these nodes have acknowledged.
    fn acked_by(&self, nodes: impl Iterator<Item = NodeId>) -> u64 {
        nodes.map(|node| self.peers.get(&node).map_or(0, |peer| peer.acked)).min().unwrap_or(u64::MAX)
    }

    /// Recomputes `awaited` and `confirmed` after a membership change.
    fn confirm(&mut self) {
        let led = (0..self.shards.len()).filter(|shard| self.shards[*shard].lead.is_some());
        self.awaited = led.flat_map(|shard| self.required(shard)).collect();
        self.confirmed = self.acked_by(self.awaited.iter().copied());
    }
}

impl Peer {
    fn new(incarnation: Incarnation) -> Peer {
        Peer {
            incarnation,
            sent: 0,
            acked: 0,
            taken: 0,
            is_owed: false,
            share: 0,
            ceiling: None,
            sent_share: 0,
            unacked: VecDeque::new(),
            window: window::Window::default(),
            is_stopping: false,
            stop_notice: None,
        }
    }
}

impl Lead {
    /// True if commands must wait until the map changes.
    fn is_paused(&self) -> bool {
        self.handover.is_some() || self.is_unreported || self.is_abandoned
    }
}

#[cfg(test)]
mod tests;
