//! Translates watch ops into store calls. The keys of a group share a prefix, and each group is watched with
//! a different kind of key range. A change is an unconditional transaction.

use bytes::Bytes;
use checker::watch::{Change, Event, Op, Received, Ret};
use history::{Key, Outcome};

use super::{KEYS, Watches};
use crate::store::request::{object, part, parts, text};
use crate::store::{
    Answer, InvalidResponse, KeyValue, Keys, NextStep, Put, Reply, Request, Revision, Step, StoreOps, Txn,
    Watch,
};

/// The kind of key range that a watch uses. Each range covers exactly one group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Prefix,
    /// From the first key of the group up to the first key of the group with this name.
    UpTo(&'static str),
    /// A single key, for a group that has only one.
    OneKey,
    /// An unbounded range that starts at the group's first key.
    Open,
}

/// A group of keys, and how it is watched.
pub(super) struct Group {
    pub(super) name: &'static str,
    pub(super) shape: Shape,
    /// Whether the group's watchers request progress notifications, instead of receiving them periodically.
    requests_progress: bool,
}

/// The groups, in key order.
pub(super) const GROUPS: [Group; 4] = [
    Group { name: "w0", shape: Shape::Prefix, requests_progress: true },
    Group { name: "w1", shape: Shape::UpTo("w2"), requests_progress: true },
    Group { name: "w2", shape: Shape::OneKey, requests_progress: false },
    Group { name: "w3", shape: Shape::Open, requests_progress: false },
];

impl Watches {
    /// Builds the watch request for the group `name`. An unknown group is watched by prefix.
    fn watch(self, name: &str, from: Option<Revision>) -> Watch {
        let group = GROUPS.iter().find(|group| group.name == name);
        let first = part(name, KEYS[0]);
        let keys = match group.map_or(Shape::Prefix, |group| group.shape) {
            Shape::Prefix => parts(name),
            Shape::UpTo(next) => Keys::Between(first, part(next, KEYS[0])),
            Shape::OneKey => Keys::One(first),
            Shape::Open => Keys::Between(first, Bytes::from_static(&[0])),
        };
        let requests_progress = self.requests_progress && group.is_none_or(|group| group.requests_progress);
        Watch { keys, from, requests_progress }
    }
}

fn number(Revision(revision): Revision) -> Result<u64, InvalidResponse> {
    revision.try_into().map_err(|_| InvalidResponse(format!("revision {revision}")))
}

impl StoreOps for Watches {
    type Open = ();

    fn begin(&self, op: &Op, key: Option<&Key>) -> (Request, ()) {
        let group = object(key);
        let revision = |number: u64| Revision(number.cast_signed());
        let request = match op {
            Op::Change(Change { put, value, delete }) => {
                let put = Step::Put(Put { key: part(group, put), value: text(value) });
                let steps = [put].into_iter().chain(delete.iter().map(|key| Step::Delete(part(group, key))));
                Request::Txn(Txn { conditions: Vec::new(), steps: steps.collect() })
            }
            Op::Watch(from) => Request::Watch(self.watch(group, from.map(revision))),
            Op::Compact(at) => Request::Compact(revision(*at)),
        };
        (request, ())
    }

    fn advance(
        &self,
        op: &Op,
        key: Option<&Key>,
        (): (),
        reply: Reply,
    ) -> Result<NextStep<Self>, InvalidResponse> {
        let event = |kv: &KeyValue| {
            let part = kv.part(object(key)).map_err(|_| {
                InvalidResponse(format!("an event for `{}`, which is not watched", kv.key.escape_ascii()))
            })?;
            Ok(Event(number(kv.modified)?, part, (kv.version > 0).then(|| kv.number()).transpose()?))
        };
        let ret = match (op, reply.answer) {
            (Op::Change(_), Answer::Txn(txn)) => Ret::Changed {
                revision: number(reply.revision)?,
                deleted: txn.answers.contains(&Answer::Deleted(1)),
            },
            (Op::Watch(_), Answer::Events(got)) => Ret::Received(Received {
                from: number(got.from)?,
                events: got.events.iter().map(event).collect::<Result<_, _>>()?,
                progress: got.progress.map(number).transpose()?,
            }),
            (Op::Watch(_), Answer::Compacted) => Ret::Compacted { compacted: number(reply.revision)? },
            (Op::Compact(_), Answer::Done | Answer::Compacted) => Ret::Done,
            (_, other) => return Err(InvalidResponse(format!("an unexpected response: {other:?}"))),
        };
        Ok(NextStep::Over(Outcome::Ok(ret)))
    }
}
