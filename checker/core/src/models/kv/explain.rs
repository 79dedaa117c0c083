//! Explains why the result of a get is invalid.
//!
//! Only a put removes data, and a get's result starts with the value of the last put. Consider a get and an
//! op that completed before it began. If every put of a prefix of the result precedes that op, then no put
//! took effect between the two. The result must then start with the string that the op put or read, or
//! contain the string that it appended. Otherwise, these two ops contradict each other.
//!
//! Two sequential appends must also appear in the result in order. That contradiction involves three ops.

use crate::evidence::explain::{Explanation, Refuted, in_general, index, place};
use crate::kv::{Kv, Op, Ret};
use crate::span::Span;

type Prefix<'r, 'a> = &'r Refuted<'a, Kv>;

/// Explains why a get can't be linearized.
pub(crate) fn explain(refuted: Prefix<'_, '_>) -> Explanation {
    let culprit = refuted.culprit();
    let Some(Ret::Value(text)) = culprit.ret() else { return in_general(refuted) };
    contradiction(refuted, text).unwrap_or_else(|| left_with(refuted))
}

/// Finds a contradiction between two or three ops. A linearizable history has none.
fn contradiction(refuted: Prefix<'_, '_>, text: &str) -> Option<Explanation> {
    let puts = Puts::from_prefix(refuted, text);
    never_written(refuted, text)
        .or_else(|| lost(refuted, text, &puts))
        .or_else(|| swapped(refuted, text, &puts))
}

// --- the contradictions ---------------------------------------------------------------------------

/// Detects a result that ends with a string that no op wrote.
fn never_written(refuted: Prefix<'_, '_>, text: &str) -> Option<Explanation> {
    let ends_so = |span: &Span<'_, Op>| writes(span).is_some_and(|written| text.ends_with(written));
    if text.is_empty() || refuted.spans.iter().any(|span| ends_so(span) && !span.attempt.failed()) {
        return None;
    }
    let answer = statement(refuted.culprit());
    let rejected = (0..refuted.spans.len()).rfind(|&number| ends_so(&refuted.spans[number]));
    let other = rejected.or_else(|| refuted.last_before(|_| true));
    let why = match (rejected, other) {
        (Some(rejected), _) => {
            let rejected = op_name(&refuted.spans[rejected]);
            format!(
                "{rejected} certainly did not happen, and no other op had tried to write a string that it ends with"
            )
        }
        (None, Some(last)) => {
            let last = statement(&refuted.spans[last]);
            format!("no op had tried to write a string that it ends with; last known before: {last}")
        }
        (None, None) => "no op had tried to write a string that it ends with".to_owned(),
    };
    Some(Explanation { sentence: format!("{answer}, but {why}"), named: also(refuted, other) })
}

/// Detects a lost write: the result lacks a string that was present earlier and that no put replaced.
fn lost(refuted: Prefix<'_, '_>, text: &str, puts: &Puts) -> Option<Explanation> {
    let from = refuted.culprit().from();
    let other = refuted.last_before(|span| {
        span.end() < from
            && puts.none_after(span)
            && match (&span.attempt.op, span.ret()) {
                (Op::Put(first), _) | (Op::Get, Some(Ret::Value(first))) => !text.starts_with(&**first),
                (Op::Append(part), _) => !text.contains(&**part),
                (Op::Get, _) => false,
            }
    })?;
    let (answer, shown) = (statement(refuted.culprit()), statement(&refuted.spans[other]));
    let why = if is_put_after(refuted, &refuted.spans[other]) {
        "what was got does not begin with any text that was put after it"
    } else {
        "no later put replaced it"
    };
    Some(Explanation {
        sentence: format!("{answer}, but {shown} before that get began, and {why}"),
        named: also(refuted, Some(other)),
    })
}

/// Detects two sequential appends that appear in the result in reverse order.
fn swapped(refuted: Prefix<'_, '_>, text: &str, puts: &Puts) -> Option<Explanation> {
    let from = refuted.culprit().from();
    let places = refuted.spans.iter().enumerate().filter(|(_, span)| span.end() < from);
    let places: Vec<Place<'_, '_>> = places.filter_map(|all| Place::new(all, text)).collect();
    // `places` is in invocation order. For each of its suffixes, find the append whose last occurrence in the
    // result comes first.
    let mut earliest: Vec<usize> = (0..places.len()).collect();
    for number in (1..places.len()).rev() {
        if places[earliest[number]].last_start < places[earliest[number - 1]].last_start {
            earliest[number - 1] = earliest[number];
        }
    }
    let (first, second) = places.iter().filter(|first| puts.none_after(first.span)).find_map(|first| {
        let after = places.partition_point(|place| place.span.from() <= first.span.end());
        let second = &places[*earliest.get(after)?];
        (second.last_start < first.first_end).then_some((first, second))
    })?;
    let (answer, early, late) = (statement(refuted.culprit()), statement(first.span), op_name(second.span));
    Some(Explanation {
        sentence: format!("{answer}, but {early} before {late} began, so its string must come first"),
        named: vec![refuted.culprit, first.number, second.number],
    })
}

/// The location of an appended string in a get's result.
struct Place<'s, 'a> {
    number: usize,
    span: &'s Span<'a, Op>,
    /// The byte offset at which the string's first occurrence ends.
    first_end: usize,
    /// The byte offset at which the string's last occurrence starts.
    last_start: usize,
}

