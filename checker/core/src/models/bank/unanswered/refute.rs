//! Finds a read whose balances no subset of the transfers can produce.
//!
//! Suppose that one read completed before another was invoked. Their difference is the sum of all successful
//! transfers between them, plus some subset of the transfers that overlap either read or are unanswered. If
//! no subset works, the history is not linearizable, even if overdrafts are allowed.

use std::collections::BTreeMap;

use super::choice::{Choice, Class, End, Steps, Target, is_plainly_impossible};
use crate::bank::{Balances, Op, Ret};
use crate::engine::meter::{Meter, Stop};
use crate::engine::rules::Clash;
use crate::evidence::certificate::small;
use crate::span::Span;

/// The minimum step limit for the subset search of one read. `first_after` skips reads whose share of the
/// steps would be smaller.
const MIN_EFFORT: u64 = 1000;
/// The number of preceding reads that a read is compared with. The nearest one may overlap too many transfers
/// to be conclusive.
const LAST_READS: usize = 4;

/// Looks for a read with unreachable balances, among the reads that complete at or after `line`. The search
/// for the n-th of these reads may take `effort / n` steps.
pub(super) fn first_after(
    line: u64,
    initial: &Balances,
    spans: &[Span<'_, Op>],
    effort: u64,
    meter: &Meter,
) -> Result<Option<Clash>, Stop> {
    let is_later_read = |op: &usize| shown(&spans[*op]).is_some() && spans[*op].end() >= line;
    let mut reads: Vec<usize> = (0..spans.len()).filter(is_later_read).collect();
    reads.sort_by_key(|op| spans[*op].end());
    let efforts = (1..).map(|rank| effort / rank).take_while(|effort| *effort >= MIN_EFFORT);
    for (op, effort) in reads.into_iter().zip(efforts) {
        meter.check(0)?;
        if let Some(clash) = read(op, initial, spans, effort, meter)? {
            return Ok(Some(clash));
        }
    }
    Ok(None)
}

/// Returns a contradiction if no subset of the transfers leads to the balances of read `op`, starting from a
/// recent read or from the first known balances. Starting from the first balances catches histories that
/// would need the same transfer to take effect twice.
pub(super) fn read(
    op: usize,
    initial: &Balances,
    spans: &[Span<'_, Op>],
    effort: u64,
    meter: &Meter,
) -> Result<Option<Clash>, Stop> {
    let read = &spans[op];
    let Some(balances) = shown(read) else { return Ok(None) };
    let earlier = (0..op).filter(|other| spans[*other].end() < read.from());
    let mut earlier = earlier.filter_map(|other| Some((Some(other), shown(&spans[other])?)));
    let last: Vec<_> = earlier.by_ref().rev().take(LAST_READS).collect();
    let first = match initial {
        Balances::Known(balances) => Some((None, &balances[..])),
        Balances::Gained(_) => earlier.next(),
    };
    for (other, before) in last.into_iter().chain(first) {
        let between = Between::new(other.map(|other| &spans[other]), read, spans);
        if between.excludes(before, balances, effort, meter)? {
            let ops = other.into_iter().chain([op]).map(small).collect();
            return Ok(Some(Clash { ops, bad: read.end(), earliest: false }));
        }
    }
    Ok(None)
}

fn shown<'a>(span: &Span<'a, Op>) -> Option<&'a [i64]> {
    if let Some(Ret::Balances(balances)) = span.ret() { Some(balances) } else { None }
}

/// The transfers that definitely (`certain`) or possibly (`possible`, with counts) took effect between two
/// reads.
struct Between {
    certain: Vec<Class>,
    possible: BTreeMap<Class, u32>,
}

impl Between {
    /// Collects the transfers between two reads, or from the start of the history if `first` is `None`.
    /// Ignores results after `second` completes, so that a contradiction holds for the prefix that ends
    /// there.
    fn new(first: Option<&Span<'_, Op>>, second: &Span<'_, Op>, spans: &[Span<'_, Op>]) -> Between {
        let mut between = Between { certain: Vec::new(), possible: BTreeMap::new() };
        for span in spans.iter().take_while(|span| span.from() < second.end()) {
            let Some(class) = Class::from_op(span.attempt.op) else { continue };
            let is_rejected = span.end() < second.end() && span.ret() == Some(&Ret::Moved(false));
            let is_earlier = first.is_some_and(|first| span.end() < first.from());
            if is_rejected || is_earlier || span.attempt.failed() {
                continue;
            }
            if span.end() < second.from() && first.is_none_or(|first| first.end() < span.from()) {
                between.certain.push(class);
            } else {
                *between.possible.entry(class).or_default() += 1;
            }
        }
        between
    }

    /// True if it is proven that no subset of the possible transfers turns `before` into `after`.
    fn excludes(&self, before: &[i64], after: &[i64], effort: u64, meter: &Meter) -> Result<bool, Stop> {
        let named = self.certain.iter().chain(self.possible.keys()).map(|class| class.from.max(class.to) + 1);
        let accounts = named.fold(before.len().max(after.len()), usize::max);
        let balance = |balances: &[i64], account| i128::from(balances.get(account).copied().unwrap_or(0));
        let mut gains: Vec<i128> =
            (0..accounts).map(|account| balance(after, account) - balance(before, account)).collect();
        for class in &self.certain {
            gains[class.to] -= class.amount;
            gains[class.from] += class.amount;
        }
        if is_plainly_impossible(&self.possible, &gains) {
            return Ok(true);
        }
        let (classes, counts): (Vec<Class>, Vec<u32>) = self.possible.iter().unzip();
        let choice = Choice::new(&classes, counts, gains.into_iter().map(Target::exactly).collect());
        Ok(choice.search(usize::MAX, effort, &mut Steps::new(meter), &mut |_| true)? == End::Exhausted)
    }
}
