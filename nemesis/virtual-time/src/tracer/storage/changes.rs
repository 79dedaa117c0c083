//! Tracks the calls that create, remove, rename or resize files.
//!
//! The kernel executes them. Afterwards, the tracer updates the virtual timestamps of the affected files, and
//! records the change in the [crash model](crate::Disks).

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use nix::libc;
use nix::sys::stat::{FileStat, stat};

use crate::tracer::Tracer;
use crate::tracer::call::{Call, CallResult, Reply, int};
use crate::tracer::returns::Return;

/// Describes how a system call names its file. The number is the index of the argument.
#[derive(Clone, Copy)]
enum Argument {
    Path(usize),
    /// A descriptor of a directory, followed by a path.
    PathAt(usize),
    Descriptor,
}

enum Change {
    /// The call may have created or truncated the file that it returns.
    Open,
    Name(Argument),
    Rename(Argument, Argument),
    Resize(Argument),
    Allocate,
    Touch(Argument),
}

fn change_of(call: &Call) -> Option<Change> {
    use Argument::{Descriptor, Path, PathAt};
    Some(match call.number() {
        libc::SYS_open | libc::SYS_openat | libc::SYS_creat => Change::Open,
        libc::SYS_mkdir | libc::SYS_mknod | libc::SYS_unlink | libc::SYS_rmdir => Change::Name(Path(0)),
        libc::SYS_mkdirat | libc::SYS_mknodat | libc::SYS_unlinkat => Change::Name(PathAt(0)),
        libc::SYS_link | libc::SYS_symlink => Change::Name(Path(1)),
        libc::SYS_linkat => Change::Name(PathAt(2)),
        libc::SYS_symlinkat => Change::Name(PathAt(1)),
        libc::SYS_rename => Change::Rename(Path(0), Path(1)),
        libc::SYS_renameat | libc::SYS_renameat2 => Change::Rename(PathAt(0), PathAt(2)),
        libc::SYS_truncate => Change::Resize(Path(0)),
        libc::SYS_ftruncate => Change::Resize(Descriptor),
        libc::SYS_fallocate => Change::Allocate,
        libc::SYS_utimensat if call.arguments()[1] == 0 => Change::Touch(Descriptor),
        libc::SYS_utimensat => Change::Touch(PathAt(0)),
        _ => return None,
    })
}

pub(in crate::tracer) fn changes_files(call: &Call) -> bool {
    change_of(call).is_some()
}

/// Returns a path through which the tracer can reach the file in a call's argument. The path goes through
/// `/proc`, because each node has its own mounts.
fn locate(call: &Call, argument: Argument) -> Option<PathBuf> {
    let arguments = call.arguments();
    let (directory, path) = match argument {
        Argument::Path(position) => (libc::AT_FDCWD, arguments[position]),
        Argument::PathAt(position) => (int(arguments[position]), arguments[position + 1]),
        Argument::Descriptor => return Some(descriptor_path(call, int(arguments[0]))),
    };
    Some(locate_path(call, directory, &call.read_path(path).ok()?))
}

fn locate_path(call: &Call, directory: i32, path: &Path) -> PathBuf {
    if let Ok(relative) = path.strip_prefix("/proc/self") {
        return Path::new(&format!("/proc/{}", call.thread)).join(relative);
    }
    match path.strip_prefix("/") {
        Ok(relative) => Path::new(&format!("/proc/{}/root", call.thread)).join(relative),
        Err(_) if directory == libc::AT_FDCWD => Path::new(&format!("/proc/{}/cwd", call.thread)).join(path),
        Err(_) => descriptor_path(call, directory).join(path),
    }
}

fn descriptor_path(call: &Call, descriptor: i32) -> PathBuf {
    format!("/proc/{}/fd/{descriptor}", call.thread).into()
}

impl Tracer {
    pub(in crate::tracer) fn change_file(&mut self, call: &Call) -> CallResult {
        self.follow(call, call.registers(), Return::FileChange)
    }

