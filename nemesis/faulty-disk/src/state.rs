//! The state shared by a disk's threads: the model, the active faults and the pending calls.
//!
//! A sync is applied to the model only when its reply is sent. So the data is still unsynced if the power
//! fails during the sync, and a program never sees a sync complete early.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use nix::errno::Errno;

use crate::bit_flip::Flip;
use crate::disk::{Counts, DiskSettings};
use crate::model::content::Content;
use crate::model::{FileSystem, Image, Inode, Op};
use crate::startup::Startup;
use crate::trap::Traps;

/// The interval at which old unsynced data is made durable and deleted files are freed.
const HOUSEKEEPING: Duration = Duration::from_millis(250);
/// Housekeeping also runs after this many written bytes, so that a fast writer can't exhaust memory.
const HOUSEKEEPING_BYTES: u64 = 16 << 20;

/// Sends the result of a call to the program.
pub(crate) type Reply = Box<dyn FnOnce(Result<(), Errno>) + Send>;

/// A callback that runs before each op is applied. It receives the file system, the op, the calling thread's
/// ID and the time.
pub(crate) type Observer = Box<dyn FnMut(&FileSystem, &Op, Option<u32>, Duration) + Send>;

/// The disk's state, shared between threads.
pub(crate) struct Shared {
    state: Mutex<State>,
    /// Wakes [`Shared::keep_time`].
    changed: Condvar,
}

/// Identifies a mount. Only the latest one can use the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MountId(u64);

/// Identifies an open file or directory. Numbers are not reused.
pub(crate) type Handle = u64;

struct OpenFile {
    inode: Inode,
    /// True if a sync of this file failed through another handle, and the next sync through this handle must
    /// report the error too.
    has_error: bool,
}

pub(crate) struct State {
    pub(crate) files: FileSystem,
    pub(crate) settings: DiskSettings,
    pub(crate) faults: Faults,
    pub(crate) counts: Counts,
    pub(crate) traps: Traps,
    pub(crate) flips: Vec<Flip>,
    pub(crate) observer: Option<Observer>,
    /// True if `Disk::trace` is active. Changes to memory-mapped files are then collected before each sync.
    pub(crate) is_traced: bool,
    /// The thread that requested the ops being applied. Valid until the lock is released.
    pub(crate) caller: Option<u32>,
    /// The files that the programs of the latest mount have changed through a mapping, with their paths at
    /// that time.
    pub(crate) mapped: BTreeMap<Inode, String>,
    /// The ranges that the kernel has written or truncated during the current scan of mapped memory, if any.
    pub(crate) overtaken: Option<Vec<(Inode, Range<u64>)>>,
    /// The FUSE lookup count of each inode that the kernel still references.
    pub(crate) lookups: BTreeMap<Inode, u64>,
    pub(crate) startup: Startup,
    /// The time of the last call to `Disk::end_startup` or `Disk::settle`. Bit flips prefer files that were
    /// modified since then.
    pub(crate) settled: Duration,
    /// The files that `Disk::mark_changed_files` has marked, except for those that were emptied since.
    pub(crate) marked: BTreeSet<Inode>,
    /// The internal error that broke the file system, if any.
    pub(crate) failure: Option<String>,
    /// Whether a call has failed because the files had reached the capacity.
    pub(crate) has_overflowed: bool,
    pub(crate) is_closed: bool,
    mount: Option<MountId>,
    open_files: BTreeMap<Handle, OpenFile>,
    last_handle: Handle,
    waiting: Vec<Waiting>,
    written_since_housekeeping: u64,
    /// The start time on the monotonic clock and the wall clock. Deriving the model's time from it avoids
    /// jumps.
    epoch: (Instant, Duration),
}

/// The faults that are switched on.
#[derive(Default)]
pub(crate) struct Faults {
    pub(crate) extra_delay: Duration,
    pub(crate) is_stuck: bool,
    pub(crate) is_full: bool,
    pub(crate) fails_next_sync: bool,
    /// The number of live guards from `Disk::hold_syncs`. The next two fields count the guards from
    /// `pass_syncs` and `abandon_syncs`. Abandoning overrides passing, which overrides holding.
    pub(crate) holds: usize,
    pub(crate) passes: usize,
    pub(crate) abandons: usize,
}

/// A call that is waiting for its reply. Each one blocks a thread, so their number is bounded.
struct Waiting {
    since: Instant,
    /// The sync to execute, or `None` if the call has been executed and only its reply is pending.
    sync: Option<Op>,
    /// The open file through which a sync was requested.
    handle: Option<Handle>,
    caller: Option<u32>,
    reply: Reply,
}

