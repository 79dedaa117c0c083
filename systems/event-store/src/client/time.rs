//! Parses and formats human-readable timestamps.

use toml::value::{Datetime, Offset};
use wire::read_models::moment::At;

/// Parses the value of `--as-of`: an event position, or a timestamp with a UTC offset.
pub(super) fn moment(text: &str) -> Result<At, String> {
    if let Ok(position) = text.parse() {
        return Ok(At::Position(position));
    }
    let expected = "expected a position, or a time such as 2026-11-22T10:00:00Z";
    let given: Datetime = text.parse().map_err(|_| expected.to_owned())?;
    let (Some(date), Some(time)) = (given.date, given.time) else { return Err(expected.to_owned()) };
    let offset = match given.offset {
        Some(Offset::Z) => 0,
        Some(Offset::Custom { minutes }) => i64::from(minutes) * 60,
        None => return Err("the time needs an offset: Z for UTC, or one such as +01:00".to_owned()),
    };
    let clock =
        i64::from(time.hour) * 3600 + i64::from(time.minute) * 60 + i64::from(time.second.unwrap_or(0));
    let seconds = days(date.year.into(), date.month.into(), date.day.into()) * 86_400 + clock - offset;
    let before = || "the time is before 1970".to_owned();
    let seconds = u64::try_from(seconds).map_err(|_| before())?;
    let fraction = time.nanosecond.unwrap_or(0).into();
    Ok(At::Time(seconds.saturating_mul(1_000_000_000).saturating_add(fraction)))
}

/// Returns the number of days from 1970-01-01 to a date. Years start in March here, so that the leap day
/// comes last and a linear formula gives each month's offset.
fn days(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    365 * year + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 1 - 719_468
}

/// Formats nanoseconds since the Unix epoch as a timestamp such as `2026-11-22T10:00:00.25Z`.
pub(super) fn shown(nanoseconds: u64) -> String {
    let (seconds, fraction) = (nanoseconds / 1_000_000_000, nanoseconds % 1_000_000_000);
    let (day, clock) = (i64::try_from(seconds / 86_400).unwrap_or(0), seconds % 86_400);
    // Find the year that contains this day, and then the month.
    let mut year = 1970 + day / 366;
    while days(year + 1, 1, 1) <= day {
        year += 1;
    }
    let month = (1..=12).rev().find(|month| days(year, *month, 1) <= day).unwrap_or(1);
    let date = format!("{year:04}-{month:02}-{:02}", 1 + day - days(year, month, 1));
    let fraction = format!(".{fraction:09}");
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!("{date}T{:02}:{:02}:{:02}{fraction}Z", clock / 3600, clock / 60 % 60, clock % 60)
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
