//! Checks set and broadcast histories as Maelstrom does (Jepsen's `set-full`), and measures how long elements
//! take to become visible.
//!
//! An element becomes *known* as soon as its add succeeds or a read returns it. Among the reads that complete
//! after the add was invoked, consider the read that was invoked last. The element is *stable* if that read
//! contains it. It is *lost* if that read lacks it and was invoked after the element became known.
//!
//! So only the last read decides, whichever node serves it. An element's *stable latency* is the time from
//! when it became known to the invocation of the last read that lacks it.

use std::collections::BTreeMap;

use history::Moment;
use serde::Serialize;
use serde_json::Value;

use super::DriverVerdict;
use super::typed::{PlainAttempt, finding, named};
use crate::driver::MILLISECOND;
use crate::driver::record::PlainHistory;

/// Statistics about the elements of a set.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub(crate) struct SetFigures {
    /// How many adds were invoked.
    pub(crate) attempted: u64,
    /// The elements that the last read lacks, although they had been acknowledged or read before it began.
    pub(crate) lost: Vec<u64>,
    /// The elements whose fate is unclear: the last read didn't return them, but doesn't prove that they were
    /// lost.
    pub(crate) never_read: Vec<u64>,
    /// The *stable latency* of each surviving element: the milliseconds from when it was first acknowledged
    /// or read until the last read that lacked it. Sorted in ascending order.
    #[serde(skip)]
    pub(crate) latencies: Vec<u64>,
}

impl SetFigures {
    /// The stable latency at this percentile, in milliseconds.
    pub(crate) fn latency(&self, percentile: usize) -> Option<u64> {
        let last = self.latencies.len().checked_sub(1)?;
        Some(self.latencies[last.min(self.latencies.len() * percentile / 100)])
    }
}

struct Element<'a> {
    value: u64,
    add: &'a PlainAttempt,
    /// When the element was first acknowledged or read, and by which op.
    known: Option<(Moment, &'a PlainAttempt)>,
    last_present: Option<&'a PlainAttempt>,
    last_absent: Option<&'a PlainAttempt>,
}

pub(super) fn check(history: &PlainHistory) -> (DriverVerdict, SetFigures) {
    let elements = follow(history);
    let mut figures = SetFigures { attempted: elements.len() as u64, ..SetFigures::default() };
    let mut first_loss = None;
    for Element { value, known, last_present, last_absent, .. } in elements {
        let began = |read: Option<&PlainAttempt>| read.map(|read| read.invoked.index);
        match (known, last_absent) {
            (Some((known, _)), _) if began(last_present) > began(last_absent) => {
                let absent = last_absent.map_or(0, |read| read.invoked.time);
                figures.latencies.push(absent.saturating_sub(known.time) / MILLISECOND);
            }
            (Some((known, source)), Some(read)) if known.index < read.invoked.index => {
                figures.lost.push(value);
                first_loss.get_or_insert((value, source, read));
            }
            _ => figures.never_read.push(value),
        }
    }
    figures.latencies.sort_unstable();

    let verdict = if let Some((value, source, read)) = first_loss {
        let verb = if source.op.0.f == "read" { "showed" } else { "acknowledged" };
        let others = match figures.lost.len() - 1 {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let sentence = format!(
            "{} {verb} the value {value}, but the last read, {}, lacks it{others}",
            named(source),
            named(read)
        );
        DriverVerdict::Invalid(finding("lost", sentence, &[source, read]))
    } else if figures.latencies.is_empty() {
        DriverVerdict::Unknown("no element was added and then read".to_owned())
    } else {
        DriverVerdict::Valid
    };
    (verdict, figures)
}

/// Finds, for each element, when it became known and the last reads with and without it.
fn follow(history: &PlainHistory) -> Vec<Element<'_>> {
    let mut elements: Vec<Element<'_>> = Vec::new();
    let mut positions = BTreeMap::new();
    for add in history.attempts.iter().filter(|attempt| attempt.op.0.f != "read") {
        let Some(value) = add.op.0.value.as_u64() else { continue };
        let known = add.ret().and(add.completed).map(|end| (end, add));
        positions.insert(value, elements.len());
        elements.push(Element { value, add, known, last_present: None, last_absent: None });
    }

    // Reads are visited in invocation order, so `last_present` and `last_absent` end up holding the latest
    // reads.
    for read in history.attempts.iter().filter(|attempt| attempt.op.0.f == "read") {
        let Some((shown, end)) =
            read.ret().and_then(|answered| answered.value.as_array()).zip(read.completed)
        else {
            continue;
        };
        let mut is_shown = vec![false; elements.len()];
        for position in shown.iter().filter_map(Value::as_u64).filter_map(|value| positions.get(&value)) {
            is_shown[*position] = true;
        }
        let begun = elements.iter_mut().take_while(|element| element.add.invoked.index < end.index);
        for (element, is_shown) in begun.zip(is_shown) {
            if !is_shown {
                element.last_absent = Some(read);
                continue;
            }
            element.last_present = Some(read);
            if element.known.is_none_or(|(known, _)| end.index < known.index) {
                element.known = Some((end, read));
            }
        }
    }
    elements
}