impl Shared {
    pub(crate) fn new(image: &Image, settings: DiskSettings) -> Shared {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let state = State {
            files: FileSystem::new(settings.rules, image),
            settings,
            faults: Faults::default(),
            counts: Counts::default(),
            traps: Traps::default(),
            flips: Vec::new(),
            observer: None,
            is_traced: false,
            caller: None,
            mapped: BTreeMap::new(),
            overtaken: None,
            lookups: BTreeMap::new(),
            startup: Startup::default(),
            settled: Duration::ZERO,
            marked: BTreeSet::new(),
            failure: None,
            has_overflowed: false,
            is_closed: false,
            mount: None,
            open_files: BTreeMap::new(),
            last_handle: 0,
            waiting: Vec::new(),
            written_since_housekeeping: 0,
            epoch: (Instant::now(), wall),
        };
        Shared { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Locks the state. If another thread has panicked, marks the disk as [failed](State::failure).
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(|poisoned| {
            let mut state = poisoned.into_inner();
            state.failure.get_or_insert_with(|| "one of its threads has panicked".to_owned());
            state
        });
        state.caller = None;
        state
    }

    /// Applies a change that may add or unblock calls, and then completes the calls that are due.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.lock();
        let result = change(&mut state);
        if state.answer_due_calls().is_some() || state.is_closed {
            self.changed.notify_one();
        }
        result
    }

