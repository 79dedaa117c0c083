//! Translates between real process and thread IDs and the virtual IDs that a program sees.
//!
//! Programs mix IDs into their random numbers, so the virtual IDs must depend only on the seed. A call that
//! returns an ID is either emulated here, or executed by the kernel and then has its result replaced.
#![expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]

use std::collections::BTreeMap;
use std::ops::Range;

use nix::errno::Errno;
use nix::libc::{self, c_long};
use rand::RngExt as _;

use super::Tracer;
use super::call::{Call, CallResult, Reply, int};
use super::calls::Handler;
use super::returns::Return;
use crate::scheduler::ThreadId;
use crate::sys::SENDER_OFFSET;

/// The range of virtual process IDs. It lies above Linux's maximum PID, so a signal sent to a virtual ID
/// can't reach an unrelated process. Virtual thread IDs start after this range.
const PROCESS_IDS: Range<i32> = 5_000_000..9_999_999;

/// The system calls that are traced only because they take or return a process or thread ID.
pub(super) const ID_CALLS: &[(c_long, Handler)] = &[
    (libc::SYS_gettid, Tracer::gettid),
    (libc::SYS_getpgid, Tracer::pass_with_real_id),
    (libc::SYS_getsid, Tracer::pass_with_real_id),
    (libc::SYS_getpriority, Tracer::pass_with_real_id),
    (libc::SYS_setpriority, Tracer::pass_with_real_id),
    (libc::SYS_prlimit64, Tracer::pass_with_real_id),
    (libc::SYS_sched_getparam, Tracer::pass_with_real_id),
    (libc::SYS_sched_setparam, Tracer::pass_with_real_id),
    (libc::SYS_sched_getscheduler, Tracer::pass_with_real_id),
    (libc::SYS_sched_setscheduler, Tracer::pass_with_real_id),
];

/// Maps real IDs to virtual IDs. Entries are kept after a process exits, because its parent may still wait
/// for it by its virtual ID.
#[derive(Default)]
pub(super) struct Ids {
    by_real_id: BTreeMap<ThreadId, i32>,
    threads: u16,
}

impl Ids {
    /// Returns the virtual ID for a real ID. The ID of an untraced process is returned unchanged.
    pub(super) fn to_virtual(&self, id: ThreadId) -> i32 {
        self.by_real_id.get(&id).copied().unwrap_or(id)
    }

    /// Returns the real ID for a virtual ID. Other IDs are returned unchanged, because a program can also get
    /// real IDs from `/proc` or from libc's thread structures.
    pub(super) fn to_real(&self, id: i32) -> ThreadId {
        self.by_real_id.iter().find(|(_, virtual_id)| **virtual_id == id).map_or(id, |(real, _)| *real)
    }

    fn insert(&mut self, id: ThreadId, virtual_id: i32) {
        self.by_real_id.retain(|_, other| *other != virtual_id);
        self.by_real_id.insert(id, virtual_id);
    }

    pub(super) fn name_thread(&mut self, id: ThreadId) {
        self.threads = self.threads.wrapping_add(1);
        self.insert(id, PROCESS_IDS.end + 1 + i32::from(self.threads));
    }
}

impl Tracer {
    pub(super) fn name_process(&mut self, id: ThreadId) {
        let virtual_id = self.random.random_range(PROCESS_IDS);
        self.ids.insert(id, virtual_id);
    }

    pub(super) fn getpid(&mut self, call: &Call) -> CallResult {
        Ok(value_of(self.ids.to_virtual(call.process)))
    }

    fn gettid(&mut self, call: &Call) -> CallResult {
        Ok(value_of(self.ids.to_virtual(call.thread)))
    }

    pub(super) fn getppid(&mut self, call: &Call) -> CallResult {
        let parent = self.member(call.process).parent.filter(|parent| self.is_traced(*parent));
        Ok(value_of(parent.map_or(PROCESS_IDS.end, |parent| self.ids.to_virtual(parent))))
    }

    /// Passes a call to the kernel, after replacing the virtual ID in its arguments with the real ID.
    pub(super) fn pass_with_real_id(&mut self, call: &Call) -> CallResult {
        let mut registers = call.registers();
        let is_second =
            matches!(call.number(), libc::SYS_waitid | libc::SYS_getpriority | libc::SYS_setpriority);
        let argument = if is_second { &mut registers.rsi } else { &mut registers.rdi };
        if int(*argument) > 0 {
            *argument = self.ids.to_real(int(*argument)).unsigned_abs().into();
        }
        self.follow(call, registers, Return::Id)
    }

    /// Returns the result of a successful call, with any real ID translated to a virtual ID. For `waitid`,
    /// translates the ID in the output buffer.
    pub(super) fn with_virtual_id(&self, call: &Call, result: u64) -> Result<u64, Errno> {
        let [_, _, information, ..] = call.arguments();
        if matches!(call.number(), libc::SYS_clone | libc::SYS_fork | libc::SYS_vfork | libc::SYS_wait4) {
            return Ok(self.ids.to_virtual(int(result)).unsigned_abs().into());
        }
        if call.number() == libc::SYS_waitid && information != 0 {
            let address = information + SENDER_OFFSET as u64;
            let mut child = [0; 4];
            call.read(address, &mut child)?;
            let child = self.ids.to_virtual(i32::from_ne_bytes(child));
            call.write(address, &child.to_ne_bytes())?;
        }
        Ok(result)
    }
}

fn value_of(id: i32) -> Reply {
    Reply::Value(id.unsigned_abs().into())
}
