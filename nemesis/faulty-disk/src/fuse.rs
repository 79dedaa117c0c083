//! Translates FUSE requests into ops of the model.
//!
//! The kernel checks permissions, rejects most invalid calls, and handles locks, sockets and pipes itself.
//! Its writeback cache is disabled, because it would hide and merge writes. Everything else can be cached
//! indefinitely, because the files only change through this mount while it exists.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use fuser::{
    Config, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo,
    InitFlags, KernelConfig, LockOwner, Mode, Notifier, OpenFlags, Owner, RenameFlags, ReplyAttr,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite,
    Request, SecurityContext, Session, SessionACL, SetAttr, TimeOrNow, WriteFlags,
};
use nix::errno::Errno;
use nix::libc;

use crate::calls::{self, Listing, MAX_NAME};
use crate::io_uring;
use crate::mappings::Processes;
use crate::model::content::PAGE;
use crate::model::{Inode, Kind, Name, Op, WHOLE_FILE};
use crate::server::spawn;
use crate::state::{MountId, Shared, State};

const CACHE_TIME: Duration = Duration::from_hours(24);
const OPEN_FLAGS: FopenFlags = FopenFlags::FOPEN_KEEP_CACHE;
const BLOCK: u32 = 4096;

/// Serves a mount until its last process exits. `owner` is the UID and GID that own all files.
pub(crate) fn serve(
    shared: Arc<Shared>,
    id: MountId,
    owner: (u32, u32),
    processes: Arc<Processes>,
    device: OwnedFd,
) -> io::Result<()> {
    let notifier = Arc::new(OnceLock::new());
    let mount = Mount {
        shared,
        id,
        owner,
        processes,
        notifier: Arc::clone(&notifier),
        listings: Mutex::default(),
        syncing_writes: Mutex::default(),
    };
    match Session::from_fd(mount, device, SessionACL::All, Config::default()) {
        Ok(session) => {
            notifier.get_or_init(|| session.notifier());
            session.run()
        }
        // Not an error: the program was killed before the FUSE session started.
        Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
        Err(error) => Err(error),
    }
}

struct Mount {
    shared: Arc<Shared>,
    id: MountId,
    owner: (u32, u32),
    processes: Arc<Processes>,
    /// Sends notifications to the kernel. It is set before the first request.
    notifier: Arc<OnceLock<Notifier>>,
    /// For each thread, the file handle and byte range of its latest `O_DSYNC` write. The kernel follows such
    /// a write with a sync request, which doesn't include the range.
    syncing_writes: Mutex<BTreeMap<u32, (FileHandle, Range<u64>)>>,
    /// The entries of each open directory when it was first read, so that offsets stay valid while entries
    /// are removed.
    listings: Mutex<BTreeMap<u64, Listing>>,
}

/// Locks the state for a request, or fails the request if the disk no longer belongs to this mount.
macro_rules! state_or_fail {
    ($mount:ident, $request:ident, $reply:ident) => {{
        let mut state = $mount.shared.lock();
        if !state.is_connected($mount.id) {
            return $reply.error(fuser::Errno::EIO);
        }
        state.caller = Some($request.pid());
        state
    }};
}

impl Mount {
    fn attributes(&self, state: &State, inode: Inode) -> FileAttr {
        let node = state.files.node(inode);
        let time = UNIX_EPOCH + node.modified;
        FileAttr {
            ino: INodeNo(inode.0),
            size: node.content().len(),
            blocks: state.files.allocated_bytes(inode) / 512,
            atime: time,
            mtime: time,
            ctime: time,
            crtime: time,
            kind: file_type(node.kind),
            perm: node.mode,
            nlink: node.links,
            uid: self.owner.0,
            gid: self.owner.1,
            rdev: 0,
            blksize: BLOCK,
            flags: 0,
        }
    }

    /// Returns an inode's attributes and increments its lookup count, which keeps it alive until the kernel
    /// forgets it.
    fn introduce(&self, state: &mut State, inode: Inode) -> FileAttr {
        *state.lookups.entry(inode).or_default() += 1;
        self.attributes(state, inode)
    }

