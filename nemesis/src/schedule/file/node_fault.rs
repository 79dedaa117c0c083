//! Parses fault parameters, such as link conditions, clock skew and disk latency.

use std::ops::Range;

use serde::Deserialize;
use toml::Spanned;

use super::reader::Reader;
use super::{BadSchedule, Entry};
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Fault, LinkConditions, Skew};
use crate::span::{Shift, Span};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConditionsEntry {
    delay: Option<Spanned<String>>,
    jitter: Option<Spanned<String>>,
    loss: Option<Spanned<i64>>,
    duplicate: Option<Spanned<i64>>,
    reorder: Option<Spanned<i64>>,
    rate: Option<Spanned<u32>>,
    slice: Option<Spanned<u32>>,
    reset: Option<Spanned<String>>,
    close: Option<Spanned<String>>,
    connections: Option<Spanned<i64>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SkewEntry {
    jump: Option<Spanned<String>>,
    drift: Option<Spanned<i64>>,
    strobe: Option<Spanned<String>>,
    every: Option<Spanned<String>>,
}

impl Reader<'_> {
    pub(super) fn node_fault(&self, entry: &Spanned<Entry>, kind: Kind) -> Result<Aim, BadSchedule> {
        let who = self.who(entry, kind)?;
        let node_fault = self.parameters(entry, kind)?;
        Ok(match who {
            Who::These(nodes) => Aim::Exactly(node_fault.on(nodes)),
            who => Aim::NodeFault { who, node_fault },
        })
    }

    /// Parses a `membership` step, which must target exactly one node.
    pub(super) fn membership(&self, entry: &Spanned<Entry>) -> Result<Aim, BadSchedule> {
        let kind = Kind::Membership;
        let who = self.who(entry, kind)?;
        let place = entry.get_ref().nodes.as_ref().map_or_else(|| entry.span(), Spanned::span);
        let needs = kind.needs_nodes();
        let there = self.nodes.len();
        if there < needs {
            return Err(
                self.error(&place, format!("fault `{kind}` needs {needs} nodes, but there are {there}"))
            );
        }
        match who {
            Who::These(nodes) => match (nodes.first(), nodes.len()) {
                (Some(node), 1) => Ok(Aim::Exactly(Fault::Membership { node: *node })),
                _ => Err(self.error(&place, "only one member can be replaced at a time: name one node")),
            },
            who if Aim::REPLACEABLE.contains(&who) => Ok(Aim::Membership { who }),
            who => {
                let roles = itertools::join(Aim::REPLACEABLE, ", ");
                let problem = format!(
                    "only one member can be replaced at a time: use {roles}, or a list of one node, not \
                     {who}"
                );
                Err(self.error(&place, problem))
            }
        }
    }

    pub(super) fn conditions(
        &self,
        spanned: &Spanned<ConditionsEntry>,
    ) -> Result<LinkConditions, BadSchedule> {
        let ConditionsEntry { delay, jitter, loss, duplicate, reorder, .. } = spanned.get_ref();
        let ConditionsEntry { rate, slice, reset, close, connections, .. } = spanned.get_ref();
        let span = |field: &Option<Spanned<String>>| match field {
            Some(field) => self.read::<Span>(field),
            None => Ok(Span::default()),
        };
        let share = |name: &str, field: &Option<Spanned<i64>>| match field {
            Some(field) => self.percent(name, field, 0..=100).map(i64::unsigned_abs),
            None => Ok(0),
        };
        let share = |name, field| Ok(u8::try_from(share(name, field)?).unwrap_or(100));
        let conditions = LinkConditions {
            delay: span(delay)?,
            jitter: span(jitter)?,
            loss: share("loss", loss)?,
            duplicate: share("duplicate", duplicate)?,
            reorder: share("reorder", reorder)?,
            rate: rate.as_ref().map(|rate| *rate.get_ref()),
            slice: slice.as_ref().map_or(0, |slice| *slice.get_ref()),
            reset: reset.as_ref().map(|reset| self.read::<Span>(reset)).transpose()?,
            close: span(close)?,
            connections: match connections {
                Some(field) => u8::try_from(self.percent("connections", field, 1..=100)?).unwrap_or(100),
                None => 100,
            },
        };
        if conditions.is_fine() {
            let problem = "these conditions have no effect: set `delay`, `jitter`, `loss`, `duplicate` or \
                           `reorder`, or for connections `rate`, `slice`, `reset` or `close`";
            return Err(self.error(&spanned.span(), problem));
        }
        Ok(conditions)
    }

    pub(super) fn skew(&self, spanned: &Spanned<SkewEntry>) -> Result<Skew, BadSchedule> {
        let SkewEntry { jump, drift, strobe, every } = spanned.get_ref();
        let place = spanned.span();
        match (jump, drift, strobe, every) {
            (Some(by), None, None, None) => Ok(Skew::Jump { by: self.shift(by)? }),
            (None, Some(percent), None, None) => {
                let max = i64::from(Skew::MAX_DRIFT);
                let percent = self.percent("drift", percent, -max..=max)?;
                match i8::try_from(percent) {
                    Ok(percent) if percent != 0 => Ok(Skew::Drift { percent }),
                    _ => Err(self.error(&place, "a drift of 0 has no effect")),
                }
            }
            (None, None, Some(by), Some(every)) => {
                let period = self.read::<Span>(every)?;
                if period < Span::millis(1) {
                    return Err(self.error(
                        &every.span(),
                        format!("every {period} is too frequent: the minimum is 1ms"),
                    ));
                }
                Ok(Skew::Strobe { by: self.shift(by)?, every: period })
            }
            (None, None, Some(_), None) => Err(self.error(&place, "a strobe also needs `every`")),
            _ => {
                let problem =
                    "a skew needs exactly one of { jump = … }, { drift = … } and { strobe = …, every = … }";
                Err(self.error(&place, problem))
            }
        }
    }

    fn shift(&self, field: &Spanned<String>) -> Result<Shift, BadSchedule> {
        match self.read::<Shift>(field)? {
            Shift(0) => Err(self.error(&field.span(), "a shift of 0 has no effect")),
            by => Ok(by),
        }
    }

    fn percent(
        &self,
        name: &str,
        field: &Spanned<i64>,
        range: std::ops::RangeInclusive<i64>,
    ) -> Result<i64, BadSchedule> {
        let (percent, place): (i64, Range<usize>) = (*field.get_ref(), field.span());
        if range.contains(&percent) {
            return Ok(percent);
        }
        let (min, max) = (range.start(), range.end());
        Err(self.error(&place, format!("{name} must be from {min} to {max} percent, found {percent}")))
    }
}
