//! Traces a program's threads, and runs one at a time.
//!
//! All other threads are stopped, usually on entry to a system call. The running thread continues until its
//! next traced call, which is [emulated](calls), passed to the kernel, or turned into a [`Wait`]. A call is
//! passed to the kernel only when it cannot block there.
//!
//! The program has its own process group, which it cannot leave. The tracer waits on that group, so it never
//! sees this process's other children. In a cluster there are no other children, so programs may create real
//! process groups.

mod call;
mod calls;
mod clocks;
mod cpuid;
mod files;
mod filter;
mod forks;
mod futex;
mod hosts;
mod ids;
mod input;
mod lifecycle;
mod polling;
mod returns;
mod signal_files;
mod signals;
mod sockets;
mod spins;
mod stalls;
mod start;
mod storage;
mod timers;
mod unsupported;
mod vdso;
mod waits;
mod wall_clocks;
mod watchdog;

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace;
use nix::sys::stat::FileStat;
use nix::unistd::Pid;
use rand_chacha::ChaCha8Rng;

use self::call::{Call, Reply};
use self::files::FileId;
use self::hosts::Hosts;
use self::ids::{ID_CALLS, Ids};
use self::input::Input;
use self::lifecycle::{Member, Thread};
use self::signal_files::SignalFile;
use self::timers::Timer;
use self::waits::Wait;
use self::watchdog::Watchdog;
use crate::disks::Disks;
use crate::network::Network;
use crate::process::{End, Record, Stream};
use crate::scheduler::{Scheduler, ThreadId, Time, Wakeup};
use crate::sys;
pub(crate) use crate::sys::continue_in_child;

/// The virtual time after which one call to `run` stops scheduling threads.
const MAX_LEAD: Time = 1_000_000;
/// How long a cluster's thread sleeps, in virtual time, after the watchdog has interrupted it. This gives a
/// short timeout the chance to kill a runaway process.
const CLUSTER_INTERRUPTION: Time = 100_000_000;
/// The limit on buffered stdout and stderr bytes. Beyond it, `run` returns so that the caller can collect the
/// output.
const MAX_OUTPUT: usize = 1 << 20;
/// The number of [`ID_CALLS`] per thread that take no virtual time. Charging for them would change how saved
/// test cases replay. Only a spinning thread exceeds the limit.
const FREE_ID_QUERIES: u32 = 100;
/// The number of machine-dependent file accesses per thread that take no virtual time (see
/// `answer_for_free`). Otherwise, a different `PATH` or a longer number in a `/proc` file would change the
/// run.
const FREE_FILE_ACCESSES: u32 = 200_000;
/// The signal that reports the end of a system call.
const END_OF_CALL: i32 = libc::SIGTRAP | 0x80;
/// The errors that are returned to the program. Any other error is a tracer failure, such as running out of
/// descriptors.
const PROGRAM_ERRORS: &[Errno] = &[
    Errno::EADDRINUSE,
    Errno::EADDRNOTAVAIL,
    Errno::EAFNOSUPPORT,
    Errno::EAGAIN,
    Errno::EALREADY,
    Errno::EBADF,
    Errno::ECONNABORTED,
    Errno::ECONNREFUSED,
    Errno::ECONNRESET,
    Errno::EFAULT,
    Errno::EINPROGRESS,
    Errno::EINTR,
    Errno::EINVAL,
    Errno::EISCONN,
    Errno::ENETUNREACH,
    Errno::ENOSYS,
    Errno::ENOTCONN,
    Errno::EPERM,
    Errno::ESRCH,
    Errno::ETIMEDOUT,
];

