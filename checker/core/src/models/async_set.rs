//! Checks sets under asynchronous replication, where the system may lose recently acknowledged adds but must
//! report how many it lost.
//!
//! Such a system is not linearizable, but still gives guarantees. A set is an append-only list that a
//! failover may truncate, so any two versions share a prefix and nothing else. The last read of each set
//! determines which adds were lost. The rules are:
//!
//! 1. The surviving elements of any read are a common prefix of that read and the last read.
//! 2. An element must survive if it appears in a read that began at least one *window* after the add was
//!    acknowledged. The node that served the read has either waited for the replicas or inherited the
//!    element. All times are measured by the clients, so no node clocks are compared.
//! 3. The system's count of lost adds matches the history. It may be higher by up to the number of adds with
//!    an unknown outcome, which the system may also have acknowledged. It may be lower only if server
//!    processes have exited since, because their acknowledgements are unknown.
//!
//! As JSON:
//!
//! - `"f":"add","value":7` returns `"value":7`.
//! - `"f":"read","value":null` returns the elements in the order in which they were added: `"value":[7,3]`.
//! - `"f":"losses","value":null` returns `"value":{"writes":2,"unknown":0,"window":100}`. The window is in
//!   milliseconds.
//!
//! Clients invoke `losses` once, after the last reads, on a separate key. Without it, only the first rule
//! applies.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use history::{Attempt, Completion, History, Invocation, Operation, Unreadable};
use nemesis::{Fault, Skew};
use serde_json::{Value, json};

use crate::TimeUse;
use crate::evidence::explain::witness_op;
use crate::evidence::proof;
use crate::interface::{Audit, Budget, Caveat, Checker};
use crate::models::interned::{self, Shown};
use crate::models::{bad_value, fields, unique_values};
use crate::span::{Span, by_key};
use crate::verdict::{By, Verdict, Witness};

/// An op on a set, or on the whole system.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Adds an element. A history must add each element only once.
    Add(u64),
    /// Returns all elements.
    Read,
    /// Returns the system's own count of lost writes.
    Losses,
}

/// The result of an op.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The element was added.
    Added,
    /// The elements, in the order in which they were added.
    Elements(Arc<[u64]>),
    /// The system's own count of the writes that it lost.
    Losses(Losses),
}

/// A system's own report of lost writes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Losses {
    /// The number of acknowledged writes that were lost.
    pub writes: u64,
    /// The number of server processes that exited before they could report their losses.
    pub unknown: u64,
    /// The time after its acknowledgement during which a write may be lost, in milliseconds. 0 allows no
    /// loss.
    pub window: u64,
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, value) = match *self {
            Op::Add(value) => ("add", interned::value(value)),
            Op::Read => ("read", Value::Null),
            Op::Losses => ("losses", Value::Null),
        };
        Invocation { f: f.to_owned(), value }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        match invocation.f.as_str() {
            "add" => match interned::number(&invocation.value) {
                Some(value) => Ok(Op::Add(value)),
                None => Err(bad_value("add", "one value, such as 7 or \"a\"", &invocation.value)),
            },
            "read" if invocation.value.is_null() => Ok(Op::Read),
            "losses" if invocation.value.is_null() => Ok(Op::Losses),
            "read" | "losses" => Err(bad_value(&invocation.f, "null in its invocation", &invocation.value)),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "add, read, losses" }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        let value = match ret {
            Ret::Added => self.invocation().value,
            Ret::Elements(elements) => elements.iter().copied().map(interned::value).collect(),
            Ret::Losses(Losses { writes, unknown, window }) => {
                json!({ "writes": writes, "unknown": unknown, "window": window })
            }
        };
        Completion { value, result: None }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let value = &completion.value;
        match self {
            Op::Add(_) => fields::no_result(self, completion)?,
            Op::Read => fields::result_in_value("read", completion)?,
            Op::Losses => fields::result_in_value("losses", completion)?,
        }
        let read = match self {
            Op::Add(asked) => {
                (value.is_null() || interned::number(value) == Some(*asked)).then_some(Ret::Added)
            }
            Op::Read => {
                let all = value.as_array().and_then(|all| all.iter().map(interned::number).collect());
                all.map(Ret::Elements)
            }
            Op::Losses => {
                let number = |name| value[name].as_u64();
                let all = number("writes").zip(number("unknown")).zip(number("window"));
                all.map(|((writes, unknown), window)| Ret::Losses(Losses { writes, unknown, window }))
            }
        };
        let expected = match self {
            Op::Add(_) => "the same as in its invocation, or null",
            Op::Read => "a list of values",
            Op::Losses => r#"like {"writes":2,"unknown":0,"window":100}"#,
        };
        read.ok_or_else(|| bad_value(&self.invocation().f, expected, value))
    }

    /// `losses` doesn't count as a read, because it returns no elements.
    fn is_read(&self) -> bool {
        *self == Op::Read
    }
}

