//! From a finding to a verified fix: the bug report of a search, `recheck`, and `search --known`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::machine::PYTHON_PATH;
use super::{EXAMPLES, Run, folder, has_namespaces};
use crate::commands::json_keys::assert_keys;

const SYSTEM: &str = r#"
protocol = "command"
nodes = 1
templates = ["server.conf"]
start = ["python3", "-S", "server.py", "{port}", "{data}/values.json", "--host", "{host}"]
prepare = ["grep", "-qx", "password swordfish7", "{config}/server.conf"]
client = ["python3", "-S", "client.py", "{host}", "{port}"]
defaults = { concurrency = 2, rate = 20 }
"#;

const SEARCH: &str = "search --system system.toml --virtual-time --set save-every=60 --nemesis kill --interval 1,1 \
                      --time-limit 4 --seeds 0..2 --reduce-for 1s";

/// Returns a project whose server loses writes in a kill, and whose `known/lost` is the bug report for that.
fn project() -> Option<TempDir> {
    if super::virtual_time::is_skipped() || !has_namespaces() {
        return None;
    }
    let example = |name| fs::read_to_string(format!("{EXAMPLES}/own-system/{name}")).unwrap();
    let project = folder(&[
        ("system.toml", SYSTEM),
        ("server.conf", "password swordfish7\n"),
        ("server.py", &example("server.py")),
        ("client.py", &example("client.py")),
    ]);
    Run::of(&mut harness(project.path(), SEARCH)).assert_verdict("invalid");
    fs::create_dir(project.path().join("known")).unwrap();
    let report = project.path().join("histories/runs/latest-search/finding-1");
    fs::rename(report, project.path().join("known/lost")).unwrap();
    Some(project)
}

fn harness(directory: &Path, words: &str) -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(words.split_whitespace()).arg("--json");
    harness.current_dir(directory).env("PATH", &*PYTHON_PATH).stdin(Stdio::null());
    harness
}

#[test]
#[ignore = "night: takes long"]
fn only_the_real_fix_is_called_fixed() {
    let Some(project) = project() else { return };
    let status = |flags: &str| {
        let recheck = Run::of(&mut harness(project.path(), &format!("recheck known {flags}")));
        (recheck.code.unwrap(), recheck.report["findings"][0]["status"].as_str().unwrap().to_owned())
    };
    assert_eq!(status("--set save-every=30"), (1, "still-fails".to_owned()));
    assert_eq!(status("--set save-every=0"), (0, "fixed".to_owned()));

    let replay =
        Run::of(&mut harness(project.path(), "run --virtual-time --replay known/lost --set save-every=0"));
    assert_eq!(replay.report["virtual_time"]["is_recorded_run"], false, "{replay}");
    assert!(replay.report["recheck"].as_str().unwrap().ends_with("recheck known/lost"), "{replay}");

    // The recheck tests the project's files, so it sees this change.
    let rejecting =
        "import sys\nfor _ in sys.stdin: print('{\"type\":\"fail\",\"error\":\"no\"}', flush=True)";
    fs::write(project.path().join("client.py"), rejecting).unwrap();
    assert_ne!(status("--set save-every=0").0, 0);
}

#[test]
#[ignore = "night: takes long"]
fn bug_report_reproduces_the_bug_without_the_project_and_its_password() {
    let Some(project) = project() else { return };
    let reader = tempfile::tempdir().unwrap();
    let report = reader.path().join("report");
    fs::rename(project.path().join("known/lost"), &report).unwrap();
    drop(project);
    for file in fs::read_dir(&report).unwrap().map(|entry| entry.unwrap().path()) {
        assert!(!fs::read_to_string(&file).unwrap().contains("swordfish7"), "{}", file.display());
    }

    let readme = fs::read_to_string(report.join("README.md")).unwrap();
    let command = readme.lines().find_map(|line| line.strip_prefix("    harness recheck")).unwrap();
    let mut recheck = harness(&report, &format!("recheck {command}"));
    let without_secret = Run::of(&mut recheck);
    assert!(
        without_secret.stderr.contains("set the environment variable SECRET_PASSWORD"),
        "{without_secret}"
    );
    Run::of(recheck.env("SECRET_PASSWORD", "another")).assert_verdict("invalid");
}

#[test]
#[ignore = "night: takes long"]
fn known_finding_is_not_reduced_and_hides_none_with_other_faults() {
    let Some(project) = project() else { return };
    let search = || Run::of(&mut harness(project.path(), &format!("{SEARCH} --known known")));
    let known = search();
    known.assert_verdict("valid");
    assert_eq!(known.report["known"][0]["runs"], 2, "{known}");
    assert_keys(&known.report, "known.name known.path");
    assert!(!project.path().join("histories/runs/latest-search/finding-1").exists());

    let file = project.path().join("known/lost/finding.json");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("\"kill\"", "\"partition\"")).unwrap();
    search().assert_verdict("invalid");
}
