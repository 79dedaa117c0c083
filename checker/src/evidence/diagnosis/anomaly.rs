//! Names the anomalies of an invalid history. A wrong name is worse than none.
//!
//! | Name | The history shows |
//! |---|---|
//! | lost write | a write that the final reads miss, and that no later write replaced |
//! | stale read | a read that misses a write, and another read which shows that the write survived |
//! | missed write | a read that misses a write, and nothing that says which of the two it is |
//! | aborted read | a read of a value that only a failed op has written |
//! | lost update | two compare-and-sets that have replaced a value which was written once |
//! | `G1c` and others | an anomaly of transactions |
//!
//! The witness is only the first contradiction, so the first three names come from the whole history. A lost write is
//! always reported, and always first: it must not hide behind a stale read that happened earlier.

use history::{Asked, Attempt, History, Moment, Operation};
use rustc_hash::FxHashSet;
use serde_json::Value;

use super::clock::Clock;
use super::misses::{self, Fate, Miss};
use crate::assessment::Fates;
use crate::evidence::draw::html::Totals;
use crate::evidence::draw::impact::{Loss, key_of, succeeded};
use crate::evidence::isolation::IsolationAnomaly;
use crate::evidence::names::Names;
use crate::shared_sort::SharedSort as _;
use crate::verdict::{By, Witness};

pub(crate) const LOST_WRITE: &str = "lost write";
pub(crate) const STALE_READ: &str = "stale read";
/// `--ignore` matches substrings, so this name must contain neither of the other two.
pub(crate) const MISSED_WRITE: &str = "missed write";

type Op<O> = Attempt<O, <O as Operation>::Ret>;

pub(super) struct Anomaly {
    pub(super) name: String,
    /// The label of the anomaly of transactions that this one explains.
    pub(super) former_name: Option<String>,
    /// What happened, unless the sentence of the witness says it all.
    pub(super) detail: Option<String>,
    /// When the op with the wrong result began, if it is not the culprit of the witness.
    pub(super) culprit: Option<Moment>,
    /// When the op began that the culprit contradicts, if one stands out.
    pub(super) contradicted: Option<Moment>,
    /// The read and the write, if the anomaly is about a missed write.
    pub(super) miss: Option<Miss>,
}

impl Anomaly {
    fn named(name: &str) -> Anomaly {
        Anomaly {
            name: name.to_owned(),
            former_name: None,
            detail: None,
            culprit: None,
            contradicted: None,
            miss: None,
        }
    }
}

/// An invalid history, with everything that its checker has found.
pub(super) struct Evidence<'a, O: Operation> {
    pub(super) history: &'a History<O, O::Ret>,
    pub(super) witness: &'a Witness,
    /// The ops of the witness.
    pub(super) ops: &'a [&'a Op<O>],
    /// The op whose result can't be explained.
    pub(super) culprit: Option<&'a Op<O>>,
    pub(super) fates: Option<&'a Fates>,
    pub(super) isolation: Option<&'a IsolationAnomaly>,
    pub(super) totals: Option<&'a Totals>,
    pub(super) names: &'a Names,
    pub(super) clock: Clock,
}

impl<'a, O: Operation> Evidence<'a, O> {
    /// The anomalies that the history proves, with the main one first.
    pub(super) fn anomalies(&self) -> Vec<Anomaly> {
        // Only the user knows what the ops of an application mean.
        if self.witness.by.engine == By::INVARIANT {
            return Vec::new();
        }
        if let Some(fates) = self.fates {
            return self.loss_found_by_checker(fates).into_iter().collect();
        }

        // Some models allow stale reads, so a miss is an anomaly only if it is what the checker has objected to.
        let misses = misses::find(self.history);
        let of_witness = self.anomaly_of_witness();
        let is_about_misses = self.is_about_misses(&misses, of_witness.is_some());
        let loss = self.loss(&misses, is_about_misses);
        if !is_about_misses {
            return loss.into_iter().chain(of_witness).collect();
        }

        // If a loss is proven, misses with an unknown fate are most likely a part of it, and add nothing.
        let stale = self.best(misses.iter().filter(|miss| miss.fate == Fate::Survived));
        let undecided = if loss.is_some() { None } else { self.undecided(&misses) };
        let mut others: Vec<&Miss> = stale.into_iter().chain(undecided).collect();
        others.shared_sort_by_key(|miss| (!self.is_in_witness(miss), miss.read));
        if self.isolation.is_some_and(|isolation| !isolation.forbids_stale_reads) {
            others.clear();
        }

        let mut anomalies: Vec<Anomaly> = loss.into_iter().collect();
        anomalies.extend(others.into_iter().map(|miss| self.describe(miss)));
        for anomaly in &mut anomalies {
            anomaly.former_name = self.former_name(&anomaly.name, &misses);
        }
        anomalies
    }

