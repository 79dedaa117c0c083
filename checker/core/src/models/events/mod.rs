//! An event store: streams of events with a global order.
//!
//! Clients append events to a stream, with a precondition such as its expected revision. They read a stream
//! forwards from the start or backwards from the end. They can also read `$all`, which contains every event
//! in commit order. Because `$all` orders events across streams, the store must be linearizable as a whole,
//! not only per stream.
//!
//! As JSON, with the name of the stream as the key:
//!
//! - `append` has the value `{"expected":"any","events":[7,8]}`. `expected` can also be `"no-stream"`,
//!   `"exists"` or the last revision. The response locates the last event:
//!   `"result":{"revision":4,"position":19}`. If the precondition fails, the result is the stream's last
//!   revision, as in `{"last":3}`, with `null` if there is none.
//! - `read` has the value `null`, or `{"last":5}` to read the last five events backwards. The response's
//!   `"value"` lists each event as `[position,revision,event]`. In `$all`, the stream name is a fourth
//!   element.
//! - `read` with `{"after":7}` subscribes after that revision, or from the start if `after` is `null`. In
//!   `$all`, `after` is a position, and `"prefix":"k1"` filters by stream name. The response adds
//!   `"result":{"upto":9,"caught-up":true}`, which says how far the subscription got and whether it caught
//!   up.
//! - `delete` has the value `{"event":9,"expected":"any","final":false}`, and hides all of the stream's
//!   events. If `final` is true, the stream can never be written again. The response has
//!   `"result":{"position":23}`, or `{"last":3}` if the precondition fails.
//! - `set-metadata` has the value `{"event":10,"$maxCount":3}`, and also accepts `$maxAge` and `$tb`. It has
//!   the same response as `append`.
//!
//! On a deleted stream, `delete`, `set-metadata` and `append` can also return `"result":{"deleted":true}`.
//!
//! Deletions and metadata changes are events too. A read of `$all` returns them in the stream `$$NAME`,
//! except that a permanent deletion is the last event of the stream itself. When a deleted stream is
//! recreated, the store adds an event to `$$NAME`, which is recorded with ID 0. The event IDs of `delete` and
//! `set-metadata` therefore start at 1.
//!
//! Appends are idempotent: a retry with the same events must get the same response as the first attempt.
//!
//! The positions determine the order, so no search is needed. See `order` for the algorithm, and `deletions`
//! for deleted streams.

mod audit;
mod deletions;
mod facts;
mod order;
mod states;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use history::{Completion, History, Invocation, Key, Operation, Unreadable};
use serde_json::{Value, json};

use crate::interface::{Audit, Budget, Checker};
use crate::models::{bad, fields, ordered};
use crate::verdict::Verdict;

pub(crate) use crate::models::ordered::Clash;

/// The name of the stream that contains the events of all streams, in commit order.
pub const ALL: &str = "$all";

/// An op on a stream.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Appends events if the precondition holds. Only a retry of this append may use the same events.
    Append {
        /// The precondition that the stream must satisfy, such as its expected revision.
        expected: Expected,
        /// The IDs of the events to append.
        events: Arc<[u64]>,
    },
    /// Reads the whole stream forwards, or its latest events backwards.
    Read {
        /// The maximum number of events to read backwards. `None` reads the whole stream forwards.
        last: Option<u64>,
    },
    /// Subscribes to the stream, and stops after a while.
    Follow {
        /// The revision to start after, or the position for `$all`. `None` starts at the beginning.
        after: Option<u64>,
        /// Restricts a subscription to `$all` to streams whose names have this prefix.
        prefix: Option<Arc<str>>,
    },
    /// Deletes the stream.
    Delete {
        /// The ID of the event that records the deletion.
        event: u64,
        /// The precondition that the stream must satisfy, such as its expected revision.
        expected: Expected,
        /// Whether the stream can never be written again.
        is_final: bool,
    },
    /// Replaces the metadata of the stream, which decides what events are visible.
    SetMetadata {
        /// The ID of the event that records the metadata change.
        event: u64,
        /// The stream's new metadata.
        metadata: Metadata,
    },
}

