//! Detects a healthy majority that doesn't elect a leader.
//!
//! A consensus protocol promises to replace a failed leader. A stalled election, such as a repeated split
//! vote, is easy to miss, because it ends when the old leader returns. So some generated faults keep the
//! leader away for the whole recovery timeout. If there is no new leader by then, the run reports a finding.
//!
//! The cluster is blamed only if all nodes were serving when the fault began, no other fault overlapped with
//! it, and no earlier fault could have left a node unable to vote.

use std::time::Duration;

use nemesis::{
    Aim, End, Fault, Grudge, Kind, NodeFault, NodeId, Nodes, Shape, Span, Step, Time, Trigger, Wait, Who,
};

use crate::cluster::plan::Plan;

/// The smallest cluster in which the followers form a majority without the leader.
const MIN_NODES: usize = 3;
/// The time by which a fault on the leader outlasts the election timeout, to allow for a slow injection.
const MARGIN: Duration = Duration::from_secs(2);
/// The report mentions an election that was still unfinished after this long, even if its fault ended before
/// the timeout.
const SUSPICIOUS_WAIT: Duration = Duration::from_secs(10);

/// Returns how long an election may take, or `None` if the run can't require or observe elections.
pub(super) fn election_timeout(plan: &Plan) -> Option<Duration> {
    let layout = &plan.layout;
    // Exclude external clusters, because some of their members may be down or unable to vote.
    let has_majority = layout.roles.default_role().nodes().len() >= MIN_NODES && !layout.has_running_nodes();
    if !has_majority || !layout.can_show_failover() || !plan.system.protocol().spec().elects_leaders {
        return None;
    }
    let failover = layout.failover_timeout().unwrap_or(plan.faults.style().failover_wait());
    Some(failover.max(layout.timeouts.for_recovery()))
}

/// Extends certain steps beyond `timeout`, so that they can expose a stalled election. A step qualifies if it
/// targets only the leader of a recovered cluster, has a heal trigger, and doesn't overlap with the next
/// step.
pub(super) fn outlast_elections(steps: &mut [Step], timeout: Duration) {
    let millis = u64::try_from(timeout.saturating_add(MARGIN).as_millis()).unwrap_or(u64::MAX);
    let mut is_overlapped = false;
    for step in steps.iter_mut().rev() {
        let trigger = step.start_cue.map(|cue| cue.trigger);
        let hits_only_leader = matches!(
            step.aim,
            Aim::Partition { shape: Shape::IsolateLeader, .. }
                | Aim::NodeFault {
                    who: Who::Leader,
                    node_fault: NodeFault::Kill | NodeFault::Pause | NodeFault::Power
                }
        );
        if hits_only_leader
            && trigger == Some(Trigger::Recovered)
            && step.heal_cue.is_some()
            && !is_overlapped
        {
            step.end = End::Lasting(Wait::Exactly(Span::millis(millis)));
        }
        is_overlapped = trigger == Some(Trigger::PreviousBegan);
    }
}

/// The state of a run when a fault begins or ends.
#[derive(Clone, Copy, Default)]
pub(super) struct Observation {
    pub(super) time: Time,
    pub(super) leader_changes: u64,
    pub(super) successful_writes: u64,
    pub(super) open_ops: u64,
    /// The elapsed time that counts toward the run's time limit.
    pub(super) time_used: Duration,
}

/// Watches the elections that the faults of a run cause.
#[derive(Default)]
pub(crate) struct ElectionWatch {
    /// How long an election may take, or `None` if the cluster isn't required to elect a leader.
    timeout: Option<Duration>,
    voters: Nodes,
    time_limit: Duration,
    /// True if all nodes have been seen serving, and no fault has begun since.
    pub(super) is_healthy: bool,
    active_faults: usize,
    /// The leader that the only active fault has stopped or isolated, and the run's state when that fault
    /// began.
    absent_leader: Option<(NodeId, Observation)>,
    /// When the first stalled election timed out, and a sentence about it.
    pub(crate) stalled: Option<(Time, String)>,
    /// A note about the first long election whose fault ended before the timeout and the time limit.
    pub(crate) unfinished: Option<String>,
    /// A sentence about a long election that the time limit cut short. It makes the verdict *unknown*.
    pub(crate) cut_short: Option<String>,
}

