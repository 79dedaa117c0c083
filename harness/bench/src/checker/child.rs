//! Measures a row in a process of its own, so that rows do not share memory.

use std::io::{self, Read as _};
use std::process::{Command, Stdio};
use std::thread;

use super::report::RowReport;

/// Starts this program with these arguments to measure a row. Returns an error message if that fails.
pub(super) fn measure(arguments: &[String]) -> Result<RowReport, String> {
    // Use `/proc/self/exe`, because another build may replace the binary in the meantime.
    let child = Command::new("/proc/self/exe")
        .args(["bench", "checker"])
        .args(arguments)
        // The pipe stays open as long as this process runs. See `exit_with_parent`.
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

/// `wait_with_output` would close the child's input.
fn wait(mut child: std::process::Child) -> io::Result<std::process::Output> {
    let input = child.stdin.take();
    let output = child.wait_with_output();
    drop(input);
    output
}

/// Ends this process when its parent ends, for whatever reason.
pub(super) fn exit_with_parent() {
    thread::spawn(|| {
        let _ = io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(i32::from(frontend::exit::BROKEN));
    });
}
