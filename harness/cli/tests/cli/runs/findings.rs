//! Tests that a search reports each bug of a server as a separate finding, which can be ignored, reduced and
//! repeated independently.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use super::machine::PYTHON_PATH;
use super::{Run, has_namespaces, record, run, test_dir};

const SYSTEM: &str = r#"
protocol = "http"
nodes = 1
start = ["python3", "-S", "five_bugs.py", "{host}", "{port}", "{data}", "{bug-at}"]
defaults = { concurrency = 1, rate = 5 }
timeouts = { start = "5s" }
options.bug-at = { default = "none", about = "the bug to enable" }
vary = [{ bug-at = ["rules", "compact", "allocate", "restart"] }]
op.add = { request = "POST /", arguments.id = "unique" }

[[invariant]]
name = "stock is never negative"
command = ["python3", "-S", "five_bugs.py", "rule", "{history}"]

[[invariant]]
name = "paid, or: \"open\""
command = ["python3", "-S", "five_bugs.py", "rule", "{history}"]
"#;

const FLAGS: &str = "--system system.toml --virtual-time --nemesis kill --interval 1,1 --time-limit 4";

const NAMES: [&str; 5] = [
    "crash: SIGSEGV in allocate, do_POST (five_bugs.py:21)",
    "crash: SIGSEGV in compact, do_POST (five_bugs.py:17)",
    "failed restart: exit 1: the index is unreadable",
    "invariant: paid, or: \"open\"",
    "invariant: stock is never negative",
];

fn system() -> Option<TempDir> {
    let is_skipped = super::virtual_time::is_skipped() || !has_namespaces();
    (!is_skipped)
        .then(|| test_dir(&[("system.toml", SYSTEM), ("five_bugs.py", include_str!("five_bugs.py"))]))
}

fn harness(dir: &TempDir) -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.current_dir(dir).env("PATH", &*PYTHON_PATH).stdin(Stdio::null());
    harness
}

/// Returns the findings of a search by their names.
fn search(dir: &TempDir, more: &[&str]) -> BTreeMap<String, Value> {
    let words = format!("search --json --out . --seeds 0..16 {FLAGS}");
    let search = Run::from_command(harness(dir).args(words.split(' ')).args(more));
    search.assert_verdict("invalid");
    let findings = search.report["findings"].as_array().unwrap().iter();
    findings.map(|finding| (finding["name"].as_str().unwrap().to_owned(), finding.clone())).collect()
}

fn names(run: &Run) -> Vec<&str> {
    run.report["findings"]
        .as_array()
        .unwrap()
        .iter()
        .map(|finding| finding["name"].as_str().unwrap())
        .collect()
}

#[test]
fn failed_restart_makes_a_run_invalid_only_on_request() {
    let Some(dir) = system() else { return };
    let plain = run(&dir, &format!("{FLAGS} --set bug-at=restart --seed 1"));
    plain.assert_verdict("unknown");
    assert_eq!(names(&plain), [NAMES[2]], "{plain}");
    assert_eq!(plain.report["findings"][0]["kind"], "restart");
    assert_eq!(record(&dir, "case.json")["chosen"]["set"][0], "bug-at=restart");

    run(&dir, "--virtual-time --replay latest --fail-on-crash").assert_verdict("invalid");
}

#[test]
#[cfg(target_arch = "x86_64")]
fn check_names_the_call_that_virtual_time_lacks() {
    let Some(dir) = system() else { return };
    let server = "import ctypes; raise SystemExit(ctypes.CDLL(None).syscall(206, 0, 0))";
    std::fs::write(dir.path().join("five_bugs.py"), server).unwrap();
    let words = "run --system system.toml --virtual-time --check --out .";
    let output = harness(&dir).args(words.split(' ')).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("cannot be tested") && printed.contains("io_setup"), "{output:?}");
}

#[test]
#[ignore = "night: takes long"]
fn five_bugs_are_five_findings_and_each_reduced_case_shows_its_own() {
    let Some(dir) = system() else { return };
    let findings = search(&dir, &["--reduce-for", "60m"]);
    assert_eq!(findings.keys().collect::<Vec<_>>(), NAMES);

    let elsewhere = test_dir(&[]);
    for (name, finding) in &findings {
        let words = shlex::split(finding["repeat"].as_str().unwrap()).unwrap();
        let repeat = Run::from_command(
            harness(&elsewhere).args(words.iter().skip_while(|word| *word != "run")).arg("--json"),
        );
        repeat.assert_verdict("invalid");
        assert!(names(&repeat).contains(&name.as_str()), "{name}: {repeat}");
    }
}

#[test]
#[ignore = "night: takes long"]
fn ignoring_one_finding_leaves_the_other_four() {
    let Some(dir) = system() else { return };
    for ignored in NAMES {
        let findings = search(&dir, &["--no-shrink", "--ignore", ignored]);
        let expected: Vec<&str> = NAMES.into_iter().filter(|name| *name != ignored).collect();
        assert_eq!(findings.keys().collect::<Vec<_>>(), expected);
    }
}
