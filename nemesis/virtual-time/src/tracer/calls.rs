//! The table of traced system calls, and miscellaneous handlers.
#![expect(clippy::unused_self, reason = "all handlers have one signature")]

use std::mem::offset_of;

use nix::errno::Errno;
use nix::libc::{self, c_long};
use nix::sys::sysinfo::sysinfo;
use rand::Rng as _;

use super::Tracer;
use super::call::{Call, CallResult, Reply, SUCCESS, size};
use super::hosts::CLUSTER_CALLS;
use super::ids::ID_CALLS;

pub(super) type Handler = fn(&mut Tracer, &Call) -> CallResult;

/// The emulated calls, most frequent first.
pub(super) const EMULATED: &[(c_long, Handler)] = &[
    (libc::SYS_clock_gettime, Tracer::clock_gettime),
    (libc::SYS_futex, Tracer::futex),
    (libc::SYS_read, Tracer::read),
    (libc::SYS_write, Tracer::write_file),
    (libc::SYS_readv, Tracer::read),
    (libc::SYS_writev, Tracer::write_file),
    (libc::SYS_recvfrom, Tracer::read),
    (libc::SYS_recvmsg, Tracer::read),
    (libc::SYS_accept, Tracer::read),
    (libc::SYS_accept4, Tracer::read),
    (libc::SYS_epoll_wait, Tracer::epoll_wait),
    (libc::SYS_epoll_pwait, Tracer::epoll_wait),
    (libc::SYS_epoll_pwait2, Tracer::epoll_wait),
    (libc::SYS_poll, Tracer::poll),
    (libc::SYS_ppoll, Tracer::poll),
    (libc::SYS_select, Tracer::select),
    (libc::SYS_pselect6, Tracer::select),
    (libc::SYS_nanosleep, Tracer::nanosleep),
    (libc::SYS_clock_nanosleep, Tracer::clock_nanosleep),
    (libc::SYS_sched_yield, Tracer::sched_yield),
    (libc::SYS_gettimeofday, Tracer::gettimeofday),
    (libc::SYS_time, Tracer::time),
    (libc::SYS_times, Tracer::times),
    (libc::SYS_getrusage, Tracer::getrusage),
    (libc::SYS_alarm, Tracer::alarm),
    (libc::SYS_setitimer, Tracer::setitimer),
    (libc::SYS_getitimer, Tracer::get_timer),
    (libc::SYS_timer_gettime, Tracer::get_timer),
    (libc::SYS_timerfd_gettime, Tracer::get_timer),
    (libc::SYS_timer_create, Tracer::timer_create),
    (libc::SYS_timer_settime, Tracer::timer_settime),
    (libc::SYS_timer_delete, Tracer::timer_delete),
    (libc::SYS_timerfd_settime, Tracer::timerfd_settime),
    (libc::SYS_kill, Tracer::kill),
    (libc::SYS_tkill, Tracer::kill_thread),
    (libc::SYS_tgkill, Tracer::kill_thread),
    (libc::SYS_rt_sigqueueinfo, Tracer::queue_signal),
    (libc::SYS_rt_tgsigqueueinfo, Tracer::queue_signal),
    (libc::SYS_signalfd, Tracer::signalfd),
    (libc::SYS_signalfd4, Tracer::signalfd),
    (libc::SYS_pause, Tracer::await_signal),
    (libc::SYS_rt_sigsuspend, Tracer::await_signal),
    (libc::SYS_rt_sigtimedwait, Tracer::await_signal),
    (libc::SYS_getpid, Tracer::getpid),
    (libc::SYS_getppid, Tracer::getppid),
    (libc::SYS_wait4, Tracer::await_child),
    (libc::SYS_waitid, Tracer::await_child),
    (libc::SYS_exit, Tracer::exit_thread),
    (libc::SYS_getrandom, Tracer::getrandom),
    (libc::SYS_getcpu, Tracer::getcpu),
    (libc::SYS_sched_getaffinity, Tracer::sched_getaffinity),
    (libc::SYS_sysinfo, Tracer::sysinfo),
    (libc::SYS_socket, Tracer::socket),
];

/// Calls that can introduce nondeterminism. The tracer counts them and lets the kernel execute them.
pub(super) const LEAKS: &[(c_long, &str)] = &[
    (libc::SYS_adjtimex, "adjtimex"),
    (libc::SYS_clock_adjtime, "clock_adjtime"),
    (libc::SYS_inotify_add_watch, "inotify_add_watch"),
    (libc::SYS_io_getevents, "io_getevents"),
    (libc::SYS_mq_timedreceive, "mq_timedreceive"),
    (libc::SYS_msgrcv, "msgrcv"),
    (libc::SYS_perf_event_open, "perf_event_open"),
    (libc::SYS_semop, "semop"),
    (libc::SYS_semtimedop, "semtimedop"),
];

