//! The state of a simulated disk, and how changes and faults modify it.

use std::hash::Hash;
use std::io;
use std::time::Duration;

use litemap::LiteMap;
use rand::{Rng, RngExt};
use rand_chacha::ChaCha8Rng;
use wal::disk::{Change, Edit};
use wal::{FileId, Ticket};

use super::file::{File, covers};
use super::names::Names;
use super::queue::Queue;
use super::{Failing, Lost, SimDisk, addressable};
use crate::checks::digest::Digest;

/// The maximum free space on a full disk, in bytes. It is small so that writes soon fail.
const ROOM: usize = 4096;

#[derive(Debug)]
pub(super) struct State {
    pub(super) rng: ChaCha8Rng,
    pub(super) names: Names,
    files: LiteMap<FileId, File>,
    /// Files that the process has closed, but that haven't been freed yet.
    closed: Vec<FileId>,
    last_file: u64,
    pub(super) queue: Queue,
    pub(super) faults: DiskFaults,
    /// The failed changes of the current process.
    failures: LiteMap<Ticket, InjectedError>,
    /// Tickets up to this one belong to processes that have exited.
    ended_upto: Ticket,
    /// The number of completed changes. The power fails when this reaches `cut_after`.
    pub(super) calls: u64,
    pub(super) cut_after: Option<u64>,
    pub(super) is_cut: bool,
    pub(super) rejected: u64,
    /// The number of changes that a slow or stuck disk has delayed.
    pub(super) slowed: u64,
    /// The last flipped bit, unless newer data has overwritten or hidden it.
    pub(super) flip: Option<Flip>,
    /// The flipped bits that haven't been repaired, each as its file, its bit offset and the corrupted byte's
    /// value.
    pub(super) flipped_bits: Vec<(FileId, usize, u8)>,
    pub(super) digest: Digest,
    /// The machine's second disk, if it has one. See [`SimDisk::add_second`].
    pub(super) second: Option<SimDisk>,
}

/// A bit that a corruption fault has flipped, identified by its file and bit offset.
#[derive(Debug)]
pub(super) struct Flip {
    pub(super) name: String,
    pub(super) bit: u64,
    file: FileId,
    /// True if the corrupted byte has been read since the flip.
    pub(super) read: bool,
}

#[derive(Debug, Default)]
pub(super) struct DiskFaults {
    pub(super) stuck: bool,
    pub(super) slow: Duration,
    /// The extra sync latency when no fault is active.
    pub(super) usual: Duration,
    full: Option<Full>,
    pub(super) failing: Option<Failing>,
}

