//! Infers the unit of a file's timestamps, and checks them against the line order.
//!
//! Line order determines which ops are concurrent. Timestamps can reveal that this order is wrong, for
//! example when files from several clients were concatenated. Some checks also need elapsed time.
//!
//! Unless the user specifies the [unit](TimeUnit), timestamps are nanoseconds if all are integers, and
//! seconds if the first nonzero timestamp has a fractional part. Any other mix is an error. This depends on
//! the value, not the syntax, because programs may write `5000.0` for 5000 or `6` for 6.0. Op durations
//! indicate whether a different unit is also plausible.

use std::ops::Range;

/// The unit of the times in a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeUnit {
    /// A billionth of a second. Our own history format uses this unit.
    Nanoseconds,
    /// A millionth of a second.
    Microseconds,
    /// A thousandth of a second.
    Milliseconds,
    /// Seconds, usually since the Unix epoch.
    Seconds,
}

impl TimeUnit {
    /// The number of nanoseconds in this unit.
    pub fn nanoseconds(self) -> u32 {
        match self {
            TimeUnit::Nanoseconds => 1,
            TimeUnit::Microseconds => 1_000,
            TimeUnit::Milliseconds => 1_000_000,
            TimeUnit::Seconds => 1_000_000_000,
        }
    }
}

/// A raw timestamp, before unit conversion.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Written {
    Whole(u64),
    Float(f64),
}

/// The shortest plausible op duration in nanoseconds. Shorter ops suggest that the unit is wrong.
const MIN_OP_DURATION: u64 = 5_000;

/// A duration in nanoseconds. If most ops appear shorter than this, the timestamps may really be in
/// microseconds.
const FAST_OP_DURATION: u64 = 50_000;

/// The years 2001 to 2096, in nanoseconds since 1970.
const THIS_CENTURY: Range<u64> = 1_000_000_000_000_000_000..4_000_000_000_000_000_000;

/// Op durations in nanoseconds, used to judge which time units are plausible. The last two entries are how
/// long an op of `MIN_OP_DURATION` appears if milliseconds or microseconds are misread as seconds.
const LIMITS: [u64; 4] =
    [MIN_OP_DURATION, FAST_OP_DURATION, MIN_OP_DURATION * 1_000, MIN_OP_DURATION * 1_000_000];

/// Statistics about the timestamps read so far.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent findings")]
pub(crate) struct Times {
    /// The unit that the user specified.
    pub(crate) unit: Option<TimeUnit>,
    /// Whether any line had a time.
    pub(crate) has_any: bool,
    /// Whether any client line lacked a timestamp.
    pub(crate) has_untimed_lines: bool,
    /// The greatest time so far.
    last: u64,
    has_fractions: bool,
    /// Whether a nonzero integer timestamp appeared before any fractional timestamp.
    has_whole: bool,
    /// The latest invocation among the ops that have succeeded.
    latest: Option<Begin>,
    /// The number of successful ops. `shorter[i]` counts the successful ops that took less than `LIMITS[i]`,
    /// and `timeless` counts the successful ops without timestamps.
    ended: u64,
    shorter: [u64; LIMITS.len()],
    timeless: u64,
}

/// The time and index of an invocation.
pub(crate) type Begin = (u64, u64);

/// The timing state of an open op.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Began {
    at: Option<Begin>,
    /// The value of [`Times::latest`] when the op was invoked.
    after: Option<Begin>,
}