    /// The anomaly of a witness whose rule the checker has named.
    pub(super) fn violation(&self, rule: &str) -> Anomaly {
        let fates = if rule == LOST_WRITE { self.fates } else { None };
        fates.and_then(|fates| self.loss_found_by_checker(fates)).unwrap_or_else(|| Anomaly::named(rule))
    }

    /// The anomaly that the ops of the witness show by themselves.
    fn anomaly_of_witness(&self) -> Option<Anomaly> {
        if let Some(isolation) = self.isolation {
            return Some(Anomaly::named(&isolation.label));
        }
        let register = self.register()?;
        register.aborted_read().or_else(|| register.lost_update())
    }

    /// True if missed writes explain the witness. `has_name` says whether the witness has a name of its own.
    fn is_about_misses(&self, misses: &[Miss], has_name: bool) -> bool {
        let mut in_witness = misses.iter().filter(|miss| self.is_in_witness(miss));
        if let Some(isolation) = self.isolation {
            let is_forbidden = |miss: &Miss| isolation.forbids_stale_reads || miss.fate == Fate::Lost;
            return isolation.can_follow_from_missed_write && in_witness.any(is_forbidden);
        }
        // Reads that disagree on the order of concurrent writes don't show which of them has missed one.
        let reads_old_value = || self.register().is_some_and(|register| register.reads_written_value());
        !has_name && (in_witness.next().is_some() || reads_old_value())
    }

    fn is_in_witness(&self, miss: &Miss) -> bool {
        let read = self.history.attempts[miss.read].invoked;
        self.ops.iter().any(|op| op.invoked == read)
    }

    /// The miss to describe: one from the witness if possible, since the user sees those ops.
    fn best<'m>(&self, misses: impl Iterator<Item = &'m Miss>) -> Option<&'m Miss> {
        misses.min_by_key(|miss| !self.is_in_witness(miss))
    }

    /// The lost write, if there is one. A write that was read but never acknowledged counts only if `is_about_misses`.
    fn loss(&self, misses: &[Miss], is_about_misses: bool) -> Option<Anomaly> {
        let lost = misses.iter().filter(|miss| miss.fate == Fate::Lost);
        let is_acknowledged = |miss: &&Miss| succeeded(&self.history.attempts[miss.write]).is_some();
        if let Some(miss) = self.best(lost.clone().filter(is_acknowledged)) {
            return Some(self.describe(miss));
        }
        // The count of lost writes also understands event streams and counters that go down.
        if Loss::of(self.history, true).lost > 0 {
            let detail = Some("the final reads miss an acknowledged write".to_owned());
            return Some(Anomaly { detail, ..Anomaly::named(LOST_WRITE) });
        }
        if is_about_misses { self.best(lost).map(|miss| self.describe(miss)) } else { None }
    }

    fn loss_found_by_checker(&self, fates: &Fates) -> Option<Anomaly> {
        if fates.lost.is_empty() {
            return None;
        }
        let write = self.ops.iter().find(|op| op.completed.is_some_and(|at| fates.lost.contains(&at)));
        Some(Anomaly { contradicted: write.map(|op| op.invoked), ..Anomaly::named(LOST_WRITE) })
    }

    /// A miss that may be a loss.
    ///
    /// On a busy register, most missed writes are overwritten before anyone reads them again. If the same node has
    /// provably served a stale read, we count those misses as more of the same.
    fn undecided<'m>(&self, misses: &'m [Miss]) -> Option<&'m Miss> {
        let node = |op: usize| self.history.attempts[op].node;
        let stale_nodes: FxHashSet<_> =
            misses.iter().filter(|miss| miss.fate == Fate::Survived).map(|miss| node(miss.read)).collect();
        self.best(misses.iter().filter(|miss| match miss.fate {
            Fate::Unknown | Fate::Disputed { spans_fault: true } => true,
            Fate::Overwritten => !stale_nodes.contains(&node(miss.read)),
            // Here, the read that may be stale is the one that showed the write.
            Fate::Disputed { spans_fault: false } => !stale_nodes.contains(&node(miss.proof)),
            Fate::Lost | Fate::Survived => false,
        }))
    }

    /// The label of the transactions in the witness, if the anomaly with this name is the cause.
    fn former_name(&self, name: &str, misses: &[Miss]) -> Option<String> {
        let is_cause = misses.iter().any(|miss| miss.fate.name() == name && self.is_in_witness(miss));
        if is_cause { self.isolation.map(|isolation| isolation.label.clone()) } else { None }
    }

    fn describe(&self, miss: &Miss) -> Anomaly {
        let read = &self.history.attempts[miss.read];
        let write = &self.history.attempts[miss.write];
        let proof = &self.history.attempts[miss.proof];

        let key = key_of(&miss.place).map_or_else(String::new, |key| format!(" of {key}"));
        let node = read.node.map_or_else(String::new, |node| format!(" from {node}"));
        let answered = self.clock.precise().at(read.completed.unwrap_or(read.invoked));
        let how = if miss.proof == miss.write { "acknowledged" } else { "read" };
        let known = self.clock.precise().at(proof.completed.unwrap_or(proof.invoked));
        let fate = match miss.fate {
            Fate::Lost => "the final reads don't have that write",
            Fate::Survived => "another read shows that the write survived",
            Fate::Overwritten | Fate::Unknown => {
                "the history can't tell whether the write was lost or the read was stale"
            }
            Fate::Disputed { .. } => {
                "the history can't tell whether the write was lost or the earlier read was stale"
            }
        };
        Anomaly {
            detail: Some(format!(
                "a read{key}{node} {answered} misses a write that was {how} {known}; {fate}"
            )),
            culprit: Some(read.invoked),
            contradicted: Some(write.invoked),
            miss: Some(miss.clone()),
            ..Anomaly::named(miss.fate.name())
        }
    }

    /// The ops on the culprit's key, if that key is a register.
    fn register(&self) -> Option<Register<'a, O>> {
        let culprit = self.culprit?;
        let answered = succeeded(culprit)?;
        let same_key: Vec<_> = self.history.attempts.iter().filter(|op| op.key == culprit.key).collect();
        let is_register =
            same_key.iter().all(|op| ["read", "write", "cas"].contains(&op.op.ask().f.as_str()));
        is_register.then_some(Register { same_key, ops: self.ops, culprit, answered })
    }
}