/// Calls that fail as on an old kernel. Most programs then fall back to calls that the tracer understands.
pub(super) const UNSUPPORTED: &[(c_long, &str)] = &[
    (libc::SYS_copy_file_range, "copy_file_range"),
    (libc::SYS_futex_waitv, "futex_waitv"),
    (libc::SYS_io_setup, "io_setup"),
    (libc::SYS_io_uring_setup, "io_uring_setup"),
    (libc::SYS_openat2, "openat2"),
    (libc::SYS_pidfd_open, "pidfd_open"),
    (libc::SYS_splice, "splice"),
];

/// Returns a system call's name, for the error that says that a program blocked in it.
pub(super) fn blocking_name(number: c_long) -> &'static str {
    match number {
        libc::SYS_write | libc::SYS_writev => "`write`",
        libc::SYS_sendto | libc::SYS_sendmsg => "`send`",
        libc::SYS_recvfrom | libc::SYS_recvmsg => "`recv`",
        libc::SYS_open | libc::SYS_openat => "`open`",
        libc::SYS_connect => "`connect`",
        libc::SYS_flock => "`flock`",
        libc::SYS_fcntl => "`fcntl`",
        _ => LEAKS.iter().find(|(leak, _)| *leak == number).map_or("a system call", |(_, name)| name),
    }
}

/// The CPU mask that every program sees. With fewer cores, a thread pool might run out of workers.
const CORES: u64 = 0b1111;
/// The maximum number of random bytes per call.
const MAX_RANDOM: usize = 1 << 20;

impl Tracer {
    pub(super) fn answer(&mut self, call: &Call) -> CallResult {
        self.charge(call);
        if let Some((_, handler)) =
            EMULATED.iter().chain(CLUSTER_CALLS).chain(ID_CALLS).find(|(number, _)| *number == call.number())
        {
            return handler(self, call);
        }
        if let Some((_, name)) = UNSUPPORTED.iter().find(|(number, _)| *number == call.number()) {
            return self.reject(call, name, Errno::ENOSYS);
        }
        if let Some((_, name)) = LEAKS.iter().find(|(number, _)| *number == call.number()) {
            self.count_leak(name);
            self.record_missing_feature(call.process, name);
        }
        Ok(Reply::Kernel)
    }

    /// Fills a buffer in the program with seeded random bytes, and returns their count.
    pub(super) fn write_random(&mut self, call: &Call, address: u64, length: u64) -> Result<u64, Errno> {
        let mut bytes = vec![0; size(length).min(MAX_RANDOM)];
        let host = self.member(call.process).host;
        let of_host = self.hosts.as_mut().and_then(|hosts| hosts.random.get_mut(&host));
        of_host.unwrap_or(&mut self.random).fill_bytes(&mut bytes);
        call.write(address, &bytes)?;
        Ok(bytes.len() as u64)
    }

    fn getrandom(&mut self, call: &Call) -> CallResult {
        let [buffer, length, ..] = call.arguments();
        self.write_random(call, buffer, length).map(Reply::Value)
    }

    fn getcpu(&mut self, call: &Call) -> CallResult {
        let [core, memory_node, ..] = call.arguments();
        for address in [core, memory_node].into_iter().filter(|address| *address != 0) {
            call.write(address, &0_u32.to_ne_bytes())?;
        }
        SUCCESS
    }

    fn sched_getaffinity(&mut self, call: &Call) -> CallResult {
        let [_, _, mask, ..] = call.arguments();
        call.write_words(mask, &[CORES])?;
        Ok(Reply::Value(size_of_val(&CORES) as u64))
    }

    /// Emulates `sysinfo`. Reports an idle machine that has just booted, with the real amount of memory.
    fn sysinfo(&mut self, call: &Call) -> CallResult {
        let memory = sysinfo()?.ram_total();
        let mut words = [0; size_of::<libc::sysinfo>() / 8];
        words[offset_of!(libc::sysinfo, totalram) / 8] = memory;
        words[offset_of!(libc::sysinfo, freeram) / 8] = memory;
        words[offset_of!(libc::sysinfo, mem_unit) / 8] = 1;
        call.write_words(call.arguments()[0], &words)?;
        SUCCESS
    }
}
