//! The state machine that committed entries are applied to.

use std::sync::Arc;

use bytes::Bytes;

use crate::entry::{Command, Entry};
use crate::membership::Membership;

/// An immutable part of a state machine's data, stored in its own file so that snapshots only have to refer
/// to it. Attachments are numbered from 1.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Attachment {
    /// The attachment's length in bytes.
    pub length: u64,
    /// The SHA-256 hash of the attachment's content.
    pub hash: [u8; 32],
}

/// The content of an attachment, in chunks. No chunk is empty.
pub type Content = Box<dyn Iterator<Item = Bytes> + Send>;

/// A deterministic state machine. Applying the same entries in the same order must produce the same state and
/// replies on every node. Use an entry's timestamp instead of reading a clock.
pub trait StateMachine {
    /// A read-only query.
    type Query;
    /// The reply to an entry or a query. Replies to entries are kept in the session table, for retried
    /// requests.
    type Reply: Clone;
    /// A frozen copy of the state, read in chunks while the machine continues. Chunks have a bounded size,
    /// and none is empty.
    type Frozen: Iterator<Item = Bytes> + Send + 'static;

    /// Checks that this build can execute a committed command. If it can't, a newer build wrote the command,
    /// and the node stops.
    ///
    /// # Errors
    /// The command has a version, a kind or a field that this build does not know.
    fn check(&self, _command: &Command) -> Result<(), Unreadable> {
        Ok(())
    }

    /// Returns the highest command level that this build supports. A state machine's original commands have
    /// level 0. A release that adds a command or changes its behavior assigns it the next level.
    fn level(&self) -> u32 {
        0
    }

    /// Returns the [level](StateMachine::level) that every member must support before this command may be
    /// appended.
    fn level_of(&self, command: &Command) -> u32 {
        if self.check(command).is_ok() { 0 } else { u32::MAX }
    }

    /// Applies a committed command. `entry` provides its ID and timestamp. An invalid command must produce
    /// the same error reply on every node, because it is already in the log.
    fn apply(&mut self, entry: &Entry, command: &Command) -> Self::Reply;

    /// Applies a committed membership change, and returns the reply for the client that requested it.
    fn membership(&mut self, entry: &Entry, membership: &Membership) -> Self::Reply;

    /// Answers a query from the current state.
    fn query(&self, query: &Self::Query) -> Self::Reply;

    /// A frozen copy of the current state, for a snapshot. The node does nothing else during this call, so it
    /// must be cheap.
    fn freeze(&self) -> Self::Frozen;

    /// Replaces the state with a snapshot, given as the chunks that `freeze` produced.
    ///
    /// # Errors
    /// The chunks are not a valid state. The machine must not be used after that.
    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable>;

    /// The stored attachments, in order. A snapshot taken now refers to them.
    fn attachments(&self) -> Arc<[Attachment]> {
        Arc::default()
    }

    /// The content of the next attachment to store, if any.
    fn unstored(&self) -> Option<Content> {
        None
    }

    /// Reports that the next attachment is durable, so its content can be dropped from memory. This happens
    /// at different times on different nodes, so replies must not depend on it.
    fn stored(&mut self, _attachment: Attachment) {}

    /// Appends an encoded reply to `out`. Snapshots need this, because they include the replies cached for
    /// retries.
    fn encode_reply(reply: &Self::Reply, out: &mut Vec<u8>);

    /// Decodes a reply from the front of `from`.
    ///
    /// # Errors
    /// The bytes are not a valid reply.
    fn decode_reply(from: &mut Bytes) -> Result<Self::Reply, Unreadable>;
}

/// An error for data that is intact but can't be decoded, because a different build wrote it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(pub String);
