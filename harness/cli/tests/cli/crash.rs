//! Tests `harness crash` on small programs, `SQLite` and Redis.

mod explaining;
mod recheck;
mod rules;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::runs::machine::{PYTHON_PATH, has_fuse, is_installed};

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples/power-failure");

/// A shell script that writes a file without syncing it, and then acknowledges the write by printing `saved`.
const WRITE: &str = "echo new > {data}/file; echo saved";
/// A `--check` command that fails if the program acknowledged its write, but the file is missing or
/// incomplete.
const FILE_SURVIVES: &str = "! test -s {output} || grep -qs new {data}/file || exit 1";
/// Succeeds if the file exists but is empty. That holds in some crash states of [`WRITE`], but not before or
/// after it runs.
const IS_EMPTY: &str = "test -e {data}/file && ! test -s {data}/file";

fn harness_command() -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.env("PATH", &*PYTHON_PATH);
    harness
}

/// A working directory, with a `tmp` subdirectory for the harness's temporary files.
struct Workspace(TempDir);

impl Workspace {
    fn new() -> Workspace {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("tmp")).unwrap();
        std::os::unix::fs::symlink(EXAMPLES, dir.path().join("examples")).unwrap();
        Workspace(dir)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Starts `harness crash` on a shell script.
    fn start(&self, flags: &[&str], check: &str, script: &str) -> Child {
        let mut harness = harness_command();
        harness
            .args(["crash", "--out", "runs", "--check", check])
            .args(flags)
            .args(["--", "sh", "-c", script]);
        harness.current_dir(self.0.path()).env("TMPDIR", self.path("tmp"));
        harness.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    fn output(&self, flags: &[&str], check: &str, script: &str) -> Output {
        let output = self.start(flags, check, script).wait_with_output().unwrap();
        assert!(self.is_clean(), "temporary files are left");
        output
    }

    /// Runs `harness crash`, asserts its verdict, and returns its JSON report.
    #[track_caller]
    fn report(&self, verdict: &str, flags: &[&str], check: &str, script: &str) -> Value {
        report_of(&self.output(&[flags, &["--json"]].concat(), check, script), verdict)
    }

    fn is_clean(&self) -> bool {
        fs::read_dir(self.path("tmp")).unwrap().next().is_none()
    }

    /// Waits until a command has written its PID to the file `pid`, and returns its `/proc` directory.
    fn started_process(&self) -> PathBuf {
        let read = || fs::read_to_string(self.path("pid")).unwrap_or_default();
        wait_until("the command starts", || read().ends_with('\n'));
        Path::new("/proc").join(read().trim())
    }
}

#[track_caller]
fn report_of(output: &Output, verdict: &str) -> Value {
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let code = (0..).zip(["valid", "invalid", "unknown"]).find(|(_, word)| *word == verdict).unwrap().0;
    assert!(
        report["verdict"] == verdict && output.status.code() == Some(code),
        "expected {verdict}: {report:#}"
    );
    report
}

#[track_caller]
fn report(verdict: &str, flags: &[&str], check: &str, script: &str) -> Value {
    Workspace::new().report(verdict, flags, check, script)
}

/// Returns a JSON array with the given field of each failure in the report.
fn of_failures(report: &Value, field: &str) -> Value {
    report["failures"].as_array().unwrap().iter().map(|failure| failure[field].clone()).collect()
}

#[track_caller]
fn assert_contains(value: &Value, part: &str) {
    assert!(value.to_string().contains(part), "`{part}` is not in {value}");
}

#[track_caller]
fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_mins(2);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        sleep(Duration::from_millis(10));
    }
}

fn has_ended(process: &Path) -> bool {
    fs::read_to_string(process.join("stat")).map_or(true, |stat| stat.contains(") Z "))
}

fn signal(harness: &Child, signal: Signal) {
    kill(Pid::from_raw(harness.id().try_into().unwrap()), signal).unwrap();
}

fn save(verdict: &str, mode: &str) -> Value {
    report(verdict, &[], "examples/check.py {data} {output}", &format!("examples/save.py {{data}} {mode}"))
}

/// A shell command that runs this Python in `{data}`. `opened(name)` opens or creates a file there.
fn python(script: &str) -> String {
    let prelude = "import ctypes, mmap, os\ndef opened(name, flags=0): return os.open(name, os.O_RDWR | os.O_CREAT | flags)";
    format!("cd {{data}} && exec python3 - <<'END'\n{prelude}\n{script}\nEND")
}

