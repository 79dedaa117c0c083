//! Checks that only one module reads or writes `results.json`, so that its format has a single definition.
#![expect(clippy::unwrap_used, reason = "a test that can't continue has failed")]

use std::fs;
use std::path::{Path, PathBuf};

use crate::layers::packages;

/// True if the code refers to the path of `results.json`, outside of comments and unit tests.
fn names_the_file(code: &str) -> bool {
    let product = code.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let mut lines = product.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines
        .any(|line| ["::RESULTS", "\"results.json\"", "/results.json"].iter().any(|name| line.contains(name)))
}

fn collect_users(path: &Path, users: &mut Vec<PathBuf>) {
    if path.file_stem().unwrap().to_str().unwrap().ends_with("tests") {
        return;
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            collect_users(&entry.unwrap().path(), users);
        }
    } else if path.extension() == Some("rs".as_ref()) && names_the_file(&fs::read_to_string(path).unwrap()) {
        users.push(path.to_owned());
    }
}

#[test]
fn only_one_module_opens_the_results() {
    let mut users = Vec::new();
    for package in packages() {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap());
        collect_users(&manifest.with_file_name("src"), &mut users);
    }
    assert!(matches!(&users[..], [only] if only.ends_with("report/src/results/record/file.rs")), "{users:?}");
}
