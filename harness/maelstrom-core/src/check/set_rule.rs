//! Maelstrom's rule for sets, which is Jepsen's `set-full`, and the latencies that the challenges grade.
//!
//! An element is *known* when its add, or a read that shows it, first ends. Of the reads that end after its add began,
//! take the last to begin that shows it, and the last to begin that lacks it. The element is *stable* if the one that
//! shows it began later. It is *lost* if the one that lacks it began later, and after the element was known.
//!
//! So only the very last read decides, whichever node it asks. Its *stable latency* is the time from the moment at which
//! an element was known to the start of the last read that lacks it.

use std::collections::BTreeMap;

use history::Moment;
use serde::Serialize;
use serde_json::Value;

use super::Verdict;
use super::typed::{PlainAttempt, finding, named};
use crate::MILLISECOND;
use crate::record::PlainHistory;

/// What became of the elements of a set.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct SetFigures {
    /// How many adds were invoked.
    pub attempted: u64,
    /// The elements that the last read lacks.
    pub lost: Vec<u64>,
    /// The elements that are neither stable nor lost.
    pub never_read: Vec<u64>,
    /// The stable latency of each stable element in milliseconds, in ascending order.
    #[serde(skip)]
    pub latencies: Vec<u64>,
}

impl SetFigures {
    /// The stable latency at this percentile, in milliseconds.
    pub fn latency(&self, percentile: usize) -> Option<u64> {
        let last = self.latencies.len().checked_sub(1)?;
        Some(self.latencies[last.min(self.latencies.len() * percentile / 100)])
    }
}

struct Element<'a> {
    value: u64,
    add: &'a PlainAttempt,
    /// When it became known, and by which op.
    known: Option<(Moment, &'a PlainAttempt)>,
    last_present: Option<&'a PlainAttempt>,
    last_absent: Option<&'a PlainAttempt>,
}

pub(super) fn check(history: &PlainHistory) -> (Verdict, SetFigures) {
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
            more => format!(", and {more} more"),
        };
        let sentence =
            format!("{} {verb} {value}, but the last read, {}, lacks it{others}", named(source), named(read));
        Verdict::Invalid(finding("lost", sentence, &[source, read]))
    } else if figures.latencies.is_empty() {
        Verdict::Unknown("no element was added and then read".to_owned())
    } else {
        Verdict::Valid
    };
    (verdict, figures)
}

/// Follows each element through all reads.
fn follow(history: &PlainHistory) -> Vec<Element<'_>> {
    let mut elements: Vec<Element<'_>> = Vec::new();
    let mut positions = BTreeMap::new();
    for add in history.attempts.iter().filter(|attempt| attempt.op.0.f != "read") {
        let Some(value) = add.op.0.value.as_u64() else { continue };
        let known = add.ret().and(add.completed).map(|end| (end, add));
        positions.insert(value, elements.len());
        elements.push(Element { value, add, known, last_present: None, last_absent: None });
    }

    // Attempts are in the order of their invocations, so a later read replaces an earlier one.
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
