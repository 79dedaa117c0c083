//! Wakes the event loop for shutdown, removal from the cluster, and timers.
//!
//! These futures persist across loop iterations, because registering them again each time would cost as much
//! as a small iteration.

use std::sync::Arc;

use futures_util::future::{self, BoxFuture, FutureExt as _};
use raft::Mono;
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;
use crate::peers::Links;

/// Why the event loop was woken.
pub(crate) enum Signal {
    /// The node was asked to stop.
    Stop,
    /// A peer says that this node was removed.
    Removed,
    /// A timer may have expired.
    Alarm,
}

pub(crate) struct Signals {
    stop: BoxFuture<'static, ()>,
    removed: BoxFuture<'static, ()>,
    alarm: BoxFuture<'static, ()>,
    /// The deadline at which `alarm` fires, or `None` if no alarm is set.
    alarm_at: Option<Mono>,
}

impl Signals {
    pub(crate) fn new(stop: CancellationToken, links: Arc<Links>) -> Signals {
        Signals {
            stop: stop.cancelled_owned().boxed(),
            removed: async move { links.removed().await }.fuse().boxed(),
            alarm: future::pending().boxed(),
            alarm_at: None,
        }
    }

    /// Ensures that the event loop wakes by `deadline`. An earlier alarm is left in place, because one
    /// spurious wake-up is cheaper than resetting the alarm whenever a timer is postponed.
    pub(crate) fn wake_by(&mut self, deadline: Mono, clock: &Clock) {
        if self.alarm_at.is_none_or(|alarm_at| deadline < alarm_at) {
            let clock = clock.clone();
            self.alarm = async move { clock.sleep_until(deadline).await }.fuse().boxed();
            self.alarm_at = Some(deadline);
        }
    }

    /// Waits for the next signal. No signal is lost if this is cancelled.
    pub(crate) async fn next(&mut self) -> Signal {
        tokio::select! {
            biased;
            () = &mut self.stop => Signal::Stop,
            () = &mut self.removed => Signal::Removed,
            () = &mut self.alarm => {
                self.alarm_at = None;
                Signal::Alarm
            }
        }
    }
}