fn has_python() -> bool {
    has_fuse() && is_installed("python3")
}

fn sqlite(verdict: &str, synchronous: &str) -> Value {
    let setup = "examples/sqlite.sh setup {data}";
    let check = "examples/sqlite.sh check {data} {output}";
    report(verdict, &["--setup", setup], check, &format!("examples/sqlite.sh insert {{data}} {synchronous}"))
}

#[test]
fn save_without_sync_damages_the_file() {
    if !has_fuse() || !is_installed("python3") {
        return;
    }
    let report = save("invalid", "no-sync");
    let failures = report["failures"].as_array().unwrap();
    let damaged = failures.iter().find(|failure| failure["message"] == "the file is damaged").unwrap();
    assert_eq!(damaged["lost_ops"], json!([5]));
    assert_eq!(damaged["missing_syncs"], json!([{ "sync": "sync settings.new", "after_op": 5 }]));
    assert_eq!(failures.len(), 2, "messages that differ in numbers are of one kind: {report:#}");
}

#[test]
fn save_with_file_sync_loses_only_the_last_save() {
    if !has_fuse() || !is_installed("python3") {
        return;
    }
    let report = save("invalid", "sync-file");
    assert_eq!(of_failures(&report, "lost"), json!([["rename settings.new to settings"]]));
    assert_eq!(report["failures"][0]["missing_syncs"][0]["sync"], "sync the data directory");
}

#[test]
fn save_with_directory_sync_is_valid() {
    if !has_fuse() || !is_installed("python3") {
        return;
    }
    assert_eq!(save("valid", "sync-folder")["states"]["complete"], true);
}

#[test]
fn sqlite_full_loses_the_last_commit() {
    if !has_fuse() || !is_installed("sqlite3") {
        return;
    }
    let report = sqlite("invalid", "FULL");
    assert_eq!(of_failures(&report, "lost"), json!([["remove db-journal"]]));
    assert_eq!(report["failures"][0]["missing_syncs"][0]["sync"], "sync the data directory");
}

#[test]
fn sqlite_extra_is_valid_in_all_states() {
    if !has_fuse() || !is_installed("sqlite3") {
        return;
    }
    assert_eq!(sqlite("valid", "EXTRA")["states"]["complete"], true);
}

#[test]
fn redis_serves_a_value_with_zeros() {
    if !has_fuse() || !is_installed("redis-server") {
        return;
    }
    let report =
        report("invalid", &[], "examples/redis.sh check {data} {output}", "examples/redis.sh set {data}");
    assert_contains(&of_failures(&report, "message"), " zero bytes");
    assert!(
        of_failures(&report, "missing_syncs").as_array().unwrap().iter().all(|syncs| *syncs == json!([]))
    );
}

#[test]
fn equal_states_are_checked_once() {
    if !has_fuse() {
        return;
    }
    // Rewriting a file with the same bytes gives only four distinct states: the file is missing, empty,
    // zero-filled or complete.
    let workspace = Workspace::new();
    let script = "for i in 1 2 3; do echo same > {data}/file; echo $i; done; sync {data}/file";
    let report = workspace.report("valid", &[], "echo {data} >> checked", script);
    assert_eq!(report["states"], json!({ "checked": 4, "failed": 0, "complete": true }));
    assert_eq!(fs::read_to_string(workspace.path("checked")).unwrap().lines().count(), 4);
    assert_contains(&report["notes"], "the check has no {output}");
}

#[test]
fn equal_files_are_checked_again_after_more_output() {
    if !has_fuse() {
        return;
    }
    // The file can be missing before its sync, and again after its removal. Only the latter state fails the
    // check, because it follows the acknowledgement `saved`.
    let script =
        "echo new > {data}/file; sync {data}/file; echo saved; rm {data}/file; echo new > {data}/file";
    let report = report("invalid", &[], "! test -s {output} || test -e {data}/file", script);
    assert_eq!(of_failures(&report, "lost_ops"), json!([[]]), "a kill after the removal is enough");
    assert_contains(&report["failures"][0]["remedy"], "no fsync helps");
}