/// The metadata of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Metadata {
    /// `$tb`: only events from this revision on are visible.
    pub truncate_before: Option<u64>,
    /// `$maxCount`: the maximum number of visible events. Older events are hidden.
    pub max_count: Option<u64>,
    /// `$maxAge`: only events younger than this are visible, in seconds.
    pub max_age: Option<u64>,
}

impl Op {
    /// The IDs of the events that this op adds.
    pub(crate) fn events(&self) -> &[u64] {
        match self {
            Op::Append { events, .. } => events,
            Op::Delete { event, .. } | Op::SetMetadata { event, .. } => std::slice::from_ref(event),
            Op::Read { .. } | Op::Follow { .. } => &[],
        }
    }
}

impl Metadata {
    /// Returns the metadata in the event store's JSON format.
    pub fn value(self) -> Value {
        let Metadata { truncate_before, max_count, max_age } = self;
        let all = [("$tb", truncate_before), ("$maxCount", max_count), ("$maxAge", max_age)];
        all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), Value::from(value?)))).collect()
    }

    /// Parses metadata. Returns `None` if a value is not an unsigned integer or a field name is misspelled.
    fn read(value: &Value) -> Option<Metadata> {
        if fields::is_misspelt(value, &["event", "$tb", "$maxCount", "$maxAge"]) {
            return None;
        }
        let number = |name: &str| match &value[name] {
            Value::Null => Some(None),
            value => value.as_u64().map(Some),
        };
        Some(Metadata {
            truncate_before: number("$tb")?,
            max_count: number("$maxCount")?,
            max_age: number("$maxAge")?,
        })
    }
}

/// The precondition of an append or a deletion.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Expected {
    /// No precondition.
    Any,
    /// The stream has no events.
    NoStream,
    /// The stream has events.
    Exists,
    /// The last event of the stream has this revision.
    Exactly(u64),
}

/// The result of an event store op.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The events were appended.
    Appended {
        /// The revision of the last event.
        revision: u64,
        /// The position of the last event.
        position: u64,
    },
    /// The precondition failed, and nothing was appended.
    Refused {
        /// The revision of the stream's last event, if it has any.
        last: Option<u64>,
    },
    /// A `Delete` op succeeded.
    Changed {
        /// The position of the last event of the store.
        position: u64,
    },
    /// The op was rejected because the stream is deleted.
    Gone,
    /// The events that were read.
    Events(Arc<Vec<Seen>>),
    /// The events that a subscription sent.
    Followed {
        /// The events, in the order in which they were received.
        events: Arc<Vec<Seen>>,
        /// The revision (or position in `$all`) up to which all matching events were sent, if any.
        upto: Option<u64>,
        /// Whether the subscription had reached the end of the stream.
        caught_up: bool,
    },
}

/// An event in a response.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Seen {
    /// The event's position in the global order.
    pub position: u64,
    /// The event's zero-based index in its stream.
    pub revision: u64,
    /// The id of the event.
    pub event: u64,
    /// The event's stream. Set in responses for `$all`.
    pub stream: Option<Key>,
}

impl Expected {
    /// Whether a stream with this last revision satisfies the condition.
    pub(crate) fn holds(self, last: Option<u64>) -> bool {
        match self {
            Expected::Any => true,
            Expected::NoStream => last.is_none(),
            Expected::Exists => last.is_some(),
            Expected::Exactly(revision) => last == Some(revision),
        }
    }

    fn value(self) -> Value {
        match self {
            Expected::Any => "any".into(),
            Expected::NoStream => "no-stream".into(),
            Expected::Exists => "exists".into(),
            Expected::Exactly(revision) => revision.into(),
        }
    }

    fn read(value: &Value) -> Option<Expected> {
        match value.as_str() {
            Some("any") => Some(Expected::Any),
            Some("no-stream") => Some(Expected::NoStream),
            Some("exists") => Some(Expected::Exists),
            Some(_) => None,
            None => value.as_u64().map(Expected::Exactly),
        }
    }
}

impl Seen {
    fn value(&self) -> Value {
        let Seen { position, revision, event, stream } = self;
        match stream {
            Some(stream) => json!([position, revision, event, stream]),
            None => json!([position, revision, event]),
        }
    }

