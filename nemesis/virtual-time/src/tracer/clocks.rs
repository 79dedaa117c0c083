//! Emulates the system calls that read clocks or sleep.
#![expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;

use super::Tracer;
use super::call::{Call, CallResult, Reply, SUCCESS, int};
use super::waits::Wait;
use crate::scheduler::{ThreadId, Time};

pub(super) const SECOND: Time = 1_000_000_000;
pub(super) const MILLISECOND: Time = 1_000_000;
/// The sub-second units of a `timeval` and a `timespec`, respectively.
pub(super) const MICROSECOND: Time = 1_000;
pub(super) const NANOSECOND: Time = 1;

/// The wall clock's value at time 0: 2030-01-01, 00:00 UTC.
const WALL_ORIGIN: Time = 1_893_456_000 * SECOND;
/// The monotonic clocks' value at time 0. It is large so that programs can subtract durations without
/// underflow.
const MONOTONIC_ORIGIN: Time = 100_000 * SECOND;
/// A thread that sleeps for less than this is treated as spinning, and its sleeps get exponentially longer.
const MIN_SLEEP: Time = 100 * MICROSECOND;
/// The Go runtime's `sysmon` thread sleeps for 20 µs to 10 ms. In a cluster, its shortest sleep is extended
/// to the longest, because it would otherwise make a large share of all traced calls.
const GO_MONITOR_MIN_SLEEP: Time = 20 * MICROSECOND;
const GO_MONITOR_MAX_SLEEP: Time = 10 * MILLISECOND;
/// In a cluster, a nonzero `nanosleep` below `MIN_SLEEP` is extended to at least this duration.
const MIN_CLUSTER_SLEEP: Time = 2 * MILLISECOND;
/// The length of the clock tick that `times(2)` counts in.
pub(super) const TICK: Time = 10 * MILLISECOND;

const RDTSC: [u8; 2] = [0x0f, 0x31];
const RDTSCP: [u8; 3] = [0x0f, 0x01, 0xf9];

/// Returns a clock's value at time 0.
pub(super) fn origin(clock: i32) -> Time {
    if is_wall_clock(clock) { WALL_ORIGIN } else { MONOTONIC_ORIGIN }
}

pub(super) fn is_wall_clock(clock: i32) -> bool {
    matches!(
        clock,
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_REALTIME_ALARM | libc::CLOCK_TAI
    )
}

pub(super) fn is_cpu_clock(clock: i32) -> bool {
    // Negative numbers name the CPU time of a process or thread.
    matches!(clock, libc::CLOCK_PROCESS_CPUTIME_ID | libc::CLOCK_THREAD_CPUTIME_ID | ..0)
}

/// Reads a `timespec` or a `timeval`. Returns `None` for a null address.
pub(super) fn read_time(call: &Call, address: u64, unit: Time) -> Result<Option<Time>, Errno> {
    if address == 0 {
        return Ok(None);
    }
    let [seconds, fraction] = call.read_words(address)?;
    if seconds.cast_signed() < 0 || fraction.cast_signed() < 0 {
        return Err(Errno::EINVAL);
    }
    Ok(Some(seconds.saturating_mul(SECOND).saturating_add(fraction.saturating_mul(unit))))
}

pub(super) fn write_time(call: &Call, address: u64, time: Time, unit: Time) -> Result<(), Errno> {
    call.write_words(address, &[time / SECOND, time % SECOND / unit])
}

impl Tracer {
    fn reading(&mut self, process: ThreadId, clock: i32) -> Time {
        if is_cpu_clock(clock) {
            return self.member(process).cpu_time;
        }
        self.count_wrong_reading(process, clock);
        self.origin_for(process, clock) + self.scheduler.now()
    }

    /// Advances the virtual clock by the cost of one system call, and adds that cost to the process's CPU
    /// time.
    pub(super) fn charge(&mut self, call: &Call) {
        let before = self.scheduler.now();
        self.scheduler.charge(call.thread);
        self.member_mut(call.process).cpu_time += self.scheduler.now() - before;
    }

    /// Returns the current time plus `delay`.
    pub(super) fn after(&self, delay: Time) -> Time {
        self.scheduler.now().saturating_add(delay)
    }

    pub(super) fn time_left(&self, deadline: Time) -> Time {
        deadline.saturating_sub(self.scheduler.now())
    }