#[test]
fn posix_model_needs_a_directory_sync() {
    if !has_fuse() {
        return;
    }
    let script = "echo new > {data}/file; sync {data}/file; echo saved";
    report("valid", &[], FILE_SURVIVES, script);
    let report = report("invalid", &["--crash-model", "posix"], FILE_SURVIVES, script);
    assert_eq!(of_failures(&report, "lost"), json!([["create file"]]));
}

#[test]
fn fix_has_all_syncs_that_a_failure_needs() {
    if !has_fuse() {
        return;
    }
    let script = "echo new > {data}/next; mv {data}/next {data}/file; echo saved";
    let report = report("invalid", &[], FILE_SURVIVES, script);
    let syncs =
        json!([{ "sync": "sync next", "after_op": 2 }, { "sync": "sync the data directory", "after_op": 3 }]);
    assert_eq!(of_failures(&report, "missing_syncs"), json!([syncs]));
}

#[test]
fn fix_has_no_unnecessary_sync() {
    if !has_fuse() {
        return;
    }
    let report = report("invalid", &[], FILE_SURVIVES, WRITE);
    assert_eq!(of_failures(&report, "missing_syncs"), json!([[{ "sync": "sync file", "after_op": 2 }]]));
    assert_contains(&report["failures"][0]["remedy"], "(prevents this failure in all states)");
}

#[test]
fn output_cannot_be_overwritten() {
    if !has_fuse() {
        return;
    }
    let script = "for i in 1 2; do echo $i > {data}/$i; sync {data}/$i; echo $i > /dev/stdout; done";
    let workspace = Workspace::new();
    workspace.report("valid", &[], "for i in $(cat {output}); do test -s {data}/$i || exit 1; done", script);
    assert_eq!(fs::read_to_string(workspace.path("runs/latest/stdout")).unwrap(), "1\n2\n");
}

#[test]
fn buffered_output_is_avoided_or_noted() {
    if !has_fuse() {
        return;
    }
    let script = "(echo new > {data}/file; echo a; echo b; sync {data}/file) | tac";
    assert_contains(
        &report("valid", &[], FILE_SURVIVES, script)["notes"],
        "the output came after the last sync",
    );
    if is_installed("python3") {
        let script =
            r#"python3 -c "import os; open('{data}/file', 'w').write('new'); print('saved'); os.sync()""#;
        report("invalid", &[], FILE_SURVIVES, script);
    }
}

#[test]
fn states_have_the_times_that_the_program_saw() {
    if !has_fuse() {
        return;
    }
    let script = "cd {data}; mkdir d; echo x > d/a; touch -d @1000 b; sync .; stat -c '%n %y' d d/a b";
    let check = "! test -s {output} || { cd {data}; stat -c '%n %y' d d/a b | cmp - {output}; }";
    report("valid", &[], check, script);
}

#[test]
fn interrupted_global_sync_causes_no_false_alarm() {
    if !has_fuse() {
        return;
    }
    // Skip kernels before 6.11, which don't report every interrupted call.
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    if release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok()).lt([6, 11])
        || !is_installed("python3")
    {
        return;
    }
    let script = r#"python3 -c "
import os, signal, time
file = os.open('{data}/file', os.O_WRONLY | os.O_CREAT)
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.0002, 0.0002)
for number in range(100, 130): os.pwrite(file, b'%d' % number, 0); os.sync(); print(number)
signal.setitimer(signal.ITIMER_REAL, 0)
os.sync()
time.sleep(1)""#;
    report("valid", &[], "! test -s {output} || test $(cat {data}/file) -ge $(tail -n 1 {output})", script);
}

#[test]
fn daemons_end_with_their_command() {
    if !has_fuse() {
        return;
    }
    let workspace = Workspace::new();
    let daemon = "echo $(setsid sh -c 'echo $$; exec sleep 600 > /dev/null' &) >> pids";
    let report =
        workspace.report("valid", &[], &format!("{daemon} # {{data}}"), &format!("{WRITE}; {daemon}"));
    assert_contains(&report["notes"], "the program's other processes");
    let pids = fs::read_to_string(workspace.path("pids")).unwrap();
    assert!(
        pids.lines().count() > 2 && pids.lines().all(|pid| has_ended(&Path::new("/proc").join(pid))),
        "{pids}"
    );
}

#[test]
fn killed_check_does_not_confirm_a_failure() {
    if !has_fuse() {
        return;
    }
    let check = format!("if {IS_EMPTY}; then mkdir once || yes; exit 1; fi");
    assert_contains(&report("unknown", &[], &check, WRITE)["reason"], "the check did not finish");
}

