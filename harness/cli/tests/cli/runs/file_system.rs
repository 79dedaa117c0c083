//! Runs small programs on the faulty disk's file system, to test ordinary calls and known FUSE pitfalls.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use faulty_disk::model::{Image, Op, Pattern};
use faulty_disk::{Call, Disk, DiskSettings, HELPER};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::machine::PYTHON_PATH;
use super::processes::becomes_true;
use super::{has_fuse, is_nightly};

/// A faulty disk mounted over the `data` directory.
struct Machine {
    disk: Disk,
    dir: TempDir,
}

impl Machine {
    /// Creates a faulty disk with the default test settings. Returns `None` if FUSE is not available.
    fn new() -> Option<Machine> {
        Machine::with(|_| ())
    }

    fn with(change: impl FnOnce(&mut DiskSettings)) -> Option<Machine> {
        let dir = has_fuse().then(|| tempfile::tempdir().unwrap())?;
        fs::create_dir(dir.path().join("data")).unwrap();
        let mut settings =
            DiskSettings { sync_delay: Duration::ZERO, writes_back: false, ..DiskSettings::default() };
        change(&mut settings);
        let disk = Disk::open(&dir.path().join("data"), &dir.path().join("socket"), settings).unwrap();
        Some(Machine { disk, dir })
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Starts a Python script that enters the data directory before the disk is mounted on it.
    fn start(&self, script: &str, arguments: &[&str]) -> Child {
        let script = format!("import ctypes, errno, fcntl, mmap, os, socket, sys, time\n{script}");
        let mut helper = Command::new(env!("CARGO_BIN_EXE_harness"));
        helper.arg0(HELPER).args(self.disk.helper_arguments("python3".as_ref(), "python3".as_ref()));
        helper.args(["-u", "-c", &script]).args(arguments).current_dir(self.data());
        helper.env("PATH", &*PYTHON_PATH);
        helper.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
    }

    /// Runs a script to its end, and returns what it printed.
    #[track_caller]
    fn run(&self, script: &str) -> String {
        let output = self.start(script, &[]).wait_with_output().unwrap();
        assert!(output.status.success() && self.disk.failure().is_none(), "{:?}", self.disk.failure());
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn cut_power(&self) -> Image {
        self.disk.cut_power(Pattern::Everything, &mut rand::rng()).image
    }

    /// Writes `old` to the file `f`, lets a script change it through the descriptor `f`, and returns the
    /// contents that survive a power failure.
    #[track_caller]
    fn left_after(&self, script: &str) -> String {
        self.run("open('f', 'w').write('old')");
        self.disk.settle();
        self.run(&format!("f = os.open('f', os.O_RDWR)\n{script}"));
        assert_eq!(self.disk.image().read("f").unwrap()[..3], *b"new", "{script}");
        String::from_utf8(self.cut_power().read("f").unwrap()).unwrap()
    }
}

fn await_line(child: &mut Child) {
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    assert!(!line.is_empty(), "the program has ended");
}

#[test]
fn random_calls_behave_as_in_a_plain_directory() {
    let Some(machine) = Machine::new() else { return };
    let plain = machine.dir.path().join("plain");
    fs::create_dir(&plain).unwrap();
    let count = if is_nightly() { "1000000" } else { "20000" };
    let arguments = [".", plain.to_str().unwrap(), count];
    assert!(machine.start(include_str!("random_calls.py"), &arguments).wait().unwrap().success());

    // Compare the disk's image with the plain directory, to show that no data stayed behind in the kernel's
    // cache.
    let ours = machine.disk.image();
    let theirs = Image::load(&plain, u64::MAX).unwrap();
    let files =
        |image: &Image| image.paths().map(|path| (path.to_owned(), image.read(path))).collect::<Vec<_>>();
    assert!(files(&ours) == files(&theirs), "the files differ");
}

#[test]
fn every_way_to_sync_makes_data_durable() {
    let Some(machine) = Machine::new() else { return };
    for script in [
        "os.write(f, b'new'); os.fsync(f)",
        "os.write(f, b'new'); os.fdatasync(f)",
        "os.write(f, b'new'); os.sync()",
        "os.write(f, b'new'); assert ctypes.CDLL(None).syncfs(f) == 0",
        "os.write(os.open('f', os.O_WRONLY | os.O_DSYNC), b'new')",
        "os.pwritev(f, [b'new'], 0, os.RWF_DSYNC)",
        "m = mmap.mmap(f, 0); m[:] = b'new'; m.flush()",
    ] {
        assert_eq!(machine.left_after(script), "new", "{script}");
    }
}

#[test]
fn other_calls_leave_data_unsynced() {
    let Some(machine) = Machine::new() else { return };
    for script in [
        "os.write(f, b'new'); os.close(f)",
        "os.write(f, b'new'); ctypes.CDLL(None).sync_file_range(f, ctypes.c_long(0), ctypes.c_long(0), 7)",
        "m = mmap.mmap(-1, 4096); m[:3] = b'new'; os.write(os.open('f', os.O_WRONLY | os.O_DIRECT), m)",
        "m = mmap.mmap(f, 0); m[:] = b'new'",
    ] {
        assert_eq!(machine.left_after(script), "old", "{script}");
    }
}

#[test]
fn stores_of_a_killed_program_arrive_as_unsynced_writes() {
    let Some(machine) = Machine::new() else { return };
    let script =
        "open('f', 'w').write('old'); os.sync(); m = mmap.mmap(os.open('f', os.O_RDWR), 0); m[:] = b'new'";
    let mut program = machine.start(&format!("{script}; print(); sys.stdin.read()"), &[]);
    await_line(&mut program);
    program.kill().unwrap();
    program.wait().unwrap();
    assert_eq!(machine.disk.image().read("f").unwrap(), b"new");
    assert_eq!(machine.cut_power().read("f").unwrap(), b"old");
    assert_eq!(machine.run("print(open('f').read())"), "old", "no cache survives");
}

#[test]
fn writes_are_not_merged_but_may_be_split() {
    let Some(machine) = Machine::new() else { return };
    let (sender, sizes) = std::sync::mpsc::channel();
    machine.disk.observe(move |_, op, _| {
        if let Op::Write(_, _, data) = op {
            sender.send(data.len()).unwrap();
        }
    });
    machine.run(
        "f = os.open('f', os.O_WRONLY | os.O_CREAT)\nfor size in 1, 2, 5_000_000: os.write(f, b'x' * size)",
    );
    let sizes: Vec<usize> = sizes.try_iter().collect();
    assert_eq!((&sizes[..2], sizes[2..].iter().sum()), (&[1, 2][..], 5_000_000));
}

#[test]
fn killed_program_ends_during_a_stuck_sync() {
    let Some(machine) = Machine::new() else { return };
    machine.disk.set_stuck(true);
    let mut program =
        machine.start("f = os.open('f', os.O_WRONLY | os.O_CREAT); os.write(f, b'x'); os.fsync(f)", &[]);
    assert!(becomes_true(|| machine.disk.counts().slowed == 1));
    program.kill().unwrap();
    let _abandoned = machine.disk.abandon_syncs();
    program.wait().unwrap();
    assert_eq!(machine.cut_power().read("f"), None, "the sync has not happened");
}

#[test]
fn program_holds_no_copy_of_the_device() {
    let Some(machine) = Machine::new() else { return };
    let open =
        machine.run("print([os.path.realpath(f'/proc/self/fd/{fd}') for fd in os.listdir('/proc/self/fd')])");
    assert!(open.contains("pipe") && !open.contains("fuse") && !open.contains("seccomp"), "{open}");
}

#[test]
fn only_the_program_sees_the_disk() {
    let Some(machine) = Machine::new() else { return };
    let mut program = machine.start("open('f', 'w').close(); print(); sys.stdin.read()", &[]);
    await_line(&mut program);
    assert_eq!(machine.disk.image().read("f"), Some(Vec::new()));
    assert!(!machine.data().join("f").exists());
    program.wait().unwrap();
}

#[test]
fn locks_sockets_owners_and_unnamed_files_work() {
    let Some(machine) = Machine::new() else { return };
    let script = "
first, second = (os.open('lock', os.O_RDWR | os.O_CREAT) for _ in range(2))
fcntl.flock(first, fcntl.LOCK_EX)
fcntl.lockf(first, fcntl.LOCK_EX)
try: fcntl.flock(second, fcntl.LOCK_EX | fcntl.LOCK_NB)
except BlockingIOError: print('locked')
server = socket.create_server('socket', family=socket.AF_UNIX)
socket.socket(socket.AF_UNIX).connect('socket')
assert os.stat('.').st_uid == os.geteuid()
unnamed = os.open('.', os.O_TMPFILE | os.O_WRONLY)
os.write(unnamed, b'x')
os.link(f'/proc/self/fd/{unnamed}', 'named', dst_dir_fd=os.open('.', os.O_RDONLY))
try: os.setxattr('named', 'user.x', b'')
except OSError as error: print(error.errno == errno.ENOTSUP)";
    assert_eq!(machine.run(script), "locked\nTrue");
    assert_eq!(machine.disk.image().read("named").unwrap(), b"x");
}

#[test]
fn disk_is_full_at_its_capacity_and_reserved_space_is_free() {
    let Some(machine) = Machine::with(|settings| settings.capacity = 1 << 20) else { return };
    let script = "
f = os.open('f', os.O_WRONLY | os.O_CREAT)
os.posix_fallocate(f, 0, 1 << 30)
try:
    for written in range(1000): os.write(f, b'x' * 4096)
except OSError as error: print(written, errno.errorcode[error.errno])";
    assert_eq!(machine.run(script), "255 ENOSPC");
    assert!(machine.disk.has_overflowed());
}

#[test]
fn full_disk_rejects_only_calls_that_need_a_new_block() {
    let Some(machine) = Machine::new() else { return };
    let prelude = "
def allocate(mode, offset, size):
    assert ctypes.CDLL(None).fallocate(f, mode, ctypes.c_long(offset), ctypes.c_long(size)) == 0
KEEP_SIZE, PUNCH = 1, 3
f = os.open('f', os.O_RDWR | os.O_CREAT)";
    let write = "os.pwrite(f, b'y', 8192)";
    let filled = "os.write(f, b'x' * 16384)";
    let sparse = "os.ftruncate(f, 16384)";
    for (before, call, expected) in [
        (filled, write, "ok"),
        (filled, "os.pwrite(f, b'y', 16384)", "ENOSPC"),
        (filled, "os.posix_fallocate(f, 0, 16384)", "ok"),
        (filled, "os.mkdir('d')", "ENOSPC"),
        ("os.write(f, bytes(16384))", write, "ok"),
        (sparse, write, "ENOSPC"),
        (sparse, "os.posix_fallocate(f, 0, 16384)", "ENOSPC"),
        (sparse, "assert os.fstat(f).st_blocks == 0", "ok"),
        (sparse, "m = mmap.mmap(f, 0); m[0] = 1; m.flush()", "ok"),
        ("allocate(0, 0, 16384)", "assert os.fstat(f).st_blocks == 32", "ok"),
        ("allocate(KEEP_SIZE, 0, 16384)", write, "ok"),
        ("allocate(0, 0, 16384); os.ftruncate(f, 100)", write, "ENOSPC"),
        ("allocate(0, 0, 16384); allocate(PUNCH, 8192, 4096)", write, "ENOSPC"),
        ("os.pwrite(f, b'x', 8192); allocate(PUNCH, 8192, 100)", write, "ok"),
    ] {
        machine.disk.erase();
        machine.disk.set_full(false);
        machine.run(&format!("{prelude}\n{before}; os.fsync(f)"));
        // Blocks survive a power failure.
        machine.cut_power();
        machine.disk.set_full(true);
        let report = "except OSError as error: print(errno.errorcode[error.errno])";
        let result = machine.run(&format!("{prelude}\ntry: {call}; print('ok')\n{report}"));
        assert_eq!(result, expected, "{before}, and then {call}");
    }
}

#[test]
fn rejected_write_does_not_stay_in_the_cache() {
    let Some(machine) = Machine::new() else { return };
    machine.run("open('f', 'w').truncate(16384)");
    machine.disk.set_full(true);
    let script = "
f = os.open('f', os.O_RDWR)
os.read(f, 16384)
try: os.pwrite(f, b'x' * 5000, 100)
except OSError as error: print(errno.errorcode[error.errno])
deadline = time.monotonic() + 60
while any(os.pread(f, 16384, 0)): assert time.monotonic() < deadline";
    assert_eq!(machine.run(script), "ENOSPC");
}

#[test]
fn fsync_through_io_uring_covers_only_its_range() {
    let Some(machine) = Machine::new() else { return };
    let setup = "
import struct
call = ctypes.CDLL(None).syscall
SETUP, ENTER, FSYNC = 425, 426, 3
layout = ctypes.create_string_buffer(120)
ring = call(SETUP, 1, layout)";
    if machine.run(&format!("{setup}\nprint(ring)")) == "-1" {
        return println!("skipped: io_uring is not available");
    }
    for (offset, len, expected) in [(0, 0, "new"), (0, 100, "new"), (4096, 100, "old")] {
        let script = format!(
            "{setup}
os.write(f, b'new')
queue, entries = mmap.mmap(ring, 4096), mmap.mmap(ring, 64, offset=0x10000000)
struct.pack_into('BBHiQQI', entries, 0, FSYNC, 0, 0, f, {offset}, 0, {len})
(tail,) = struct.unpack_from('I', layout, 44)
struct.pack_into('I', queue, tail, 1)
assert call(ENTER, ring, 1, 1, 1, None, None) == 1"
        );
        assert_eq!(machine.left_after(&script), expected, "{len} bytes at {offset}");
    }
}

#[test]
fn retry_of_a_failed_sync_succeeds_but_saves_nothing() {
    let Some(machine) = Machine::new() else { return };
    machine.disk.set_failing(true);
    let script = "os.write(f, b'new')\ntry: os.fsync(f); sys.exit(1)\nexcept OSError: os.fsync(f)";
    assert_eq!(machine.left_after(script), "old");
}

#[test]
fn failed_sync_is_reported_once_to_each_open_file() {
    let Some(machine) = Machine::new() else { return };
    machine.disk.set_failing(true);
    let script = "
a, b, other = (os.open(name, os.O_RDWR | os.O_CREAT) for name in 'ffg')
def sync(f):
    try: os.fsync(f); return 'ok'
    except OSError as error: return errno.errorcode[error.errno]
os.write(b, b'x')
print(sync(a), sync(other), sync(os.open('f', os.O_RDWR)), sync(b), sync(a), sync(b))";
    assert_eq!(machine.run(script), "EIO ok ok EIO ok ok");
}

#[test]
fn syncfs_of_another_file_system_leaves_data_unsynced() {
    let Some(machine) = Machine::new() else { return };
    let script = "os.write(f, b'new'); assert ctypes.CDLL(None).syncfs(os.open('/proc', os.O_RDONLY)) == 0";
    assert_eq!(machine.left_after(script), "old");
}

#[test]
fn signal_does_not_cancel_a_global_sync() {
    let Some(machine) = Machine::new() else { return };
    machine.run("open('f', 'w').write('old'); os.sync()");
    machine.disk.set_stuck(true);
    let script = "
import signal
signal.signal(signal.SIGUSR1, lambda *_: None)
os.write(os.open('f', os.O_WRONLY), b'new')
print(ctypes.CDLL(None).syncfs(os.open('.', os.O_RDONLY)))";
    let program = machine.start(script, &[]);
    assert!(becomes_true(|| machine.disk.counts().slowed == 1));
    kill(Pid::from_raw(program.id().try_into().unwrap()), Signal::SIGUSR1).unwrap();
    machine.disk.set_stuck(false);
    assert_eq!(program.wait_with_output().unwrap().stdout, b"0\n");
    assert_eq!(machine.cut_power().read("f").unwrap(), b"new");
}

#[test]
fn empty_files_take_space() {
    let Some(machine) = Machine::with(|settings| settings.capacity = 1 << 20) else { return };
    let script = "
try:
    for name in range(2000): open(str(name), 'w').close()
except OSError as error: print(errno.errorcode[error.errno])";
    assert_eq!(machine.run(script), "ENOSPC");
}

#[test]
fn deleted_files_free_their_space() {
    let Some(machine) = Machine::with(|settings| settings.capacity = 1 << 20) else { return };
    machine.run("for _ in range(50): open('f', 'w').write('x' * 100_000); os.remove('f')");
    assert!(!machine.disk.has_overflowed());
}

#[test]
fn trap_holds_a_program_after_its_rename() {
    let Some(machine) = Machine::new() else { return };
    let trap = machine.disk.trap(Call::Rename, 2, |path| path == "f");
    let script = "for name in 'a', 'b', 'c': open(name, 'w').write(name); os.rename(name, 'f')";
    let mut program = machine.start(script, &[]);
    assert!(becomes_true(|| trap.caught().is_some()));
    assert_eq!(trap.caught().unwrap(), "rename b to f");
    assert_eq!(machine.disk.image().read("f").unwrap(), b"b");
    drop(trap);
    assert!(program.wait().unwrap().success());
}

#[test]
fn flipped_bit_is_read_until_it_is_repaired() {
    let Some(machine) = Machine::new() else { return };
    machine.run("open('f', 'w').write('\\0' * 9000 + 'x')");
    let flip = machine.disk.flip_bit(&mut rand::rng()).unwrap();
    let last_byte = || machine.run("print(open('f', 'rb').read()[-1])");
    assert_eq!((flip.offset, last_byte()), (9000, (b'x' ^ (1 << flip.bit)).to_string()));
    assert!(machine.disk.counts().flipped_reads > 0);
    machine.disk.repair_bits();
    assert_eq!(last_byte(), b'x'.to_string());
}

#[test]
fn mount_that_fails_is_a_failure_of_the_disk() {
    let Some(machine) = Machine::new() else { return };
    let mut helper = Command::new(env!("CARGO_BIN_EXE_harness"));
    helper.arg0(HELPER).args(machine.disk.helper_arguments("true".as_ref(), "true".as_ref()));
    fs::remove_dir(machine.data()).unwrap();
    assert!(!helper.output().unwrap().status.success());
    assert!(becomes_true(|| machine.disk.failure().is_some_and(|why| why.contains("cannot mount"))));
}