    /// Completes calls as they become due and runs housekeeping, until the disk is closed.
    pub(crate) fn keep_time(&self) {
        let mut state = self.lock();
        let mut next_housekeeping = Instant::now();
        while !state.is_closed {
            if Instant::now() >= next_housekeeping {
                state.run_housekeeping();
                next_housekeeping = Instant::now() + HOUSEKEEPING;
            }
            let next = state.answer_due_calls().map_or(next_housekeeping, |due| due.min(next_housekeeping));
            let woken = self.changed.wait_timeout(state, next.saturating_duration_since(Instant::now()));
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl State {
    /// Returns the model's current time, measured from the Unix epoch.
    pub(crate) fn now(&self) -> Duration {
        self.epoch.1 + self.epoch.0.elapsed()
    }

    /// Connects a new mount to the disk, and disconnects the previous mount.
    pub(crate) fn connect(&mut self) -> MountId {
        self.disconnect();
        self.mapped.clear();
        self.counts.mounts += 1;
        *self.mount.insert(MountId(self.counts.mounts))
    }

    /// Disconnects the current mount. Its pending and future calls fail with `EIO`.
    pub(crate) fn disconnect(&mut self) {
        self.mount = None;
        self.lookups.clear();
        self.open_files.clear();
        self.fail_waiting_calls();
    }

    pub(crate) fn is_connected(&self, mount: MountId) -> bool {
        self.mount == Some(mount)
    }

    /// Returns a file's contents, if `mount` is still connected and the kernel still holds a reference to the
    /// inode.
    pub(crate) fn content_in_use(&self, mount: MountId, inode: Inode) -> Option<&Content> {
        let is_in_use = self.is_connected(mount) && self.lookups.contains_key(&inode);
        is_in_use.then(|| self.files.node(inode).content())
    }

    /// Records that the kernel has changed these bytes, so a running scan of mapped memory may have a stale
    /// copy.
    pub(crate) fn note_newer(&mut self, inode: Inode, bytes: Range<u64>) {
        if let Some(overtaken) = &mut self.overtaken {
            overtaken.push((inode, bytes));
        }
    }

    pub(crate) fn note_mapped(&mut self, inode: Inode) {
        self.mapped.entry(inode).or_insert_with(|| self.files.path(inode));
    }

    pub(crate) fn open(&mut self, inode: Inode) -> Handle {
        self.last_handle += 1;
        self.open_files.insert(self.last_handle, OpenFile { inode, has_error: false });
        self.last_handle
    }

    pub(crate) fn close(&mut self, handle: Handle) {
        self.open_files.remove(&handle);
    }

    fn fail_waiting_calls(&mut self) {
        for call in self.waiting.drain(..) {
            (call.reply)(Err(Errno::EIO));
        }
    }

    /// Applies an op that the program under test performed, as opposed to the harness.
    pub(crate) fn apply(&mut self, op: &Op) {
        self.startup.observe(op);
        self.apply_to_files(op);
    }

    /// Makes everything durable, without counting it as a sync by the program.
    pub(crate) fn make_durable(&mut self) {
        self.apply_to_files(&Op::SyncAll);
    }

    fn apply_to_files(&mut self, op: &Op) {
        let now = self.now();
        if let Some(observer) = &mut self.observer {
            observer(&self.files, op, self.caller, now);
        }
        self.flips.retain(|flip| !flip.is_overwritten_by(op));
        self.files.apply(op, now);

        if let Op::Resize(inode, 0) = op {
            self.marked.remove(inode);
        }
        if let Op::Write(_, _, data) | Op::Store(_, _, data) = op {
            self.counts.written += data.len() as u64;
            self.written_since_housekeeping += data.len() as u64;
            if self.written_since_housekeeping >= HOUSEKEEPING_BYTES {
                self.run_housekeeping();
            }
        }
    }

    /// Applies a write or rename. Replies immediately unless the op triggers a trap.
    pub(crate) fn apply_and_answer(
        &mut self,
        op: &Op,
        reply: impl FnOnce(Result<(), Errno>) + Send + 'static,
    ) {
        let is_trapped = self.traps.spring(&self.files, op);
        self.apply(op);
        if is_trapped {
            self.waiting.push(Waiting {
                since: Instant::now(),
                sync: None,
                handle: None,
                caller: self.caller,
                reply: Box::new(reply),
            });
            self.answer_due_calls();
        } else {
            reply(Ok(()));
        }
    }

    /// Queues a sync. Call this inside [`Shared::change`], which makes sure that the sync completes when it
    /// is due.
    pub(crate) fn request_sync(&mut self, op: Op, handle: Option<Handle>, reply: Reply) {
        self.counts.syncs += 1;
        self.traps.spring(&self.files, &op);
        self.counts.slowed += u64::from(self.faults.is_stuck || !self.faults.extra_delay.is_zero());
        self.waiting.push(Waiting {
            since: Instant::now(),
            sync: Some(op),
            handle,
            caller: self.caller,
            reply,
        });
    }

    /// Returns `ENOSPC` if a full-disk fault is active, and a call needs a new block.
    pub(crate) fn claim_blocks(
        &mut self,
        needs_block: impl FnOnce(&FileSystem) -> bool,
    ) -> Result<(), Errno> {
        if self.faults.is_full && needs_block(&self.files) {
            self.counts.rejected += 1;
            return Err(Errno::ENOSPC);
        }
        Ok(())
    }

    /// Returns `ENOSPC` if adding this many bytes would exceed the disk's capacity.
    pub(crate) fn claim_memory(&mut self, bytes: u64) -> Result<(), Errno> {
        let exceeds = |state: &State| state.files.used() + bytes > state.settings.capacity;
        if exceeds(self) {
            // Try to reclaim space first. A deleted file is only freed once its removal is durable.
            self.files.commit_names();
            self.run_housekeeping();
        }
        if exceeds(self) {
            self.has_overflowed = true;
            return Err(Errno::ENOSPC);
        }
        Ok(())
    }

    fn run_housekeeping(&mut self) {
        if self.settings.writes_back {
            let now = self.now();
            self.files.write_back(now);
        }
        self.files.free_unreachable(self.lookups.keys().copied());
        self.written_since_housekeeping = 0;
    }

    /// Completes the calls that are due. Returns the time at which the next call is due, or `None` if no call
    /// is waiting or calls are blocked.
    fn answer_due_calls(&mut self) -> Option<Instant> {
        if self.faults.abandons > 0 {
            self.fail_waiting_calls();
        }
        let is_held = self.faults.is_stuck || self.faults.holds > 0 || self.traps.any_has_sprung();
        let delay = if self.faults.passes > 0 {
            Duration::ZERO
        } else if is_held {
            return None;
        } else {
            self.settings.sync_delay + self.faults.extra_delay
        };
        while self.waiting.first()?.since.elapsed() >= delay {
            let Waiting { sync, handle, caller, reply, .. } = self.waiting.remove(0);
            self.caller = caller;
            reply(sync.map_or(Ok(()), |op| self.execute_sync(&op, handle)));
        }
        Some(self.waiting.first()?.since + delay)
    }

    fn execute_sync(&mut self, op: &Op, handle: Option<Handle>) -> Result<(), Errno> {
        // Only fail a sync of a single file or directory, because the global `sync` call can't report an
        // error.
        if let Some(inode) = op.synced_inode()
            && std::mem::take(&mut self.faults.fails_next_sync)
        {
            self.counts.failed_syncs += 1;
            self.counts.dropped += self.files.unsynced_bytes(inode);
            self.apply(&Op::FailedSync(inode));
            for (other, file) in self.open_files.iter_mut().filter(|(_, file)| file.inode == inode) {
                file.has_error = Some(*other) != handle;
            }
            return Err(Errno::EIO);
        }
        self.apply(op);
        let file = handle.and_then(|handle| self.open_files.get_mut(&handle));
        let has_error = file.is_some_and(|file| std::mem::take(&mut file.has_error));
        if has_error { Err(Errno::EIO) } else { Ok(()) }
    }
}
