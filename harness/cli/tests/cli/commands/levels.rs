//! Tests the table in `docs/learning/bugs-raft.md`, which shows the testing methods that detect each planted
//! Raft bug. The table must match its data files and list every bug, and nearly every bug must be detected.
#![cfg(feature = "bugs")]

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Output;

use raft::Bug;
use serde_json::Value;

use super::harness;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

fn page() -> String {
    fs::read_to_string(root().join("docs/learning/bugs-raft.md")).unwrap()
}

/// Loads the stored results of a testing method, such as `simulator`. Returns `None` if its file is missing.
fn results_of(name: &str) -> Option<Value> {
    let text = fs::read_to_string(root().join(format!("docs/learning/bugs-raft/{name}.json"))).ok()?;
    Some(serde_json::from_str(&text).unwrap())
}

fn names(rows: &Value) -> BTreeSet<String> {
    rows.as_array().unwrap().iter().map(|row| row["bug"].as_str().unwrap().to_owned()).collect()
}

/// Returns the cells of this bug's row in the page's Markdown table.
fn cells(page: &str, bug: Bug) -> Vec<String> {
    let row = page.lines().find(|line| line.contains(&format!("| `{bug}` |")));
    let row = row.unwrap_or_else(|| panic!("{bug} is not in the table"));
    row.trim_matches('|').split(" | ").map(|cell| cell.trim().to_owned()).collect()
}

/// Copies `bugs-raft.md` and its data files to a temporary directory that links to `systems/`. Returns the
/// directory and the path of the copied page.
fn copy() -> (tempfile::TempDir, PathBuf) {
    let copy = tempfile::tempdir().unwrap();
    fs::create_dir_all(copy.path().join("docs/learning/bugs-raft")).unwrap();
    symlink(root().join("systems"), copy.path().join("systems")).unwrap();
    for file in fs::read_dir(root().join("docs/learning/bugs-raft")).unwrap() {
        let path = file.unwrap().path();
        fs::copy(&path, copy.path().join("docs/learning/bugs-raft").join(path.file_name().unwrap())).unwrap();
    }
    let table = copy.path().join("docs/learning/bugs-raft.md");
    fs::copy(root().join("docs/learning/bugs-raft.md"), &table).unwrap();
    (copy, table)
}

fn suite(arguments: &[&str]) -> Output {
    harness(&[&["suite", "bugs-raft"], arguments].concat())
}

#[test]
fn table_has_every_bug_and_nearly_all_are_detected() {
    let page = page();
    let found = |cell: &String| cell.contains(" s, ") || cell.contains(".txt)");
    let undetected: Vec<Bug> =
        Bug::ALL.into_iter().filter(|bug| !cells(&page, *bug)[3..].iter().any(found)).collect();
    println!("not detected: {undetected:?}");
    assert!(
        undetected.len() * 20 <= Bug::ALL.len(),
        "more than one in twenty is not detected: {undetected:?}"
    );
}

#[test]
fn every_method_has_a_result_for_every_bug() {
    let all: BTreeSet<String> = Bug::ALL.into_iter().map(|bug| bug.name().to_owned()).collect();
    for name in ["model-checker", "simulator", "black-box", "processes"] {
        let results = results_of(name).unwrap();
        let tested = names(&results["bugs"]);
        let beyond = names(&results["undetectable"]);
        let unknown: Vec<&String> = tested.union(&beyond).filter(|bug| !all.contains(*bug)).collect();
        assert!(unknown.is_empty(), "{name}: {unknown:?}");
        let both: Vec<&String> = tested.intersection(&beyond).collect();
        assert!(both.is_empty(), "{name} searched for bugs that it cannot show: {both:?}");
    }
    let model = results_of("model-checker").unwrap();
    assert_eq!(names(&model["bugs"]), model::within().iter().map(|bug| bug.name().to_owned()).collect());
}

/// True if the row is for one of the well-known bugs that any Raft simulator should detect.
fn is_well_known(row: &Value) -> bool {
    let number = row["number"].as_str().and_then(|number| number.strip_prefix('R')?.parse().ok());
    number.is_some_and(|number: u32| number <= 18 || (29..=36).contains(&number))
}

#[test]
fn simulator_detects_and_reduces_well_known_bugs_quickly() {
    let results = results_of("simulator").unwrap();
    let rows = results["bugs"].as_array().unwrap();
    let famous: Vec<&Value> = rows.iter().filter(|row| is_well_known(row)).collect();
    assert!(famous.len() >= 22, "too few of the well-known bugs were searched for: {}", famous.len());
    let found: Vec<&&Value> = famous.iter().filter(|row| !row["found"].is_null()).collect();
    assert!(found.len() * 10 >= famous.len() * 9, "{} of {}", found.len(), famous.len());
    let mut seconds: Vec<f64> = found.iter().map(|row| row["seconds"].as_f64().unwrap()).collect();
    seconds.sort_by(f64::total_cmp);
    assert!(seconds[seconds.len() / 2] < 5.0, "{seconds:?}");

    let small: Vec<&Value> =
        rows.iter().filter(|row| !row["found"].is_null()).map(|row| &row["shrunk"]).collect();
    assert!(small.iter().all(|small| small["repeats"] == true), "{small:?}");
    let size = |small: &Value, what: &str| small[what].as_u64().unwrap();
    let followed =
        small.iter().filter(|small| size(small, "ops") <= 12 && size(small, "faults") <= 3).count();
    assert!(followed * 100 >= small.len() * 85, "{followed} of {} fit on a page", small.len());
}