    fn make(&self, request: &Request, name: Name, kind: Kind, mode: Mode, target: &[u8], reply: ReplyEntry) {
        let mut state = state_or_fail!(self, request, reply);
        match calls::create(&mut state, Some(name), kind, mode.bits(), target) {
            Ok(inode) => reply.entry(&CACHE_TIME, &self.introduce(&mut state, inode), Generation(0)),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn make_and_open(&self, request: &Request, name: Option<Name>, mode: Mode, reply: ReplyCreate) {
        let mut state = state_or_fail!(self, request, reply);
        match calls::create(&mut state, name, Kind::File, mode.bits(), &[]) {
            Ok(inode) => {
                let attributes = self.introduce(&mut state, inode);
                reply.created(
                    &CACHE_TIME,
                    &attributes,
                    Generation(0),
                    FileHandle(state.open(inode)),
                    OPEN_FLAGS,
                );
            }
            Err(error) => reply.error(errno(error)),
        }
    }

    fn remove(&self, request: &Request, name: Name, reply: ReplyEmpty) {
        let mut state = state_or_fail!(self, request, reply);
        answer(reply, calls::remove(&mut state, name));
    }

    fn sync(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        is_data_only: bool,
        reply: ReplyEmpty,
    ) {
        let inode = Inode(inode.0);
        let thread = request.pid();
        let mount = self.id;
        let written = lock(&self.syncing_writes).remove(&thread);
        let written = written.filter(|(through, _)| *through == handle).map(|(_, bytes)| bytes);
        let state = state_or_fail!(self, request, reply);
        let is_traced = state.is_traced;
        let may_be_msync =
            is_data_only && written.is_none() && (is_traced || state.mapped.contains_key(&inode));
        drop(state);
        let is_io_uring = written.is_none() && io_uring::is_worker(&self.processes.thread(thread));

        let (shared, processes) = (Arc::clone(&self.shared), Arc::clone(&self.processes));
        let request_sync = move || {
            // When tracing, first record pending writes to memory-mapped files, because the kernel could have
            // written those pages before this sync.
            if is_traced {
                processes.collect_stores(&shared, mount);
            }
            let bytes = if is_io_uring {
                io_uring::bytes_of_fsync(&processes.thread(thread), inode)
            } else if may_be_msync {
                processes.bytes_of_msync(thread, inode)
            } else {
                written
            };
            let op = match bytes.filter(|bytes| *bytes != WHOLE_FILE) {
                None if !is_data_only => Op::Sync(inode),
                bytes => Op::PartialSync { inode, bytes: bytes.unwrap_or(WHOLE_FILE), is_data_only },
            };
            shared.change(|state| {
                if state.is_connected(mount) {
                    state.caller = Some(thread);
                    state.request_sync(op, Some(handle.0), Box::new(|result| answer(reply, result)));
                } else {
                    reply.error(fuser::Errno::EIO);
                }
            });
        };

        // Use a separate thread if the sync has to inspect the program's memory. Doing that on the FUSE
        // thread could deadlock with a program that is waiting for the disk.
        if !is_traced && !may_be_msync && !is_io_uring {
            request_sync();
        } else if let Err(error) = spawn("disk-sync", request_sync) {
            self.shared.lock().failure.get_or_insert(error.to_string());
        }
    }

    /// Removes the data of a rejected write from the kernel's cache, where Linux 7.3 leaves it readable.
    ///
    /// Call this after the reply. It uses another thread, because the kernel has to lock the pages, which a
    /// request that is waiting for this thread may hold.
    fn evict(&self, inode: Inode, bytes: Range<u64>) -> io::Result<()> {
        let notifier = self.notifier.wait().clone();
        spawn("disk-evict", move || {
            let len = bytes.end - bytes.start;
            // Ignore an error. It means that the kernel has dropped the file or the mount, and so the pages.
            drop(notifier.inval_inode(INodeNo(inode.0), bytes.start.cast_signed(), len.cast_signed()));
        })
    }

    /// Records the byte range of an `O_DSYNC` write, for the sync request that the kernel sends next. The
    /// pieces of a split write are merged into one range.
    fn expect_sync(&self, thread: u32, handle: FileHandle, piece: Range<u64>) {
        let mut writes = lock(&self.syncing_writes);
        let earlier = writes.remove(&thread).filter(|(through, _)| *through == handle);
        let bytes = match earlier {
            Some((_, bytes)) => bytes.start.min(piece.start)..bytes.end.max(piece.end),
            None => piece,
        };
        writes.insert(thread, (handle, bytes));
    }
}

impl Filesystem for Mount {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // Keep the pieces of a direct write in order, so that a program records the same ops each time.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        Ok(())
    }

    fn lookup(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let mut state = state_or_fail!(self, request, reply);
        if name.len() > MAX_NAME {
            return reply.error(fuser::Errno::ENAMETOOLONG);
        }
        let attributes = match state.files.find(&named(directory, name)) {
            Some(inode) => self.introduce(&mut state, inode),
            // Inode 0 lets the kernel remember that the name does not exist.
            None => FileAttr { ino: INodeNo(0), ..self.attributes(&state, Inode::ROOT) },
        };
        reply.entry(&CACHE_TIME, &attributes, Generation(0));
    }

    fn forget(&self, _: &Request, inode: INodeNo, times: u64) {
        let mut state = self.shared.lock();
        if state.is_connected(self.id)
            && let Some(lookups) = state.lookups.remove(&Inode(inode.0))
            && lookups > times
        {
            state.lookups.insert(Inode(inode.0), lookups - times);
        }
    }

    fn getattr(&self, request: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let state = state_or_fail!(self, request, reply);
        reply.attr(&CACHE_TIME, &self.attributes(&state, Inode(inode.0)));
    }

    fn setattr(
        &self,
        request: &Request,
        inode: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let mut state = state_or_fail!(self, request, reply);
        let inode = Inode(inode.0);
        let new_len = changes.size.filter(|len| *len != state.files.node(inode).content().len());
        if let Some(len) = new_len {
            state.note_newer(inode, len..u64::MAX);
            state.apply(&Op::Resize(inode, len));
        }
        if let Some(mode) = changes.mode {
            state.apply(&Op::SetMode(inode, mode.bits()));
        }
        let time = match changes.mtime {
            Some(TimeOrNow::SpecificTime(time)) => Some(time.duration_since(UNIX_EPOCH).unwrap_or_default()),
            // Skip the update if the file was resized above, because resizing already set the modification
            // time.
            Some(TimeOrNow::Now) if new_len.is_none() => Some(state.now()),
            _ => None,
        };
        if let Some(time) = time {
            state.apply(&Op::SetTime(inode, time));
        }
        reply.attr(&CACHE_TIME, &self.attributes(&state, inode));
    }

    fn readlink(&self, request: &Request, inode: INodeNo, reply: ReplyData) {
        let state = state_or_fail!(self, request, reply);
        reply.data(&state.files.node(Inode(inode.0)).content().read(0, PAGE));
    }

    fn mknod(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _umask: Mode,
        _: u32,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let kind = match kind {
            FileType::RegularFile => Kind::File,
            FileType::Socket => Kind::Socket,
            FileType::NamedPipe => Kind::Fifo,
            _ => return reply.error(fuser::Errno::EPERM),
        };
        self.make(request, named(directory, name), kind, mode, &[], reply);
    }

    fn mkdir(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        self.make(request, named(directory, name), Kind::Directory, mode, &[], reply);
    }

    fn symlink(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        target: &Path,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let mode = Mode::from_bits_truncate(0o777);
        self.make(request, named(directory, name), Kind::Symlink, mode, target.as_os_str().as_bytes(), reply);
    }

    fn create(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        self.make_and_open(request, Some(named(directory, name)), mode, reply);
    }

    fn tmpfile(
        &self,
        request: &Request,
        _: INodeNo,
        mode: Mode,
        _umask: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        self.make_and_open(request, None, mode, reply);
    }

    fn link(&self, request: &Request, inode: INodeNo, directory: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let mut state = state_or_fail!(self, request, reply);
        state.apply(&Op::Link(Inode(inode.0), named(directory, name)));
        reply.entry(&CACHE_TIME, &self.introduce(&mut state, Inode(inode.0)), Generation(0));
    }

    fn unlink(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.remove(request, named(directory, name), reply);
    }

    fn rmdir(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.remove(request, named(directory, name), reply);
    }

    fn rename(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        new_directory: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let mut state = state_or_fail!(self, request, reply);
        let (from, to) = (named(directory, name), named(new_directory, new_name));
        let op = if flags.contains(RenameFlags::RENAME_WHITEOUT) {
            return reply.error(fuser::Errno::EINVAL);
        } else if flags.contains(RenameFlags::RENAME_EXCHANGE) {
            Op::Exchange(from, to)
        } else if calls::has_entries(&state, &to) {
            return reply.error(fuser::Errno::ENOTEMPTY);
        } else {
            Op::Rename(from, to)
        };
        state.apply_and_answer(&op, |result| answer(reply, result));
    }

    fn open(&self, request: &Request, inode: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        let mut state = state_or_fail!(self, request, reply);
        reply.opened(FileHandle(state.open(Inode(inode.0))), OPEN_FLAGS);
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.shared.lock().close(handle.0);
        reply.ok();
    }

    fn read(
        &self,
        request: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let mut state = state_or_fail!(self, request, reply);
        reply.data(&calls::read(&mut state, Inode(inode.0), offset, size.into()));
    }

    fn write(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        OpenFlags(open_flags): OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let mut state = state_or_fail!(self, request, reply);
        let inode = Inode(inode.0);
        let size = u32::try_from(data.len()).expect("a request is small");
        let answer = move |reply: ReplyWrite, result| match result {
            Ok(()) => reply.written(size),
            Err(error) => reply.error(errno(error)),
        };

        let bytes = offset..offset + u64::from(size);
        state.note_newer(inode, bytes.clone());

        // The writeback cache is disabled, so a write from the page cache must come from a memory mapping.
        let is_store = write_flags.contains(WriteFlags::FUSE_WRITE_CACHE);
        if is_store && state.is_traced {
            return answer(reply, calls::store(&mut state, inode, offset, data));
        }
        let claim = if is_store { calls::claim_memory } else { calls::claim_space_for_write };
        if let Err(error) = claim(&mut state, inode, bytes.clone()) {
            reply.error(errno(error));
            if offset < state.files.len_of(inode)
                && let Err(error) = self.evict(inode, bytes)
            {
                state.failure.get_or_insert(error.to_string());
            }
            return;
        }
        let op = if is_store {
            state.note_mapped(inode);
            Op::Store(inode, offset, data.into())
        } else {
            if open_flags & libc::O_DSYNC != 0 {
                self.expect_sync(request.pid(), handle, bytes);
            }
            Op::Write(inode, offset, data.into())
        };
        state.apply_and_answer(&op, move |result| answer(reply, result));
    }

    fn fallocate(
        &self,
        request: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        len: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let mut state = state_or_fail!(self, request, reply);
        state.note_newer(Inode(inode.0), offset..offset + len);
        answer(reply, calls::allocate(&mut state, Inode(inode.0), offset..offset + len, mode.bits()));
    }

    fn fsync(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        is_data_only: bool,
        reply: ReplyEmpty,
    ) {
        self.sync(request, inode, handle, is_data_only, reply);
    }

    fn fsyncdir(&self, request: &Request, inode: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(request, inode, handle, false, reply);
    }

    fn opendir(&self, request: &Request, inode: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let mut state = state_or_fail!(self, request, reply);
        reply.opened(FileHandle(state.open(Inode(inode.0))), FopenFlags::empty());
    }

    fn readdir(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let state = state_or_fail!(self, request, reply);
        let mut listings = lock(&self.listings);
        let listing = listings.entry(handle.0).or_default();
        if offset == 0 || listing.is_empty() {
            *listing = calls::list(&state, Inode(inode.0));
        }
        let rest = listing.iter().skip(usize::try_from(offset).unwrap_or(usize::MAX));
        for ((name, inode, kind), next_offset) in rest.zip(offset + 1..) {
            let is_full = reply.add(INodeNo(inode.0), next_offset, file_type(*kind), name);
            if is_full {
                break;
            }
        }
        reply.ok();
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        lock(&self.listings).remove(&handle.0);
        self.shared.lock().close(handle.0);
        reply.ok();
    }

    fn statfs(&self, request: &Request, _: INodeNo, reply: ReplyStatfs) {
        let state = state_or_fail!(self, request, reply);
        let blocks = state.settings.capacity / PAGE;
        let free =
            if state.faults.is_full { 0 } else { blocks.saturating_sub(state.files.used().div_ceil(PAGE)) };
        let max_name = u32::try_from(MAX_NAME).expect("names are short");
        reply.statfs(blocks, free, free, blocks, free, BLOCK, max_name, BLOCK);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn named(directory: INodeNo, name: &OsStr) -> Name {
    (Inode(directory.0), name.to_owned())
}

fn answer(reply: ReplyEmpty, result: Result<(), Errno>) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(errno(error)),
    }
}

fn errno(error: Errno) -> fuser::Errno {
    fuser::Errno::from_i32(error as i32)
}

fn file_type(kind: Kind) -> FileType {
    match kind {
        Kind::File => FileType::RegularFile,
        Kind::Directory => FileType::Directory,
        Kind::Symlink => FileType::Symlink,
        Kind::Socket => FileType::Socket,
        Kind::Fifo => FileType::NamedPipe,
    }
}
