//! Explains why the result of a register op is invalid.
//!
//! If only one op can have written a value, the register held that value for one contiguous interval. The ops
//! that wrote or observed the value form a *cluster*. If an op in the cluster of 7 completed before an op in
//! the cluster of 9 began, then 7 precedes 9. If 9 also precedes 7, at most four ops contradict each other.
//! Stale reads and lost writes are the simplest cases. Gibbons and Korach show that unique writes allow no
//! other kind of ordering violation. Compare-and-set does, so it needs the fallback explanation.
//!
//! The initial empty state, *nothing*, is simpler: the register never returns to it.

use crate::evidence::explain::{Explanation, Refuted, by_listing_ops, index, place};
use crate::models::interned::Shown;
use crate::register::{Op, Register, Ret};
use crate::span::Span;

type Prefix<'r, 'a> = &'r Refuted<'a, Register>;

/// Explains why a register history is not linearizable.
pub(crate) fn explain(refuted: Prefix<'_, '_>) -> Explanation {
    let special = match seen(refuted.culprit()) {
        Some(Content::Nothing) => emptied(refuted),
        // The initial value needs no write, so skip the explanations that look for its writer.
        Some(Content::Value(value)) if refuted.initial == Some(value) => overwritten(refuted, value),
        Some(Content::Value(value)) => never_written(refuted, value)
            .or_else(|| out_of_order(refuted, value))
            .or_else(|| replaced_twice(refuted, value))
            .or_else(|| overwritten(refuted, value)),
        None => unchanged(refuted),
    };
    special
        .or_else(|| not_put_back(refuted))
        .or_else(|| by_listing_ops(refuted, statement))
        .or_else(|| found_another(refuted))
        .unwrap_or_else(|| by_states(refuted))
}

// --- what an op shows of the register -------------------------------------------------------------

/// The content of a register.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Content {
    Nothing,
    Value(u64),
}

impl Content {
    fn value(self) -> Option<u64> {
        match self {
            Content::Nothing => None,
            Content::Value(value) => Some(value),
        }
    }
}

impl From<Option<u64>> for Content {
    fn from(state: Option<u64>) -> Content {
        state.map_or(Content::Nothing, Content::Value)
    }
}

/// The content that an op observed, if its result reveals it.
fn seen(span: &Span<'_, Op>) -> Option<Content> {
    match (span.attempt.op, span.ret()?) {
        (Op::Read, Ret::Value(value)) => Some(Content::from(*value)),
        (Op::Cas { from, .. }, Ret::Swapped(true)) => Some(Content::Value(from)),
        _ => None,
    }
}

/// The value that an op wrote or may have written.
fn put(span: &Span<'_, Op>) -> Option<u64> {
    match (span.attempt.op, span.ret()) {
        (Op::Write(value), _) => Some(value),
        (Op::Cas { to, .. }, None | Some(Ret::Swapped(true))) => Some(to),
        _ => None,
    }
}

/// The content of the register right after an acknowledged op, if known.
fn left(span: &Span<'_, Op>) -> Option<Content> {
    if span.is_open() { None } else { put(span).map(Content::Value).or_else(|| seen(span)) }
}

fn failed(span: &Span<'_, Op>) -> bool {
    span.attempt.failed()
}

/// Returns the ops that may have written `value`, excluding the op whose result is being explained.
fn producers(refuted: Prefix<'_, '_>, value: u64) -> Vec<usize> {
    let produces = |&number: &usize| {
        let span = &refuted.spans[number];
        put(span) == Some(value) && !failed(span) && number != refuted.culprit
    };
    (0..refuted.spans.len()).filter(produces).collect()
}

// --- the contradictions ---------------------------------------------------------------------------

/// Detects a read that found the register empty after it had held a value.
fn emptied(refuted: Prefix<'_, '_>) -> Option<Explanation> {
    let culprit = refuted.culprit();
    let before =
        |span: &Span<'_, Op>| span.end() < culprit.from() && matches!(left(span), Some(Content::Value(_)));
    let other = refuted.last_before(before)?;
    let (answer, kind_name, shown) = (statement(culprit), kind(culprit), statement(&refuted.spans[other]));
    Some(Explanation {
        sentence: format!(
            "{answer}, but {shown} before that {kind_name} began, and nothing ever empties a register"
        ),
        named: vec![refuted.culprit, other],
    })
}

