//! The simulated disk of a node.
//!
//! # The problem
//! Logs must survive crashes that are hard to cause on real disks. A killed process loses nothing that it
//! wrote. A power cut may lose everything that was not synced, or nothing, or some sectors of it; a new file
//! name may be gone although the file was synced. A full disk accepts only part of a group of writes. After a
//! failed sync, the page cache may drop the data, and the next sync succeeds.
//!
//! # The idea
//! [`SimDisk`] implements [`wal::Disk`], so the real log runs on it. For every file it keeps what a process
//! sees, what is durable, and the changes between the two. Changes wait in a queue: the simulator takes them
//! with [`begin_next`](SimDisk::begin_next), which says when each will complete, and completes them at that
//! time with [`finish`](SimDisk::finish). Changes to one file complete in order. Changes to different files,
//! or to the directory, may be reordered.
//!
//! A power cut loses unsynced changes at random, separately for each 512-byte sector and each directory
//! entry. One cut in four loses all unsynced file contents, and another one in four loses none.
//!
//! # Power cuts at every call
//! The disk counts completed changes, and [`cut_after`](SimDisk::cut_after) cuts the power after a given
//! count. A test can cover every crash point by repeating a run with every count.
//!
//! # Cost and limits
//! A change costs time in proportion to its own size, not to the size of the file. Zeros at the end of a file
//! take no memory, but reading them does, so simulated logs should have small segments.
//!
//! Ignored syncs and misdirected writes aren't simulated, because no single-copy log can survive them.
//! Neither are torn sectors, which disk vendors rule out. A power cut after a rename may lose both names or
//! keep both. POSIX allows this, although journaling file systems prevent it.

mod content;
mod file;
mod names;
mod queue;
mod state;

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::hash::Hasher;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use wal::disk::Change;
use wal::{Disk, FileId, Ticket};

use self::state::{DiskFaults, State};

/// A handle to a simulated disk. Clones share the same disk, so the replica and the simulator can each hold
/// one.
#[derive(Clone, Debug)]
pub struct SimDisk {
    state: Rc<RefCell<State>>,
}

/// The kind of disk call that [`fail_next`](SimDisk::fail_next) causes to fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failing {
    /// A sync of a file.
    File,
    /// A directory sync, or creating, renaming or removing a file.
    Directory,
}

/// The data that a power cut lost, relative to what the process could see before.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lost {
    /// Bytes that are missing or have an older value.
    pub bytes: u64,
    /// The number of directory entries that disappeared, reappeared or now point to a different file.
    pub names: u64,
}

impl SimDisk {
    /// Creates an empty disk. The seed determines call latencies and which data survives a crash.
    pub fn new(seed: u64) -> SimDisk {
        let state = State::new(ChaCha8Rng::seed_from_u64(seed));
        SimDisk { state: Rc::new(RefCell::new(state)) }
    }

    /// Adds a constant latency to every sync.
    #[must_use]
    pub(crate) fn slower(self, by: Duration) -> SimDisk {
        self.state().faults.usual = by;
        self
    }

