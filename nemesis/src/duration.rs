//! The parser for every duration in a flag, a schedule or a system file.

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;

/// The error for a string that is not a usable duration.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DurationError {
    /// The string has no unit, an unknown unit, or a number that is malformed or too large.
    #[error("expected a duration with a unit, such as 250ms, 1.5s, 1m30s, 1h or 7d")]
    Malformed,
    /// The duration is less than zero.
    #[error("a duration can't be negative")]
    Negative,
    /// The string uses months or years.
    #[error("months and years vary in length; use days instead, such as 30d")]
    CalendarUnit,
}

/// Parses a duration such as `250ms`, `1.5s`, `1m30s`, `1h` or `7d`. A day has 24 hours.
///
/// The unit is required. A caller that accepts a bare number handles that case itself.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    let text = text.trim();
    match parse_units(text) {
        Err(DurationError::Malformed) => parse_float_with_unit(text),
        result => result,
    }
}

/// Parses `jiff`'s "friendly" format.
fn parse_units(text: &str) -> Result<Duration, DurationError> {
    // That format has a decimal comma, so it would read `1,000ms` as one millisecond.
    if text.contains(',') {
        return Err(DurationError::Malformed);
    }
    let span = SpanParser::new().parse_span(text).map_err(|_| DurationError::Malformed)?;
    if span.is_negative() {
        return Err(DurationError::Negative);
    }
    if span.get_years() != 0 || span.get_months() != 0 {
        return Err(DurationError::CalendarUnit);
    }
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours());
    Ok(duration.map_err(|_| DurationError::Malformed)?.unsigned_abs())
}

/// Parses the numbers that the friendly format lacks, as in `.5s`, `1e3ms` and `1.5d`.
fn parse_float_with_unit(text: &str) -> Result<Duration, DurationError> {
    let (number, unit) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    let number: f64 = number.trim_end().parse().map_err(|_| DurationError::Malformed)?;
    let unit = parse_units(&format!("1{unit}"))?;
    if number < 0.0 {
        return Err(DurationError::Negative);
    }
    Duration::try_from_secs_f64(number * unit.as_secs_f64()).map_err(|_| DurationError::Malformed)
}

/// Parses a duration into nanoseconds. Returns `None` if it is invalid or doesn't fit.
pub(crate) fn nanoseconds(text: &str) -> Option<u64> {
    parse_duration(text).ok()?.as_nanos().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unit_is_accepted() {
        let cases = [
            ("7ns", Duration::from_nanos(7)),
            ("40us", Duration::from_micros(40)),
            ("40µs", Duration::from_micros(40)),
            ("250ms", Duration::from_millis(250)),
            ("250 ms", Duration::from_millis(250)),
            ("0s", Duration::ZERO),
            ("1.5s", Duration::from_millis(1500)),
            ("2.000000001s", Duration::new(2, 1)),
            ("2min", Duration::from_mins(2)),
            ("0.5m", Duration::from_secs(30)),
            ("1m30s", Duration::from_secs(90)),
            ("1h", Duration::from_hours(1)),
            ("7d", Duration::from_hours(7 * 24)),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_duration(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn any_float_is_accepted_with_a_single_unit() {
        let cases = [
            (".5s", Duration::from_millis(500)),
            ("5.s", Duration::from_secs(5)),
            ("1e3ms", Duration::from_secs(1)),
            ("0.1000000000s", Duration::from_millis(100)),
            ("2.0ns", Duration::from_nanos(2)),
            ("1.5d", Duration::from_hours(36)),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_duration(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn invalid_durations_are_rejected_with_the_reason() {
        for text in ["", "5", "s", "soon", "5 parsecs", "1,000ms", "1e99s", "inf s", "nan s"] {
            assert_eq!(parse_duration(text), Err(DurationError::Malformed), "{text}");
        }
        for text in ["-1s", "-.5s", "1s ago"] {
            assert_eq!(parse_duration(text), Err(DurationError::Negative), "{text}");
        }
        for text in ["1mo", "2y", "1.5 years"] {
            assert_eq!(parse_duration(text), Err(DurationError::CalendarUnit), "{text}");
        }
    }
}
