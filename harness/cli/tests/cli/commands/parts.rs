//! Tests splitting a range of seeds with `--part`, and combining the results with `harness merge`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::tempdir;

use super::{assert_rejected, words};

const VALID: &str = "sim --time-limit 2 --threads 1";
const INVALID: &str =
    "sim --time-limit 3 --threads 1 --nemesis partition --bug skip-read-quorum --seeds 0..8";

fn command(dir: &Path, line: &str) -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(line.split(' ')).current_dir(dir).stdin(Stdio::null());
    harness
}

/// Returns a command's `--json` output, and asserts that the exit code matches the verdict.
fn json(dir: &Path, line: &str) -> Value {
    let output = command(dir, line).arg("--json").output().unwrap();
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    let code = (0..).zip(["valid", "invalid", "unknown"]).find(|(_, verdict)| object["verdict"] == *verdict);
    assert_eq!(output.status.code().filter(|code| *code < 254), code.map(|(code, _)| code), "{object:#}");
    object
}

fn assert_same_runs(one: &Value, other: &Value) {
    for key in ["verdict", "runs", "ops", "checksum", "faults", "situations", "coverage"] {
        assert!(!one[key].is_null() && one[key] == other[key], "{key}: {one:#} {other:#}");
    }
}

#[test]
#[ignore = "night: reduces four failures"]
fn merged_parts_have_the_failures_of_one_run() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let whole = json(dir, &format!("{INVALID} --part 1/1 --out whole"));
    json(dir, &format!("{INVALID} --part 1/2 --out parts"));
    assert_eq!(json(dir, "merge parts")["verdict"], "invalid", "a failure decides over a missing part");
    json(dir, &format!("{INVALID} --part 2/2 --out parts"));
    fs::rename(dir.join("parts"), dir.join("<moved>")).unwrap();
    let merged = json(dir, "merge <moved>");
    assert_same_runs(&merged, &whole);
    let [finding, expected] =
        [&merged, &whole].map(|results| &results["failures"]["invariant: reads are current"]);
    assert!(finding["seeds"][1].is_u64() && finding["seeds"] == expected["seeds"], "{merged:#}");
    assert_eq!(finding["seeds"][0], json(dir, INVALID)["bad"]["seed"]);

    let replay = finding["smallest"]["repeat"].as_str().unwrap().split_once("harness ").unwrap().1;
    assert_eq!(json(dir, &replay.replace('\'', ""))["verdict"], "invalid");
    let saved = finding["smallest"]["folder"].as_str().unwrap();
    assert_eq!(json(dir, &format!("check {saved}"))["verdict"], "invalid");
    for (name, content) in [("report.html", "<a href=\"part-"), ("junit.xml", "failures=\"1\" errors=\"0\"")]
    {
        let text = fs::read_to_string(dir.join("<moved>").join(name)).unwrap();
        assert!(
            text.contains(content) && text.contains("&lt;moved&gt;") && !text.contains("<moved>"),
            "{text}"
        );
    }
}

/// Uses `ack-before-quorum`, which fails at the first write and is therefore quick to reduce.
#[test]
fn failure_in_one_part_decides_the_merge() {
    let dir = tempdir().unwrap();
    let part = "sim --time-limit 1 --threads 1 --bug ack-before-quorum --seeds 0..4 --part 1/2 --out parts";
    assert_eq!(json(dir.path(), part)["verdict"], "invalid");
    let merged = json(dir.path(), "merge parts");
    assert!(merged["verdict"] == "invalid" && merged["runs"] == 2, "{merged:#}");
}

#[test]
fn simulator_has_one_verdict_alone_and_in_parts() {
    // `bit-flip` only acts while a node is down. These runs are too short for that, so their verdict is
    // unknown.
    for (faults, verdict) in [("bit-flip", "unknown"), ("none", "valid")] {
        let flags = format!("--time-limit 0.1 --rate 300 --nemesis {faults}");
        let dir = tempdir().unwrap();
        let run = |more: &str| json(dir.path(), &format!("sim --seeds 0..6 {flags} {more}"));
        let alone = run("--junit junit.xml --summary summary.md");
        let one = run("--part 1/1 --out one");
        for part in 1..=3 {
            run(&format!("--part {part}/3 --out three"));
        }
        assert_eq!(alone["verdict"], verdict);
        assert_same_runs(&alone["series"], &one);
        assert_same_runs(&one, &json(dir.path(), "merge three"));
        for file in ["junit.xml", "summary.md", alone["series"]["page"].as_str().unwrap()] {
            let text = fs::read_to_string(dir.path().join(file)).unwrap();
            assert_eq!(text.contains(" had no effect in any run"), verdict == "unknown", "{text}");
        }
    }
}

