//! Runs each benchmark case in a child process, so that earlier cases don't affect its memory measurements.

use std::io::{self, Read as _};
use std::process::{Command, Stdio};
use std::thread;

use super::output::RowReport;

/// Runs `harness bench checker` with `arguments` in a child process, and parses the report that it prints.
pub(super) fn measure(arguments: &[String]) -> Result<RowReport, String> {
    // Use `/proc/self/exe` instead of the binary's path, because a rebuild may replace that file during the
    // benchmark.
    let child = Command::new("/proc/self/exe")
        .args(["bench", "checker"])
        .args(arguments)
        // Give the child a pipe that closes when this process exits, so that the child can exit too. See
        // `exit_with_parent`.
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("could not be started: {error}"))?;
    let output = wait(child).map_err(|error| format!("could not be waited for: {error}"))?;
    if !output.status.success() {
        return Err(format!("the process that measured it ended with {}", output.status));
    }
    serde_json::from_slice(&output.stdout).map_err(|error| format!("printed an invalid result: {error}"))
}

/// Waits for the child's output while keeping its stdin open. `wait_with_output` alone would close stdin,
/// which makes the child exit.
fn wait(mut child: std::process::Child) -> io::Result<std::process::Output> {
    let input = child.stdin.take();
    let output = child.wait_with_output();
    drop(input);
    output
}

/// Spawns a thread that exits this process when stdin is closed, which happens when the parent dies.
pub(super) fn exit_with_parent() {
    thread::spawn(|| {
        let _ = io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(i32::from(report::exit::INTERNAL));
    });
}