    pub(super) fn clock_gettime(&mut self, call: &Call) -> CallResult {
        let [clock, result, ..] = call.arguments();
        write_time(call, result, self.reading(call.process, int(clock)), NANOSECOND)?;
        SUCCESS
    }

    pub(super) fn gettimeofday(&mut self, call: &Call) -> CallResult {
        let [result, zone, ..] = call.arguments();
        write_time(call, result, self.reading(call.process, libc::CLOCK_REALTIME), MICROSECOND)?;
        call.write_words(zone, &[0])?;
        SUCCESS
    }

    pub(super) fn time(&mut self, call: &Call) -> CallResult {
        let seconds = self.reading(call.process, libc::CLOCK_REALTIME) / SECOND;
        call.write_words(call.arguments()[0], &[seconds])?;
        Ok(Reply::Value(seconds))
    }

    pub(super) fn times(&mut self, call: &Call) -> CallResult {
        call.write_words(call.arguments()[0], &[self.member(call.process).cpu_time / TICK, 0, 0, 0])?;
        Ok(Reply::Value(self.reading(call.process, libc::CLOCK_MONOTONIC) / TICK))
    }

    /// Emulates `getrusage`. Reports all CPU time as user time, and zero for every other field.
    pub(super) fn getrusage(&mut self, call: &Call) -> CallResult {
        let [_, usage, ..] = call.arguments();
        call.write(usage, &[0; size_of::<libc::rusage>()])?;
        write_time(call, usage, self.member(call.process).cpu_time, MICROSECOND)?;
        SUCCESS
    }

    pub(super) fn nanosleep(&mut self, call: &Call) -> CallResult {
        let [length, remainder, ..] = call.arguments();
        let length = read_time(call, length, NANOSECOND)?.ok_or(Errno::EFAULT)?;
        self.sleep(call, self.after(length), remainder)
    }

    pub(super) fn clock_nanosleep(&mut self, call: &Call) -> CallResult {
        let [clock, flags, time, remainder, ..] = call.arguments();
        let time = read_time(call, time, NANOSECOND)?.ok_or(Errno::EFAULT)?;
        if int(flags) & libc::TIMER_ABSTIME == 0 {
            self.sleep(call, self.after(time), remainder)
        } else {
            self.sleep(call, time.saturating_sub(self.origin_for(call.process, int(clock))), 0)
        }
    }

    pub(super) fn sched_yield(&mut self, call: &Call) -> CallResult {
        self.scheduler.force_sleep(call.thread, 0);
        Ok(Reply::Wait(Wait::Yield))
    }

    fn sleep(&mut self, call: &Call, deadline: Time, remainder: u64) -> CallResult {
        let thread = call.thread;
        // A plain `nanosleep` suggests a Go program, because glibc uses `clock_nanosleep`.
        let may_be_go = self.hosts.is_some() && call.number() == libc::SYS_nanosleep;
        match self.time_left(deadline) {
            GO_MONITOR_MIN_SLEEP if may_be_go => self.scheduler.force_sleep(thread, GO_MONITOR_MAX_SLEEP),
            1..MIN_SLEEP if may_be_go => self.scheduler.force_sleep(thread, MIN_CLUSTER_SLEEP),
            length @ ..MIN_SLEEP => self.scheduler.force_sleep(thread, length),
            _ => self.scheduler.wait(thread, Some(deadline)),
        }
        Ok(Reply::Wait(Wait::Sleep { deadline, remainder }))
    }

    /// Emulates `rdtsc` and `rdtscp`, which are configured to raise SIGSEGV. Returns false if the thread
    /// stopped at a different instruction.
    pub(super) fn emulate_cycle_counter(&mut self, thread: ThreadId) -> Result<bool, Errno> {
        let stopped = Call::from_thread(self.thread(thread).process, thread)?;
        let mut registers = stopped.registers();
        let mut code = [0; RDTSCP.len()];
        if stopped.read(registers.rip, &mut code).is_err() {
            return Ok(false);
        }
        if code == RDTSCP {
            registers.rip += RDTSCP.len() as u64;
            registers.rcx = 0;
        } else if code.starts_with(&RDTSC) {
            registers.rip += RDTSC.len() as u64;
        } else {
            return Ok(false);
        }
        self.charge(&stopped);
        let cycles = self.reading(stopped.process, libc::CLOCK_MONOTONIC);
        registers.rdx = cycles >> 32;
        registers.rax = cycles & u64::from(u32::MAX);
        ptrace::setregs(Pid::from_raw(thread), registers)?;
        Ok(true)
    }
}
