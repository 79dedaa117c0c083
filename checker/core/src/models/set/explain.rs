//! Explains why a set read is invalid.
//!
//! A read claims that its values had been added, and that no others had. Four cases cover most
//! contradictions:
//!
//! - The read includes a value that was never added.
//! - It is missing a value that was present earlier.
//! - Neither of two reads is a subset of the other.
//! - It includes a value but is missing an older one.

use std::collections::BTreeSet;

use crate::evidence::explain::{Explanation, Refuted, by_listing_ops, in_general, index, place};
use crate::models::interned::{self, Shown};
use crate::set::{Op, Ret, Set, listed};
use crate::span::Span;

type Prefix<'r, 'a> = &'r Refuted<'a, Set>;

/// Explains why a read can't be linearized.
pub(crate) fn explain(refuted: Prefix<'_, '_>) -> Explanation {
    let Some(Ret::Elements(shown)) = refuted.culprit().ret() else { return in_general(refuted) };
    listed_twice(refuted, shown)
        .or_else(|| never_added(refuted, shown))
        .or_else(|| lost(refuted, shown))
        .or_else(|| unordered(refuted, shown))
        .or_else(|| skipped(refuted, shown))
        .or_else(|| by_listing_ops(refuted, statement))
        .unwrap_or_else(|| in_general(refuted))
}

// --- the contradictions ---------------------------------------------------------------------------

/// Detects a read that contains a duplicate.
fn listed_twice(refuted: Prefix<'_, '_>, shown: &BTreeSet<u64>) -> Option<Explanation> {
    let value = Shown(shown.iter().copied().find_map(interned::repeated)?);
    let answer = statement(refuted.culprit());
    let sentence = format!("{answer}, with {value} more than once, but a set has each value once");
    Some(Explanation { sentence, named: vec![refuted.culprit] })
}

/// Detects a read of a value that no op can have added.
fn never_added(refuted: Prefix<'_, '_>, shown: &BTreeSet<u64>) -> Option<Explanation> {
    let spans = &refuted.spans;
    let adds = |span: &Span<'_, Op>, value| span.attempt.op == Op::Add(value);
    let asked = |value| spans.iter().any(|span| adds(span, value) && !span.attempt.failed());
    let value = *shown.iter().find(|&&value| !asked(value) && !refuted.initial.contains(&value))?;
    let (answer, shown) = (statement(refuted.culprit()), Shown(value));
    let failed: Vec<usize> = (0..spans.len()).filter(|&op| adds(&spans[op], value)).collect();
    let sentence = if failed.is_empty() {
        format!("{answer}, but no op had tried to add {shown} by then")
    } else {
        let attempts: Vec<String> = failed.iter().map(|&op| op_name(&spans[op])).collect();
        let attempts = attempts.join(" and ");
        format!(
            "{answer}, but {attempts} certainly did not happen, and no other op had tried to add {shown} by then"
        )
    };
    Some(Explanation { sentence, named: [refuted.culprit].into_iter().chain(failed).collect() })
}

/// Detects a read that is missing a value that was present before it began.
fn lost(refuted: Prefix<'_, '_>, shown: &BTreeSet<u64>) -> Option<Explanation> {
    let start = refuted.culprit().from();
    let other = refuted.last_before(|span| span.end() < start && missing(span, shown).is_some())?;
    let span = &refuted.spans[other];
    let value = Shown(missing(span, shown)?);
    let was_present = match span.attempt.op {
        Op::Add(_) => statement(span),
        Op::Read => format!("{} showed {value}", op_name(span)),
    };
    Some(Explanation {
        sentence: format!(
            "{}; {value} is missing, but {was_present} before that read began, and elements are never removed",
            statement(refuted.culprit())
        ),
        named: vec![refuted.culprit, other],
    })
}

