//! Emulates timers that send a signal or make a file readable. The kernel never sees their deadlines.

use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::{fs, mem};

use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::Tracer;
use super::call::{Call, CallResult, Reply, SUCCESS, int};
use super::clocks::{MICROSECOND, NANOSECOND, SECOND, is_cpu_clock, is_wall_clock, read_time, write_time};
use super::signals::{bit, pending_signals};
use crate::scheduler::{ThreadId, Time};
use crate::sys;

/// The size of a `timespec` or `timeval`, in bytes. An `itimerspec` or `itimerval` holds two: the interval,
/// then the first expiry.
const TIME_SIZE: u64 = 16;

/// Identifies a timer within its process.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Name {
    Alarm,
    Posix(i32),
    Descriptor(i32),
}

enum Effect {
    None,
    Alarm,
    /// The signal of a POSIX timer. It goes to the whole process unless `thread` is set.
    Signal {
        signal: i32,
        timer: i32,
        value: u64,
        thread: Option<ThreadId>,
    },
    Readable(OwnedFd),
}

pub(super) struct Timer {
    pub(super) process: ThreadId,
    name: Name,
    effect: Effect,
    clock: i32,
    due: Option<Time>,
    /// The period of a repeating timer, or 0 for a timer that fires once.
    interval: Time,
    /// True if the deadline is an absolute wall-clock time, so that it moves when the clock jumps.
    follows_wall_clock: bool,
}

impl Timer {
    /// Adjusts the timer after the wall clock has jumped ahead by this many nanoseconds.
    pub(super) fn follow_jump(&mut self, jump: i64) {
        if self.follows_wall_clock {
            self.due = self.due.map(|due| due.saturating_add_signed(jump.saturating_neg()));
        }
    }
}

impl Tracer {
    pub(super) fn next_timer(&self) -> Option<Time> {
        self.timers.iter().filter_map(|timer| timer.due).min()
    }

    /// Fires all due timers. Returns true if there were any.
    pub(super) fn fire_timers(&mut self) -> bool {
        let now = self.scheduler.now();
        if self.next_timer().is_none_or(|due| due > now) {
            return false;
        }
        for position in 0..self.timers.len() {
            // The list can shrink during this loop, because a timer's signal may kill a process and remove
            // its timers.
            let Some(timer) = self.timers.get_mut(position) else { break };
            let Some(due) = timer.due.filter(|due| *due <= now) else { continue };
            // Schedule the next expiration, skipping any that were missed. A zero interval disarms the timer.
            timer.due = (now - due)
                .checked_rem(timer.interval)
                .map(|late| (now - late).saturating_add(timer.interval));

            // Ignore errors. Firing only fails if the process was killed, which is detected when it next
            // runs.
            let process = timer.process;
            let _ = match timer.effect {
                Effect::None => Ok(()),
                Effect::Alarm => self.send_signal(process, None, libc::SIGALRM),
                Effect::Signal { signal: libc::SIGKILL, .. } => {
                    self.send_signal(process, None, libc::SIGKILL)
                }
                Effect::Signal { signal, timer, value, thread } => {
                    let thread = thread.or_else(|| self.receiver(process, signal));
                    // Skip the signal if it is still pending, as Linux does for timers. Real-time signals
                    // sent by the tracer would otherwise pile up.
                    if pending_signals(thread.unwrap_or(process)) & bit(signal) != 0 {
                        continue;
                    }
                    let sent = sys::signal_timer(process, thread, signal, timer, value);
                    self.interrupt_wait(process, thread);
                    sent
                }
                Effect::Readable(ref file) => expire(file),
            };
        }
        true
    }

    #[expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]
    pub(super) fn alarm(&mut self, call: &Call) -> CallResult {
        let seconds = Time::from(int(call.arguments()[0]).cast_unsigned());
        let due = (seconds > 0).then(|| self.after(seconds * SECOND));
        let position = self.alarm_timer(call);
        self.timers[position].interval = 0;
        let previous = mem::replace(&mut self.timers[position].due, due);
        Ok(Reply::Value(self.time_left(previous.unwrap_or(0)).div_ceil(SECOND)))
    }

    pub(super) fn setitimer(&mut self, call: &Call) -> CallResult {
        let [kind, setting, previous, ..] = call.arguments();
        if int(kind) != libc::ITIMER_REAL {
            self.count_leak("setitimer for CPU time");
            return Ok(Reply::Kernel);
        }
        let position = self.alarm_timer(call);
        self.arm(call, position, 0, [setting, previous], MICROSECOND)
    }

    pub(super) fn timer_create(&mut self, call: &Call) -> CallResult {
        let [clock, event, result, ..] = call.arguments();
        if is_cpu_clock(int(clock)) {
            self.count_leak("timer_create for CPU time");
            return Ok(Reply::Kernel);
        }
        // Use high IDs for emulated timers, so that they don't collide with the kernel's IDs, which start
        // at 0.
        let mut numbers = 1 << 20..i32::MAX;
        let timer = numbers.find(|number| self.find_timer(call, Name::Posix(*number)).is_none());
        let timer = timer.ok_or(Errno::EAGAIN)?;

        let mut effect = Effect::Signal {
            signal: libc::SIGALRM,
            timer,
            value: timer.cast_unsigned().into(),
            thread: None,
        };
        if event != 0 {
            // A `sigevent` begins with a value, the signal, the way to deliver it, and a thread.
            let [value, fields, thread] = call.read_words(event)?;
            let signal = int(fields);
            effect = match int(fields >> 32) {
                libc::SIGEV_NONE => Effect::None,
                _ if !(1..=64).contains(&signal) => return Err(Errno::EINVAL),
                libc::SIGEV_THREAD_ID => {
                    Effect::Signal { signal, timer, value, thread: Some(self.ids.to_real(int(thread))) }
                }
                _ => Effect::Signal { signal, timer, value, thread: None },
            };
        }
        call.write(result, &timer.to_ne_bytes())?;
        self.add_timer(call, Name::Posix(timer), effect, int(clock));
        SUCCESS
    }

