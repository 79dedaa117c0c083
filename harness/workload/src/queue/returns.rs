//! Indexes the nacks and closes, which requeue a consumer's unacknowledged messages.

use history::{Attempt, Process};
use rustc_hash::FxHashMap;

use super::op::{Op, Ret};
use crate::messages::Message;

/// The nacks and closes of one queue. Ops are named by their positions in the history.
#[derive(Default)]
pub(super) struct Returns<'a> {
    /// The positions of each process's `close` ops, in ascending order.
    closes: FxHashMap<Process, Vec<usize>>,
    nacks: FxHashMap<(Process, &'a Message), Vec<usize>>,
}

impl<'a> Returns<'a> {
    /// Records a nack or close unless it failed. Ops must be recorded in invocation order.
    pub(super) fn observe(&mut self, op: usize, attempt: &'a Attempt<Op, Ret>) {
        match &attempt.op {
            _ if attempt.failed() => {}
            Op::Close => self.closes.entry(attempt.process).or_default().push(op),
            Op::Nack(batch) => {
                for message in batch.messages() {
                    self.nacks.entry((attempt.process, message)).or_default().push(op);
                }
            }
            _ => {}
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.closes.is_empty() && self.nacks.is_empty()
    }

    /// Returns the first nack or close by `process` that may have requeued `message` after the op `delivery`.
    pub(super) fn after(&self, delivery: usize, process: Process, message: &'a Message) -> Option<usize> {
        let first_after = |ops: &Vec<usize>| ops.get(ops.partition_point(|op| *op < delivery)).copied();
        let lists = [self.closes.get(&process), self.nacks.get(&(process, message))];
        lists.into_iter().flatten().filter_map(first_after).min()
    }
}