/// The *control* is the same search with no bug enabled. It must find nothing for much longer than any
/// detection took, to show that the detections aren't false alarms.
#[test]
fn control_lasted_twenty_times_the_longest_detection() {
    let results = results_of("simulator").unwrap();
    let lasted = |row: &Value| row["virtual_seconds"].as_f64().unwrap();
    let found = results["bugs"].as_array().unwrap().iter().filter(|row| !row["found"].is_null());
    let longest = found.map(lasted).fold(0.0, f64::max);
    let control = &results["control"];
    assert_eq!(control["found"], Value::Null);
    assert!(lasted(control) >= 20.0 * longest, "{} s beside {longest} s", lasted(control));
}

/// Bugs that rarely have an effect that clients can observe: the black-box simulator doesn't find them in
/// 2,000 seconds.
const RARE: [Bug; 9] = [
    Bug::ForgetVote,
    Bug::ForgetTerm,
    Bug::CompareIndexFirst,
    Bug::CommitOldTerm,
    Bug::ReuseReadRound,
    Bug::CountOldAnswers,
    Bug::CountUnsynced,
    Bug::WrongSnapshotTerm,
    Bug::ChangeBeforeOwnCommit,
];

#[test]
fn real_runs_detect_most_bugs_that_are_not_rare() {
    let real = results_of("processes").unwrap();
    let outside = results_of("black-box").unwrap();
    let tested = real["bugs"].as_array().unwrap();
    let (rare, common): (Vec<&Value>, Vec<&Value>) =
        tested.iter().partition(|row| RARE.iter().any(|bug| row["bug"] == bug.name()));
    for row in rare {
        let seen =
            outside["bugs"].as_array().unwrap().iter().find(|other| other["bug"] == row["bug"]).unwrap();
        let lasted = seen["virtual_seconds"].as_f64().unwrap();
        assert!(lasted > 2_000.0, "{}: seen after {lasted} s", row["bug"]);
    }
    let missed: Vec<&Value> =
        common.iter().filter(|row| row["found"].is_null()).map(|row| &row["bug"]).collect();
    assert!(missed.len() * 100 <= common.len() * 15, "of {}, processes do not show {missed:?}", common.len());
}

#[test]
fn table_links_every_script_of_a_bug() {
    let page = page();
    for script in fs::read_dir(root().join("systems/raft/tests/scripts")).unwrap() {
        let path = script.unwrap().path();
        let text = fs::read_to_string(&path).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        let cluster = text.lines().find(|line| line.starts_with("cluster ")).unwrap();
        for bug in Bug::ALL {
            let makes = cluster
                .split_whitespace()
                .filter_map(|word| word.strip_prefix("bugs="))
                .any(|bugs| bugs.split(',').any(|made| made == bug.name()));
            let linked = cells(&page, bug)[3].contains(&format!("/{name})"));
            assert_eq!(makes, linked, "{name} and {bug}");
        }
    }
}

#[test]
fn table_agrees_with_its_data_files() {
    let (_copy, table) = copy();
    let text = fs::read_to_string(&table).unwrap();
    let spoiled = text.replace("| `vote-twice` |", "| `vote-thrice` |");
    assert_ne!(spoiled, text);
    fs::write(&table, spoiled).unwrap();
    let output = suite(&["--table", table.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(fs::read_to_string(&table).unwrap(), text, "the table is out of date");
}

#[test]
fn single_bug_can_be_updated_in_the_table() {
    let (_copy, table) = copy();
    let kept = table.with_extension("").join("model-checker.json");
    let before: Value = serde_json::from_str(&fs::read_to_string(&kept).unwrap()).unwrap();
    let mut other = before.clone();
    for row in other["bugs"].as_array_mut().unwrap() {
        row["found"] = Value::Null;
    }
    fs::write(&kept, other.to_string()).unwrap();
    let search = ["--only", "count-half", "--method", "model-checker", "--control", "0"];
    let asked = [&["--table", table.to_str().unwrap()][..], &search].concat();
    let output = suite(&asked);
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(0), "{text}");
    let after: Value = serde_json::from_str(&fs::read_to_string(&kept).unwrap()).unwrap();
    for (old, new) in before["bugs"].as_array().unwrap().iter().zip(after["bugs"].as_array().unwrap()) {
        let tested = old["bug"] == "count-half";
        assert_eq!(new["found"].is_null(), !tested, "{}", old["bug"]);
        assert!(!tested || new["found"] == old["found"]);
    }
}

#[test]
fn invalid_page_or_method_is_rejected() {
    let empty = tempfile::NamedTempFile::new().unwrap();
    for (wrong, said) in [
        (vec!["--table", "/nowhere/page.md"], "--table /nowhere/page.md"),
        (vec!["--table", empty.path().to_str().unwrap()], "no markers for the table"),
        (vec!["--method", "model-checker", "--only", "skip-sync"], "is in the crate wal"),
        (vec!["--method", "model-checker,simulator", "--json"], "a single --method"),
    ] {
        let output = suite(&wrong);
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(254), "{wrong:?}: {text}");
        assert!(text.contains(said), "{wrong:?}: {text}");
    }
}