    /// Handles `getitimer`, `timer_gettime` and `timerfd_gettime`.
    pub(super) fn get_timer(&mut self, call: &Call) -> CallResult {
        let [which, result, ..] = call.arguments();
        let (name, unit) = match call.number() {
            libc::SYS_timer_gettime => (Name::Posix(int(which)), NANOSECOND),
            libc::SYS_timerfd_gettime => (Name::Descriptor(int(which)), NANOSECOND),
            _ if int(which) == libc::ITIMER_REAL => (Name::Alarm, MICROSECOND),
            _ => return Ok(Reply::Kernel),
        };
        let Some(position) = self.find_timer(call, name) else { return Ok(Reply::Kernel) };
        self.write_setting(call, position, result, unit)?;
        SUCCESS
    }

    fn write_setting(&self, call: &Call, position: usize, address: u64, unit: Time) -> Result<(), Errno> {
        if address == 0 {
            return Ok(());
        }
        let timer = &self.timers[position];
        write_time(call, address, timer.interval, unit)?;
        write_time(call, address + TIME_SIZE, self.time_left(timer.due.unwrap_or(0)), unit)
    }

    pub(super) fn timer_settime(&mut self, call: &Call) -> CallResult {
        let [number, flags, setting, previous, ..] = call.arguments();
        let Some(position) = self.find_timer(call, Name::Posix(int(number))) else {
            return Ok(Reply::Kernel);
        };
        self.arm(call, position, int(flags), [setting, previous], NANOSECOND)
    }

    pub(super) fn timer_delete(&mut self, call: &Call) -> CallResult {
        let name = Name::Posix(int(call.arguments()[0]));
        let Some(position) = self.find_timer(call, name) else { return Ok(Reply::Kernel) };
        self.timers.remove(position);
        SUCCESS
    }

    pub(super) fn timerfd_settime(&mut self, call: &Call) -> CallResult {
        let [descriptor, flags, setting, previous, ..] = call.arguments();
        let file = self.copy_descriptor(call, int(descriptor))?;
        sys::set_timer_file(&file, false)?;
        let details =
            fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd())).unwrap_or_default();
        let clock = details.lines().find_map(|line| line.strip_prefix("clockid:")?.trim().parse().ok());

        // Keep the timer's entry, which holds its old setting, unless the descriptor has been closed and
        // reused for another timer.
        let name = Name::Descriptor(int(descriptor));
        if let Some(position) = self.find_timer(call, name) {
            let timer = self.timers.remove(position);
            if matches!(&timer.effect, Effect::Readable(old) if sys::is_same_file(old, &file)) {
                // Move it to the end, so that timers with equal deadlines fire in the order they were set.
                let last = self.timers.len();
                self.timers.push(timer);
                return self.arm(call, last, int(flags), [setting, previous], NANOSECOND);
            }
        }
        let position =
            self.add_timer(call, name, Effect::Readable(file), clock.unwrap_or(libc::CLOCK_MONOTONIC));
        self.arm(call, position, int(flags), [setting, previous], NANOSECOND)
    }

    /// Arms a timer with the setting at `addresses[0]`, and writes the old setting to `addresses[1]`.
    fn arm(
        &mut self,
        call: &Call,
        position: usize,
        flags: i32,
        addresses: [u64; 2],
        unit: Time,
    ) -> CallResult {
        let [setting, previous] = addresses;
        let interval = read_time(call, setting, unit)?.ok_or(Errno::EFAULT)?;
        let first = read_time(call, setting + TIME_SIZE, unit)?.ok_or(Errno::EFAULT)?;
        self.write_setting(call, position, previous, unit)?;
        let clock = self.timers[position].clock;
        let is_absolute = flags & libc::TIMER_ABSTIME != 0;
        self.timers[position].due = match first {
            0 => None,
            _ if is_absolute => Some(first.saturating_sub(self.origin_for(call.process, clock))),
            _ => Some(self.after(first)),
        };
        self.timers[position].follows_wall_clock = is_absolute && is_wall_clock(clock);
        self.timers[position].interval = interval;
        SUCCESS
    }

    fn alarm_timer(&mut self, call: &Call) -> usize {
        let existing = self.find_timer(call, Name::Alarm);
        existing.unwrap_or_else(|| self.add_timer(call, Name::Alarm, Effect::Alarm, 0))
    }

    fn find_timer(&self, call: &Call, name: Name) -> Option<usize> {
        self.timers.iter().position(|timer| timer.process == call.process && timer.name == name)
    }

    fn add_timer(&mut self, call: &Call, name: Name, effect: Effect, clock: i32) -> usize {
        let process = call.process;
        self.timers.push(Timer {
            process,
            name,
            effect,
            clock,
            due: None,
            interval: 0,
            follows_wall_clock: false,
        });
        self.timers.len() - 1
    }
}

/// Makes a `timerfd` expire, and waits until it is readable, because the kernel fires it asynchronously.
fn expire(file: &OwnedFd) -> Result<(), Errno> {
    sys::set_timer_file(file, true)?;
    while poll(&mut [PollFd::new(file.as_fd(), PollFlags::POLLIN)], PollTimeout::NONE) == Err(Errno::EINTR) {}
    Ok(())
}
