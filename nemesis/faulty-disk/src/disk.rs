//! The API for opening a disk and injecting faults into it.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rand::Rng;

use crate::bit_flip::Flip;
use crate::cause::{Cause, Tracer};
use crate::model::{CrashOutcome, FileSystem, Image, Op, Pattern, Rules};
use crate::mount::{WITH_RANGES, WITHOUT_RANGES};
use crate::server::Server;
use crate::state::{Faults, Shared};
use crate::trap::{Call, Trap};

/// How a disk behaves without a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSettings {
    /// The rules that determine which unsynced changes a power failure can lose.
    pub rules: Rules,
    /// The latency of each sync. Without it, a power failure would hardly ever find unsynced data.
    pub sync_delay: Duration,
    /// The capacity in bytes. All-zero pages don't count, and each file takes an extra 1 KiB.
    pub capacity: u64,
    /// True if unsynced data becomes durable after a while, as with the kernel's background writeback.
    pub writes_back: bool,
    /// True if `sync_file_range` calls are intercepted and recorded as ops. If a signal interrupts an
    /// intercepted call, it is recorded as [`Op::LateSyncAll`].
    pub sees_writeback: bool,
}

impl Default for DiskSettings {
    fn default() -> DiskSettings {
        DiskSettings {
            rules: Rules::default(),
            sync_delay: Duration::from_millis(1),
            capacity: 2 << 30,
            writes_back: true,
            sees_writeback: false,
        }
    }
}

/// Counters of a disk's activity since it was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// The number of programs that have mounted the disk.
    pub mounts: u64,
    /// The number of bytes written.
    pub written: u64,
    /// The number of syncs requested.
    pub syncs: u64,
    /// The number of syncs that a fault delayed.
    pub slowed: u64,
    /// The number of calls that failed because of a disk-full fault.
    pub rejected: u64,
    /// The number of syncs that failed.
    pub failed_syncs: u64,
    /// The number of bytes that the failed syncs should have made durable.
    pub dropped: u64,
    /// The number of reads that returned a flipped bit.
    pub flipped_reads: u64,
    /// The number of reads from [marked files](Disk::mark_changed_files).
    pub marked_reads: u64,
}

/// An in-memory disk that is mounted over a directory. It outlives the programs that use it, so unsynced data
/// stays unsynced when a program is killed.
pub struct Disk {
    shared: Arc<Shared>,
    server: Server,
    directory: PathBuf,
    /// The files that every power failure restores, if set.
    checkpoint: Option<Image>,
}

/// A guard that overrides how a disk handles syncs. Dropping the guard ends the override.
#[must_use = "dropping it ends its effect"]
pub struct Guard {
    shared: Arc<Shared>,
    counter: fn(&mut Faults) -> &mut usize,
}

impl Disk {
    /// Creates a disk from a copy of the files in `directory`. Programs connect through a new Unix socket at
    /// `socket`, which must be outside that directory.
    pub fn open(directory: &Path, socket: &Path, settings: DiskSettings) -> io::Result<Disk> {
        let directory = directory.canonicalize()?;
        let shared = Arc::new(Shared::new(&Image::load(&directory, settings.capacity)?, settings));
        let server = Server::start(Arc::clone(&shared), socket)?;
        let timer = Arc::clone(&shared);
        thread::Builder::new().name("disk-timer".to_owned()).spawn(move || timer.keep_time())?;
        Ok(Disk { shared, server, directory, checkpoint: None })
    }

    /// Returns the arguments that make [`HELPER`](crate::HELPER) start `program` with `name` as its
    /// `argv[0]`. Append the program's own arguments. The program and its children see this disk in place of
    /// the directory, and earlier programs lose access to it.
    pub fn helper_arguments(&self, program: &Path, name: &OsStr) -> Vec<OsString> {
        let mode = if self.shared.lock().settings.sees_writeback { WITH_RANGES } else { WITHOUT_RANGES };
        vec![
            self.server.socket().into(),
            self.directory.clone().into(),
            mode.into(),
            program.into(),
            name.into(),
        ]
    }

