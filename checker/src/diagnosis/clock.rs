//! Formats the times and line indexes of a history for messages.

use std::time::Duration;

use history::{History, Moment, Operation};
use serde::Serialize;

use crate::draw::charts::length;

/// Times are shown with this many decimals, unless two of them would then look the same.
const DECIMALS: usize = 2;
const MAX_DECIMALS: usize = 6;

/// Formats the times of one history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Clock {
    has_times: bool,
    has_indexes: bool,
    decimals: usize,
}

/// A span of time in a history, in nanoseconds. It is serialized in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Period {
    #[serde(rename = "from_s", serialize_with = "as_seconds")]
    pub(crate) from: u64,
    #[serde(rename = "to_s", serialize_with = "as_seconds")]
    pub(crate) to: u64,
}

impl Clock {
    /// A formatter that shows line indexes instead of times, for callers that have a witness but not its
    /// history.
    pub(super) const UNTIMED: Clock = Clock { has_times: false, has_indexes: true, decimals: DECIMALS };

    /// Creates a formatter that shows timestamps if the history has them. For an imported history it also
    /// shows indexes, so that the user can find the lines.
    pub(super) fn new<O: Operation>(history: &History<O, O::Ret>, is_own_run: bool) -> Clock {
        Clock { has_times: length(history).is_some(), has_indexes: !is_own_run, decimals: DECIMALS }
    }

    pub(super) fn has_times(self) -> bool {
        self.has_times
    }

    /// Returns a clock with enough decimals to tell these times apart.
    pub(super) fn distinguishing(self, mut times: Vec<u64>) -> Clock {
        times.sort_unstable();
        times.dedup();
        let mut clocks = (DECIMALS..=MAX_DECIMALS).map(|decimals| Clock { decimals, ..self });
        let is_enough =
            |clock: &Clock| times.windows(2).all(|pair| clock.time(pair[0]) != clock.time(pair[1]));
        clocks.find(is_enough).unwrap_or(Clock { decimals: MAX_DECIMALS, ..self })
    }

    /// Returns a clock that shows milliseconds.
    pub(super) fn precise(self) -> Clock {
        Clock { decimals: 3, ..self }
    }

    /// Formats nanoseconds as seconds, such as `4.01 s`.
    pub(super) fn time(self, time: u64) -> String {
        let seconds = seconds(time);
        format!("{seconds:.*} s", self.decimals)
    }

    /// Formats a moment as `at 4.01 s`, `at 4.01 s (index 41)` or `at index 41`, depending on the history.
    pub(super) fn at(self, moment: Moment) -> String {
        match (self.has_times, self.has_indexes) {
            (true, true) => format!("at {} (index {})", self.time(moment.time), moment.index),
            (true, false) => format!("at {}", self.time(moment.time)),
            (false, _) => format!("at index {}", moment.index),
        }
    }
}

pub(super) fn seconds(nanoseconds: u64) -> f64 {
    Duration::from_nanos(nanoseconds).as_secs_f64()
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn as_seconds<S: serde::Serializer>(nanoseconds: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(seconds(*nanoseconds))
}