type Attempted = Attempt<Op, Ret>;

/// A checker for asynchronously replicated sets. Only recent adds may be lost, and the system must report
/// their number correctly.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AsyncSet;

impl Checker<Op, Ret> for AsyncSet {
    fn name(&self) -> &'static str {
        "async-set"
    }

    fn time_use(&self, op: &Op) -> TimeUse {
        // Timestamps are needed only to check the time window in which writes may be lost, and only a
        // `losses` op reports that window.
        if op.invocation().f == "losses" { TimeUse::Required } else { TimeUse::None }
    }

    fn check(&self, history: &History<Op, Ret>, _: &Budget) -> Verdict {
        let Err(Clash { sentence, ops }) = contradiction(history) else {
            return Verdict::Valid { linearization: None };
        };
        let key = ops.first().and_then(|op| op.key.clone()).filter(|key| {
            // The witness has a key only if all of its ops share that key.
            ops.iter().all(|op| op.key.as_ref() == Some(key))
        });
        let span =
            |attempt| Span::new(attempt, Attempted::ret(attempt).and(attempt.completed).map(|at| at.index));
        let mut shown: Vec<Span<'_, Op>> = ops.into_iter().map(span).collect();
        shown.sort_by_key(Span::from);
        let witness = Witness {
            sentence,
            key,
            by: By { engine: By::LAST_READS.into(), since: "every element is added once".into() },
            prefix_ends: history.lines.saturating_sub(1),
            // The witness covers the whole history, because losses only become visible in the last reads.
            shortest: false,
            ops: shown.iter().map(|span| witness_op(span, true, true)).collect(),
            minimal: true,
            since: None,
            others: 0,
            states: Vec::new(),
        };
        Verdict::Invalid { witness: Box::new(witness) }
    }

    fn audit(&self) -> Option<Audit<Op, Ret>> {
        Some(audit)
    }
}

/// Checks that elements are unique. If `losses` was invoked, it must have returned, always with the same
/// result.
fn audit(history: &History<Op, Ret>) -> Option<Caveat> {
    let repeated = unique_values::repeated(history, "an element", |attempt| match attempt.op {
        Op::Add(element) => Some((attempt.key.as_ref(), element)),
        Op::Read | Op::Losses => None,
    });
    if repeated.is_some() {
        return repeated;
    }
    let asked: Vec<&Attempted> = history.attempts.iter().filter(|attempt| attempt.op == Op::Losses).collect();
    let results: Vec<&Ret> = asked.iter().filter_map(|attempt| attempt.ret()).collect();
    let why = if results.is_empty() && !asked.is_empty() {
        "no `losses` returned, so the number of lost adds was not checked"
    } else if results.windows(2).any(|pair| pair[0] != pair[1]) {
        "`losses` returned different results, and only the last one is checked: call it once, after the last reads"
    } else {
        return None;
    };
    Some(Caveat::Unchecked(why.to_owned()))
}

