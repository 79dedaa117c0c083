//! Converts a *case*, the saved settings of a run, back into command-line arguments.
//!
//! A case serializes each flag under its long name, so this code needs no change for a new flag.

use clap::{Args, Command};
use itertools::Itertools as _;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::exit::CliError;

/// Returns the flags that are set, keyed by long name. Null, false and empty list values are omitted.
pub fn given_flags(flags: &impl Serialize) -> Map<String, Value> {
    let Ok(Value::Object(mut flags)) = serde_json::to_value(flags) else {
        unreachable!("validated flags serialize to a JSON object")
    };
    let is_absent =
        |value: &Value| value.is_null() || *value == false || value.as_array().is_some_and(Vec::is_empty);
    flags.retain(|_, value| !is_absent(value));
    flags
}

/// Returns the arguments for the flags that differ from their defaults. Lists are separated by commas, and
/// positional arguments are left out.
pub fn changed_flags<A: Args + Serialize>(args: &A) -> Vec<String> {
    let command = A::augment_args(Command::new(""));
    let mut changed = given_flags(args);
    changed.retain(|flag, value| {
        if let Value::Array(items) = value {
            *value = items.iter().filter_map(text).join(",").into();
        }
        let is_default = |default: &clap::builder::OsStr| default.to_str() == text(value).as_deref();
        let definition = command.get_arguments().find(|arg| arg.get_long() == Some(flag));
        definition.is_some_and(|arg| !arg.get_default_values().iter().any(is_default))
    });
    words(&changed.into())
}

/// Checks the flags of a loaded case against the limits that the command line enforces.
pub fn check_values<A: Args + Serialize>(args: &A) -> Result<(), CliError> {
    let command = A::augment_args(Command::new("").no_binary_name(true));
    match command.try_get_matches_from(changed_flags(args)) {
        Err(error) if error.kind() == clap::error::ErrorKind::ValueValidation => {
            let message = error.to_string();
            let why = message.lines().next().unwrap_or_default().trim_start_matches("error: ");
            Err(CliError::usage(format_args!("the saved case is damaged: {why}")))
        }
        // Ignore missing or conflicting arguments, because `recheck` supplies and combines flags itself.
        _ => Ok(()),
    }
}

/// Converts a JSON object of flags into command-line arguments, such as `{"nodes": 3}` into `--nodes 3`.
pub fn words(flags: &Value) -> Vec<String> {
    let mut words = Vec::new();
    for (flag, value) in uses(flags) {
        match value {
            // Use `--flag=value`, because a separate value that starts with `-` would be parsed as a flag.
            Some(value) if value.starts_with('-') => words.push(format!("--{flag}={value}")),
            value => words.extend([format!("--{flag}")].into_iter().chain(value)),
        }
    }
    words
}

/// Flattens a JSON object of flags into `(name, value)` pairs, with one pair per list item. A boolean flag
/// has no value.
pub fn uses(flags: &Value) -> Vec<(&str, Option<String>)> {
    let mut uses = Vec::new();
    for (flag, value) in flags.as_object().into_iter().flatten() {
        let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        uses.extend(items.iter().map(|item| (flag.as_str(), text(item))));
    }
    uses
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::Bool(_) => None,
        Value::String(text) => Some(text.clone()),
        // Format floats with Rust, which prints `30` where JSON would print `30.0`.
        Value::Number(number) if number.is_f64() => number.as_f64().map(|number| number.to_string()),
        other => Some(other.to_string()),
    }
}
