//! Power failures, clock jumps and stalls in virtual time.

use std::fs;

use super::virtual_clusters::{REDIS, is_skipped, one_node};
use super::{is_installed, run, test_dir};

/// Writes files in several ways once the clients have started. After a restart, prints what is left of them.
const WRITER: &str = r#"
import mmap, os, sys, time
os.chdir(sys.argv[1])
if os.listdir():
    for name in sorted(os.listdir()):
        print("left", name, open(name).read())
    sys.exit()
time.sleep(1)
def create(name, flags=0):
    file = os.open(name, os.O_RDWR | os.O_CREAT | flags)
    os.write(file, b"old")
    return file
files = {name: create(name) for name in "unsynced fsync mapped msync renamed truncated".split()}
os.sync()
for name in "unsynced", "fsync":
    os.pwrite(files[name], b"new", 0)
os.fsync(files["fsync"])
for name in "mapped", "msync":
    memory = mmap.mmap(files[name], 3)
    memory[:] = b"new"
memory.flush()
create("dsync", os.O_DSYNC)
os.ftruncate(files["truncated"], 0)
os.rename("renamed", "new-name")
create("created")
"#;

/// Sleeps until a time of day that is an hour away, and prints how both clocks have moved.
const SLEEPER: &str = r#"
import ctypes, struct, time
wall, steady = time.time(), time.monotonic()
ctypes.CDLL(None).clock_nanosleep(0, 1, struct.pack("qq", int(wall) + 3600, 0), None)
print("hours", round((time.time() - wall) / 3600), round((time.monotonic() - steady) / 3600))
"#;

/// A script in which two processes write their PIDs to one file. Each prints `overtaken` if the other process
/// wrote while it was stalled in a system call.
const RACER: &str = r#"
import os, random, time
file = os.memfd_create("owner")
os.fork()
own = b"%08d" % os.getpid()
for _ in range(3000):
    time.sleep(random.uniform(0.001, 0.002))
    os.pwrite(file, own, 0)
    began = time.monotonic()
    for _ in range(3):
        os.fstat(file)
    if 0.001 < time.monotonic() - began < 0.1 and os.pread(file, 8, 0) != own:
        print("overtaken")
"#;

/// Runs a Python script on a Redis node under this fault schedule. Returns the output lines that start with
/// `prefix`, without the prefix.
fn lines_of(script: &str, schedule: &str, prefix: &str) -> Vec<String> {
    let dir = one_node(&format!("python3 -u script.py {{data}} & {REDIS} --logfile /dev/null --save \"\""));
    let system = fs::read_to_string(dir.path().join("system.toml")).unwrap();
    fs::write(dir.path().join("system.toml"), system + "\nfaults = ['clock', 'pause', 'power']").unwrap();
    fs::write(dir.path().join("script.py"), script).unwrap();
    fs::write(dir.path().join("schedule.toml"), schedule).unwrap();
    let flags =
        "--virtual-time --system system.toml --schedule schedule.toml --time-limit 6 --rate 10 --seed 1";
    let run = run(&dir, flags);
    assert_eq!(run.report["faults"][0]["took_effect"], true, "{run}");
    assert!(run.report["harness_failure"].is_null(), "{run}");
    let output = fs::read_to_string(dir.path().join("latest/nodes/n1/stdout")).unwrap();
    output.lines().filter_map(|line| line.strip_prefix(prefix)).map(str::to_owned).collect()
}

fn step(fault: &str) -> String {
    format!("[[step]]\nat = '2s'\nlasting = '1s'\nnodes = 'all'\n{fault}")
}

#[test]
fn power_failure_loses_exactly_the_unsynced_changes() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    assert_eq!(
        lines_of(WRITER, &step("fault = 'power'"), "left "),
        ["dsync old", "fsync new", "mapped old", "msync new", "renamed old", "truncated old", "unsynced old"]
    );
}

#[test]
fn missing_sync_is_found_and_repeats() {
    if is_skipped() {
        return;
    }
    let flags =
        "--virtual-time --nodes 1 --workload set --nemesis power --interval 1,0.5 --time-limit 4 --seed 1";
    run(&test_dir(&[]), flags).assert_verdict("valid");

    let broken = run(&test_dir(&[]), &format!("{flags} --bug skip-sync"));
    broken.assert_verdict("invalid");
    assert_eq!(broken.report["virtual_time"]["repeated"], true, "{broken}");
}

#[test]
fn clock_jump_ends_a_sleep_until_a_time_of_day() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    assert_eq!(lines_of(SLEEPER, &step("fault = 'clock'\nskew = { jump = '+3600s' }"), "hours "), ["1 0"]);
}

#[test]
fn stalls_let_one_process_overtake_another() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    assert!(!lines_of(RACER, &step("fault = 'pause'").replace("2s", "5s"), "overtaken").is_empty());
}
