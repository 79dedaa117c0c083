//! Checks that `.ci/demonstrations.toml` lists every command in the README and in `docs/findings.md`, so that
//! nightly CI runs them all.

use std::collections::BTreeSet;
use std::fs;

use super::page::root;

/// The commands that a page shows, in blocks and in the text.
fn commands_in(page: &str) -> BTreeSet<String> {
    let text = fs::read_to_string(root().join(page)).unwrap();
    // Splitting at backticks leaves code in every second piece. This also works for fenced blocks, because a
    // fence has an odd number of backticks.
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

/// Most of these commands depend on lucky timing or on third-party databases, so `.ci/nightly` runs them from
/// a list. This test checks that the list is complete.
#[test]
fn nightly_ci_has_every_demonstration() {
    let mut shown = commands_in("README.md");
    shown.extend(commands_in("docs/findings.md"));

    let text = fs::read_to_string(root().join(".ci/demonstrations.toml")).unwrap();
    let list: toml::Table = toml::from_str(&text).unwrap();
    let entries = list["demonstration"].as_array().unwrap();
    let listed: BTreeSet<String> =
        entries.iter().map(|entry| entry["command"].as_str().unwrap().to_owned()).collect();
    assert_eq!(shown, listed);
}
