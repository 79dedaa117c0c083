"""Regular files: their names, contents, times and locks."""

import fcntl
import mmap
import os
import stat
import struct
import tempfile
import time
from pathlib import Path

from probe import buffer, call, in_child, probe, vector

HERE = -100
CREATE = os.O_RDWR | os.O_CREAT
RENAME_EXCHANGE = 2


@probe
def names_are_created_and_removed():
    results = [
        call("open", b"a", CREATE, 0o600) > 0,
        call("openat", HERE, b"a", CREATE | os.O_EXCL, 0o600),
        call("creat", b"b", 0o600) > 0,
        call("mkdir", b"c", 0o700),
        call("mkdirat", HERE, b"c/d/", 0o700),
        call("mknod", b"e", stat.S_IFIFO | 0o600, 0),
        call("mknodat", HERE, b"f", stat.S_IFIFO | 0o600, 0),
        call("link", b"a", b"g"),
        call("linkat", HERE, b"a", HERE, b"h", 0),
        call("symlink", b"a", b"i"),
        call("symlinkat", b"a", HERE, b"j"),
        call("rename", b"g", b"c/g"),
        call("renameat", HERE, b"h", HERE, b"c/h"),
        call("renameat2", HERE, b"b", HERE, b"i", RENAME_EXCHANGE),
        call("rmdir", b"c"),
        call("unlink", b"e"),
        call("unlinkat", HERE, b"missing", 0),
    ]
    return results, sorted(str(path) for path in Path().rglob("*"))


@probe
def writes_and_syncs_change_the_contents():
    file, data = os.open("file", CREATE), buffer(b"ab")
    results = [
        call("write", file, data, 2),
        call("writev", file, vector(data), 1),
        call("pwrite64", file, data, 2, 5),
        call("pwritev", file, vector(data), 1, 8, 0),
        call("pwritev2", file, vector(data), 1, 0, 0, os.RWF_APPEND | os.RWF_DSYNC),
        call("fallocate", file, 0, 0, 20),
        call("ftruncate", file, 16),
        call("truncate", b"file", 14),
        call("fsync", file),
        call("fdatasync", file),
        call("fsync", os.pipe()[0]),
        call("syncfs", -1),
        call("msync", call("mmap", 0, 14, mmap.PROT_WRITE, mmap.MAP_SHARED, file, 0), 14, 4),
    ]
    return results, Path("file").read_bytes()


@probe
def wrong_end_of_a_pipe_fails():
    reader, writer = os.pipe()
    return call("write", reader, buffer(1), 1), call("read", writer, buffer(1), 1)


@probe
def every_stat_reports_the_same_time():
    file, status = os.open("file", CREATE), buffer(256)
    times = set()
    for name, *arguments in [("stat", b"file"), ("lstat", b"file"), ("fstat", file), ("newfstatat", HERE, b"file")]:
        call(name, *arguments, status, 0)
        times.add(struct.unpack_from("q", status, 88))
    call("statx", HERE, b"file", 0, 0xFFF, status)
    return times == {struct.unpack_from("q", status, 112)}


@probe
def changes_update_the_time():
    def updates(path, change):
        before = Path(path).stat().st_mtime
        time.sleep(0.05)
        change()
        return Path(path).stat().st_mtime > before

    Path("file").touch()
    return [
        updates("file", lambda: call("utimensat", HERE, b"file", 0, 0)),
        updates("file", lambda: os.truncate("file", 5)),
        updates(".", Path("other").touch),
        updates("file", Path("file").read_bytes),
        updates("other", lambda: os.open("other", CREATE)),
    ]


@probe
def files_in_shared_directories_are_recent():
    ages = []
    for directory in ["/tmp", "/dev/shm"]:
        with tempfile.NamedTemporaryFile(dir=directory) as file:
            ages.append(abs(time.time() - Path(file.name).stat().st_mtime))
    return [age < 30 for age in ages]


@probe
def locks_are_handed_over():
    reader, writer = os.pipe()

    def hold():
        file = os.open("lock", CREATE)
        fcntl.flock(file, fcntl.LOCK_EX)
        fcntl.lockf(file, fcntl.LOCK_EX)
        os.write(writer, b"x")
        time.sleep(0.1)

    in_child(hold)
    os.read(reader, 1)
    file = os.open("lock", CREATE)
    whole_file = buffer(struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))
    return call("fcntl", file, fcntl.F_SETLKW, whole_file), call("flock", file, fcntl.LOCK_EX)
