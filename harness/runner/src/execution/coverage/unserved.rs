//! Finds the nodes that get clients but never serve them.
//!
//! Such a node violates no safety property, and the other nodes make the system look healthy. So every node
//! must succeed once at each kind of op that it is sent, if the same ops succeed elsewhere. A rejection isn't
//! enough, because a broken node can reject everything. Neither is a lock that is granted too late to use.
//!
//! Replicas are exempt. This file recognizes those that say so in their errors, and the
//! [recovery phase](crate::execution::phases) asks the others. A slow node gets more ops until it succeeds.
//! If that is impossible, because the ops are fixed or the test data has run out, rejections count against a
//! node only if another node succeeded often.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use nemesis::{NodeId, Time};

use super::op_log::{LoggedOp, LoggedOutcome, OpLog, Phase};
use super::service::{Cause, ENOUGH_FAILURES, Gap, Instead, Requirement};
use super::service_record::Group;
use crate::execution::doubt::ATTEMPTS_WITHOUT_SUCCESS;

/// The number of successes at another node after which bad luck no longer explains that a node had none.
const MANY_SUCCESSES: u64 = 10;
/// Phrases with which a node says that it is a replica. "Read-only" alone isn't one, because a broken disk
/// causes it too.
const REPLICA_PHRASES: [&str; 20] = [
    "not leader",
    "not a leader",
    "not the leader",
    "notleader",
    "not primary",
    "not a primary",
    "not the primary",
    "notwritableprimary",
    "not master",
    "not the master",
    "is a replica",
    "is a standby",
    "is a follower",
    "hot standby",
    "read only replica",
    "read only transaction",
    "read only option",
    "not supported for learner",
    "readonly you",
    "masterdown",
];

/// The ops with one name at one node. Transactions that write and those that only read are separate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodeOp {
    pub(super) node: NodeId,
    pub(super) name: usize,
    pub(super) is_write: bool,
    pub(super) is_read: bool,
}

/// The outcomes of a [`NodeOp`] over the whole run.
#[derive(Default)]
pub(super) struct Outcomes {
    pub(super) successes: u64,
    /// The number of ops that didn't succeed, with or without a fault.
    pub(super) failures: u64,
    /// The number of `failures` that no fault overlapped.
    attempts: u64,
    /// The number of `attempts` that were rejected or lost a conflict.
    lost_races: u64,
    /// The number of ops that succeeded too late.
    late: u64,
    /// When the latest of the `attempts` began.
    last_attempt: Option<Time>,
    last_response: String,
    /// True if the latest error said that the node is a replica.
    is_replica: bool,
}

impl Outcomes {
    /// Counts an op. `is_served` is true if it succeeded, or was rejected because of the data.
    pub(super) fn observe(&mut self, op: &LoggedOp, is_served: bool, response: &str, original_error: &str) {
        if op.outcome == LoggedOutcome::Success {
            self.successes += 1;
            self.is_replica = false;
            return;
        }
        self.failures += 1;
        self.late += u64::from(op.is_late_success);

        // A replica has other errors too during a fault, and may reject a `cas` or abort a query at any time.
        let is_calm = op.phase == Phase::Calm;
        if op.outcome != LoggedOutcome::Rejection && !op.is_conflict {
            self.is_replica = names_replica(original_error) || (self.is_replica && !is_calm);
        }
        if is_calm {
            self.attempts += 1;
            self.lost_races += u64::from(is_served || op.is_conflict);
            self.last_attempt = Some(op.began);
        }
        if self.successes == 0 && (is_calm || self.attempts == 0) {
            response.clone_into(&mut self.last_response);
        }
    }
}

/// True if an error message says that its node is a replica.
fn names_replica(error: &str) -> bool {
    let words = error.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
    let text = words.map(str::to_ascii_lowercase).join(" ");
    error.starts_with("READONLY") || REPLICA_PHRASES.iter().any(|phrase| text.contains(phrase))
}

/// A set of ops of which one must succeed at every node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequiredOps {
    Write,
    Read,
    /// The ops with this name.
    Op(usize),
}