    fn state(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    // --- for the simulator --------------------------------------------------------------------

    /// Starts the next queued change. Returns its ticket and its completion time in simulated nanoseconds.
    /// The time is [`u64::MAX`] while the disk is stuck.
    pub fn begin_next(&self, now: u64) -> Option<(Ticket, u64)> {
        let mut state = self.state();
        let ticket = state.queue.next()?;
        if state.faults.stuck {
            state.queue.hang(ticket);
            state.slowed += 1;
            return Some((ticket, u64::MAX));
        }
        Some((ticket, state.time(ticket, now)))
    }

    /// Completes a change and returns its result. Fails without applying the change if the power [has
    /// failed](SimDisk::is_cut), or if the requesting process has exited.
    pub fn finish(&self, ticket: Ticket) -> io::Result<()> {
        self.state().finish(ticket)
    }

    /// Adds a second disk to the machine. Process kills and power cuts affect both disks.
    pub(crate) fn add_second(&self, disk: SimDisk) {
        self.state().second = Some(disk);
    }

    /// Returns the disk that was added with `add_second`, if any.
    pub(crate) fn second(&self) -> Option<SimDisk> {
        self.state().second.clone()
    }

    /// Simulates a process exit while the machine stays up. For each file, a random prefix of the queued
    /// changes has already reached the kernel, and is applied. The next process sees all written data, synced
    /// or not, except for data whose sync failed. Must be called before every restart.
    pub fn kill(&self) {
        self.state().kill();
        self.second().iter().for_each(SimDisk::kill);
    }

    /// Cuts the power and restores it. Queued changes are discarded, and a random part of the unsynced data
    /// is lost, which may be all or none of it.
    pub fn cut_power(&self) -> Lost {
        if let Some(second) = self.second() {
            second.cut_power();
        }
        self.state().cut_power()
    }

    /// Whether the power [has failed](SimDisk::cut_after) in the middle of a call. All calls return errors
    /// until [`cut_power`](SimDisk::cut_power).
    pub fn is_cut(&self) -> bool {
        self.state().is_cut
    }

    // --- faults, which stay active until they are healed --------------------------------------

    /// Makes the disk hang: changes that start from now on block until [`release`](SimDisk::release). Changes
    /// already in progress still complete.
    pub fn stick(&self) {
        self.state().faults.stuck = true;
    }

    /// Unblocks a stuck disk, and returns the completion times of the blocked changes.
    pub fn release(&self, now: u64) -> Vec<(Ticket, u64)> {
        let mut state = self.state();
        state.faults.stuck = false;
        let hanging = state.queue.take_hanging();
        hanging.into_iter().map(|ticket| (ticket, state.time(ticket, now))).collect()
    }

    /// Adds `by` to the latency of every sync. `None` heals the fault.
    pub fn slow(&self, by: Option<Duration>) {
        self.state().faults.slow = by.unwrap_or_default();
    }

    /// Fills the disk except for a few kilobytes, or heals that fault if `full` is false. In half of these
    /// faults, the disk acts as copy-on-write, so that overwrites need free space too.
    pub fn fill(&self, full: bool) {
        self.state().fill(full);
    }

    /// Makes the next call of this kind fail. The data of a failed sync is not on the disk, but stays visible
    /// in the cache until the process ends or the power fails.
    pub fn fail_next(&self, failing: Option<Failing>) {
        self.state().faults.failing = failing;
    }

    /// Flips a random bit of durable data. Returns the file name and the bit offset, or `None` if no suitable
    /// bit was found.
    ///
    /// A byte is skipped if it was part of its file's latest sync and `protected(file, byte_offset)` is true.
    pub fn flip_bit(&self, protected: impl Fn(&str, usize) -> bool) -> Option<(String, u64)> {
        self.state().flip_bit(protected)
    }

    /// Returns the file name and bit offset of the last [flipped](SimDisk::flip_bit) bit, if a process has
    /// read the corrupted byte.
    pub fn flipped_bits_read(&self) -> Option<(String, u64)> {
        self.state().flip.as_ref().filter(|flip| flip.read).map(|flip| (flip.name.clone(), flip.bit))
    }

    /// Whether this file has a flipped bit that was not [repaired](SimDisk::repair).
    pub(crate) fn has_flipped_bit(&self, name: &str) -> bool {
        let state = self.state();
        let file = state.names.find(name);
        file.is_some_and(|file| state.flipped_bits.iter().any(|flip| state.is_flipped(flip, file)))
    }

    /// Undoes the bit flips in all files whose names end with `suffix`.
    pub(crate) fn repair(&self, suffix: &str) {
        self.state().repair(suffix);
    }

    /// Erases the disk. The process must have ended.
    pub fn wipe(&self) {
        self.state().wipe();
        self.second().iter().for_each(SimDisk::wipe);
    }

    // --- counters and contents ----------------------------------------------------------------

    /// Returns the number of completed changes (writes, syncs, renames and so on), including changes that
    /// failed.
    pub fn calls(&self) -> u64 {
        self.state().calls
    }

    /// Returns the number of disk calls that failed, not counting failures caused by a power cut.
    pub fn rejected(&self) -> u64 {
        self.state().rejected
    }

    /// Returns the number of syncs that a slow disk delayed, plus the number of changes that a stuck disk
    /// blocked.
    pub(crate) fn slowed(&self) -> u64 {
        self.state().slowed
    }

    /// Schedules a power failure for the first change after [`calls`](SimDisk::calls) reaches this number.
    /// That change and all later changes fail, and [`is_cut`](SimDisk::is_cut) becomes true.
    /// [`cut_power`](SimDisk::cut_power) clears the setting.
    pub fn cut_after(&self, calls: Option<u64>) {
        self.state().cut_after = calls;
    }

    /// How many bytes a power cut could lose.
    pub fn unsynced_bytes(&self) -> u64 {
        self.state().files().map(file::File::unsynced_bytes).sum()
    }

    /// Returns a file's durable content up to its last written byte, or `None` if its directory entry isn't
    /// durable.
    pub(crate) fn durable(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state();
        let (_, id) = state.names.durable().find(|(there, _)| *there == name)?;
        Some(state.file(id).durable().written().to_vec())
    }

    /// Reads part of a file, including unsynced data. Returns `None` if there is no such file.
    pub(crate) fn peek(&self, name: &str, offset: usize, length: usize) -> Option<Vec<u8>> {
        let mut state = self.state();
        let file = state.names.find(name)?;
        Some(state.read(file, offset, length))
    }

    /// The length of a file; `None` if there is no such file.
    pub(crate) fn length(&self, name: &str) -> Option<u64> {
        let state = self.state();
        Some(state.file(state.names.find(name)?).now().len() as u64)
    }

    /// Returns the contents of all files by name, including unsynced data.
    pub fn image(&self) -> BTreeMap<String, Vec<u8>> {
        let state = self.state();
        let contents = |id| {
            let content = state.file(id).now();
            content.read(0, content.len())
        };
        state.names.iter().map(|(name, id)| (name.clone(), contents(id))).collect()
    }

    /// Returns a hash of all changes, in order. Runs with the same seed have the same hash.
    pub fn digest(&self) -> u64 {
        self.state().digest.finish()
    }
}

impl State {
    fn time(&mut self, ticket: Ticket, now: u64) -> u64 {
        let DiskFaults { slow, usual, .. } = self.faults;
        self.slowed += u64::from(!slow.is_zero() && self.queue.is_sync(ticket));
        self.queue.time(ticket, now, slow + usual, &mut self.rng)
    }
}

fn addressable(number: u64) -> usize {
    usize::try_from(number).expect("a file in memory is addressable")
}

impl Disk for SimDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let state = self.state();
        state.powered()?;
        Ok(state.names.iter().map(|(name, _)| name.clone()).collect())
    }

    fn open(&mut self, path: &str) -> io::Result<FileId> {
        let mut state = self.state();
        state.powered()?;
        state.open(path)
    }

    fn close(&mut self, file: FileId) {
        self.state().close(file);
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        let state = self.state();
        state.powered()?;
        Ok(state.file(file).now().len() as u64)
    }

    fn read_at(&self, file: FileId, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut state = self.state();
        state.powered()?;
        Ok(state.read(file, addressable(offset), length))
    }

    fn request(&mut self, change: Change) -> Ticket {
        self.state().queue.add(change)
    }

    /// Immediately completes all changes up to this ticket, even if the disk is slow or stuck.
    fn wait(&mut self, ticket: Ticket) -> io::Result<()> {
        self.state().finish_upto(ticket)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn unlinked_file_is_readable_until_closed_and_then_freed() {
        let mut disk = SimDisk::new(1);
        let file = disk.open("a").unwrap();
        let changes = [
            disk.write_at(file, 0, Bytes::from_static(b"x")),
            disk.sync(file),
            disk.remove("a"),
            disk.sync_dir(),
        ];
        for change in changes {
            disk.wait(change).unwrap();
        }
        assert_eq!((disk.read_at(file, 0, 1).unwrap(), disk.state().files().count()), (b"x".to_vec(), 1));
        disk.close(file);
        assert_eq!(disk.state().files().count(), 0);
    }
}
