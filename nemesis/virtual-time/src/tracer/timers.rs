//! Timers that send a signal or make a file readable. The kernel's own are never armed.

use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::{fs, mem};

use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::Tracer;
use super::call::{Answer, Call, Reply, SUCCESS, int};
use super::clocks::{MICROSECOND, NANOSECOND, SECOND, origin, read_time, write_time};
use crate::scheduler::{ThreadId, Time};
use crate::sys;

/// The size of a `timespec` or `timeval`. The setting of a timer is two of them: interval and first expiry.
const TIME_SIZE: u64 = 16;

/// How a process names a timer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Name {
    Alarm,
    Posix(i32),
    Descriptor(i32),
}

enum Effect {
    Signal(i32),
    Readable(OwnedFd),
}

pub(super) struct Timer {
    pub(super) process: ThreadId,
    name: Name,
    effect: Effect,
    clock: i32,
    due: Option<Time>,
    /// 0 for a timer that fires once.
    interval: Time,
}

impl Tracer {
    pub(super) fn next_timer(&self) -> Option<Time> {
        self.timers.iter().filter_map(|timer| timer.due).min()
    }

    pub(super) fn fire_timers(&mut self) {
        let now = self.scheduler.now();
        for position in 0..self.timers.len() {
            // A signal may have ended a process, and its timers with it.
            let Some(timer) = self.timers.get_mut(position) else { return };
            let Some(due) = timer.due.filter(|due| *due <= now) else { continue };
            // Expirations that were missed in a pause count as one.
            timer.due = (now - due)
                .checked_rem(timer.interval)
                .map(|late| (now - late).saturating_add(timer.interval));

            // These fail only if the process was killed, which its next turn reports.
            let process = timer.process;
            let _ = match timer.effect {
                Effect::Signal(signal) => self.send_signal(process, None, signal),
                Effect::Readable(ref file) => expire(file),
            };
        }
    }

    #[expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]
    pub(super) fn alarm(&mut self, call: &Call) -> Answer {
        let seconds = Time::from(int(call.arguments()[0]).cast_unsigned());
        let due = (seconds > 0).then(|| self.after(seconds * SECOND));
        let position = self.alarm_timer(call);
        self.timers[position].interval = 0;
        let previous = mem::replace(&mut self.timers[position].due, due);
        Ok(Reply::Value(self.time_left(previous.unwrap_or(0)).div_ceil(SECOND)))
    }

    pub(super) fn setitimer(&mut self, call: &Call) -> Answer {
        let [kind, setting, previous, ..] = call.arguments();
        if int(kind) != libc::ITIMER_REAL {
            self.count_leak("setitimer for CPU time");
            return Ok(Reply::Kernel);
        }
        let position = self.alarm_timer(call);
        self.arm(call, position, 0, [setting, previous], MICROSECOND)
    }

    pub(super) fn timer_create(&mut self, call: &Call) -> Answer {
        let [clock, event, result, ..] = call.arguments();
        let mut signal = libc::SIGALRM;
        if event != 0 {
            // A `sigevent` begins with a value, the signal, and the way to deliver it.
            let [_, fields] = call.read_words(event)?;
            if int(fields >> 32) != libc::SIGEV_SIGNAL {
                self.count_leak("timer_create for a thread");
                return Ok(Reply::Kernel);
            }
            signal = int(fields);
        }
        // The kernel numbers its timers from 0.
        let mut numbers = 1 << 20..i32::MAX;
        let number = numbers.find(|number| self.find_timer(call, Name::Posix(*number)).is_none());
        let number = number.ok_or(Errno::EAGAIN)?;
        call.write(result, &number.to_ne_bytes())?;
        self.add_timer(call, Name::Posix(number), Effect::Signal(signal), int(clock));
        SUCCESS
    }

    pub(super) fn timer_settime(&mut self, call: &Call) -> Answer {
        let [number, flags, setting, previous, ..] = call.arguments();
        let Some(position) = self.find_timer(call, Name::Posix(int(number))) else {
            return Ok(Reply::Kernel);
        };
        self.arm(call, position, int(flags), [setting, previous], NANOSECOND)
    }

    pub(super) fn timer_delete(&mut self, call: &Call) -> Answer {
        let name = Name::Posix(int(call.arguments()[0]));
        let Some(position) = self.find_timer(call, name) else { return Ok(Reply::Kernel) };
        self.timers.remove(position);
        SUCCESS
    }

    pub(super) fn timerfd_settime(&mut self, call: &Call) -> Answer {
        let [descriptor, flags, setting, previous, ..] = call.arguments();
        let file = self.copy_descriptor(call, int(descriptor))?;
        sys::set_timer_file(&file, false)?;
        let details =
            fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd())).unwrap_or_default();
        let clock = details.lines().find_map(|line| line.strip_prefix("clockid:")?.trim().parse().ok());

        // The descriptor may have been closed and used for another timer since.
        let name = Name::Descriptor(int(descriptor));
        if let Some(position) = self.find_timer(call, name) {
            self.timers.remove(position);
        }
        let position =
            self.add_timer(call, name, Effect::Readable(file), clock.unwrap_or(libc::CLOCK_MONOTONIC));
        self.arm(call, position, int(flags), [setting, previous], NANOSECOND)
    }

    /// Gives a timer the setting at the first address, and writes its previous one to the second.
    fn arm(&mut self, call: &Call, position: usize, flags: i32, addresses: [u64; 2], unit: Time) -> Answer {
        let [setting, previous] = addresses;
        let interval = read_time(call, setting, unit)?.ok_or(Errno::EFAULT)?;
        let first = read_time(call, setting + TIME_SIZE, unit)?.ok_or(Errno::EFAULT)?;
        let timer = &self.timers[position];
        if previous != 0 {
            write_time(call, previous, timer.interval, unit)?;
            write_time(call, previous + TIME_SIZE, self.time_left(timer.due.unwrap_or(0)), unit)?;
        }
        self.timers[position].due = match first {
            0 => None,
            _ if flags & libc::TIMER_ABSTIME != 0 => Some(first.saturating_sub(origin(timer.clock))),
            _ => Some(self.after(first)),
        };
        self.timers[position].interval = interval;
        SUCCESS
    }

    fn alarm_timer(&mut self, call: &Call) -> usize {
        let existing = self.find_timer(call, Name::Alarm);
        existing.unwrap_or_else(|| self.add_timer(call, Name::Alarm, Effect::Signal(libc::SIGALRM), 0))
    }

    fn find_timer(&self, call: &Call, name: Name) -> Option<usize> {
        self.timers.iter().position(|timer| timer.process == call.process && timer.name == name)
    }

    fn add_timer(&mut self, call: &Call, name: Name, effect: Effect, clock: i32) -> usize {
        self.timers.push(Timer { process: call.process, name, effect, clock, due: None, interval: 0 });
        self.timers.len() - 1
    }
}

/// Makes a `timerfd` readable. The kernel does that in an interrupt, so this waits for it.
fn expire(file: &OwnedFd) -> Result<(), Errno> {
    sys::set_timer_file(file, true)?;
    while poll(&mut [PollFd::new(file.as_fd(), PollFlags::POLLIN)], PollTimeout::NONE) == Err(Errno::EINTR) {}
    Ok(())
}
