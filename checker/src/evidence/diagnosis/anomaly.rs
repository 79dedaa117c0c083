//! Names the anomaly of a witness, from the fields of its ops. A wrong name is worse than none.
//!
//! | Name | The history shows |
//! |---|---|
//! | stale read | a read of a register or set that lacks a write which had taken effect before the read began |
//! | lost write | the same, and the final reads lack that write, too |
//! | aborted read | a read of a value that only a failed op has written |
//! | lost update | two compare-and-sets that have replaced a value which was written once |

use history::{Asked, Attempt, History, Moment, Operation};
use serde_json::Value;

use super::Clock;
use crate::assessment::Fates;
use crate::evidence::draw::impact::succeeded;
use crate::verdict::Witness;

type Op<O> = Attempt<O, <O as Operation>::Ret>;

/// How many of the next reads are searched for a missed write, beside the last read. Reads of a set can be long.
const MAX_LATER_READS: usize = 64;

pub(super) struct Anomaly {
    pub(super) name: String,
    /// What happened, unless the sentence of the witness says it all.
    pub(super) detail: Option<String>,
    /// When the op began that the culprit contradicts, if one stands out.
    pub(super) contradicted: Option<Moment>,
    /// Whether a later read shows the write that a stale read has missed.
    pub(super) is_write_kept: bool,
}

impl Anomaly {
    /// `ops` are those of the witness, and `culprit` has the answer that cannot be explained.
    pub(super) fn of<O: Operation>(
        history: &History<O, O::Ret>,
        witness: &Witness,
        ops: &[&Op<O>],
        culprit: Option<&Op<O>>,
        fates: Option<&Fates>,
        clock: Clock,
    ) -> Option<Anomaly> {
        if let Some(name) = witness.label() {
            return Some(Anomaly::named(name));
        }
        if let Some(fates) = fates {
            let lost = ops.iter().find(|op| op.completed.is_some_and(|at| fates.lost.contains(&at)))?;
            return Some(Anomaly { contradicted: Some(lost.invoked), ..Anomaly::named("lost write") });
        }
        let culprit = culprit?;
        let same_key: Vec<_> = history.attempts.iter().filter(|op| op.key == culprit.key).collect();
        let has_only = |names: &[&str]| same_key.iter().all(|op| names.contains(&op.op.ask().f.as_str()));
        let case = Case { history, same_key: &same_key, ops, culprit, answered: succeeded(culprit)?, clock };
        if has_only(&["read", "write", "cas"]) {
            case.aborted_read().or_else(|| case.lost_update()).or_else(|| case.old_value(witness.shortest))
        } else if has_only(&["read", "add"]) {
            case.missing_element()
        } else {
            None
        }
    }

    fn named(name: &str) -> Anomaly {
        Anomaly { name: name.to_owned(), detail: None, contradicted: None, is_write_kept: false }
    }
}

/// When a register got a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Written {
    Initially,
    By(Moment),
}

/// A contradiction on one register or set.
struct Case<'a, O: Operation> {
    history: &'a History<O, O::Ret>,
    same_key: &'a [&'a Op<O>],
    ops: &'a [&'a Op<O>],
    culprit: &'a Op<O>,
    answered: Moment,
    clock: Clock,
}

impl<'a, O: Operation> Case<'a, O> {
    fn aborted_read(&self) -> Option<Anomaly> {
        let value = read(self.culprit)?;
        let failed = self.ops.iter().find(|op| op.failed() && assigned(op).as_ref() == Some(&value))?;
        let anomaly = Anomaly { contradicted: Some(failed.invoked), ..Anomaly::named("aborted read") };
        self.writers_of(&value).is_empty().then_some(anomaly)
    }

    fn lost_update(&self) -> Option<Anomaly> {
        let value = replaced(self.culprit)?;
        let mut others = self.ops.iter().filter(|op| op.invoked != self.culprit.invoked);
        let other = others.find(|op| replaced(op).as_ref() == Some(&value))?;
        let contradicted = Some(other.invoked.min(self.culprit.invoked));
        (self.writers_of(&value).len() == 1)
            .then(|| Anomaly { contradicted, ..Anomaly::named("lost update") })
    }

