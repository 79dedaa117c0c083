"""Clocks, sleeps and timers."""

import os
import select
import signal
import struct
import time

from probe import buffer, call, libc, probe, signal_set, span, words

SHORT = 0.05
SIGEV_NONE = 1
SIGEV_THREAD_ID = 4


def timed(name, *arguments):
    began = time.monotonic()
    return call(name, *arguments), time.monotonic() - began >= SHORT


@probe
def wall_clocks_agree():
    precise, coarse = buffer(16), buffer(16)
    call("clock_gettime", time.CLOCK_REALTIME, precise)
    call("gettimeofday", coarse, 0)
    readings = [struct.unpack("qq", reading)[0] for reading in (precise, coarse)] + [call("time", 0)]
    return max(readings) - min(readings) < 30


@probe
def every_wait_lasts_until_its_timeout():
    poller, events = select.epoll(), buffer(12)
    return [
        timed("nanosleep", span(SHORT), 0),
        timed("clock_nanosleep", time.CLOCK_MONOTONIC, 0, span(SHORT), 0),
        timed("poll", 0, 0, 50),
        timed("ppoll", 0, 0, span(SHORT), 0, 8),
        timed("select", 0, 0, 0, 0, words(0, 50_000)),
        timed("pselect6", 0, 0, 0, 0, span(SHORT), 0),
        timed("epoll_wait", poller.fileno(), events, 1, 50),
        timed("epoll_pwait", poller.fileno(), events, 1, 50, 0, 8),
        timed("epoll_pwait2", poller.fileno(), events, 1, span(SHORT), 0, 8),
        timed("futex", words(0), 0, 0, span(SHORT)),
        timed("rt_sigtimedwait", signal_set(signal.SIGUSR1), 0, span(SHORT), 8),
    ]


@probe
def invalid_waits_fail():
    return [call("nanosleep", words(-1, 0), 0), call("futex", words(1), 0, 0, 0), call("sched_yield")]


@probe
def sleeping_is_not_cpu_time():
    def cpu_times():
        usage, ticks = buffer(144), buffer(32)
        call("getrusage", 0, usage)
        call("times", ticks)
        seconds, microseconds = struct.unpack_from("qq", usage)
        return [time.process_time(), seconds + microseconds / 1e6, struct.unpack_from("q", ticks)[0] / 100]

    before = cpu_times()
    time.sleep(0.5)
    return [after - first < 0.25 for first, after in zip(before, cpu_times(), strict=True)]


@probe
def interval_timer_reports_its_rest():
    setting = buffer(32)
    call("alarm", 100)
    call("getitimer", signal.ITIMER_REAL, setting)
    signal.signal(signal.SIGALRM, lambda *_: None)
    call("setitimer", signal.ITIMER_REAL, words(0, 50_000, 0, 50_000), 0)
    return 50 < struct.unpack("4q", setting)[2] <= 100, call("pause")


@probe
def posix_timer_signals_a_thread():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGRTMIN])
    event = buffer(struct.pack("qiii44x", 77, signal.SIGRTMIN, SIGEV_THREAD_ID, call("gettid")))
    timer, information = buffer(4), buffer(128)
    call("timer_create", time.CLOCK_MONOTONIC, event, timer)
    [number] = struct.unpack("i", timer)
    call("timer_settime", number, 0, words(0, 0, 0, 1_000_000), 0)
    received = call("rt_sigtimedwait", signal_set(signal.SIGRTMIN), information, 0, 8)
    code, value = struct.unpack_from("8xi12xq", information)
    return received, code, value, call("timer_delete", number), call("timer_delete", number)


@probe
def silent_timer_counts_down():
    timer, setting = buffer(4), buffer(32)
    call("timer_create", time.CLOCK_MONOTONIC, buffer(struct.pack("qii48x", 0, 0, SIGEV_NONE)), timer)
    [number] = struct.unpack("i", timer)
    call("timer_settime", number, 0, words(0, 0, 100, 0), 0)
    time.sleep(SHORT)
    call("timer_gettime", number, setting)
    return 50 < struct.unpack("4q", setting)[2] < 100


@probe
def timer_file_returns_its_old_setting():
    results, old = [], buffer(32)
    # The second timer reuses the descriptor of the first, but must not inherit its setting.
    for _ in range(2):
        timer = libc.timerfd_create(time.CLOCK_MONOTONIC, 0)
        for _ in range(2):
            call("timerfd_settime", timer, 0, words(700, 0, 1000, 0), old)
            interval, _, left, _ = struct.unpack("4q", old)
            results.append((interval, left > 500))
        os.close(timer)
    return results


@probe
def timer_file_becomes_readable():
    timer, setting = libc.timerfd_create(time.CLOCK_MONOTONIC, 0), buffer(32)
    call("timerfd_settime", timer, 0, words(0, 0, 100, 0), 0)
    call("timerfd_gettime", timer, setting)
    call("timerfd_settime", timer, 0, words(0, 0, 0, 1_000_000), 0)
    return struct.unpack("4q", setting)[2] > 50, os.read(timer, 8)
