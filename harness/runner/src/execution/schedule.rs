//! Builds a run's fault schedule from the steps that the user lists, and from random faults that the system
//! must tolerate.

use std::time::Duration;

use nemesis::{
    Aim, End, Fault, Faults, Kind, Moment, Nemesis, NodeFault, Nodes, Rhythm, Schedule, Shift, Skew, Start,
    Step, Time, Who, ids,
};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::stalled_election::{election_timeout, outlast_elections};
use crate::cluster::interface::system::System;
use crate::cluster::plan::Plan;

/// The `raft-node` setting that enables lease reads. Its value is the tolerated clock drift, in thousandths.
const READ_LEASE: &str = "read-lease";

/// Creates the nemesis for a run that ends at `limit`.
pub(super) fn nemesis_of(plan: &Plan, limit: Time) -> Nemesis {
    let Plan { layout, faults, .. } = plan;
    let mut schedule = aimed_schedule(plan, faults, limit);
    // In a generated chain of faults, let faults on the leader last long enough to expose a stalled election.
    // Skip this if the user has set a failover timeout.
    if faults.chain().is_some()
        && layout.failover_timeout().is_none()
        && let Some(timeout) = election_timeout(plan)
    {
        outlast_elections(&mut schedule.steps, timeout);
    }
    Nemesis::playing(schedule, layout.roles.clone(), plan.seed, limit).with_waits_for(faults.style())
}

/// Generates steps for retrying faults, with at least `rounds` steps for each kind and target. The first
/// round has the form of each fault that is most likely to have an effect. The steps of a chain wouldn't do,
/// because they depend on each other and can be very short.
pub(super) fn spare_steps(plan: &Plan, rounds: usize) -> Vec<Step> {
    let faults = plan.faults.clone().in_chain(None);
    let round =
        time_for_faults(&*plan.system, &faults, plan.injection.rhythm).saturating_mul(faults.rounds());
    let limit = Time::default().after(round.saturating_mul(u32::try_from(rounds).unwrap_or(u32::MAX)));
    aimed_schedule(plan, &faults, limit).steps
}

/// Builds the fault schedule, and aims its steps at the targets that the user has requested.
fn aimed_schedule(plan: &Plan, faults: &Faults, limit: Time) -> Schedule {
    let mut schedule = schedule_of(plan, faults, limit);
    if plan.nodes.upgrade_to.is_some() && faults.schedule().is_none() {
        schedule = with_rolling_restarts(schedule, &plan.layout.clients);
    }
    faults.aim(&mut schedule.steps);
    schedule
}

/// Builds the fault schedule for a run that ends at `limit`.
fn schedule_of(plan: &Plan, faults: &Faults, limit: Time) -> Schedule {
    let layout = &plan.layout;
    let nodes = layout.roles.default_role().nodes().len();
    let mut listed = faults.schedule().cloned().unwrap_or_default();
    let drawn = if faults.schedule().is_some() {
        let end = listed.until.map_or(limit, |until| until.min(limit));
        let steps = listed.random.take().map(|random| random.draw(plan.seed, nodes, end));
        Schedule::from(steps.unwrap_or_default()).on_connections(plan.seed)
    } else {
        let wait = layout.failover_timeout().unwrap_or(faults.style().failover_wait());
        let failover = layout.can_show_failover().then_some(wait);
        // Don't generate crashes during recovery for an in-memory system, which must fully recover before its
        // next crash.
        let mut style = faults.style();
        style.omits_recovery_crashes |= layout.loses_data;
        let drawn = match faults.chain() {
            Some(length) => {
                faults.clone().with_style(style).draw_chain(length, plan.seed, &layout.roles, failover)
            }
            None => with_targeted_power_failures(drawn(plan, faults, nodes, limit)),
        };
        if layout.loses_data { one_at_a_time(drawn) } else { drawn }
    };
    let drawn = if plan.network.is_private() { drawn.on_packets(plan.seed) } else { drawn };
    let drawn = with_random_moments(within_leases(drawn, allowed_drift(plan)), plan.seed);

    // Keep the user's own steps even if they exceed what the system must tolerate. Only remove the packet
    // faults that proxies can't inject.
    if !plan.network.is_private() {
        listed.aims_mut().for_each(on_connections);
    }
    listed.steps.extend(drawn.steps);
    listed
}

