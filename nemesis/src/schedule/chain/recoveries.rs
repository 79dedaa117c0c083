//! Patterns that test how a node catches up after a fault.
//!
//! A returning node truncates its log or installs a snapshot within milliseconds, so a crash at a random time almost
//! never interrupts it. A node may also fail to rejoin at all. Clients hardly notice that, and the next election or
//! restart usually fixes it before the run ends.

use std::time::Duration;

use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};

use super::{lasting, lasting_for, takes_one_node_away};
use crate::aim::random::magnitude;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Harm, Sever};
use crate::schedule::Start;
use crate::schedule::any::AnyStep;
use crate::schedule::cue::{HealCue, Reaction, StartCue, Trigger};
use crate::schedule::moment::Moment;
use crate::span::Span;

/// After a step that takes a node away, adds a step that hits the returning node with one of the `crashes`.
pub(super) fn crash_returning_nodes(
    steps: Vec<AnyStep>,
    crashes: &[Harm],
    rng: &mut impl Rng,
) -> Vec<AnyStep> {
    let mut extended = Vec::new();
    let mut steps = steps.into_iter().peekable();
    while let Some(step) = steps.next() {
        // A step that builds on this one must stay next to it.
        let has_room = !steps.peek().is_some_and(builds_on_previous);
        let adds_crash = has_room && takes_one_node_away(&step);
        extended.push(step);
        if adds_crash && let Some(harm) = crashes.choose(rng) {
            extended.push(crash_previous(*harm, rng));
        }
    }
    extended
}

fn crash_previous(harm: Harm, rng: &mut impl Rng) -> AnyStep {
    let end = lasting(magnitude(20, 200, rng));
    let mut step = AnyStep::once(Start::After(0), end, Aim::Harm { who: Who::One, harm });
    step.hits_previous = true;

    // Only a run with power failures is certain to see the node's file operations.
    let mut delay = Span::millis(0);
    if harm == Harm::Power {
        step.moment = Some(Moment::random_sync(rng));
    } else {
        delay = Span::millis(magnitude(10, 300, rng));
    }
    step.start_cue = Some(StartCue { trigger: Trigger::PreviousHealed, delay });
    step
}

/// Checks that the cluster has fully recovered wherever the chain waits for a successful write, and at its end. First all
/// nodes must serve, so that the next fault can't revive a stuck node. Often, the cluster must then fail over too.
pub(super) fn check_recoveries(
    steps: Vec<AnyStep>,
    failover_wait: Duration,
    rng: &mut impl Rng,
) -> Vec<AnyStep> {
    let mut extended = Vec::new();
    let mut can_recover = true;
    for mut step in steps {
        if can_recover
            && let Some(cue) = &mut step.start_cue
            && cue.trigger == Trigger::Serving
        {
            cue.trigger = Trigger::Recovered;
            if rng.random_ratio(2, 3) {
                extended.push(brief_failover(failover_wait, rng));
            }
        }
        can_recover &= !may_need_repair(&step);
        extended.push(step);
    }
    if can_recover {
        extended.push(brief_failover(failover_wait, rng));
    }
    extended
}

/// Isolates the leader of a recovered cluster, just until it has a successor.
fn brief_failover(failover_wait: Duration, rng: &mut impl Rng) -> AnyStep {
    let aim = Aim::Partition { shape: Shape::IsolateLeader, sever: Sever::Hold };
    AnyStep {
        start_cue: Some(StartCue {
            trigger: Trigger::Recovered,
            delay: Span::millis(magnitude(50, 400, rng)),
        }),
        heal_cue: Some(HealCue {
            reaction: Reaction::LeaderChanged,
            linger: Span::millis(magnitude(1, 30, rng)),
        }),
        ..AnyStep::once(Start::After(0), lasting_for(failover_wait), aim)
    }
}

/// True if a correct node may stay out of service after this step, until the end of the run repairs it.
fn may_need_repair(step: &AnyStep) -> bool {
    matches!(step.aim.kind(), None | Some(Kind::BitFlip | Kind::FullDisk | Kind::FailedSync | Kind::Wipe))
}

fn builds_on_previous(step: &AnyStep) -> bool {
    let trigger = step.start_cue.map(|cue| cue.trigger);
    step.favorite.is_some() || matches!(trigger, Some(Trigger::PreviousBegan | Trigger::PreviousReacted))
}
