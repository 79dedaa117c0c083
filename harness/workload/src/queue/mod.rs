//! Queues: producers enqueue unique messages, and consumers dequeue and acknowledge them.
//!
//! By default, the checker verifies at-least-once delivery of every acknowledged enqueue, which is what
//! brokers promise. `ack` is a separate op, so a dequeue that times out consumes nothing. Occasionally a
//! consumer disconnects without an ack, and its message must be redelivered.
//!
//! A missing message is *lost* only if the queue is [proven to be empty](drain) at the end, and the
//! broker can't be [hiding](hidden) it. Otherwise it is *unseen*, and the verdict is *unknown*.

mod analysis;
mod check;
mod drain;
mod generator;
mod hidden;
mod op;
pub(crate) mod pops;
mod returns;
#[cfg(test)]
mod tests;
mod timeouts;

use std::collections::BTreeSet;
use std::time::Duration;

use checker::Checker;
use history::History;

use self::op::{Op, Ret};
use crate::generator::{Generator, Workload};
use crate::registry::{Choice, Definition, Flag};

const FIFO: Flag = Flag::guarantee(
    "fifo",
    "a queue makes its first deliveries in the order in which the messages were enqueued",
);
const EXACTLY_ONCE: Flag = Flag::guarantee("exactly-once", "a queue delivers no message twice");
const FLAGGED_REPEATS: Flag =
    Flag::guarantee("flagged-repeats", "a queue marks each repeated delivery of a message as redelivered");

const ALWAYS_ACK: Flag =
    Flag::new("always-ack", "Make consumers acknowledge every message; for a queue that never redelivers");

/// The `--redelivery` flag. Its maximum is 40 s, because a run's final reads must finish within a minute.
const REDELIVERY: Flag = Flag::seconds(
    "redelivery",
    "How long a queue may take to redeliver an unacknowledged message; without this flag, such a message \
     never counts as lost",
    SHORT_REDELIVERY,
    MAX_REDELIVERY,
)
.without_default();
const MAX_REDELIVERY: u32 = 40;

/// A bound on the redelivery time of the consumer groups that the harness creates itself, in seconds. A queue
/// with an unknown redelivery time must be empty for at least this long too.
const SHORT_REDELIVERY: u32 = 3;

/// The `--redelivery` flag for a consumer group that the harness created, and whose timeout it therefore
/// knows.
pub const GROUP_REDELIVERY: Flag = REDELIVERY;

/// The safety margin added to the redelivery time before a queue counts as empty.
const MARGIN: Duration = Duration::from_secs(1);

pub(crate) fn definition() -> Definition<Queue> {
    let description = "enqueues, dequeues and acks of unique messages; checks that each message is delivered until a \
         consumer acknowledges it, and none after a confirmed ack";
    Definition::new("queue", description, Queue::chosen)
        .with_flags(&[FIFO, EXACTLY_ONCE, FLAGGED_REPEATS, REDELIVERY, ALWAYS_ACK])
        .for_programs()
}

/// Returns the `queue` workload with [`GROUP_REDELIVERY`]. Its op and result types are private, so callers
/// access them through the `Operation` trait.
pub fn queue() -> impl Workload + Clone {
    let redelivery = Some(Duration::from_secs(SHORT_REDELIVERY.into()));
    Queue {
        is_fifo: false,
        is_exactly_once: false,
        flags_repeats: false,
        redelivery,
        abandons: true,
        is_at_most_once: false,
    }
}

/// The `queue` workload, which also acts as its own checker.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub(crate) struct Queue {
    is_fifo: bool,
    is_exactly_once: bool,
    flags_repeats: bool,
    /// The time within which the broker redelivers a message, if it is known.
    redelivery: Option<Duration>,
    /// True if consumers sometimes disconnect without an ack.
    abandons: bool,
    /// True if the queue may lose a message with each dequeue whose response is missing.
    is_at_most_once: bool,
}

impl Queue {
    fn chosen(choice: &Choice) -> Queue {
        Queue {
            is_fifo: choice.has(FIFO),
            is_exactly_once: choice.has(EXACTLY_ONCE),
            flags_repeats: choice.has(FLAGGED_REPEATS),
            redelivery: choice.given_duration(REDELIVERY),
            // Always ack with `exactly-once`, because such a queue might never redeliver an unacknowledged
            // message.
            abandons: !choice.has(ALWAYS_ACK) && !choice.has(EXACTLY_ONCE),
            is_at_most_once: false,
        }
    }

    /// How long the queue must be empty before a message counts as lost.
    fn empty_for(&self) -> Duration {
        self.redelivery.unwrap_or(Duration::from_secs(SHORT_REDELIVERY.into())) + MARGIN
    }
}

impl Workload for Queue {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        Box::new(generator::Clients::new(seed, self))
    }

    fn ends_client(&self, op: &Op) -> bool {
        *op == Op::Close
    }

    fn redeliveries(&self, history: &History<Op, Ret>) -> Option<u64> {
        let mut delivered = BTreeSet::new();
        let mut again = 0;
        for attempt in &history.attempts {
            let Some(Ret::Delivered { batch, .. }) = attempt.ret() else { continue };
            for message in batch.messages() {
                again += u64::from(!delivered.insert((&attempt.key, message)));
            }
        }
        Some(again)
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(*self)]
    }
}