/// Makes the 2nd, 4th, … power failure trigger at a random file operation.
fn with_random_moments(mut schedule: Schedule, seed: u64) -> Schedule {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let power_failures = schedule.steps.iter_mut().filter(|step| step.aim.kind() == Kind::Power);
    for step in power_failures.skip(1).step_by(2) {
        step.moment.get_or_insert_with(|| Moment::random(&mut rng));
    }
    schedule
}

/// Makes the restarts target `nodes` in turn, one node at a time.
fn with_rolling_restarts(mut schedule: Schedule, nodes: &Nodes) -> Schedule {
    let restarts = schedule.aims_mut().filter(|aim| aim.kind() == Kind::Restart);
    for (aim, node) in restarts.zip(nodes.iter().cycle()) {
        *aim = Aim::Exactly(Fault::Restart { nodes: [*node].into() });
    }
    schedule
}

/// Aims the first three power failures at all nodes, the leader and a majority. All nodes come first, because
/// surviving replicas would hide the data that one node loses.
fn with_targeted_power_failures(mut schedule: Schedule) -> Schedule {
    let mut first = [Who::All, Who::Leader, Who::Majority].into_iter();
    for aim in schedule.aims_mut() {
        if let Aim::NodeFault { who, node_fault: NodeFault::Power } = aim
            && let Some(telling) = first.next()
        {
            *who = telling;
        }
    }
    schedule
}

/// Removes packet duplication and reordering, which aren't visible on a TCP connection.
fn on_connections(aim: &mut Aim) {
    if let Aim::Packets { conditions, .. } | Aim::Exactly(Fault::Packets { conditions, .. }) = aim {
        conditions.duplicate = 0;
        conditions.reorder = 0;
    }
}

/// Returns the time needed to inject each kind of fault once, including the quiet period after it. Clock
/// faults overlap the other faults. Returns zero for an explicit schedule, which sets its own times.
pub fn time_for_faults(system: &dyn System, faults: &Faults, rhythm: Rhythm) -> Duration {
    if !faults.are_drawn() {
        return Duration::ZERO;
    }
    let kinds = faults.kinds();
    let turns = faults.names().into_iter().filter(|name| *name != Kind::Clock.name()).count();
    let turns = u32::try_from(turns.max(1)).unwrap_or(u32::MAX);
    let mut round = rhythm.on.saturating_add(rhythm.off).saturating_mul(turns).saturating_add(rhythm.calm);
    if kinds.contains(&Kind::Membership) {
        round = round.saturating_add(extra_replacement_time(system, &kinds, rhythm));
    }
    round
}

/// Returns the time that replacing a member needs beyond one fault cycle. With clock faults, a replacement
/// can take twice as long, because clocks may run at half speed.
fn extra_replacement_time(system: &dyn System, kinds: &[Kind], rhythm: Rhythm) -> Duration {
    let slowdown = if kinds.contains(&Kind::Clock) { 2 } else { 1 };
    (system.spec().replacement_time * slowdown).saturating_sub(rhythm.on.saturating_add(rhythm.off))
}

/// After each membership fault, delays all later steps by `more`. Drops the steps that would end after
/// `limit`.
fn with_time_for_replacements(mut steps: Vec<Step>, more: Duration, limit: Time) -> Vec<Step> {
    let mut shift = Duration::ZERO;
    for step in &mut steps {
        if let (Start::At(start), End::Until(end)) = (&mut step.start, &mut step.end) {
            *start = start.after(shift);
            *end = end.after(shift);
        }
        if step.aim.kind() == Kind::Membership {
            shift += more;
        }
    }
    steps.retain(|step| matches!(step.end, End::Until(end) if end <= limit));
    steps
}