#[cfg(test)]
mod tests {
    use history::{Completion, Kind, Line, Observation, Pairing, Plain, Process};
    use rand::RngExt as _;

    use super::*;
    use crate::driver::random::Stream;
    use crate::driver::workloads::Op;

    /// One add, and a few reads that overlap with it and with each other. Each line takes a millisecond.
    fn random_history(seed: u64) -> PlainHistory {
        let rng = &mut Stream::Ops.of(seed);
        let mut pairing = Pairing::default();
        let mut open = Vec::new();
        for index in 0..12 {
            let (process, kind) = if index == 2 || open.is_empty() || rng.random() {
                open.push(index);
                let op = if index == 2 { Op::new("add", 7) } else { Op::new("read", ()) };
                (index, Kind::Invoke(Plain(op.asked)))
            } else {
                let value = if rng.random() { vec![7] } else { Vec::new() }.into();
                (
                    open.swap_remove(rng.random_range(0..open.len())),
                    Kind::Ok(Completion { value, result: None }),
                )
            };
            let time = index * MILLISECOND;
            let process = Process(process);
            pairing.push(Line::Client(Observation { index, time, process, node: None, key: None, kind }));
        }
        pairing.finish()
    }

    #[test]
    fn verdict_and_latency_follow_the_definition() {
        let mut counts = BTreeMap::new();
        for seed in 0..2000 {
            let history = random_history(seed);
            let end = |op: &PlainAttempt| op.completed.map(|at| at.index).filter(|end| *end > 2);
            let shows = |op: &PlainAttempt| op.op.0.f == "add" || op.ret().unwrap().value[0] == 7;
            let ended: Vec<_> = history.attempts.iter().filter(|op| end(op).is_some()).collect();
            let known = ended.iter().filter(|op| shows(op)).filter_map(|op| end(op)).min();
            let reads: Vec<_> = ended.into_iter().filter(|op| op.op.0.f == "read").collect();
            let stale = reads.iter().filter(|read| !shows(read)).map(|read| read.invoked.index).max();

            let expected = match (reads.last(), known) {
                (Some(last), Some(known)) if shows(last) => {
                    ("valid", Some(stale.unwrap_or(0).saturating_sub(known)))
                }
                (Some(last), Some(known)) if known < last.invoked.index => ("invalid", None),
                _ => ("unknown", None),
            };
            let (verdict, figures) = check(&history);
            assert_eq!((verdict.word(), figures.latency(50)), expected, "seed {seed}");
            *counts.entry(expected.0).or_insert(0) += 1;
        }
        assert!(counts.len() == 3 && counts.values().all(|count| *count > 100), "{counts:?}");
    }
}
