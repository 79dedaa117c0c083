//! The settings that adapt a [chain](crate::Faults::draw_chain) to the system under test.

use std::time::Duration;

/// Fault durations are tuned for a system that fails over within this time, and are scaled up for slower
/// systems.
const FAST_FAILOVER: Duration = Duration::from_secs(1);
/// The lower bound of the timeout for a failover during a fault.
const MIN_FAILOVER_WAIT: Duration = Duration::from_secs(4);
/// The lower bound of the timeout for the system to recover from earlier faults.
const MIN_RECOVERY_WAIT: Duration = Duration::from_secs(10);
/// The maximum duration of a fault after scaling it up for a system with slow failovers.
const MAX_STRETCHED: Duration = Duration::from_mins(1);
/// The time added to a chain's estimated duration if `steers_elections` is set. It covers the extra steps and
/// stalled elections.
const STEERING_TIME: Duration = Duration::from_secs(35);
/// The ratio of a timeout to the typical failover or recovery time. It leaves room for variation between
/// faults.
const MARGIN: u32 = 2;

/// Settings that adapt a generated chain of faults to the system under test. The default suits a system that
/// fails over and recovers within a second or two.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ChainStyle {
    /// The typical time from the loss of the leader until a write succeeds under a new leader.
    pub failover: Option<Duration>,
    /// The typical time from the last heal until all nodes serve clients again.
    pub recovery: Option<Duration>,
    /// If set, the first partition, kill or pause hits the leader and lasts this long.
    pub long_fault: Option<Duration>,
    /// True if some partitions [favor](crate::Favorite) one node in the next election, and the chain has
    /// other patterns that test the return of a deposed leader.
    pub steers_elections: bool,
    /// True to omit the extra steps that crash a recovering node or stagger restarts. This doesn't affect
    /// crashes during maintenance, or the steps that `steers_elections` adds.
    pub omits_recovery_crashes: bool,
}

impl ChainStyle {
    /// The longest time that a fault waits for a failover, unless the system has its own timeout.
    pub fn failover_wait(&self) -> Duration {
        with_margin(self.failover).max(MIN_FAILOVER_WAIT)
    }

    /// The longest time that a step waits for the system to recover from earlier faults.
    pub(crate) fn recovery_wait(&self) -> Duration {
        with_margin(self.recovery.max(self.failover)).max(MIN_RECOVERY_WAIT)
    }

    /// A generous estimate of how long a chain of `length` faults takes.
    pub fn time_for(&self, length: u32) -> Duration {
        let per_fault = with_margin(self.failover.max(Some(FAST_FAILOVER)));
        let per_fault = per_fault.saturating_add(self.recovery.unwrap_or_default());
        let for_steering = if self.steers_elections { STEERING_TIME } else { Duration::ZERO };
        per_fault
            .saturating_mul(length)
            .saturating_add(self.long_fault.unwrap_or_default())
            .saturating_add(for_steering)
    }

    /// True if a typical failover takes at most half of `MIN_FAILOVER_WAIT`, or wasn't measured.
    pub(super) fn fails_over_quickly(&self) -> bool {
        self.failover_wait() == MIN_FAILOVER_WAIT
    }

    /// Stretches a duration that suits a fast system in proportion to this system's failover time.
    pub(super) fn stretch(&self, duration: Duration) -> Duration {
        let factor = self.failover.unwrap_or_default().max(FAST_FAILOVER).div_duration_f64(FAST_FAILOVER);
        duration.mul_f64(factor).min(MAX_STRETCHED)
    }
}

fn with_margin(typical: Option<Duration>) -> Duration {
    typical.unwrap_or_default().saturating_mul(MARGIN)
}
