//! The ids of processes and threads, as the program sees them.
//!
//! Programs mix ids into their random numbers, so the ids come from the seed. The kernel knows only the real
//! ones. The calls that return an id are therefore answered here, or followed to their end, where the result
//! is replaced.
#![expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]

use std::collections::BTreeMap;
use std::ops::Range;

use nix::errno::Errno;
use nix::libc::{self, c_long};
use rand::RngExt as _;

use super::Tracer;
use super::call::{Answer, Call, Reply, int};
use super::calls::Handler;
use super::returns::Return;
use crate::scheduler::ThreadId;
use crate::sys::SENDER_OFFSET;

/// Above the largest id that Linux gives, so that a signal to such an id cannot reach another program.
/// Threads are numbered from the end of this range.
const PROCESS_IDS: Range<i32> = 5_000_000..9_999_999;

/// The calls that are traced only because they take or return an id.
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

/// The virtual id for each real one. An entry outlives its process, whose parent still waits for it by that
/// id.
#[derive(Default)]
pub(super) struct Ids {
    by_real_id: BTreeMap<ThreadId, i32>,
    threads: u16,
}

impl Ids {
    /// An id that is not the program's stays as it is.
    pub(super) fn to_virtual(&self, id: ThreadId) -> i32 {
        self.by_real_id.get(&id).copied().unwrap_or(id)
    }

    /// A real id stays as it is: the program can learn one from `/proc`, and libc keeps those of its threads.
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

    pub(super) fn getpid(&mut self, call: &Call) -> Answer {
        Ok(value_of(self.ids.to_virtual(call.process)))
    }

    fn gettid(&mut self, call: &Call) -> Answer {
        Ok(value_of(self.ids.to_virtual(call.thread)))
    }

    pub(super) fn getppid(&mut self, call: &Call) -> Answer {
        let parent = self.member(call.process).parent.filter(|parent| self.is_traced(*parent));
        Ok(value_of(parent.map_or(PROCESS_IDS.end, |parent| self.ids.to_virtual(parent))))
    }

    /// Passes a call to the kernel, with the real id in place of the one that it names.
    pub(super) fn pass_with_real_id(&mut self, call: &Call) -> Answer {
        let mut registers = call.registers();
        let is_second =
            matches!(call.number(), libc::SYS_waitid | libc::SYS_getpriority | libc::SYS_setpriority);
        let argument = if is_second { &mut registers.rsi } else { &mut registers.rdi };
        if int(*argument) > 0 {
            *argument = self.ids.to_real(int(*argument)).unsigned_abs().into();
        }
        self.follow(call, registers, Return::Id)
    }

    /// The result of a call that has succeeded, with the virtual id in place of a real one.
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
