//! Helpers for parsing and validating flag values, and for formatting messages. Each error names the flag.

use std::fmt::Display;
use std::fs;
use std::path::Path;
use std::time::Duration;

use nemesis::{DurationError, parse_duration};
use strsim::sorensen_dice;

use crate::exit::CliError;
use crate::overwrite::may_replace;

/// The longest time limit: 30 days.
pub const MAX_TIME_LIMIT: Duration = Duration::from_hours(30 * 24);

/// Returns the error for an unknown name. It suggests a similar name, or else lists the known ones.
pub fn unknown(flag: &str, what: &str, name: &str, known: &[impl AsRef<str>]) -> CliError {
    let mut hint = did_you_mean(name, known);
    if hint.is_empty() {
        hint = format!("; known: {}", known.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(", "));
    }
    CliError::usage(format_args!("{flag}: unknown {what} `{name}`{hint}"))
}

/// Returns `; did you mean …?` with the most similar known name, or an empty string if none shares at least
/// 60% of its letter pairs with `name`.
pub fn did_you_mean(name: &str, known: &[impl AsRef<str>]) -> String {
    let name = name.to_lowercase();
    let scored =
        known.iter().map(AsRef::as_ref).map(|other| (sorensen_dice(&name, &other.to_lowercase()), other));
    match scored.max_by(|one, other| one.0.total_cmp(&other.0)) {
        Some((similarity, nearest)) if similarity >= 0.6 => format!("; did you mean `{nearest}`?"),
        _ => String::new(),
    }
}

/// Returns a `map_err` adapter that creates a usage error prefixed with `flag`.
pub fn of<E: Display>(flag: &str) -> impl Fn(E) -> CliError {
    move |error| CliError::usage(format_args!("{flag}: {error}"))
}

