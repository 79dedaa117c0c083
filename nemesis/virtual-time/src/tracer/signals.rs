//! Handles the signals that traced processes send and wait for.
//!
//! A signal for a stopped thread stays pending until the thread is resumed, so delivery depends only on the
//! scheduler. The tracer only has to end any wait that the signal would have interrupted.

use std::fs;

use nix::errno::Errno;
use nix::libc;
use nix::unistd::{Pid, getpgid};

use super::Tracer;
use super::call::{Call, CallResult, Reply, SUCCESS, int};
use super::clocks::{NANOSECOND, read_time};
use super::lifecycle::Member;
use super::returns::Return;
use super::waits::Wait;
use crate::scheduler::ThreadId;
use crate::sys;

/// The signals that do nothing unless they have a handler.
const HARMLESS: u64 = bit(libc::SIGCHLD) | bit(libc::SIGURG) | bit(libc::SIGWINCH) | bit(libc::SIGCONT);

/// The internal signals that libc uses for `pthread_cancel`, and to apply `setuid` to all threads.
const LIBC_SIGNALS: [i32; 2] = [32, 33];

/// The null signal. Sending it only checks whether the target process exists.
const PROBE: i32 = 0;

pub(super) const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// The contents of a thread's `/proc/ID/status`, which lists its pending, blocked and ignored signals.
struct Status(String);

impl Status {
    fn read(thread: ThreadId) -> Status {
        Status(fs::read_to_string(format!("/proc/{thread}/status")).unwrap_or_default())
    }

    fn pending(&self) -> u64 {
        self.set("SigPnd:") | self.set("ShdPnd:")
    }

    fn set(&self, name: &str) -> u64 {
        let digits = self.0.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        u64::from_str_radix(digits.trim(), 16).unwrap_or_default()
    }
}

/// Returns the signals that are pending for a thread or its process.
pub(super) fn pending_signals(thread: ThreadId) -> u64 {
    Status::read(thread).pending()
}

/// True if the thread has a pending signal that would interrupt a blocking call. If `blocked` is set, it is
/// used instead of the thread's signal mask.
pub(super) fn has_signal(thread: ThreadId, blocked: Option<u64>) -> bool {
    let status = Status::read(thread);
    let ignored = status.set("SigIgn:") | (HARMLESS & !status.set("SigCgt:"));
    status.pending() & !ignored & !blocked.unwrap_or_else(|| status.set("SigBlk:")) != 0
}

/// True if a pending signal ends this wait.
fn is_interrupted(thread: ThreadId, wait: &Wait) -> bool {
    // Check the awaited set separately, because `sigtimedwait` also accepts signals that the thread ignores.
    let is_awaited = matches!(wait, Wait::Signal { awaited, .. } if pending_signals(thread) & awaited != 0);
    is_awaited || has_signal(thread, wait.blocked_signals())
}

impl Tracer {
    pub(super) fn kill(&mut self, call: &Call) -> CallResult {
        let [target, signal, ..] = call.arguments().map(int);
        if target <= 0 && self.hosts.is_some() {
            return self.kill_group(call, -target, signal);
        }
        let named = if target == 0 { self.group } else { self.ids.to_real(target.saturating_abs()) };
        if !self.threads.iter().any(|thread| thread.process == named) {
            // Signaling a zombie succeeds until its parent reaps it.
            self.forget_reaped();
            let is_zombie = self.zombies.iter().any(|(_, child)| *child == named);
            return if is_zombie { SUCCESS } else { Ok(Reply::Kernel) };
        }

        // Outside a cluster, programs can't create process groups. So treat a process and its descendants as
        // a group.
        let processes = if target > 0 { vec![named] } else { self.with_descendants(named) };
        for process in processes {
            if self.is_traced(process) {
                self.send_signal(process, None, signal)?;
            }
        }
        SUCCESS
    }

    /// Signals a real process group. Group 0 means the caller's group.
    fn kill_group(&mut self, call: &Call, group: ThreadId, signal: i32) -> CallResult {
        let group_of = |process| getpgid(Some(Pid::from_raw(process))).map(Pid::as_raw);
        let group = if group == 0 { group_of(call.process)? } else { group };

        // A signal from another host comes from the test harness and is meant for a whole node, so include
        // descendants that have left the group. Signal 0 and SIGKILL go to all of them. Other signals only go
        // to orphans, because the harness finds the other descendants itself.
        let caller = self.member(call.process).host;
        let family = self.with_descendants(group);
        let is_daemon = |member: &Member| {
            let is_of_node = member.host != caller && member.ancestors.contains(&group);
            is_of_node && (matches!(signal, PROBE | libc::SIGKILL) || !family.contains(&member.id))
        };
        let members =
            self.members.iter().filter(|member| group_of(member.id) == Ok(group) || is_daemon(member));
        let processes: Vec<ThreadId> = members.map(|member| member.id).collect();
        if processes.is_empty() {
            // The group has no live process. Let the kernel check for zombies, with two exceptions: signal 0
            // should ignore zombies, and `kill(-1)` would signal every process.
            return if group == 1 || signal == PROBE { Err(Errno::ESRCH) } else { Ok(Reply::Kernel) };
        }
        for process in processes {
            if self.is_traced(process) {
                self.send_signal(process, None, signal)?;
            }
        }
        SUCCESS
    }

