//! Finds a read that no choice of transfers leads to.
//!
//! If one read ended before another began, their difference is made up of all acknowledged transfers that lie between
//! them, and of some of those that overlap either read or were never answered. Every order needs such a choice. So if
//! there is none, there is no order, even if accounts could be overdrawn.

use std::collections::BTreeMap;

use super::choice::{Choice, Class, End, Steps, Wanted, is_plainly_impossible};
use crate::bank::{Balances, Op, Ret};
use crate::engine::meter::{Meter, Stop};
use crate::engine::rules::Clash;
use crate::evidence::certificate::small;
use crate::shared_sort::SharedSort as _;
use crate::span::Span;

/// The least effort for a read.
const LEAST_EFFORT: u64 = 1000;
/// With how many of the last reads a read is compared. The very last may overlap too many transfers to tell anything.
const LAST_READS: usize = 4;

/// Tests the reads that end on this line or later. The further a read is behind it, the less effort it gets.
pub(super) fn first_after(
    line: u64,
    initial: &Balances,
    spans: &[Span<'_, Op>],
    effort: u64,
    meter: &Meter,
) -> Result<Option<Clash>, Stop> {
    let is_later_read = |op: &usize| shown(&spans[*op]).is_some() && spans[*op].end() >= line;
    let mut reads: Vec<usize> = (0..spans.len()).filter(is_later_read).collect();
    reads.shared_sort_by_key(|op| spans[*op].end());
    let efforts = (1..).map(|rank| effort / rank).take_while(|effort| *effort >= LEAST_EFFORT);
    for (op, effort) in reads.into_iter().zip(efforts) {
        meter.check(0)?;
        if let Some(clash) = read(op, initial, spans, effort, meter)? {
            return Ok(Some(clash));
        }
    }
    Ok(None)
}

/// Compares a read with the last ones before it. A transfer may explain that step and an earlier one, but it happens
/// only once: so the read is also compared with the first known balances.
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

/// The transfers between two reads.
struct Between {
    certain: Vec<Class>,
    possible: BTreeMap<Class, u32>,
}

impl Between {
    /// Without a `first` read, from the start. Answers after the end of `second` are not used, so that a contradiction
    /// holds for the prefix that ends there.
    fn new(first: Option<&Span<'_, Op>>, second: &Span<'_, Op>, spans: &[Span<'_, Op>]) -> Between {
        let mut between = Between { certain: Vec::new(), possible: BTreeMap::new() };
        for span in spans.iter().take_while(|span| span.from() < second.end()) {
            let Some(class) = Class::of(span.attempt.op) else { continue };
            let is_refused = span.end() < second.end() && span.ret() == Some(&Ret::Moved(false));
            let is_earlier = first.is_some_and(|first| span.end() < first.from());
            if is_refused || is_earlier || span.attempt.failed() {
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

    /// Whether it is certain that no choice leads from some balances to the others.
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
        let choice = Choice::new(&classes, counts, gains.into_iter().map(Wanted::exactly).collect());
        Ok(choice.search(usize::MAX, effort, &mut Steps::new(meter), &mut |_| true)? == End::Exhausted)
    }
}
