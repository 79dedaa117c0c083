//! A crate depends on lower layers only, pure crates do no I/O, and no crate has a second test program.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde_json::{Value, json};

/// The layer of each crate. `architecture.md` shows the same.
const LAYERS: &[(&str, u8)] = &[
    ("known-bugs", 0),
    ("raft", 0),
    ("chunks", 0),
    ("kv", 0),
    ("events", 0),
    ("cache", 0),
    ("machine", 0),
    ("wal", 0),
    ("wire", 0),
    ("nemesis", 0),
    ("history", 0),
    ("replica", 1),
    ("cache-scripts", 1),
    ("projections", 1),
    ("nemesis-net", 1),
    ("private-net", 1),
    ("checker", 1),
    ("transactions", 1),
    ("workload", 2),
    ("node", 2),
    ("toxiproxy", 2),
    ("runner", 3),
    ("sim", 3),
    ("model", 3),
    ("raft-node", 3),
    ("cache-server", 3),
    ("event-store", 3),
    ("terminal", 4),
    ("bench", 5),
    ("parts", 5),
    ("suite", 5),
    ("harness", 6),
    ("docs", 6),
];

/// Dependencies within a layer that are allowed.
const WITHIN_LAYER: &[(&str, &str)] = &[
    ("raft", "known-bugs"),
    ("cache", "known-bugs"),
    ("events", "known-bugs"),
    ("kv", "known-bugs"),
    ("kv", "raft"),
    ("wal", "raft"),
    ("wal", "machine"),
    ("cache", "raft"),
    ("events", "raft"),
    ("kv", "chunks"),
    ("events", "chunks"),
    ("transactions", "checker"),
];

/// Crates whose results follow from their inputs alone.
const PURE: &[&str] = &[
    "known-bugs",
    "raft",
    "cache",
    "chunks",
    "events",
    "kv",
    "machine",
    "wal",
    "projections",
    "replica",
    "history",
    "nemesis",
    "checker",
    "transactions",
    "workload",
];
/// Packages that open sockets or start threads.
const IO: &[&str] = &["tokio", "tonic", "hyper", "axum", "socket2", "nix", "libc", "mio"];

/// What the runner tests must stay a black box to it.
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

/// What Cargo knows about each crate of the workspace.
fn packages() -> Vec<Value> {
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

fn layer(name: &str) -> Option<u8> {
    LAYERS.iter().find(|(known, _)| *known == name).map(|(_, layer)| *layer)
}

/// What is wrong with these dependencies, as sentences.
fn violations(dependencies: &BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    let mut violations = Vec::new();
    for (name, needed) in dependencies {
        let Some(own) = layer(name) else {
            violations.push(format!("{name} has no layer: give it one here and in architecture.md"));
            continue;
        };
        for other in needed {
            let Some(theirs) = layer(other) else { continue };
            if theirs >= own && !WITHIN_LAYER.contains(&(name.as_str(), other.as_str())) {
                violations.push(format!("{name} (layer {own}) depends on {other} (layer {theirs})"));
            }
        }
        if PURE.contains(&name.as_str()) {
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
fn every_crate_with_a_layer_exists() {
    let existing: BTreeSet<String> = dependencies().into_keys().collect();
    for (name, _) in LAYERS {
        assert!(existing.contains(*name), "{name} is not in the workspace");
    }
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

/// The names of a crate's programs of integration tests.
fn test_programs(package: &Value) -> Vec<&str> {
    let targets = package["targets"].as_array().unwrap().iter();
    let tests = targets.filter(|target| target["kind"] == json!(["test"]));
    tests.map(|target| target["name"].as_str().unwrap()).collect()
}

/// Each program is linked separately, and Cargo runs them one after the other, so their waits do not overlap.
#[test]
fn crates_have_at_most_one_test_program() {
    let packages = packages();
    for package in &packages {
        let (name, programs) = (&package["name"], test_programs(package));
        assert!(programs.len() <= 1, "{name} has {programs:?}: make them modules of one tests/NAME/main.rs");
    }
    assert!(packages.iter().any(|package| test_programs(package) == ["docs"]), "this program is not found");
}
