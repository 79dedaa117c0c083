//! Runs on faulty disks: power failures, faults triggered by I/O, and disk faults in third-party software.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use super::attempts::repeat_until;
use super::{
    Run, command, decided, detects, evidence, has_fuse, has_namespaces, has_postgres, is_installed, run,
    survives, test_dir, test_dir_with_step,
};

/// Flags that test the manual's example server. That server syncs its file and renames it, but doesn't sync
/// the directory.
const OWN_SYSTEM: &str = "--system examples/own-system/system.toml --schedule schedule.toml --rate 100";
const POWER_FAILS: &str = "after = 50\nlasting = '200ms'\nfault = 'power'\nnodes = 'all'";

/// Creates a directory with a one-step schedule, and a system file that runs the shell command `before` and
/// then starts the manual's example server.
fn wrapped(before: &str, step: &str) -> TempDir {
    let system = format!(
        r#"protocol = "command"
start = ["sh", "-c", '{before}; exec python3 examples/own-system/server.py {{port}} "$HARNESS_DATA/values.json"']
client = ["python3", "examples/own-system/client.py", "{{host}}", "{{port}}"]
nodes = 1
"#
    );
    test_dir(&[("system.toml", &system), ("schedule.toml", &format!("[[step]]\n{step}\n"))])
}

const WRAPPED: &str = "--system system.toml --schedule schedule.toml --rate 100 --time-limit 8";

/// A schedule step that cuts the power of all nodes during a sync, when there is unsynced data to lose. The
/// stalled sync makes clients back off, so the outage must last until they retry.
const POWER_AT_A_SYNC: &str =
    "after = 100\non = { sync = '*' }\nlasting = '2s'\nfault = 'power'\nnodes = 'all'";

fn survives_a_power_failure(flags: &str) {
    let dir = test_dir_with_step(POWER_AT_A_SYNC);
    survives(&dir, &format!("--schedule schedule.toml --rate 100 --time-limit 7 {flags}"), &["power"]);
}

#[test]
#[ignore = "night: real run"]
fn raft_node_survives_a_power_failure_in_a_private_network() {
    if has_fuse() && has_namespaces() {
        survives_a_power_failure("--network private");
    }
}

#[test]
fn projections_survive_a_power_failure() {
    if has_fuse() {
        survives_a_power_failure("--system event-store --workload projection");
    }
}

#[test]
#[ignore = "night: real run"]
fn event_store_survives_random_power_failures() {
    if has_fuse() {
        let flags = "--system event-store --nemesis power --interval 1,2 --rate 200 --time-limit 10";
        survives(&test_dir(&[]), flags, &["power"]);
    }
}

#[test]
#[ignore = "night: real run"]
fn postgres_survives_a_power_failure() {
    if has_fuse() && has_postgres() {
        survives_a_power_failure("--system postgres --workload set");
    }
}

#[test]
#[ignore = "night: real run"]
fn etcd_survives_disk_faults() {
    if has_fuse() && is_installed("etcd") {
        let faults = "--nemesis slow-disk,full-disk,failed-sync --interval 1,2 --seed 1";
        let flags = format!("--system etcd {faults} --rate 200 --time-limit 10");
        survives(&test_dir(&[]), &flags, &["slow-disk", "full-disk", "failed-sync"]);
    }
}

#[test]
#[ignore = "night: real run"]
fn missing_sync_is_detected() {
    if has_fuse() {
        let dir = test_dir_with_step(&format!("every = '4s'\n{POWER_FAILS}"));
        let flags =
            "--schedule schedule.toml --rate 200 --fail-fast --time-limit 40 --nodes 1 --bug skip-sync";
        decided(&dir, flags).assert_verdict("invalid");
    }
}

