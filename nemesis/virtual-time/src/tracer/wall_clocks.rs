//! Lets the wall clock of a host jump. Its monotonic clocks are never affected.

use std::net::Ipv4Addr;

use nix::libc;

use super::Tracer;
use super::call::{Call, int};
use super::clocks::{NANOSECOND, is_wall_clock, origin, read_time};
use super::waits::Wait;
use crate::scheduler::{ThreadId, Time};

/// The wall clock of a host.
#[derive(Default)]
pub(super) struct WallClock {
    /// The number of nanoseconds by which the clock is ahead.
    offset: i64,
    wrong_readings: u64,
}

impl Tracer {
    /// The number of nanoseconds by which the wall clock of a process is ahead.
    pub(super) fn clock_offset(&self, process: ThreadId) -> i64 {
        let clock = self.hosts.as_ref().and_then(|hosts| hosts.clocks.get(&self.member(process).host));
        clock.map_or(0, |clock| clock.offset)
    }

    /// Returns the value to add to the virtual time to get a process's reading of `clock`, including any
    /// skew.
    pub(super) fn origin_for(&self, process: ThreadId, clock: i32) -> Time {
        let offset = if is_wall_clock(clock) { self.clock_offset(process) } else { 0 };
        origin(clock).saturating_add_signed(offset)
    }

    pub(super) fn count_wrong_reading(&mut self, process: ThreadId, clock: i32) {
        if is_wall_clock(clock) && self.clock_offset(process) != 0 {
            let host = self.member(process).host;
            self.hosts().clocks.entry(host).or_default().wrong_readings += 1;
        }
    }

    pub(crate) fn shift_clock(&mut self, host: Ipv4Addr, offset: i64) -> u64 {
        let Some(hosts) = &mut self.hosts else { return 0 };
        let clock = hosts.clocks.entry(host).or_default();
        let readings = std::mem::take(&mut clock.wrong_readings);
        let jump = offset.saturating_sub(std::mem::replace(&mut clock.offset, offset));
        if jump != 0 {
            self.move_deadlines(host, jump);
        }
        readings
    }

    /// Adjusts a host's waits and timers that have absolute wall-clock deadlines, after its clock has jumped
    /// by `jump` nanoseconds.
    fn move_deadlines(&mut self, host: Ipv4Addr, jump: i64) {
        let on_host = self.members.iter().filter(|member| member.host == host);
        let processes: Vec<ThreadId> = on_host.map(|member| member.id).collect();
        for timer in self.timers.iter_mut().filter(|timer| processes.contains(&timer.process)) {
            timer.follow_jump(jump);
        }

        let mut moved = Vec::new();
        for thread in self.threads.iter().filter(|thread| processes.contains(&thread.process)) {
            if let Some((call, Wait::Futex | Wait::Sleep { .. })) = &thread.stopped_in
                && let Some(time) = wall_deadline(call)
            {
                moved.push((
                    thread.id,
                    time.saturating_sub(self.origin_for(call.process, libc::CLOCK_REALTIME)),
                ));
            }
        }
        for (thread, deadline) in moved {
            self.scheduler.move_deadline(thread, deadline);
        }
    }
}

/// Returns the absolute wall-clock deadline of a `futex` or `clock_nanosleep` call, if it has one.
fn wall_deadline(call: &Call) -> Option<Time> {
    let [first, second, third, fourth, ..] = call.arguments();
    let is_absolute_futex = int(second) & libc::FUTEX_CMD_MASK == libc::FUTEX_WAIT_BITSET;
    let address = match call.number() {
        libc::SYS_futex if is_absolute_futex && int(second) & libc::FUTEX_CLOCK_REALTIME != 0 => fourth,
        libc::SYS_clock_nanosleep if is_wall_clock(int(first)) && int(second) & libc::TIMER_ABSTIME != 0 => {
            third
        }
        _ => return None,
    };
    read_time(call, address, NANOSECOND).ok()?
}
