//! Collects keyspace events, and forwards pub/sub messages between nodes.
//!
//! A keyspace event reveals a write to clients, just as a reply does. Each event therefore comes with a
//! [`Wait`], and must not be published until that condition holds (rule D3 in `replication`).
//!
//! Pub/sub messages travel in the batches of the replication streams, which deliver them in order and at most
//! once. Replicas don't store them.

use std::mem;

use bytes::Bytes;
use raft::{Index, NodeId};

use super::{Action, Node, Update, Wait};
use crate::events::{Classes, Event};

impl Node {
    /// Selects the classes of keyspace events to record. The events accumulate until the caller calls
    /// [`take_events`](Node::take_events).
    pub fn record_events(&mut self, classes: Classes) {
        self.event_classes = classes;
    }

    /// Returns the keyspace events since the previous call, each with the condition that must hold before it
    /// is published.
    pub fn take_events(&mut self) -> Vec<(Event, Wait)> {
        mem::take(&mut self.events)
    }

    /// Moves the keyspace events that a shard's store has recorded into `self.events`, where they wait for
    /// the current batch to be replicated.
    pub(super) fn collect_events(&mut self, shard: usize) {
        let Some(data) = &mut self.shards[shard].data else { return };
        let batch = self.number + 1;
        self.events
            .extend(data.store.take_events().into_iter().map(|event| (event, Wait::new(batch, shard, true))));
    }

    /// Sends a pub/sub message to another node at the end of this pass. The message is dropped unless the map
    /// [allows it](crate::map::Map::has_collections), because an older node couldn't decode the batch.
    pub fn publish(&mut self, to: NodeId, channel: Bytes, message: Bytes) {
        if self.map.has_collections() {
            let what = Action::Publish { channel, message };
            self.outgoing_messages.push((to, Update { shard: 0, since: Index::default(), what }));
        }
    }

    /// Returns the channels and messages that other nodes have published since the previous call.
    pub fn take_published(&mut self) -> Vec<(Bytes, Bytes)> {
        mem::take(&mut self.incoming_messages)
    }
}
