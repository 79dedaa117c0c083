//! Decides whether the system still works at the end of a run.
//!
//! A system that stops serving violates no safety property, so every checker passes it. A run is therefore
//! valid only if everything that worked before also works after the last fault: writes, each kind of op, and
//! each node if all nodes used to serve. The [service record](super::service_record) defines what *works*
//! means. In addition, no node may [fail its clients for the whole run](super::unserved).
//!
//! A slow system is not a broken one, so clients continue after the time limit until everything has worked
//! again or a timeout expires.

use std::time::Duration;

use history::text::count;
use nemesis::{NodeId, Nodes, Time};

use super::op_log::{LoggedOutcome, OpLog};
use super::service_record::{Baseline, Group, Service, ServiceRecord};

/// The number of consecutive failures needed to conclude that a kind of op or a node has stopped working.
pub(crate) const ENOUGH_FAILURES: u64 = 3;
/// The number of consecutive rejected writes after which a node is suspect, even if no fault preceded them.
/// Shorter streaks are normal for clients that wait for a lock.
const SUSPICIOUS_REJECTIONS: u64 = 100;

/// The facts about a run that determine which ops must work at its end.
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties of a run")]
pub(crate) struct Requirement<'a> {
    /// When the last fault was healed, if there was one.
    pub(crate) healed: Option<Time>,
    /// The end of the main phase. An op that is served after this time counts as working.
    pub(crate) closing: Time,
    /// The nodes that clients connect to.
    pub(crate) nodes: &'a Nodes,
    /// The nodes that may never serve a client.
    pub(crate) standbys: &'a Nodes,
    /// True if a node's errors may come from another role, such as an application's database.
    pub(crate) relays_errors: bool,
    /// Whether clients may report a rejection as a plain failure, as client programs do.
    pub(crate) has_plain_rejections: bool,
    /// True if clients replay a fixed list of ops, so that they can't try anything again.
    pub(crate) is_scripted: bool,
    /// True if the ops come from the system file.
    pub(crate) is_application: bool,
    /// The login op. Clients invoke it only when they have no session, so it may never run again.
    pub(crate) login: Option<&'a str>,
}

/// A group of ops, such as the writes at one node, that should work but hasn't been shown to work at the end
/// of the run.
pub(crate) struct Gap {
    pub(crate) cause: Cause,
    /// The name of the op, if the gap is about one kind of op.
    pub(crate) op: Option<String>,
    /// The node whose clients should run alone for a while. It may be broken, or its clients may just lose
    /// every race for a key.
    pub(crate) starved_node: Option<NodeId>,
    /// True if this gap makes the verdict `unknown`. Otherwise the gap is only listed as not tested.
    pub(crate) is_decisive: bool,
    /// The ops in question, such as "write at n2".
    pub(crate) subject: String,
    /// The point since which the ops haven't worked, such as "the last fault".
    pub(super) since: String,
    pub(crate) attempts: u64,
    pub(super) last_error: String,
}

/// The reason that a group of ops hasn't been shown to work at the end of the run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cause {
    NotInvoked,
    /// There were errors, but too few to blame the system.
    FewErrors,
    Errors,
    /// The ops succeeded until a fault, and have only been rejected since.
    Rejections,
    /// One node rejects all writes, and no fault explains that.
    RejectionsAtNode,
    /// The ops have only ever succeeded at other nodes.
    NeverServed(NodeId, Instead),
}

/// The most common behavior of a node that doesn't serve its clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Instead {
    Fails,
    /// The node rejects writes, or aborts them with conflicts.
    RejectsWrites,
    GrantsLocksLate,
}

impl Gap {
    /// Returns the node that has never served these ops, if that is the cause of the gap.
    pub(crate) fn unserved_node(&self) -> Option<NodeId> {
        let Cause::NeverServed(node, _) = self.cause else { return None };
        Some(node)
    }

