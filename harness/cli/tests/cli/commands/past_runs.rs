//! `harness runs`, `harness open` and `harness clean`, on output directories that the tests write themselves.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::json_keys::assert_keys;
use super::{BAD, words};

const VALID: &str = "raft-register-none/20260101T100000-1";
const INVALID: &str = "raft-set-kill/20260102T100000-2";
const INTERRUPTED: &str = "raft-set-kill/20260103T100000-3";
const SEARCH: &str = "searches/20260104T100000";

/// A temporary working directory whose `histories/runs` has a valid run, an invalid run, an interrupted run
/// and a search.
struct Project(TempDir);

impl Project {
    fn new() -> Project {
        let project = Project(TempDir::new().unwrap());
        project.add_run(VALID, Some(json!({ "verdict": "valid" })));
        let findings =
            json!([{ "name": "lost write <script>\u{1b}[2J", "kind": "history", "sentence": "why" }]);
        project
            .add_run(INVALID, Some(json!({ "verdict": "invalid", "reason": "why", "findings": findings })));
        project.add_run(INTERRUPTED, None);
        let summary = format!("{SEARCH}/series/20260104T100500-0-9");
        let results = json!({ "verdict": "valid", "runs": 9, "search": {}, "failures": {} });
        project.write(&format!("{summary}/report.html"), "");
        project.write(&format!("{summary}/results.json"), &results.to_string());
        project.write(
            &format!("{SEARCH}/seed-1/without-known-faults/raft-set-kill/20260104T100100-1/run.json"),
            "",
        );
        symlink(VALID, project.path("latest")).unwrap();
        symlink(SEARCH, project.path("latest-search")).unwrap();
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("histories/runs").join(name)
    }