impl ElectionWatch {
    pub(super) fn new(timeout: Option<Duration>, voters: Nodes, limit: Time) -> ElectionWatch {
        ElectionWatch {
            timeout,
            voters,
            time_limit: limit.since(Time::default()),
            ..ElectionWatch::default()
        }
    }

    pub(super) fn after_injection(&mut self, fault: &Fault, leader: Option<NodeId>, now: Observation) {
        self.active_faults += 1;
        self.absent_leader = None;
        let was_healthy = std::mem::take(&mut self.is_healthy);
        if may_disable_a_node(fault.kind()) {
            self.timeout = None;
            return;
        }
        if let Some(leader) = leader
            && self.active_faults == 1
            && was_healthy
            && self.hits_only(leader, fault)
        {
            self.absent_leader = Some((leader, now));
        }
    }

    fn hits_only(&self, leader: NodeId, fault: &Fault) -> bool {
        match fault {
            Fault::Partition { grudge, .. } => grudge.links() == Grudge::apart(leader, &self.voters).links(),
            Fault::Kill { .. } | Fault::Pause { .. } | Fault::Power { .. } => {
                fault.nodes() == [leader].into()
            }
            _ => false,
        }
    }

    pub(super) fn before_heal(&mut self, fault: &Fault, now: Observation) {
        self.active_faults = self.active_faults.saturating_sub(1);
        let Some((leader, before)) = self.absent_leader.take() else { return };
        let Some(timeout) = self.timeout else { return };

        // The old leader may have committed the writes that were in flight. Any further write shows that
        // there is a leader, even if the probes have missed it.
        let has_new_writes = now.successful_writes > before.successful_writes + before.open_ops;
        if has_new_writes || now.leader_changes > before.leader_changes {
            return;
        }

        let lasted = now.time.since(before.time);
        let fact = format!("no node replaced {leader} as leader during {} s of `{fault}`", lasted.as_secs());
        if lasted >= timeout {
            let sentence = format!(
                "{fact}, although the other nodes were a connected majority; if elections may take longer, raise both \
                 --start-timeout and --time-limit"
            );
            self.stalled.get_or_insert((before.time.after(timeout), sentence));
        } else if lasted >= SUSPICIOUS_WAIT {
            let sentence = format!("{fact}, but an election may take {} s", timeout.as_secs());
            if now.time_used >= self.time_limit && self.stalled.is_none() {
                self.cut_short = Some(format!("the run ended during an election: {sentence}"));
            } else {
                self.unfinished
                    .get_or_insert(format!("not tested: whether an election had stalled; {sentence}"));
            }
        }
    }
}

/// True if a node may be unable to vote even after this kind of fault was healed. A maintenance command
/// can't disable a node, but a custom fault can do anything.
fn may_disable_a_node(kind: Kind) -> bool {
    kind.may_need_repair() || matches!(kind, Kind::Membership | Kind::Custom)
}

