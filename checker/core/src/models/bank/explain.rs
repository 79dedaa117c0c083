//! Describes contradictions in bank histories.

use super::{Bank, Op, Ret, sum, unanswered};
use crate::evidence::explain::{Explanation, Refuted, in_general, index, place};
use crate::evidence::explain_states::few_ops_or_states;
use crate::interface::Model as _;
use crate::span::Span;

/// Explains why a bank history is not linearizable, using the most specific explanation that applies.
pub(super) fn explain(refuted: &Refuted<'_, Bank>) -> Explanation {
    impossible_balances(refuted)
        .or_else(|| other_total(refuted))
        .or_else(|| out_of_reach(refuted))
        .or_else(|| few_ops_or_states(refuted, statement))
        .unwrap_or_else(|| in_general(refuted))
}

fn impossible_balances(refuted: &Refuted<'_, Bank>) -> Option<Explanation> {
    let culprit = refuted.culprit();
    let Some(Ret::Balances(balances)) = culprit.ret() else { return None };
    let impossibility = refuted.model.impossibility(balances)?;
    let other = refuted.last_before(|span| span.ret() == Some(&Ret::Moved(true)));
    let last = other.map_or_else(String::new, |other| {
        format!("; the last one acknowledged: {}", op_name(&refuted.spans[other]))
    });
    Some(Explanation {
        sentence: format!("{}: {impossibility}{last}", statement(culprit)),
        named: [refuted.culprit].into_iter().chain(other).collect(),
    })
}

/// Explains a contradiction between two reads with different totals.
fn other_total(refuted: &Refuted<'_, Bank>) -> Option<Explanation> {
    let total = |span: &Span<'_, Op>| match span.ret() {
        Some(Ret::Balances(balances)) => Some(sum(balances)),
        _ => None,
    };
    let culprit = refuted.culprit();
    let here = total(refuted.culprit())?;
    let other = refuted.last_before(|span| total(span).is_some_and(|there| there != here))?;
    let there = total(&refuted.spans[other])?;
    Some(Explanation {
        sentence: format!(
            "{}: {here} in all, but {}: {there} in all, and transfers do not change the total",
            statement(culprit),
            statement(&refuted.spans[other])
        ),
        named: vec![refuted.culprit, other],
    })
}

/// Explains a read whose balances no subset of the unanswered transfers can produce.
fn out_of_reach(refuted: &Refuted<'_, Bank>) -> Option<Explanation> {
    let earlier = unanswered::unreachable_from(refuted)?;
    let start = match earlier {
        Some(read) => statement(&refuted.spans[read]),
        None => format!("the bank began with {}", refuted.model.show(&refuted.initial)),
    };
    Some(Explanation {
        sentence: format!(
            "{}, but {start}, and the transfers in between cannot make the difference, whichever of the \
             unanswered ones happened",
            statement(refuted.culprit())
        ),
        named: [refuted.culprit].into_iter().chain(earlier).collect(),
    })
}

/// Describes an op and its result, such as "process 3 read [5, 10, 15] from n1 (index 41)".
fn statement(span: &Span<'_, Op>) -> String {
    match span.ret() {
        Some(Ret::Balances(balances)) => {
            let (process, from) = (span.attempt.process, place("from", span));
            format!("process {process} read {}{from} {}", shown(balances), index(span))
        }
        Some(Ret::Moved(true)) => format!("{} was acknowledged", op_name(span)),
        Some(Ret::Moved(false)) => format!("{} was rejected for insufficient funds", op_name(span)),
        None => format!("{} began", op_name(span)),
    }
}

/// Describes an op, such as "process 1's transfer of 5 from 0 to 2 on n2 (index 37)".
fn op_name(span: &Span<'_, Op>) -> String {
    let (process, index) = (span.attempt.process, index(span));
    match span.attempt.op {
        Op::Read => format!("process {process}'s read{} {index}", place("from", span)),
        Op::Transfer { from, to, amount } => {
            let node = place("on", span);
            format!("process {process}'s transfer of {amount} from {from} to {to}{node} {index}")
        }
    }
}

pub(super) fn shown(balances: &[i64]) -> String {
    let balances: Vec<String> = balances.iter().map(i64::to_string).collect();
    format!("[{}]", balances.join(", "))
}
