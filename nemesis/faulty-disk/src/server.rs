//! Accepts the mounts of [helpers](crate::helper), and serves each on threads of this process.
//!
//! This process stays outside the helpers' mount namespaces, so it sees the underlying directory and can't
//! deadlock on its own mount. No matter how this process exits, the kernel closes its FUSE devices and fails
//! all calls, so no program hangs.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use nix::errno::Errno;
use nix::sys::socket::{Shutdown, shutdown};

use crate::mappings::Processes;
use crate::model::{Inode, Op, WHOLE_FILE};
use crate::mount::SOURCE;
use crate::state::{MountId, Shared};
use crate::sys::ReportedCall;
use crate::{cannot, fuse, sys};

/// The size in bytes of a mount helper's message: three `u32` values for the UID, the GID and the mount's
/// minor device number.
const MESSAGE: usize = 12;

/// Accepts mounts from helper processes on a Unix socket, until it is dropped.
pub(crate) struct Server {
    listener: UnixListener,
    socket: PathBuf,
}

impl Server {
    pub(crate) fn start(shared: Arc<Shared>, socket: &Path) -> io::Result<Server> {
        let socket = std::path::absolute(socket)?;
        let listener = with_short_path(&socket, UnixListener::bind).map_err(cannot("create its socket"))?;
        let accepting = listener.try_clone()?;
        spawn("disk-mounts", move || {
            while let Ok((helper, _)) = accepting.accept() {
                if let Err(error) = serve(&shared, helper) {
                    shared.lock().failure.get_or_insert(error.to_string());
                }
            }
        })?;
        Ok(Server { listener, socket })
    }

    pub(crate) fn socket(&self) -> &Path {
        &self.socket
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Shut the socket down to wake the thread that is blocked in `accept`. Errors don't matter during
        // cleanup.
        let _ = shutdown(self.listener.as_raw_fd(), Shutdown::Both);
        let _ = fs::remove_file(&self.socket);
    }
}

/// Calls `open` with a short alias of `path`, because socket paths are limited to 107 bytes.
pub(crate) fn with_short_path<T>(path: &Path, open: impl FnOnce(PathBuf) -> io::Result<T>) -> io::Result<T> {
    let (directory, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    let directory = File::open(directory)?;
    open(Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string()).join(name))
}

/// Starts serving a helper's mount, or returns the error that the helper sent.
fn serve(shared: &Arc<Shared>, mut helper: UnixStream) -> io::Result<()> {
    let mut message = [0; MESSAGE];
    let (received, descriptors) = sys::receive(&helper, &mut message)?;
    let Ok([device, syncs, proc]) = <[OwnedFd; 3]>::try_from(descriptors) else {
        let mut why = message[..received].to_vec();
        helper.read_to_end(&mut why)?;
        // An empty message is not an error: it means that a fault killed the helper while it was starting.
        return if why.is_empty() { Ok(()) } else { Err(io::Error::other(String::from_utf8_lossy(&why))) };
    };
    let ([user, group, number], _) = message.as_chunks() else {
        unreachable!("the message has three numbers")
    };
    let owner = (u32::from_ne_bytes(*user), u32::from_ne_bytes(*group));
    let processes = Arc::new(Processes::new(proc, u32::from_ne_bytes(*number)));
    let same_processes = Arc::clone(&processes);

    let mount = shared.lock().connect();
    let (of_files, of_syncs) = (Arc::clone(shared), Arc::clone(shared));
    spawn("disk", move || {
        if let Err(error) = fuse::serve(Arc::clone(&of_files), mount, owner, same_processes, device) {
            of_files.lock().failure.get_or_insert(error.to_string());
        }
    })?;
    spawn("disk-syncs", move || {
        if let Err(error) = serve_global_syncs(&of_syncs, mount, &processes, syncs) {
            of_syncs.lock().failure.get_or_insert(error.to_string());
        }
    })
}

/// Executes `sync` and `syncfs`, which FUSE doesn't forward, until all processes of the mount have exited.
fn serve_global_syncs(
    shared: &Shared,
    mount: MountId,
    processes: &Processes,
    listener: OwnedFd,
) -> io::Result<()> {
    let listener = Arc::new(listener);
    while let Some(call) =
        sys::next_reported_call(listener.as_fd()).map_err(cannot("receive a call of `sync`"))?
    {
        let ReportedCall::Waiting { id, thread, descriptor, range } = call else {
            processes.collect_stores(shared, mount);
            // A signal interrupted the call, and the program assumes that it completed. Apply the sync
            // immediately, bypassing any faults.
            let mut state = shared.lock();
            if state.is_connected(mount) {
                state.apply(&Op::LateSyncAll);
            }
            continue;
        };
        // If `/proc` doesn't show which file system is being synced, assume that it is this disk. An extra
        // sync can hide a bug, but can't cause a false alarm.
        let is_elsewhere = descriptor.and_then(|descriptor| is_on_disk(thread, descriptor)) == Some(false);
        if is_elsewhere || range.is_some() {
            if let Some((descriptor, range)) = descriptor.zip(range).filter(|_| !is_elsewhere) {
                note_writeback(shared, mount, thread, descriptor, range);
            }
            sys::pass_reported_call(listener.as_fd(), id);
            continue;
        }
        processes.collect_stores(shared, mount);
        let listener = Arc::clone(&listener);
        let reply = move |result| sys::answer_reported_call(listener.as_fd(), id, result);
        shared.change(|state| {
            if state.is_connected(mount) {
                state.caller = Some(thread);
                state.request_sync(Op::SyncAll, None, Box::new(reply));
            } else {
                reply(Err(Errno::EIO));
            }
        });
    }
    Ok(())
}

/// Records a `sync_file_range` call as an op, so that the observer sees it. A length of 0 means the rest of
/// the file.
fn note_writeback(shared: &Shared, mount: MountId, thread: u32, descriptor: u64, (offset, len): (u64, u64)) {
    let Some(inode) = about_file(thread, descriptor, "ino:").and_then(|number| number.parse().ok()) else {
        return;
    };
    let end = if len == 0 { WHOLE_FILE.end } else { offset.saturating_add(len) };
    let mut state = shared.lock();
    if state.content_in_use(mount, Inode(inode)).is_some() {
        state.caller = Some(thread);
        state.apply(&Op::StartWriteback(Inode(inode), offset..end));
    }
}

/// Reads a field from a descriptor's `fdinfo`, if available. Using `stat` would send a request to the disk.
fn about_file(thread: u32, descriptor: u64, field: &str) -> Option<String> {
    let about = fs::read_to_string(format!("/proc/{thread}/fdinfo/{descriptor}")).ok()?;
    Some(about.lines().find_map(|line| line.strip_prefix(field))?.trim().to_owned())
}

/// True if a thread's open file is on a faulty disk. Returns `None` if `/proc` doesn't have the information.
fn is_on_disk(thread: u32, descriptor: u64) -> Option<bool> {
    let id = about_file(thread, descriptor, "mnt_id:")?;
    let mounts = fs::read_to_string(format!("/proc/{thread}/mountinfo")).ok()?;
    let mount = mounts.lines().find(|line| line.split(' ').next() == Some(&id));
    Some(mount.is_some_and(|line| line.contains(&format!(" - fuse {SOURCE} "))))
}

pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name.to_owned()).spawn(work).map(drop).map_err(cannot("start a thread"))
}