pub(crate) struct Tracer {
    /// The process group to wait on, which has the ID of the program's first process. In a cluster it is 1,
    /// so that `waitpid(-group)` matches every process.
    group: ThreadId,
    hosts: Option<Hosts>,
    scheduler: Scheduler,
    /// The source of the program's random bytes and process ids.
    random: ChaCha8Rng,
    ids: Ids,
    members: Vec<Member>,
    /// The traced threads, in the same order as in the scheduler.
    threads: Vec<Thread>,
    /// New threads whose first stop was reported before their creator's `clone` event.
    early_threads: Vec<ThreadId>,
    /// The `(parent, child)` pairs for exited processes that may not have been reaped yet.
    zombies: Vec<(ThreadId, ThreadId)>,
    /// Processes that the kernel is killing because their parent has ended.
    dying: Vec<ThreadId>,
    timers: Vec<Timer>,
    signal_files: Vec<SignalFile>,
    /// A cached duplicate and `fstat` result of the descriptor that the current system call reads.
    inspected: Option<(OwnedFd, FileStat)>,
    /// True if a thread has run or a timer has fired since the files were last polled.
    may_be_ready: bool,
    /// True if the time in the running thread's [vDSO clock](vdso) must be updated before the thread resumes.
    is_clock_stale: bool,
    input: Input,
    /// Placeholder pipes for stdout and stderr. They stay empty because the tracer intercepts the writes.
    outputs: [(Stream, FileId, io::PipeReader); 2],
    output_size: usize,
    watchdog: Watchdog,
    record: Record,
}

impl Tracer {
    pub(crate) fn record(&self) -> &Record {
        &self.record
    }

    pub(crate) fn record_mut(&mut self) -> &mut Record {
        &mut self.record
    }

    pub(crate) fn network(&mut self) -> Option<&mut Network> {
        Some(&mut self.hosts.as_mut()?.network)
    }

    pub(crate) fn disks(&mut self) -> Option<&mut Disks> {
        Some(&mut self.hosts.as_mut()?.disks)
    }

    pub(crate) fn reseed(&mut self, seed: u64, now: Time) {
        self.scheduler.reseed(seed);
        self.scheduler.advance_to(now);
        if let Some(hosts) = &mut self.hosts {
            hosts.reseed(seed);
        }
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) {
        if self.record.end.is_none() {
            self.input.push(bytes);
        }
    }

    pub(crate) fn backlog(&self) -> usize {
        self.input.backlog()
    }

    pub(crate) fn close_input(&mut self) {
        self.input.close();
    }

    pub(crate) fn now(&self) -> Time {
        self.scheduler.now()
    }

    pub(crate) fn next_wakeup(&self) -> Option<Time> {
        if self.record.end.is_some() {
            return None;
        }
        let input = self.input.has_changed().then(|| self.scheduler.now());
        let arrival = self.hosts.as_ref().and_then(|hosts| hosts.network.next_arrival(self.scheduler.now()));
        [input, arrival, self.scheduler.next_wakeup(), self.next_timer()].into_iter().flatten().min()
    }

    pub(crate) fn run(&mut self, now: Time) -> io::Result<()> {
        self.scheduler.advance_to(now);
        self.output_size = 0;
        let limit = self.scheduler.now().saturating_add(MAX_LEAD);

        if let Some(hosts) = &mut self.hosts {
            let wall_time = clocks::origin(libc::CLOCK_REALTIME) + self.scheduler.now();
            hosts.disks.advance_to(Duration::from_nanos(wall_time));
        }

        // Poll the files that threads are waiting on once, and again only when no thread can run. Each poll
        // costs the tracer a system call.
        let mut look_at_files = true;
        while self.record.end.is_none() {
            self.may_be_ready |= self.fire_timers();
            self.await_dying()?;
            if look_at_files {
                self.look_at_files()?;
            }
            let must_stop = self.scheduler.now() > limit || self.output_size > MAX_OUTPUT;
            let turn = if must_stop { None } else { self.scheduler.next_turn() };
            match turn {
                Some((thread, wakeup)) => self.take_turn(thread, wakeup)?,
                None if look_at_files => return Ok(()),
                None => {}
            }
            look_at_files = turn.is_none();
            if self.scheduler.is_overloaded() {
                self.record.end.get_or_insert(End::Busy);
            }
        }
        self.kill_all();
        Ok(())
    }

