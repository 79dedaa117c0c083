//! Tests that a run reaches its verdict on a disk that has no room for its nodes' output.

use std::process::Command;

use super::virtual_clusters::REDIS;
use super::{Run, has_namespaces, is_installed, test_dir};

#[test]
fn finding_in_output_that_does_not_fit_on_the_disk_fails_the_run() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let flood = "yes $(printf %0999d 0) | head -n 5000";
    let system = format!(
        "protocol = 'redis'\nnodes = 1\noutput.findings = ['corrupt']\ntimeouts.start = '120s'\n\
         start = ['sh', '-c', '{flood}; echo journal is corrupt; {flood}; {REDIS}']"
    );
    let dir = test_dir(&[("system.toml", &system)]);
    let script = "mkdir disk && mount -t tmpfs -o size=4m none disk && \
        exec \"$0\" run --json --system system.toml --out disk/runs --time-limit 0.5 --rate 100";
    let mut harness = Command::new("unshare");
    harness.args(["--map-root-user", "--mount", "sh", "-c", script, env!("CARGO_BIN_EXE_harness")]);

    let run = Run::from_command(harness.current_dir(&dir));

    run.assert_verdict("invalid");
    assert_eq!(run.report["logs"]["findings"][0]["pattern"], "corrupt", "{run}");
}
