//! Steps that follow the system instead of the clock.
//!
//! An election takes 100 ms in one system and 20 s in another, and longer on a busy machine. A fault of a
//! fixed length either ends before the failover, or wastes the rest of its time. So a step can begin in
//! relation to the previous one, and end when the system has reacted.

use std::fmt;

use crate::span::Span;

/// What a step waits for before it begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
#[non_exhaustive]
pub enum Trigger {
    /// The previous step has begun, so the two overlap.
    PreviousBegan,
    /// The system has reacted to the previous step, so this one hits the new leader while the old one is
    /// still away.
    PreviousReacted,
    /// The previous step was healed, so this one hits the recovery.
    PreviousHealed,
    /// All earlier steps were healed, and a write has succeeded since.
    Serving,
    /// Like `Serving`, and every node also passes its readiness check. This wait has no time limit.
    Recovered,
}

/// When a step begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct StartCue {
    /// What it waits for.
    pub trigger: Trigger,
    /// How much longer it waits.
    pub delay: Span,
}

/// What a fault is meant to cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
#[non_exhaustive]
pub enum Reaction {
    /// A new leader is seen.
    LeaderChanged,
    /// A write succeeds after that.
    Failover,
}

/// When a fault is healed, unless its time is over before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct HealCue {
    /// What it waits for.
    pub reaction: Reaction,
    /// How much longer it lasts.
    pub linger: Span,
}

/// How far the system has come in its reaction to an active fault.
#[derive(Clone, Copy, Debug)]
pub(super) struct AwaitedReaction {
    pub(super) cue: HealCue,
    /// The changes of leadership before the fault.
    leader_changes: u64,
    /// The successful writes when the new leader was seen.
    writes: Option<u64>,
}

impl AwaitedReaction {
    pub(super) fn new(cue: HealCue, leader_changes: u64) -> AwaitedReaction {
        AwaitedReaction { cue, leader_changes, writes: None }
    }

    /// Whether the system has reacted, given the counts of the whole run.
    pub(super) fn has_come(&mut self, leader_changes: u64, writes: u64) -> bool {
        if leader_changes == self.leader_changes {
            return false;
        }
        let writes_at_change = *self.writes.get_or_insert(writes);
        self.cue.reaction == Reaction::LeaderChanged || writes > writes_at_change
    }
}

impl fmt::Display for StartCue {
    /// Such as `200ms after the previous fault began`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let event = match self.trigger {
            Trigger::PreviousBegan => "the previous fault began",
            Trigger::PreviousReacted => "the system reacted to the previous fault",
            Trigger::PreviousHealed => "the previous fault was healed",
            Trigger::Serving => "a write succeeded without any fault",
            Trigger::Recovered => "all nodes were serving",
        };
        if self.delay.is_zero() {
            write!(f, "as soon as {event}")
        } else {
            write!(f, "{} after {event}", self.delay)
        }
    }
}

impl fmt::Display for HealCue {
    /// Such as `until 50ms after a new leader is seen`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let event = match self.reaction {
            Reaction::LeaderChanged => "a new leader is seen",
            Reaction::Failover => "a write succeeds under a new leader",
        };
        if self.linger.is_zero() {
            write!(f, "until {event}")
        } else {
            write!(f, "until {} after {event}", self.linger)
        }
    }
}
