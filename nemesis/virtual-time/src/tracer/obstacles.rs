//! What a program needs and a cluster does not have. A failure that follows from that is not the program's.
//!
//! Many programs ask for IPv6 or UDP, and do well without. So such a lack counts only if the program fails right after it,
//! and no earlier process on its host has done without.

use std::fs;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use nix::errno::Errno;
use nix::libc;
use nix::sys::stat::FileStat;

use super::Tracer;
use super::call::{Answer, Call};
use crate::scheduler::{ThreadId, Time};

/// A process that is still running this long after a refusal did not need what was refused.
const SURVIVAL: Time = 500_000_000;

/// Something that a process has not got.
#[derive(Clone, Copy)]
pub(super) struct Lack {
    what: &'static str,
    since: Time,
}

impl Tracer {
    /// Keeps the first such sentence about the host of a process.
    pub(super) fn record_obstacle(&mut self, process: ThreadId, predicate: &str) {
        let sentence = format!("{} {predicate}", self.name_of_host(process));
        self.record.obstacle.get_or_insert(sentence);
    }

    pub(super) fn refuse(&mut self, call: &Call, what: &'static str, error: Errno) -> Answer {
        self.note_lack(call.process, what);
        Err(error)
    }

    pub(super) fn note_lack(&mut self, process: ThreadId, what: &'static str) {
        let since = self.scheduler.now();
        let lacks = &mut self.member_mut(process).lacks;
        if lacks.iter().all(|lack| lack.what != what) {
            lacks.push(Lack { what, since });
        }
    }

    /// Notices a file in `/tmp` that two nodes write. On real machines each would have its own, and here they seem to agree.
    pub(super) fn note_writer(&mut self, process: ThreadId, file: &OwnedFd, status: &FileStat) {
        let host = self.member(process).host;
        let Some(hosts) = &mut self.hosts else { return };
        let is_named_file = status.st_mode & libc::S_IFMT == libc::S_IFREG && status.st_nlink > 0;
        if !is_named_file || status.st_dev == hosts.device || host == hosts.first() {
            return;
        }
        let Ok(path) = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())) else { return };
        if !path.starts_with("/tmp") {
            return;
        }
        let first = *hosts.writers.entry(path.clone()).or_insert(host);
        if first != host {
            let other = &hosts.cluster.names[&first];
            let predicate = format!(
                "writes {} as {other} does, and all nodes share /tmp in virtual time; use {{data}} or TMPDIR",
                path.display()
            );
            self.record_obstacle(process, &predicate);
        }
    }

    /// Decides whether a process has ended because of what it lacked.
    pub(super) fn check_lacks(&mut self, process: ThreadId, status: ExitStatus) {
        let was_stopped = matches!(status.signal(), Some(libc::SIGKILL | libc::SIGTERM));
        let has_failed = !status.success() && !was_stopped;
        let host = self.member(process).host;
        for Lack { what, since } in std::mem::take(&mut self.member_mut(process).lacks).into_iter().rev() {
            if self.scheduler.now() - since >= SURVIVAL {
                self.hosts().needless.insert((host, what));
            } else if has_failed && !self.hosts().needless.contains(&(host, what)) {
                let predicate = format!(
                    "failed right after it requested {what}, which virtual time does not support (if it \
                     also fails in real time, this is not the cause)"
                );
                self.record_obstacle(process, &predicate);
            }
        }
    }
}
