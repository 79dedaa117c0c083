//! Log entries, and the client requests that become entries.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::ids::{EntryId, Index, RequestId, Wall};
use crate::membership::{Change, Membership};

/// A command for the state machine. Raft treats it as opaque bytes.
pub type Command = Bytes;

/// The metadata that deduplicates retried requests (dissertation §6.3). It is stored in the entry, so that
/// all nodes agree on whether the command has already been executed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Request {
    /// The request's ID.
    pub id: RequestId,
    /// The lowest sequence number whose reply the client may still need. The session's cached replies with
    /// lower numbers can be discarded.
    pub floor: u64,
}

/// A client request that asks for a log entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Proposal {
    /// The session and number of the request.
    pub request: Request,
    /// The requested operation.
    pub wanted: Wanted,
}

/// An operation that a client can request. The leader converts it to a [`Payload`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Wanted {
    /// Open the session of this request, so that its later requests are executed at most once.
    Session,
    /// Execute this command.
    Command(Command),
    /// Apply these membership changes in one step. The leader computes the resulting membership.
    Change(Vec<Change>),
}

impl Wanted {
    /// The approximate size in bytes, fixed fields included.
    pub(crate) fn weight(&self) -> usize {
        FIXED
            + match self {
                Wanted::Session => 0,
                Wanted::Command(command) => command.len(),
                Wanted::Change(changes) => changes.len() * FIXED,
            }
    }
}

/// The approximate overhead in bytes of an entry's fixed-size fields, such as its ID and timestamp.
const FIXED: usize = 64;

/// The content of a log entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Payload {
    /// An empty entry, which each new leader appends. Once it is committed, the leader knows the commit index
    /// (§5.4.2, §8).
    Noop,
    /// Opens the session of its request, so that later requests of the session are executed at most once.
    OpenSession,
    /// A command for the state machine.
    Command(Command),
    /// The new membership. A node uses it as soon as the entry is in its log, committed or not (§6).
    Membership(Arc<Membership>),
}

impl Payload {
    /// The approximate size in bytes, fixed fields included.
    pub(crate) fn weight(&self) -> usize {
        FIXED
            + match self {
                Payload::Noop | Payload::OpenSession => 0,
                Payload::Command(command) => command.len(),
                Payload::Membership(membership) => {
                    membership.contexts().values().map(|context| FIXED + context.len()).sum()
                }
            }
    }
}

/// A log entry, the same on every node that has it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Entry {
    /// The entry's term and index.
    pub id: EntryId,
    /// The leader's wall-clock time when it created the entry; never less than the stamp of the entry before.
    pub stamp: Wall,
    /// The client request that created the entry, or `None` if the leader created it, as for a `Noop`.
    pub request: Option<Request>,
    /// The entry's content.
    pub payload: Payload,
}

impl Entry {
    /// The approximate size in bytes, on the wire and on disk. Queues and batches are limited by it.
    pub fn weight(&self) -> usize {
        self.payload.weight()
    }

    /// Returns the new membership, if this is a membership entry.
    pub fn membership(&self) -> Option<&Arc<Membership>> {
        match &self.payload {
            Payload::Membership(membership) => Some(membership),
            _ => None,
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.id)
    }
}

/// A run of consecutive log entries, as sent by a leader and written by a follower.
///
/// `Suffix::new` guarantees that indexes are consecutive from `after`, that terms and stamps never decrease,
/// and that no term is below that of `after`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Suffix {
    after: EntryId,
    entries: Vec<Entry>,
}

impl Suffix {
    /// Creates a suffix, or returns `None` if the entries violate the type's guarantees.
    pub fn new(after: EntryId, entries: Vec<Entry>) -> Option<Suffix> {
        let mut last = after;
        let mut stamp = Wall(0);
        for entry in &entries {
            let continues = entry.id.index == last.index.next() && entry.id.term >= last.term;
            if !continues || entry.stamp < stamp {
                return None;
            }
            last = entry.id;
            stamp = entry.stamp;
        }
        Some(Suffix { after, entries })
    }

    /// The entry that precedes the first one.
    pub fn after(&self) -> EntryId {
        self.after
    }

    /// Returns the suffix's entries in log order.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The ID of the last entry; `after` if there are none.
    pub(crate) fn last(&self) -> EntryId {
        self.entries.last().map_or(self.after, |entry| entry.id)
    }

    /// The index of the first entry.
    pub(crate) fn first_index(&self) -> Index {
        self.after.index.next()
    }

    /// Appends `more`, replacing any entries after `more.after`. Returns `None` if `more` doesn't connect to
    /// this suffix.
    #[must_use]
    pub(crate) fn followed_by(self, more: Suffix) -> Option<Suffix> {
        let mut entries = self.entries;
        let kept = entries.partition_point(|entry| entry.id.index <= more.after.index);
        entries.truncate(kept);
        if entries.last().map_or(self.after, |entry| entry.id) != more.after {
            return None;
        }
        entries.extend(more.entries);
        Suffix::new(self.after, entries)
    }

    /// Drops the entries up to and including `index`, and returns the rest.
    #[must_use]
    pub(crate) fn behind(mut self, index: Index) -> Suffix {
        let count = self.entries.partition_point(|entry| entry.id.index <= index);
        if let Some(last) = self.entries.drain(..count).next_back() {
            self.after = last.id;
        }
        self
    }

    /// Consumes the suffix and returns its entries.
    pub fn into_entries(self) -> Vec<Entry> {
        self.entries
    }
}