/// Generates random faults.
///
/// A wrong clock rarely breaks anything by itself, so clock faults overlap the other faults, and change
/// whenever the next fault begins. Every second fault slows down the leader's clock. If that fault is a
/// partition, it isolates the leader, which may then trust its lease for too long.
fn drawn(plan: &Plan, faults: &Faults, nodes: usize, limit: Time) -> Schedule {
    let more = extra_replacement_time(&*plan.system, &faults.kinds(), plan.injection.rhythm);
    let draw = |faults: &Faults, rhythm, limit| {
        let steps = Schedule::draw(plan.seed, faults, nodes, rhythm, limit).steps;
        with_time_for_replacements(steps, more, limit)
    };
    let others = faults.clone().without(Kind::Clock);
    if !faults.kinds().contains(&Kind::Clock) || others.kinds().is_empty() {
        return draw(faults, plan.injection.rhythm, limit).into();
    }
    let others = draw(&others, plan.injection.rhythm, limit);
    // Generate one clock fault for each of the other faults. Their timing is discarded, so ask for
    // `others.len()` steps of one nanosecond each.
    let each = Rhythm { calm: Duration::ZERO, on: Duration::from_nanos(1), off: Duration::ZERO };
    let mut forms = draw(&vec![Kind::Clock].into(), each, Time(others.len() as u64)).into_iter();
    let mut steps = Vec::new();
    for (number, mut fault) in others.iter().cloned().enumerate() {
        let end = match others.get(number + 1).map(|next| next.start) {
            Some(Start::At(next)) => End::Until(next),
            _ => fault.end,
        };
        let aims: Vec<Aim> = if number.is_multiple_of(2) {
            if fault.aim.kind() == Kind::Partition {
                fault.aim = Aim::telling(Kind::Partition);
            }
            leader_behind(nodes)
        } else {
            forms.next().map(|step| step.aim).into_iter().collect()
        };
        // Inject the clock faults first, before the other fault can change the leader.
        steps.extend(aims.into_iter().map(|aim| Step::once(fault.start, end, aim)));
        steps.push(fault);
    }
    steps.into()
}

/// Slows down the leader's clock and speeds up a majority's clocks, so that the majority can elect a new
/// leader before the old leader sees its lease expire.
fn leader_behind(nodes: usize) -> Vec<Aim> {
    let drift = |who, percent| Aim::NodeFault { who, node_fault: NodeFault::Clock(Skew::Drift { percent }) };
    let slow = drift(Who::Leader, -Skew::MAX_DRIFT);
    // A node can have only one clock fault at a time, so this majority excludes the leader.
    if nodes > 1 { vec![slow, drift(Who::Majority, Skew::MAX_DRIFT)] } else { vec![slow] }
}

/// Restricts each fault that would terminate several nodes to a single node.
fn one_at_a_time(mut schedule: Schedule) -> Schedule {
    for aim in schedule.aims_mut() {
        if let Aim::NodeFault { who: who @ (Who::Minority | Who::Majority | Who::All), node_fault } = aim
            && node_fault.kind().ends_nodes()
        {
            *who = Who::One;
        }
    }
    schedule
}

/// Returns the maximum clock drift that the system must tolerate, in percent, or `None` if there is no limit.
fn allowed_drift(plan: &Plan) -> Option<i8> {
    // Allow no drift for these workloads, because they use the clients' clock to check time limits that nodes
    // measure with their own clocks.
    let measures = matches!(plan.workload.name(), "async-set" | "cached-reads");
    // Also allow no drift for third-party systems. Their clocks can only be offset, so a slow clock would
    // keep jumping backward.
    if measures || !plan.system.spec().reads_fault_dir() {
        return Some(0);
    }
    let nodes = ids::cluster(plan.node_count());
    let leases =
        nodes.iter().filter_map(|node| plan.nodes.settings_of(*node).get(READ_LEASE)?.parse::<u32>().ok());
    leases.min().map(|thousandths| i8::try_from(thousandths / 10).unwrap_or(i8::MAX))
}

/// Limits clock drift to `max` percent. If no drift is allowed, replaces it with a clock jump.
fn within_leases(mut schedule: Schedule, max: Option<i8>) -> Schedule {
    let Some(max) = max else { return schedule };
    for aim in schedule.aims_mut() {
        if let Aim::NodeFault { node_fault: NodeFault::Clock(skew @ Skew::Drift { .. }), .. } = aim {
            *skew = match *skew {
                Skew::Drift { percent } if max > 0 => Skew::Drift { percent: percent.clamp(-max, max) },
                _ => Skew::Jump { by: Shift::millis(10_000) },
            };
        }
    }
    schedule
}

#[cfg(test)]
mod tests {
    use nemesis::RandomFaults;

    use super::*;
    use crate::testing::{plan, raft_plan};

    fn faults(kinds: &[Kind]) -> Faults {
        kinds.to_vec().into()
    }

    #[test]
    fn faults_end_one_volatile_node_at_a_time() {
        let faults = faults(&[Kind::Kill, Kind::Restart, Kind::Pause]);
        let drawn = Schedule::draw(1, &faults, 5, Rhythm::default(), Time::seconds(2_000));
        let many = |schedule: &Schedule, ends: bool| {
            let meant = |aim: &Aim| match aim {
                Aim::NodeFault { who: Who::Minority | Who::Majority | Who::All, node_fault } => {
                    node_fault.kind().ends_nodes() == ends
                }
                _ => false,
            };
            schedule.aims().filter(|aim| meant(aim)).count()
        };
        assert!(many(&drawn, true) > 5 && many(&drawn, false) > 5);
        let careful = one_at_a_time(drawn.clone());
        assert_eq!((many(&careful, true), many(&careful, false)), (0, many(&drawn, false)));
    }