    fn read(value: &Value) -> Option<Seen> {
        let (numbers, rest) = value.as_array()?.split_at_checked(3)?;
        let number = |at: usize| numbers[at].as_u64();
        let stream = match rest {
            [] => None,
            [stream] => Some(Key::new(stream.as_str()?)),
            _ => return None,
        };
        Some(Seen { position: number(0)?, revision: number(1)?, event: number(2)?, stream })
    }
}

/// Parses the event ID of a deletion or metadata change. ID 0 is reserved for store-generated events.
fn recorded(value: &Value) -> Option<u64> {
    value["event"].as_u64().filter(|event| *event > 0)
}

/// Parses a backward read or a subscription. Returns `None` if `value` is malformed or has fields of both.
fn partial_read(value: &Value) -> Option<Op> {
    if fields::is_misspelt(value, &["last", "after", "prefix"]) {
        return None;
    }
    match (&value["last"], value.get("after"), &value["prefix"]) {
        (
            Value::Null,
            Some(after @ (Value::Null | Value::Number(_))),
            prefix @ (Value::Null | Value::String(_)),
        ) => {
            let after = if after.is_null() { None } else { Some(after.as_u64()?) };
            Some(Op::Follow { after, prefix: prefix.as_str().map(Arc::from) })
        }
        (last, None, Value::Null) => Some(Op::Read { last: Some(last.as_u64().filter(|last| *last > 0)?) }),
        _ => None,
    }
}

/// Parses the result of an op that adds events. Returns `None` if it is malformed or ambiguous.
fn outcome_of_change(op: &Op, result: &Value) -> Option<Ret> {
    let is_gone = match &result["deleted"] {
        Value::Null => false,
        deleted => deleted.as_bool()?,
    };
    let (revision, position) = (&result["revision"], &result["position"]);
    if position.is_null() {
        return match result.get("last") {
            _ if is_gone => Some(Ret::Gone),
            Some(Value::Null) => Some(Ret::Refused { last: None }),
            last => Some(Ret::Refused { last: Some(last?.as_u64()?) }),
        };
    }
    if is_gone || !result["last"].is_null() {
        return None;
    }
    let position = position.as_u64()?;
    if revision.is_null() && matches!(op, Op::Delete { .. }) {
        return Some(Ret::Changed { position });
    }
    Some(Ret::Appended { revision: revision.as_u64()?, position })
}