/// A contradiction: a sentence, and the ops that it names.
struct Clash<'a> {
    sentence: String,
    ops: Vec<&'a Attempted>,
}

/// The adds that are missing at the end.
#[derive(Default)]
struct Missing<'a> {
    /// The acknowledged adds that are missing.
    lost: Vec<&'a Attempted>,
    /// The number of other adds that may be lost, because their outcome is unknown or no read followed them.
    unknown: u64,
}

fn contradiction(history: &History<Op, Ret>) -> Result<(), Clash<'_>> {
    let losses = history.attempts.iter().rev().find_map(|attempt| match attempt.ret() {
        Some(Ret::Losses(losses)) => Some((attempt, *losses)),
        _ => None,
    });
    let window =
        losses.map(|(_, losses)| (losses.window, losses.window.saturating_mul(100) / slowest_clock(history)));
    let mut missing = Missing::default();
    for (_, attempts) in &by_key(history) {
        check_set(attempts, window, &mut missing)?;
    }
    losses.map_or(Ok(()), |(attempt, losses)| check_count(history, &missing, attempt, losses))
}

/// Returns the slowest rate of any node's clock, as a percentage of real time. Nodes measure the window in
/// which writes may be lost with their own clocks, so a slow clock lengthens it.
fn slowest_clock(history: &History<Op, Ret>) -> u64 {
    let drift = |fault: Fault| match fault {
        Fault::Clock { skew: Skew::Drift { percent }, .. } => Some(percent),
        _ => None,
    };
    let slowest = history.nemesis.iter().filter_map(|line| drift(proof::fault(line)?)).min();
    u64::try_from(100 + i64::from(slowest.unwrap_or_default().min(0))).unwrap_or(100).max(1)
}

fn elements(attempt: &Attempted) -> Option<&[u64]> {
    if let Some(Ret::Elements(elements)) = attempt.ret() { Some(elements) } else { None }
}

/// Returns the op's completion line, or its invocation line if it never completed.
fn index(attempt: &Attempted) -> u64 {
    attempt.completed.unwrap_or(attempt.invoked).index
}

/// Checks one set, and records its lost adds in `missing`.
///
/// `window` is the time after an acknowledgement during which an add may be lost, in milliseconds. It holds
/// the value that the system reported, and the real duration under the slowest node clock.
fn check_set<'a>(
    attempts: &[&'a Attempted],
    window: Option<(u64, u64)>,
    missing: &mut Missing<'a>,
) -> Result<(), Clash<'a>> {
    let mut adds: HashMap<u64, &Attempted> = HashMap::new();
    for attempt in attempts {
        if let Op::Add(value) = attempt.op
            && unique_values::replaces(attempt, adds.get(&value).copied())
        {
            adds.insert(value, attempt);
        }
    }
    let reads = || attempts.iter().filter_map(|attempt| Some((*attempt, elements(attempt)?)));
    let Some((last, left)) = reads().next_back() else {
        // The set was never read, so any add may have been lost.
        missing.unknown += adds.values().filter(|add| !add.failed()).count() as u64;
        return Ok(());
    };
    let there: HashSet<u64> = left.iter().copied().collect();
    for (read, shown) in reads() {
        let mut seen = HashSet::new();
        for value in shown {
            let add = adds.get(value).filter(|add| !add.failed());
            let why = match add {
                Some(add) if add.invoked.index > index(read) => "was added later",
                Some(_) if !seen.insert(value) => "is shown twice",
                Some(_) => continue,
                None => "was never added",
            };
            let sentence = format!("{} {why} (index {})", Shown(*value), index(read));
            return Err(Clash { sentence, ops: add.copied().into_iter().chain([read]).collect() });
        }
        let kept = shown.iter().zip(left).take_while(|(shown, left)| shown == left).count();
        if let Some(value) = shown[kept..].iter().find(|value| there.contains(value)) {
            let sentence = format!(
                "{} is still there at the end (index {}), but not everything before it in an earlier read (index {})",
                Shown(*value),
                index(last),
                index(read)
            );
            return Err(Clash { sentence, ops: vec![read, last] });
        }
        let Some((window, longest)) = window else { continue };
        for value in &shown[kept..] {
            let Some((add, answered)) =
                adds.get(value).and_then(|add| Some((*add, add.ret().and(add.completed)?)))
            else {
                continue;
            };
            let age = read.invoked.time.saturating_sub(answered.time) / 1_000_000;
            if read.invoked.index > answered.index && age >= longest.max(1) {
                let sentence = format!(
                    "{} is lost (index {}), though a read that began {age} ms after its add was answered shows it (index \
                     {}), and only the writes of the last {window} ms may be lost",
                    Shown(*value),
                    index(last),
                    index(read)
                );
                return Err(Clash { sentence, ops: vec![add, read, last] });
            }
        }
    }
    for (value, add) in adds {
        if there.contains(&value) || add.failed() {
            continue;
        }
        match add.ret().and(add.completed) {
            Some(answered) if answered.index < last.invoked.index => missing.lost.push(add),
            // The last read proves nothing about an add that wasn't acknowledged before it began.
            Some(_) | None => missing.unknown += 1,
        }
    }
    Ok(())
}

