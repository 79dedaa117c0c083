//! Translates the values that etcd accepts into the values of this server's flags.

use std::time::Duration;

use super::{Setting, Source};

const BOOLEANS: [&str; 5] =
    ["auto-tls", "peer-auto-tls", "client-cert-auth", "peer-client-cert-auth", "enable-grpc-gateway"];
const INTEGERS: [&str; 7] = [
    "election-timeout",
    "heartbeat-interval",
    "max-request-bytes",
    "max-txn-ops",
    "quota-backend-bytes",
    "snapshot-catchup-entries",
    "snapshot-count",
];
/// The minimum interval between progress notifications, if the configuration file gives the interval as a
/// number of nanoseconds. As in etcd, a shorter interval is raised to this value.
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the value for the flag, or an empty string if the flag keeps its default. A value that etcd would
/// reject is returned unchanged, so that the flag's parser reports it.
pub(super) fn translate(setting: &Setting) -> String {
    let name = setting.name.as_str();
    let value = setting.value.as_str();
    let translated = match name {
        "log-level" => log_level(value),
        "log-format" if value == "console" => Some("text".to_owned()),
        _ if BOOLEANS.contains(&name) => boolean(value).map(|value| value.to_string()),
        _ if INTEGERS.contains(&name) => integer(value).map(|value| value.to_string()),
        _ if name.ends_with("-urls") => Some(value.split(',').map(str::trim).collect::<Vec<_>>().join(",")),
        _ if name.ends_with("watch-progress-notify-interval") => progress_interval(value, setting.source),
        _ => None,
    };
    translated.unwrap_or_else(|| value.to_owned())
}

fn log_level(value: &str) -> Option<String> {
    match value.to_ascii_lowercase().as_str() {
        "dpanic" | "panic" | "fatal" => Some("error".to_owned()),
        "warning" => Some("warn".to_owned()),
        _ => None,
    }
}

/// Parses a boolean in YAML 1.1 syntax (for etcd's file) or Go syntax (for its flags and variables).
pub(super) fn boolean(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Some(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Parses a whole decimal number, which may have underscores or an exponent, such as `8_000_000_000` or
/// `8e9`.
fn integer(value: &str) -> Option<i64> {
    let digits = value.replace('_', "");
    if let Ok(number) = digits.parse() {
        return Some(number);
    }
    // Handle `8e9` by parsing a float and printing it. Only a whole number prints without a fraction and
    // parses as an integer.
    digits.parse::<f64>().ok()?.to_string().parse().ok()
}

/// Translates the interval between progress notifications. Zero becomes an empty string, which selects the
/// default. In etcd's file, a bare number means nanoseconds. Returns `None` if the value needs no
/// translation.
fn progress_interval(value: &str, source: Source) -> Option<String> {
    if matches!(value, "0" | "0s") {
        return Some(String::new());
    }
    if source != Source::File {
        return None;
    }
    let nanoseconds = u64::try_from(integer(value)?).ok()?;
    let interval = Duration::from_nanos(nanoseconds).max(MIN_PROGRESS_INTERVAL);
    Some(format!("{}ms", interval.as_millis()))
}
