//! Checks that `tests/README.md` lists every script, and only tests that exist.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_owned()
}

fn page() -> String {
    fs::read_to_string(root().join("tests/README.md")).unwrap()
}

/// Extracts the test names from the last column of the README's scenario tables.
fn names(page: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for table in page.split("| Scenario | Rule | Test |\n").skip(1) {
        for row in table.lines().take_while(|line| line.starts_with('|')).skip(1) {
            let cells: Vec<&str> = row.trim_matches('|').split('|').collect();
            let [_, _, tests] = cells[..] else { panic!("a row has three cells: {row}") };
            let quoted = tests.split('`').skip(1).step_by(2);
            assert!(quoted.clone().next().is_some(), "a row names a test: {row}");
            names.extend(quoted.map(str::to_owned));
        }
    }
    names
}

/// Reads a module's source from its file or directory under `src` or `tests/raft`.
fn source(module: &str) -> String {
    let mut source = String::new();
    for directory in ["src", "tests/raft"].map(|directory| root().join(directory)) {
        source += &fs::read_to_string(directory.join(format!("{module}.rs"))).unwrap_or_default();
        for file in fs::read_dir(directory.join(module)).into_iter().flatten() {
            source += &fs::read_to_string(file.unwrap().path()).unwrap();
        }
    }
    source
}

/// Whether there is a script of that name, or a test `module::name`.
fn exists(name: &str) -> bool {
    match name.split_once("::") {
        Some((module, test)) => {
            source(module).contains(&format!("#[test]\nfn {test}("))
                || source(module).contains(&format!("    #[test]\n    fn {test}("))
        }
        None => root().join(format!("tests/scripts/{name}.txt")).exists(),
    }
}

#[test]
fn named_tests_exist() {
    for name in names(&page()) {
        assert!(exists(&name), "there is no {name}");
    }
}

#[test]
fn every_script_is_named() {
    let names = names(&page());
    for file in fs::read_dir(root().join("tests/scripts")).unwrap() {
        let name = file.unwrap().path().file_stem().unwrap().to_string_lossy().into_owned();
        assert!(names.contains(&name), "tests/README.md does not name {name}");
    }
}

/// A script that enables a bug must be named `*_with_BUG`, and must show the bug's effect.
#[test]
fn scripts_with_a_bug_show_its_effect() {
    let mut count = 0;
    for name in names(&page()).iter().filter(|name| !name.contains("::")) {
        let script = fs::read_to_string(root().join(format!("tests/scripts/{name}.txt"))).unwrap();
        let switched_on = script.split(" bugs=").nth(1).and_then(|rest| rest.lines().next());
        let named = name.split_once("_with_").map(|(_, bug)| bug.replace('_', "-"));
        assert_eq!(switched_on, named.as_deref(), "{name}");
        let Some(bug) = switched_on else { continue };
        // These two bugs only stall the cluster, so their scripts show no safety violation.
        let blocks = ["keep-transfer", "skip-quorum-check"].contains(&bug);
        assert!(script.contains("\nviolation of ") != blocks, "{name} shows the effect of {bug}");
        count += 1;
    }
    assert!(count > 10, "{count} scripts with a bug");
}

#[test]
fn missing_tests_are_noticed() {
    assert!(exists("commit_figure_8") && exists("index::every_script_is_named"));
    assert!(exists("log::agree_skips_whole_terms") && exists("scenarios::figure_7_followers_converge"));
    for name in ["commit_figure_9", "index::exists", "index::commit_figure_8", "nowhere::named_tests_exist"] {
        assert!(!exists(name), "{name}");
    }
}
