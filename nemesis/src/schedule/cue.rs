//! *Cues*: events that start or heal a fault, as an alternative to fixed times.
//!
//! An election takes 100 ms in one system and 20 s in another, and longer on a busy machine. A fault of a
//! fixed length either ends before the failover, or wastes the rest of its time. So a step can begin in
//! relation to the previous one, and end when the system has reacted.

use std::fmt;

use crate::span::Span;

/// The event that starts a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum Trigger {
    /// The previous step's fault was injected. This lets a step overlap that fault.
    PreviousBegan,
    /// The previous fault has caused the failover that it was waiting for. This lets a step hit the new
    /// leader while the old leader is still unavailable.
    PreviousReacted,
    /// The previous fault was healed. This lets a step interrupt the recovery.
    PreviousHealed,
    /// All earlier steps were healed, and either a write has succeeded since or the wait for a write has
    /// timed out.
    Serving,
    /// Like `Serving`, and every node also passes its readiness check. This wait has no time limit.
    Recovered,
}

/// A step's start condition: an event, followed by a delay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StartCue {
    /// The event to wait for.
    pub trigger: Trigger,
    /// The time from the event to the start of the step.
    pub delay: Span,
}

/// A response of the system to a fault, which the fault's heal can wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum Reaction {
    /// A new leader is seen.
    LeaderChanged,
    /// A new leader is seen, and then a write succeeds.
    Failover,
}

/// A condition for healing a fault before its step's end time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HealCue {
    /// The reaction to wait for.
    pub reaction: Reaction,
    /// The time from the reaction to the heal.
    pub linger: Span,
}

/// Tracks whether the system has reacted to an active fault, so that the fault can be healed.
#[derive(Clone, Copy, Debug)]
pub(super) struct AwaitedReaction {
    pub(super) cue: HealCue,
    /// The run's number of leader changes when the fault began.
    leader_changes: u64,
    /// The run's number of successful writes when the new leader was first seen.
    writes: Option<u64>,
}

impl AwaitedReaction {
    pub(super) fn new(cue: HealCue, leader_changes: u64) -> AwaitedReaction {
        AwaitedReaction { cue, leader_changes, writes: None }
    }

    /// Returns true if the awaited reaction has occurred. Both arguments are totals since the start of the
    /// run.
    pub(super) fn has_occurred(&mut self, leader_changes: u64, writes: u64) -> bool {
        if leader_changes == self.leader_changes {
            return false;
        }
        let writes_at_change = *self.writes.get_or_insert(writes);
        self.cue.reaction == Reaction::LeaderChanged || writes > writes_at_change
    }
}

impl fmt::Display for StartCue {
    /// Formats the cue as in `200ms after the previous fault began`.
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
    /// Formats the cue as in `until 50ms after a new leader is seen`.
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