impl<'s, 'a> Place<'s, 'a> {
    fn new((number, span): (usize, &'s Span<'a, Op>), text: &str) -> Option<Place<'s, 'a>> {
        let Op::Append(part) = &span.attempt.op else { return None };
        Some(Place {
            number,
            span,
            first_end: text.find(&**part)? + part.len(),
            last_start: text.rfind(&**part)?,
        })
    }
}

/// The fallback explanation, which lists the states that are possible after all earlier ops.
fn left_with(refuted: Prefix<'_, '_>) -> Explanation {
    let last = refuted.last_before(|_| true);
    let (Some(states), Some(other)) = (refuted.possible_states(), last) else { return in_general(refuted) };
    let (answer, shown) = (statement(refuted.culprit()), statement(&refuted.spans[other]));
    Explanation {
        sentence: format!(
            "{answer}, but after all ops acknowledged before, the key can only hold {states}; last known before: {shown}"
        ),
        named: also(refuted, last),
    }
}

/// Whether a put other than this op may have taken effect after it. (A put without a known outcome may do so
/// at any time.)
fn is_put_after(refuted: Prefix<'_, '_>, op: &Span<'_, Op>) -> bool {
    let later =
        |span: &&Span<'_, Op>| span.from() != op.from() && span.end() > op.from() && !span.attempt.failed();
    refuted.spans.iter().filter(later).any(|span| matches!(span.attempt.op, Op::Put(_)))
}

/// The invocation and completion lines of the last two puts to complete, among those that wrote a prefix of
/// the get's result.
struct Puts([Option<(u64, u64)>; 2]);

impl Puts {
    fn from_prefix(refuted: Prefix<'_, '_>, text: &str) -> Puts {
        let mut last = [None; 2];
        for span in refuted.spans.iter().filter(|span| !span.attempt.failed()) {
            let begins = matches!(&span.attempt.op, Op::Put(put) if text.starts_with(&**put));
            let put = begins.then(|| (span.end(), span.from()));
            if put > last[0] {
                last = [put, last[0]];
            } else if put > last[1] {
                last[1] = put;
            }
        }
        Puts(last.map(|put| put.map(|(end, from)| (from, end))))
    }

    /// True if none of these puts, other than `op` itself, can have taken effect after `op`.
    fn none_after(&self, op: &Span<'_, Op>) -> bool {
        let others = self.0.iter().flatten().filter(|&&(from, _)| from != op.from());
        others.max_by_key(|&&(_, end)| end).is_none_or(|&(_, end)| end <= op.from())
    }
}

fn also(refuted: Prefix<'_, '_>, other: Option<usize>) -> Vec<usize> {
    [refuted.culprit].into_iter().chain(other).collect()
}

// --- phrases --------------------------------------------------------------------------------------

/// The string that an op writes.
fn writes<'s>(span: &'s Span<'_, Op>) -> Option<&'s str> {
    match &span.attempt.op {
        Op::Get => None,
        Op::Put(text) | Op::Append(text) => Some(text),
    }
}

/// Describes an op and its result, for example `process 3 got "ab" from n1 (index 41)`.
fn statement(span: &Span<'_, Op>) -> String {
    match span.ret() {
        Some(Ret::Value(text)) => {
            let (process, from) = (span.attempt.process, place("from", span));
            format!("process {process} got {}{from} {}", shown(text), index(span))
        }
        Some(Ret::Done) => format!("{} was acknowledged", op_name(span)),
        None => format!("{} began", op_name(span)),
    }
}

/// Names an op, for example `process 1's append of "b" to n2 (index 37)`.
fn op_name(span: &Span<'_, Op>) -> String {
    let (process, index) = (span.attempt.process, index(span));
    let (f, text) = match &span.attempt.op {
        Op::Get => return format!("process {process}'s get{} {index}", place("from", span)),
        Op::Put(text) => ("put", text),
        Op::Append(text) => ("append", text),
    };
    format!("process {process}'s {f} of {}{} {index}", shown(text), place("to", span))
}

/// The number of leading characters shown of a long string. `END` is larger, because strings that grow by
/// appends differ at the end.
const START: usize = 12;
const END: usize = 36;

/// Quotes a string for display, eliding the middle if it is long.
pub(crate) fn shown(text: &str) -> String {
    let length = text.chars().count();
    if length <= START + END {
        return format!("{text:?}");
    }
    let start: String = text.chars().take(START).collect();
    let end: String = text.chars().skip(length - END).collect();
    format!("\"{}…{}\"", start.escape_debug(), end.escape_debug())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::interface::{Budget, Checker, Model};
    use crate::span::by_key;
    use crate::testing::kv::{history, steps};

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2000) })]

        #[test]
        fn explainable_histories_have_no_contradiction(steps in steps()) {
            let history = history(&steps);
            prop_assume!(crate::kv::kv().check(&history, &Budget::default()).word() == "valid");
            let model = Kv::from_history(&history);
            for (_, attempts) in by_key(&history) {
                for attempt in &attempts {
                    let (Some(Ret::Value(text)), Some(end)) = (attempt.ret(), attempt.completed) else { continue };
                    let refuted = Refuted::new(&model, Model::init(&model), &attempts, end.index, Vec::new());
                    prop_assert_eq!(contradiction(&refuted, text), None);
                }
            }
        }
    }
}