    /// Describes the gap for the report. `waited` is how long clients kept trying, and `flag` is the
    /// command-line option that extends that time.
    pub(crate) fn sentence(&self, waited: Duration, flag: &str) -> String {
        let Gap { subject, since, last_error, .. } = self;
        let attempts = count(self.attempts, "attempt");
        let wait = format!("clients waited {} s; raise {flag} to wait longer", waited.as_secs());
        match self.cause {
            Cause::NotInvoked => format!("no {subject} was invoked after {since}; raise --rate"),
            Cause::FewErrors | Cause::Errors => {
                format!(
                    "no {subject} succeeded after {since}, in {attempts} ({wait}); the last error: {last_error}"
                )
            }
            Cause::Rejections if self.starved_node.is_none() => format!(
                "no {subject} succeeded after {since}: it worked until a fault, and was then rejected in {attempts}; \
                 the last response: {last_error}; if the test data has only run out, provide more"
            ),
            Cause::Rejections | Cause::RejectionsAtNode => format!(
                "no {subject} succeeded in the last {attempts}, although another node accepted writes \
                 ({wait}); the last response: {last_error}"
            ),
            Cause::NeverServed(node, Instead::GrantsLocksLate) => format!(
                "no {subject} ever succeeded, in {attempts}: {node} granted every lock so late that it may have \
                 expired; reduce that node's latency"
            ),
            Cause::NeverServed(..) => format!(
                "no {subject} ever succeeded, in {attempts}, unlike at other nodes; the last response: {last_error}"
            ),
        }
    }
}

/// Returns the nodes at which all reads failed, or at which nothing but logins succeeded. The run says
/// nothing about their data.
pub(crate) fn nodes_without_service(log: &OpLog, login: Option<&str>) -> Nodes {
    let has_no_service = |node: &NodeId| {
        // Count reads separately. A client may redirect its writes to another node, so their success says
        // little about this one.
        [true, false].into_iter().any(|only_reads| {
            let mut successes = 0;
            let mut failures = 0;
            for (op, outcomes) in log.outcomes().iter().filter(|(op, _)| op.node == *node) {
                // A successful login doesn't show that the node can serve data.
                let is_login = login == Some(log.name(op.name));
                if only_reads && (is_login || !op.is_read) {
                    continue;
                }
                failures += outcomes.failures;
                if !is_login {
                    successes += outcomes.successes;
                }
            }
            successes == 0 && failures >= ENOUGH_FAILURES
        })
    };
    log.outcomes().keys().map(|op| op.node).filter(has_no_service).collect()
}

