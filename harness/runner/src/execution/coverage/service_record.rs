//! Records when each kind of op last worked, in constant space.
//!
//! An op is *served* if it succeeded, or was rejected because of the data, as when a seat is taken. A
//! rejection is weak evidence, though. A server that finds a stale lock file after a crash may return 409 for
//! every write, which looks like a sold-out show. The difference is when it started: a kind of op that worked
//! until a fault must *succeed* again, unless it was already being rejected when that fault began.

use std::collections::{BTreeMap, VecDeque};

use nemesis::{NodeId, Time};

use super::op_log::{LoggedOp, LoggedOutcome, Phase};

/// The number of recent outcomes used to decide whether an op's test data has run out, as when all seats are
/// sold.
const WINDOW: usize = 20;
/// The test data counts as exhausted if at most this many of the last `WINDOW` ops succeeded.
const FEW_SUCCESSES: usize = 3;
/// The test data counts as exhausted if an unbroken series of successes is followed by this many rejections.
const SUDDEN_REJECTIONS: usize = 2;
/// The number of failed writes, mixed with rejected writes, after which a node may be a read-only replica.
const READ_ONLY_FAILURES: u64 = 3;

/// A group of ops that must still work at the end of the run: all writes, the ops with one name, or one
/// node's reads or writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    Writes,
    Name(usize),
    Node { node: NodeId, is_write: bool },
}

/// Tracks when each [`Group`] of ops last worked.
#[derive(Default)]
pub(super) struct ServiceRecord {
    pub(super) groups: BTreeMap<Group, Service>,
    /// True once an op has overlapped with a fault, or a fault has been healed.
    has_had_fault: bool,
}

/// How a [`Group`] behaved before the first fault.
#[derive(Clone, Copy, Default)]
pub(super) enum Baseline {
    #[default]
    NotServed,
    /// Writes were only rejected or failed. See [`Service::may_be_read_only`].
    ReadOnly,
    /// No op was served, but some succeeded too late.
    OnlyLate,
    Served,
}

/// The recent outcomes of one [`Group`]. An op counts as *served* if it succeeded or was rejected because of
/// its data.
#[derive(Default)]
pub(super) struct Service {
    /// When the latest served op began.
    pub(super) last_served: Option<Time>,
    /// When the latest successful op began.
    pub(super) last_success: Option<Time>,
    pub(super) before_faults: Baseline,
    /// The number of errors since the latest served op or heal.
    pub(super) errors: u64,
    /// The number of conflicts since the latest success, heal, or definite failure of another kind.
    pub(super) conflicts: u64,
    /// The number of rejections since the latest success or heal.
    pub(super) rejections: u64,
    /// The number of definite failures since the first of these `rejections`. Conflicts don't count.
    /// Earlier failures are left out too, because the node may still have been starting.
    failures_among_rejections: u64,
    /// The latest op that didn't succeed.
    pub(super) last_failed: Option<LoggedOp>,
    /// True if the test data seems to have run out, because ops were being rejected when no fault could
    /// explain it.
    pub(super) is_exhausted: bool,
    /// True if a fault was active at or after the latest success. Rejections may then be due to the fault, so
    /// they don't update `is_exhausted`.
    has_fault_since_success: bool,
    /// Whether each of the latest served ops succeeded, oldest first.
    window: VecDeque<bool>,
}

impl ServiceRecord {
    pub(super) fn observe(&mut self, op: &LoggedOp, is_served: bool) {
        self.has_had_fault |= op.phase != Phase::Calm;
        let of_node = Group::Node { node: op.node, is_write: op.is_write };
        for group in op.is_write.then_some(Group::Writes).into_iter().chain([Group::Name(op.name), of_node]) {
            let service = self.groups.entry(group).or_default();
            // A late success shows that its node accepts writes. It still counts as an error, because the
            // checker learns nothing from it: the node could be granting locks that others hold.
            if op.is_late_success && group == of_node {
                service.note_success(op.began);
            }
            service.observe(op, is_served);
            if !self.has_had_fault {
                service.before_faults = service.baseline(op.is_write);
            }
        }
    }

    pub(super) fn note_heal(&mut self) {
        self.has_had_fault = true;
        for service in self.groups.values_mut() {
            service.errors = 0;
            service.conflicts = 0;
            service.rejections = 0;
            service.failures_among_rejections = 0;
            service.has_fault_since_success = true;
        }
    }
}

impl Service {
    /// True if an op was served, or succeeded too late to count as served. A standby node does neither.
    pub(super) fn has_ever_worked(&self) -> bool {
        self.last_served.is_some() || self.last_success.is_some()
    }

    /// True if the node may be a read-only replica: no write has ever succeeded, and several have failed
    /// since the latest heal. A replica can reject a `cas` whose value differs, but fails the writes that
    /// would change something.
    fn may_be_read_only(&self) -> bool {
        self.last_success.is_none() && self.failures_among_rejections >= READ_ONLY_FAILURES
    }

    fn baseline(&self, is_write: bool) -> Baseline {
        if !self.has_ever_worked() {
            Baseline::NotServed
        } else if self.last_served.is_none() {
            Baseline::OnlyLate
        } else if is_write && self.may_be_read_only() {
            Baseline::ReadOnly
        } else {
            Baseline::Served
        }
    }

    fn note_success(&mut self, began: Time) {
        self.last_success = self.last_success.max(Some(began));
        self.rejections = 0;
        self.conflicts = 0;
        self.failures_among_rejections = 0;
        self.has_fault_since_success = false;
    }

    fn observe(&mut self, op: &LoggedOp, is_served: bool) {
        let is_success = op.outcome == LoggedOutcome::Success;
        if is_success {
            self.note_success(op.began);
        } else {
            self.last_failed = Some(*op);
        }
        self.has_fault_since_success |= op.phase != Phase::Calm;

        // Count errors and rejections only for ops that didn't overlap with a fault.
        let counts = u64::from(op.phase == Phase::Calm);
        if !is_served {
            self.errors += counts;
            if op.is_conflict {
                self.conflicts += counts;
            } else if op.phase == Phase::Calm && matches!(op.outcome, LoggedOutcome::Failure(_)) {
                self.conflicts = 0;
                if self.rejections > 0 {
                    self.failures_among_rejections += 1;
                }
            }
            return;
        }
        self.last_served = self.last_served.max(Some(op.began));
        self.errors = 0;
        if !is_success {
            self.rejections += counts;
        }

        if self.window.len() == WINDOW {
            self.window.pop_front();
        }
        self.window.push_back(is_success);
        if is_success || !self.has_fault_since_success {
            self.is_exhausted = self.has_run_out();
        }
    }

    /// True if recent outcomes suggest that the test data has run out. Either most ops are rejected, as when
    /// few free seats remain, or successes turn abruptly into rejections, as when stock reaches zero.
    fn has_run_out(&self) -> bool {
        let successes = self.window.iter().filter(|is_success| **is_success).count();
        let rejections = self.window.len() - successes;
        let in_a_row = self.window.iter().rev().take_while(|is_success| !**is_success).count();
        let is_mostly_rejected = rejections * FEW_SUCCESSES >= successes * (WINDOW - FEW_SUCCESSES);
        is_mostly_rejected || (in_a_row >= SUDDEN_REJECTIONS && in_a_row == rejections)
    }
}
