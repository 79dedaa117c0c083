//! Groups the sends and polls of a history by log.

use std::collections::BTreeMap;

use history::{Attempt, Key, NodeId, Process};

use super::op::{Op, Record, Ret, Step};
use crate::messages::{Message, Offset};

/// All ops on one key. Ops are identified by their positions in the history.
#[derive(Default)]
pub(super) struct Log<'a> {
    /// The sends, in invocation order, and in step order within one op.
    pub(super) sends: Vec<(usize, &'a Message, Option<Offset>)>,
    pub(super) passes: Vec<Pass<'a>>,
}

/// A sequence of polls by one consumer, with no seek in between.
pub(super) struct Pass<'a> {
    pub(super) start: Start,
    /// Whether a consumer group may have moved the position between two polls.
    pub(super) is_in_group: bool,
    pub(super) polls: Vec<(usize, &'a [Record])>,
}

/// The position at which a consumer's sequence of polls (a `Pass`) began.
#[derive(Clone, Copy)]
pub(super) enum Start {
    /// An `assign` op, and the offset that it chose. `None` means the start of the log.
    Assigned(usize, Option<Offset>),
    /// No `assign` chose an offset. The pass began at the start of the log, or where an earlier consumer had
    /// stopped.
    Resumed,
}

impl<'a> Pass<'a> {
    /// Returns the records of this pass in order, each with the poll that returned it.
    pub(super) fn records(&self) -> impl Iterator<Item = (usize, &'a Record)> {
        self.polls.iter().flat_map(|(op, records)| records.iter().map(|record| (*op, record)))
    }

    /// Returns the offset that the pass was assigned to, if any. The pass proves nothing about earlier
    /// offsets.
    pub(super) fn first_offset(&self) -> Option<Offset> {
        if let Start::Assigned(_, from) = self.start { from } else { None }
    }
}

/// The logs of a history, by key.
pub(super) type Logs<'a> = BTreeMap<Option<&'a Key>, Log<'a>>;

/// The consumer state of a process's current connection.
#[derive(Default)]
struct Consumer<'a> {
    node: Option<NodeId>,
    is_in_group: bool,
    /// The index of the consumer's current pass in each log.
    passes: BTreeMap<Option<&'a Key>, usize>,
}

impl<'a> Consumer<'a> {
    fn begin(&mut self, logs: &mut Logs<'a>, key: Option<&'a Key>, start: Start) {
        let passes = &mut logs.entry(key).or_default().passes;
        self.passes.insert(key, passes.len());
        passes.push(Pass { start, is_in_group: self.is_in_group, polls: Vec::new() });
    }

    fn polled(&mut self, logs: &mut Logs<'a>, key: Option<&'a Key>, op: usize, records: &'a [Record]) {
        if !self.passes.contains_key(&key) {
            self.begin(logs, key, Start::Resumed);
        }
        let pass = &mut logs.entry(key).or_default().passes[self.passes[&key]];
        pass.is_in_group |= self.is_in_group;
        pass.polls.push((op, records));
    }
}

pub(super) fn logs_of(attempts: &[Attempt<Op, Ret>]) -> Logs<'_> {
    let mut logs = Logs::new();
    let mut consumers: BTreeMap<Process, Consumer<'_>> = BTreeMap::new();
    for (op, attempt) in attempts.iter().enumerate() {
        // Reset the consumer if the process switched nodes, because its new connection has no position in any
        // log.
        let consumer = consumers.entry(attempt.process).or_default();
        if consumer.node != attempt.node {
            *consumer = Consumer { node: attempt.node, ..Consumer::default() };
        }

        let key = attempt.key.as_ref();
        match (&attempt.op, attempt.ret()) {
            (Op::Send(message), ret) => {
                logs.entry(key).or_default().sends.push((op, message, offset_of(ret)));
            }
            (Op::Poll, Some(Ret::Polled(records))) => consumer.polled(&mut logs, key, op, records),
            (Op::Assign(from), Some(_)) => consumer.begin(&mut logs, key, Start::Assigned(op, *from)),
            (Op::Select { keys, joins_group, starts_again }, _) if !attempt.failed() => {
                consumer.passes.retain(|key, _| !starts_again && key.is_some_and(|key| keys.contains(key)));
                consumer.is_in_group = *joins_group;
            }
            (Op::Steps(steps), rets) => {
                for (number, step) in steps.iter().enumerate() {
                    let ret = if let Some(Ret::Steps(rets)) = rets { rets.get(number) } else { None };
                    match (step, ret) {
                        (Step::Send(key, message), _) => {
                            logs.entry(Some(key)).or_default().sends.push((op, message, offset_of(ret)));
                        }
                        (Step::Poll, Some(Ret::PolledKeys(keys))) => {
                            keys.iter().for_each(|(key, records)| {
                                consumer.polled(&mut logs, Some(key), op, records);
                            });
                        }
                        // The history lacks this poll's records, so the consumer's positions are no longer
                        // known.
                        (Step::Poll, Some(Ret::Missing)) => consumer.passes.clear(),
                        (Step::Poll, _) => {}
                    }
                }
            }
            _ => {}
        }
    }
    logs
}

fn offset_of(ret: Option<&Ret>) -> Option<Offset> {
    if let Some(Ret::Sent(offset)) = ret { *offset } else { None }
}
