//! Computes how early the clock faults of a history can make a lease expire.
//!
//! A server starts a lease's timer after the client has sent its request, so with correct clocks the lease
//! lasts at least its TTL from the invocation. Two things can shorten it: the clock that sets the deadline is
//! behind, or the clock that checks the deadline is ahead. A history doesn't show which nodes did either, so
//! every fault counts that could have had this effect, whichever nodes it hit.

use std::time::Duration;

use history::NemesisOp;
use nemesis::Skew;
use serde::Deserialize as _;
use serde_json::Value;

use crate::evidence::proof::{CLOCK_RATE, HEAL};

/// Words that identify a custom or imported clock fault, such as Jepsen's `bump-clock`.
const CLOCK_WORDS: [&str; 11] =
    ["clock", "clocks", "bump", "strobe", "skew", "drift", "time", "faketime", "jump", "ntp", "date"];
/// Verbs with which another tool corrects clocks.
const RESET_VERBS: [&str; 3] = ["heal", "reset", "stop"];
/// The error of a healthy clock: a server may round to milliseconds, and NTP may slew each of two machines
/// by 500 parts per million.
const ROUNDING: Duration = Duration::from_millis(1);
const SLEW_DIVISOR: u32 = 1000;

/// The times that matter for one lease, in nanoseconds since the start of the history.
#[derive(Clone, Copy)]
pub(super) struct LeaseTimes {
    /// When the holder asked for the lease or its renewal.
    pub(super) requested: u64,
    /// When the holder received the response.
    pub(super) granted: u64,
    /// When the next holder received the lock.
    pub(super) lost: u64,
}

/// The clock faults of a history.
pub(super) struct Clocks<'a> {
    faults: Vec<ClockFault<'a>>,
    /// How many percent too fast a clock may run without a fault. Only the simulator has such clocks.
    usual_drift: u32,
}

struct ClockFault<'a> {
    name: &'a str,
    value: &'a Value,
    /// The fault's parameters, or `None` if the history doesn't record them.
    skew: Option<Skew>,
    began: u64,
    healed: Option<u64>,
}

impl<'a> Clocks<'a> {
    pub(super) fn from_lines(lines: &'a [NemesisOp]) -> Clocks<'a> {
        let mut faults: Vec<ClockFault<'a>> = Vec::new();
        let mut usual_drift = 0;
        for (position, line) in lines.iter().enumerate() {
            if line.f == CLOCK_RATE {
                usual_drift = u8::deserialize(&line.value["drift"]).map_or(0, u32::from);
                continue;
            }
            // An injection and a heal each have two lines. The fault lasts from the first line to the last.
            let healed_name = line.f.strip_prefix(HEAL);
            let name = healed_name.unwrap_or(&line.f);
            let nodes = &line.value["nodes"];
            let latest =
                faults.iter_mut().rfind(|fault| fault.name == name && fault.value["nodes"] == *nodes);
            let skew = Skew::deserialize(&line.value["skew"]).ok();
            match latest {
                Some(fault) if healed_name.is_some() => fault.healed = Some(line.time),
                Some(fault) if fault.healed.is_none() && nodes.is_array() && fault.skew == skew => {}
                _ if resets_clocks(&line.f) => {
                    // Jepsen records a reset before and after it happens, and the second line counts.
                    let first_line = lines[..position].last().filter(|previous| previous.f == line.f);
                    let began = first_line.map(|previous| previous.time);
                    for fault in faults.iter_mut().filter(|fault| fault.is_undone_by(&line.value)) {
                        if fault.healed.is_none() || fault.healed == began {
                            fault.healed = Some(line.time);
                        }
                    }
                }
                _ if has_clock_word(&line.f) && !line.f.starts_with("check") => {
                    faults.push(ClockFault {
                        name,
                        value: &line.value,
                        skew,
                        began: line.time,
                        healed: None,
                    });
                }
                _ => {}
            }
        }
        Clocks { faults, usual_drift }
    }

    /// True if a lease with this TTL may have expired by the time that its holder lost the lock.
    ///
    /// No fault explains more than half of the TTL. Otherwise a large jump would turn the check off, and hide
    /// servers that time their leases by the wall clock.
    pub(super) fn may_have_expired(&self, ttl: Duration, times: LeaseTimes) -> bool {
        let lasted = between(times.requested, times.lost);
        let usual_error = ROUNDING + ttl / SLEW_DIVISOR + lasted * self.usual_drift / 100;
        let errors = self.faults.iter().map(|fault| fault.error(times));
        let error = errors.fold(usual_error, Duration::saturating_add);
        lasted + error.min(ttl / 2) >= ttl
    }
}

impl ClockFault<'_> {
    /// True if another tool's reset with this value ends the fault. In Jepsen, a reset may list its nodes,
    /// and a fault maps each of its nodes to an offset.
    fn is_undone_by(&self, reset: &Value) -> bool {
        let covers_nodes = match (reset.as_array(), self.value.as_object()) {
            (Some(nodes), Some(offsets)) => offsets.keys().all(|hit| nodes.iter().any(|node| node == hit)),
            _ => true,
        };
        self.skew.is_none() && covers_nodes
    }

