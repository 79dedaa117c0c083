//! Checks that crates depend only on lower layers, and that pure crates don't depend on I/O packages.
//! [`modules`] checks the layers inside `runner` and the CLI.
//!
//! The rules come from the tables in `contributing/crates.md`, so the page cannot go out of date.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod imports;
mod modules;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use serde_json::Value;

const PAGE: &str = include_str!("../../contributing/crates.md");
const TABLE_HEADER: &str = "| Layer | Crate | Directory | Pure | Also uses | Contents |";

/// Packages that open sockets or start threads.
const IO: &[&str] = &["tokio", "tonic", "hyper", "axum", "socket2", "nix", "libc", "mio"];

/// Forbidden dependencies. The runner must treat the systems under test as black boxes.
const NOT_LINKED: &[(&str, &[&str])] = &[(
    "runner",
    &[
        "raft",
        "cache",
        "events",
        "kv",
        "projections",
        "wal",
        "replica",
        "node",
        "raft-node",
        "cache-server",
        "event-store",
    ],
)];

/// A crate's row in the table of layers.
struct Row {
    layer: u8,
    directory: &'static str,
    is_pure: bool,
    /// The crates of its own layer on which it may depend.
    also_uses: Vec<&'static str>,
}

/// Finds the table with this header in `crates.md`, and returns the cells of each row.
fn rows_below<const CELLS: usize>(header: &str) -> Vec<[&'static str; CELLS]> {
    let from_header = PAGE.lines().skip_while(|line| *line != header);
    // The header and the line of dashes are not rows.
    let lines = from_header.skip(2).take_while(|line| line.starts_with('|'));

    let mut rows = Vec::new();
    for line in lines {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(unquote).collect();
        let cells = cells.try_into();
        rows.push(
            cells.unwrap_or_else(|_| panic!("this row of crates.md does not have {CELLS} cells: {line}")),
        );
    }
    assert!(!rows.is_empty(), "crates.md has no table with the header {header}");
    rows
}

fn unquote(text: &str) -> &str {
    text.trim().trim_matches('`')
}

/// Splits a table cell into its comma-separated names.
fn names_in(cell: &str) -> Vec<&str> {
    cell.split(',').map(unquote).filter(|name| !name.is_empty()).collect()
}

/// The rows of the table of layers, by crate name.
fn table() -> BTreeMap<&'static str, Row> {
    let mut rows = BTreeMap::new();
    for [layer, name, directory, pure, also_uses, _contents] in rows_below(TABLE_HEADER) {
        assert!(matches!(pure, "yes" | ""), "the cell `Pure` of {name} must be `yes` or empty");
        let also_uses = names_in(also_uses);
        let row = Row { layer: layer.parse().unwrap(), directory, is_pure: pure == "yes", also_uses };
        assert!(rows.insert(name, row).is_none(), "crates.md lists {name} twice");
    }
    rows
}

/// Returns Cargo's metadata for each workspace crate.
pub(crate) fn packages() -> Vec<Value> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--no-deps", "--locked", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

/// The dependencies of each crate of the workspace, without those of its tests.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    packages()
        .iter()
        .map(|package| {
            let all = package["dependencies"].as_array().unwrap().iter();
            let ordinary = all.filter(|dependency| dependency["kind"].is_null());
            let names = ordinary.map(|dependency| dependency["name"].as_str().unwrap().to_owned()).collect();
            (package["name"].as_str().unwrap().to_owned(), names)
        })
        .collect()
}

/// Returns a message for each violation of the dependency rules.
fn violations(dependencies: &BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    let table = table();
    let mut violations = Vec::new();
    for (name, needed) in dependencies {
        let Some(row) = table.get(name.as_str()) else {
            violations.push(format!("{name} has no layer: add it to the table in crates.md"));
            continue;
        };
        for other in needed {
            let Some(other_row) = table.get(other.as_str()) else { continue };
            let (own, theirs) = (row.layer, other_row.layer);
            let is_exception = theirs == own && row.also_uses.contains(&other.as_str());
            if theirs >= own && !is_exception {
                violations.push(format!("{name} (layer {own}) depends on {other} (layer {theirs})"));
            }
        }
        if row.is_pure {
            let io = IO.iter().filter(|package| needed.contains(**package));
            violations.extend(io.map(|package| format!("{name} is pure, and depends on {package}")));
        }
        for (_, servers) in NOT_LINKED.iter().filter(|(tester, _)| tester == name) {
            let linked = servers.iter().filter(|server| needed.contains(**server));
            violations
                .extend(linked.map(|server| format!("{name} tests {server} as a black box, and links it")));
        }
    }
    violations
}

#[test]
fn crates_depend_on_lower_layers_only() {
    assert_eq!(violations(&dependencies()), Vec::<String>::new());
}

#[test]
fn table_lists_every_crate_with_its_directory() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let packages = packages();
    let mut existing = BTreeSet::new();
    for package in &packages {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap());
        let directory = manifest.parent().unwrap().strip_prefix(root).unwrap();
        existing.insert((package["name"].as_str().unwrap(), directory.to_str().unwrap()));
    }

    let listed: BTreeSet<_> = table().into_iter().map(|(name, row)| (name, row.directory)).collect();
    let differences: Vec<_> = listed.symmetric_difference(&existing).collect();
    assert!(differences.is_empty(), "crates.md and the workspace differ in {differences:?}");
}

#[test]
fn wrong_dependencies_are_found() {
    let is_wrong = |name: &str, needed: &str| {
        let dependencies = BTreeMap::from([(name.to_owned(), BTreeSet::from([needed.to_owned()]))]);
        !violations(&dependencies).is_empty()
    };
    assert!(is_wrong("raft", "replica"), "a higher layer");
    assert!(is_wrong("kv", "wal"), "the same layer");
    assert!(is_wrong("replica", "tokio"), "a pure crate with I/O");
    assert!(is_wrong("runner", "raft"), "a server that is linked");
    assert!(is_wrong("unknown", "raft"), "a crate without a layer");
    assert!(!is_wrong("wal", "raft"), "the same layer, allowed");
}