/// Detects that the op being explained (the culprit) observed a value that no op can have written.
fn never_written(refuted: Prefix<'_, '_>, value: u64) -> Option<Explanation> {
    if !producers(refuted, value).is_empty() {
        return None;
    }
    let answer = statement(refuted.culprit());
    let shown = Shown(value);
    let spans = refuted.spans.iter().enumerate();
    let failed: Vec<(usize, &Span<'_, Op>)> =
        spans.filter(|(_, span)| failed(span) && put(span) == Some(value)).collect();
    let mut named = vec![refuted.culprit];
    let sentence = if failed.is_empty() {
        let last = refuted.last_before(|span| left(span).is_some());
        named.extend(last);
        let last = last.map_or_else(String::new, |last| {
            format!("; last known before: {}", statement(&refuted.spans[last]))
        });
        format!("{answer}, but no op can have put {shown} there by then{last}")
    } else {
        named.extend(failed.iter().map(|&(number, _)| number));
        let attempts: Vec<String> = failed.iter().map(|(_, span)| op_name(span)).collect();
        let attempts = attempts.join(" and ");
        format!(
            "{answer}, but {attempts} certainly did not happen, and no other op can have put {shown} there by then"
        )
    };
    Some(Explanation { sentence, named })
}

/// The ops that wrote or observed a value that has only one possible writer.
struct Cluster {
    /// The op that wrote the value.
    producer: usize,
    /// The acknowledged op that ended first.
    first_end: usize,
    /// The op that began last. This may be an indeterminate producer: its value was observed, so it did take
    /// effect, some time after it began.
    last_start: usize,
}

impl Cluster {
    /// Builds a cluster from `members`, the ops that wrote or observed `value`. Returns `None` unless there
    /// is exactly one writer and at least one acknowledged op.
    fn new(refuted: Prefix<'_, '_>, value: u64, members: &[usize]) -> Option<Cluster> {
        let spans = &refuted.spans;
        let content = Some(Content::Value(value));
        let produces =
            |&&number: &&usize| put(&spans[number]) == Some(value) && seen(&spans[number]) != content;
        let producers: Vec<&usize> = members.iter().filter(produces).collect();
        let [&producer] = producers[..] else { return None };
        let acknowledged = members.iter().filter(|&&number| !spans[number].is_open());
        let first_end = *acknowledged.min_by_key(|&&number| spans[number].end())?;
        let last_start = *members.iter().max_by_key(|&&number| spans[number].from())?;
        Some(Cluster { producer, first_end, last_start })
    }

    /// Returns the cluster of each value that has a single possible writer, sorted by value. Excludes the
    /// initial value.
    fn all(refuted: Prefix<'_, '_>) -> Vec<(u64, Cluster)> {
        let mut members: Vec<(u64, usize)> = Vec::new();
        for (number, span) in refuted.spans.iter().enumerate().filter(|(_, span)| !failed(span)) {
            let found = seen(span).and_then(Content::value);
            for value in [found, put(span).filter(|&value| found != Some(value))].into_iter().flatten() {
                members.push((value, number));
            }
        }
        members.retain(|(value, _)| refuted.initial != Some(*value));
        members.sort_unstable();
        let of_value = |all: &[(u64, usize)]| {
            let (value, ops): (u64, Vec<usize>) = (all[0].0, all.iter().map(|&(_, op)| op).collect());
            Some((value, Cluster::new(refuted, value, &ops)?))
        };
        members.chunk_by(|one, two| one.0 == two.0).filter_map(of_value).collect()
    }
}

/// Detects that the culprit observed a value after its only write had been overwritten.
fn out_of_order(refuted: Prefix<'_, '_>, value: u64) -> Option<Explanation> {
    let spans = &refuted.spans;
    let culprit = refuted.culprit();
    // Return early if the value has several possible writers, because it then has no `Cluster`. Computing all
    // clusters is slow in a long history.
    let found_it = |op: &usize| seen(&spans[*op]) == Some(Content::Value(value));
    if producers(refuted, value).iter().filter(|op| !found_it(op)).count() > 1 {
        return None;
    }
    let clusters = Cluster::all(refuted);
    let (_, own) = clusters.iter().find(|(other, _)| *other == value)?;
    // Find the newest value that was present after the culprit's value, and before the culprit began.
    let others = clusters.iter().filter(|(other, _)| *other != value).map(|(_, cluster)| cluster);
    let newer = others.filter(|other| {
        spans[other.first_end].end() < culprit.from()
            && spans[own.first_end].end() < spans[other.last_start].from()
    });
    let newer = newer.max_by_key(|other| spans[other.first_end].end())?;
    let (answer, kind_name, shown) = (statement(culprit), kind(culprit), statement(&spans[newer.first_end]));
    let value = Shown(value);
    // A value that was written, overwritten and read again needs only a short sentence.
    let plain = newer.producer == newer.first_end
        && own.producer == own.first_end
        && spans[own.first_end].end() < spans[newer.first_end].from();
    let last_start = if plain { newer.first_end } else { newer.last_start };
    let why = if plain {
        let only = op_name(&spans[own.producer]);
        format!("{value} had already been overwritten; it came from {only}")
    } else {
        let (first, after) = (statement(&spans[own.first_end]), op_name(&spans[last_start]));
        let by = if own.producer == own.first_end {
            String::new()
        } else {
            format!(" by {},", op_name(&spans[own.producer]))
        };
        format!("{value} was put there only once,{by} and before that: {first} before {after} began")
    };
    let mut named = vec![refuted.culprit, newer.first_end, last_start, own.first_end, own.producer];
    named.sort_unstable();
    named.dedup();
    Some(Explanation {
        sentence: format!("{answer}, but {shown} before that {kind_name} began, and {why}"),
        named,
    })
}

/// Detects two compare-and-sets that both replaced a value that was written only once.
fn replaced_twice(refuted: Prefix<'_, '_>, value: u64) -> Option<Explanation> {
    let culprit = refuted.culprit();
    let [only] = producers(refuted, value)[..] else { return None };
    let takes = |span: &Span<'_, Op>| {
        matches!(span.attempt.op, Op::Cas { from, to } if from == value && to != from)
            && span.ret() == Some(&Ret::Swapped(true))
    };
    if !takes(culprit) {
        return None;
    }
    let other = refuted.last_before(takes)?;
    let (answer, took) = (statement(culprit), statement(&refuted.spans[other]));
    let (put_in, value) = (op_name(&refuted.spans[only]), Shown(value));
    Some(Explanation {
        sentence: format!("{answer}, but {took} too, and {value} was put there only once, by {put_in}"),
        named: vec![refuted.culprit, other, only],
    })
}