/// Parses a number of seconds such as `10`, or a duration such as `500ms` or `1m30s`, into seconds.
pub fn in_seconds(text: &str) -> Result<f64, String> {
    if let Ok(seconds) = text.trim().parse() {
        return Ok(seconds);
    }
    match parse_duration(text) {
        Ok(duration) => Ok(duration.as_secs_f64()),
        Err(DurationError::Malformed) => {
            Err("expected a number of seconds such as 10, or a duration such as 10s, 500ms, 5m or 1h"
                .to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}

/// Converts a flag's value in seconds to a `Duration`. Rejects a value that isn't positive or exceeds `max`.
pub fn seconds(flag: &str, value: f64, max: Duration) -> Result<Duration, CliError> {
    if value > max.as_secs_f64() {
        let max = max.as_secs();
        return Err(CliError::usage(format_args!("{flag} {value:?}: must be at most {max} s")));
    }
    match Duration::try_from_secs_f64(value) {
        Ok(duration) if !duration.is_zero() => Ok(duration),
        _ => Err(CliError::usage(format_args!("{flag} {value:?}: expected more than 0 seconds"))),
    }
}

/// Checks that a directory exists or can be created, and is writable. Call this before a long run starts.
pub fn writable_directory(flag: &str, directory: &Path) -> Result<(), CliError> {
    let usage_error =
        |why: &dyn Display| CliError::usage(format_args!("{flag} {}: {why}", directory.display()));
    let absolute = std::path::absolute(directory).map_err(|error| usage_error(&error))?;
    let there = absolute.ancestors().find(|part| part.exists()).unwrap_or(&absolute);
    if !there.is_dir() {
        return Err(usage_error(&format_args!("{} is not a directory", there.display())));
    }
    // Test write access with an unnamed file, which disappears when it is closed.
    match tempfile::tempfile_in(there) {
        Ok(_) => Ok(()),
        Err(error) => Err(usage_error(&format_args!("cannot write to {}: {error}", there.display()))),
    }
}

/// Checks that a file can be created or replaced.
pub fn writable_file(flag: &str, file: &Path) -> Result<(), CliError> {
    let usage_error = |why: &dyn Display| CliError::usage(format_args!("{flag} {}: {why}", file.display()));
    if file.exists() {
        // Test write access by opening for append, which doesn't change the file.
        fs::OpenOptions::new().append(true).open(file).map_err(|error| usage_error(&error))?;
        return match may_replace(file) {
            Ok(true) => Ok(()),
            Ok(false) => Err(usage_error(
                &"this file exists and was not written by the harness; choose a different name",
            )),
            Err(error) => Err(usage_error(&error)),
        };
    }
    let absolute = std::path::absolute(file).map_err(|error| usage_error(&error))?;
    match absolute.parent() {
        Some(directory) if directory.is_dir() => writable_directory(flag, directory),
        Some(directory) => {
            Err(usage_error(&format_args!("the directory {} does not exist", directory.display())))
        }
        None => Err(usage_error(&"not a file")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_name_is_reported_with_the_nearest() {
        let known = ["vote-twice", "skip-read-quorum", "skip-sync"];
        for (name, near) in [
            ("vote-twise", "; did you mean `vote-twice`?"),
            ("skipreadquorum", "; did you mean `skip-read-quorum`?"),
            ("Skip-Sync", "; did you mean `skip-sync`?"),
            ("heisenbug", ""),
            ("R37", ""),
            ("", ""),
        ] {
            assert_eq!(did_you_mean(name, &known), near, "{name}");
        }
        let error = |name| unknown("--bug", "bug", name, &known).why().to_owned();
        assert_eq!(error("skip-synk"), "--bug: unknown bug `skip-synk`; did you mean `skip-sync`?");
        assert_eq!(error("R37"), "--bug: unknown bug `R37`; known: vote-twice, skip-read-quorum, skip-sync");
    }

    #[test]
    fn time_flag_takes_a_number_or_a_unit() {
        for (text, seconds) in [
            ("10", 10.0),
            (" 1e3 ", 1000.0),
            ("10s", 10.0),
            (".5s", 0.5),
            ("500ms", 0.5),
            ("1.5m", 90.0),
            ("1m30s", 90.0),
            ("2 h", 7200.0),
        ] {
            assert_eq!(in_seconds(text), Ok(seconds), "{text}");
        }
        assert!(["", "s", "ten", "10 parsecs", "-1s", "1mo"].iter().all(|text| in_seconds(text).is_err()));
    }

    #[test]
    fn seconds_must_be_positive_and_within_the_limit() {
        let of = |value| seconds("--budget", value, Duration::from_hours(1));
        assert_eq!(of(3600.0).ok(), Some(Duration::from_hours(1)));
        for (value, said) in [
            (0.0, "--budget 0.0: expected more than 0 seconds"),
            (-1.0, "--budget -1.0: expected more than 0 seconds"),
            (f64::NAN, "--budget NaN: expected more than 0 seconds"),
            (1e99, "--budget 1e99: must be at most 3600 s"),
            (f64::INFINITY, "--budget inf: must be at most 3600 s"),
        ] {
            assert_eq!(of(value).err().map(|error| error.why().to_owned()).as_deref(), Some(said));
        }
    }

    #[test]
    fn write_checks_find_problems_and_leave_no_files() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        assert!(writable_directory("--out", &path("a/b/c")).is_ok());
        assert!(writable_file("--junit", &path("junit.xml")).is_ok());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        fs::write(path("file"), "kept").unwrap();
        assert!(writable_file("--junit", &path("file")).is_err());
        assert_eq!(fs::read_to_string(path("file")).unwrap(), "kept");
        assert!(writable_file("--junit", directory.path()).is_err());
        assert!(writable_file("--junit", &path("no/such.xml")).is_err());
        assert!(writable_directory("--out", &path("file/x")).is_err());
        assert!(writable_directory("--out", Path::new("/proc/x")).is_err());
    }
}
