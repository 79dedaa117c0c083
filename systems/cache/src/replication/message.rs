//! The messages between the processes of a cluster.
//!
//! Each process has one ordered stream to each other process. It carries the batches of the sender, and its
//! acknowledgements of the batches that it received from the other process.

use bytes::Bytes;
use raft::{Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::DecodeError;
use crate::map::Incarnation;
use crate::mutation::Mutation;

/// The handshake with which the stream from one process to another begins.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// The name of the cluster.
    pub cluster: String,
    /// The sender of the stream.
    pub from: (NodeId, Incarnation),
    /// The process for which the stream is meant.
    pub to: (NodeId, Incarnation),
    /// The version of the sender's map.
    pub map: Index,
    /// The last batch that the sender has received from the other process. This counts as an acknowledgement.
    pub taken: u64,
}

/// A message after the handshake.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Frame {
    /// The updates from one pass of the sender's event loop.
    Batch(Parcel),
    /// An acknowledgment of all batches up to and including `number`.
    Ack {
        /// The number of the last batch received.
        number: u64,
        /// The version of the map that the acknowledging process has.
        map: Index,
    },
}

/// A batch: the updates for one receiver from one pass of the sender's event loop.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Parcel {
    /// The batch number, assigned by the sender.
    pub number: u64,
    /// The number of the previous batch sent to this receiver.
    pub(crate) previous: u64,
    /// The version of the sender's map.
    pub map: Index,
    /// The highest batch that all of the sender's replicas have acknowledged. The receiver may apply its
    /// buffered records up to that batch.
    pub confirmed: u64,
    /// The changes, shard by shard.
    pub parts: Vec<Update>,
}

/// A primary's update for one shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Update {
    /// The index of the shard to update.
    pub shard: u16,
    /// The index of the Raft log entry that made the sender the shard's primary.
    pub since: Index,
    /// The update's payload.
    pub what: Action,
}

/// The payload of an update.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Action {
    /// The changes that the primary made to the shard in one event loop pass.
    Record {
        /// The record's sequence number. A shard's records are numbered consecutively.
        seq: u64,
        /// The changes that the commands made.
        effects: Vec<Mutation>,
    },
    /// The sender became the primary (rule D5 in `replication`).
    Takeover {
        /// The last record that the sender had applied before the takeover.
        base: u64,
        /// The records after `base`, which the sender had received from the old primary but not yet applied.
        tail: Vec<Vec<Mutation>>,
    },
    /// One piece of a shard copy, which is sent to add the receiver as a member (rule D4 in `replication`).
    Copy {
        /// The last record that the copy contains.
        seq: u64,
        /// The number of this piece: 0, 1, …
        piece: u32,
        /// Keys and values.
        content: Vec<Mutation>,
        /// True for the last piece of the copy.
        last: bool,
    },
    /// An eviction request. All shards that the sender holds must shrink by this many parts per million to
    /// fit in its memory. A value of 0 withdraws the previous request.
    Shrink(u32),
    /// A pub/sub message for the receiver's subscribers. It isn't tied to a shard, and requires cluster
    /// feature level 2.
    Publish {
        /// The channel on which the message was published.
        channel: Bytes,
        /// The published payload.
        message: Bytes,
    },
}

impl Hello {
    /// Encodes the handshake with a four-byte length prefix.
    pub fn frame(&self) -> Vec<u8> {
        frame(self)
    }

    /// Decodes a handshake from the bytes after its length prefix.
    ///
    /// # Errors
    /// The bytes are not exactly one handshake.
    pub fn decode(bytes: &[u8]) -> Result<Hello, DecodeError> {
        Ok(postcard::from_bytes_exact(bytes)?)
    }
}

impl Frame {
    /// The version of the sender's map. The message takes effect only when the receiver's map is at least as
    /// new (rule D1 in `replication`).
    pub(crate) fn map(&self) -> Index {
        match self {
            Frame::Batch(batch) => batch.map,
            Frame::Ack { map, .. } => *map,
        }
    }

    /// Encodes the message with a four-byte length prefix.
    pub fn encode(&self) -> Vec<u8> {
        frame(self)
    }

    /// Decodes a message from the bytes after its length prefix.
    ///
    /// # Errors
    /// The bytes are not exactly one message.
    pub fn decode(bytes: &[u8]) -> Result<Frame, DecodeError> {
        Ok(postcard::from_bytes_exact(bytes)?)
    }
}

pub(crate) fn frame(value: &impl Serialize) -> Vec<u8> {
    // Reserve space for the length up front, because inserting it later would move a potentially large
    // message.
    let mut bytes = postcard::to_vec(&([0_u8; 4], value)).expect("all messages can be serialized");
    let length = u32::try_from(bytes.len() - 4).expect("a message is smaller than 4 GiB");
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    bytes
}
