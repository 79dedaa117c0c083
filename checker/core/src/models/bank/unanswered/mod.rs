//! Checks bank histories with many unanswered transfers.
//!
//! Each subset of these transfers can produce different balances, so two dozen of them give the general
//! search millions of states. But a read supplies target balances, and [`choice`] can search directly for a
//! subset that produces them. That is a knapsack problem, so two incomplete searches alternate with
//! increasing step limits. Each can prove only one verdict:
//!
//! - [`order`] builds a linearization, applying unanswered transfers only where a result needs them. The
//!   linearization is then verified as usual.
//! - [`refute`] looks for two reads whose difference no subset of the transfers can explain.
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

/// The minimum number of unanswered transfers for which this module's searches run. With fewer, the general
/// search is fast enough.
const MIN_UNANSWERED: usize = 10;

/// The step limit of each round of `in_rounds`: a search gives up after this many steps without progress.
/// Some limits repeat, because each round tries the transfers in a different order.
const EFFORTS: [u64; 9] =
    [20_000, 20_000, 20_000, 200_000, 200_000, 200_000, 2_000_000, 2_000_000, 20_000_000];

/// Searches alternately for a linearization and for a contradiction, with half of the remaining budget.
/// Declines if few transfers are unanswered, or if neither search succeeds.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "all specialized searches have this signature")]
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
    spans.iter().filter(|span| span.attempt.is_open() && span.attempt.op != Op::Read).count()
        >= MIN_UNANSWERED
}

/// Tries to prove that no subset of the transfers explains the culprit's balances. Returns `Some(Some(read))`
/// if they are unreachable from an earlier read, and `Some(None)` if they are unreachable from the initial
/// state. Returns `None` if there is no proof or few transfers are unanswered.
#[expect(clippy::option_option, reason = "there may be no such contradiction, or one without a second read")]
pub(super) fn unreachable_from(refuted: &Refuted<'_, Bank>) -> Option<Option<usize>> {
    if !has_many_unanswered(&refuted.spans) {
        return None;
    }
    // Limit steps instead of time, so that the explanation is the same on every machine.
    let meter = Meter::new(&Budget { time: Duration::MAX, ..Budget::default() });
    let found = refute::read(refuted.culprit, &refuted.initial, &refuted.spans, EFFORTS[3], &meter);
    let clash = found.ok()??;
    Some(clash.ops.into_iter().map(|op| op as usize).find(|op| *op != refuted.culprit))
}
