//! Checks that Cargo is configured to build every test binary that has tests, and no empty ones.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::layers::packages;

fn test_targets(package: &Value) -> impl Iterator<Item = &Value> {
    package["targets"].as_array().unwrap().iter().filter(|target| target["kind"] == json!(["test"]))
}

fn root_file(target: &Value) -> PathBuf {
    fs::canonicalize(target["src_path"].as_str().unwrap()).unwrap()
}

/// The names of a crate's integration test binaries. A target that builds another crate's unit tests doesn't
/// count.
fn test_programs(package: &Value) -> Vec<&str> {
    let tests = test_targets(package).filter(|target| !root_file(target).ends_with("src/lib.rs"));
    tests.map(|target| target["name"].as_str().unwrap()).collect()
}

/// Extra test binaries slow down CI, because each is linked separately and Cargo runs them sequentially.
#[test]
fn crates_have_at_most_one_test_program() {
    let packages = packages();
    for package in &packages {
        let (name, programs) = (&package["name"], test_programs(package));
        assert!(programs.len() <= 1, "{name} has {programs:?}: make them modules of one tests/NAME/main.rs");
    }
    assert!(packages.iter().any(|package| test_programs(package) == ["docs"]), "this program is not found");
}

/// Returns the concatenated contents of all Rust files under a directory.
fn sources(directory: &Path) -> String {
    let mut text = String::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            text += &sources(&path);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            text += &fs::read_to_string(path).unwrap();
        }
    }
    text
}

fn has_unit_tests(source: &str) -> bool {
    source
        .lines()
        .map(str::trim_start)
        .any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

/// Whether a documentation comment has a block of code that rustdoc would compile.
fn has_doctests(source: &str) -> bool {
    let lines = source.lines().map(str::trim_start);
    let comments = lines.filter_map(|line| line.strip_prefix("///").or_else(|| line.strip_prefix("//!")));
    let fences = comments.filter_map(|comment| comment.trim_start().strip_prefix("```"));
    // Look only at opening fences, which are every second fence.
    let mut attributes = fences.step_by(2).flat_map(|attributes| attributes.split(','));
    attributes.any(|attribute| ["", "rust", "no_run", "should_panic", "compile_fail"].contains(&attribute))
}

#[test]
fn libraries_are_tested_exactly_if_they_have_tests() {
    let mut wrong = Vec::new();
    let packages = packages();
    let tested_elsewhere: Vec<PathBuf> = packages.iter().flat_map(test_targets).map(root_file).collect();
    for package in packages {
        let mut targets = package["targets"].as_array().unwrap().iter();
        let Some(library) = targets.find(|target| target["kind"] == json!(["lib"])) else { continue };
        let source = sources(Path::new(library["src_path"].as_str().unwrap()).parent().unwrap());
        let needs_tests = has_unit_tests(&source) && !tested_elsewhere.contains(&root_file(library));
        for (key, is_needed) in [("test", needs_tests), ("doctest", has_doctests(&source))] {
            if library[key] != is_needed {
                wrong.push(format!("{}: set `{key} = {is_needed}` under [lib]", package["manifest_path"]));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn only_blocks_of_rust_are_doctests() {
    assert!(has_doctests("//! ```text\n//! a\n//! ```\n    /// ```\n    /// f();\n    /// ```"));
    assert!(has_doctests("/// ```rust,no_run\n/// f();\n/// ```"));
    assert!(!has_doctests("//! ```text\n//! a\n//! ```\n/// ```toml\n/// ```"));
}
