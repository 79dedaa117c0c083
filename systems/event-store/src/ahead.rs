//! Detects event timestamps that are ahead of this node's clock.
//!
//! This happens if a leader's clock was wrong for a long time. Timestamps never decrease, so all new events
//! get the same timestamp until the clocks catch up.

use std::sync::{Arc, OnceLock};

use events::Store;
use node::Clock;

use crate::metrics::{Figures, Metric};

/// The clock skew that is tolerated without a warning, in seconds.
const MAX_SKEW_SECONDS: u64 = 10;

/// Compares the time of the last event with the clock.
pub(crate) struct Ahead {
    /// The node's clock, which is set once the node has started.
    pub(crate) clock: Arc<OnceLock<Clock>>,
    /// True if a warning has been logged and still applies.
    reported: bool,
    figures: Figures,
}

impl Ahead {
    pub(crate) fn new(figures: Figures) -> Ahead {
        Ahead { clock: Arc::default(), reported: false, figures }
    }

    /// Updates the metric and the warning. Call this after applying new events.
    pub(crate) fn update(&mut self, store: &Store) {
        let (Some(clock), Some(time)) = (self.clock.get(), store.last_time()) else { return };
        let seconds = time.0.saturating_sub(clock.now().wall.0) / 1_000_000_000;
        self.figures.set(Metric::SecondsAhead, usize::try_from(seconds).unwrap_or(usize::MAX));
        let was_ahead = std::mem::replace(&mut self.reported, seconds > MAX_SKEW_SECONDS);
        match (was_ahead, self.reported) {
            (false, true) => tracing::warn!(
                seconds,
                "the timestamp of the last event is ahead of this node's clock. New events get the same \
                 timestamp until the clock catches up: check the clocks of all nodes"
            ),
            (true, false) => tracing::info!("event timestamps follow the clock again"),
            _ => {}
        }
    }
}