    /// Passes on input and network traffic, and wakes the threads whose files have become ready.
    fn look_at_files(&mut self) -> io::Result<()> {
        // If only time has passed since the last poll, no file can have changed unless data is arriving.
        let has_changes = std::mem::take(&mut self.may_be_ready) || self.input.has_changed();
        let has_traffic = self.hosts.as_ref().is_some_and(|hosts| hosts.network.has_traffic());
        if has_changes || has_traffic {
            self.input.fill_pipe();
            self.exchange_network()?;
            self.wake_for_files()?;
        }
        Ok(())
    }

    /// Runs a thread until it waits, ends or is preempted.
    fn take_turn(&mut self, id: ThreadId, wakeup: Wakeup) -> io::Result<()> {
        self.may_be_ready = true;
        self.is_clock_stale = true;
        match self.try_turn(id, wakeup) {
            // `ESRCH` means that the thread was killed, either by the program or externally.
            Err(Errno::ESRCH) => Ok(self.await_end_of_process(id)?),
            result => Ok(result?),
        }
    }

    fn try_turn(&mut self, id: ThreadId, wakeup: Wakeup) -> Result<(), Errno> {
        if let Some((call, wait)) = self.thread(id).stopped_in.take() {
            let process = call.process;
            let was_signalled_early = matches!(wait, Wait::Turn) && self.thread(id).is_signalled;
            let reply = self.end_wait(&call, wait, wakeup);
            if !self.apply_reply(call, reply)? {
                // A signal that arrived before the call was handled interrupts the new wait.
                if was_signalled_early {
                    self.interrupt_wait(process, Some(id));
                }
                return Ok(());
            }
        }
        let mut signal = 0;
        loop {
            let Some(status) = self.run_to_next_stop(id, signal)? else { return Ok(()) };
            signal = 0;
            let keeps_running = match (status >> 16, libc::WSTOPSIG(status)) {
                (libc::PTRACE_EVENT_SECCOMP, _) => self.on_call(id)?,
                (libc::PTRACE_EVENT_CLONE | libc::PTRACE_EVENT_FORK | libc::PTRACE_EVENT_VFORK, _) => {
                    self.on_clone(id)?
                }
                (libc::PTRACE_EVENT_EXEC, _) => return self.on_exec(id),
                (_, END_OF_CALL) => self.on_return(id)?,
                (_, libc::SIGSEGV) if self.emulate_cycle_counter(id)? => !self.scheduler.preempts(id),
                (_, libc::SIGSEGV) if self.emulate_cpuid(id)? => !self.scheduler.preempts(id),
                (_, libc::SIGSTOP) => return self.on_interruption(id),
                // Drop job control signals. A process that really stopped would block the tracer until a real
                // SIGCONT.
                (_, libc::SIGTSTP | libc::SIGTTIN | libc::SIGTTOU) => true,
                (_, other) => {
                    self.name_sender(id, other)?;
                    signal = other;
                    true
                }
            };
            if !keeps_running {
                return Ok(());
            }
        }
    }

    /// Resumes a thread, and returns its wait status when it stops again. Returns `None` if the thread exits
    /// instead.
    fn run_to_next_stop(&mut self, id: ThreadId, signal: i32) -> Result<Option<i32>, Errno> {
        let process = self.thread(id).process;
        if std::mem::take(&mut self.is_clock_stale) {
            self.set_clock(process, id)?;
        }
        // Let concurrent program starts finish first, because their forked children may keep this program's
        // pipes open.
        forks::wait_for_exec();
        let _watch = self.watchdog.watch(process, id);
        let stops_at_return = self.thread(id).followed.is_some();
        sys::resume(id, signal, stops_at_return)?;
        self.await_stop(id)
    }