/// Detects that the register held a different value, and that no op can have restored the culprit's value.
fn overwritten(refuted: Prefix<'_, '_>, value: u64) -> Option<Explanation> {
    let culprit = refuted.culprit();
    let puts = |span: &Span<'_, Op>| put(span) == Some(value);
    let other = settled(refuted, puts, |content| content != Content::Value(value))?;
    let mut named = vec![refuted.culprit, other];
    let (answer, kind_name, shown) = (statement(culprit), kind(culprit), statement(&refuted.spans[other]));
    let earlier = (0..refuted.spans.len()).filter(|&op| puts(&refuted.spans[op]) && op != refuted.culprit);
    let last = earlier.filter(|&op| !failed(&refuted.spans[op])).max_by_key(|&op| refuted.spans[op].end());
    let last = last.map_or_else(String::new, |last| {
        named.push(last);
        format!("; the last one that did was {}", op_name(&refuted.spans[last]))
    });
    let value = Shown(value);
    Some(Explanation {
        sentence: format!(
            "{answer}, but {shown} before that {kind_name} began, and nothing that would put {value} there was open after it{last}"
        ),
        named,
    })
}

/// Detects a compare-and-set that reported a mismatch, although the expected value was present and no op can
/// have replaced it.
fn unchanged(refuted: Prefix<'_, '_>) -> Option<Explanation> {
    let culprit = refuted.culprit();
    let (Op::Cas { from, .. }, Some(Ret::Swapped(false))) = (culprit.attempt.op, culprit.ret()) else {
        return None;
    };
    let changes = |span: &Span<'_, Op>| {
        put(span).is_some_and(|value| value != from)
            && !matches!(span.attempt.op, Op::Cas { from: other, .. } if other != from)
    };
    let other = settled(refuted, changes, |content| content == Content::Value(from))?;
    let (answer, shown) = (statement(culprit), statement(&refuted.spans[other]));
    Some(Explanation {
        sentence: format!(
            "{answer}, but {shown} before that cas began, and nothing that would put another value there was open after it"
        ),
        named: vec![refuted.culprit, other],
    })
}

/// Explains a minimal contradiction between the culprit and one op that completed before it began.
fn not_put_back(refuted: Prefix<'_, '_>) -> Option<Explanation> {
    let culprit = refuted.culprit();
    let contradiction = refuted.contradiction.as_ref()?;
    let ([one, two], true) = (&contradiction.needed[..], contradiction.minimal) else { return None };
    let other = if *one == refuted.culprit { *two } else { *one };
    let shown = &refuted.spans[other];
    if shown.end() >= culprit.from() {
        return None;
    }
    let missing = match (seen(culprit), culprit.attempt.op) {
        (Some(Content::Value(value)), _) => format!("have put {} there", Shown(value)),
        (None, Op::Cas { from, .. }) => format!("have put another value than {} there", Shown(from)),
        _ => return None,
    };
    let (answer, kind_name, shown) = (statement(culprit), kind(culprit), statement(shown));
    Some(Explanation {
        sentence: format!(
            "{answer}, but {shown} before that {kind_name} began, and nothing that was open after it can {missing}"
        ),
        named: vec![refuted.culprit, other],
    })
}