fn seen(value: &Value) -> Result<Arc<Vec<Seen>>, Unreadable> {
    let events = value.as_array().and_then(|events| events.iter().map(Seen::read).collect());
    events.map(Arc::new).ok_or_else(|| bad("value", "read", "a list of [position,revision,event]", value))
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, value) = match self {
            Op::Append { expected, events } => {
                ("append", json!({ "expected": expected.value(), "events": &events[..] }))
            }
            Op::Read { last: None } => ("read", Value::Null),
            Op::Read { last: Some(last) } => ("read", json!({ "last": last })),
            Op::Follow { after, prefix: None } => ("read", json!({ "after": after })),
            Op::Follow { after, prefix: Some(prefix) } => {
                ("read", json!({ "after": after, "prefix": &prefix[..] }))
            }
            Op::Delete { event, expected, is_final } => {
                ("delete", json!({ "event": event, "expected": expected.value(), "final": is_final }))
            }
            Op::SetMetadata { event, metadata } => {
                let mut value = metadata.value();
                value["event"] = (*event).into();
                ("set-metadata", value)
            }
        };
        Invocation { f: f.to_owned(), value }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        let value = &invocation.value;
        match invocation.f.as_str() {
            "append" => {
                let events = value["events"].as_array().filter(|events| !events.is_empty());
                let events = events.and_then(|events| events.iter().map(Value::as_u64).collect());
                let append = Expected::read(&value["expected"]).zip(events);
                append
                    .map(|(expected, events)| Op::Append { expected, events })
                    .ok_or_else(|| bad("value", "append", r#"like {"expected":"any","events":[7,8]}"#, value))
            }
            "read" if value.is_null() => Ok(Op::Read { last: None }),
            "read" => {
                let like = r#"null or like {"last":5} or {"after":7} in its invocation"#;
                partial_read(value).ok_or_else(|| bad("value", "read", like, value))
            }
            "delete" => {
                let (event, is_final) = (recorded(value), value["final"].as_bool());
                let expected = Expected::read(&value["expected"]);
                let delete = event.zip(expected).zip(is_final);
                delete
                    .map(|((event, expected), is_final)| Op::Delete { event, expected, is_final })
                    .ok_or_else(|| {
                        bad("value", "delete", r#"like {"event":9,"expected":"any","final":false}"#, value)
                    })
            }
            "set-metadata" => recorded(value)
                .zip(Metadata::read(value))
                .map(|(event, metadata)| Op::SetMetadata { event, metadata })
                .ok_or_else(|| bad("value", "set-metadata", r#"like {"event":10,"$maxCount":3}"#, value)),
            other => Err(Unreadable::UnknownF {
                f: other.to_owned(),
                known: "append, read, delete and set-metadata",
            }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        let asked = || self.invocation().value;
        match ret {
            Ret::Appended { revision, position } => {
                let result = json!({ "revision": revision, "position": position });
                Completion { value: asked(), result: Some(result) }
            }
            Ret::Changed { position } => {
                Completion { value: asked(), result: Some(json!({ "position": position })) }
            }
            Ret::Gone => Completion { value: asked(), result: Some(json!({ "deleted": true })) },
            Ret::Refused { last } => Completion { value: asked(), result: Some(json!({ "last": last })) },
            Ret::Events(events) => {
                Completion { value: events.iter().map(Seen::value).collect(), result: None }
            }
            Ret::Followed { events, upto, caught_up } => Completion {
                value: events.iter().map(Seen::value).collect(),
                result: Some(json!({ "upto": upto, "caught-up": caught_up })),
            },
        }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        match self {
            Op::Append { .. } | Op::Delete { .. } | Op::SetMetadata { .. } => {
                let result = completion.result.as_ref().unwrap_or(&Value::Null);
                fields::same_argument(self, completion)?;
                let like = r#"like {"revision":4,"position":19} or {"last":3}"#;
                outcome_of_change(self, result)
                    .ok_or_else(|| bad("result", &self.invocation().f, like, result))
            }
            Op::Read { .. } => {
                fields::result_in_value("read", completion)?;
                seen(&completion.value).map(Ret::Events)
            }
            Op::Follow { .. } => {
                let events = seen(&completion.value)?;
                let result = completion.result.as_ref().unwrap_or(&Value::Null);
                let is_clear = (result["upto"].is_null() || result["upto"].is_u64())
                    && !fields::is_misspelt(result, &["upto", "caught-up"]);
                let caught_up = result["caught-up"].as_bool().filter(|_| is_clear);
                let subscription =
                    |caught_up| Ret::Followed { events, upto: result["upto"].as_u64(), caught_up };
                let like = r#"like {"upto":9,"caught-up":true}"#;
                caught_up.map(subscription).ok_or_else(|| bad("result", "read", like, result))
            }
        }
    }

    fn is_write(&self) -> bool {
        !matches!(self, Op::Read { .. } | Op::Follow { .. })
    }

    fn is_rejected(&self, ret: &Ret) -> bool {
        match ret {
            Ret::Refused { .. } | Ret::Gone => true,
            Ret::Followed { events, upto, caught_up } => events.is_empty() && upto.is_none() && !caught_up,
            Ret::Appended { .. } | Ret::Changed { .. } | Ret::Events(_) => false,
        }
    }
}

/// Checks that an event store kept all its events in one global order, and that its responses match that
/// order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Events;

impl Checker<Op, Ret> for Events {
    fn name(&self) -> &'static str {
        "events"
    }

    fn check(&self, history: &History<Op, Ret>, _: &Budget) -> Verdict {
        ordered::check(history, ordered::NO_SEARCH_REASON, order::contradiction)
    }

    fn audit(&self) -> Option<Audit<Op, Ret>> {
        Some(audit::audit)
    }
}
