//! Queues in a Redis list or set, where a pop removes its message and there are no acks.
//!
//! No message may be popped twice, and a list must return messages in FIFO order. A pop without a response
//! may have removed one message, so each such pop explains one missing message. Any other missing message is
//! lost.

use std::time::Duration;

use checker::Checker;
use history::Key;

use super::op::{Batch, Op, Ret};
use super::{Queue, generator};
use crate::generator::{Generator, Workload};
use crate::messages::Message;
use crate::redis::{Command, Commands, Dialect, Reply};
use crate::registry::Definition;
use crate::store::{InvalidResponse, object};

/// How long `BLPOP` waits, in seconds. It is far below the timeout of a client.
const BLOCK_FOR: &str = "0.1";

/// The workloads `list-queue` and `set-queue`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PopQueue {
    List,
    Set,
}

pub(crate) fn list_definition() -> Definition<PopQueue> {
    let description = "pushes and blocking pops of unique messages on a list; checks that each message is popped once, in order";
    Definition::new("list-queue", description, |_| PopQueue::List).for_redis()
}

pub(crate) fn set_definition() -> Definition<PopQueue> {
    let description =
        "adds and random pops of unique messages on a set; checks that each message is popped once";
    Definition::new("set-queue", description, |_| PopQueue::Set).for_redis()
}

/// Returns the workload `list-queue` if `is_ordered` is true, and `set-queue` otherwise.
pub fn pop_queue(is_ordered: bool) -> impl Commands + Clone {
    if is_ordered { PopQueue::List } else { PopQueue::Set }
}

impl PopQueue {
    fn rules(self) -> Queue {
        Queue {
            is_fifo: matches!(self, PopQueue::List),
            is_exactly_once: true,
            flags_repeats: false,
            redelivery: Some(Duration::ZERO),
            abandons: false,
            is_at_most_once: true,
        }
    }
}

impl Workload for PopQueue {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        Box::new(generator::Clients::new(seed, &self.rules()).without_acks())
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(self.rules())]
    }
}

impl Commands for PopQueue {
    fn command(&self, op: &Op, key: Option<&Key>, _: Dialect) -> Command {
        let key = object(key);
        match (self, op) {
            (PopQueue::List, Op::Enqueue(message)) => Command::changing(["RPUSH", key, &message.to_string()]),
            (PopQueue::Set, Op::Enqueue(message)) => Command::changing(["SADD", key, &message.to_string()]),
            (PopQueue::List, Op::Dequeue(_)) => Command::changing(["BLPOP", key, BLOCK_FOR]),
            (PopQueue::Set, Op::Dequeue(_)) => Command::changing(["SPOP", key]),
            // Send a harmless command for other ops, which only occur in an edited replay file. `replied`
            // then reports an error.
            _ => Command::reading(["EXISTS", key]),
        }
    }

    fn replied(&self, op: &Op, reply: Reply) -> Result<Ret, InvalidResponse> {
        let message = match (op, &reply) {
            (Op::Enqueue(_), _) => return reply.integer().map(|_| Ret::Enqueued(None)),
            (Op::Dequeue(_), Reply::Nil) => return Ok(Ret::Empty),
            // `BLPOP` also returns the key.
            (Op::Dequeue(_), Reply::List(pair)) if pair.len() == 2 => &pair[1],
            (Op::Dequeue(_), message) => message,
            _ => return Err(InvalidResponse(format!("{op:?} is not an operation of this workload"))),
        };
        let batch = Batch::One(Message::Number(message.written()?));
        Ok(Ret::Delivered { batch, offset: None, redelivered: None })
    }
}
