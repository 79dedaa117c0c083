//! Starts, signals and reaps the child process that runs one node of a local cluster.

use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getppid};

use super::error::ClusterError;
use crate::service_manager::NOTIFY_SOCKET;

/// The environment variable that tells a node the process ID of its `cluster` command.
const PARENT: &str = "LOCAL_CLUSTER_PID";
/// Environment variables that the nodes must not inherit, because they are meant for a server that the user
/// starts directly.
const UNSET: [&str; 2] = [NOTIFY_SOCKET, "CACHE_REQUIREPASS"];
/// The number of bytes to read from the end of a node's log, to show why the node exited.
const LOG_TAIL: u64 = 4096;

/// Makes the kernel kill this process when the `cluster` command that started it dies. Does nothing in other
/// processes. Every server calls this first, on its main thread.
pub fn exit_with_parent() {
    let Some(parent) = std::env::var(PARENT).ok().and_then(|pid| pid.parse().ok()) else { return };
    // Ignore the result, because the call only fails for an invalid signal number.
    let _ = nix::sys::prctl::set_pdeathsig(Signal::SIGKILL);
    // Exit if the parent died before `set_pdeathsig`, because no signal will arrive then.
    if getppid() != Pid::from_raw(parent) {
        std::process::exit(1);
    }
}

/// A node's process, which is killed when this value is dropped.
#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    log: PathBuf,
    /// The length of the log before this process started.
    log_start: u64,
}

/// A process's exit status, which displays as a phrase such as "exited with code 1".
#[derive(Clone, Copy, Debug)]
pub(super) struct Exit(ExitStatus);

impl Process {
    /// Starts `program`, and appends its output to `log`.
    pub(super) fn spawn(
        program: &Path,
        name: &str,
        flags: &[OsString],
        log: PathBuf,
    ) -> Result<Process, ClusterError> {
        let failure = |error| ClusterError::File(log.clone(), error);
        let output = File::options().create(true).append(true).open(&log).map_err(failure)?;
        let log_start = output.metadata().map_err(failure)?.len();

        let mut command = Command::new(program);
        // Set `argv[0]` to the server's name, because the multi-call `harness` binary uses it to choose which
        // server to run.
        command.arg0(name).args(flags);
        command.env(PARENT, std::process::id().to_string());
        for variable in UNSET {
            command.env_remove(variable);
        }
        // `raft-node` reads its flags from these variables, which could give all nodes the same name or
        // address.
        for (variable, _) in
            std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ETCD_"))
        {
            command.env_remove(variable);
        }
        command.stdin(Stdio::null()).stdout(output.try_clone().map_err(failure)?).stderr(output);
        // Give the node its own process group, so that Ctrl-C reaches only the `cluster` command, which then
        // stops the nodes itself.
        command.process_group(0);
        let child = command.spawn().map_err(|error| ClusterError::Spawn(program.to_owned(), error))?;
        Ok(Process { child, log, log_start })
    }

    pub(super) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        // Don't signal a process that has been reaped, because its PID may have been reused.
        if self.exit().is_none() {
            let _ = kill(Pid::from_raw(self.child.id().cast_signed()), signal);
        }
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub(super) fn exit(&mut self) -> Option<Exit> {
        self.child.try_wait().ok().flatten().map(Exit)
    }

    /// The last lines that this process has written.
    pub(super) fn last_output(&self, lines: usize) -> String {
        let text = self.read_log_tail().unwrap_or_else(|error| format!("{}: {error}", self.log.display()));
        let all: Vec<&str> = text.lines().filter(|line| !line.is_empty()).collect();
        all[all.len().saturating_sub(lines)..].join("\n")
    }

    fn read_log_tail(&self) -> io::Result<String> {
        let mut file = File::open(&self.log)?;
        let start = file.metadata()?.len().saturating_sub(LOG_TAIL).max(self.log_start);
        file.seek(SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        file.take(LOG_TAIL).read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Exit {
    /// True if the process exited with a nonzero code, as opposed to exiting cleanly or being killed by a
    /// signal.
    pub(super) fn is_error(self) -> bool {
        self.0.code().is_some_and(|code| code != 0)
    }

    /// The exit code for the `cluster` command when this node fails to start: the node's own code if it is
    /// nonzero, and otherwise 1.
    pub(super) fn failure_code(self) -> u8 {
        self.0.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1).max(1)
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let signal = self.0.signal().and_then(|number| Signal::try_from(number).ok());
        match (self.0.code(), signal) {
            (Some(code), _) => write!(f, "exited with code {code}"),
            (None, Some(signal)) => write!(f, "was killed by {signal}"),
            (None, None) => write!(f, "was killed"),
        }
    }
}
