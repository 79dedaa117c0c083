//! Suggests what a user meant by an unknown flag or command.
//!
//! clap suggests any name with enough letters in common, such as `--isolation` for `--duration`. A wrong
//! suggestion is worse than none, so this module replaces clap's. It suggests only a known synonym, a name
//! that differs by a typo, or a name that the user abbreviated.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, Error};

use super::Harness;

/// Maps space-separated flag names from other tools to our equivalents. The first equivalent that the command
/// supports is suggested.
const FLAG_SYNONYMS: &[(&str, &[&str])] = &[
    ("duration time runtime seconds timeout for d t", &["for", "time-limit", "budget"]),
    ("test-count count runs iterations repeat tests", &["seeds"]),
    ("db database target url host config system-file", &["system"]),
    ("test mode", &["workload", "model"]),
    ("workload type", &["model"]),
    ("nemeses chaos failures inject", &["nemesis"]),
    ("replicas size cluster-size servers n", &["node-count", "nodes"]),
    ("jobs parallel j", &["threads"]),
    ("workers threads connections users vus c", &["concurrency", "clients", "threads"]),
    ("ops qps rps tps throughput r", &["rate"]),
    ("binary executable exe program", &["bin"]),
    ("consistency level model", &["isolation"]),
    ("output output-dir out-dir dir directory o", &["out", "html"]),
    ("report", &["html", "out"]),
    ("format", &["json"]),
    ("debug details", &["verbose"]),
    ("option param", &["set"]),
];

/// Commands of other tools, and our command for the same purpose.
const COMMAND_SYNONYMS: &[(&str, &[&str])] = &[
    ("test start replay", &["run"]),
    ("fuzz explore hunt", &["search"]),
    ("shrink minimize", &["reduce"]),
    ("analyze verify validate", &["check"]),
    ("ls history results", &["runs"]),
    ("view browse", &["open"]),
    ("prune gc rm delete cleanup", &["clean"]),
    ("new create", &["init"]),
    ("simulate simulator", &["sim"]),
    ("benchmark", &["bench"]),
];

/// The minimum length for a prefix of a name to count as an abbreviation.
const MIN_ABBREVIATION: usize = 4;

/// Replaces clap's "did you mean" suggestions in `error` with this module's stricter suggestions.
pub(super) fn improve(mut error: Error, arguments: &[OsString]) -> Error {
    let unknown = match error.kind() {
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand),
        _ => None,
    };
    let Some(unknown) = unknown.map(ToString::to_string) else { return error };
    let mut command = innermost_command(arguments);

    if error.kind() == ErrorKind::InvalidSubcommand {
        let names: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        let meant = meant_by(&unknown, &names, COMMAND_SYNONYMS).into_iter().map(str::to_owned);
        replace(&mut error, ContextKind::SuggestedSubcommand, meant.collect());
        error.remove(ContextKind::Suggested);
        return error;
    }

    if unknown.starts_with('-') {
        let flags = flags_meant_by(unknown.trim_start_matches('-'), &command);
        replace(&mut error, ContextKind::SuggestedArg, flags);
        // Replace clap's usage line, because it includes clap's own suggestion.
        error.insert(ContextKind::Usage, ContextValue::StyledStr(command.render_usage()));
        // Remove clap's advice to put `--` before the word, unless the command has subcommands or passes
        // trailing arguments to a program.
        if !command.has_subcommands() && !command.get_positionals().any(Arg::is_last_set) {
            error.remove(ContextKind::Suggested);
        }
    } else if command.get_name() == "crash" {
        let tip = format!("put '--' before the program, as in '-- {unknown}'");
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Returns the subcommand that these arguments select, or else the top level.
fn innermost_command(arguments: &[OsString]) -> Command {
    let mut harness = Harness::organized();
    harness.build();
    let mut command = &harness;
    for word in arguments.iter().skip(1) {
        let Some(inner) = command.find_subcommand(word) else { break };
        command = inner;
    }
    command.clone()
}

fn replace(error: &mut Error, kind: ContextKind, suggestions: Vec<String>) {
    error.remove(kind);
    if !suggestions.is_empty() {
        error.insert(kind, ContextValue::Strings(suggestions));
    }
}

fn flags_meant_by(unknown: &str, command: &Command) -> Vec<String> {
    let visible = command.get_arguments().filter(|arg| !arg.is_hide_set());
    let flags: Vec<&str> = visible.filter_map(Arg::get_long_and_visible_aliases).flatten().collect();
    meant_by(unknown, &flags, FLAG_SYNONYMS).into_iter().map(|flag| format!("--{flag}")).collect()
}

/// Returns the entries of `names` for which `unknown` is a synonym, a typo or an abbreviation.
fn meant_by<'a>(unknown: &str, names: &[&'a str], synonyms: &[(&str, &[&'a str])]) -> Vec<&'a str> {
    let unknown = unknown.to_lowercase().replace('_', "-");
    let rows = synonyms.iter().filter(|(others, _)| others.split(' ').any(|other| other == unknown));
    if let Some(synonym) = rows.flat_map(|(_, ours)| *ours).find(|name| names.contains(name)) {
        return vec![*synonym];
    }

    // Allow one typo, or two in a long name. Allowing two in a short name would suggest `--rate` for
    // `--name`.
    let distance = |name: &str| strsim::damerau_levenshtein(&unknown, name);
    let max_distance = |name: &str| if name.len() < 8 { 1 } else { 2 };
    let similar = names.iter().copied().filter(|name| distance(name) <= max_distance(name));
    if let Some(nearest) = similar.min_by_key(|name| distance(name)) {
        return vec![nearest];
    }

    if unknown.len() < MIN_ABBREVIATION {
        return Vec::new();
    }
    names.iter().copied().filter(|name| name.starts_with(&unknown)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_related_flags_are_suggested() {
        for (command, unknown, expected) in [
            ("run", "duration", "--time-limit"),
            ("search", "duration", "--for"),
            ("run", "threads", "--concurrency"),
            ("check", "workers", "--threads"),
            ("check", "for", "--time-limit"),
            ("run", "Time_Limit", "--time-limit"),
            ("run", "nemisis", "--nemesis"),
            ("run", "fualts", "--faults"),
            ("run", "virtual", "--virtual-time"),
            ("run", "fail-", "--fail-fast --fail-on-crash"),
            ("run", "name", ""),
            ("run", "color", ""),
            ("check", "runs", ""),
        ] {
            let command = innermost_command(&["harness".into(), command.into()]);
            assert_eq!(flags_meant_by(unknown, &command).join(" "), expected, "--{unknown}");
        }
    }
}
