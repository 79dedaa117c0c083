//! Topic ops, in our own format and in the format of Jepsen's Kafka tests.
//!
//! In our format, an op applies to its key. A Jepsen op has no key of its own: it is a list of steps, and the
//! keys appear in the steps.

use history::{Completion, Invocation, Key, Operation, SEEK_TO_BEGINNING, Unreadable};
use serde_json::{Map, Value, json};

use crate::messages::{Details, Message, Offset, bad, check_repeated, message_of};

const RECORDS: &str = "a list of records, such as [[0, 7], [1, 8]] for the messages 7 and 8; -1 is no offset";
const STEPS: &str = "a list of steps that repeats those of its invocation, such as [[:send 1 [0 7]]] or [[:poll {1 [[0 7]]}]]; -1 is no offset";

/// An op on a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Op {
    Send(Message),
    /// Returns the next records, and advances this client's position past them.
    Poll,
    /// Moves this client's position to an offset, or to the start.
    Assign(Option<Offset>),
    /// A `send` or `poll` in Jepsen's format, which is a list of steps.
    Steps(Box<[Step]>),
    /// Jepsen's `assign` and `subscribe`. The client keeps its positions in these keys, and forgets all
    /// others.
    Select {
        keys: Box<[Key]>,
        joins_group: bool,
        /// True if the client seeks to the beginning, so that it also forgets its positions in `keys`.
        starts_again: bool,
    },
    /// A Jepsen op that neither reads nor writes.
    Other(&'static str),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Send(Key, Message),
    Poll,
}

/// A message in a log.
pub(crate) type Record = (Offset, Message);

/// The result of an op or a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Ret {
    Sent(Option<Offset>),
    Polled(Box<[Record]>),
    Done,
    /// One result for each step.
    Steps(Box<[Ret]>),
    PolledKeys(Box<[(Key, Box<[Record]>)]>),
    /// A poll succeeded, but the history file does not contain its records.
    Missing,
}

impl Op {
    fn name(&self) -> &'static str {
        match self {
            Op::Send(_) => "send",
            Op::Steps(_) if self.is_write() => "send",
            Op::Poll | Op::Steps(_) => "poll",
            Op::Select { joins_group: true, .. } => "subscribe",
            Op::Assign(_) | Op::Select { .. } => "assign",
            Op::Other(name) => name,
        }
    }
}

impl Operation for Op {
    type Ret = Ret;

    const HAS_DETAILS: bool = true;
    const TIMES_MAY_DECREASE: bool = true;

    fn invocation(&self) -> Invocation {
        let value = match self {
            Op::Send(message) => message.to_json(),
            Op::Poll | Op::Other(_) => Value::Null,
            Op::Assign(from) => json!({ "from": from.map(Offset::to_json) }),
            Op::Steps(steps) => steps.iter().map(|step| step.to_json(None)).collect(),
            Op::Select { keys, .. } => keys.iter().map(Key::as_str).collect(),
        };
        Invocation { f: self.name().to_owned(), value }
    }