    #[test]
    fn clock_faults_overlap_other_faults() {
        let plan = raft_plan();
        let steps = drawn(&plan, &faults(&[Kind::Clock, Kind::Partition]), 3, Time::seconds(30)).steps;
        let shown = steps.iter().map(|step| format!("{} {} {}", step.start, step.until().unwrap(), step.aim));
        let shown: Vec<String> = shown.collect();
        assert_eq!(
            shown[..5],
            [
                "at 2s 12s clock leader (drift -50%)",
                "at 2s 12s clock majority (drift +50%)",
                "at 2s 7s partition isolate-leader (hold)",
                "at 12s 22s clock leader (jump +10s)",
                &shown[4],
            ]
        );
        assert!(shown.last().unwrap().starts_with("at 22s 27s partition"), "{shown:?}");
        assert_eq!(shown.len(), 8);
        let alone = drawn(&plan, &faults(&[Kind::Clock]), 3, Time::seconds(30)).steps;
        assert_eq!(alone.len(), 3, "alone, they alternate with calm phases");
    }

    #[test]
    fn next_fault_comes_after_a_slow_replacement() {
        let starts = |kinds: &[Kind], system: &str| {
            let plan = plan(system, 5);
            let limit = Time(0).after(time_for_faults(&*plan.system, &faults(kinds), plan.injection.rhythm));
            let steps = drawn(&plan, &faults(kinds), 5, limit).steps;
            let shown = steps.iter().map(|step| format!("{} {}", step.start, step.aim.name()));
            (limit.to_string(), shown.filter(|shown| !shown.contains("clock")).collect::<Vec<String>>())
        };
        assert_eq!(
            starts(&[Kind::Membership], "raft"),
            ("12s".to_owned(), vec!["at 2s membership".to_owned()])
        );
        let (limit, cache) = starts(&[Kind::Membership, Kind::Clock], "cache");
        assert_eq!((&*limit, &cache[..]), ("32s", &["at 2s membership".to_owned()][..]));
        let (limit, cache) = starts(&[Kind::Membership, Kind::Kill], "cache");
        assert_eq!(limit, "27s");
        assert_eq!(cache, ["at 2s membership", "at 17s kill"]);
    }

    /// Returns the clock drifts that are scheduled with these lease settings.
    fn drifts(mut plan: Plan, leases: &[(&str, &str)]) -> Vec<i8> {
        let settings = leases.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        plan.nodes.settings = settings.collect();
        let drift = |aim: &Aim| match aim {
            Aim::NodeFault { node_fault: NodeFault::Clock(Skew::Drift { percent }), .. } => Some(*percent),
            _ => None,
        };
        schedule_of(&plan, &plan.faults, Time::seconds(5_000)).aims().filter_map(drift).collect()
    }

    #[test]
    fn random_clocks_drift_no_more_than_leases_allow() {
        let kinds = vec![Kind::Clock, Kind::Partition];
        let random = RandomFaults::from_kinds(kinds.clone());
        let random = Schedule { random: Some(random), ..Schedule::default() };
        for faults in [Faults::from(kinds), random.into()] {
            let plan = Plan { faults, ..raft_plan() };
            let max = |leases: &[(&str, &str)]| {
                let all = (0..8).flat_map(|seed| drifts(Plan { seed, ..plan.clone() }, leases));
                all.map(i8::abs).max()
            };
            assert!(max(&[]) > Some(30));
            assert_eq!(max(&[("read-lease", "300")]), Some(30));
            assert_eq!(max(&[("read-lease", "300"), ("n2:read-lease", "50")]), Some(5));
            assert_eq!(max(&[("read-lease", "9")]), None);
        }
    }

    #[test]
    fn listed_clock_drifts_as_the_user_says() {
        let slow =
            Aim::NodeFault { who: Who::Leader, node_fault: NodeFault::Clock(Skew::Drift { percent: -50 }) };
        let schedule = Schedule::from(vec![Step::at(Time::seconds(1), Time::seconds(2), slow)]);
        let plan = Plan { faults: schedule.into(), ..raft_plan() };
        assert_eq!(drifts(plan, &[("read-lease", "300")]), [-50]);
    }
}