/// Checks the number of lost writes that the system reported against the adds that are missing from the last
/// reads.
fn check_count<'a>(
    history: &'a History<Op, Ret>,
    missing: &Missing<'a>,
    attempt: &'a Attempted,
    losses: Losses,
) -> Result<(), Clash<'a>> {
    let Losses { writes, unknown, window } = losses;
    let may_end = |fault: &Fault| fault.kind().ends_nodes();
    // A removed member exits after handing off its data. The history doesn't record when, so assume that it
    // exits at the very end.
    let is_removed = history.nemesis.iter().any(|line| line.f == "membership");
    // After a disk fault or a graceful stop, the node may exit at any time before the heal, so take the heal
    // as the time of the exit.
    let ends_late = |fault: &Fault| {
        matches!(fault, Fault::FullDisk { .. } | Fault::FailedSync { .. } | Fault::Restart { .. })
    };
    let ends = history.nemesis.iter().filter(|line| {
        let heals = line.f.starts_with(proof::HEAL);
        proof::fault(line).is_some_and(|fault| may_end(&fault) && (!heals || ends_late(&fault)))
    });
    let last_end = if is_removed { Some(u64::MAX) } else { ends.map(|line| line.index).max() };
    let last_end = last_end.filter(|_| unknown > 0);
    // A server process that exited may not have reported its losses, and redirects hide which process
    // acknowledged an add. So require the system's count to include only the lost adds that were invoked
    // after the last exit.
    let runs = |add: &&&Attempted| last_end.is_none_or(|end| end < add.invoked.index);
    let mut lost: Vec<&Attempted> = missing.lost.iter().filter(runs).copied().collect();
    lost.sort_by_key(|add| add.invoked.index);
    let (all, known) = (missing.lost.len() as u64, lost.len() as u64);
    let sentence = if window == 0 && all > 0 {
        format!("{all} acknowledged writes were lost, but none may be")
    } else if writes < known {
        format!("{known} writes that running processes had acknowledged were lost, and {writes} were counted")
    } else if writes > all + missing.unknown {
        let open = missing.unknown;
        format!(
            "{writes} lost writes were counted, but only {all} are missing, and {open} with an unknown outcome"
        )
    } else {
        return Ok(());
    };
    let first = lost.first().or(missing.lost.first()).map_or_else(String::new, |add| {
        let Op::Add(value) = add.op else { return String::new() };
        format!("; the first missing one is {} (index {})", Shown(value), index(add))
    });
    Err(Clash { sentence: format!("{sentence} (index {}){first}", index(attempt)), ops: vec![attempt] })
}

#[cfg(test)]
mod tests;
