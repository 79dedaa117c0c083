"""Processes, threads, signals and futexes."""

import ctypes
import errno
import mmap
import os
import select
import signal
import struct
import threading
import time

from probe import buffer, call, in_child, libc, probe, signal_set, span

PR_SET_PDEATHSIG = 1
SI_QUEUE = -1


def address_of(memory):
    return ctypes.byref(ctypes.c_char.from_buffer(memory))


def queued(number, value):
    return buffer(struct.pack("iii4xiiq96x", number, 0, SI_QUEUE, os.getpid(), os.getuid(), value))


@probe
def ids_and_settings_are_consistent():
    own, scratch = call("getpid"), buffer(400)
    return [
        call("gettid") == own != call("getppid"),
        call("getpgid", own) == os.getpgrp(),
        call("getsid", own) == os.getsid(0),
        call("setpriority", 0, own, 19),
        call("getpriority", 0, own),
        call("sched_getparam", own, scratch),
        call("sched_setparam", own, scratch),
        call("sched_setscheduler", own, os.SCHED_BATCH, scratch),
        call("sched_getscheduler", own),
        call("prlimit64", own, 0, 0, scratch),
        call("sched_getaffinity", 0, 128, scratch) > 0,
        call("getcpu", scratch, 0, 0),
        call("sysinfo", scratch),
        call("getrandom", scratch, 16, 0),
        call("uname", scratch),
        scratch.value,
    ]


@probe
def parent_learns_how_children_ended():
    status, information = buffer(4), buffer(128)
    first = in_child(lambda: call("exit", 7))
    has_ended = call("wait4", first, status, 0, 0) == first
    second = in_child(lambda: time.sleep(100))
    is_running = call("wait4", second, 0, os.WNOHANG, 0) == 0
    call("kill", second, signal.SIGKILL)
    call("waitid", os.P_PID, second, information, os.WEXITED, 0)
    return has_ended, status.raw, is_running, struct.unpack_from("8xi12xi", information), call("wait4", -1, 0, 0, 0)


@probe
def every_sender_ends_a_wait():
    signal.signal(signal.SIGUSR1, lambda *_: None)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    own, number = os.getpid(), signal.SIGUSR1
    results = []
    for arguments in [
        ("kill", own, number),
        ("tkill", own, number),
        ("tgkill", own, own, number),
        ("rt_sigqueueinfo", own, number, queued(number, 1)),
        ("rt_tgsigqueueinfo", own, own, number, queued(number, 1)),
    ]:
        # The sender stays alive, so that only its signal can end the wait.
        child = in_child(lambda arguments=arguments: (call(*arguments), time.sleep(100)))
        results.append(call("rt_sigsuspend", buffer(8), 8))
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
    return results


@probe
def signalfd_reports_only_its_pending_signals():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGUSR2])
    file = call("signalfd4", -1, signal_set(signal.SIGUSR1), 8, os.O_NONBLOCK)
    poller, record = select.epoll(), buffer(128)
    poller.register(file, select.EPOLLIN)
    os.kill(os.getpid(), signal.SIGUSR2)
    results = [len(poller.poll(0)), call("read", file, record, 128)]

    in_child(lambda: call("rt_sigqueueinfo", os.getppid(), signal.SIGUSR1, queued(signal.SIGUSR1, 42)))
    results += [len(poller.poll()), call("read", file, record, 8), call("read", file, record, 128)]
    results += [struct.unpack_from("I4xi32xi", record), len(poller.poll(0))]

    results.append(call("signalfd", file, signal_set(signal.SIGUSR2), 8) == file)
    return results, len(poller.poll(0))


@probe
def signalfd_blocks_until_a_child_exits():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
    file = call("signalfd", -1, signal_set(signal.SIGCHLD), 8)
    child = in_child(lambda: os._exit(3))
    number, sender, status = struct.unpack_from("I8xI24xi", os.read(file, 128))
    return number, sender == child, status


@probe
def inherited_signalfd_reports_the_signals_of_each_process():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    file = call("signalfd", -1, signal_set(signal.SIGUSR1), 8)

    def receive():
        os.kill(os.getpid(), signal.SIGUSR1)
        select.select([file], [], [])
        return len(os.read(file, 128))

    return os.waitpid(in_child(receive), 0)[1], receive()


@probe
def ignored_signal_can_be_awaited():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
    in_child(lambda: None)
    return call("rt_sigtimedwait", signal_set(signal.SIGCHLD), 0, 0, 8)


@probe
def orphan_gets_its_death_signal():
    results = []
    for number in [signal.SIGTERM, signal.SIGKILL]:
        reader, writer = os.pipe()

        def parent(number=number):
            ready, announce = os.pipe()
            in_child(lambda: (libc.prctl(PR_SET_PDEATHSIG, number), os.write(announce, b"x"), time.sleep(100)))
            os.read(ready, 1)
            time.sleep(0.05)

        in_child(parent)
        os.close(writer)
        results.append(os.read(reader, 1))
    return results


@probe
def futex_is_shared_between_mappings():
    file = os.memfd_create("semaphore")
    os.ftruncate(file, 4096)
    first, second = mmap.mmap(file, 4096), mmap.mmap(file, 4096)
    libc.sem_init(address_of(first), 1, 0)
    threading.Timer(0.05, libc.sem_post, [address_of(second)]).start()
    return libc.sem_wait(address_of(first))


@probe
def robust_mutex_reports_its_dead_owner():
    mutex, attributes = mmap.mmap(-1, 4096), buffer(8)
    libc.pthread_mutexattr_setpshared(attributes, 1)
    libc.pthread_mutexattr_setrobust(attributes, 1)
    libc.pthread_mutex_init(address_of(mutex), attributes)
    reader, writer = os.pipe()
    in_child(lambda: (libc.pthread_mutex_lock(address_of(mutex)), os.write(writer, b"x"), time.sleep(0.05)))
    os.read(reader, 1)
    return errno.errorcode[libc.pthread_mutex_lock(address_of(mutex))]


@probe
def interrupted_sleep_reports_its_rest():
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.05, 0.05)
    rest = buffer(16)
    return call("nanosleep", span(100), rest), struct.unpack("qq", rest)[0] > 50