    /// A read of a register's value after it had been replaced. In a `shortest` prefix, earlier reads are right.
    fn old_value(&self, is_shortest: bool) -> Option<Anomaly> {
        let value = read(self.culprit)?;

        let written_by = self.written_by(&value)?;

        // An op from after that moment, and from before the read, must show another value.
        let is_between = |op: &&Op<O>| Written::By(op.invoked) > written_by && self.precedes_culprit(op);
        let between = self.same_key.iter().copied().filter(is_between);
        let shows = |op: &Op<O>| assigned(op).or_else(|| read(op).filter(|_| is_shortest));
        let newer: Vec<(&Op<O>, Value)> = between
            .filter_map(|op| Some((op, shows(op).filter(|shown| *shown != value && !shown.is_null())?)))
            .collect();
        let (missed, _) = newer.first()?;

        // If a value is written again later, a read of it says nothing about the missed write.
        let is_missed_write = |shown: &Value| {
            let mut writers = self.same_key.iter().filter(|op| written(op).as_ref() == Some(shown));
            newer.iter().any(|(_, newer)| newer == shown)
                && writers.all(|op| op.invoked < self.culprit.invoked)
        };
        let later = self.later_reads();
        let (last, last_shown) = later.last().map_or((self.culprit, &value), |(op, shown)| (*op, shown));
        // A deposed leader may still show a write that the other nodes have lost.
        let counts = |op: &Op<O>| op.node == self.culprit.node || op.invoked == last.invoked;
        let is_kept = later.iter().any(|(op, shown)| counts(op) && is_missed_write(shown));

        let is_lost = *last_shown == value && self.is_lost(last, |shown| *shown == value);
        Some(self.missed_write(missed, is_kept, is_lost))
    }

    /// By when every write of this value had taken effect. None if that is not known.
    fn written_by(&self, value: &Value) -> Option<Written> {
        match self.writers_of(value)[..] {
            [] => value.is_null().then_some(Written::Initially),
            [only] => {
                let readers = self.same_key.iter().filter(|op| read(op).as_ref() == Some(value));
                let proofs = readers.filter_map(|op| op.completed).chain(succeeded(only));
                proofs.min().map(Written::By)
            }
            ref all => {
                let ends: Option<Vec<Moment>> = all.iter().map(|op| succeeded(op)).collect();
                ends?.into_iter().max().map(Written::By)
            }
        }
    }

    /// A read of a set that lacks an element which was there before.
    fn missing_element(&self) -> Option<Anomaly> {
        let Value::Array(shown) = read(self.culprit)? else { return None };
        let mut earlier = self.ops.iter().copied().filter(|op| self.precedes_culprit(op));
        let (showing, element) = earlier.find_map(|op| {
            let elements = match read(op) {
                Some(Value::Array(elements)) => elements,
                _ => vec![op.op.ask().value],
            };
            Some((op, elements.into_iter().find(|element| !shown.contains(element))?))
        })?;
        let is_its_add =
            |op: &&Op<O>| op.op.is_write() && self.precedes_culprit(op) && op.op.ask().value == element;
        let missed = self.same_key.iter().copied().find(is_its_add).unwrap_or(showing);

        let last = self.later_reads().pop();
        let has_element = |shown: &Value| shown.as_array().is_some_and(|all| all.contains(&element));
        let is_kept = last.as_ref().is_some_and(|(_, shown)| has_element(shown));
        let last = last.map_or(self.culprit, |(op, _)| op);
        // A history without nodes has no other opinion than its final read.
        let is_only_opinion = last.node.is_none() && self.is_final(last);
        let is_lost = !is_kept && (is_only_opinion || self.is_lost(last, |shown| !has_element(shown)));
        Some(self.missed_write(missed, is_kept, is_lost))
    }

