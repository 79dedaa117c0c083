//! Determines what a run actually tested, from the observations of clients and the nemesis.
//!
//! The analysis is based on the [op log](op_log). [`service`] checks that the system still works at the end,
//! [`symptoms`] decides whether clients noticed a fault, and this file counts faults, failovers and ops for
//! the report.

pub(crate) mod op_log;
pub(crate) mod service;
mod service_record;
pub(crate) mod symptoms;
#[cfg(test)]
mod tests;
mod thinning;
mod unserved;

use std::time::Duration;

use nemesis::{Fault, Kind, NodeId, Nodes, Role, Time};
use report::{Coverage, Fact, InjectedFault};

use self::op_log::{LoggedOp, LoggedOutcome, OpLog, Phase};
use super::play::Played;
use crate::cluster::leaders::LeaderChange;
use crate::settings::layout::Layout;

/// The assumed maximum duration of an op. The log is sorted by end time, so this bounds a search by start
/// time.
const MAX_OP_DURATION: Duration = Duration::from_mins(1);
/// If a deposed leader stays partitioned for this long, the run is expected to have sent it a request.
const MAX_TIME_WITHOUT_OPS: Duration = Duration::from_secs(3);

/// A fault that took effect.
struct EffectiveFault<'a> {
    fault: &'a Fault,
    nodes: Nodes,
    began: Time,
    /// When the heal was requested. If the fault restarts nodes, this is when they were back instead.
    ended: Time,
}

impl<'a> From<&'a InjectedFault> for EffectiveFault<'a> {
    fn from(injected: &'a InjectedFault) -> EffectiveFault<'a> {
        EffectiveFault {
            fault: &injected.fault,
            nodes: injected.fault.nodes(),
            began: injected.began,
            ended: if injected.fault.restarts_nodes() {
                injected.heal_effective
            } else {
                injected.heal_requested
            },
        }
    }
}

impl EffectiveFault<'_> {
    fn is_active_at(&self, time: Time) -> bool {
        (self.began..self.ended).contains(&time)
    }

    fn ends_nodes(&self) -> bool {
        self.fault.kind().ends_nodes()
    }

    /// True if this fault may cut `node` off from its peers without killing it.
    fn isolates(&self, node: NodeId) -> bool {
        match self.fault {
            Fault::Partition { grudge, .. } => {
                grudge.links().iter().any(|link| !link.has_clients() && [link.from, link.to].contains(&node))
            }
            Fault::Pause { .. }
            | Fault::Maintenance { .. }
            | Fault::Request { .. }
            | Fault::Custom { .. } => self.nodes.contains(&node),
            _ => false,
        }
    }
}

