//! Whether the system still serves at the end of a run.
//!
//! A system that stops contradicts nothing, so every checker passes it. A run is therefore valid only if a write was served
//! after the last fault, and if nothing that once worked has stopped working: no kind of op, and no node of a cluster in
//! which every node used to serve. An op is *served* if it succeeded, or was refused because of the data.
//!
//! Slow is not stuck: clients go on after the time limit until that is shown, or until a deadline has passed.

use std::collections::{BTreeMap, HashMap, HashSet};

use nemesis::{NodeId, Nodes, Time};

use super::op_log::{Answer, LoggedOp, OpLog, Reason};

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
}

/// Ops that must go on being served.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Writes,
    Name(usize),
    Node(NodeId),
}

/// What has become of the ops of a group.
#[derive(Default)]
struct Service {
    /// When the latest op that was served had begun.
    last_served: Option<Time>,
    /// The errors since then, and since the last fault.
    errors: u64,
    /// The name of the latest op with an error.
    last_failed: Option<usize>,
}

/// Something that is not shown to work.
pub(crate) struct Gap {
    pub(crate) sentence: String,
    /// Whether it makes the run unknown if it stays.
    pub(crate) is_decisive: bool,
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
            if has_stopped || lacks_write {
                let sentence = self.describe(group, &service, log);
                gaps.push(Gap { sentence, is_decisive: lacks_write || service.errors >= ENOUGH_ERRORS });
            }
        }
        gaps
    }

    fn services(&self, log: &OpLog) -> BTreeMap<Group, Service> {
        let (first_fault, healed) = self.faults.unwrap_or((self.closing, Time::default()));
        let (calm, _) = log.split_at(first_fault);
        let refusals = if self.has_plain_refusals { usual_failures(calm) } else { HashSet::new() };
        let is_served = |op: &LoggedOp| match op.answer {
            Answer::Success | Answer::Refusal => true,
            Answer::Failure(reason) => refusals.contains(&(op.name, reason)),
            Answer::Unknown => false,
        };
        // Where only some nodes serve, a failover may change which.
        let all_nodes_serve =
            self.nodes.iter().all(|node| calm.iter().any(|op| op.node == *node && is_served(op)));

        let mut services: BTreeMap<Group, Service> = BTreeMap::new();
        for op in log.all() {
            let groups = [
                op.is_write.then_some(Group::Writes),
                Some(Group::Name(op.name)),
                all_nodes_serve.then_some(Group::Node(op.node)),
            ];
            for group in groups.into_iter().flatten() {
                let service = services.entry(group).or_default();
                if is_served(op) {
                    service.last_served = service.last_served.max(Some(op.began));
                    service.errors = 0;
                } else {
                    service.errors += u64::from(op.began >= healed);
                    service.last_failed = Some(op.name);
                }
            }
        }
        services
    }

    fn describe(&self, group: Group, service: &Service, log: &OpLog) -> String {
        let subject = match group {
            Group::Writes => "no write".to_owned(),
            Group::Name(name) => format!("no `{}`", log.name(name)),
            Group::Node(node) => format!("no op at {node}"),
        };
        let last_served = service.last_served.unwrap_or_default();
        let when = if self.faults.is_some_and(|(_, healed)| last_served < healed) {
            "the last fault".to_owned()
        } else {
            format!("second {:.1}", last_served.since(Time::default()).as_secs_f64())
        };
        let Some(name) = service.last_failed.filter(|_| service.errors > 0) else {
            return format!("{subject} was invoked after {when}; raise --rate");
        };
        let attempts = engine::words::count(service.errors, "attempt");
        let error = log.last_error(name);
        format!("{subject} succeeded after {when}, in {attempts}; the last error: {error:.200}")
    }
}

/// The failures that alternate with successes of the same op at the same node. The data must be their cause.
fn usual_failures(calm: &[LoggedOp]) -> HashSet<(usize, Reason)> {
    // For each op that has succeeded at a node, the reasons for which it has failed there since.
    let mut failures: HashMap<_, Vec<Reason>> = HashMap::new();
    let mut usual = HashSet::new();
    for op in calm {
        // Transactions have one name, whether they write or not.
        let entry = failures.entry((op.name, op.is_write, op.node));
        match op.answer {
            Answer::Success => usual.extend(entry.or_default().drain(..).map(|reason| (op.name, reason))),
            Answer::Failure(reason) => drop(entry.and_modify(|reasons| reasons.push(reason))),
            Answer::Refusal | Answer::Unknown => {}
        }
    }
    usual
}