/// While the server syncs its next `*.new` file, the rename for the last acknowledged write is still
/// unsynced. Losing that rename is only visible if a read precedes the next write, so the test uses one
/// client and frequent power failures.
#[test]
fn power_failure_at_a_sync_reveals_a_lost_rename() {
    if !has_fuse() {
        return;
    }
    let dir =
        test_dir_with_step(&format!("on = {{ sync = '*.new', nth = 5 }}\nevery = '1500ms'\n{POWER_FAILS}"));
    let run = detects(&dir, &format!("{OWN_SYSTEM} --concurrency 1 --fail-fast --time-limit 40"));
    assert!(run.stderr.contains("n1 is held at `sync values.json.new`"), "{run}");
    assert!(run.report["notes"].to_string().contains("`rename values.json.new to values.json`"), "{run}");

    let latest = dir.path().join("latest");
    assert!(latest.join("nodes/n1/after-power/1/values.json").exists());
    let recorded = fs::read_to_string(latest.join("schedule.toml")).unwrap();
    assert!(recorded.contains(r#"on = { sync = "*.new", nth = 5 }"#), "{recorded}");
}

#[test]
#[ignore = "night: real run"]
fn step_begins_at_a_line_or_says_that_none_came() {
    let kill_at = |line: &str| {
        format!("on = {{ output = '{line}', nth = 2 }}\nlasting = '200ms'\nfault = 'kill'\nnodes = 'all'")
    };
    let ticks = "(while sleep 0.2; do echo a tick here; done) & true";
    let dir = wrapped(ticks, &format!("{}\n[[step]]\n{}", kill_at("tick"), kill_at("tock")));
    let run = run(&dir, WRAPPED);
    run.assert_verdict("unknown");
    assert!(run.reason().contains("step 2 (on line 2 with `tock`) was never injected"), "{run}");
    assert_eq!(run.faults().len(), 1, "{run}");
    assert!(run.report["skipped"].to_string().contains("step 2 waited for line 2 with `tock`"), "{run}");
    assert!(!run.report["skipped"].to_string().contains("its end time had already passed"), "{run}");
    assert!(run.report["untested"].to_string().contains("moment never came"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn node_that_hangs_after_power_is_shown_with_its_output() {
    if !has_fuse() {
        return;
    }
    let hangs = r#"if ! mkdir "$HARNESS_DATA/lock"; then echo waiting for the lock >&2; sleep 600; fi"#;
    let dir = wrapped(hangs, &POWER_FAILS.replace("after = 50", "at = '0s'"));
    let system = dir.path().join("system.toml");
    fs::write(&system, fs::read_to_string(&system).unwrap() + "timeouts = { start = '10s' }\n").unwrap();
    let run = run(&dir, &WRAPPED.replace("limit 8", "limit 2"));
    run.assert_verdict("unknown");
    assert!(run.report["notes"].to_string().contains("output of n1: waiting for the lock"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn power_names_its_files_and_a_node_that_never_syncs() {
    if !has_fuse() {
        return;
    }
    let logs = r#"(while sleep 0.05; do echo tick; done >> "$HARNESS_DATA/debug.log") & HARNESS_DATA=."#;
    // Clients back off while the node stalls at its write, so the failure must last until they try again.
    let step = format!("on = {{ write = 'debug.log' }}\n{}", POWER_FAILS.replace("200ms", "2s"));
    let run = run(&wrapped(logs, &step), WRAPPED);
    assert!(run.report["faults"][0]["because"].to_string().contains("`debug.log` on n1"), "{run}");
    run.assert_verdict("unknown");
    assert!(run.reason().contains("n1 never synced"), "{run}");
}

#[test]
fn power_failure_that_only_hits_a_synced_log_does_not_count() {
    if !has_fuse() {
        return;
    }
    let logs = r#"log="$HARNESS_DATA/log"; (while sleep 0.02; do echo tick >>"$log"; sync "$log"; done) &"#;
    let step = "at = '1s'\non = { sync = 'log', nth = 2 }\nlasting = '200ms'\nfault = 'power'\nnodes = 'all'";
    let dir = wrapped(&format!("{logs} HARNESS_DATA=."), step);
    let flags = WRAPPED.replace("limit 8", "limit 4");
    let is_explained = |run: &Run| run.reason().contains("n1 read nothing back from {data}");
    let run = repeat_until(&mut command(dir.path(), &flags), is_explained);
    run.assert_verdict("unknown");
    assert!(is_explained(&run), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn run_without_a_time_limit_waits_longer_for_a_line() {
    let late = "(sleep 35; echo at last) & true";
    let dir = wrapped(late, "on = { output = 'at last' }\nlasting = '200ms'\nfault = 'kill'\nnodes = 'all'");
    survives(&dir, "--system system.toml --schedule schedule.toml --rate 20", &["kill"]);
}

#[test]
#[ignore = "night: real run"]
fn file_that_is_hidden_from_its_node_is_unknown() {
    if !has_fuse() {
        return;
    }
    let dir = wrapped("true", POWER_FAILS);
    fs::write(dir.path().join("setup.sh"), r#"echo x > "$HARNESS_DATA/settings""#).unwrap();
    let system = dir.path().join("system.toml");
    fs::write(&system, fs::read_to_string(&system).unwrap() + "setup = ['sh', 'setup.sh']\n").unwrap();
    let run = run(&dir, "--system system.toml --disk faulty --nemesis none --rate 100 --time-limit 1");
    run.assert_verdict("unknown");
    assert!(run.reason().contains("`settings` in the data directory of n1 was changed"), "{run}");
}

/// Creates a test directory whose schedule injects `fault`. The node then fails to restart, because it finds
/// its own stale lock.
fn with_stale_lock(fault: &str) -> TempDir {
    let once = r#"if ! mkdir "$HARNESS_DATA/lock"; then echo the lock is stale >&2; exit 7; fi"#;
    wrapped(once, &POWER_FAILS.replace("after = 50", "at = '0s'").replace("power", fault))
}

#[test]
fn node_that_does_not_start_after_power_is_invalid() {
    if !has_fuse() {
        return;
    }
    let run = decided(&with_stale_lock("power"), &WRAPPED.replace("limit 8", "limit 2"));
    run.assert_verdict("invalid");
    let finding =
        "n1 does not start after a power failure (exit 7); last line of its output: the lock is stale";
    assert_eq!(run.reason(), finding);
}

/// The verdict is unknown rather than invalid, because the harness doesn't require a killed node to start
/// again.
#[test]
#[ignore = "night: real run"]
fn node_that_does_not_start_after_a_kill_is_unknown() {
    if has_fuse() {
        let run = run(&with_stale_lock("kill"), &format!("{WRAPPED} --disk faulty"));
        run.assert_verdict("unknown");
        assert!(run.reason().contains("the lock is stale"), "{run}");
    }
}

#[test]
fn node_may_fail_to_start_with_a_flipped_bit() {
    if !has_fuse() {
        return;
    }
    // Make the server save its values outside the faulty disk, so that the bit flip must hit the file that
    // the script verifies.
    let checks =
        r#"f="$HARNESS_DATA/f"; [ -e "$f" ] || echo intact >"$f"; echo intact | cmp - "$f" >&2 || exit 3"#;
    let step = "after = 20\nlasting = '1s'\nfault = 'bit-flip'\nnodes = 'all'";
    let dir = wrapped(&format!("{checks}; HARNESS_DATA=."), step);
    let run = survives(&dir, &WRAPPED.replace("limit 8", "limit 5"), &["bit-flip"]);
    let rejection = &evidence(&dir, "heal-bit-flip")[0]["refusals"][0];
    assert!(rejection["words"].as_str().is_some_and(|words| words.contains("differ")), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn node_can_be_paused_and_killed_during_a_stuck_sync() {
    if !has_fuse() {
        return;
    }
    let steps = "at = '0s'\nuntil = '7s'\nfault = 'slow-disk'\nnodes = 'all'\npace = 'stuck'\n\
                 [[step]]\nat = '1s'\nlasting = '500ms'\nfault = 'pause'\nnodes = 'all'\n\
                 [[step]]\nat = '3s'\nlasting = '500ms'\nfault = 'kill'\nnodes = 'all'";
    let dir = test_dir_with_step(steps);
    survives(&dir, &format!("{OWN_SYSTEM} --time-limit 9"), &["slow-disk", "pause", "kill"]);
}

/// Blocks `/dev/fuse` inside a private mount namespace, so that the rest of the machine is unaffected.
#[test]
fn machine_without_fuse_gets_a_hint() {
    if !has_fuse() || !has_namespaces() {
        return;
    }
    let deny = r#"mount --bind /dev/fuse /dev/fuse && mount -o remount,bind,nodev /dev/fuse && exec "$0" run --nemesis power"#;
    let mut denied = Command::new("unshare");
    denied.args(["--map-root-user", "--mount", "sh", "-c", deny, env!("CARGO_BIN_EXE_harness")]);
    let run = Run::from_command(&mut denied);
    assert_eq!((run.code, run.stderr.lines().count()), (Some(254), 1), "{run}");
    assert!(
        run.stderr.contains("cannot open /dev/fuse") && run.stderr.contains("sudo chmod 666 /dev/fuse"),
        "{run}"
    );
}

#[test]
fn command_that_needs_the_data_directory_is_rejected() {
    let system = "protocol = 'redis'\nstart = ['true']\nready = ['test', '-e', '{data}/up']\n";
    let run = run(&test_dir(&[("system.toml", system)]), "--system system.toml --nemesis power");
    assert_eq!(run.code, Some(254), "{run}");
    assert!(format!("{run}").contains("`ready` uses the data directory"), "{run}");
}