impl Fate {
    /// The name of the anomaly in which a missed write has this fate.
    pub(super) fn name(self) -> &'static str {
        match self {
            Fate::Lost => LOST_WRITE,
            Fate::Survived => STALE_READ,
            Fate::Overwritten | Fate::Disputed { .. } | Fate::Unknown => MISSED_WRITE,
        }
    }
}

/// A contradiction on one register.
struct Register<'a, O: Operation> {
    same_key: Vec<&'a Op<O>>,
    ops: &'a [&'a Op<O>],
    culprit: &'a Op<O>,
    answered: Moment,
}

impl<O: Operation> Register<'_, O> {
    fn aborted_read(&self) -> Option<Anomaly> {
        let value = read(self.culprit)?;
        let failed = self.ops.iter().find(|op| op.failed() && assigned(op).as_ref() == Some(&value))?;
        let anomaly = Anomaly { contradicted: Some(failed.invoked), ..Anomaly::named("aborted read") };
        (self.writers_of(&value) == 0).then_some(anomaly)
    }

    fn lost_update(&self) -> Option<Anomaly> {
        let value = replaced(self.culprit)?;
        let mut others = self.ops.iter().filter(|op| op.invoked != self.culprit.invoked);
        let other = others.find(|op| replaced(op).as_ref() == Some(&value))?;
        let contradicted = Some(other.invoked.min(self.culprit.invoked));
        (self.writers_of(&value) == 1).then(|| Anomaly { contradicted, ..Anomaly::named("lost update") })
    }

    /// True if the culprit has read a value that the register may once have held.
    fn reads_written_value(&self) -> bool {
        read(self.culprit).is_some_and(|value| self.writers_of(&value) > 0)
    }

    /// How many ops may have written this value before the culprit ended.
    fn writers_of(&self, value: &Value) -> usize {
        let in_time = self.same_key.iter().filter(|op| op.invoked < self.answered);
        let possible = in_time.filter(|op| op.is_open() || succeeded(op).is_some());
        possible.filter(|op| assigned(op).as_ref() == Some(value)).count()
    }
}

/// The value that a read has returned.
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

/// The value that a compare-and-set has replaced by another.
fn replaced<O: Operation>(op: &Op<O>) -> Option<Value> {
    let Asked { f, value } = op.op.ask();
    (f == "cas" && succeeded(op).is_some() && value[0] != value[1]).then(|| value[0].clone())
}
