//! Builds verdicts for systems whose responses reveal the order of all changes, so that no search is needed.

use history::{History, Operation};

use crate::evidence::explain::witness_op;
use crate::span::Span;
use crate::verdict::{By, Verdict, Witness};

/// The text that tells the user why an event history can be checked without a search, as in "Checked by
/// order, since every event has a position".
pub(crate) const NO_SEARCH_REASON: &str = "every event has a position";

/// A contradiction: its explanation, and the span indexes of the ops involved.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Clash {
    pub(crate) sentence: String,
    pub(crate) ops: Vec<usize>,
}

/// Returns the spans of the prefix that ends at `line`, inclusive.
fn until<O: Operation>(history: &History<O, O::Ret>, line: u64) -> Vec<Span<'_, O>> {
    let known = history.attempts.iter().filter(|attempt| attempt.invoked.index <= line);
    let spans = known.map(|attempt| {
        let end = attempt.completed.map(|end| end.index).filter(|end| *end <= line);
        Span::new(attempt, end.filter(|_| attempt.ret().is_some()))
    });
    spans.collect()
}

/// Checks a history with `contradiction`, which must be monotonic: if it rejects a prefix, it must reject
/// every longer prefix. `since` tells the user why no search is needed.
pub(crate) fn check<O: Operation>(
    history: &History<O, O::Ret>,
    since: &'static str,
    contradiction: impl Fn(&[Span<'_, O>]) -> Option<Clash>,
) -> Verdict {
    let clash = |line| contradiction(&until(history, line));
    let ends = history.attempts.iter().filter_map(|attempt| attempt.completed.map(|end| end.index));
    let Some(mut last) = ends.max().filter(|last| clash(*last).is_some()) else {
        return Verdict::Valid { linearization: None };
    };
    // The shortest prefix with a contradiction is found by bisection.
    let mut good = 0;
    while good + 1 < last {
        let middle = good.midpoint(last);
        if clash(middle).is_some() { last = middle } else { good = middle }
    }
    let spans = until(history, last);
    let Some(Clash { sentence, ops: named }) = contradiction(&spans) else {
        return Verdict::Valid { linearization: None };
    };
    // True if these ops still contradict each other when all other responses are ignored.
    let alone = |ops: &[usize]| {
        let mut spans = spans.clone();
        let others = spans.iter_mut().enumerate().filter(|(op, _)| !ops.contains(op));
        others.for_each(|(_, span)| *span = span.opened());
        contradiction(&spans).is_some()
    };
    let mut needed = named.clone();
    needed.sort_unstable();
    needed.dedup();
    let is_minimal = alone(&needed);
    if is_minimal {
        for op in named.iter().copied() {
            let without: Vec<usize> = needed.iter().copied().filter(|other| *other != op).collect();
            if alone(&without) {
                needed = without;
            }
        }
    }
    let mut shown = named.clone();
    shown.sort_unstable();
    shown.dedup();
    let others = spans.len() - shown.len();
    let ops = shown.into_iter().map(|op| {
        let is_needed = is_minimal && needed.contains(&op);
        witness_op(&spans[op], is_needed, named.contains(&op))
    });
    Verdict::Invalid {
        witness: Box::new(Witness {
            sentence,
            // Name no key, because the contradiction may involve several keys.
            key: None,
            by: By { engine: "order".into(), since: since.into() },
            prefix_ends: last,
            shortest: true,
            ops: ops.collect(),
            minimal: is_minimal,
            since: None,
            others,
            states: Vec::new(),
        }),
    }
}
