//! The help of the main commands, and the wording of all help.

use std::os::unix::process::CommandExt;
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

/// The long help of a command and of all its subcommands, each with its command line.
fn all_help(program: &str, subcommands: &[&str]) -> Vec<(String, String)> {
    // Under the name of a server, the harness is that server.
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
