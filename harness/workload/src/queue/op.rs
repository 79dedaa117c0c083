//! The ops of a queue.

use std::slice;

use history::{Completion, Invocation, Operation, Outcome, Unreadable};
use serde_json::{Value, json};

use crate::messages::{Details, Message, Offset, bad, check_repeated, message_of};

/// An op on a queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Op {
    Enqueue(Message),
    /// Takes messages, which are delivered again unless they are acknowledged.
    Dequeue(Wanted),
    /// Acknowledges messages that this client has taken.
    Ack(Batch),
    /// Requeues messages that this client has taken.
    Nack(Batch),
    /// Closes this client's connection, which requeues its unacknowledged messages in every queue.
    Close,
    /// Dequeues all remaining messages. Jepsen's queue tests end with this op.
    Drain,
}

/// The argument of a dequeue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Wanted {
    Any,
    AtMost(usize),
    /// The dequeued message itself, which some tools copy into the invocation when they record a history.
    Announced(Message),
}

/// The messages of a delivery, an ack or a nack, written as one value or as a list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Batch {
    One(Message),
    Several(Box<[Message]>),
}

/// The result of a queue op.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Ret {
    Enqueued(Option<Offset>),
    Empty,
    Delivered {
        batch: Batch,
        /// The message's offset. A list of messages has no offset.
        offset: Option<Offset>,
        /// The broker's redelivery flag, if it reports one.
        redelivered: Option<bool>,
    },
    Acked {
        /// True if the broker confirmed the ack.
        confirmed: bool,
    },
    Done,
}

impl Batch {
    fn read(value: &Value) -> Batch {
        match value {
            Value::Array(all) => Batch::Several(all.iter().map(Message::delivered).collect()),
            one => Batch::One(Message::delivered(one)),
        }
    }

    pub(super) fn messages(&self) -> &[Message] {
        match self {
            Batch::One(message) => slice::from_ref(message),
            Batch::Several(messages) => messages,
        }
    }

    fn to_json(&self) -> Value {
        match self {
            Batch::One(message) => message.to_json(),
            Batch::Several(messages) => messages.iter().map(Message::to_json).collect(),
        }
    }
}

impl Op {
    /// True if the op may have taken messages without reporting them.
    pub(super) fn may_have_taken(&self, outcome: &Outcome<Ret>) -> bool {
        matches!((self, outcome), (Op::Dequeue(_) | Op::Drain, Outcome::Info(_)))
    }

    /// True if the op may have requeued messages.
    pub(super) fn may_have_returned(&self, outcome: &Outcome<Ret>) -> bool {
        matches!(self, Op::Nack(_) | Op::Close) && !matches!(outcome, Outcome::Fail(_))
    }

    fn name(&self) -> &'static str {
        match self {
            Op::Enqueue(_) => "enqueue",
            Op::Dequeue(_) => "dequeue",
            Op::Ack(_) => "ack",
            Op::Nack(_) => "nack",
            Op::Close => "close",
            Op::Drain => "drain",
        }
    }
}

impl Operation for Op {
    type Ret = Ret;

    const HAS_DETAILS: bool = true;
    const TIMES_MAY_DECREASE: bool = true;

    fn invocation(&self) -> Invocation {
        let value = match self {
            Op::Enqueue(message) => message.to_json(),
            Op::Ack(batch) | Op::Nack(batch) => batch.to_json(),
            Op::Dequeue(Wanted::AtMost(count)) => json!({ "max": count }),
            Op::Dequeue(_) | Op::Close | Op::Drain => Value::Null,
        };
        Invocation { f: self.name().to_owned(), value }
    }

