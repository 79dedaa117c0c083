//! What a program needs and a cluster does not have. A failure that follows from that is not the program's.
//!
//! Many programs ask for IPv6 or `io_uring`, and do well without. So such a lack is always reported, but it only excuses
//! a crash or a hang that follows right after it, and only if no earlier process on the same host has done without.

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use nix::errno::Errno;
use nix::libc;

use super::Tracer;
use super::call::{Answer, Call};
use super::family::Member;
use crate::scheduler::{ThreadId, Time};

/// A process that is still running this long after a refusal did not need what was refused.
const SURVIVAL: Time = 500_000_000;

/// A host that sends nothing for this long may be hanging.
const HANG: Time = 5_000_000_000;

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
        if !self.is_on_node(process) {
            return;
        }
        let host = self.name_of_host(process).to_owned();
        self.record.gaps.entry(what).or_default().insert(host);

        let since = self.scheduler.now();
        let lacks = &mut self.member_mut(process).lacks;
        if lacks.iter().all(|lack| lack.what != what) {
            lacks.push(Lack { what, since });
        }
    }

    pub(crate) fn suspected_hang(&self) -> Option<String> {
        self.members.iter().find_map(|member| {
            let predicate = explain("stopped responding", self.lack_before_silence(member)?);
            Some(format!("{} {predicate}", self.name_of_host(member.id)))
        })
    }

    /// Returns the last thing that a process lacked, if its host has sent nothing since shortly afterwards.
    fn lack_before_silence(&self, member: &Member) -> Option<&'static str> {
        let hosts = self.hosts.as_ref()?;
        let lack = member.lacks.iter().rfind(|lack| !hosts.needless.contains(&(member.host, lack.what)))?;
        let last_sent = hosts.last_sent.get(&member.host).copied().unwrap_or_default();
        (last_sent < lack.since + SURVIVAL && self.scheduler.now() > lack.since + HANG).then_some(lack.what)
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
                self.record_obstacle(process, &explain("failed", what));
            }
        }
    }
}

fn explain(symptom: &str, what: &str) -> String {
    format!(
        "{symptom} right after it requested {what}, which virtual time does not support (if it also fails in real \
         time, this is not the cause)"
    )
}
