//! Topics: producers send unique messages to logs, and consumers poll them in the order of their offsets.
//!
//! Each key is a log. Polls may be short, empty or stale. However, all consumers must see the same message at
//! each offset, and must not skip messages or rewind unless they seek. Histories from Jepsen's Kafka tests
//! are also supported, unless they contain transactions.

mod check;
mod generator;
mod logs;
mod op;
#[cfg(test)]
mod tests;

use checker::Checker;

use self::op::{Op, Ret};
use crate::generator::{Generator, Workload};
use crate::registry::{Definition, Flag};

const JEPSEN_RULES: Flag = Flag::guarantee(
    "jepsen-rules",
    "check a topic as Jepsen does: a message that is never polled counts as lost, and only the sends of \
     one client are ordered",
);

pub(crate) fn definition() -> Definition<Topic> {
    let description = "sends of unique messages to logs, and polls; checks that consumers see every acknowledged \
         message, at one offset and in one order";
    Definition::new("topic", description, |_| Topic)
        .with_flags(&[JEPSEN_RULES])
        .with_other_checker(|choice| choice.has(JEPSEN_RULES).then(|| Box::new(check::ByJepsen) as _))
        .for_programs()
}

/// The `topic` workload, which also acts as its own checker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Topic;

impl Workload for Topic {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        Box::new(generator::Clients::new(seed))
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(Topic)]
    }
}
