//! Fault sequences that test how a node catches up after a fault.
//!
//! A returning node truncates its log or installs a snapshot within milliseconds, so a crash at a random time
//! almost never interrupts it. A node may also fail to rejoin at all. Clients hardly notice that, and the
//! next election or restart usually fixes it before the run ends.

use std::time::Duration;

use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};

use super::{disables_one_node, lasting, lasting_for};
use crate::aim::random::magnitude;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{NodeFault, Sever};
use crate::schedule::chain_style::ChainStyle;
use crate::schedule::cue::{HealCue, Reaction, StartCue, Trigger};
use crate::schedule::moment::Moment;
use crate::schedule::{Start, Step};
use crate::span::Span;

/// Adds steps that crash returning nodes, and steps that isolate the leader of a recovered cluster to check
/// that it can fail over again.
///
/// A slow system gets fewer extra steps, to leave time for the original faults:
/// - If `style.recovery` is set, only the crashes are added.
/// - If a failover takes more than 2 s, the leader is isolated at most once, at the end.
pub(super) fn test_recoveries<R: Rng>(
    mut steps: Vec<Step>,
    crashes: &[NodeFault],
    style: ChainStyle,
    failover_wait: Duration,
    rng: &mut R,
) -> Vec<Step> {
    if style.recovery.is_some() {
        return crash_returning_nodes(steps, crashes, rng);
    }

    // Force a failover after recoveries, because a cluster has only recovered if it can elect a leader again.
    let recovers_at_end = wait_for_all_nodes(&mut steps);
    if style.fails_over_quickly() {
        steps = insert_between_recoveries(steps, rng, |rng| brief_failover(failover_wait, rng));
    }
    if recovers_at_end {
        steps.push(brief_failover(failover_wait, rng));
    }

    // Add the crashes before the interrupted elections. In the opposite order, a crash could follow an
    // interrupted election and erase its effect.
    steps = crash_returning_nodes(steps, crashes, rng);
    if style.fails_over_quickly() {
        steps = insert_between_recoveries(steps, rng, |rng| interrupted_election(style, rng));
    }
    steps
}

/// After a step that stops or isolates one node, adds a step that crashes the node as it returns. The kind of
/// crash is chosen from `crashes`.
fn crash_returning_nodes(steps: Vec<Step>, crashes: &[NodeFault], rng: &mut impl Rng) -> Vec<Step> {
    let mut extended = Vec::new();
    let mut steps = steps.into_iter().peekable();
    while let Some(step) = steps.next() {
        // Don't insert a crash if the next step overlaps this step or steers the election after it.
        let has_room = !steps.peek().is_some_and(builds_on_previous);
        let adds_crash = has_room && disables_one_node(&step);
        extended.push(step);
        if adds_crash && let Some(node_fault) = crashes.choose(rng) {
            extended.push(crash_previous(node_fault, rng));
        }
    }
    extended
}

fn crash_previous(node_fault: &NodeFault, rng: &mut impl Rng) -> Step {
    let end = lasting(magnitude(20, 200, rng));
    let mut step =
        Step::once(Start::After(0), end, Aim::NodeFault { who: Who::One, node_fault: node_fault.clone() });
    step.hits_previous = true;

    // Time a power failure by one of the node's syncs. A kill uses a delay instead, because syncs may not be
    // observable in a run without power failures.
    let mut delay = Span::millis(0);
    if *node_fault == NodeFault::Power {
        step.moment = Some(Moment::random_sync(rng));
    } else {
        delay = Span::millis(magnitude(10, 300, rng));
    }
    step.start_cue = Some(StartCue { trigger: Trigger::PreviousHealed, delay });
    step
}

/// Makes the steps that wait for a successful write also wait until every node is ready. Otherwise, their
/// faults could revive a stuck node and hide the bug.
///
/// Stops and returns false at the first step that may legitimately leave a node down.
fn wait_for_all_nodes(steps: &mut [Step]) -> bool {
    for step in steps {
        if let Some(cue) = &mut step.start_cue
            && cue.trigger == Trigger::Serving
        {
            cue.trigger = Trigger::Recovered;
        }
        if may_need_repair(step) {
            return false;
        }
    }
    true
}

/// Inserts an `extra` step before most steps that wait for a recovered cluster.
fn insert_between_recoveries<R: Rng>(
    steps: Vec<Step>,
    rng: &mut R,
    extra: impl Fn(&mut R) -> Step,
) -> Vec<Step> {
    let mut extended = Vec::new();
    for step in steps {
        let awaits_recovery = step.start_cue.is_some_and(|cue| cue.trigger == Trigger::Recovered);
        if awaits_recovery && rng.random_ratio(3, 4) {
            extended.push(extra(rng));
        }
        extended.push(step);
    }
    extended
}

/// Isolates the leader just until it has a successor.
fn brief_failover(failover_wait: Duration, rng: &mut impl Rng) -> Step {
    let cue = HealCue { reaction: Reaction::LeaderChanged, linger: Span::millis(magnitude(1, 30, rng)) };
    Step { heal_cue: Some(cue), ..isolate_leader(failover_wait, rng) }
}

/// Isolates the leader for less than a typical failover, so that it may return in the middle of an election.
fn interrupted_election(style: ChainStyle, rng: &mut impl Rng) -> Step {
    let duration = Duration::from_millis(magnitude(100, 600, rng));
    isolate_leader(style.stretch(duration), rng)
}

fn isolate_leader(duration: Duration, rng: &mut impl Rng) -> Step {
    let aim = Aim::Partition { shape: Shape::IsolateLeader, sever: Sever::Hold };
    let cue = StartCue { trigger: Trigger::Recovered, delay: Span::millis(magnitude(50, 200, rng)) };
    Step { start_cue: Some(cue), ..Step::once(Start::After(0), lasting_for(duration), aim) }
}

/// True if a correct node may stay down after this step is healed, for example because its disk is corrupt.
fn may_need_repair(step: &Step) -> bool {
    step.aim.kind().may_need_repair() || step.aim.kind() == Kind::Custom
}

pub(super) fn builds_on_previous(step: &Step) -> bool {
    let trigger = step.start_cue.map(|cue| cue.trigger);
    step.favorite.is_some() || matches!(trigger, Some(Trigger::PreviousBegan | Trigger::PreviousReacted))
}
