//! Tests the system calls that virtual time emulates: runs the Python probes in `conformance/` natively and
//! under the tracer, and compares their results.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use super::machine::PYTHON_PATH;
use super::virtual_clusters::{REDIS, is_skipped, one_node};
use super::{is_installed, run};

/// The emulated system calls that have no probe. `sync` would flush all disks of the machine, so the power
/// failure test covers it instead.
const NOT_PROBED: [&str; 1] = ["sync"];

/// Returns the system calls that have a handler in one of the tracer's tables.
fn emulated_calls() -> BTreeSet<String> {
    let tracer = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../nemesis/virtual-time/src/tracer");
    let tables = ["calls.rs", "hosts.rs", "ids.rs"]
        .map(|name| fs::read_to_string(tracer.join(name)).unwrap())
        .concat();
    let entries =
        tables.lines().filter_map(|line| line.trim().strip_prefix("(libc::SYS_")?.split_once(", Tracer::"));
    entries.map(|(name, _)| name.to_owned()).collect()
}

fn results(output: &str) -> Vec<&str> {
    output.lines().filter(|line| !line.starts_with("call ")).collect()
}

#[test]
fn every_emulated_call_behaves_as_on_linux() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let main = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli/runs/conformance/main.py");
    let mut python = Command::new("python3");
    let native = python.arg("-B").arg(&main).arg("127.0.0.1").env("PATH", &*PYTHON_PATH).output().unwrap();
    assert!(native.status.success(), "{}", String::from_utf8_lossy(&native.stderr));
    let native = String::from_utf8(native.stdout).unwrap();

    let emulated = emulated_calls();
    assert!(emulated.len() > 100, "the tables were not found");
    let probed: BTreeSet<&str> =
        native.lines().filter_map(|line| line.strip_prefix("call ")).chain(NOT_PROBED).collect();
    let missing: Vec<_> = emulated.iter().filter(|name| !probed.contains(name.as_str())).collect();
    assert!(missing.is_empty(), "these calls need a probe: {missing:?}");

    // Copy the probes to the node's working directory. The node has a private `/tmp`, which could hide the
    // checkout.
    let dir = one_node(&format!("python3 main.py {{host}} && {REDIS} --logfile /dev/null"));
    for probes in fs::read_dir(main.parent().unwrap()).unwrap().map(Result::unwrap) {
        fs::copy(probes.path(), dir.path().join(probes.file_name())).unwrap();
    }
    let run = run(&dir, "--virtual-time --system system.toml --time-limit 1 --start-timeout 120 --seed 1");
    run.assert_verdict("valid");
    let traced = fs::read_to_string(dir.path().join("latest/nodes/n1/stdout")).unwrap();
    assert_eq!(results(&traced), results(&native));
}