/// Finds the last op that proves what the register held when the culprit (the op with the impossible result)
/// began.
///
/// The op must leave a `wanted` content, complete before the culprit began, and begin after every op that
/// matches `changes` had completed.
fn settled(
    refuted: Prefix<'_, '_>,
    changes: impl Fn(&Span<'_, Op>) -> bool,
    wanted: impl Fn(Content) -> bool,
) -> Option<usize> {
    let start = refuted.culprit().from();
    let others = refuted.spans.iter().enumerate().filter(|&(op, _)| op != refuted.culprit);
    let changers = others.filter(|(_, span)| !failed(span) && changes(span));
    let last_change = changers.map(|(_, span)| span.end()).max();
    refuted.last_before(|span| {
        last_change < Some(span.from()) && span.end() < start && left(span).is_some_and(&wanted)
    })
}

/// Detects a compare-and-set that reported a mismatch, although the expected value was the only possible
/// state.
fn found_another(refuted: Prefix<'_, '_>) -> Option<Explanation> {
    let culprit = refuted.culprit();
    let (Op::Cas { from, .. }, Some(Ret::Swapped(false))) = (culprit.attempt.op, culprit.ret()) else {
        return None;
    };
    if refuted.states != [Some(from)] {
        return None;
    }
    let other = refuted.last_before(|span| left(span) == Some(Content::Value(from)))?;
    let (answer, shown, from) = (statement(culprit), statement(&refuted.spans[other]), Shown(from));
    Some(Explanation {
        sentence: format!(
            "{answer}, but after all ops acknowledged before, the register can only hold {from}, as {shown}"
        ),
        named: vec![refuted.culprit, other],
    })
}

/// The fallback explanation, which lists the states that are possible after all earlier ops.
fn by_states(refuted: Prefix<'_, '_>) -> Explanation {
    let answer = statement(refuted.culprit());
    let why = match refuted.possible_states() {
        Some(states) => {
            format!("after all ops acknowledged before, the register can only hold {states}")
        }
        None => "no order of the ops before it explains that".to_owned(),
    };
    let mut named = vec![refuted.culprit];
    let mut sentence = format!("{answer}, but {why}");
    if let Some(last) = refuted.last_before(|span| left(span).is_some()) {
        named.push(last);
        sentence.push_str("; last known before: ");
        sentence.push_str(&statement(&refuted.spans[last]));
    }
    Explanation { sentence, named }
}

// --- phrases --------------------------------------------------------------------------------------

/// Describes an op and its result, for example "process 3 read 7 from n1 (index 41)".
fn statement(span: &Span<'_, Op>) -> String {
    let process = span.attempt.process;
    let index = index(span);
    match (span.attempt.op, span.ret()) {
        (Op::Read, Some(Ret::Value(value))) => {
            let value = value.map_or_else(|| "nothing".to_owned(), |value| Shown(value).to_string());
            format!("process {process} read {value}{} {index}", place("from", span))
        }
        (Op::Write(value), Some(_)) => {
            let value = Shown(value);
            format!("process {process}'s write of {value}{} {index} was acknowledged", place("to", span))
        }
        (Op::Cas { from, to }, Some(Ret::Swapped(true))) => {
            let (from, to) = (Shown(from), Shown(to));
            format!("process {process}'s cas from {from} to {to}{} {index} succeeded", place("on", span))
        }
        (Op::Cas { from, to }, Some(Ret::Swapped(false))) => {
            let (from, to) = (Shown(from), Shown(to));
            format!(
                "process {process}'s cas from {from} to {to}{} {index} found another value",
                place("on", span)
            )
        }
        _ => format!("{} began", op_name(span)),
    }
}

/// Names an op, for example "process 1's write of 9 to n2 (index 37)".
fn op_name(span: &Span<'_, Op>) -> String {
    let (process, index) = (span.attempt.process, index(span));
    match span.attempt.op {
        Op::Read => format!("process {process}'s read{} {index}", place("from", span)),
        Op::Write(value) => {
            format!("process {process}'s write of {}{} {index}", Shown(value), place("to", span))
        }
        Op::Cas { from, to } => {
            let (from, to) = (Shown(from), Shown(to));
            format!("process {process}'s cas from {from} to {to}{} {index}", place("on", span))
        }
    }
}

fn kind(span: &Span<'_, Op>) -> &'static str {
    match span.attempt.op {
        Op::Read => "read",
        Op::Write(_) => "write",
        Op::Cas { .. } => "cas",
    }
}
