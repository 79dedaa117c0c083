//! Kills the processes that commands leave behind, such as daemons.
//!
//! A daemon leaves its process group and outlives its parent, so we can't tell which command started it. The
//! harness therefore adopts all orphans as a subreaper. An orphan must belong to a command that started
//! before the orphan was first seen, so it is killed once all those commands have exited.
//!
//! Not covered: if the harness is killed, daemons keep running.

use std::collections::{BTreeMap, BTreeSet};
use std::{fs, io, process};

use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

pub(crate) struct Orphans {
    /// The children to leave alone: the harness's own helpers, and orphans that it can't kill.
    helpers: Vec<Pid>,
    /// The number of the most recently started command, counting from 1.
    last_command: u64,
    running: BTreeSet<u64>,
    /// Maps each orphan's PID to the number of the latest command that could have started it. The PIDs stay
    /// valid, because the kernel can't reuse them until we reap the processes.
    seen: BTreeMap<Pid, u64>,
}

impl Orphans {
    /// Makes this process adopt orphans. The main thread must not spawn processes afterwards, or they would
    /// be mistaken for orphans.
    pub(crate) fn adopt() -> io::Result<Orphans> {
        set_child_subreaper(true)?;
        Ok(Orphans { helpers: children(), last_command: 0, running: BTreeSet::new(), seen: BTreeMap::new() })
    }

    /// Registers a command that is about to start, and returns its sequence number for `end_command`.
    pub(crate) fn begin_command(&mut self) -> u64 {
        self.last_command += 1;
        self.running.insert(self.last_command);
        self.last_command
    }

    /// Marks a command as finished, and kills the orphans that no running command could have started.
    pub(crate) fn end_command(&mut self, number: u64) {
        self.running.remove(&number);
        let oldest = self.running.first().copied().unwrap_or(u64::MAX);
        // Repeat, because killing an orphan turns its children into orphans.
        loop {
            self.find_new_orphans();
            let left: Vec<(Pid, u64)> = self.seen.extract_if(.., |_, last| *last < oldest).collect();
            if left.is_empty() {
                return;
            }
            for (pid, _) in left {
                if kill(pid, Signal::SIGKILL).is_ok() {
                    let _ = waitpid(pid, None);
                } else {
                    // The process belongs to another user and can't be killed, so ignore it from now on.
                    self.helpers.push(pid);
                }
            }
        }
    }

    /// Reaps the orphans that have exited, since a command may be waiting for its daemon to disappear.
    /// Returns true if any orphan is still running or died of SIGKILL.
    pub(crate) fn reap(&mut self) -> bool {
        self.find_new_orphans();
        let mut was_killed = false;
        self.seen.retain(|pid, _| {
            let status = waitpid(*pid, Some(WaitPidFlag::WNOHANG));
            was_killed |= matches!(status, Ok(WaitStatus::Signaled(_, Signal::SIGKILL, _)));
            status == Ok(WaitStatus::StillAlive)
        });
        was_killed || !self.seen.is_empty()
    }

    fn find_new_orphans(&mut self) {
        for pid in children().into_iter().filter(|pid| !self.helpers.contains(pid)) {
            self.seen.entry(pid).or_insert(self.last_command);
        }
    }
}

/// Returns the main thread's children. The kernel reparents orphans to that thread, while another thread
/// spawns the commands.
fn children() -> Vec<Pid> {
    let list = fs::read_to_string(format!("/proc/self/task/{}/children", process::id())).unwrap_or_default();
    list.split_whitespace().filter_map(|pid| pid.parse().ok()).map(Pid::from_raw).collect()
}
