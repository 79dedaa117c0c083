//! Parses and formats human-readable timestamps.

use jiff::Timestamp;
use jiff::civil::DateTime;
use wire::read_models::moment::At;

/// Parses the value of `--as-of`: an event position, or a timestamp with a UTC offset.
pub(super) fn moment(text: &str) -> Result<At, String> {
    if let Ok(position) = text.parse() {
        return Ok(At::Position(position));
    }
    let Ok(time) = text.parse::<Timestamp>() else {
        // A date alone parses as a `DateTime` too.
        if text.contains(':') && text.parse::<DateTime>().is_ok() {
            return Err("the time needs an offset: Z for UTC, or one such as +01:00".to_owned());
        }
        return Err("expected a position, or a time such as 2026-11-22T10:00:00Z".to_owned());
    };
    if time < Timestamp::UNIX_EPOCH {
        return Err("the time is before 1970".to_owned());
    }
    Ok(At::Time(time.as_nanosecond().try_into().unwrap_or(u64::MAX)))
}

/// Formats nanoseconds since the Unix epoch as a timestamp such as `2026-11-22T10:00:00.25Z`.
pub(super) fn shown(nanoseconds: u64) -> String {
    Timestamp::from_nanosecond(nanoseconds.into()).expect("64 bits end in the year 2554").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_read_with_its_offset() {
        // The expected values come from `date -u +%s`.
        for (text, seconds) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T12:00:00Z", 951_825_600),
            ("2026-11-22T10:00:00Z", 1_795_341_600),
            ("2026-11-22T11:30:00+01:30", 1_795_341_600),
            ("2100-03-01T00:00:00Z", 4_107_542_400),
        ] {
            assert_eq!(moment(text), Ok(At::Time(seconds * 1_000_000_000)), "{text}");
        }
        for time in [
            "1970-01-01T00:00:00Z",
            "2000-02-29T12:00:00.5Z",
            "2026-11-22T10:00:00.000001Z",
            "2100-03-01T23:59:59Z",
        ] {
            let Ok(At::Time(nanoseconds)) = moment(time) else { panic!("{time}") };
            assert_eq!(shown(nanoseconds), time);
        }
        assert_eq!(moment("17"), Ok(At::Position(17)));
        assert!(moment("2026-11-22T10:00:00").unwrap_err().contains("needs an offset"));
        for bad in ["yesterday", "2026-11-22", "10:00:00", "1969-12-31T23:59:59Z", "-3"] {
            moment(bad).unwrap_err();
        }
    }
}
