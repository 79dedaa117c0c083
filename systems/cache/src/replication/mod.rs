//! Primary-backup replication of each shard, in memory. A failover never takes back a reply that a client has received.
//!
//! The primary of a shard executes commands at once, and sends their effects to the other members. **Every reply, also
//! to a read, is sent only when all members have acknowledged the batch in which it was computed.** So everything that
//! a client has seen is on every node that can become the next primary.
//!
//! A primary that was replaced and does not know it yet cannot reply. The new primary was a member, or was being added
//! (D4), so the old one waits for its acknowledgement. The new primary has read the newer [map](crate::map), and its
//! acknowledgements from then on take effect at the old primary only when that has read the same map (D1). There the
//! old primary finds that it was replaced. No clock is involved.
//!
//! A *batch* is all that one pass of a process's event loop sends to the others, and a *record* is what one pass
//! changed in one shard. A *primary term* is the time during which one process is the primary of a shard without
//! interruption. It is identified by the log entry with which it began (`since`), and has nothing to do with the terms
//! of Raft.
//!
//! The rules, by the names that the code uses:
//!
//! * **D1** A message takes effect only when the receiver's map is at least as new as the sender's. Until then it
//!   waits, and the messages keep their order.
//! * **D2** A replica keeps received records in a *tail*, and applies them when the primary that sent them says that
//!   they are confirmed. A confirmation by another primary does not count: batch numbers of two primaries cannot be
//!   compared.
//! * **D3** A reply waits for all current members, and for a node that is being added. Writes need at least
//!   `min_in_sync` members.
//! * **D4** A node is added by a full copy. From the last piece of the copy on, replies wait for the node as for a
//!   member. It is proposed as a member when every node of the new set has acknowledged that piece.
//! * **D5** A new primary applies its tail, and sends it to the members before anything else.
//! * **D6** A primary was replaced if the map names another primary, *or a later primary term of the same node*.
//! * **D7** A planned handover pauses the shard until the map shows the outcome.
//! * **D8** A node keeps the data of a shard while it is a member, or while the current primary copies the shard to it.
//! * **D9** A proposal is repeated until the epoch of its shard changes.
//!
//! In [async mode](early), replies may be sent earlier, and a failover may lose the latest writes.
//!
//! A [`Node`] is a pure value: no clock, socket or thread. The server passes it commands, messages and maps, calls
//! [`flush`](Node::flush) at the end of each pass, and asks [`progress`](Node::progress) which replies may be sent.
//! [`policy`](super::policy) decides when to copy, remove or hand over; safety does not depend on these decisions.

mod early;
mod memory;
mod message;
mod office;
mod primary;
mod replica;
mod router;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use raft::{Index, NodeId};

pub use early::Asked;
pub use message::{Batch, Hello, Message, Part, Record, What};
pub use primary::{Outcome, Progress, Wait};
pub use replica::Refused;
pub use router::{Refusal, common_slot};

use crate::bug::{Bug, Bugs};
use crate::effect::{Changes, Effect};
use crate::map::{Change, Incarnation, Map};
use crate::slots::slot;
use crate::store::Store;

/// One process of a cluster: the shards that it holds, and those of which it is the primary.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Node {
    id: NodeId,
    incarnation: Incarnation,
    bugs: Bugs,
    /// The size of a piece of a copy, in bytes.
    piece: usize,
    /// The empty store with which a shard begins.
    empty: Store,
    map: Arc<Map>,
    shards: Vec<Holding>,
    /// The other processes, by node.
    peers: BTreeMap<NodeId, Peer>,
    /// The number of the last batch of this process.
    number: u64,
    /// All peers in `awaited` have acknowledged all batches up to this one.
    confirmed: u64,
    /// The peers whose acknowledgements the replies of this process need, for any shard.
    awaited: BTreeSet<NodeId>,
    /// The shards for which the current pass has something to send.
    touched: BTreeSet<usize>,
    /// How many bytes of keys and values the current pass has changed.
    changed: usize,
    /// The shards to which this process is adding a node.
    joining: BTreeSet<usize>,
    /// The keys that have changed since they were last taken, if this is of interest.
    changes: Option<Changes>,
    memory: memory::Memory,
    /// In async mode, answers leave early only if the others have acknowledged this batch.
    trusted: u64,
    /// The writes that were answered early, in async mode.
    answered: early::Answered,
}