/// Computes the run's coverage: the faults that took effect, and events such as failovers. `supported` lists
/// the kinds of fault that the system allows.
pub(super) fn tried(
    layout: &Layout,
    supported: &[Kind],
    played: &Played,
    leaders: &[(NodeId, LeaderChange)],
    log: &OpLog,
) -> Coverage {
    let mut coverage = Coverage::default();
    let faults = effective_faults(played);

    // Start every supported fault at zero, so that the report lists unused ones as not tested.
    let roles = layout.roles.as_slice();
    let nodes = layout.roles.nodes().len();
    for kind in supported.iter().copied().filter(|kind| kind.is_fair() && kind.needs_nodes() <= nodes) {
        if roles.iter().any(|role| role.allows(kind)) {
            coverage.add_faults(kind.name(), 0);
        }
    }
    for name in layout.roles.custom_faults() {
        coverage.add_faults(name, 0);
    }
    for effective in &faults {
        coverage.add_faults(effective.fault.name(), 1);
    }
    played.maintenance.add_to(&mut coverage);
    if roles.len() > 1 {
        count_by_role(&mut coverage, roles, &faults, &played.disturbed);
    }

    // Count the faults that overlapped with an earlier fault.
    if coverage.faults().count() > 1 || nodes > 1 {
        coverage.add(
            Fact::OVERLAP,
            count(faults.iter().enumerate(), |(index, fault)| {
                faults[..*index].iter().any(|earlier| earlier.is_active_at(fault.began))
            }),
        );
    }
    // Count the restarts of a majority. Include power failures and bit flips that had no effect on the data,
    // because they still restarted their nodes.
    let is_restart = |injected: &&InjectedFault| {
        injected.took_effect() || matches!(injected.fault, Fault::Power { .. } | Fault::BitFlip { .. })
    };
    let restarts: Vec<_> = played.faults.iter().filter(is_restart).map(EffectiveFault::from).collect();
    for role in roles.iter().filter(|role| role.nodes().len() > 1 && role.allows(Kind::Kill)) {
        coverage.add(Fact::MAJORITY_RESTART, majority_restarts(&restarts, role.nodes()));
    }
    // Mention crashes during recovery only if some node restarted. Otherwise the report already says that
    // kills weren't tested.
    if played.faults.iter().any(|injected| injected.fault.restarts_nodes()) {
        coverage.add(Fact::CRASH_DURING_RECOVERY, played.crashes_during_recovery);
    }

    if layout.can_show_failover() {
        coverage.add(Fact::FAILOVER, failovers(leaders, log));
    }
    if asks_deposed_leaders(layout) {
        let ops = deposed_leaders(&faults, leaders, log).iter().map(|deposed| deposed.ops).sum();
        coverage.add(Fact::OP_AT_DEPOSED_LEADER, ops);
    }

    // Count the ops that show that the system worked.
    let successes = log.all().iter().filter(|op| op.outcome == LoggedOutcome::Success);
    if let Some((_, healed)) = played.span() {
        let is_effective = |time| faults.iter().any(|fault| fault.is_active_at(time));
        let during = count_ops(successes.clone(), |op| op.phase == Phase::Fault && is_effective(op.began));
        coverage.add(Fact::OP_DURING_FAULT, during);
        coverage.add(Fact::WRITE_AFTER_FAULTS, count_ops(successes, |op| op.is_write && op.began >= healed));
    } else {
        coverage.add(Fact::OP, count_ops(successes, |_| true));
    }
    coverage
}

/// Counts the faults that hit each role. A network fault only hits the roles whose traffic it has
/// `disturbed`.
fn count_by_role(
    coverage: &mut Coverage,
    roles: &[Role],
    faults: &[EffectiveFault<'_>],
    disturbed: &[(Kind, Nodes)],
) {
    let mut hits: Vec<(&str, &Nodes)> = disturbed.iter().map(|(kind, nodes)| (kind.name(), nodes)).collect();
    for EffectiveFault { fault, nodes, .. } in faults {
        if !matches!(fault, Fault::Partition { .. } | Fault::Packets { .. }) {
            hits.push((fault.name(), nodes));
        }
    }
    let is_possible = |kind: &Kind| coverage.faults().any(|(name, _)| name == kind.name());
    let possible: Vec<Kind> = Kind::GENERIC.into_iter().filter(is_possible).collect();
    for role in roles {
        for kind in possible.iter().filter(|kind| role.allows(**kind)) {
            coverage.add_role_faults(role.name(), kind.name(), 0);
        }
        for (kind, _) in hits.iter().filter(|(_, nodes)| !nodes.is_disjoint(role.nodes())) {
            coverage.add_role_faults(role.name(), kind, 1);
        }
    }
}

/// Returns a message if a leader was partitioned and replaced, but no client sent it a request in that time.
/// Such a run can't have detected stale reads.
pub(super) fn silence(
    layout: &Layout,
    played: &Played,
    leaders: &[(NodeId, LeaderChange)],
    log: &OpLog,
) -> Option<String> {
    let mut partitions = effective_faults(played);
    partitions.retain(|effective| effective.fault.kind() == Kind::Partition);
    let all = deposed_leaders(&partitions, leaders, log);
    let longest = all.iter().max_by_key(|deposed| deposed.lasted)?;
    let is_silent = all.iter().all(|deposed| deposed.ops == 0) && longest.lasted >= MAX_TIME_WITHOUT_OPS;
    (is_silent && asks_deposed_leaders(layout)).then(|| {
        format!(
            "no client sent a request to {} during the {:.1?} in which it was a deposed leader; lower \
             --op-timeout, or raise --concurrency or --rate",
            longest.node, longest.lasted
        )
    })
}

/// True if clients can send requests to a deposed leader: the run can detect failovers, and clients use every
/// node instead of following the leader.
fn asks_deposed_leaders(layout: &Layout) -> bool {
    let asks_every_node = layout.roles.default_role().nodes().is_subset(&layout.clients);
    layout.can_show_failover() && asks_every_node && !layout.follows_leader
}

fn count_ops<'a>(entries: impl Iterator<Item = &'a LoggedOp>, counts: impl Fn(&LoggedOp) -> bool) -> u64 {
    entries.filter(|op| counts(op)).map(|op| u64::from(op.count)).sum()
}

