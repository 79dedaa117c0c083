//! Rewrites the short forms that people type into the full command line.
//!
//! `harness run postgres` becomes `harness run --system postgres`, and `harness list runs` becomes
//! `harness runs`. This happens before anything else reads the arguments, so repeat commands and the hiding
//! of secrets see only one form.

use std::ffi::OsString;

use clap::Command;
use runner::systems::{self, catalog};

use super::Harness;
use crate::args::help::COMMANDS_WITH_SYSTEM;

/// Expands the short forms in these arguments, of which the first is the program's name.
pub(crate) fn expand_shorthands(arguments: &mut Vec<OsString>) {
    let words = crate::words_of(arguments);
    match words.as_slice() {
        [_, list, topic, ..] if list == "list" && ["runs", "searches"].contains(&topic.as_str()) => {
            arguments.splice(1..3, ["runs".into()]);
        }
        [_, name, rest @ ..] if COMMANDS_WITH_SYSTEM.contains(&name.as_str()) => {
            let harness = Harness::organized();
            let command = harness.find_subcommand(name).expect("every build has these commands");
            if let Some(position) = position_of_system(command, rest) {
                arguments.insert(2 + position, "--system".into());
            }
        }
        _ => {}
    }
}

/// Returns the position of the word that names a system without `--system`.
fn position_of_system(command: &Command, words: &[String]) -> Option<usize> {
    let mut words = words.iter().enumerate().take_while(|(_, word)| *word != "--");
    while let Some((position, word)) = words.next() {
        if !word.starts_with('-') {
            // Accept any word in the first position, but later only a recognizable system. Other stray words
            // are usually mistakes, as in `--nemesis partition kill`.
            return (position == 0 || is_system(word)).then_some(position);
        }
        if takes_value(command, word) {
            words.next();
        }
    }
    None
}

fn is_system(word: &str) -> bool {
    systems::is_file(word) || word.contains("://") || catalog::names().iter().any(|name| name == word)
}

/// True if this word is a flag whose value is the next word.
fn takes_value(command: &Command, word: &str) -> bool {
    command.get_arguments().filter(|arg| arg.get_action().takes_values()).any(|arg| {
        let mut spellings = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        let is_long = spellings.any(|long| word.strip_prefix("--") == Some(long));
        is_long || arg.get_short().is_some_and(|short| word == format!("-{short}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(line: &str) -> String {
        let mut arguments = format!("harness {line}").split(' ').map(OsString::from).collect();
        expand_shorthands(&mut arguments);
        crate::words_of(&arguments)[1..].join(" ")
    }

    #[test]
    fn short_forms_are_expanded() {
        for (typed, full) in [
            ("run postgres --faults kill", "run --system postgres --faults kill"),
            ("run --faults kill --fail-fast postgres", "run --faults kill --fail-fast --system postgres"),
            ("search -w set --for=1m system.toml", "search -w set --for=1m --system system.toml"),
            ("run --rate 5 redis://localhost", "run --rate 5 --system redis://localhost"),
            ("sim cache", "sim --system cache"),
            ("run postgress", "run --system postgress"),
            ("list runs --json", "runs --json"),
        ] {
            assert_eq!(expanded(typed), full);
        }
    }

    #[test]
    fn values_of_flags_are_not_systems() {
        for line in [
            "run --system postgres",
            "run --schedule faults.toml --out ./etcd --bin etcd",
            "run --nemesis partition kill",
            "run -- postgres",
            "check system.toml",
            "list systems",
        ] {
            assert_eq!(expanded(line), line);
        }
    }
}