impl Times {
    /// Converts a timestamp to nanoseconds, inferring the unit if necessary.
    pub(crate) fn in_nanoseconds(&mut self, written: Written) -> Result<u64, String> {
        let (is_whole, is_zero) = match written {
            Written::Whole(time) => (true, time == 0),
            Written::Float(time) => (time.fract() == 0.0, time == 0.0),
        };
        let unit = match self.unit {
            Some(unit) => unit,
            None if self.has_fractions => TimeUnit::Seconds,
            None if is_whole => {
                self.has_whole |= !is_zero;
                TimeUnit::Nanoseconds
            }
            None if self.has_whole => {
                let why = "its time has a fractional part, but earlier times do not: specify the unit with \
                     --time-unit";
                return Err(why.to_owned());
            }
            None => TimeUnit::Seconds,
        };
        self.has_any = true;
        self.has_fractions |= !is_whole;
        let time = match written {
            Written::Whole(time) => time.checked_mul(unit.nanoseconds().into()),
            Written::Float(time) if time < 0.0 => return Err("its time is negative".to_owned()),
            Written::Float(time) => {
                let time = time * f64::from(unit.nanoseconds());
                #[expect(
                    clippy::cast_possible_truncation,
                    clippy::cast_sign_loss,
                    reason = "the range is checked"
                )]
                (time < 1.8e19).then_some(time.round() as u64)
            }
        };
        self.last = self.last.max(time.unwrap_or_default());
        time.ok_or_else(|| match self.unit {
            None if self.has_fractions => {
                "its time is too large for seconds: specify the unit with --time-unit".to_owned()
            }
            _ => "its time is too large".to_owned(),
        })
    }

    /// Converts nanoseconds back to fractional seconds, for a converted history whose original unit was only
    /// guessed to be seconds. The unit is then inferred again, as for the original file.
    pub(crate) fn before_conversion(&mut self, written: Written) -> Written {
        self.has_fractions = true;
        match written {
            #[expect(clippy::cast_precision_loss, reason = "the value was originally a float")]
            Written::Whole(nanoseconds) => Written::Float(nanoseconds as f64 / 1e9),
            Written::Float(_) => written,
        }
    }

    /// The inferred unit, unless the user specified a unit.
    pub(crate) fn guessed(&self) -> Option<TimeUnit> {
        match self.unit {
            None if self.has_fractions => Some(TimeUnit::Seconds),
            None if self.has_whole => Some(TimeUnit::Nanoseconds),
            _ => None,
        }
    }

    /// Returns another unit that would also give plausible op durations. If several would, returns the unit
    /// furthest from the guessed unit.
    pub(crate) fn other_unit(&self) -> Option<TimeUnit> {
        let [too_short, are_quick, too_short_in_milliseconds, too_short_in_microseconds] =
            self.mostly_shorter();
        match self.guessed()? {
            TimeUnit::Nanoseconds => are_quick.then_some(TimeUnit::Microseconds),
            _ if THIS_CENTURY.contains(&self.last) => None,
            // The ops are implausibly short even in seconds, so their durations can't rule out milliseconds.
            _ if too_short => Some(TimeUnit::Milliseconds),
            _ if too_short_in_milliseconds => None,
            _ if too_short_in_microseconds => Some(TimeUnit::Milliseconds),
            _ => Some(TimeUnit::Microseconds),
        }
    }

    /// Counts an op that had no time before its file was converted.
    pub(crate) fn add_untimed_op(&mut self) {
        self.has_untimed_lines = true;
        self.ended += 1;
        self.timeless += 1;
    }

    /// For each of the [`LIMITS`], returns whether more than half of the successful ops with timestamps took
    /// less time.
    fn mostly_shorter(&self) -> [bool; LIMITS.len()] {
        self.shorter.map(|count| count > (self.ended - self.timeless) / 2)
    }

    /// Captures the timing state for a new invocation.
    pub(crate) fn began(&self, at: Option<u64>, index: u64) -> Began {
        Began { at: at.map(|at| (at, index)), after: self.latest }
    }

    /// Records a successful op. Returns the index of another op if their order is contradictory: the other op
    /// precedes this one in line order, but follows it according to the timestamps.
    pub(crate) fn answered(&mut self, began: Began, at: Option<u64>) -> Option<u64> {
        self.ended += 1;
        let (Some(begin), Some(at)) = (began.at, at) else {
            self.timeless += 1;
            return None;
        };
        for (count, limit) in self.shorter.iter_mut().zip(LIMITS) {
            *count += u64::from(at.saturating_sub(begin.0) < limit);
        }
        self.latest = self.latest.max(Some(begin));
        began.after.filter(|(later, _)| at < *later).map(|(_, index)| index)
    }

    /// Explains why the timestamps cannot measure elapsed time, or returns `None` if they can.
    pub(crate) fn doubt(&self) -> Option<&'static str> {
        let [too_short, ..] = self.mostly_shorter();
        if self.timeless > 0 {
            Some("some of its lines have no time")
        } else if self.unit.is_none() && too_short {
            Some(
                "most of its ops took less than 5 µs if its times are nanoseconds: specify the unit with \
                 --time-unit",
            )
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(unit: Option<TimeUnit>, times: &[Written]) -> Result<Vec<u64>, String> {
        let mut all = Times { unit, ..Times::default() };
        times.iter().map(|time| all.in_nanoseconds(*time)).collect()
    }

    #[test]
    fn other_unit_follows_from_the_duration_of_ops() {
        use Written::{Float, Whole};
        for (begin, end, other) in [
            (Float(1.5), Float(1.502), None),
            (Float(1.5), Float(1.5), Some(TimeUnit::Milliseconds)),
            (Float(1.5), Float(1.9), Some(TimeUnit::Milliseconds)),
            (Float(1.5), Float(400.0), Some(TimeUnit::Microseconds)),
            (Float(1.7e9 + 0.5), Float(1.7e9 + 0.9), None),
            (Whole(1), Whole(8_000), Some(TimeUnit::Microseconds)),
            (Whole(1), Whole(400_000), None),
        ] {
            for unit in [None, Some(TimeUnit::Seconds)] {
                let mut times = Times { unit, ..Times::default() };
                let (begin, end) = (times.in_nanoseconds(begin).ok(), times.in_nanoseconds(end).ok());
                times.answered(times.began(begin, 0), end);
                assert_eq!(times.other_unit(), other.filter(|_| unit.is_none()), "{begin:?} to {end:?}");
            }
        }
    }

    #[test]
    fn fractions_are_seconds_and_whole_numbers_nanoseconds() {
        use Written::{Float, Whole};
        assert_eq!(read(None, &[Whole(7), Float(8.0)]), Ok(vec![7, 8]));
        for two in [Float(2.0), Whole(2)] {
            assert_eq!(read(None, &[Whole(0), Float(1.5), two]), Ok(vec![0, 1_500_000_000, 2_000_000_000]));
            assert!(read(None, &[two, Float(2.5)]).is_err_and(|why| why.contains("--time-unit")));
        }
        assert_eq!(
            read(Some(TimeUnit::Milliseconds), &[Whole(7), Float(1.5)]),
            Ok(vec![7_000_000, 1_500_000])
        );
        assert!(read(Some(TimeUnit::Seconds), &[Whole(1 << 40)]).is_err());
        assert!(
            read(None, &[Float(1e12 + 0.5)]).is_err()
                && read(None, &[Float(-1.5)]).is_err_and(|why| why.contains("negative"))
        );
    }
}