    /// The files as programs see them now.
    pub fn image(&self) -> Image {
        self.shared.lock().files.image()
    }

    /// Returns the current counters.
    pub fn counts(&self) -> Counts {
        self.shared.lock().counts
    }

    /// Returns the internal error that broke the simulated file system, if any. After such an error, a
    /// failure isn't evidence of a bug in the program under test.
    pub fn failure(&self) -> Option<String> {
        self.shared.lock().failure.clone()
    }

    /// Whether a call has failed because the files had reached [the capacity](DiskSettings::capacity).
    pub fn has_overflowed(&self) -> bool {
        self.shared.lock().has_overflowed
    }

    /// Registers `observer`, and returns the current state of the file system.
    ///
    /// The observer gets each later op, the state before the op, and its time. The disk is locked while the
    /// observer runs. Writes through memory mappings are reported as ordinary writes.
    pub fn observe(
        &self,
        mut observer: impl FnMut(&FileSystem, &Op, Duration) + Send + 'static,
    ) -> FileSystem {
        let mut state = self.shared.lock();
        state.observer = Some(Box::new(move |files, op, _, time| match op {
            Op::Store(inode, offset, data) => {
                observer(files, &Op::Write(*inode, *offset, Arc::clone(data)), time);
            }
            _ => observer(files, op, time),
        }));
        state.files.clone()
    }

    /// Like [`observe`](Disk::observe), but also reports the cause of each op, and records pending writes to
    /// memory-mapped files before each sync. This slows programs down, and requires them to be in this
    /// process's PID namespace.
    pub fn trace(
        &self,
        mut observer: impl FnMut(&FileSystem, &Op, Cause, Duration) + Send + 'static,
    ) -> FileSystem {
        let mut tracer = Tracer::new(self.directory.clone());
        let mut state = self.shared.lock();
        state.is_traced = true;
        state.observer = Some(Box::new(move |files, op, caller, time| {
            observer(files, op, tracer.cause(files, op, caller), time);
        }));
        state.files.clone()
    }

    /// Returns the paths of the files that the most recently started program wrote through a memory mapping.
    pub fn mapped_files(&self) -> Vec<String> {
        self.shared.lock().mapped.values().cloned().collect()
    }

    /// Marks the end of the programs' startup. `flip_bit` prefers files that are written after this call.
    pub fn end_startup(&self) {
        let mut state = self.shared.lock();
        state.startup.is_over = true;
        state.settled = state.now();
    }

    /// Marks the files that have changed since the end of startup, so that reads from them are counted. A
    /// file loses its mark when it is emptied, as when a start script generates it again.
    pub fn mark_changed_files(&self) {
        let mut state = self.shared.lock();
        let changed = state.files.files().filter(|(_, node)| node.modified >= state.settled);
        let marked = changed.map(|(inode, _)| inode).collect();
        state.marked = marked;
    }

    /// Returns the files that were written during startup and never synced, but have become durable anyway. A
    /// power failure can't expose their missing syncs.
    pub fn spared_startup_files(&self) -> Vec<String> {
        let state = self.shared.lock();
        state.startup.spared_files(&state.files)
    }

    /// Makes all pending changes durable, without counting that as a sync by the program.
    pub fn settle(&self) {
        let mut state = self.shared.lock();
        state.make_durable();
        state.settled = state.now();
        // Return freed memory to the OS. Initializing a database creates many unsynced page versions, which
        // were just dropped.
        crate::sys::release_free_memory();
    }

    /// Blocks all syncs until the guard is dropped. Other calls still complete.
    pub fn hold_syncs(&self) -> Guard {
        self.guard(|faults| &mut faults.holds)
    }

    /// Completes all calls immediately while the guard exists, even if a fault would block them. Use this
    /// before pausing or killing a process, because those signals have no effect while it waits for the disk.
    pub fn pass_syncs(&self) -> Guard {
        self.guard(|faults| &mut faults.passes)
    }