    pub(super) fn kill_thread(&mut self, call: &Call) -> CallResult {
        let [first, second, third, ..] = call.arguments().map(int);
        let (thread, signal) =
            if call.number() == libc::SYS_tkill { (first, second) } else { (second, third) };
        let thread = self.ids.to_real(thread);
        if !self.is_traced(thread) {
            return Ok(Reply::Kernel);
        }
        let process = self.thread(thread).process;
        self.send_signal(process, Some(thread), signal)?;
        SUCCESS
    }

    /// Handles `sigqueue`. The kernel sends the signal, because it carries a value and the sender's ID.
    pub(super) fn queue_signal(&mut self, call: &Call) -> CallResult {
        let mut registers = call.registers();
        let process = self.ids.to_real(int(registers.rdi));
        registers.rdi = process.cast_unsigned().into();
        if call.number() == libc::SYS_rt_tgsigqueueinfo {
            registers.rsi = self.ids.to_real(int(registers.rsi)).cast_unsigned().into();
        }
        self.follow(call, registers, Return::Signalled(process))
    }

    pub(super) fn await_signal(&mut self, call: &Call) -> CallResult {
        let [set, _, timeout, ..] = call.arguments();
        let (blocked, awaited, timeout) = match call.number() {
            libc::SYS_rt_sigsuspend => (Some(call.read_words::<1>(set)?[0]), 0, None),
            libc::SYS_rt_sigtimedwait => {
                let [awaited] = call.read_words(set)?;
                let blocked = Status::read(call.thread).set("SigBlk:") & !awaited;
                (Some(blocked), awaited, read_time(call, timeout, NANOSECOND)?)
            }
            _ => (None, 0, None),
        };
        let wait = Wait::Signal { blocked, awaited };
        if is_interrupted(call.thread, &wait) {
            return Ok(Reply::Kernel);
        }
        self.scheduler.wait(call.thread, timeout.map(|delay| self.after(delay)));
        Ok(Reply::Wait(wait))
    }

    pub(super) fn send_signal(
        &mut self,
        process: ThreadId,
        thread: Option<ThreadId>,
        signal: i32,
    ) -> Result<(), Errno> {
        // Emulate stopping in the scheduler, because a real stop would block in real time.
        if matches!(signal, libc::SIGSTOP | libc::SIGCONT) {
            for thread in self.threads.iter().filter(|thread| thread.process == process) {
                self.scheduler.suspend(thread.id, signal == libc::SIGSTOP);
            }
        }
        if signal == libc::SIGSTOP {
            return Ok(());
        }
        let thread = thread.or_else(|| self.receiver(process, signal));
        sys::signal(process, thread, signal)?;
        if signal == libc::SIGKILL {
            // SIGKILL takes effect in real time, even on a stopped tracee. Wait for the exit to keep the run
            // deterministic.
            return self.await_end_of_process(process);
        }
        self.interrupt_wait(process, thread);
        Ok(())
    }

    /// Makes libc's internal signals appear to come from the receiving process. The tracer is their real
    /// sender, and libc would ignore them.
    pub(super) fn name_sender(&mut self, thread: ThreadId, signal: i32) -> Result<(), Errno> {
        if !LIBC_SIGNALS.contains(&signal) {
            return Ok(());
        }
        let process = self.thread(thread).process;
        sys::set_sender(thread, self.ids.to_virtual(process))
    }

    /// Chooses the thread that receives a process-directed signal. As in Linux, this is the main thread
    /// unless it blocks the signal. The kernel would pick whichever thread is resumed first.
    pub(super) fn receiver(&self, process: ThreadId, signal: i32) -> Option<ThreadId> {
        if !(1..=64).contains(&signal) {
            return None;
        }
        let mut threads = self.threads.iter().filter(|thread| thread.process == process);
        let receiver = threads.find(|thread| {
            let blocked = match &thread.stopped_in {
                Some((call, _)) if call.number() == libc::SYS_exit => return false,
                Some((_, wait)) => wait.blocked_signals(),
                None => None,
            };
            blocked.unwrap_or_else(|| Status::read(thread.id).set("SigBlk:")) & bit(signal) == 0
        });
        receiver.map(|thread| thread.id)
    }

    /// Wakes the first waiting thread that can receive a pending signal. `only` limits the choice to one
    /// thread.
    pub(super) fn interrupt_wait(&mut self, process: ThreadId, only: Option<ThreadId>) {
        self.update_signal_files(process);
        for thread in &mut self.threads {
            if thread.process != process || only.is_some_and(|id| id != thread.id) {
                continue;
            }
            let wait = match &thread.stopped_in {
                None | Some((_, Wait::Yield | Wait::Sync(_) | Wait::LastThread)) => continue,
                Some((_, wait)) => wait,
            };
            if is_interrupted(thread.id, wait) {
                thread.is_signalled = true;
                self.scheduler.wake(thread.id);
                return;
            }
        }
    }
}
