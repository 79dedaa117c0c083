//! The fault `upgrade`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use tempfile::TempDir;

use super::{decided, folder, is_installed, run, survives};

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
    let folder = folder(&[("system.toml", SYSTEM), ("new", &program), ("schedule.toml", schedule)]);
    fs::set_permissions(folder.path().join("new"), fs::Permissions::from_mode(0o755)).unwrap();
    is_installed("redis-server").then_some(folder)
}

#[test]
fn new_program_that_loses_the_data_is_invalid() {
    let Some(folder) = with_new_version("--appendonly no --dbfilename other.rdb") else { return };
    let run = decided(&folder, &format!("{UPGRADE} --schedule schedule.toml --time-limit 3"));
    run.assert_verdict("invalid");
    assert!(run.report["notes"].to_string().contains("n1 was upgraded from "), "{run}");
    assert!(run.report["commands"]["same_faults"].to_string().contains("/new"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn new_program_that_keeps_the_data_is_valid() {
    let Some(folder) = with_new_version("") else { return };
    survives(&folder, &format!("{UPGRADE} --interval 1,1 --time-limit 6"), &["restart"]);
    let short = run(&folder, &format!("{UPGRADE} --time-limit 1"));
    assert!(short.reason().contains("ended before the upgrade of n1"), "{short}");
}

#[test]
fn upgrade_needs_its_program() {
    for (flags, words) in
        [("--nemesis upgrade", "needs --upgrade-to"), ("--upgrade-to ./nothing", "--upgrade-to ./nothing")]
    {
        let run = run(&folder(&[]), flags);
        assert!(run.code == Some(254) && run.stderr.contains(words), "{run}");
    }
}