    /// Fails pending syncs without executing them, so that the waiting processes can exit. Send them SIGKILL
    /// first, or they will see the error.
    pub fn abandon_syncs(&self) -> Guard {
        self.guard(|faults| &mut faults.abandons)
    }

    fn guard(&self, counter: fn(&mut Faults) -> &mut usize) -> Guard {
        self.shared.change(|state| *counter(&mut state.faults) += 1);
        Guard { shared: Arc::clone(&self.shared), counter }
    }

    /// Sets a [`Trap`] that triggers on the `nth` call of the given kind whose path satisfies `matches`,
    /// counting from 1. Paths are relative to the disk's root.
    pub fn trap(&self, call: Call, nth: u64, matches: impl Fn(&str) -> bool + Send + 'static) -> Trap {
        Trap::set(Arc::clone(&self.shared), call, nth.max(1), Box::new(matches))
    }

    /// Simulates a power failure, which loses unsynced data according to `pattern`. The programs that use the
    /// disk must have exited first, because the kernel writes back their mapped pages on exit.
    pub fn cut_power(&self, pattern: Pattern, rng: &mut impl Rng) -> CrashOutcome {
        let mut state = self.shared.lock();
        state.disconnect();
        let crash = state.files.crash();
        let mut outcome = crash.outcome(&crash.draw(pattern, rng));
        if let Some(checkpoint) = &self.checkpoint {
            outcome.image = checkpoint.clone();
        }
        state.files.reset(&outcome.image);
        outcome
    }

    /// Makes every later power failure restore the current files, and so lose even synced writes.
    pub fn set_checkpoint(&mut self) {
        self.checkpoint = Some(self.image());
    }

    /// Deletes all files. The programs that use the disk must have exited.
    pub fn erase(&self) {
        let mut state = self.shared.lock();
        state.disconnect();
        state.flips.clear();
        state.files.reset(&Image::default());
    }

    /// Makes each sync take this much longer.
    pub fn set_extra_delay(&self, delay: Duration) {
        self.shared.change(|state| state.faults.extra_delay = delay);
    }

    /// Sets whether the disk is stuck. A stuck disk completes no syncs.
    pub fn set_stuck(&self, is_stuck: bool) {
        self.shared.change(|state| state.faults.is_stuck = is_stuck);
    }

    /// Sets whether the disk is full. On a full disk, no file can be created, and a write or `fallocate`
    /// fails if it needs a new block.
    pub fn set_full(&self, is_full: bool) {
        self.shared.lock().faults.is_full = is_full;
    }

    /// Sets whether the next sync of a file or directory fails. The fault doesn't apply to `sync` and
    /// `syncfs`, and triggers only once.
    pub fn set_failing(&self, fails_next_sync: bool) {
        self.shared.lock().faults.fails_next_sync = fails_next_sync;
    }

    /// Makes everything durable, and flips one bit. Returns `None` if there is no data. The programs must
    /// have exited, or they would keep reading from the page cache.
    pub fn flip_bit(&self, rng: &mut impl Rng) -> Option<Flip> {
        let mut state = self.shared.lock();
        state.disconnect();
        state.make_durable();
        let flip = Flip::choose(&state.files, state.settled, rng)?;
        state.files.flip(flip.inode, flip.offset, flip.bit);
        state.flips.push(flip.clone());
        Some(flip)
    }

    /// Restores the flipped bits that have not been overwritten. The programs that use the disk must have
    /// exited.
    pub fn repair_bits(&self) {
        let mut state = self.shared.lock();
        for flip in std::mem::take(&mut state.flips) {
            state.files.flip(flip.inode, flip.offset, flip.bit);
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.shared.change(|state| {
            state.disconnect();
            state.is_closed = true;
        });
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.shared.change(|state| *(self.counter)(&mut state.faults) -= 1);
    }
}