#[test]
fn unreduced_simulated_failure_has_an_html_report() {
    let dir = tempdir().unwrap();
    let found = json(dir.path(), "sim --time-limit 1 --bug ack-before-quorum --seeds 0..4 --no-shrink");
    assert!(found["bad"]["shrunk"].is_null(), "{found:#}");
    let page = fs::read_to_string(dir.path().join("histories/runs/latest/report.html")).unwrap();
    assert!(page.contains("badge invalid") && page.contains("<h2>Trace</h2>"), "{page}");
    let series = fs::read_to_string(found["series"]["page"].as_str().unwrap()).unwrap();
    assert!(series.contains("<a href=\"../../sim-raft-register-none/"), "{series}");
}

#[test]
fn killed_part_continues_with_its_unfinished_seeds() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let line = format!("{VALID} --seeds 0..150 --part 1/1 --out");
    let mut first =
        command(dir, &format!("{line} .")).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    // Let the process run only in short bursts, so that it can't finish during a slow merge. It keeps its
    // lock while stopped.
    let pid = Pid::from_raw(first.id().try_into().unwrap());
    loop {
        std::thread::sleep(Duration::from_millis(20));
        kill(pid, Signal::SIGSTOP).unwrap();
        if json(dir, "merge .")["runs"].as_u64() > Some(0) {
            break;
        }
        assert_eq!(first.try_wait().unwrap(), None, "the process exited before finishing a run");
        kill(pid, Signal::SIGCONT).unwrap();
    }
    let second = json(dir, &format!("{line} ."));
    first.kill().unwrap();
    first.wait().unwrap();
    assert!(second["error"].as_str().unwrap().starts_with("another process is already running part 1/1"));
    let killed = json(dir, "merge .");
    assert_eq!(
        killed["doubts"][0],
        format!("part 1/1 has not finished: seeds {}..150 are left", killed["runs"])
    );
    let again = words(&command(dir, &format!("{line} .")).output().unwrap());
    assert!(
        again.contains(&format!("; {} run", killed["runs"])) && again.contains(" finished earlier"),
        "{again}"
    );
    assert_same_runs(&json(dir, "merge ."), &json(dir, &format!("{line} whole")));
}

#[test]
fn parts_that_do_not_fit_make_the_verdict_unknown() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let run = |flags: &str| json(dir, &format!("{VALID} --seeds 0..8 --part {flags}"));
    let doubt = |directories: &str, runs: u64, expected: &str| {
        let merged = json(dir, &format!("merge {directories}"));
        assert!(merged["verdict"] == "unknown" && merged["runs"] == runs, "{merged:#}");
        assert!(merged["doubts"][0].as_str().unwrap().starts_with(expected), "{merged:#}");
    };
    doubt(".", 0, "no parts were found in .");
    run("2/4 --out a");
    doubt("a", 2, "parts 1,3-4 of 4 have no results");
    for flags in ["3/4 --out a", "4/4 --out a", "1/4 --out b", "1/4 --out c --nodes 5"] {
        run(flags);
    }
    assert_eq!(json(dir, "merge a b")["verdict"], "valid");
    fs::write(dir.join("a/report.html"), "not ours").unwrap();
    assert_eq!(json(dir, "merge a a/report.html b")["verdict"], "valid");
    assert_eq!(fs::read(dir.join("a/report.html")).unwrap(), b"not ours");
    assert!(run("1/3 --out a")["error"].as_str().unwrap().contains("HARNESS_PARTS=4"));
    doubt("a", 6, "part 1/4 has no results");
    doubt("a b b", 8, "part 1/4 is given twice");
    doubt("c a", 6, "part 1/4 in c/part-1-of-4 belongs to a different series (with `--nodes 5");
    assert!(
        run("1/4 --out c")["error"].as_str().unwrap().ends_with("delete it, or choose a different --out")
    );
    let file = dir.join("b/part-1-of-4/part.json");
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text.replace("\"version\":\"", "\"version\":\"9")).unwrap();
    doubt("a b", 6, "part 1/4 in b/part-1-of-4 belongs to a different version (9");
    fs::write(&file, &text[..100]).unwrap();
    doubt("a b", 6, "b/part-1-of-4/part.json cannot be read");
}

#[test]
fn wrong_part_is_rejected() {
    assert_rejected(&["sim", "--seeds", "0..9", "--part", "0/4"], &["--part 0/4", "must be between 1 and"]);
    assert_rejected(&["run", "--seeds", "0..9", "--part", "3"], &["such as 3/64"]);
    assert_rejected(&["run", "--part", "1/4"], &["--seeds"]);
    assert_rejected(&["merge", "no-such-folder"], &["no-such-folder"]);
}