fn count<T>(all: impl Iterator<Item = T>, counts: impl FnMut(&T) -> bool) -> u64 {
    all.filter(counts).count() as u64
}

/// Returns the faults that took effect, sorted by start time.
fn effective_faults(played: &Played) -> Vec<EffectiveFault<'_>> {
    let effective = played.faults.iter().filter(|injected| injected.took_effect());
    let mut all: Vec<EffectiveFault<'_>> = effective.map(EffectiveFault::from).collect();
    all.sort_by_key(|fault| fault.began);
    all
}

/// Counts the times that faults took down a majority of the role's nodes.
fn majority_restarts(faults: &[EffectiveFault<'_>], role: &Nodes) -> u64 {
    let is_majority = |down: &Nodes| down.intersection(role).count() > role.len() / 2;
    count(faults.iter().enumerate(), |(index, fault)| {
        let others =
            faults[..*index].iter().filter(|other| other.ends_nodes() && other.is_active_at(fault.began));
        let down_before: Nodes = others.flat_map(|other| other.nodes.iter().copied()).collect();
        fault.ends_nodes() && !is_majority(&down_before) && is_majority(&(&down_before | &fault.nodes))
    })
}

/// Counts the leader changes that were followed by a successful write before the next change.
fn failovers(leaders: &[(NodeId, LeaderChange)], log: &OpLog) -> u64 {
    count(leaders.iter().enumerate(), |(index, (_, change))| {
        let next = leaders.get(index + 1).map(|(_, next)| next.at);
        let (_, later) = log.split_at(change.at);
        let mut under_leader = later.iter().take_while(|op| next.is_none_or(|next| op.ended < next));
        under_leader.any(|op| op.has_written() && op.began >= change.at)
    })
}

/// An old leader that was still isolated after its successor accepted a write. `lasted` is the time from that
/// write until the isolation ended.
struct DeposedLeader {
    node: NodeId,
    lasted: Duration,
    /// The number of ops that were sent to the old leader during that time.
    ops: u64,
}

fn deposed_leaders(
    faults: &[EffectiveFault<'_>],
    leaders: &[(NodeId, LeaderChange)],
    log: &OpLog,
) -> Vec<DeposedLeader> {
    let mut all = Vec::new();
    for (index, &(deposed, change)) in leaders.iter().enumerate() {
        let isolating =
            faults.iter().filter(|fault| fault.is_active_at(change.at) && fault.isolates(deposed));
        let Some(healed) = isolating.map(|fault| fault.ended).max() else { continue };
        let reelected = leaders[index..].iter().find(|(_, later)| later.leader == deposed);
        let until = reelected.map_or(healed, |(_, later)| later.at.min(healed));

        let (_, later) = log.split_at(change.at);
        let later = later.iter().take_while(|op| op.ended < until.after(MAX_OP_DURATION));
        let Some(write) = later.clone().find(|op| op.has_written() && op.node != deposed) else { continue };
        let ops = count_ops(later, |op| op.node == deposed && (write.ended..until).contains(&op.began));
        all.push(DeposedLeader { node: deposed, lasted: until.since(write.ended), ops });
    }
    all
}