    /// Whether a write is gone for good, if the `last` read lacks it. One node may just be stale at the end of a history, so
    /// the cluster must have recovered by then, or another node must lack the write, too.
    fn is_lost(&self, last: &Op<O>, lacks_write: impl Fn(&Value) -> bool) -> bool {
        let mut earlier_lines = self.history.nemesis.iter().filter(|op| op.index < last.invoked.index);
        let has_recovered = earlier_lines.any(|op| op.f == "await-health");

        let later = self.same_key.iter().copied().filter(|op| op.completed > Some(self.answered));
        let mut at_other_nodes = later.filter(|op| op.node.is_none() || op.node != self.culprit.node);
        let is_confirmation = |op: &Op<O>| read(op).is_some_and(|shown| lacks_write(&shown));
        self.is_final(last) && (has_recovered || at_other_nodes.any(is_confirmation))
    }

    /// The culprit lacks a write. `missed` is that write, or a read that has shown it.
    fn missed_write(&self, missed: &Op<O>, is_kept: bool, is_lost: bool) -> Anomaly {
        let node = self.culprit.node.map_or_else(String::new, |node| format!(" from {node}"));
        let how = if missed.op.is_write() { "acknowledged" } else { "read" };
        let (answered, known) = (self.answered, missed.completed.unwrap_or(missed.invoked));
        let (answered, known) = (self.clock.at(answered), self.clock.at(known));
        let (name, fate) = match (is_kept, is_lost) {
            (_, true) => ("lost write", "the final reads lack it"),
            (true, false) => ("stale read", "a later read shows the newer state again"),
            (false, false) => {
                ("stale read", "the history does not show whether this particular write is lost")
            }
        };
        let detail = format!("a read{node} {answered} misses a write that had been {how} {known}; {fate}");
        Anomaly {
            name: name.to_owned(),
            detail: Some(detail),
            contradicted: Some(missed.invoked),
            is_write_kept: is_kept && !is_lost,
        }
    }

    fn precedes_culprit(&self, op: &Op<O>) -> bool {
        succeeded(op).is_some_and(|end| end < self.culprit.invoked)
    }

    /// The ops that may have written this value before the culprit ended.
    fn writers_of(&self, value: &Value) -> Vec<&'a Op<O>> {
        let in_time = self.same_key.iter().copied().filter(|op| op.invoked < self.answered);
        in_time.filter(|op| written(op).as_ref() == Some(value)).collect()
    }

    /// The first reads that began after the culprit's answer, and the last one, with what they returned.
    fn later_reads(&self) -> Vec<(&'a Op<O>, Value)> {
        let is_later_read =
            |op: &&Op<O>| op.invoked > self.answered && !op.op.is_write() && op.ret().is_some();
        let mut later = self.same_key.iter().copied().filter(is_later_read);
        let last = later.next_back();
        later.take(MAX_LATER_READS).chain(last).filter_map(|op| Some((op, read(op)?))).collect()
    }

    /// Whether no write began after this read, and no fault was healed after it, as in a run that was ended early.
    fn is_final(&self, read: &Op<O>) -> bool {
        let History { attempts, nemesis, .. } = self.history;
        let is_healed_later =
            nemesis.iter().any(|op| op.index > read.invoked.index && op.f.starts_with("heal-"));
        !is_healed_later && !attempts.iter().any(|op| op.invoked > read.invoked && op.op.is_write())
    }
}

/// What a read has returned.
fn read<O: Operation>(op: &Op<O>) -> Option<Value> {
    let ret = op.ret().filter(|_| op.op.ask().f == "read")?;
    let answer = op.op.answer(ret);
    answer.result.is_none().then_some(answer.value)
}

/// The value that an op tries to put into a register.
fn assigned<O: Operation>(op: &Op<O>) -> Option<Value> {
    let Asked { f, value } = op.op.ask();
    match f.as_str() {
        "write" => Some(value),
        "cas" => value.get(1).cloned(),
        _ => None,
    }
}

/// The same, unless it has certainly not done so.
fn written<O: Operation>(op: &Op<O>) -> Option<Value> {
    assigned(op).filter(|_| op.is_open() || succeeded(op).is_some())
}

/// The value that a compare-and-set has replaced by another.
fn replaced<O: Operation>(op: &Op<O>) -> Option<Value> {
    let Asked { f, value } = op.op.ask();
    (f == "cas" && succeeded(op).is_some() && value[0] != value[1]).then(|| value[0].clone())
}