impl Requirement<'_> {
    /// True if the workload can invoke any kind of op on request, as an application can.
    pub(crate) fn can_choose_ops(&self) -> bool {
        self.is_application && !self.is_scripted
    }

    /// Returns the groups of ops that haven't been shown to work yet, most general first. Ops that never
    /// worked at any node are reported elsewhere.
    pub(crate) fn gaps(&self, log: &OpLog) -> Vec<Gap> {
        let record = log.service(self.has_plain_rejections);
        let mut gaps = Vec::new();
        let mut of_nodes = self.unserved_nodes(log);
        for (&group, service) in record.groups.iter().filter(|(group, _)| self.is_required(**group, record)) {
            let list = if matches!(group, Group::Node { .. }) { &mut of_nodes } else { &mut gaps };
            list.extend(self.gap(group, service, record, log));
        }
        gaps.append(&mut of_nodes);
        gaps
    }

    /// True if this group must work. A particular node must serve only if all nodes did before the faults,
    /// because otherwise a failover may change which nodes serve.
    fn is_required(&self, group: Group, record: &ServiceRecord) -> bool {
        let Group::Node { is_write, .. } = group else { return true };
        self.nodes.iter().all(|&node| {
            let Some(service) = record.groups.get(&Group::Node { node, is_write }) else { return false };
            match service.before_faults {
                Baseline::NotServed => false,
                // Infer a replica only for built-in clients. Other errors can mean anything.
                Baseline::ReadOnly => self.is_application || self.has_plain_rejections,
                // A slow node may lose every race later, and a fixed list of ops can't let it run alone.
                Baseline::OnlyLate => !self.is_scripted,
                Baseline::Served => true,
            }
        })
    }

    fn gap(&self, group: Group, service: &Service, record: &ServiceRecord, log: &OpLog) -> Option<Gap> {
        if !service.has_ever_worked() {
            return None;
        }
        // If every success came too late, the gap begins at the start of the run.
        let last_served = service.last_served.unwrap_or_default();
        let op = if let Group::Name(name) = group { Some(log.name(name)) } else { None };
        let is_before_heal = |time: Time| self.healed.is_some_and(|healed| time < healed);

        // Report the group only if its ops have started failing, or haven't worked since the last fault was
        // healed.
        let rejecting_node = self.rejecting_node(group, service, record);
        let has_long_streak = service.rejections + service.conflicts >= SUSPICIOUS_REJECTIONS;
        let is_suspect = rejecting_node.is_some() && service.last_success.is_some() && has_long_streak;
        let worked_until_fault = !service.is_exhausted && service.last_success.is_some_and(is_before_heal);
        let needs_success = worked_until_fault || is_suspect;
        let is_unproven = needs_success || is_before_heal(last_served);
        let is_login = op.is_some() && op == self.login;
        let has_stopped = service.errors > 0 && last_served < self.closing;
        if !has_stopped && (!is_unproven || is_login) {
            return None;
        }

        // Decide whether the gap affects the verdict. Once the test data has run out, an op that depends on
        // another op's result may be impossible to invoke.
        let rejections = if needs_success { service.rejections } else { 0 };
        let cause = match service.errors {
            ENOUGH_FAILURES.. => Cause::Errors,
            _ if rejections > 0 && worked_until_fault => Cause::Rejections,
            _ if rejections > 0 => Cause::RejectionsAtNode,
            0 => Cause::NotInvoked,
            _ => Cause::FewErrors,
        };
        let attempts = service.errors + rejections;
        let can_be_invoked = self.can_choose_ops() && !record.groups.values().any(|other| other.is_exhausted);
        let was_requested = is_unproven && op.is_some() && !is_login && can_be_invoked;
        let is_decisive = group == Group::Writes || attempts >= ENOUGH_FAILURES || was_requested;

        let since = if worked_until_fault || is_before_heal(last_served) {
            "the last fault".to_owned()
        } else if service.last_served.is_none() {
            "the start of the run".to_owned()
        } else {
            format!("second {:.1}", last_served.since(Time::default()).as_secs_f64())
        };
        let subject = match group {
            Group::Writes => "write".to_owned(),
            Group::Name(name) => format!("`{}`", log.name(name)),
            Group::Node { node, is_write: true } => format!("write at {node}"),
            Group::Node { node, is_write: false } => format!("read at {node}"),
        };
        let last_error = self.last_error(service, cause, log);
        let op = op.map(str::to_owned);
        // Competition for a key explains rejections and conflicts, but not other errors.
        let is_rejected = matches!(cause, Cause::Rejections | Cause::RejectionsAtNode);
        // A healthy node loses a race now and then, which is no reason to stop the other clients.
        let keeps_conflicting = service.conflicts > 0 && is_decisive;
        let starved_node = if is_rejected || keeps_conflicting { rejecting_node } else { None };
        Some(Gap { cause, op, starved_node, is_decisive, subject, since, attempts, last_error })
    }

    /// Returns the group's node if it has rejected or aborted a write since its last success, and another
    /// node has accepted a write more recently. This only applies to built-in workloads, whose test data
    /// can't run out.
    ///
    /// One rejection is enough, because errors also count toward the attempts that make a gap decisive.
    fn rejecting_node(&self, group: Group, service: &Service, record: &ServiceRecord) -> Option<NodeId> {
        let Group::Node { node, is_write: true } = group else { return None };
        let is_behind = service.last_success < record.groups.get(&Group::Writes)?.last_success;
        // One success after the main phase clears the node, even if it loses more races afterwards.
        let is_cleared = service.last_success >= Some(self.closing);
        let is_rejecting = service.rejections > 0 || service.conflicts > 0;
        (!self.is_application && is_behind && !is_cleared && is_rejecting).then_some(node)
    }

    fn last_error(&self, service: &Service, cause: Cause, log: &OpLog) -> String {
        let Some(failed) = service.last_failed else { return String::new() };
        if failed.outcome == LoggedOutcome::Rejection {
            return format!("{:.200}", log.last_rejection(failed.name));
        }
        let may_be_rejection = self.has_plain_rejections
            && matches!(failed.outcome, LoggedOutcome::Failure(_))
            && cause != Cause::Rejections;
        let hint =
            if may_be_rejection { " (if the data caused it, the client must add `refused`)" } else { "" };
        format!("{:.200}{hint}", log.last_error(failed.name))
    }
}