    fn write(&self, name: &str, content: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn add_run(&self, name: &str, results: Option<Value>) {
        for file in
            ["nodes/n1/data/any name", "nodes/n1/stderr", "setup", "one-shot/migrate/stdout", "history.jsonl"]
        {
            self.write(&format!("{name}/{file}"), "");
        }
        self.write(&format!("{name}/run.json"), "{}");
        if let Some(results) = results {
            self.write(&format!("{name}/report.html"), "");
            self.write(&format!("{name}/results.json"), &results.to_string());
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
        command.args(arguments).current_dir(self.0.path()).stdin(Stdio::null());
        command.env_remove("BROWSER").env_remove("DISPLAY").env_remove("WAYLAND_DISPLAY");
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().unwrap()
    }

    /// Runs a command that must succeed, and returns its stdout. Sizes depend on the filesystem, so they are
    /// replaced with `SIZE`.
    fn transcript(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let mut parts: Vec<String> = words(&output).split(" kB").map(str::to_owned).collect();
        let last = parts.pop().unwrap();
        let without_size = |part: &String| {
            let start = part.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
            let gap = if start.ends_with(' ') { " " } else { "" };
            format!("{}{gap}SIZE", start.trim_end())
        };
        parts.iter().map(without_size).chain([last]).collect()
    }

    fn names(&self) -> Vec<String> {
        let listing: Value = serde_json::from_slice(&self.run(&["runs", "--json"]).stdout).unwrap();
        listing["runs"]
            .as_array()
            .unwrap()
            .iter()
            .map(|run| run["name"].as_str().unwrap().to_owned())
            .collect()
    }
}

#[test]
fn damaged_run_is_marked_but_only_stops_commands_that_need_it() {
    let project = Project::new();
    project.write(&format!("{INVALID}/results.json"), r#"{"verdict": "valid", "findings": 3}"#);
    let output = |arguments: &[&str]| {
        let output = project.command(arguments).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };

    for command in ["runs", "clean"] {
        let (code, text) = output(&[command]);
        let is_marked = text.lines().any(|line| line.contains(INVALID) && line.contains("damaged"));
        assert!(code == 0 && is_marked && text.contains(VALID), "{command}: {text}");
    }
    for command in ["show", "check", "reduce", "recheck"] {
        let (code, text) = output(&[command, project.path(INVALID).to_str().unwrap()]);
        assert!(code == 254 && text.contains("results can't be read"), "{command}: {text}");
    }
}

#[test]
fn runs_are_listed_oldest_first_with_their_verdicts() {
    let project = Project::new();
    project.add_run(
        "etcd-register-kill/20250101T100000-7",
        Some(json!({ "verdict": "unknown", "reason": "an old release" })),
    );
    project.write("notes/first/results.json", r#"{"score": 3}"#);
    symlink(project.path("raft-set-kill"), project.path("shortcut")).unwrap();
    let expected = "\
STARTED (UTC)     VERDICT        SIZE  RUN
2025-01-01 10:00  unknown SIZE  etcd-register-kill/20250101T100000-7
    an old release
2026-01-01 10:00  valid SIZE  raft-register-none/20260101T100000-1
2026-01-02 10:00  invalid SIZE  raft-set-kill/20260102T100000-2
    lost write <script>\\u001b[2J
2026-01-03 10:00  interrupted SIZE  raft-set-kill/20260103T100000-3
2026-01-04 10:00  valid SIZE  searches/20260104T100000
    9 runs

5 runs (SIZE) in histories/runs. To see a report: harness open RUN
";
    assert_eq!(project.transcript(&["runs"]), expected);
}

#[test]
fn json_keys_of_runs_and_clean_stay() {
    let project = Project::new();
    let printed =
        |arguments: &[&str]| -> Value { serde_json::from_slice(&project.run(arguments).stdout).unwrap() };
    let listing = printed(&["runs", "--json"]);
    let cleaned = printed(&["clean", "--dry-run", "--json"]);
    assert_keys(&cleaned, "dry_run skipped failures_kept");
    for run in [&listing["runs"][0], &cleaned["deleted"][0]] {
        assert_keys(run, "name path kind started verdict summary report bytes");
    }
}

#[test]
fn clean_keeps_failures_and_updates_the_links() {
    let project = Project::new();
    let expected = "\
would delete raft-register-none/20260101T100000-1 (valid, SIZE)
would delete searches/20260104T100000 (valid, SIZE)
Would delete 2 runs (SIZE).
Kept 2 runs without a valid verdict; --all deletes such runs too.
";
    assert_eq!(project.transcript(&["clean", "--dry-run"]), expected);
    assert_eq!(
        project.transcript(&["clean", "--all", "--older-than", "36500d"]),
        "There is nothing to delete.\n"
    );
    assert_eq!(project.names().len(), 4);

    project.transcript(&["open"]);
    project.transcript(&["clean"]);
    assert_eq!(project.names(), [INVALID, INTERRUPTED]);
    assert_eq!(fs::read_link(project.path("latest")).unwrap(), Path::new(INTERRUPTED));
    assert!(!project.path("latest-search").is_symlink() && !project.path("searches").exists());
    assert!(!fs::read_to_string(project.path("index.html")).unwrap().contains("raft-register-none"));

    project.transcript(&["clean", "--all", "--older-than", "1h"]);
    assert!(project.names().is_empty());
}

#[test]
fn clean_deletes_nothing_that_is_in_use_or_belongs_to_the_user() {
    let project = Project::new();
    let valid = || Some(json!({ "verdict": "valid" }));
    let name = |seed: u32| format!("raft-register-none/20260105T10000{seed}-{seed}");
    (1..=5).for_each(|seed| project.add_run(&name(seed), valid()));
    project.write(&format!("{}/notes.txt", name(1)), "mine");
    project.write(&format!("{}/cleanup.json", name(2)), "{}");
    let lock = File::open(project.path(&name(3))).unwrap();
    lock.lock().unwrap();
    // File times are coarse, so the user's file is written until it is newer than the run.
    let changed = |file: &str| {
        fs::metadata(project.path(&format!("{}/{file}", name(4)))).and_then(|file| file.modified()).ok()
    };
    while changed("nodes/n1/core") <= changed("results.json") {
        project.write(&format!("{}/nodes/n1/core", name(4)), "mine");
    }
    project.write(&format!("{}/reduced/case.json", name(4)), "{}");
    fs::rename(project.path(&name(5)), project.path(&format!("{}-keep", name(5)))).unwrap();
    // Simulate an active run of an earlier release, which has its history file open but holds no lock.
    let _history = File::create(project.path(&format!("{INTERRUPTED}/history.jsonl"))).unwrap();
    project.write("part-1-of-2/part.json", "{}");

    // `clean` must not follow symbolic links into another project.
    let elsewhere = Project::new();
    symlink(elsewhere.path("raft-set-kill"), project.path("linked-group")).unwrap();
    symlink(elsewhere.path(VALID), project.path("raft-set-kill/20260106T100000-6")).unwrap();
    symlink(elsewhere.path(""), project.path(&format!("{VALID}/nodes/n1/data/link"))).unwrap();
    project.write(&format!("{VALID}/results.json"), r#"{"verdict": "valid"}"#);

    let expected = "\
deleted raft-register-none/20260101T100000-1 (valid, SIZE)
deleted raft-set-kill/20260102T100000-2 (invalid, SIZE)
deleted searches/20260104T100000 (valid, SIZE)
kept raft-set-kill/20260103T100000-3: it is still running
kept raft-register-none/20260105T100001-1: it contains notes.txt, which the harness didn't create
kept raft-register-none/20260105T100002-2: it has pending cleanup; run `harness heal histories/runs/raft-register-none/20260105T100002-2/` first
kept raft-register-none/20260105T100003-3: it is still running
kept raft-register-none/20260105T100004-4: it contains nodes/n1/core, which the harness didn't create
kept raft-register-none/20260105T100005-5-keep: it was renamed
kept part-1-of-2: it is a part, which can be resumed or merged
Deleted 3 runs (SIZE).
";
    assert_eq!(project.transcript(&["clean", "--all"]), expected);
    assert_eq!(project.names().len(), 7);
    assert_eq!(elsewhere.names().len(), 4);
}

#[test]
fn open_prints_the_page_and_passes_it_to_the_browser() {
    let project = Project::new();
    let root = project.path("").canonicalize().unwrap();
    let opened = |run: &str| PathBuf::from(project.transcript(&["open", run]).trim_end());
    assert_eq!(opened("latest"), root.join(VALID).join("report.html"));
    assert_eq!(opened(INVALID), root.join(INVALID).join("report.html"));
    assert!(opened("latest-search").ends_with("series/20260104T100500-0-9/report.html"));
    assert_eq!(project.run(&["open", INTERRUPTED]).status.code(), Some(254));

    let output =
        project.command(&["open"]).env("BROWSER", "no-such-browser:cp %s copy.html").output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty());
    let index = fs::read_to_string(project.0.path().join("copy.html")).unwrap();
    assert!(index.contains("4 runs: 1 invalid, 1 interrupted, 2 valid"), "{index}");
    assert!(index.contains("lost write &lt;script&gt;") && !index.contains('\u{1b}'), "{index}");

    project.write("index.html", "my own page");
    assert_eq!(project.run(&["open"]).status.code(), Some(254));
    assert_eq!(fs::read_to_string(project.path("index.html")).unwrap(), "my own page");
}

#[test]
fn latest_names_a_run_unless_a_file_has_that_name() {
    let project = Project::new();
    fs::copy(BAD, project.path(&format!("{VALID}/history.jsonl"))).unwrap();
    assert_eq!(project.run(&["check", "latest"]).status.code(), Some(1));
    assert_eq!(project.run(&["check", "latest/history.jsonl"]).status.code(), Some(1));
    assert!(project.run(&["heal", "latest"]).status.success());
    fs::copy(super::GOOD, project.0.path().join("latest")).unwrap();
    assert_eq!(project.run(&["check", "latest"]).status.code(), Some(0));
}

#[test]
fn only_a_new_output_directory_gets_a_gitignore() {
    let project = Project::new();
    for out in ["histories/runs", "new/out"] {
        project.run(&["sim", "--seeds", "0..2", "--time-limit", "2", "--out", out]);
    }
    assert!(!project.path(".gitignore").exists());
    assert_eq!(
        fs::read_to_string(project.0.path().join("new/out/.gitignore")).unwrap().lines().last(),
        Some("*")
    );
    let listing = project.transcript(&["runs", "--out", "new/out"]);
    assert!(listing.contains("series/") && listing.contains("    2 runs"), "{listing}");
}
