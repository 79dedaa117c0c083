//! Decides which untested writes the planner waits for, and in what order.
//!
//! An untested write is *urgent* as long as it keeps occurring. Other faults wait until no write is urgent.
//! A write that has stopped occurring no longer holds them up, but still gets a fault when it next appears.
//!
//! The wait for a write is measured on its sender's *work clock*, which almost stops while the role is
//! silent. Otherwise, a slow restart would use up the wait, and the first poll after it would get the fault.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Class;
use crate::traps::catalog::{Catalog, Key};
use crate::traps::counts::{Access, Target, needed_tries};
use crate::traps::row::Row;
use crate::{RequestFault, Time};

/// How long an untested write stays urgent after it last occurred.
const WAIT: Duration = Duration::from_secs(6);
/// Replaces `WAIT` for a role that exits on errors. It is longer, because such a role can't get a fault while
/// it is still recovering from another.
const CRASH_ONLY_WAIT: Duration = Duration::from_secs(30);
/// A role is silent if it has sent no request for this long.
const SILENCE: Duration = Duration::from_secs(1);
/// The factor by which the work clock of a silent role is slowed down.
const SLOWDOWN: u32 = 4;
/// A target stops being urgent if the runner has failed this many times to inject its fault.
const MAX_FAILED_ATTEMPTS: u64 = 4;

/// The position of an untested write in the order of faults. Lower ranks come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent sort keys")]
pub(super) struct Rank {
    /// Polls, heartbeats and pushes come after the requests that the clients' operations cause.
    pub(super) is_idle: bool,
    /// A request that only follows faults comes after the regular ones, because it must be provoked.
    is_reaction: bool,
    pub(super) class: Class,
    /// Losses come first, because they take the least time.
    is_delay: bool,
    /// A fault that is likely to cost a restart comes after those that the sender may survive.
    may_crash: bool,
}

impl Rank {
    /// Returns the rank of a target that has had `tries` faults, or `None` unless it is an untested write.
    pub(super) fn of(key: &Key, row: &Row, target: Target, tries: u64) -> Option<Rank> {
        let is_push = row.access == Access::Unknown && !row.has_response();
        let is_write = row.access.may_write() && row.occasions.matters(target.point);
        (is_write && tries < needed_tries(&key.pattern)).then(|| Rank {
            is_idle: row.is_background || is_push || target.point.lacks_content(),
            is_reaction: !row.causes.is_spontaneous,
            class: Class::of(target.fault),
            is_delay: target.fault == RequestFault::DelayRequest,
            may_crash: row.has_crashed_node,
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Urgency(BTreeMap<String, Sender>);

#[derive(Debug, Default)]
struct Sender {
    work_time: Duration,
    last_request: Time,
    is_crash_only: bool,
    /// The best rank among this role's urgent writes.
    best: Option<Rank>,
    /// True if one of those writes is regular work, rather than a poll or a reaction to a fault.
    has_untested_work: bool,
}

impl Urgency {
    /// Records that the role is sending requests, and returns the time on its work clock.
    pub(super) fn observe(&mut self, role: &str, now: Time) -> Duration {
        let sender = self.0.entry(role.to_owned()).or_default();
        sender.last_request = now;
        sender.work_time
    }

    pub(super) fn mark_crash_only(&mut self, role: &str) {
        self.0.entry(role.to_owned()).or_default().is_crash_only = true;
    }

    /// Advances the work clocks by `elapsed`, and finds the urgent writes.
    pub(super) fn review(&mut self, now: Time, elapsed: Duration, catalog: &Catalog) {
        for sender in self.0.values_mut() {
            let is_silent = now.since(sender.last_request) > SILENCE;
            sender.work_time += if is_silent { elapsed / SLOWDOWN } else { elapsed };
            sender.best = None;
            sender.has_untested_work = false;
        }
        for (key, row) in &catalog.rows {
            let Some(sender) = self.0.get_mut(&key.from) else { continue };
            for (target, tries) in row.tries() {
                if let Some(rank) = Rank::of(key, row, target, tries)
                    && sender.awaits(key, row, target)
                {
                    sender.best = Some(sender.best.map_or(rank, |best| best.min(rank)));
                    sender.has_untested_work |= !rank.is_idle && !rank.is_reaction;
                }
            }
        }
    }

    /// Returns the best rank among all urgent writes, or `None` if no write is urgent.
    pub(super) fn best(&self) -> Option<Rank> {
        self.0.values().filter_map(|sender| sender.best).min()
    }

    pub(super) fn best_of(&self, role: &str) -> Option<Rank> {
        self.0.get(role)?.best
    }

    pub(super) fn has_untested_work(&self, role: &str) -> bool {
        self.0.get(role).is_some_and(|sender| sender.has_untested_work)
    }

    /// True if a role other than `role` is waiting for a fault of this class.
    pub(super) fn has_other_role(&self, role: &str, class: Class) -> bool {
        self.0
            .iter()
            .any(|(name, sender)| name != role && sender.best.is_some_and(|best| best.class == class))
    }
}

impl Sender {
    /// True if the planner should keep waiting to hit this untested target.
    fn awaits(&self, key: &Key, row: &Row, target: Target) -> bool {
        let attempts = row.attempts.get(&target).copied().unwrap_or_default();
        let recurs = row.occasions.at(target.point) > 1;
        let wait = if self.is_crash_only && recurs { CRASH_ONLY_WAIT } else { WAIT };
        attempts < needed_tries(&key.pattern) + MAX_FAILED_ATTEMPTS
            && row.sighting(target.point).is_some_and(|last| self.work_time <= last.work_time + wait)
    }
}
