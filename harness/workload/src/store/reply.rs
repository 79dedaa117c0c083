//! Store replies, and checks that they match the request.
//!
//! All requests are well formed, so a store has a bug if it responds to a put with a range result, or returns
//! data that no client wrote.

use std::str::FromStr;

use bytes::Bytes;

use super::InvalidResponse;
use super::request::Revision;

/// The reply to a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The store's revision after the call.
    pub revision: Revision,
    /// The result, whose variant depends on the kind of request.
    pub answer: Answer,
}

/// The result of a call: one kind for each kind of request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The keys that a range request found, in order.
    Range(Vec<KeyValue>),
    /// A put succeeded.
    Put,
    /// The result of a transaction.
    Txn(TxnAnswer),
    /// The number of keys that a deletion removed.
    Deleted(i64),
    /// A grant, renewal, revocation or compaction succeeded.
    Done,
    /// The request referred to a lease that does not exist, and had no effect.
    NoLease,
    /// The events that a watch received.
    Events(Events),
    /// The revision of a watch or compaction is already compacted. For a watch, the reply's revision is the
    /// oldest revision that is still available.
    Compacted,
}

/// A batch of events from a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Events {
    /// The revision at which the batch starts.
    pub from: Revision,
    /// The state of the key after each change. A deleted key has version 0.
    pub events: Vec<KeyValue>,
    /// The revision of the progress notification that followed the events, if any.
    pub progress: Option<Revision>,
}

impl Events {
    /// Returns the revision at which the watch resumes.
    pub fn next(&self) -> Revision {
        let last = self.events.last().map(|event| event.modified).max(self.progress);
        last.map_or(self.from, |Revision(last)| Revision(last.saturating_add(1)).max(self.from))
    }
}

/// The result of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxnAnswer {
    /// Whether all conditions held.
    pub succeeded: bool,
    /// The result of each step that was executed.
    pub answers: Vec<Answer>,
}

/// A key-value pair and its metadata, from a read or a watch event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyValue {
    /// The key's full name in the store.
    pub key: Bytes,
    /// The key's value.
    pub value: Bytes,
    /// The revision at which the key was last modified.
    pub modified: Revision,
    /// The number of puts since the key was created.
    pub version: i64,
}

impl Reply {
    /// The revision that a put created.
    pub(crate) fn put(self) -> Result<Revision, InvalidResponse> {
        self.answer.put()?;
        Ok(self.revision)
    }

    /// The keys that a range found.
    pub(crate) fn range(self) -> Result<Vec<KeyValue>, InvalidResponse> {
        self.answer.range()
    }

    /// The result of a transaction.
    pub(crate) fn txn(self) -> Result<TxnAnswer, InvalidResponse> {
        match self.answer {
            Answer::Txn(txn) => Ok(txn),
            other => Err(other.mismatch_error("transaction")),
        }
    }
}

impl Answer {
    pub(crate) fn put(&self) -> Result<(), InvalidResponse> {
        match self {
            Answer::Put => Ok(()),
            other => Err(other.mismatch_error("put")),
        }
    }

    pub(crate) fn range(self) -> Result<Vec<KeyValue>, InvalidResponse> {
        match self {
            Answer::Range(found) => Ok(found),
            other => Err(other.mismatch_error("range")),
        }
    }

    fn mismatch_error(&self, asked: &str) -> InvalidResponse {
        InvalidResponse(format!("expected a {asked}, but got {self:?}"))
    }
}

/// Returns the result of a single-key read. Fails if `found` contains a different key or a duplicate.
pub(crate) fn only(found: Vec<KeyValue>, key: &str) -> Result<Option<KeyValue>, InvalidResponse> {
    match found.iter().find(|kv| kv.key != key.as_bytes()) {
        Some(other) => Err(InvalidResponse(format!("asked for `{key}`, got `{}`", other.key.escape_ascii()))),
        None if found.len() > 1 => Err(InvalidResponse(format!("`{key}` appears {} times", found.len()))),
        None => Ok(found.into_iter().next()),
    }
}

impl KeyValue {
    /// Parses `part` from a key of the form `object/part`.
    pub(crate) fn part<N: FromStr>(&self, object: &str) -> Result<N, InvalidResponse> {
        let part = self.key.strip_prefix(object.as_bytes()).and_then(|rest| rest.strip_prefix(b"/"));
        let part = part.and_then(parsed);
        part.ok_or_else(|| {
            InvalidResponse(format!("a key that no client wrote: `{}`", self.key.escape_ascii()))
        })
    }

    /// Parses the value as a number.
    pub(crate) fn number<N: FromStr>(&self) -> Result<N, InvalidResponse> {
        parsed(&self.value).ok_or_else(|| self.unwritten())
    }

    /// Parses the value as one or more numbers, separated by single spaces.
    pub(crate) fn numbers<N: FromStr>(&self) -> Result<Vec<N>, InvalidResponse> {
        let numbers = self.value.split(|byte| *byte == b' ').map(parsed).collect::<Option<_>>();
        numbers.ok_or_else(|| self.unwritten())
    }

    fn unwritten(&self) -> InvalidResponse {
        InvalidResponse(format!("a value that no client wrote: `{}`", self.value.escape_ascii()))
    }
}

fn parsed<N: FromStr>(text: &[u8]) -> Option<N> {
    str::from_utf8(text).ok()?.parse().ok()
}
