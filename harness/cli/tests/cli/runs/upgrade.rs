//! Tests the `upgrade` fault, which restarts nodes with a different program.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use tempfile::TempDir;

use super::{decided, is_installed, run, survives, test_dir};

const SYSTEM: &str = r#"
protocol = "redis"
nodes = 1
start = ["redis-server", "--bind", "{host}", "--port", "{port}", "--dir", "{data}", "--appendonly", "yes"]
defaults = { workload = "set", rate = 100 }
"#;

const UPGRADE: &str = "--system system.toml --upgrade-to ./new";

/// Creates a directory in which the program `new` runs Redis with these flags. Returns `None` if Redis is
/// missing.
fn with_new_version(flags: &str) -> Option<TempDir> {
    let program = format!("#!/bin/sh\nexec redis-server \"$@\" {flags}\n");
    let schedule = "[[step]]\nafter = 50\nlasting = '100ms'\nfault = 'restart'\nnodes = 'all'\n";
    let dir = test_dir(&[("system.toml", SYSTEM), ("new", &program), ("schedule.toml", schedule)]);
    fs::set_permissions(dir.path().join("new"), fs::Permissions::from_mode(0o755)).unwrap();
    is_installed("redis-server").then_some(dir)
}

#[test]
fn new_program_that_loses_the_data_is_invalid() {
    let Some(dir) = with_new_version("--appendonly no --dbfilename other.rdb") else { return };
    let run = decided(&dir, &format!("{UPGRADE} --schedule schedule.toml --time-limit 3"));
    run.assert_verdict("invalid");
    assert!(run.report["notes"].to_string().contains("n1 was upgraded from "), "{run}");
    assert!(run.report["commands"]["same_faults"].to_string().contains("/new"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn new_program_that_keeps_the_data_is_valid() {
    let Some(dir) = with_new_version("") else { return };
    survives(&dir, &format!("{UPGRADE} --interval 1,1 --time-limit 6"), &["restart"]);
    let short = run(&dir, &format!("{UPGRADE} --time-limit 1"));
    assert!(short.reason().contains("ended before the upgrade of n1"), "{short}");
}

#[test]
fn upgrade_needs_its_program() {
    for (flags, words) in
        [("--nemesis upgrade", "needs --upgrade-to"), ("--upgrade-to ./nothing", "--upgrade-to ./nothing")]
    {
        let run = run(&test_dir(&[]), flags);
        assert!(run.code == Some(254) && run.stderr.contains(words), "{run}");
    }
}
