//! The state of the cache model: processes, messages in flight, shard maps and client histories.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use cache::Millis;
use cache::map::{Incarnation, Map, Proposal};
use cache::replication::{Frame, Node, Wait};
use raft::NodeId;

use super::CacheViolation;
use super::profile::Budget;
use crate::intern::Handle;
use crate::ops::{Ops, Value};

/// A value that many states share. Its hash is computed once.
#[derive(Debug)]
pub(super) struct Shared<T> {
    value: Arc<T>,
    handle: Handle,
}

impl<T: Hash> Shared<T> {
    pub(super) fn new(value: T) -> Shared<T> {
        let handle = Handle::from_value(&value, 0);
        Shared { value: Arc::new(value), handle }
    }

    pub(super) fn shared(&self) -> Arc<T> {
        Arc::clone(&self.value)
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Shared<T> {
        Shared { value: Arc::clone(&self.value), handle: self.handle }
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> PartialEq for Shared<T> {
    fn eq(&self, other: &Shared<T>) -> bool {
        self.handle == other.handle
    }
}

impl<T> Eq for Shared<T> {}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.handle.0);
    }
}

/// The state of a cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct State {
    /// Every version of the shard map.
    pub(super) maps: Vec<Shared<Map>>,
    pub(super) nodes: [Shared<Process>; 3],
    /// The messages in flight, as one non-empty stream per sender and receiver, sorted by that pair.
    pub(super) streams: Vec<Stream>,
    /// The shard map changes that have been proposed to Raft, and may still commit.
    pub(super) proposals: Vec<Shared<Proposal>>,
    /// The client history of each shard.
    pub(super) ops: [Ops; 2],
    pub(super) budget: Budget,
    /// The incarnation number of the newest process.
    pub(super) incarnations: u64,
    pub(super) failure: Option<Arc<CacheViolation>>,
}

/// A cache process, and the client responses that it can't send yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Process {
    pub(super) node: Node,
    /// The index in [`State::maps`] of the latest shard map that this process has received.
    pub(super) version: usize,
    pub(super) time: Millis,
    pub(super) answers: Vec<HeldResponse>,
}

/// A client response that is held until the replication progress in `wait` has been reached.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct HeldResponse {
    pub(super) shard: usize,
    /// The op's position in the shard's client history, counted from 1.
    pub(super) op: u8,
    pub(super) found: Value,
    pub(super) wait: Wait,
}

/// Messages from one process to another, in order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Stream {
    pub(super) from: (NodeId, Incarnation),
    pub(super) to: (NodeId, Incarnation),
    pub(super) messages: VecDeque<Shared<Frame>>,
}

impl State {
    /// Returns the latest committed shard map.
    pub(super) fn map(&self) -> &Shared<Map> {
        self.maps.last().expect("the initial map always exists")
    }

    pub(super) fn process(&self, node: NodeId) -> &Shared<Process> {
        &self.nodes[usize::from(node.0) - 1]
    }

    /// True if the cluster can tolerate a crash: every process is registered, and every shard has at least
    /// two copies.
    pub(super) fn can_spare(&self) -> bool {
        let map = self.map();
        let runs = |process: &Shared<Process>| {
            map.incarnation(process.node.id()) == Some(process.node.incarnation())
        };
        self.nodes.iter().all(runs) && map.shards.iter().all(|shard| shard.members.len() >= 2)
    }

    /// Puts a message in flight.
    pub(super) fn send(&mut self, from: (NodeId, Incarnation), to: (NodeId, Incarnation), message: Frame) {
        let ends = (from, to);
        let place = self.streams.partition_point(|stream| (stream.from, stream.to) < ends);
        if self.streams.get(place).is_none_or(|stream| (stream.from, stream.to) != ends) {
            self.streams.insert(place, Stream { from, to, messages: VecDeque::new() });
        }
        self.streams[place].messages.push_back(Shared::new(message));
    }

    /// Returns the index of a stream from `from` to `to` whose next message can be delivered. Streams from
    /// older incarnations of the sender come first.
    pub(super) fn stream(&self, from: NodeId, to: NodeId) -> Option<usize> {
        let receiver = &self.process(to).node;
        self.streams.iter().position(|stream| {
            stream.from.0 == from
                && stream.to == (to, receiver.incarnation())
                && stream.messages.front().is_some_and(|message| !receiver.must_hold(message))
        })
    }
}
