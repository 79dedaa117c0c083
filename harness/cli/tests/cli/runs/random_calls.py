"""Makes the same random calls in two folders, and fails at the first result that differs."""

import errno
import mmap
import os
import random
import stat
import sys

NAMES = ["a", "b", "c", "d", "d/a", "d/b", "d/d", "d/d/a", "a/b", "x" * 256]
FLAGS = [os.O_CREAT, os.O_CREAT, os.O_CREAT | os.O_EXCL, os.O_TRUNC, os.O_APPEND, os.O_NOFOLLOW, 0]


class Folder:
    def __init__(self, path):
        self.top = os.open(path, os.O_RDONLY)
        self.path = path
        self.files = [os.open("a", os.O_RDWR | os.O_CREAT, 0o600, dir_fd=self.top) for _ in range(4)]

    def reopen(self, slot, name, flags):
        opened = os.open(name, os.O_RDWR | flags, 0o600, dir_fd=self.top)
        os.close(self.files[slot])
        self.files[slot] = opened

    def store(self, slot, offset, data):
        file = self.files[slot]
        if offset + len(data) <= os.fstat(file).st_size:
            with mmap.mmap(file, 0) as mapped:
                mapped[offset : offset + len(data)] = data

    def read_uncached(self, slot, offset, size):
        """Without the first call, the kernel's cache would answer instead of the file system."""
        os.posix_fadvise(self.files[slot], 0, 0, os.POSIX_FADV_DONTNEED)
        return os.pread(self.files[slot], size, offset)


def described(found):
    is_folder = stat.S_ISDIR(found.st_mode)
    return found.st_mode if is_folder else (found.st_mode, found.st_size, found.st_nlink)


def draw(rng):
    name, other, slot = rng.choice(NAMES), rng.choice(NAMES), rng.randrange(4)
    offset, size = rng.randrange(20_000), rng.randrange(1, 9_000)
    data = rng.choice([rng.randbytes(size), bytes(size)])
    flags, mode = rng.choice(FLAGS), rng.choice([0o700, 0o750, 0o777])
    calls = {
        "open": lambda f: f.reopen(slot, name, flags),
        "open a": lambda f: f.reopen(slot, "a", os.O_CREAT),
        "tmpfile": lambda f: f.reopen(slot, ".", os.O_TMPFILE),
        "write": lambda f: os.write(f.files[slot], data[:500]),
        "pwrite": lambda f: os.pwrite(f.files[slot], data, offset),
        "store": lambda f: f.store(slot, offset, data),
        "pread": lambda f: os.pread(f.files[slot], size, offset),
        "uncached": lambda f: f.read_uncached(slot, offset, size),
        "truncate": lambda f: os.ftruncate(f.files[slot], offset),
        "fallocate": lambda f: os.posix_fallocate(f.files[slot], offset, size),
        "fstat": lambda f: described(os.fstat(f.files[slot])),
        "stat": lambda f: described(os.stat(name, dir_fd=f.top, follow_symlinks=False)),
        "chmod": lambda f: os.fchmod(f.files[slot], mode),
        "mkdir": lambda f: os.mkdir(name, mode, dir_fd=f.top),
        "rmdir": lambda f: os.rmdir(name, dir_fd=f.top),
        "unlink": lambda f: os.unlink(name, dir_fd=f.top),
        "rename": lambda f: os.rename(name, other, src_dir_fd=f.top, dst_dir_fd=f.top),
        "link": lambda f: os.link(name, other, src_dir_fd=f.top, dst_dir_fd=f.top, follow_symlinks=False),
        "symlink": lambda f: os.symlink(other[:9], name, dir_fd=f.top),
        "readlink": lambda f: os.readlink(name, dir_fd=f.top),
        "list": lambda f: sorted(os.listdir(os.path.join(f.path, os.path.dirname(name)))),
    }
    # A sync of the plain folder takes long.
    if rng.randrange(200) == 0:
        return "fsync", lambda f: os.fsync(f.files[slot])
    kind = rng.choice(list(calls))
    return f"{kind} {name[:9]} {other[:9]} {slot} {offset} {size} {flags}", calls[kind]


def result(call, folder):
    try:
        return call(folder)
    except OSError as error:
        return errno.errorcode[error.errno]


def main():
    tested, plain, count = Folder(sys.argv[1]), Folder(sys.argv[2]), int(sys.argv[3])
    rng = random.Random(os.environ.get("PROPTEST_RNG_SEED"))
    for number in range(count):
        description, call = draw(rng)
        found, expected = result(call, tested), result(call, plain)
        if found != expected:
            sys.exit(f"call {number}, {description}: {str(found)[:200]} instead of {str(expected)[:200]}")


main()