/// The role of this process for one shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Holding {
    data: Option<Data>,
    lead: Option<Lead>,
    /// The last batch of the latest primary term that ended here. Replies that wait for it, or for an earlier one, are
    /// never sent.
    ended: u64,
    /// In async mode: the last batch that all members had when that primary term ended.
    ended_with: u64,
    /// In async mode: up to this batch, an earlier primary term that ended here may have lost something.
    unsure: u64,
}

/// The content of a shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Data {
    store: Store,
    /// The number of the last record that is applied.
    seq: u64,
    /// Received records that are not known to be confirmed, each with the number of its batch (D2).
    tail: VecDeque<(u64, Record)>,
    /// The primary term in which the tail was sent.
    office: Index,
    /// The copy that this process receives, until it is a member.
    copy: Option<Copying>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Copying {
    /// The primary term of the sender.
    since: Index,
    /// How many pieces have arrived.
    pieces: u32,
    is_whole: bool,
}

/// The state that a process has for a shard while it is its primary.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Lead {
    since: Index,
    /// What the current pass has changed.
    effects: Record,
    /// What a new primary has to send first (D5): the last record that it had applied, and its tail.
    takeover: Option<(u64, Vec<Record>)>,
    /// The last batch that concerned this shard.
    last: u64,
    joining: Option<Joining>,
    /// The next primary, during a planned handover. The shard is paused meanwhile (D7).
    handover: Option<NodeId>,
    /// The change of the map that was proposed and is not decided yet (D9).
    proposed: Option<Change>,
    /// Whether new commands are refused, because a node that their replies would wait for has not acknowledged for
    /// long.
    is_stalled: bool,
    /// In async mode: whether the map still has to say what this primary has taken over (E2). The shard is paused until
    /// then.
    is_unreported: bool,
}

/// A node that is being added to a shard (D4).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Joining {
    node: NodeId,
    incarnation: Incarnation,
    /// What is still to be copied; `None` before the first piece.
    rest: Option<VecDeque<Effect>>,
    /// The last record that the copy contains.
    seq: u64,
    pieces: u32,
    /// The batch with the latest piece.
    sent: u64,
    /// The size of that piece, in bytes.
    size: usize,
    /// Whether that was the last piece.
    is_whole: bool,
    is_proposed: bool,
    /// Whether replies wait for it. Only a switched-on bug makes this false.
    is_required: bool,
}

/// Another process.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Peer {
    incarnation: Incarnation,
    /// The last batch that was sent to it.
    sent: u64,
    /// The last batch that it has acknowledged.
    acked: u64,
    /// The last batch that was received from it.
    taken: u64,
    /// Whether an acknowledgement has to be sent to it.
    is_owed: bool,
    /// By which share it asks to shrink what it holds, in millionths, and what it was last asked for.
    share: u32,
    told: u32,
    /// In async mode: the batches that it has not acknowledged, each with the time when it was sent.
    unacked: VecDeque<(u64, Duration)>,
}

/// This process cannot continue: its data does not fit the map or the messages that it received. Its copies are of no
/// use any more; after a restart, the new process gets new ones.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Fault {
    /// The map names this process as a member, and it has no data.
    #[error("this process is a member of shard {0}, but has no copy of it")]
    NoData(usize),
    /// Records or pieces of a copy are missing.
    #[error("shard {shard} is at record {has}, but {from} continues at {next}")]
    Gap {
        /// The shard.
        shard: usize,
        /// The sender.
        from: NodeId,
        /// The last record that this process has.
        has: u64,
        /// The number at which the sender continued.
        next: u64,
    },
    /// Another process has registered as the same node.
    #[error("another process is running as {0}")]
    Replaced(NodeId),
}

/// The stream of a peer has a gap, and has to be restarted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("batch {previous} of {from} is missing")]
pub struct Missing {
    /// The sender of the stream.
    pub from: NodeId,
    /// The batch that should have arrived before.
    pub previous: u64,
}