#[derive(Debug)]
struct Full {
    room: usize,
    /// True if overwrites need free space, as on a copy-on-write file system.
    copies: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct InjectedError(io::ErrorKind, &'static str);

impl From<InjectedError> for io::Error {
    fn from(failure: InjectedError) -> io::Error {
        io::Error::new(failure.0, failure.1)
    }
}

const POWER: InjectedError = InjectedError(io::ErrorKind::Other, "the power is gone");
const DEAD: InjectedError = InjectedError(io::ErrorKind::Other, "this change died with its process");
const FULL: InjectedError = InjectedError(io::ErrorKind::StorageFull, "no space left on the simulated disk");
const SYNC: InjectedError = InjectedError(io::ErrorKind::Other, "input/output error of the simulated disk");
const DIRECTORY: InjectedError =
    InjectedError(io::ErrorKind::Other, "input/output error of the simulated folder");
const NO_FILE: InjectedError = InjectedError(io::ErrorKind::NotFound, "no such file on the simulated disk");

impl State {
    pub(super) fn new(rng: ChaCha8Rng) -> State {
        State {
            rng,
            names: Names::default(),
            files: LiteMap::default(),
            closed: Vec::new(),
            last_file: 0,
            queue: Queue::default(),
            faults: DiskFaults::default(),
            failures: LiteMap::default(),
            ended_upto: Ticket(0),
            calls: 0,
            cut_after: None,
            is_cut: false,
            rejected: 0,
            slowed: 0,
            flip: None,
            flipped_bits: Vec::new(),
            digest: Digest::default(),
            second: None,
        }
    }

    // --- reading ------------------------------------------------------------------------------

    pub(super) fn powered(&self) -> io::Result<()> {
        if self.is_cut { Err(POWER.into()) } else { Ok(()) }
    }

    /// Opens a file, and creates it if necessary.
    pub(super) fn open(&mut self, name: &str) -> io::Result<FileId> {
        if let Some(file) = self.names.find(name) {
            self.closed.retain(|closed| *closed != file);
            return Ok(file);
        }
        if self.faults.fails(Failing::Directory) {
            self.rejected += 1;
            return Err(DIRECTORY.into());
        }
        self.last_file += 1;
        let file = FileId(self.last_file);
        self.files.insert(file, File::default());
        self.names.add(name, file);
        Ok(file)
    }

    pub(super) fn close(&mut self, file: FileId) {
        self.closed.push(file);
        self.forget_closed();
    }

    /// Frees closed files that have been unlinked and have no pending or unsynced changes.
    fn forget_closed(&mut self) {
        let State { closed, files, names, queue, .. } = self;
        closed.retain(|&file| {
            let is_used = names.is_named(file)
                || queue.concerns(file)
                || files.get(&file).is_some_and(File::has_unsynced_data);
            if !is_used {
                files.remove(&file);
            }
            is_used
        });
    }

    pub(super) fn read(&mut self, file: FileId, offset: usize, length: usize) -> Vec<u8> {
        let range = offset..offset.saturating_add(length);
        if let Some(flip) = &mut self.flip {
            flip.read |= flip.file == file && range.contains(&addressable(flip.bit / 8));
        }
        self.file(file).now().read(offset, length)
    }

    pub(super) fn file(&self, id: FileId) -> &File {
        self.files.get(&id).expect("a process uses only files that it has opened")
    }

    fn file_mut(&mut self, id: FileId) -> &mut File {
        self.files.get_mut(&id).expect("a process uses only files that it has opened")
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &File> {
        self.files.iter().map(|(_, file)| file)
    }

    // --- writing ------------------------------------------------------------------------------

    /// Completes a change if it is not complete yet, and returns its result.
    pub(super) fn finish(&mut self, ticket: Ticket) -> io::Result<()> {
        if ticket <= self.ended_upto {
            return Err(DEAD.into());
        }
        if let Some(change) = self.queue.take(ticket)
            && let Err(failure) = self.complete(change)
        {
            self.failures.insert(ticket, failure);
        }
        self.failures.get(&ticket).map_or(Ok(()), |&failure| Err(failure.into()))
    }

    /// Completes all changes up to `ticket`. Returns the current process's first error among those changes,
    /// if any.
    pub(super) fn finish_upto(&mut self, ticket: Ticket) -> io::Result<()> {
        while let Some(oldest) = self.queue.oldest(ticket) {
            // `finish` also stores any error in `self.failures`, which is checked below.
            let _ = self.finish(oldest);
        }
        let failed = self.failures.first().filter(|(failed, _)| **failed <= ticket);
        failed.map_or(Ok(()), |(_, failure)| Err((*failure).into()))
    }

    fn complete(&mut self, change: Change) -> Result<(), InjectedError> {
        if self.is_cut || self.cut_after.is_some_and(|calls| self.calls >= calls) {
            self.is_cut = true;
            return Err(POWER);
        }
        self.calls += 1;
        self.note(&change);
        let result = self.execute(change);
        if result.is_err() {
            self.rejected += 1;
        }
        result.is_ok().hash(&mut self.digest);
        result
    }

    fn execute(&mut self, change: Change) -> Result<(), InjectedError> {
        match change {
            Change::Edit(file, edit) => {
                self.make_room(file, &edit)?;
                if self
                    .flip
                    .as_ref()
                    .is_some_and(|flip| flip.file == file && covers(&edit, addressable(flip.bit / 8)))
                {
                    self.flip = None;
                }
                self.file_mut(file).edit(edit);
            }
            Change::Sync(file) if self.faults.fails(Failing::File) => {
                self.file_mut(file).fail_sync();
                return Err(SYNC);
            }
            Change::SyncDir if self.faults.fails(Failing::Directory) => {
                self.names.fail_sync();
                return Err(DIRECTORY);
            }
            Change::Rename(..) | Change::Remove(_) if self.faults.fails(Failing::Directory) => {
                return Err(DIRECTORY);
            }
            Change::Sync(file) => self.file_mut(file).sync(),
            Change::SyncDir => {
                self.names.sync();
                self.forget_closed();
            }
            Change::Rename(from, to) => self.names.rename(&from, to).map_err(|_| NO_FILE)?,
            Change::Remove(name) => self.names.remove(&name).map_err(|_| NO_FILE)?,
        }
        Ok(())
    }

    fn make_room(&mut self, file: FileId, edit: &Edit) -> Result<(), InjectedError> {
        let (Some(full), Edit::Write(offset, bytes)) = (&mut self.faults.full, edit) else { return Ok(()) };
        let content = self.files.get(&file).expect("it is open").now();
        let needs = if full.copies { bytes.len() } else { content.growth(addressable(*offset), bytes.len()) };
        full.room = full.room.checked_sub(needs).ok_or(FULL)?;
        Ok(())
    }

    fn note(&mut self, change: &Change) {
        self.calls.hash(&mut self.digest);
        match change {
            Change::Edit(file, Edit::Write(offset, bytes)) => {
                (0, file, offset, &bytes[..]).hash(&mut self.digest);
            }
            Change::Edit(file, Edit::SetLen(length)) => (1, file, length).hash(&mut self.digest),
            Change::Sync(file) => (2, file).hash(&mut self.digest),
            Change::Rename(from, to) => (3, from, to).hash(&mut self.digest),
            Change::Remove(name) => (4, name).hash(&mut self.digest),
            Change::SyncDir => 5.hash(&mut self.digest),
        }
    }

    // --- process exits and power cuts ---------------------------------------------------------

    pub(super) fn kill(&mut self) {
        for change in self.queue.abandon(&mut self.rng) {
            // Ignore the result, because the process that requested the change has exited.
            let _ = self.complete(change);
        }
        for (_, file) in self.files.iter_mut() {
            file.evict();
        }
        self.names.evict();
        self.end_process();
    }

    pub(super) fn cut_power(&mut self) -> Lost {
        self.queue.clear();
        let rng = &mut self.rng;
        let fate = Fate::draw(rng);
        let names = self.names.cut(|| fate.keeps(rng));
        let fate = Fate::draw(rng);
        let bytes = self.files.iter_mut().map(|(_, file)| file.cut(|| fate.keeps(rng))).sum();
        self.names.separate_copies(|file| {
            self.last_file += 1;
            let copy = FileId(self.last_file);
            let content = self.files.get(&file).expect("a name belongs to a file").clone();
            self.files.insert(copy, content);
            copy
        });
        self.cut_after = None;
        self.is_cut = false;
        self.end_process();
        (bytes, names).hash(&mut self.digest);
        Lost { bytes, names }
    }

    pub(super) fn wipe(&mut self) {
        self.queue.clear();
        self.flip = None;
        self.flipped_bits.clear();
        self.names = Names::default();
        self.end_process();
    }

    /// Discards the state of the exited process, and frees unlinked files.
    fn end_process(&mut self) {
        self.ended_upto = self.queue.last();
        self.failures.clear();
        self.closed.clear();
        let names = &self.names;
        self.files.retain(|file, _| names.is_named(*file));
    }

    // --- faults -------------------------------------------------------------------------------

    pub(super) fn fill(&mut self, full: bool) {
        self.faults.full =
            full.then(|| Full { room: self.rng.random_range(0..ROOM), copies: self.rng.random_ratio(1, 2) });
    }

    /// Flips a durable bit, preferably in a nonzero byte. Half of the time it picks a file first, so that
    /// small files also get hit. Otherwise it picks uniformly among all bytes.
    pub(super) fn flip_bit(&mut self, protected: impl Fn(&str, usize) -> bool) -> Option<(String, u64)> {
        let all: usize = self.written().map(|(.., length)| length).sum();
        if all == 0 {
            return None;
        }
        let any_file = self.rng.random_bool(0.5);
        let mut chosen = None;
        for _ in 0..64 {
            let (name, file, at) = if any_file { self.byte_of_any_file() } else { self.any_byte(all) };
            if self.file(file).is_synced_last(at) && protected(&name, at) {
                continue;
            }
            let is_data = self.file(file).durable().written()[at] != 0;
            chosen = Some((name, file, at));
            if is_data {
                break;
            }
        }
        let (name, file, place) = chosen?;
        let bit = place * 8 + self.rng.random_range(0..8);
        let visible = self.file_mut(file).flip(bit);
        let byte = self.file(file).durable().written()[place];
        self.flipped_bits.push((file, bit, byte));
        let bit = bit as u64;
        (&name, bit).hash(&mut self.digest);
        self.flip = visible.then(|| Flip { name: name.clone(), bit, file, read: false });
        Some((name, bit))
    }

    /// True if the flipped bit is in this file, and its byte still has the corrupted value.
    pub(super) fn is_flipped(&self, (flipped_file, bit, byte): &(FileId, usize, u8), file: FileId) -> bool {
        *flipped_file == file && self.file(file).durable().written().get(bit / 8) == Some(byte)
    }

    pub(super) fn repair(&mut self, suffix: &str) {
        let files: Vec<FileId> =
            self.names.durable().filter(|(name, _)| name.ends_with(suffix)).map(|(_, file)| file).collect();
        let (found, others): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.flipped_bits).into_iter().partition(|flip| files.contains(&flip.0));
        self.flipped_bits = others;
        // Undo the flips in reverse order, because a byte can be corrupted twice.
        for flip in found.into_iter().rev() {
            if self.is_flipped(&flip, flip.0) {
                self.file_mut(flip.0).flip(flip.1);
            }
        }
    }

    /// Returns the name, ID and written length of each file that has a durable name and durable data.
    fn written(&self) -> impl Iterator<Item = (&String, FileId, usize)> {
        let length = |file: FileId| self.file(file).durable().written().len();
        let files = self.names.durable().map(move |(name, file)| (name, file, length(file)));
        files.filter(|(.., length)| *length > 0)
    }

    fn byte_of_any_file(&mut self) -> (String, FileId, usize) {
        let turn = self.rng.random_range(0..self.written().count());
        let (name, file, length) = self.written().nth(turn).expect("it was counted");
        let name = name.clone();
        (name, file, self.rng.random_range(0..length))
    }

    fn any_byte(&mut self, all: usize) -> (String, FileId, usize) {
        let mut place = self.rng.random_range(0..all);
        for (name, file, length) in self.written() {
            if place < length {
                return (name.clone(), file, place);
            }
            place -= length;
        }
        unreachable!("`place` is less than the sum of all lengths")
    }
}

impl DiskFaults {
    /// True if this kind of call is set to fail. Clears the fault, so that it only triggers once.
    fn fails(&mut self, what: Failing) -> bool {
        let fails = self.failing == Some(what);
        if fails {
            self.failing = None;
        }
        fails
    }
}

/// The amount of unsynced data that survives a power cut.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Nothing,
    Everything,
    /// Each sector or directory entry survives with this probability, in percent.
    Torn(u32),
}

impl Fate {
    fn draw(rng: &mut impl Rng) -> Fate {
        match rng.random_range(0..4) {
            0 => Fate::Nothing,
            1 => Fate::Everything,
            _ => Fate::Torn(rng.random_range(1..100)),
        }
    }

    fn keeps(self, rng: &mut impl Rng) -> bool {
        match self {
            Fate::Nothing => false,
            Fate::Everything => true,
            Fate::Torn(percent) => rng.random_ratio(percent, 100),
        }
    }
}