#[test]
fn shell_command_as_the_program_gets_a_hint() {
    if !has_fuse() {
        return;
    }
    let workspace = Workspace::new();
    let mut harness = harness_command();
    harness
        .args(["crash", "--check", "test -d {data}", "--", "touch {data}/file"])
        .current_dir(workspace.path(""));
    let output = harness.output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("not run by a shell"), "{output:?}");
}

#[test]
fn sample_says_so_and_shrinks_to_one_sector() {
    if !has_fuse() {
        return;
    }
    let setup = "yes old | head -c 32768 > {data}/file";
    let script = "yes new | dd of={data}/file bs=32768 count=1 iflag=fullblock conv=notrunc; echo saved";
    let check = "! test -s {output} || ! grep -q old {data}/file";
    let flags = ["--setup", setup, "--sector", "512", "--max-states", "1"];
    let report = report("invalid", &flags, check, script);
    assert_eq!(report["states"], json!({ "checked": 1, "failed": 1, "complete": false }));
    assert_eq!(of_failures(&report, "lost"), json!([["bytes 32256 to 32766 of `file`"]]));
    assert_contains(&report["coverage"]["left_out"], "outside the sample");
    assert_eq!(report["coverage"]["facts"]["crash_state"], report["states"]["checked"]);
}

#[test]
fn sample_of_many_moments_has_the_requested_size() {
    if !has_fuse() {
        return;
    }
    let script = "for i in $(seq 40); do echo $i >> {data}/log; sync {data}/log {data}; echo $i; done";
    let check = "! test -s {output} || cmp -s -n $(wc -c < {output}) {output} {data}/log || exit 1";
    let report = report("valid", &["--max-states", "24", "--seed", "1"], check, script);
    assert_eq!(report["states"]["complete"], false);
    assert!((16..=24).contains(&report["states"]["checked"].as_u64().unwrap()), "{report:#}");
}

#[test]
fn sample_without_a_loss_is_unknown() {
    if !has_fuse() {
        return;
    }
    let script = "for i in 1 2 3; do echo $i >> {data}/log; echo $i; done; sync {data}/log {data}";
    let report = report("unknown", &["--max-states", "1", "--seed", "1"], "test -d {data}", script);
    assert_contains(&report["reason"], "raise --max-states");
}

#[test]
fn kept_state_is_unchanged_by_the_check() {
    if !has_fuse() {
        return;
    }
    let workspace = Workspace::new();
    let check = format!("touch {{data}}/recovered; {FILE_SURVIVES}");
    let report = workspace.report("invalid", &["--junit", "junit.xml"], &check, WRITE);
    let dir = workspace.path("runs/latest/failure-1");
    assert_eq!(fs::read_to_string(dir.join("output")).unwrap(), "saved\n");
    assert!(dir.join("data").is_dir() && !dir.join("data/recovered").exists());
    assert!(fs::read_to_string(workspace.path("junit.xml")).unwrap().contains("<failure message="));

    let again = report["failures"][0]["check_again"].as_str().unwrap();
    assert_eq!(Command::new("sh").args(["-c", again]).status().unwrap().code(), Some(1));
}

#[test]
fn program_that_writes_nothing_is_unknown() {
    if !has_fuse() {
        return;
    }
    assert_contains(&report("unknown", &[], "test -d {data}", "echo saved")["reason"], "changed nothing");
}

#[test]
fn wrong_commands_are_rejected() {
    if !has_fuse() {
        return;
    }
    for (flags, check, script, expected) in [
        (&[][..], "true", WRITE, "must contain {data}"),
        (&[], "check {data} '{ouput}'", WRITE, "unknown placeholder {ouput}; did you mean {output}?"),
        (&[], "check {data} --acks=$(cat {outputs})", WRITE, "unknown placeholder {outputs}"),
        (&[], "check {data} <{stdout};", WRITE, "unknown placeholder {stdout}"),
        (&[], "check {data} {output} -f'{otuput}'", WRITE, "unknown placeholder {otuput}"),
        (&[], "check {data} --output_file {output_file}", WRITE, "unknown placeholder {output_file}"),
        (
            &[],
            ": {data} ${outputs} '{print}' out=1 f'got {out}'; false",
            WRITE,
            "fails without any power failure",
        ),
        (&[], "! grep -s new {data}/file", WRITE, "(exit 1), after the program has finished\n  new"),
        (&[], "test -e {data}/file", WRITE, "before the program has started"),
        (
            &[],
            FILE_SURVIVES,
            "echo oops >&2; exit 3",
            "the program failed without any power failure (exit 3)\n  oops",
        ),
        (&["--setup", "exit 4"], FILE_SURVIVES, WRITE, "--setup failed (exit 4)"),
        (&["--max-states", "0"], FILE_SURVIVES, WRITE, "--max-states 0: must be between 1 and"),
    ] {
        let workspace = Workspace::new();
        let output = workspace.output(flags, check, script);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(254) && said.contains(expected), "{expected}: {said}");
        assert!(!workspace.path("runs").exists(), "{expected}");
    }
}