    fn read_invocation(Invocation { f, value }: &Invocation) -> Result<Op, Unreadable> {
        match (f.as_str(), value) {
            ("enqueue", _) => message_of(f, value).map(Op::Enqueue),
            ("ack" | "nack", Value::Null) => Err(bad("value", f, "a message, or a list of them", value)),
            ("ack", _) => Ok(Op::Ack(Batch::read(value))),
            ("nack", _) => Ok(Op::Nack(Batch::read(value))),
            ("dequeue", Value::Null) => Ok(Op::Dequeue(Wanted::Any)),
            ("dequeue", Value::Object(fields)) => {
                let count = value["max"].as_u64().and_then(|count| usize::try_from(count).ok());
                let count = count.filter(|count| *count > 0 && fields.len() == 1);
                let count =
                    count.ok_or_else(|| bad("value", f, r#"null, or a limit such as {"max": 10}"#, value))?;
                Ok(Op::Dequeue(Wanted::AtMost(count)))
            }
            ("dequeue", _) => Ok(Op::Dequeue(Wanted::Announced(message_of(f, value)?))),
            ("close", Value::Null) => Ok(Op::Close),
            ("drain", Value::Null) => Ok(Op::Drain),
            ("close" | "drain", _) => Err(bad("value", f, "null in its invocation", value)),
            _ => Err(Unreadable::UnknownF {
                f: f.clone(),
                known: "enqueue, dequeue, ack, nack, close and drain",
            }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        let none = Details::default();
        match ret {
            Ret::Enqueued(offset) => Details { offset: *offset, ..none }.with_value(self.invocation().value),
            Ret::Empty => none.with_value(Value::Null),
            Ret::Delivered { batch, offset, redelivered } => {
                Details { offset: *offset, redelivered: *redelivered, ..none }.with_value(batch.to_json())
            }
            Ret::Acked { confirmed } => {
                Details { confirmed: Some(*confirmed), ..none }.with_value(self.invocation().value)
            }
            Ret::Done => none.with_value(self.invocation().value),
        }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let (f, value) = (self.name(), &completion.value);
        match self {
            Op::Enqueue(message) => {
                check_repeated(f, message, completion)?;
                Ok(Ret::Enqueued(Details::read(f, completion, "an object with `offset`")?.offset))
            }
            Op::Ack(batch) | Op::Nack(batch) => {
                if !value.is_null() && Batch::read(value) != *batch {
                    return Err(bad("value", f, "the same as in its invocation, or null", value));
                }
                let Details { confirmed, .. } = Details::read(f, completion, "an object with `confirmed`")?;
                Ok(Ret::Acked { confirmed: confirmed.unwrap_or(false) })
            }
            Op::Dequeue(Wanted::Announced(message)) if Message::read(value).as_ref() != Some(message) => {
                Err(bad("value", f, "the same as in its invocation, unless that is null", value))
            }
            Op::Dequeue(_) => {
                let allowed = match value {
                    Value::Array(_) => "an object with `redelivered`",
                    _ => "an object with `offset` and `redelivered`",
                };
                let Details { offset, redelivered, .. } = Details::read(f, completion, allowed)?;
                let is_empty = value.is_null() || value.as_array().is_some_and(Vec::is_empty);
                Ok(if is_empty {
                    Ret::Empty
                } else {
                    Ret::Delivered { batch: Batch::read(value), offset, redelivered }
                })
            }
            Op::Close => Details::read(f, completion, "absent").map(|_| Ret::Done),
            Op::Drain if !value.is_array() => Err(bad("value", f, "a list of messages", value)),
            Op::Drain => {
                Details::read(f, completion, "absent")?;
                Ok(Ret::Delivered { batch: Batch::read(value), offset: None, redelivered: None })
            }
        }
    }

    fn is_about_all_keys(&self) -> bool {
        *self == Op::Close
    }

    fn is_write(&self) -> bool {
        matches!(self, Op::Enqueue(_))
    }

    fn is_read(&self) -> bool {
        matches!(self, Op::Dequeue(_) | Op::Drain)
    }

    fn is_rejected(&self, _: &Ret) -> bool {
        false
    }
}
