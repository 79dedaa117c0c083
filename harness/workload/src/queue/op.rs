//! The ops of a queue.

use history::{Answered, Asked, Operation, Outcome, Unreadable};
use serde_json::Value;

use crate::messages::{Details, Message, Offset, bad, check_repeated, message_of};

/// An op on a queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Op {
    Enqueue(Message),
    /// Takes a message, which is delivered again unless it is acknowledged. Some recorders fill in the answer.
    Dequeue(Option<Message>),
    /// Acknowledges the last message that this client has taken.
    Ack(Message),
    /// Takes all messages. Jepsen's tests end with it.
    Drain,
}

/// The answer to such an op.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Ret {
    Enqueued(Option<Offset>),
    Empty,
    Delivered {
        message: Message,
        offset: Option<Offset>,
        /// Whether the broker says that it may have delivered the message before.
        redelivered: Option<bool>,
    },
    Acked {
        /// Whether the broker has answered the ack.
        confirmed: bool,
    },
    Drained(Box<[Message]>),
}

impl Op {
    /// Whether it may have taken messages without showing them.
    pub(super) fn may_have_taken(&self, outcome: &Outcome<Ret>) -> bool {
        matches!((self, outcome), (Op::Dequeue(_) | Op::Drain, Outcome::Info(_)))
    }

    fn name(&self) -> &'static str {
        match self {
            Op::Enqueue(_) => "enqueue",
            Op::Dequeue(_) => "dequeue",
            Op::Ack(_) => "ack",
            Op::Drain => "drain",
        }
    }
}

impl Operation for Op {
    type Ret = Ret;

    const HAS_DETAILS: bool = true;
    const TIMES_MAY_DECREASE: bool = true;

    fn ask(&self) -> Asked {
        let value = match self {
            Op::Enqueue(message) | Op::Ack(message) => message.to_json(),
            Op::Dequeue(_) | Op::Drain => Value::Null,
        };
        Asked { f: self.name().to_owned(), value }
    }

    fn read_ask(Asked { f, value }: &Asked) -> Result<Op, Unreadable> {
        match f.as_str() {
            "enqueue" => message_of(f, value).map(Op::Enqueue),
            "ack" => message_of(f, value).map(Op::Ack),
            "dequeue" if value.is_null() => Ok(Op::Dequeue(None)),
            "dequeue" => Ok(Op::Dequeue(Some(message_of(f, value)?))),
            "drain" if value.is_null() => Ok(Op::Drain),
            "drain" => Err(bad("value", f, "null in its invocation", value)),
            _ => Err(Unreadable::UnknownF { f: f.clone(), known: "enqueue, dequeue, ack and drain" }),
        }
    }

    fn answer(&self, ret: &Ret) -> Answered {
        let none = Details::default();
        match ret {
            Ret::Enqueued(offset) => Details { offset: *offset, ..none }.with_value(self.ask().value),
            Ret::Empty => none.with_value(Value::Null),
            Ret::Delivered { message, offset, redelivered } => {
                Details { offset: *offset, redelivered: *redelivered, ..none }.with_value(message.to_json())
            }
            Ret::Acked { confirmed } => {
                Details { confirmed: Some(*confirmed), ..none }.with_value(self.ask().value)
            }
            Ret::Drained(messages) => none.with_value(messages.iter().map(Message::to_json).collect()),
        }
    }

    fn read_answer(&self, answered: &Answered) -> Result<Ret, Unreadable> {
        let (f, value) = (self.name(), &answered.value);
        match self {
            Op::Enqueue(message) => {
                check_repeated(f, message, answered)?;
                Ok(Ret::Enqueued(Details::read(f, answered, "an object with `offset`")?.offset))
            }
            Op::Ack(message) => {
                check_repeated(f, message, answered)?;
                let Details { confirmed, .. } = Details::read(f, answered, "an object with `confirmed`")?;
                Ok(Ret::Acked { confirmed: confirmed.unwrap_or(false) })
            }
            Op::Dequeue(announced) => {
                let Details { offset, redelivered, .. } =
                    Details::read(f, answered, "an object with `offset` and `redelivered`")?;
                match (announced, value) {
                    (None, Value::Null) => Ok(Ret::Empty),
                    (Some(message), _) if Message::read(value).as_ref() != Some(message) => {
                        Err(bad("value", f, "the same as in its invocation, unless that is null", value))
                    }
                    _ => Ok(Ret::Delivered { message: message_of(f, value)?, offset, redelivered }),
                }
            }
            Op::Drain => {
                Details::read(f, answered, "absent")?;
                let messages = value.as_array().and_then(|all| all.iter().map(Message::read).collect());
                messages
                    .map(Ret::Drained)
                    .ok_or_else(|| bad("value", f, "a list of whole numbers or texts", value))
            }
        }
    }

    fn is_write(&self) -> bool {
        matches!(self, Op::Enqueue(_))
    }

    fn is_read(&self) -> bool {
        matches!(self, Op::Dequeue(_) | Op::Drain)
    }

    fn is_refused(&self, _: &Ret) -> bool {
        false
    }
}