impl Requirement<'_> {
    /// Returns a gap for each node that has yet to serve its clients, and isn't known to be a standby.
    pub(super) fn unserved_nodes(&self, log: &OpLog) -> Vec<Gap> {
        // An application server that reports a read-only database is broken, and not a replica.
        let replicas =
            log.outcomes().iter().filter(|(_, outcomes)| outcomes.is_replica && !self.relays_errors);
        let replicas: BTreeSet<NodeId> = replicas.map(|(op, _)| op.node).collect();
        let names = log.outcomes().keys().map(|op| op.name).unique().map(RequiredOps::Op);
        let duties = [RequiredOps::Write, RequiredOps::Read].into_iter().chain(names).collect_vec();

        let mut gaps = Vec::new();
        for &node in self.nodes.difference(self.standbys).filter(|node| !replicas.contains(node)) {
            let of_node = duties.iter().filter_map(|duty| self.unserved_duty(node, *duty, log));
            // Prefer the first gap that affects the verdict.
            gaps.extend(of_node.min_by_key(|gap| !gap.is_decisive));
        }
        gaps
    }

    /// Returns a gap if ops of this duty have failed at `node`, and have only succeeded at other nodes.
    fn unserved_duty(&self, node: NodeId, duty: RequiredOps, log: &OpLog) -> Option<Gap> {
        // A login doesn't show that a node can serve data, so it is neither a read nor a write.
        let is_login = |name| self.login == Some(log.name(name));
        let ops = log.outcomes().iter().filter(|(op, _)| match duty {
            RequiredOps::Write => op.is_write && !is_login(op.name),
            RequiredOps::Read => op.is_read && !op.is_write && !is_login(op.name),
            RequiredOps::Op(name) => op.name == name,
        });
        let mut successes: BTreeMap<NodeId, u64> = BTreeMap::new();
        let mut working_names = BTreeSet::new();
        for (op, outcomes) in ops.clone().filter(|(_, outcomes)| outcomes.successes > 0) {
            *successes.entry(op.node).or_default() += outcomes.successes;
            working_names.insert(op.name);
        }
        if successes.contains_key(&node) {
            return None;
        }

        // Ignore the ops that fail everywhere, because they say nothing about this node.
        let failed = ops.filter(|(op, _)| op.node == node && working_names.contains(&op.name)).collect_vec();
        let &(latest_op, latest) = failed.iter().max_by_key(|(_, outcomes)| outcomes.last_attempt)?;
        let total = |count: fn(&Outcomes) -> u64| failed.iter().map(|(_, outcomes)| count(outcomes)).sum();
        let attempts: u64 = total(|outcomes| outcomes.attempts);
        let lost_races: u64 = total(|outcomes| outcomes.lost_races);
        let late: u64 = total(|outcomes| outcomes.late);

        // One kind of op, such as a `cas`, may be rejected for a long time, so only its errors count.
        let is_single_op = matches!(duty, RequiredOps::Op(_));
        if is_single_op && (lost_races > 0 || attempts < ATTEMPTS_WITHOUT_SUCCESS) {
            return None;
        }
        // If the node can't get another chance, it may just have lost its few races.
        let groups = &log.service(self.has_plain_rejections).groups;
        let has_run_out = |name| groups.get(&Group::Name(name)).is_some_and(|service| service.is_exhausted);
        let is_out_of_data = self.is_application && failed.iter().all(|(op, _)| has_run_out(op.name));
        let may_be_unlucky = lost_races > 0 && successes.values().all(|count| *count < MANY_SUCCESSES);
        if (self.is_scripted || is_out_of_data) && may_be_unlucky {
            return None;
        }

        let was_retried = !self.is_scripted && latest.last_attempt >= Some(self.closing);
        let instead = if late > 0 {
            Instead::GrantsLocksLate
        } else if duty == RequiredOps::Write && 2 * lost_races > attempts {
            Instead::RejectsWrites
        } else {
            Instead::Fails
        };
        // Running alone can't help if the ops are fixed. If the node rejects an application's ops, it would
        // look as if the test data had run out.
        let can_run_alone = !(self.is_scripted || (self.is_application && lost_races > 0));
        Some(Gap {
            cause: Cause::NeverServed(node, instead),
            op: Some(log.name(latest_op.name).to_owned()),
            starved_node: can_run_alone.then_some(node),
            is_decisive: attempts >= ENOUGH_FAILURES || was_retried,
            subject: match duty {
                RequiredOps::Write => format!("write at {node}"),
                RequiredOps::Read => format!("read at {node}"),
                RequiredOps::Op(name) => format!("`{}` at {node}", log.name(name)),
            },
            since: String::new(),
            attempts,
            last_error: format!("{:.200}", latest.last_response),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_is_recognized_by_its_error() {
        for error in [
            "READONLY this is a replica",
            "ReadOnlyError: You can't write against a read only replica.",
            "25006 cannot execute INSERT in a read-only transaction",
            "0A000 cannot use serializable mode in a hot standby",
            "1290 The MariaDB server is running with the --read-only option",
            "etcdserver: rpc not supported for learner",
            "NOT_LEADER",
            "the node is not the leader",
        ] {
            assert!(names_replica(error), "{error}");
        }
        for error in ["Read-only file system", "no leader", "NOREPLICAS Not enough good replicas to write."] {
            assert!(!names_replica(error), "{error}");
        }
    }
}
