"""Helpers for the probes. A probe returns what it observed, which must be the same on Linux and in virtual time."""

import ctypes
import errno
import os
import struct
import sys
import time

HOST = sys.argv[1]
PROBES = []

# The x86-64 numbers of the system calls. libc would choose its own variant of many of them.
TABLE = """read 0 write 1 open 2 stat 4 fstat 5 lstat 6 poll 7 mmap 9 ioctl 16 pwrite64 18 readv 19 writev 20 select 23
sched_yield 24 msync 26 pause 34 nanosleep 35 getitimer 36 alarm 37 setitimer 38 getpid 39 sendfile 40 socket 41
connect 42 accept 43 sendto 44 recvfrom 45 sendmsg 46 recvmsg 47 bind 49 listen 50 getsockname 51 getpeername 52
setsockopt 54 getsockopt 55 exit 60 wait4 61 kill 62 uname 63 fcntl 72 flock 73 fsync 74 fdatasync 75 truncate 76
ftruncate 77 rename 82 mkdir 83 rmdir 84 creat 85 link 86 unlink 87 symlink 88 gettimeofday 96 getrusage 98 sysinfo 99
times 100 getppid 110 getpgid 121 getsid 124 rt_sigtimedwait 128 rt_sigqueueinfo 129 rt_sigsuspend 130 mknod 133
getpriority 140 setpriority 141 sched_setparam 142 sched_getparam 143 sched_setscheduler 144 sched_getscheduler 145
sync 162 gettid 186 tkill 200 time 201 futex 202 sched_getaffinity 204 timer_create 222 timer_settime 223
timer_gettime 224 timer_delete 226 clock_gettime 228 clock_nanosleep 230 epoll_wait 232 tgkill 234 waitid 247
openat 257 mkdirat 258 mknodat 259 newfstatat 262 unlinkat 263 renameat 264 linkat 265 symlinkat 266 pselect6 270
ppoll 271 utimensat 280 epoll_pwait 281 signalfd 282 fallocate 285 timerfd_settime 286 timerfd_gettime 287 accept4 288
signalfd4 289 pwritev 296 rt_tgsigqueueinfo 297 prlimit64 302 syncfs 306 getcpu 309 renameat2 316 getrandom 318
pwritev2 328 statx 332 epoll_pwait2 441"""
NUMBERS = dict(zip(TABLE.split()[::2], map(int, TABLE.split()[1::2]), strict=True))

libc = ctypes.CDLL(None, use_errno=True)
libc.syscall.restype = ctypes.c_long


def probe(function):
    PROBES.append(function)
    return function


def call(name, *arguments):
    """Makes a system call and logs its name. Returns its result, or the name of its error."""
    os.write(1, f"call {name}\n".encode())
    words = [ctypes.c_long(word) if isinstance(word, int) else word for word in arguments]
    result = libc.syscall(NUMBERS[name], *words)
    return errno.errorcode[ctypes.get_errno()] if result == -1 else result


def attempt(function, *arguments):
    try:
        return function(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]


def buffer(content):
    return ctypes.create_string_buffer(content, len(content) if isinstance(content, bytes) else None)


def words(*values):
    return buffer(struct.pack(f"{len(values)}q", *values))


def span(seconds):
    return words(int(seconds), int(seconds % 1 * 1e9))


def vector(data):
    """An array with one iovec."""
    return words(ctypes.addressof(data), len(data))


def signal_set(number):
    return words(1 << (number - 1))


def in_child(function, delay=0.05):
    child = os.fork()
    if child == 0:
        time.sleep(delay)
        function()
        os._exit(0)
    return child
