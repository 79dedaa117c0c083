//! The helper process, which mounts a disk in new namespaces and then executes the program.
//!
//! Each start creates a new mount, so no kernel cache survives a restart. The mount is only visible to the
//! program's processes, and disappears when the last one exits.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, IoSlice, Write as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use nix::unistd::{getegid, geteuid};

use crate::server::with_short_path;
use crate::{cannot, sys};

/// The `argv[0]` that makes this executable [mount a disk and start a program on
/// it](crate::Disk::helper_arguments).
pub const HELPER: &str = "faulty-disk-mount";

/// The program name of a helper that only tests whether mounting works.
const TRIAL: &str = "faulty-disk-trial";

/// The two values of the helper argument that selects whether `sync_file_range` is intercepted.
pub(crate) const WITH_RANGES: &str = "with-ranges";
pub(crate) const WITHOUT_RANGES: &str = "without-ranges";

/// The source that the mount table shows for a disk.
pub(crate) const SOURCE: &str = "faulty-disk";

const DEVICE: &str = "/dev/fuse";

/// The exit code if the program can't be started. This workspace also uses it for usage errors.
const NOT_STARTED: u8 = 254;

/// True once `helper` has been called. An executable that never calls it can't be rerun as a mount helper,
/// because it would treat the helper's arguments as a normal command line.
static CAN_BE_HELPER: AtomicBool = AtomicBool::new(false);

/// Acts as the mount helper if `argv[0]` requests that, and otherwise returns `None`. The helper is this
/// executable, started again under another name, because only a single-threaded process can enter a user
/// namespace.
#[expect(clippy::print_stderr, reason = "the parent of a helper reads its standard error")]
pub fn helper(arguments: &[OsString]) -> Option<ExitCode> {
    CAN_BE_HELPER.store(true, Ordering::Relaxed);
    let done = match arguments {
        // Test mounting on `/dev`. Any directory would do, because the mount is private to this process and
        // is never used.
        [name] if name == TRIAL => mount_over(Path::new("/dev"), false).map(|_| ExitCode::SUCCESS),
        [name, socket, directory, mode, program, program_name, arguments @ ..] if name == HELPER => {
            connect(socket.as_ref(), directory.as_ref(), mode == WITH_RANGES).map(|()| {
                let error = Command::new(program).arg0(program_name).args(arguments).exec();
                eprintln!("cannot start {}: {error}", program.display());
                ExitCode::from(NOT_STARTED)
            })
        }
        _ => return None,
    };
    Some(done.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(u8::MAX)
    }))
}

/// Checks that the current user can mount a disk on this machine. The error is one sentence that includes the
/// fix.
pub fn check_machine() -> io::Result<()> {
    if !CAN_BE_HELPER.load(Ordering::Relaxed) {
        let why = "this program does not begin its `main` with `faulty_disk::helper`";
        return Err(io::Error::new(io::ErrorKind::Unsupported, why));
    }
    let trial = Command::new("/proc/self/exe").arg0(TRIAL).output()?;
    if trial.status.success() {
        return Ok(());
    }
    let message = String::from_utf8_lossy(&trial.stderr);
    let message = message.lines().next().map_or_else(|| trial.status.to_string(), str::to_owned);
    let hint = if !Path::new(DEVICE).exists() {
        "run `sudo modprobe fuse`, or start the container with `--device /dev/fuse`"
    } else if message.contains(DEVICE) {
        "run `sudo chmod 666 /dev/fuse`, as most distributions do, or start the container with `--device /dev/fuse`"
    } else {
        "allow user namespaces (on Ubuntu with `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0`), or start \
         the container with `--privileged`"
    };
    Err(io::Error::new(io::ErrorKind::Unsupported, format!("{message}; {hint}")))
}

/// Mounts the disk, and sends the mount's descriptors to the FUSE server. If mounting fails, sends the error
/// instead, so that it isn't mistaken for a failure of the program under test.
fn connect(socket: &Path, directory: &Path, with_ranges: bool) -> io::Result<()> {
    let mut server = with_short_path(socket, UnixStream::connect).map_err(cannot("connect to the disk"))?;
    let mounted = mount_over(directory, with_ranges)
        .and_then(|mount| Ok((mount, device_number()?, File::open("/proc")?)));
    let ((device, syncs), number, proc) = mounted.inspect_err(|error| {
        let _ = write!(server, "{error}");
    })?;
    let message = [geteuid().as_raw(), getegid().as_raw(), number].map(u32::to_ne_bytes);
    let descriptors = [device.as_raw_fd(), syncs.as_raw_fd(), proc.as_raw_fd()];
    let rights = [ControlMessage::ScmRights(&descriptors)];
    sendmsg::<()>(
        server.as_raw_fd(),
        &[IoSlice::new(message.as_flattened())],
        &rights,
        MsgFlags::empty(),
        None,
    )
    .map_err(cannot("pass on the mount"))?;

    // Close our copies of the descriptors. If they stayed open after the server exited, calls to the disk
    // would hang instead of failing.
    drop((device, syncs));

    // A working directory inside the mount point still refers to the underlying files, so enter it again.
    match env::current_dir() {
        Ok(current) if current.starts_with(directory) => env::set_current_dir(current),
        _ => Ok(()),
    }
}

/// Reads the new mount's minor device number from the mount table. Calling `stat` would block, because the
/// FUSE server isn't serving the mount yet.
fn device_number() -> io::Result<u32> {
    let mounts = fs::read("/proc/self/mountinfo")?;
    let mounts = String::from_utf8_lossy(&mounts);
    let newest = mounts.lines().rfind(|line| line.contains(&format!(" - fuse {SOURCE} ")));
    let number = newest.and_then(|line| line.split(' ').nth(2)?.strip_prefix("0:")?.parse().ok());
    number.ok_or_else(|| io::Error::other("the mount table does not list the disk"))
}

/// Mounts a FUSE file system over a directory, in new user and mount namespaces. Returns the FUSE device, and
/// the seccomp listener that reports `sync` calls.
fn mount_over(directory: &Path, with_ranges: bool) -> io::Result<(File, OwnedFd)> {
    let (user, group) = (geteuid(), getegid());
    unshare(CloneFlags::CLONE_NEWUSER).map_err(cannot("create a user namespace"))?;
    // The kernel rejects a write to `gid_map` unless `setgroups` is denied first.
    let maps = [
        ("uid_map", format!("{user} {user} 1")),
        ("setgroups", "deny".to_owned()),
        ("gid_map", format!("{group} {group} 1")),
    ];
    for (file, content) in maps {
        fs::write(Path::new("/proc/self").join(file), content).map_err(cannot("use a user namespace"))?;
    }
    unshare(CloneFlags::CLONE_NEWNS).map_err(cannot("create a mount namespace"))?;

    // The kernel requires that the device is opened in the user namespace that mounts it.
    let device = File::options().read(true).write(true).open(DEVICE).map_err(cannot("open /dev/fuse"))?;
    let descriptor = device.as_raw_fd();
    let options = format!(
        "fd={descriptor},rootmode=40000,user_id={user},group_id={group},allow_other,default_permissions"
    );
    mount(
        Some(SOURCE),
        directory,
        Some("fuse"),
        MsFlags::MS_NOSUID | MsFlags::MS_NODEV,
        Some(options.as_str()),
    )
    .map_err(cannot("mount a FUSE file system"))?;

    let syncs = sys::report_syncs(with_ranges).map_err(cannot("install a seccomp filter"))?;
    Ok((device, syncs))
}
