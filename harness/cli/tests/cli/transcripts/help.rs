//! Tests the help output of the main commands, and checks all help for discouraged terms.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use super::Transcript;

#[test]
fn overview_lists_the_commands_and_topics() {
    let mut transcript = Transcript::new();
    transcript.run("--help");
    transcript.run("list");
    transcript.run("list faults");
    transcript.assert_matches("help-overview");
}

#[test]
fn short_help_has_the_common_flags() {
    let mut transcript = Transcript::new();
    for command in ["run", "search", "reduce", "check", "crash", "sim"] {
        transcript.run(&format!("{command} -h"));
    }
    transcript.assert_matches("help-short");
}

#[test]
fn long_help_has_every_flag() {
    let mut transcript = Transcript::new();
    transcript.run("run --help");
    transcript.run("crash --help");
    transcript.assert_matches("help-long");
}

/// Returns `(command line, --help output)` for a command and, recursively, its subcommands.
fn all_help(program: &str, subcommands: &[&str]) -> Vec<(String, String)> {
    // The harness binary acts as a server if `argv[0]` is that server's name.
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    let output = command.arg0(program).args(subcommands).arg("--help").output().unwrap();
    let command_line = format!("{program} {}", subcommands.join(" "));
    assert!(output.status.success(), "{command_line} has no help");
    let help = String::from_utf8(output.stdout).unwrap();

    let mut pages = vec![(command_line, help.clone())];
    for name in listed_commands(&help) {
        pages.extend(all_help(program, &[subcommands, &[name]].concat()));
    }
    pages
}

/// The subcommands that a help text lists. They follow the usage, and come before the arguments and options.
fn listed_commands(help: &str) -> Vec<&str> {
    let usage = help.split_once("Usage:").map_or("", |(_, rest)| rest);
    if !usage.contains("COMMAND>") && !usage.contains("COMMAND]") {
        return Vec::new();
    }
    let is_end =
        |line: &str| ["Arguments:", "Options:", "Example"].iter().any(|heading| line.starts_with(heading));
    let rows = usage.lines().take_while(|line| !is_end(line)).filter_map(|line| line.strip_prefix("  "));
    let names = rows.filter_map(|row| row.split(' ').next());
    names.filter(|name| name.starts_with(char::is_lowercase) && *name != "help").collect()
}

#[test]
fn help_uses_standard_terms() {
    let mut messages = Vec::new();
    for program in ["harness", "raft-node", "cache-server", "event-store"] {
        let pages = all_help(program, &[]);
        assert!(pages.len() > 2, "the subcommands of {program} were not found");
        for (command, help) in pages {
            messages.extend(docs::discouraged_terms(&help).iter().map(|term| format!("{command}: {term}")));
        }
    }
    assert!(messages.is_empty(), "{}", messages.join("\n"));
}

/// Checks that the flags in the manual's `harness` commands appear in `--help`. No test runs most of those
/// commands, so a wrong flag would otherwise go unnoticed.
#[test]
fn flags_in_the_manual_exist() {
    let help: BTreeMap<String, String> = all_help("harness", &[]).into_iter().collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut checked = 0;
    let mut unknown = Vec::new();
    for page in docs::pages(&root).unwrap() {
        let text = fs::read_to_string(&page).unwrap();
        for code in text.split('`').skip(1).step_by(2).flat_map(str::lines) {
            // Keep only the harness's own flags: ignore comments, flags inside quoted commands, and
            // everything after `--`, `|` or `&&`.
            let command = code.trim_start_matches("$ ").trim_start_matches("cargo ");
            let words = shlex::split(command).unwrap_or_default();
            let words: Vec<&str> = words
                .iter()
                .map(String::as_str)
                .take_while(|word| !["--", "|", "&&"].contains(word))
                .collect();
            let Some(help) = [3, 2].iter().find_map(|length| help.get(&words.get(..*length)?.join(" ")))
            else {
                continue;
            };
            for flag in words.iter().filter(|word| word.starts_with("--")) {
                checked += 1;
                let name = flag.split('=').next().unwrap();
                if !help.split(|c: char| c != '-' && !c.is_alphanumeric()).any(|word| word == name) {
                    unknown.push(format!("{}: {name} in `{code}`", page.display()));
                }
            }
        }
    }
    assert!(checked > 100, "the commands were not found");
    assert!(unknown.is_empty(), "{}", unknown.join("\n"));
}
