//! Whether the system still serves at the end of a run.
//!
//! A system that stops contradicts nothing, so every checker passes it. A run is therefore valid only if a write was served
//! after the last fault, and if nothing that once worked has stopped working: no kind of op, and neither reads nor writes
//! at a node, if every node used to serve them. An op is *served* if it succeeded, or was refused because of the data.
//!
//! Slow is not stuck: clients go on after the time limit until that is shown, or until a deadline has passed.

use std::collections::BTreeMap;

use nemesis::{NodeId, Nodes, Time};

use super::op_log::{Answer, LoggedOp, OpLog, Refusals};

/// Fewer errors in a row do not show that a kind of op or a node has stopped working.
const ENOUGH_ERRORS: u64 = 3;

/// The moments and the nodes that decide what must be served.
pub(crate) struct Requirement<'a> {
    /// When the first fault began, and when the last one was healed.
    pub(crate) faults: Option<(Time, Time)>,
    /// When the main phase was over. What is served after that has been shown to work.
    pub(crate) closing: Time,
    /// The nodes that clients connect to.
    pub(crate) nodes: &'a Nodes,
    /// Whether clients may report a refusal as a plain failure, as client programs do.
    pub(crate) has_plain_refusals: bool,
    /// The op that a client makes only when its login has ended, so that it may never come again.
    pub(crate) login: Option<&'a str>,
}

/// Ops that must go on being served.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Writes,
    Name(usize),
    Node { node: NodeId, is_write: bool },
}

/// What has become of the ops of a group.
#[derive(Default)]
struct Service {
    /// When the latest op that was served had begun.
    last_served: Option<Time>,
    /// When the latest op had begun, served or not.
    last_invoked: Time,
    /// The errors since the last served op, and since the last fault.
    errors: u64,
    /// The latest op with an error.
    last_failed: Option<LoggedOp>,
}

/// Something that is not shown to work.
pub(crate) struct Gap {
    pub(crate) sentence: String,
    /// Whether it makes the run unknown if it stays.
    pub(crate) is_decisive: bool,
    /// Whether enough ops have failed to blame the system for it.
    pub(crate) has_errors: bool,
}

/// The nodes at which all reads have failed, or all ops but successful logins. The run says nothing about their data.
pub(crate) fn nodes_without_service(log: &OpLog, login: Option<&str>) -> Nodes {
    let asked: Nodes = log.all().iter().map(|op| op.node).collect();
    let has_logged_in = |op: &LoggedOp| op.answer == Answer::Success && login == Some(log.name(op.name));
    let has_no_service = |node: &NodeId| {
        let ops = log.all().iter().filter(|op| op.node == *node && !has_logged_in(op));
        // A client may send its writes elsewhere, so these say little about the node.
        let reads = ops.clone().filter(|op| op.is_read);
        have_all_failed(reads) || have_all_failed(ops)
    };
    asked.into_iter().filter(has_no_service).collect()
}

fn have_all_failed<'a>(ops: impl Iterator<Item = &'a LoggedOp> + Clone) -> bool {
    ops.clone().all(|op| op.answer != Answer::Success) && ops.count() as u64 >= ENOUGH_ERRORS
}

impl Requirement<'_> {
    /// What is not shown to work so far. What never worked is reported elsewhere.
    pub(crate) fn gaps(&self, log: &OpLog) -> Vec<Gap> {
        let healed = self.faults.map_or(Time::default(), |(_, healed)| healed);
        let mut gaps = Vec::new();
        for (group, service) in self.services(log) {
            let Some(last_served) = service.last_served else { continue };
            let has_stopped = service.errors > 0 && last_served < self.closing;
            let lacks_write = group == Group::Writes && (has_stopped || last_served < healed);
            // A rare op needs time to be drawn again. Ops that only set something up will not be.
            let is_awaited = last_served < healed && service.last_invoked.0 > healed.0 / 2;
            if has_stopped || lacks_write || is_awaited {
                let sentence = self.describe(group, &service, log);
                let has_errors = service.errors >= ENOUGH_ERRORS;
                gaps.push(Gap { sentence, is_decisive: lacks_write || has_errors, has_errors });
            }
        }
        gaps
    }

    fn services(&self, log: &OpLog) -> BTreeMap<Group, Service> {
        let (first_fault, healed) = self.faults.unwrap_or((self.closing, Time::default()));
        let (calm, _) = log.split_at(first_fault);
        let refusals = if self.has_plain_refusals { Refusals::among(calm) } else { Refusals::default() };
        // Where only some nodes serve, a failover may change which.
        let do_all_serve = |is_write: bool| {
            let served = calm.iter().filter(|op| op.is_write == is_write && refusals.is_served(op));
            self.nodes.iter().all(|node| served.clone().any(|op| op.node == *node))
        };
        let (all_read, all_write) = (do_all_serve(false), do_all_serve(true));

        let mut services: BTreeMap<Group, Service> = BTreeMap::new();
        for op in log.all() {
            let is_node_required = if op.is_write { all_write } else { all_read };
            let groups = [
                op.is_write.then_some(Group::Writes),
                Some(Group::Name(op.name)),
                is_node_required.then_some(Group::Node { node: op.node, is_write: op.is_write }),
            ];
            for group in groups.into_iter().flatten() {
                let service = services.entry(group).or_default();
                if self.login != Some(log.name(op.name)) {
                    service.last_invoked = service.last_invoked.max(op.began);
                }
                if refusals.is_served(op) {
                    service.last_served = service.last_served.max(Some(op.began));
                    service.errors = 0;
                } else {
                    service.errors += u64::from(op.began >= healed);
                    service.last_failed = Some(*op);
                }
            }
        }
        services
    }

    fn describe(&self, group: Group, service: &Service, log: &OpLog) -> String {
        let subject = match group {
            Group::Writes => "no write".to_owned(),
            Group::Name(name) => format!("no `{}`", log.name(name)),
            Group::Node { node, is_write: true } => format!("no write at {node}"),
            Group::Node { node, is_write: false } => format!("no read at {node}"),
        };
        let last_served = service.last_served.unwrap_or_default();
        let when = if self.faults.is_some_and(|(_, healed)| last_served < healed) {
            "the last fault".to_owned()
        } else {
            format!("second {:.1}", last_served.since(Time::default()).as_secs_f64())
        };
        let Some(failed) = service.last_failed.filter(|_| service.errors > 0) else {
            return format!("{subject} was invoked after {when}; raise --rate");
        };
        let attempts = engine::words::count(service.errors, "attempt");
        let error = log.last_error(failed.name);
        let may_be_refusal = self.has_plain_refusals && matches!(failed.answer, Answer::Failure(_));
        let hint =
            if may_be_refusal { " (if the data caused it, the client must add `refused`)" } else { "" };
        format!("{subject} succeeded after {when}, in {attempts}; the last error: {error:.200}{hint}")
    }
}