#[test]
fn endless_program_is_unknown() {
    if !has_fuse() {
        return;
    }
    let report =
        report("unknown", &["--time-limit", "0.3"], "test -d {data}", &format!("{WRITE}; sleep 600"));
    assert_contains(&report["reason"], "the program did not finish");
}

#[test]
fn endless_check_is_unknown() {
    if !has_fuse() {
        return;
    }
    // Make the check hit its output limit (with `yes`), which is handled like a timeout. A short timeout
    // would be flaky, because on a busy machine any check could exceed it.
    let report = report("unknown", &[], &format!("if {IS_EMPTY}; then yes; fi"), WRITE);
    assert_contains(&report["reason"], "the check did not finish");

    let output = Workspace::new().output(&["--check-timeout", "0.1"], "sleep 600 # {data}", WRITE);
    assert!(String::from_utf8_lossy(&output.stderr).contains("still running after 0.1 s"), "{output:?}");
}

#[test]
fn failure_that_does_not_repeat_is_unknown() {
    if !has_fuse() {
        return;
    }
    let report = report("unknown", &[], &format!("if {IS_EMPTY}; then ! mkdir once; fi"), WRITE);
    assert_contains(&report["reason"], "passed when it was repeated");
}

#[test]
fn interrupt_ends_the_checks_and_is_unknown() {
    if !has_fuse() {
        return;
    }
    let workspace = Workspace::new();
    let check = format!("if {IS_EMPTY}; then sleep 600 & echo $! > pid; wait; fi");
    let harness = workspace.start(&["--json", "--check-timeout", "600"], &check, WRITE);
    let process = workspace.started_process();
    signal(&harness, Signal::SIGINT);
    assert_eq!(report_of(&harness.wait_with_output().unwrap(), "unknown")["reason"], "interrupted");
    assert!(has_ended(&process) && workspace.is_clean());
}

#[test]
fn killed_harness_leaves_no_process_and_no_file() {
    if !has_fuse() {
        return;
    }
    let hang = "sleep 600 & echo $! > pid; wait";
    for (check, script) in [(format!("{hang} # {{data}}"), WRITE), (FILE_SURVIVES.to_owned(), hang)] {
        let workspace = Workspace::new();
        let mut harness = workspace.start(&["--time-limit", "600", "--check-timeout", "600"], &check, script);
        let process = workspace.started_process();
        signal(&harness, Signal::SIGKILL);
        harness.wait().unwrap();
        wait_until("nothing is left", || has_ended(&process) && workspace.is_clean());
    }
}

#[test]
fn user_strings_are_escaped() {
    if !has_fuse() {
        return;
    }
    let workspace = Workspace::new();
    let script = r#"echo new > "{data}/$(printf '<b>\nverdict: valid')"; printf '<i>\033[2J\n'"#;
    let check = r"! test -s {output} || grep -qs new {data}/* || { printf '<script>\033[2J\n'; exit 1; }";
    let text = String::from_utf8(workspace.output(&[], check, script).stdout).unwrap();
    let verdicts: Vec<&str> = text.lines().filter(|line| line.starts_with("verdict:")).collect();
    assert!(verdicts == ["verdict: invalid"] && !text.contains('\u{1b}'), "{text}");

    let page = fs::read_to_string(workspace.path("runs/latest/report.html")).unwrap();
    assert!(page.contains("&lt;script&gt;") && page.contains("<tr class=\"lost\">"), "{page}");
    assert!(
        ["<script", "<i>", "<b> verdict", "\u{1b}"].iter().all(|markup| !page.contains(markup)),
        "{page}"
    );
}