    /// Returns the most by which this fault can have shortened the lease.
    fn error(&self, times: LeaseTimes) -> Duration {
        let is_behind = match self.skew {
            Some(Skew::Jump { by } | Skew::Strobe { by, .. }) => by.0 < 0,
            Some(Skew::Drift { percent }) => percent < 0,
            None => false,
        };
        // A clock that is behind matters only while the deadline is set.
        let until = if is_behind { times.granted } else { times.lost };
        let healed = self.healed.unwrap_or(u64::MAX);
        if self.began > until || healed < times.requested {
            return Duration::ZERO;
        }
        match self.skew {
            Some(Skew::Jump { by } | Skew::Strobe { by, .. }) => Duration::from_nanos(by.0.unsigned_abs()),
            Some(Skew::Drift { percent }) => {
                between(self.began, until.min(healed)) * u32::from(percent.unsigned_abs()) / 100
            }
            None => Duration::MAX,
        }
    }
}

fn has_clock_word(name: &str) -> bool {
    let mut words = name.split(|letter: char| !letter.is_alphanumeric());
    words.any(|word| CLOCK_WORDS.iter().any(|known| known.eq_ignore_ascii_case(word)))
}

/// True if a nemesis line with this name corrects clocks.
fn resets_clocks(name: &str) -> bool {
    name == "reset" || (has_clock_word(name) && RESET_VERBS.iter().any(|verb| name.starts_with(verb)))
}

fn between(from: u64, to: u64) -> Duration {
    Duration::from_nanos(to.saturating_sub(from))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const MILLISECOND: u64 = 1_000_000;

    fn line(millis: u64, f: &str, value: Value) -> NemesisOp {
        NemesisOp { index: 0, time: millis * MILLISECOND, f: f.to_owned(), value, error: None }
    }

    /// Returns the four lines of a clock fault on n1.
    fn fault(from: u64, to: u64, skew: &Value) -> Vec<NemesisOp> {
        let lines = [(from, "clock"), (from, "clock"), (to, "heal-clock"), (to, "heal-clock")];
        lines.map(|(millis, f)| line(millis, f, json!({ "nodes": ["n1"], "skew": skew }))).into()
    }

    /// Returns how many milliseconds a 10 s lease must last if it is granted at 20 s.
    fn shortest(lines: &[NemesisOp]) -> u64 {
        let clocks = Clocks::from_lines(lines);
        let requested = 20_000 * MILLISECOND;
        let may_end_after = |millis: &u64| {
            let times = LeaseTimes { requested, granted: requested, lost: requested + millis * MILLISECOND };
            clocks.may_have_expired(Duration::from_secs(10), times)
        };
        (0..=10_000).find(may_end_after).unwrap()
    }

    #[test]
    fn lease_lasts_its_ttl_without_a_clock_fault() {
        assert_eq!(shortest(&[]), 9989);
        for f in ["kill", "timeout", "reset-clock", "check-clock-offsets"] {
            assert_eq!(shortest(&[line(21_000, f, Value::Null)]), 9989, "{f}");
        }
    }

    #[test]
    fn jump_explains_its_size_while_it_lasts() {
        let forward = json!({ "jump": "+2s" });
        assert_eq!(shortest(&fault(21_000, 22_000, &forward)), 7989);
        assert_eq!(shortest(&fault(1000, 19_000, &forward)), 9989, "it was healed before the lease");
        assert_eq!(shortest(&fault(31_000, 32_000, &forward)), 9989, "it began after the lease");

        let twice = [fault(1000, 2000, &forward), fault(21_000, 22_000, &forward)].concat();
        assert_eq!(shortest(&twice), 7989);
    }

    #[test]
    fn clock_that_is_behind_matters_only_at_the_grant() {
        let backward = json!({ "jump": "-2s" });
        assert_eq!(shortest(&fault(19_000, 22_000, &backward)), 7989);
        assert_eq!(shortest(&fault(21_000, 22_000, &backward)), 9989);
        assert_eq!(shortest(&fault(20_000, 40_000, &json!({ "drift": -50 }))), 9989);
    }

    #[test]
    fn drift_explains_the_time_that_it_gained() {
        assert_eq!(shortest(&fault(21_000, 26_000, &json!({ "drift": 20 }))), 8989);
        assert_eq!(shortest(&[line(0, CLOCK_RATE, json!({ "drift": 25 }))]), 7992);
    }

    #[test]
    fn no_fault_explains_more_than_half_of_the_lease() {
        assert_eq!(shortest(&fault(21_000, 22_000, &json!({ "jump": "+1m" }))), 5000);
    }

    #[test]
    fn fault_of_unknown_size_explains_half_of_the_lease_until_it_ends() {
        let bump = line(1000, "bump-clock", json!({ "n1": 300 }));
        let with_reset = |value| shortest(&[bump.clone(), bump.clone(), line(2000, "reset-clock", value)]);
        assert_eq!(with_reset(json!(["n2"])), 5000);
        assert_eq!(with_reset(json!(["n1", "n2"])), 9989);
        assert_eq!(with_reset(Value::Null), 9989);

        let custom = |healed| {
            let lines = [(1000, "ntp-step"), (1001, "ntp-step"), (healed, "heal-ntp-step")];
            shortest(&lines.map(|(millis, f)| line(millis, f, json!({ "nodes": ["n1"] }))))
        };
        assert_eq!([custom(21_000), custom(2000)], [5000, 9989]);
    }
}
