//! The subcommands `cluster` and `status`. The tests of `raft-node` cover the parts that all servers share.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use tempfile::TempDir;

#[test]
fn printed_commands_work_across_a_failover() {
    let scratch = TempDir::new().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_event-store"));
    command.args(["cluster", "--port", "0"]).env("TMPDIR", scratch.path());
    let mut cluster = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(cluster.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut until = |text: &str| {
        let line = lines.find(|line| line.contains(text) || line.contains("error")).unwrap();
        assert!(line.contains(text), "{line}");
        line
    };
    // Retry each command, because a busy machine can cause a leader change that fails it.
    let shell = |command: &str| {
        let run = |_| Command::new("sh").args(["-c", command]).output().unwrap();
        let output = (0..100).map(run).find(|output| output.status.success());
        String::from_utf8(output.unwrap_or_else(|| panic!("`{command}` keeps failing")).stdout).unwrap()
    };

    let append = until(" append ");
    let read = until(" read ");
    until("the cluster is ready");
    shell(&append);
    writeln!(cluster.stdin.as_mut().unwrap(), "wait\nkill leader\nwait").unwrap();
    until("was killed");
    until("the cluster is ready");
    assert!(shell(&read).contains("hello"));
    let status = shell(&read.replace("read greetings", "status"));
    assert!(status.contains("unreachable") && status.ends_with("Responding voters: 2 of 3.\n"), "{status}");

    writeln!(cluster.stdin.as_mut().unwrap(), "quit").unwrap();
    assert!(cluster.wait().unwrap().success());
}
