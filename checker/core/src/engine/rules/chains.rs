//! Checks compare-and-set registers in linear time, if every value is written only once.
//!
//! A successful cas replaces `from` with `to`, so `to` directly follows `from`. This module determines which
//! ops took effect, and [`super::chain`] orders them. Every acknowledged op took effect. An open op took
//! effect if a read returned its value, or if a cas that took effect replaced its value. Other open ops are
//! omitted, because no result depends on them.
//!
//! Two contradictions don't depend on the order: an op observed a value that was never written, or two cas
//! ops replaced the same value.
//!
//! Histories in which a cas reported a mismatch are left to the general search. Such a cas needs a moment at
//! which the register doesn't hold `from`, and the order of the blocks is too coarse to show whether there is
//! one.

use super::NONE;
use super::chain::{Chain, Cluster, Evidence};
use super::values::{Number, Values};
use super::zone::{NEVER, line};
use crate::engine::meter::{Meter, Reserved, Stop};
use crate::engine::rules::{Rule, Ruling};
use crate::register::{Op, Register, Ret};
use crate::span::Span;
use crate::testing::Mutant;

pub(crate) const RULE: Rule<Register> =
    Rule { name: "chains", assumes: "every value is put in once and no cas found another one", decide };

#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature must match `Decide`")]
fn decide(_: &Register, spans: &[Span<'_, Op>], meter: &Meter, mutant: Mutant) -> Result<Ruling, Stop> {
    let _reserved = Reserved::new(meter, spans.len(), Chain::BYTES + Values::BYTES)?;
    let Some(mut swaps) = Swaps::gather(spans) else { return Ok(Ruling::Declined) };
    meter.check(0)?;
    if let Some(contradiction) = swaps.link(mutant) {
        return Ok(contradiction);
    }
    meter.check(0)?;
    Ok(match swaps.chain.order_all(mutant) {
        Ok(order) => Ruling::Order(order),
        Err(conflict) => Evidence::from_chain(&swaps.chain, spans).conflict(&conflict).ruling(),
    })
}

/// The cluster of the register's initial value.
const NOTHING: u32 = 0;

struct Swaps<'s, 'a> {
    spans: &'s [Span<'a, Op>],
    values: Values,
    chain: Chain,
}

impl<'s, 'a> Swaps<'s, 'a> {
    /// Groups ops by the value that the register holds after them. Returns `None` if the rule does not apply.
    fn gather(spans: &'s [Span<'a, Op>]) -> Option<Swaps<'s, 'a>> {
        let chain = Chain { of: Vec::with_capacity(spans.len()), clusters: vec![Cluster::BEGINNING] };
        let mut swaps = Swaps { spans, values: Values::new(spans.len(), NOTHING + 1), chain };
        for (number, span) in (0..).zip(spans) {
            let value = match (span.attempt.op, span.ret()) {
                (Op::Read, Some(Ret::Value(Some(value)))) => swaps.value(*value),
                (Op::Read, Some(_)) => NOTHING,
                (Op::Cas { .. }, Some(Ret::Swapped(false))) => return None,
                // This cas doesn't change the value, so treat it as a read. Ignore it if it got no response.
                (Op::Cas { from, to }, ret) if from == to => match ret {
                    Some(_) => swaps.value(from),
                    None => NONE,
                },
                (Op::Write(value), _) => swaps.made(value, number)?,
                (Op::Cas { from, to }, _) => {
                    let before = swaps.value(from);
                    let value = swaps.made(to, number)?;
                    swaps.chain.clusters[value as usize].before = before;
                    value
                }
                (Op::Read, None) => NONE,
            };
            let (from, to) = (line(span.from())?, span.to().map_or(Some(NEVER), line)?);
            swaps.chain.of.push(value);
            if value != NONE {
                swaps.chain.clusters[value as usize].add(number, from, to);
            }
        }
        Some(swaps)
    }

    fn value(&mut self, value: u64) -> u32 {
        match self.values.number(value) {
            Number::Known(value) => value,
            Number::New(value) => {
                self.chain.clusters.push(Cluster::EMPTY);
                value
            }
        }
    }

    /// Records that `span` writes `value`, and returns its cluster. Returns `None` if the value is written
    /// twice.
    fn made(&mut self, value: u64, span: u32) -> Option<u32> {
        let value = self.value(value);
        let made = line(self.spans[span as usize].from())?;
        let cluster = &mut self.chain.clusters[value as usize];
        if cluster.writer != NONE {
            return None;
        }
        cluster.writer = span;
        cluster.made = made;
        Some(value)
    }

    /// Determines which values the register held, and links each value to its replacement. Returns a
    /// contradiction if it finds one.
    fn link(&mut self, mutant: Mutant) -> Option<Ruling> {
        let answered = (0..).zip(&self.chain.clusters).filter(|(_, cluster)| cluster.shown_by != NONE);
        let mut found: Vec<u32> = answered.map(|(value, _)| value).collect();
        while let Some(value) = found.pop() {
            let Cluster { writer, before, shown_by, .. } = self.chain.clusters[value as usize];
            if writer == NONE && value != NOTHING {
                return Some(Evidence::from_chain(&self.chain, self.spans).cluster(value).ruling());
            }
            if before == NONE {
                continue;
            }
            let taken = &mut self.chain.clusters[before as usize];
            if taken.shown_by == NONE {
                taken.shown_by = shown_by;
                found.push(before);
            }
            let other = std::mem::replace(&mut taken.after, value);
            if other != NONE && !mutant.is(Mutant::TakesValueTwice) {
                return Some(
                    Evidence::from_chain(&self.chain, self.spans).cluster(value).cluster(other).ruling(),
                );
            }
        }
        None
    }
}
