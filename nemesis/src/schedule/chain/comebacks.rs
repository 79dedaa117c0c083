//! Fault sequences that bring a deposed leader back before it has caught up.
//!
//! After an ordinary heal, the new leader corrects the old leader within milliseconds, so its stale state
//! does no harm. These patterns prevent that. Either the new leader is cut off at the moment of the heal, so
//! that the old leader may win the next election, or the old leader returns to a network in which only
//! clients can reach it.

use std::time::Duration;

use rand::{Rng, RngExt as _};

use super::{disables_one_node, lasting_for, pick};
use crate::aim::random::magnitude;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{NodeFault, Pace, Sever};
use crate::schedule::cue::{HealCue, Reaction, StartCue, Trigger};
use crate::schedule::steering::Favorite;
use crate::schedule::{Start, Step};
use crate::span::Span;

/// The longest time that a frozen leader stays isolated after it resumes, in milliseconds.
const MAX_ISOLATION: u64 = 600;

/// Replaces some steps with partitions that isolate the leader and influence who wins the next election. They
/// usually favor the node that the previous step stopped or isolated. In a series of these partitions, two
/// nodes alternate as leader, and each is cut off soon after its election.
pub(super) fn steer_elections(steps: &mut [Step], failover_wait: Duration, rng: &mut impl Rng) {
    for index in 1..steps.len() {
        let (earlier, rest) = steps.split_at_mut(index);
        let Some(previous) = earlier.last_mut().filter(|step| disables_one_node(step)) else { continue };
        let is_repeated_kind = rest[0].aim.kind() == Kind::Partition
            || rest[1..].iter().any(|step| step.aim.name() == rest[0].aim.name());
        // Make back-to-back forced elections less likely. Clients can't write during a long series of
        // elections, so the leaders' logs would hardly differ.
        let percent = if previous.favorite.is_some() { 35 } else { 75 };
        if !is_repeated_kind || !rng.random_ratio(percent, 100) {
            continue;
        }

        // Make the previous partition drop traffic instead of holding it. Held traffic would be delivered at
        // the heal and let the isolated node catch up.
        if let Aim::Partition { sever, .. } = &mut previous.aim {
            *sever = Sever::Cut;
        }
        // Usually heal the previous fault right after the failover, so that the old leader's uncommitted
        // entries may outnumber the new leader's entries.
        if let Some(cue) = &mut previous.heal_cue
            && rng.random_ratio(2, 3)
        {
            cue.reaction = pick(rng, &[Reaction::LeaderChanged, cue.reaction]);
            cue.linger = Span::millis(magnitude(1, 30, rng));
        }

        // Wait for only half of the failover timeout, because a correct system often won't elect the favored
        // node.
        let aim = Aim::Partition { shape: Shape::IsolateLeader, sever: Sever::Cut };
        let reaction = pick(rng, &[Reaction::LeaderChanged, Reaction::Failover]);
        rest[0] = Step {
            start_cue: Some(StartCue { trigger: Trigger::PreviousHealed, delay: Span::millis(0) }),
            heal_cue: Some(HealCue { reaction, linger: Span::millis(magnitude(1, 300, rng)) }),
            favorite: Some(pick(
                rng,
                &[Favorite::Previous, Favorite::Previous, Favorite::Previous, Favorite::One],
            )),
            ..Step::once(Start::After(0), lasting_for(failover_wait / 2), aim)
        };
    }
}

/// Adds a partition to most steps that freeze the leader, and keeps it in place after the leader resumes. The
/// leader then handles the messages that arrived just after it froze, and its clients' requests, without
/// learning of its successor.
pub(super) fn isolate_frozen_leaders(
    steps: Vec<Step>,
    failover_wait: Duration,
    rng: &mut impl Rng,
) -> Vec<Step> {
    let mut extended = Vec::new();
    for mut step in steps {
        if !freezes_leader(&step) || step.heal_cue.is_none() || !rng.random_ratio(2, 3) {
            extended.push(step);
            continue;
        }

        // Keep the old leader frozen until its successor has handled a few writes, so that the old leader's
        // state is stale.
        let frozen = magnitude(100, 500, rng);
        let isolated = frozen + magnitude(MAX_ISOLATION / 3, MAX_ISOLATION, rng);
        let after_failover =
            |millis| Some(HealCue { reaction: Reaction::Failover, linger: Span::millis(millis) });
        step.heal_cue = after_failover(frozen);
        extended.push(step);

        let aim = Aim::Partition { shape: Shape::IsolateLeader, sever: Sever::Hold };
        let delay = Span::millis(magnitude(10, 40, rng));
        let end = lasting_for(failover_wait.saturating_add(Duration::from_millis(MAX_ISOLATION)));
        extended.push(Step {
            start_cue: Some(StartCue { trigger: Trigger::PreviousBegan, delay }),
            heal_cue: after_failover(isolated),
            ..Step::once(Start::After(0), end, aim)
        });
    }
    extended
}

fn freezes_leader(step: &Step) -> bool {
    let Aim::NodeFault { who: Who::Leader, node_fault } = &step.aim else { return false };
    step.scope.is_none() && matches!(node_fault, NodeFault::Pause | NodeFault::SlowDisk(Pace::Stuck))
}