/// Detects two reads where neither is a subset of the other.
fn unordered(refuted: Prefix<'_, '_>, shown: &BTreeSet<u64>) -> Option<Explanation> {
    let both = |span: &Span<'_, Op>| match span.ret() {
        Some(Ret::Elements(other)) => {
            Some((*other.difference(shown).next()?, *shown.difference(other).next()?))
        }
        _ => None,
    };
    let other = refuted.last_before(|span| both(span).is_some())?;
    let span = &refuted.spans[other];
    let (lacked, had) = both(span).map(|(lacked, had)| (Shown(lacked), Shown(had)))?;
    Some(Explanation {
        sentence: format!(
            "{}; {lacked} is missing, but {} showed {lacked} and not {had}; since a set only grows, one of two reads must show all that the other shows",
            statement(refuted.culprit()),
            op_name(span)
        ),
        named: vec![refuted.culprit, other],
    })
}

/// Detects a read that includes a value, but is missing one that was present before that value's add began.
fn skipped(refuted: Prefix<'_, '_>, shown: &BTreeSet<u64>) -> Option<Explanation> {
    let spans = &refuted.spans;
    let lacked = |span: &Span<'_, Op>| !span.is_open() && missing(span, shown).is_some();
    let older = (0..spans.len()).filter(|&op| lacked(&spans[op])).min_by_key(|&op| spans[op].end())?;
    let younger = shown.iter().find_map(|&value| {
        let adds = |op: &usize| spans[*op].attempt.op == Op::Add(value) && !spans[*op].attempt.failed();
        let mut adds = (0..spans.len()).filter(adds);
        let only = adds.next().filter(|_| adds.next().is_none())?;
        (spans[only].from() > spans[older].end()).then_some(only)
    })?;
    let value = Shown(missing(&spans[older], shown)?);
    Some(Explanation {
        sentence: format!(
            "{}; {value} is missing, but {} before {} began, and elements are never removed",
            statement(refuted.culprit()),
            statement(&spans[older]),
            op_name(&spans[younger])
        ),
        named: vec![refuted.culprit, older, younger],
    })
}

/// Returns a value that was definitely present after this op but is not in `shown`.
fn missing(span: &Span<'_, Op>, shown: &BTreeSet<u64>) -> Option<u64> {
    match (span.attempt.op, span.ret()?) {
        (Op::Add(value), _) => Some(value).filter(|value| !shown.contains(value)),
        (Op::Read, Ret::Elements(there)) => there.difference(shown).next().copied(),
        (Op::Read, Ret::Added) => None,
    }
}

// --- phrases --------------------------------------------------------------------------------------

/// Describes an op and its result, for example "process 3 read {2, 7} from n1 (index 41)".
fn statement(span: &Span<'_, Op>) -> String {
    match span.ret() {
        Some(Ret::Elements(elements)) => {
            let (process, from) = (span.attempt.process, place("from", span));
            format!("process {process} read {}{from} {}", shown(elements), index(span))
        }
        Some(Ret::Added) => format!("{} was acknowledged", op_name(span)),
        None => format!("{} began", op_name(span)),
    }
}

/// Names an op, for example "process 1's add of 9 to n2 (index 37)".
fn op_name(span: &Span<'_, Op>) -> String {
    let (process, index) = (span.attempt.process, index(span));
    match span.attempt.op {
        Op::Read => format!("process {process}'s read{} {index}", place("from", span)),
        Op::Add(value) => {
            format!("process {process}'s add of {}{} {index}", Shown(value), place("to", span))
        }
    }
}

/// The maximum number of a set's elements that an explanation lists.
const SHOWN: usize = 8;

/// Formats a set for display. Lists only the largest values, because they are usually the newest.
pub(crate) fn shown(elements: &BTreeSet<u64>) -> String {
    if elements.is_empty() {
        return "an empty set".to_owned();
    }
    let hidden = elements.len().saturating_sub(SHOWN);
    let last: Vec<String> =
        elements.iter().skip(hidden).map(|&value| Shown(listed(value)).to_string()).collect();
    let before = if hidden == 0 { String::new() } else { format!("{hidden} values, ") };
    format!("{{{before}{}}}", last.join(", "))
}
