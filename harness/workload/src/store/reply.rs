//! The replies of a store, and checks that they fit the request.
//!
//! All requests are well formed, so a store that answers a put with a range, or returns data that no client
//! wrote, is wrong.

use std::str::FromStr;

use bytes::Bytes;

use super::InvalidResponse;
use super::request::Revision;

/// The reply to a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The store's revision after the call.
    pub revision: Revision,
    /// The result.
    pub answer: Answer,
}

/// The result of a call: one kind for each kind of request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// Of a range: the keys that exist, in order.
    Range(Vec<KeyValue>),
    /// Of a put.
    Put,
    /// Of a transaction.
    Txn(TxnAnswer),
    /// Of a deletion: how many keys it has found.
    Deleted(i64),
    /// Of a grant, a renewal, a revocation or a compaction.
    Done,
    /// Of any request that names a lease which does not exist. It has changed nothing.
    NoLease,
    /// Of a watch.
    Events(Events),
    /// Of a watch or a compaction at a revision that is compacted. For a watch, the reply has the oldest that is not.
    Compacted,
}

/// What a watch has received.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Events {
    /// The revision at which it began.
    pub from: Revision,
    /// The keys after each change. A deleted one has version 0.
    pub events: Vec<KeyValue>,
    /// The revision of a progress note behind them.
    pub progress: Option<Revision>,
}

impl Events {
    /// The revision at which the watch goes on.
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

/// A key that exists.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
    /// The revision of its last change.
    pub modified: Revision,
    /// How often it was put since it was created.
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
            other => Err(other.is_no("transaction")),
        }
    }
}

impl Answer {
    pub(crate) fn put(&self) -> Result<(), InvalidResponse> {
        match self {
            Answer::Put => Ok(()),
            other => Err(other.is_no("put")),
        }
    }

    pub(crate) fn range(self) -> Result<Vec<KeyValue>, InvalidResponse> {
        match self {
            Answer::Range(found) => Ok(found),
            other => Err(other.is_no("range")),
        }
    }

    fn is_no(&self, asked: &str) -> InvalidResponse {
        InvalidResponse(format!("expected a {asked}, but got {self:?}"))
    }
}

/// The key that was asked for, if it exists.
pub(crate) fn only(found: Vec<KeyValue>, key: &str) -> Result<Option<KeyValue>, InvalidResponse> {
    match found.iter().find(|kv| kv.key != key.as_bytes()) {
        Some(other) => Err(InvalidResponse(format!("asked for `{key}`, got `{}`", other.key.escape_ascii()))),
        None if found.len() > 1 => Err(InvalidResponse(format!("`{key}` appears {} times", found.len()))),
        None => Ok(found.into_iter().next()),
    }
}

impl KeyValue {
    /// The part of the object that this key stands for.
    pub(crate) fn part<N: FromStr>(&self, object: &str) -> Result<N, InvalidResponse> {
        let part = self.key.strip_prefix(object.as_bytes()).and_then(|rest| rest.strip_prefix(b"/"));
        let part = part.and_then(parsed);
        part.ok_or_else(|| {
            InvalidResponse(format!("a key that no client wrote: `{}`", self.key.escape_ascii()))
        })
    }

    /// The number in its value.
    pub(crate) fn number<N: FromStr>(&self) -> Result<N, InvalidResponse> {
        parsed(&self.value).ok_or_else(|| self.unwritten())
    }

    /// The numbers in its value: at least one, separated by single spaces.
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
