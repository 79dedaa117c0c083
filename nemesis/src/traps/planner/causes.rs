//! Provokes the requests that only occur after a fault, such as a refund from an error handler.
//!
//! The planner remembers which faults preceded such a request, and repeats the likeliest one.

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools as _;

use super::{Arrival, Class, Plan, Planner, REACTION};
use crate::traps::catalog::{Catalog, Key};
use crate::traps::counts::Point;
use crate::traps::row::Row;
use crate::{NodeId, RequestFault};

/// How often a fault may be repeated to provoke a particular request. The count is reset in `take_turns`.
const MAX_PROVOCATIONS: u32 = 4;
const MAX_CAUSES: usize = 32;
/// Faults don't explain a request that has been sent more than this many times for each of them.
const MAX_PER_FAULT: u64 = 4;
/// The time that a node gets to restart and send the provoked request.
const RESTART: Duration = Duration::from_secs(6);

/// A fault that may have triggered a request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Cause {
    pub(super) key: Key,
    pub(super) point: Point,
    pub(super) plan: Plan,
}

/// The faults that may have triggered a request, such as a refund after a failed payment, scored by
/// likelihood.
#[derive(Debug, Default)]
pub(in crate::traps) struct Causes {
    scores: BTreeMap<Cause, u32>,
    /// True if the request also occurs without any fault.
    pub(in crate::traps) is_spontaneous: bool,
    /// True if the request has followed a restart.
    is_recovery: bool,
    pub(super) provocations: u32,
}

impl Planner {
    /// Scores the recent faults as possible causes of the request in `row`. `has_restarted` is true if the
    /// sender's process is new.
    pub(in crate::traps) fn note_causes(&self, row: &mut Row, sender: NodeId, has_restarted: bool) {
        let causes = &mut row.causes;
        let is_calm = !has_restarted && self.now.since(self.last_busy) > 2 * REACTION;
        causes.is_spontaneous |= is_calm || row.seen > MAX_PER_FAULT * self.fault_count;
        if causes.is_spontaneous {
            causes.scores.clear();
            return;
        }
        causes.is_recovery |= has_restarted;

        let suspects = if has_restarted {
            // The sender's last fault has caused the restart.
            self.faults.iter().rfind(|fault| fault.link.from == sender).into_iter().collect_vec()
        } else {
            // Prefer faults in the same process, then losses over delays, then the most recent.
            let network = self.recent().filter(|fault| fault.cause.plan.fault != RequestFault::Kill);
            let sorted = network.sorted_by_key(|fault| {
                (fault.link.from == sender, fault.cause.plan.fault.is_loss(), fault.ended)
            });
            sorted.rev().collect_vec()
        };
        for (fault, score) in suspects.into_iter().zip([4, 1, 1]) {
            if causes.scores.len() < MAX_CAUSES || causes.scores.contains_key(&fault.cause) {
                let total = causes.scores.entry(fault.cause.clone()).or_default();
                *total = total.saturating_add(score);
            }
        }
    }

    /// Repeats an earlier fault on this request, if that is likely to trigger a request that still needs
    /// testing.
    pub(super) fn provoke(&mut self, arrival: &Arrival<'_>, catalog: &mut Catalog) -> Option<Plan> {
        let (cause, wanted) = self.provocations.get(arrival.key)?.clone();
        let is_ready = self.is_ready(Class::of(cause.plan.fault), true);
        // A node that has only just restarted may be about to send the wanted request anyway.
        if arrival.is_resuming || cause.point != arrival.point || self.provoked.is_some() || !is_ready {
            return None;
        }
        if self.is_reserved(arrival) {
            return None;
        }
        let causes = &mut catalog.rows.get_mut(&wanted)?.causes;
        causes.provocations += 1;
        // Halve this cause's score, so that another cause is tried if the expected request doesn't follow. If
        // it does follow, `note_causes` raises the score again.
        *causes.scores.get_mut(&cause)? /= 2;
        let reaction = if causes.is_recovery { RESTART } else { REACTION };
        self.provoked = Some((wanted, self.now.after(cause.plan.lasting.duration() + reaction)));
        Some(cause.plan)
    }

    pub(super) fn plan_provocations(&mut self, catalog: &Catalog) {
        self.provocations.clear();
        // Repeat no fault while the urgent writes are arriving by themselves.
        let is_urgent = self.urgency.best().is_some();
        if is_urgent && self.now.since(self.last_busy) < REACTION {
            return;
        }
        for (key, row) in &catalog.rows {
            let is_needed = || {
                row.tries().any(|(target, tries)| {
                    super::Rank::of(key, row, target, tries).is_some()
                        || (!is_urgent && self.is_in_round(key, target, tries))
                })
            };
            if let Some((cause, _)) = row.causes.scores.iter().max_by_key(|(_, score)| **score)
                && row.causes.provocations < MAX_PROVOCATIONS
                && self.now.since(row.last_seen()) >= REACTION
                && is_needed()
            {
                self.provocations.insert(cause.key.clone(), (cause.clone(), key.clone()));
            }
        }
    }
}
