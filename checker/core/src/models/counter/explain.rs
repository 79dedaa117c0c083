//! Explains why a counter read is invalid.

use super::bounds::{OutOfBounds, first_out_of_bounds};
use crate::counter::{Counter, Op, Ret};
use crate::evidence::explain::{Explanation, Refuted, in_general, index, place};
use crate::evidence::explain_states::few_ops_or_states;
use crate::span::Span;

/// Explains why a counter history is not linearizable.
pub(super) fn explain(refuted: &Refuted<'_, Counter>) -> Explanation {
    match first_out_of_bounds(refuted.initial, &refuted.spans) {
        Some(found) if found.read as usize == refuted.culprit => match found.earlier {
            Some(earlier) => contradicts_read(refuted, &found, earlier as usize),
            None => contradicts_adds(refuted, &found),
        },
        _ => few_ops_or_states(refuted, statement).unwrap_or_else(|| in_general(refuted)),
    }
}

/// Explains a sum outside the bounds that the adds allow.
fn contradicts_adds(refuted: &Refuted<'_, Counter>, found: &OutOfBounds) -> Explanation {
    let OutOfBounds { certain, min, greatest, .. } = found;
    let initial = if refuted.initial == 0 { "" } else { "the initial value and " };
    let failed = suspected_failed_add(refuted, *certain);
    let reach = if min == greatest {
        "no other add can have changed that".to_owned()
    } else {
        format!("with the other adds it can be between {min} and {greatest}")
    };
    let last = refuted.last_before(|span| matches!(span.attempt.op, Op::Add(_)));
    let last_of_them = last.map_or_else(String::new, |last| {
        format!("; the last one acknowledged: {}", op_name(&refuted.spans[last]))
    });
    let failure = failed.map_or_else(String::new, |add| format!("; {} failed", op_name(&refuted.spans[add])));
    Explanation {
        sentence: format!(
            "{}, but {initial}the adds acknowledged before that read began make {certain}, and {reach}{failure}{last_of_them}",
            statement(refuted.culprit())
        ),
        named: [refuted.culprit].into_iter().chain(last).chain(failed).collect(),
    }
}

/// Returns a failed add that would have moved the sum from `expected` toward the culprit's result. It prefers
/// an add that makes up the whole difference, and then the latest.
fn suspected_failed_add(refuted: &Refuted<'_, Counter>, expected: i128) -> Option<usize> {
    let Some(Ret::Value(sum)) = refuted.culprit().ret() else { return None };
    let excess = i128::from(*sum) - expected;
    let failed = refuted.spans.iter().enumerate().filter_map(|(position, span)| match span.attempt.op {
        Op::Add(delta) if span.attempt.failed() => Some((position, i128::from(delta))),
        _ => None,
    });
    let suspects = failed.filter(|(_, delta)| delta.signum() == excess.signum());
    suspects.max_by_key(|(_, delta)| *delta == excess).map(|(position, _)| position)
}

/// Explains a sum that is too far from the sum of an earlier read.
fn contradicts_read(refuted: &Refuted<'_, Counter>, found: &OutOfBounds, earlier: usize) -> Explanation {
    let bound = if found.is_too_low {
        format!("at least {}", found.min)
    } else {
        format!("at most {}", found.greatest)
    };
    Explanation {
        sentence: format!(
            "{}, but {} before that read began, and with the adds since then the sum must be {bound}",
            statement(refuted.culprit()),
            statement(&refuted.spans[earlier])
        ),
        named: vec![refuted.culprit, earlier],
    }
}

/// Describes an op and its result, for example "process 3 read 17 from n1 (index 41)".
fn statement(span: &Span<'_, Op>) -> String {
    match span.ret() {
        Some(Ret::Value(sum)) => {
            let (process, from) = (span.attempt.process, place("from", span));
            format!("process {process} read {sum}{from} {}", index(span))
        }
        Some(Ret::Added) => format!("{} was acknowledged", op_name(span)),
        None => format!("{} began", op_name(span)),
    }
}

/// Names an op, for example "process 1's add of 3 to n2 (index 37)".
fn op_name(span: &Span<'_, Op>) -> String {
    let (process, index) = (span.attempt.process, index(span));
    match span.attempt.op {
        Op::Read => format!("process {process}'s read{} {index}", place("from", span)),
        Op::Add(delta) => format!("process {process}'s add of {delta}{} {index}", place("to", span)),
    }
}