    /// Waits for the running thread to stop, and returns its wait status. Returns `None` if the thread exits
    /// instead.
    fn await_stop(&mut self, id: ThreadId) -> Result<Option<i32>, Errno> {
        let process = self.thread(id).process;
        loop {
            let (reported, status) = sys::wait(self.group)?;
            if libc::WIFSTOPPED(status) {
                // Accept an `exec` event under any ID, because `exec` changes the thread's ID to the PID.
                if reported == id || status >> 16 == libc::PTRACE_EVENT_EXEC {
                    return Ok(Some(status));
                }
                self.early_threads.push(reported);
            } else if reported == id && id != process && !self.thread(id).is_exiting {
                self.await_end_of_process(id)?;
                return Ok(None);
            } else {
                self.on_exit(reported, status);
                if !self.is_traced(id) {
                    return Ok(None);
                }
            }
        }
    }

    /// Handles entry to a traced call. Returns true if the thread keeps running.
    fn on_call(&mut self, id: ThreadId) -> Result<bool, Errno> {
        self.record.calls += 1;
        let call = Call::from_thread(self.thread(id).process, id)?;
        if std::mem::take(&mut self.thread(id).needs_cpuid_trap) {
            let reply = self.trap_cpuid(&call);
            return self.apply_reply(call, reply);
        }
        self.is_clock_stale |= !vdso::REVEALS_NO_TIME.contains(&call.number());
        if self.thread(id).free_calls < FREE_ID_QUERIES
            && let Some((_, handler)) = ID_CALLS.iter().find(|(number, _)| *number == call.number())
        {
            self.thread(id).free_calls += 1;
            let reply = handler(self, &call);
            return self.apply_reply(call, reply);
        }
        if self.thread(id).free_calls < FREE_FILE_ACCESSES
            && let Some(reply) = self.answer_for_free(&call)
        {
            self.thread(id).free_calls += 1;
            return self.apply_reply(call, reply);
        }
        let must_stop = self.scheduler.preempts(id) || self.output_size > MAX_OUTPUT || self.stalls(&call);
        let reply = if must_stop { Ok(Reply::Wait(Wait::Turn)) } else { self.answer(&call) };
        self.apply_reply(call, reply)
    }

    /// Applies `reply`, and returns true if the thread keeps running. An error in `PROGRAM_ERRORS` becomes
    /// the call's result.
    fn apply_reply(&mut self, call: Call, reply: Result<Reply, Errno>) -> Result<bool, Errno> {
        // Drop our duplicate of the descriptor, because it would keep the file open after the program closes
        // it.
        self.inspected = None;
        match reply {
            Ok(Reply::Kernel) => {}
            Ok(Reply::Value(value)) => call.skip(value)?,
            Err(error) if PROGRAM_ERRORS.contains(&error) => call.skip((-(error as i64)).cast_unsigned())?,
            Err(error) => return Err(error),
            Ok(Reply::Wait(wait)) => {
                let id = call.thread;
                self.thread(id).stopped_in = Some((call, wait));
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Handles a thread that the watchdog stopped for running or blocking too long. Puts it to sleep so that
    /// other threads can run, because it may be waiting for one of them.
    fn on_interruption(&mut self, id: ThreadId) -> Result<(), Errno> {
        let call = ptrace::getregs(Pid::from_raw(id))?.orig_rax.cast_signed();
        let (leak, end) = if call < 0 {
            ("a second of computing without a system call", End::Computing)
        } else {
            ("a system call that waits in real time", End::Blocked(calls::blocking_name(call)))
        };
        self.count_leak(leak);
        self.scheduler
            .force_sleep(id, if self.hosts.is_some() { CLUSTER_INTERRUPTION } else { 10 * MAX_LEAD });
        self.scheduler.charge_interruption();
        if self.scheduler.is_overloaded() {
            self.record.end = Some(end);
            let process = self.thread(id).process;
            self.record_obstacle(process, &end.to_string());
        } else if call < 0 && self.hosts.is_some() {
            self.park_spinning_thread(id)?;
        }
        Ok(())
    }

    fn count_leak(&mut self, name: &'static str) {
        *self.record.leaks.entry(name).or_default() += 1;
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        self.kill_all();
    }
}