    /// Handles a shared `mmap`. If it is writable, records that the file can now change without a system
    /// call.
    #[expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]
    pub(in crate::tracer) fn map_file(&mut self, call: &Call) -> CallResult {
        let [_, _, protection, _, descriptor, _] = call.arguments();
        if int(protection) & libc::PROT_WRITE != 0
            && let Some(file) = self.own_file(&descriptor_path(call, int(descriptor)))
        {
            self.hosts().disks.record(|mirror| {
                mirror.on_map(file.st_ino);
                Ok(())
            });
        }
        Ok(Reply::Kernel)
    }

    /// Returns the status of a file if it is on the cluster's own file system.
    fn own_file(&mut self, path: &Path) -> Option<FileStat> {
        stat(path).ok().filter(|status| status.st_dev == self.hosts().device)
    }

    /// Returns the status of a path's parent directory and its file name, if the directory is on the
    /// cluster's tmpfs.
    fn own_name(&mut self, path: &Path) -> Option<(FileStat, OsString)> {
        Some((self.own_file(path.parent()?)?, path.file_name()?.to_owned()))
    }

    /// Updates the virtual timestamps and the crash model after a system call has successfully changed a
    /// file.
    pub(in crate::tracer) fn record_file_change(&mut self, call: &Call, result: i32) {
        let [_, mode, offset, length, flags, _] = call.arguments();
        let locate = |argument| locate(call, argument).unwrap_or_default();
        match change_of(call).expect("the call changes a file") {
            Change::Open => self.record_open(call, result),
            Change::Name(name) => self.record_name(call, &locate(name)),
            Change::Rename(from, to) => {
                let is_exchange =
                    call.number() == libc::SYS_renameat2 && flags & u64::from(libc::RENAME_EXCHANGE) != 0;
                self.record_rename(call, &locate(from), &locate(to), is_exchange);
            }
            Change::Resize(file) => {
                let Some(file) = self.own_file(&locate(file)) else { return };
                self.touch(call.process, &file);
                self.hosts().disks.record(|mirror| mirror.on_resize(file.st_ino));
            }
            Change::Allocate => {
                let Some(file) = self.own_file(&locate(Argument::Descriptor)) else { return };
                let erases = int(mode) & (libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE) != 0;
                self.touch(call.process, &file);
                self.hosts()
                    .disks
                    .record(|mirror| mirror.on_allocate(file.st_ino, offset..offset + length, erases));
            }
            Change::Touch(file) => {
                let Some(file) = self.own_file(&locate(file)) else { return };
                self.touch(call.process, &file);
            }
        }
    }

    fn record_open(&mut self, call: &Call, descriptor: i32) {
        let opened = descriptor_path(call, descriptor);
        let Some(file) = self.own_file(&opened) else { return };
        let is_new = !self.hosts().file_times.contains_key(&file.st_ino);
        let flags = match call.number() {
            libc::SYS_open => int(call.arguments()[1]),
            libc::SYS_openat => int(call.arguments()[2]),
            _ => libc::O_TRUNC,
        };
        if is_new || flags & libc::O_TRUNC != 0 {
            self.touch(call.process, &file);
        }
        // The path in the call may have been a symbolic link, so ask the kernel for the real one.
        if is_new && let Ok(path) = fs::read_link(opened) {
            self.record_name(call, &locate_path(call, libc::AT_FDCWD, &path));
        }
        self.hosts().disks.record(|mirror| mirror.on_resize(file.st_ino));
    }

    fn record_name(&mut self, call: &Call, path: &Path) {
        let Some((directory, name)) = self.own_name(path) else { return };
        self.touch(call.process, &directory);
        let is_mkdir = matches!(call.number(), libc::SYS_mkdir | libc::SYS_mkdirat);
        if is_mkdir && let Some(created) = self.own_file(path) {
            self.touch(call.process, &created);
        }
        self.hosts().disks.record(|mirror| mirror.on_name_change((directory.st_ino, &name)));
    }

    fn record_rename(&mut self, call: &Call, from: &Path, to: &Path, is_exchange: bool) {
        let Some(((source, old), (target, new))) = self.own_name(from).zip(self.own_name(to)) else { return };
        self.touch(call.process, &source);
        self.touch(call.process, &target);
        let disks = &mut self.hosts().disks;
        disks.record(|mirror| mirror.on_rename((source.st_ino, &old), (target.st_ino, &new), is_exchange));
    }
}
