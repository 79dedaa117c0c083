//! Nightly CI runs every command that the README and the list of findings show.

use std::collections::BTreeSet;
use std::fs;

use super::page::root;

/// The commands that a page shows, in blocks and in the text.
fn commands_in(page: &str) -> BTreeSet<String> {
    let text = fs::read_to_string(root().join(page)).unwrap();
    // A fence has three backticks, so every second part is code, in a block or not.
    let code_lines = text.split('`').skip(1).step_by(2).flat_map(str::lines);
    let mut commands = BTreeSet::new();
    for line in code_lines {
        let command = line.trim_start_matches("$ ").trim_start_matches("cargo ");
        let command = command.split(" #").next().unwrap().trim_end();
        let has_arguments = command.split(' ').count() > 2;
        if has_arguments && (command.starts_with("harness ") || command.starts_with("pg_virtualenv ")) {
            commands.insert(command.to_owned());
        }
    }
    commands
}

/// Most demonstrations need luck or other databases, so `.ci/nightly` runs them from a list.
#[test]
fn nightly_ci_has_every_demonstration() {
    let mut shown = commands_in("README.md");
    shown.extend(commands_in("docs/findings.md"));

    let list = fs::read_to_string(root().join(".ci/demonstrations.txt")).unwrap();
    let rows = list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let command_of = |row: &str| row.split_whitespace().skip(2).collect::<Vec<_>>().join(" ");
    let listed: BTreeSet<String> = rows.map(command_of).collect();
    assert_eq!(shown, listed);
}