    fn read_invocation(Invocation { f, value }: &Invocation) -> Result<Op, Unreadable> {
        let wrong = |expected| bad("value", f, expected, value);
        match (f.as_str(), value) {
            ("txn", _) => Err(Unreadable::UnknownF {
                f: f.clone(),
                known: "send, poll, assign and subscribe; Kafka's transactions are not supported",
            }),
            ("send" | "poll", Value::Array(steps)) => {
                let steps: Option<Box<[Step]>> = steps.iter().map(|step| Step::read(f, step)).collect();
                steps
                    .map(Op::Steps)
                    .ok_or_else(|| wrong("a list of steps of one kind, such as [[:send 1 7]] or [[:poll]]"))
            }
            ("send", _) => message_of(f, value).map(Op::Send),
            ("poll", Value::Null) => Ok(Op::Poll),
            ("poll", _) => Err(wrong("null in its invocation")),
            ("assign" | "subscribe", Value::Array(keys)) => {
                let keys =
                    keys.iter().map(key_of).collect::<Option<_>>().ok_or_else(|| wrong("a list of keys"))?;
                Ok(Op::Select { keys, joins_group: f == "subscribe", starts_again: false })
            }
            ("subscribe", _) => Err(wrong("a list of keys")),
            ("assign", _) => {
                let from = value
                    .as_object()
                    .filter(|fields| fields.len() == 1)
                    .and_then(|fields| fields.get("from"));
                let from = from
                    .and_then(|from| if from.is_null() { Some(None) } else { Offset::read(from).map(Some) });
                from.map(Op::Assign)
                    .ok_or_else(|| wrong(r#"{"from": OFFSET}, or {"from": null} for the start"#))
            }
            ("crash", _) => Ok(Op::Other("crash")),
            ("debug-topic-partitions", _) => Ok(Op::Other("debug-topic-partitions")),
            _ => Err(Unreadable::UnknownF { f: f.clone(), known: "send, poll, assign and subscribe" }),
        }
    }

    fn modified(&self, name: &str) -> Option<Op> {
        let Op::Select { keys, joins_group, .. } = self else { return None };
        let modified = || Op::Select { keys: keys.clone(), joins_group: *joins_group, starts_again: true };
        (name == SEEK_TO_BEGINNING).then(modified)
    }

    fn completion(&self, ret: &Ret) -> Completion {
        let none = Details::default();
        match (self, ret) {
            (_, Ret::Sent(offset)) => Details { offset: *offset, ..none }.with_value(self.invocation().value),
            (_, Ret::Polled(records)) => none.with_value(records_to_json(records)),
            (Op::Steps(steps), Ret::Steps(rets)) => {
                none.with_value(steps.iter().zip(rets).map(|(step, ret)| step.to_json(Some(ret))).collect())
            }
            _ => none.with_value(self.invocation().value),
        }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let (f, value) = (self.name(), &completion.value);
        let allowed = if matches!(self, Op::Send(_)) { "an object with `offset`" } else { "absent" };
        let Details { offset, .. } = Details::read(f, completion, allowed)?;
        match self {
            Op::Send(message) => check_repeated(f, message, completion).map(|()| Ret::Sent(offset)),
            Op::Poll => read_records(value).map(Ret::Polled).ok_or_else(|| bad("value", f, RECORDS, value)),
            Op::Steps(steps) => {
                let answers = value.as_array().filter(|answers| answers.len() == steps.len());
                let read = |answers: &Vec<Value>| {
                    steps.iter().zip(answers).map(|(step, answer)| step.read_completion(answer)).collect()
                };
                answers.and_then(read).map(Ret::Steps).ok_or_else(|| bad("value", f, STEPS, value))
            }
            Op::Assign(_) | Op::Select { .. } | Op::Other(_) => Ok(Ret::Done),
        }
    }

    /// Returns true for a poll result that contains a null record but is otherwise well formed.
    fn is_impossible(&self, completion: &Completion) -> bool {
        let mut value = completion.value.clone();
        let lists: Vec<&mut Value> = match (self, &mut value) {
            (Op::Poll, records) => vec![records],
            (Op::Steps(_), Value::Array(steps)) => {
                let polls = steps.iter_mut().filter_map(|step| step.get_mut(1)?.as_object_mut());
                polls.flat_map(Map::values_mut).collect()
            }
            _ => return false,
        };
        for records in lists.into_iter().filter_map(Value::as_array_mut) {
            records.retain(|record| !record.is_null());
        }
        value != completion.value
            && self.read_completion(&Completion { value, result: completion.result.clone() }).is_ok()
    }

    fn is_write(&self) -> bool {
        match self {
            Op::Steps(steps) => matches!(steps.first(), Some(Step::Send(..))),
            other => matches!(other, Op::Send(_)),
        }
    }

    fn is_read(&self) -> bool {
        self.name() == "poll"
    }

    fn is_rejected(&self, _: &Ret) -> bool {
        false
    }
}

impl Step {
    /// Parses a step of an op named `f`. The step must have the same name, because an op that mixes sends and
    /// polls would be a transaction.
    fn read(f: &str, step: &Value) -> Option<Step> {
        match step.as_array()?.as_slice() {
            [name, key, message] if name == f && f == "send" => {
                Some(Step::Send(key_of(key)?, Message::read(message)?))
            }
            [name] | [name, Value::Null] if name == f && f == "poll" => Some(Step::Poll),
            _ => None,
        }
    }

    fn read_completion(&self, answer: &Value) -> Option<Ret> {
        match (self, answer.as_array()?.as_slice()) {
            (Step::Send(key, message), [name, sent_to, sent])
                if name == "send" && key_of(sent_to)? == *key =>
            {
                let (offset, sent) = match sent.as_array().map(Vec::as_slice) {
                    Some([Value::Null, sent]) => (None, sent),
                    Some([offset, sent]) => {
                        (Some(Offset::read(offset)?).filter(|known| *known != Offset::NONE), sent)
                    }
                    _ => (None, sent),
                };
                (Message::read(sent)? == *message).then_some(Ret::Sent(offset))
            }
            (Step::Poll, [name] | [name, Value::Null]) if name == "poll" => Some(Ret::Missing),
            (Step::Poll, [name, Value::Object(keys)]) if name == "poll" => {
                let keys =
                    keys.iter().map(|(key, records)| Some((Key::new(key.as_str()), read_records(records)?)));
                keys.collect::<Option<_>>().map(Ret::PolledKeys)
            }
            _ => None,
        }
    }

    fn to_json(&self, ret: Option<&Ret>) -> Value {
        match (self, ret) {
            (Step::Send(key, message), Some(Ret::Sent(Some(offset)))) => {
                json!(["send", key.as_str(), [offset.to_json(), message.to_json()]])
            }
            (Step::Send(key, message), _) => json!(["send", key.as_str(), message.to_json()]),
            (Step::Poll, Some(Ret::PolledKeys(keys))) => {
                let keys =
                    keys.iter().map(|(key, records)| (key.as_str().to_owned(), records_to_json(records)));
                json!(["poll", keys.collect::<Map<String, Value>>()])
            }
            (Step::Poll, _) => json!(["poll"]),
        }
    }
}

fn key_of(value: &Value) -> Option<Key> {
    match value {
        Value::String(name) => Some(Key::new(name.as_str())),
        Value::Number(number) => Some(Key::new(number.to_string())),
        _ => None,
    }
}

fn read_records(value: &Value) -> Option<Box<[Record]>> {
    let read = |record: &Value| match record.as_array()?.as_slice() {
        [offset, message] => {
            let offset = Offset::read(offset).filter(|offset| *offset != Offset::NONE)?;
            Some((offset, Message::delivered(message)))
        }
        _ => None,
    };
    value.as_array()?.iter().map(read).collect()
}

fn records_to_json(records: &[Record]) -> Value {
    records.iter().map(|(offset, message)| json!([offset.to_json(), message.to_json()])).collect()
}
