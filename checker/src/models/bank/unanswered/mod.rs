//! Decides histories with many unanswered transfers.
//!
//! Each choice among these transfers leaves other balances, so the general search meets millions of states with
//! two dozen of them. But a read says which balances are wanted, and [`choice`] can look for transfers that lead
//! there. That is a knapsack problem, so two searches take turns with growing effort, each reliable in one
//! direction:
//!
//! - [`order`] builds an order, and uses unanswered transfers only where an answer needs them. Like every
//!   order, the result is verified.
//! - [`refute`] looks for two reads whose difference no choice of transfers makes up.
//!
//! If neither succeeds, the general search decides.

mod choice;
mod order;
mod refute;
#[cfg(test)]
mod tests;

use std::time::Duration;

use self::order::Searched;
use super::{Balances, Bank, Op};
use crate::engine::meter::{Meter, Stop};
use crate::engine::rules::Ruling;
use crate::evidence::explain::Refuted;
use crate::interface::Budget;
use crate::span::Span;

/// With fewer unanswered transfers, the general search is fast enough.
const MANY: usize = 10;

/// The steps that each search may take without progress, in one round after the other. Rounds with the same effort
/// prefer other transfers.
const EFFORTS: [u64; 9] =
    [20_000, 20_000, 20_000, 200_000, 200_000, 200_000, 2_000_000, 2_000_000, 20_000_000];

/// Uses at most half of the remaining budget.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "a search is given a model, however small")]
pub(super) fn decide(bank: &Bank, initial: &Balances, spans: &[Span<'_, Op>], meter: &Meter) -> Ruling {
    if !has_many_unanswered(spans) {
        return Ruling::Declined;
    }
    let ruling = meter.lend(2).and_then(|lent| in_rounds(*bank, initial, spans, lent.meter()));
    ruling.unwrap_or(Ruling::Declined)
}

fn in_rounds(bank: Bank, initial: &Balances, spans: &[Span<'_, Op>], meter: &Meter) -> Result<Ruling, Stop> {
    let mut stuck = 0;
    for (round, effort) in (0..).zip(EFFORTS) {
        match order::search(bank, initial, spans, round, effort, meter)? {
            Searched::Order(order) => return Ok(Ruling::Order(order)),
            Searched::Stuck(line) => stuck = line.max(stuck),
        }
        if let Some(clash) = refute::first_after(stuck, initial, spans, effort, meter)? {
            return Ok(Ruling::Contradiction(clash));
        }
    }
    Ok(Ruling::Declined)
}

fn has_many_unanswered(spans: &[Span<'_, Op>]) -> bool {
    spans.iter().filter(|span| span.attempt.is_open() && span.attempt.op != Op::Read).count() >= MANY
}

/// If no choice of many unanswered transfers explains the last read: the earlier read that shows this, or `None` for
/// the first state.
#[expect(clippy::option_option, reason = "there may be no such contradiction, or one without a second read")]
pub(super) fn unreachable_from(refuted: &Refuted<'_, Bank>) -> Option<Option<usize>> {
    if !has_many_unanswered(&refuted.spans) {
        return None;
    }
    // The steps are limited, so that the sentence is the same on every machine.
    let meter = Meter::new(&Budget { time: Duration::MAX, ..Budget::default() });
    let found = refute::read(refuted.culprit, &refuted.initial, &refuted.spans, EFFORTS[3], &meter);
    let clash = found.ok()??;
    Some(clash.ops.into_iter().map(|op| op as usize).find(|op| *op != refuted.culprit))
}