#[cfg(test)]
mod tests {
    use nemesis::{Roles, Schedule, Sever, cluster};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);
    const LEADER: Option<NodeId> = Some(NodeId(1));

    fn on(node: u16, node_fault: &NodeFault) -> Fault {
        node_fault.on([NodeId(node)].into())
    }

    fn at(second: u64) -> Observation {
        Observation { time: Time::seconds(second), open_ops: 5, ..Observation::default() }
    }

    /// Kills `node` at 1 s and restarts it at `end`. Returns the message about a stalled election, if there
    /// is one.
    fn stall(mut watch: ElectionWatch, node: u16, end: Observation) -> Option<String> {
        watch.is_healthy = true;
        watch.after_injection(&on(node, &NodeFault::Kill), LEADER, at(1));
        watch.before_heal(&on(node, &NodeFault::Kill), end);
        watch.stalled.map(|(_, sentence)| sentence)
    }

    fn watch() -> ElectionWatch {
        ElectionWatch::new(Some(TIMEOUT), cluster(3), Time::seconds(60))
    }

    #[test]
    fn election_has_stalled_without_any_sign_of_a_leader() {
        let sentence = stall(watch(), 1, Observation { successful_writes: 5, ..at(32) }).unwrap();
        assert!(sentence.starts_with("no node replaced n1 as leader during 31 s of `kill n1`"), "{sentence}");

        assert_eq!(stall(watch(), 1, at(30)), None, "the fault was too short");
        assert_eq!(stall(watch(), 2, at(32)), None, "the fault hit a follower");
        assert_eq!(stall(watch(), 1, Observation { leader_changes: 1, ..at(32) }), None);
        assert_eq!(stall(watch(), 1, Observation { successful_writes: 6, ..at(32) }), None);
    }

    #[test]
    fn long_election_at_the_time_limit_is_a_doubt() {
        let is_doubt = |second, seconds_used| {
            let time_used = Duration::from_secs(seconds_used);
            let mut watch = ElectionWatch { is_healthy: true, ..watch() };
            watch.after_injection(&on(1, &NodeFault::Kill), LEADER, at(1));
            watch.before_heal(&on(1, &NodeFault::Kill), Observation { time_used, ..at(second) });
            watch.cut_short.is_some()
        };
        assert!(is_doubt(21, 60));
        assert!(!is_doubt(21, 59), "the schedule asked for a fault of this length");
        assert!(!is_doubt(5, 60), "any run may end just after a fault begins");
    }

    #[test]
    fn long_election_that_is_cut_short_gets_a_note() {
        let note = |end| {
            let mut watch = ElectionWatch { is_healthy: true, ..watch() };
            watch.after_injection(&on(1, &NodeFault::Kill), LEADER, at(1));
            watch.before_heal(&on(1, &NodeFault::Kill), end);
            watch.unfinished
        };
        assert_eq!(
            note(at(21)).unwrap(),
            "not tested: whether an election had stalled; no node replaced n1 as leader during 20 s of `kill n1`, \
             but an election may take 30 s"
        );
        assert_eq!(note(at(5)), None, "the fault was short");
        assert_eq!(note(at(32)), None, "this is a finding");
        assert_eq!(note(Observation { leader_changes: 1, ..at(21) }), None);
    }

    #[test]
    fn cluster_is_not_blamed_if_another_node_may_be_down() {
        let is_blamed = |node_fault: &NodeFault, is_healed| {
            let mut watch = watch();
            watch.after_injection(&on(2, node_fault), LEADER, at(0));
            if is_healed {
                watch.before_heal(&on(2, node_fault), at(1));
            }
            stall(watch, 1, at(32)).is_some()
        };
        assert!(is_blamed(&NodeFault::Pause, true));
        assert!(!is_blamed(&NodeFault::Pause, false));
        assert!(!is_blamed(&NodeFault::BitFlip, true));
    }

    #[test]
    fn followers_must_be_healthy_and_connected() {
        let is_blamed = |is_healthy, blocks: &[&[u16]]| {
            let blocks = blocks.iter().map(|block| block.iter().copied().map(NodeId).collect()).collect();
            let fault = Fault::Partition { grudge: Grudge::Blocks(blocks), sever: Sever::Cut };
            let mut watch = ElectionWatch { is_healthy, ..watch() };
            watch.after_injection(&fault, LEADER, at(1));
            watch.before_heal(&fault, at(32));
            watch.stalled.is_some()
        };
        assert!(is_blamed(true, &[&[2, 3], &[1]]));
        assert!(!is_blamed(false, &[&[2, 3], &[1]]));
        assert!(!is_blamed(true, &[&[1], &[2], &[3]]));
        assert!(!is_blamed(true, &[&[1], &[2]]));
    }

    #[test]
    fn only_a_lone_fault_in_a_recovered_cluster_waits_longer() {
        let text = ["recovered", "serving", "recovered", "previous-began"].map(|when| {
            format!("[[step]]\nwhen = '{when}'\nlasting = '4s'\nheal-when = 'failover'\nfault = 'kill'\nnodes = 'leader'\n")
        });
        let mut steps = Schedule::parse(&text.concat(), &Roles::single(cluster(3))).unwrap().steps;
        outlast_elections(&mut steps, TIMEOUT);
        let ends: Vec<End> = steps.iter().map(|step| step.end).collect();
        assert_eq!(
            ends,
            [32_000, 4_000, 4_000, 4_000].map(|millis| End::Lasting(Wait::Exactly(Span::millis(millis))))
        );
    }
}
