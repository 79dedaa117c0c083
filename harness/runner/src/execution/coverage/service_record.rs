//! Records when each kind of op last worked, in constant space.
//!
//! An op is *served* if it succeeded, or was rejected because of the data, as when a seat is taken. A
//! rejection is weak evidence, though. A server that finds a stale lock file after a crash may return 409 for
//! every write, which looks like a sold-out show. The difference is when it started: a kind of op that worked
//! until a fault must *succeed* again, unless it was already being rejected when that fault began.

use std::collections::{BTreeMap, VecDeque};

use nemesis::{NodeId, Time};

use super::op_log::{Answer, LoggedOp, Phase};

/// The number of recent results that show whether the data for an op has run out.
const WINDOW: usize = 20;
/// The data has run out if no more than this many ops in the window succeeded.
const FEW_SUCCESSES: usize = 3;
/// The data has also run out if this many rejections follow a window of nothing but successes.
const SUDDEN_REJECTIONS: usize = 2;

/// A set of ops that must keep working.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    Writes,
    Name(usize),
    Node { node: NodeId, is_write: bool },
}

/// The state of all groups.
#[derive(Default)]
pub(super) struct ServiceRecord {
    pub(super) groups: BTreeMap<Group, Service>,
    /// True once an op has met a fault, or a fault was healed.
    has_had_fault: bool,
    /// True if a node has rejected a write and then accepted one since the latest heal, as when clients
    /// compete for a key.
    pub(super) has_contention: bool,
}

/// The state of one group.
#[derive(Default)]
pub(super) struct Service {
    /// When the latest served op began.
    pub(super) last_served: Option<Time>,
    /// When the latest successful op began.
    pub(super) last_success: Option<Time>,
    pub(super) was_served_before_faults: bool,
    /// The number of errors since the latest served op or heal.
    pub(super) errors: u64,
    /// The number of rejections since the latest success or heal.
    pub(super) rejections: u64,
    /// The latest op that didn't succeed.
    pub(super) last_failed: Option<LoggedOp>,
    /// True if ops were already being rejected before any fault could have caused that.
    pub(super) is_exhausted: bool,
    /// True if a fault was active at or after the latest success. Rejections then say nothing about the data.
    has_fault_since_success: bool,
    /// Whether each of the latest served ops succeeded, oldest first.
    window: VecDeque<bool>,
}

impl ServiceRecord {
    pub(super) fn observe(&mut self, op: &LoggedOp, is_served: bool) {
        self.has_had_fault |= op.phase != Phase::Calm;
        let of_node = Group::Node { node: op.node, is_write: op.is_write };
        let follows_rejection = self.groups.get(&of_node).is_some_and(|service| service.rejections > 0);
        self.has_contention |= op.is_write && op.answer == Answer::Success && follows_rejection;
        for group in op.is_write.then_some(Group::Writes).into_iter().chain([Group::Name(op.name), of_node]) {
            let service = self.groups.entry(group).or_default();
            service.was_served_before_faults |= is_served && !self.has_had_fault;
            service.observe(op, is_served);
        }
    }

    pub(super) fn note_heal(&mut self) {
        self.has_had_fault = true;
        self.has_contention = false;
        for service in self.groups.values_mut() {
            service.errors = 0;
            service.rejections = 0;
            service.has_fault_since_success = true;
        }
    }
}

impl Service {
    fn observe(&mut self, op: &LoggedOp, is_served: bool) {
        let is_success = op.answer == Answer::Success;
        if is_success {
            self.last_success = self.last_success.max(Some(op.began));
            self.rejections = 0;
            self.has_fault_since_success = false;
        } else {
            self.last_failed = Some(*op);
        }
        self.has_fault_since_success |= op.phase != Phase::Calm;

        // An op that began before the heal had no chance, so it doesn't count against the system.
        let counts = u64::from(op.phase == Phase::Calm);
        if !is_served {
            self.errors += counts;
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

    /// True if the window shows that the data has run out: slowly, like random seats, or suddenly, like a
    /// counter of stock.
    fn has_run_out(&self) -> bool {
        let successes = self.window.iter().filter(|is_success| **is_success).count();
        let rejections = self.window.len() - successes;
        let in_a_row = self.window.iter().rev().take_while(|is_success| !**is_success).count();
        let is_mostly_rejected = rejections * FEW_SUCCESSES >= successes * (WINDOW - FEW_SUCCESSES);
        is_mostly_rejected || (in_a_row >= SUDDEN_REJECTIONS && in_a_row == rejections)
    }
}