impl Node {
    /// A process that has just started, and knows no map.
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
            memory: memory::Memory::default(),
            trusted: 0,
            answered: early::Answered::new(),
        }
    }

    /// Sets the size of a piece of a copy, in bytes. A piece ends with the key that brings it to this size.
    #[must_use]
    pub fn with_pieces_of(self, piece: usize) -> Node {
        Node { piece, ..self }
    }

    /// Shards begin with a copy of this empty store.
    #[must_use]
    pub fn with_stores_like(self, empty: Store) -> Node {
        Node { empty, ..self }
    }

    /// The node on which this process runs.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The number of this start of the process.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The newest map that this process has read.
    pub fn map(&self) -> &Arc<Map> {
        &self.map
    }

    /// Whether the map names this process. Before that it takes no part in replication.
    pub fn is_registered(&self) -> bool {
        self.map.incarnation(self.id) == Some(self.incarnation)
    }

    /// Whether this process is the primary of the shard.
    pub fn leads(&self, shard: usize) -> bool {
        self.shards[shard].lead.is_some()
    }

    /// The shard to which a key belongs.
    pub fn shard_of(&self, key: &[u8]) -> usize {
        self.shard_of_slot(slot(key))
    }

    /// The log entry with which the current primary term of this process for a shard began. `None` if it does not lead
    /// the shard.
    pub fn term(&self, shard: usize) -> Option<Index> {
        self.shards[shard].lead.as_ref().map(|lead| lead.since)
    }

    /// The number of the last record of a shard that this process has received, whether it is applied or not.
    pub fn held(&self, shard: usize) -> Option<u64> {
        self.shards[shard].data.as_ref().map(|data| data.seq + data.tail.len() as u64)
    }

    /// The number of the last record that is applied to a shard, and the digest of its content, if this process holds
    /// it.
    pub fn digest(&self, shard: usize) -> Option<(u64, u64)> {
        self.shards[shard].data.as_ref().map(|data| (data.seq, data.store.digest()))
    }

    /// The other nodes, each with the last batch that was sent to it and the last one that it has acknowledged.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, u64, u64)> {
        self.peers.iter().map(|(node, peer)| (*node, peer.sent, peer.acked))
    }

    /// How many keys there are in the shards that this process leads.
    pub fn keys(&self) -> usize {
        let led = self.shards.iter().filter(|holding| holding.lead.is_some());
        led.filter_map(|holding| holding.data.as_ref()).map(|data| data.store.len()).sum()
    }

    /// The smallest number of replicas of any shard that this process leads.
    pub fn replicas(&self) -> usize {
        let led = (0..self.shards.len()).filter(|shard| self.leads(*shard));
        led.map(|shard| self.map.shards[shard].members.len().saturating_sub(1)).min().unwrap_or(0)
    }

    /// How many bytes of keys and values the current pass has changed: they become one message.
    pub fn changed(&self) -> usize {
        self.changed
    }

    /// The value of a key that this process holds, also if the key has expired and is not removed yet.
    pub fn value(&self, key: &[u8]) -> Option<&[u8]> {
        self.shards[self.shard_of(key)].data.as_ref()?.store.value(key)
    }

    /// From now on, the keys that commands change are kept until they are [taken](Node::take_changes), or not any more.
    pub fn watch(&mut self, is_on: bool) {
        if is_on != self.changes.is_some() {
            self.changes = is_on.then(Changes::default);
        }
    }

    /// The keys that have changed since this was last asked.
    pub fn take_changes(&mut self) -> Changes {
        self.changes.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Whether replies of this process wait for acknowledgements of that peer.
    pub fn waits_for(&self, peer: NodeId) -> bool {
        self.awaited.contains(&peer)
    }

    /// Whether a node is being added to a shard, or a shard handed or taken over: then the next step may be possible in any
    /// pass.
    pub fn is_changing(&self) -> bool {
        let is_paused = |holding: &Holding| holding.lead.as_ref().is_some_and(Lead::is_paused);
        !self.joining.is_empty() || self.shards.iter().any(is_paused)
    }

    pub(crate) fn has(&self, bug: Bug) -> bool {
        self.bugs.has(bug)
    }

    /// The nodes for whose acknowledgement the replies of a shard wait: the other members, and a node that is being
    /// added (D3, D4).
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

    /// The last batch up to which all these nodes have acknowledged everything.
    fn acked_by(&self, nodes: impl Iterator<Item = NodeId>) -> u64 {
        nodes.map(|node| self.peers.get(&node).map_or(0, |peer| peer.acked)).min().unwrap_or(u64::MAX)
    }

    /// Computes `awaited` and `confirmed` again, after members have changed.
    fn confirm(&mut self) {
        let led = (0..self.shards.len()).filter(|shard| self.shards[*shard].lead.is_some());
        self.awaited = led.flat_map(|shard| self.required(shard)).collect();
        self.confirmed = self.acked_by(self.awaited.iter().copied());
    }
}

impl Lead {
    /// Whether commands have to wait until the map changes.
    fn is_paused(&self) -> bool {
        self.handover.is_some() || self.is_unreported
    }
}

#[cfg(test)]
mod tests;
