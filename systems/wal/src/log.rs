//! The write-ahead log. Each request is planned as a sequence of steps, and a step starts only when the
//! previous step is durable.
//!
//! A *group* is a batch of write requests, and the *mark* is a persisted position up to which the log is
//! known to be synced. Crash safety depends on the order of the steps:
//!
//! 1. A new term or vote is synced before entries of that term are written, so that the log is never ahead of
//!    the term.
//! 2. To truncate the log, the mark is moved back and synced before a byte is overwritten (see
//!    [`crate::hard`]). Then the segments without remaining entries are removed.
//! 3. Entries are written and synced, segment by segment. A segment is created only when the previous one is
//!    synced, and a record is written to it only when its header is synced.
//!
//! When the log starts over after a snapshot that is on disk, the mark is first moved back to the beginning
//! of the log and synced, which makes all existing entries invalid. Then the segments are removed. Segments
//! that end before a snapshot are removed one by one from the front, and each removal is synced, so that a
//! power failure leaves no gap.
//!
//! A group is reported as durable only after all its steps. Only one group is in flight at a time, while the
//! caller collects the next group. After a failure, no further group is reported as durable.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use bytes::Bytes;
use raft::machine::Attachment;
use raft::{Bug, Bugs, Checkpoint, Entry, EntryId, HardState, Index, Term, codec};

use crate::attachment::{self, Attachments};
use crate::chains::Chains;
use crate::disk::{Change, Disk, Edit, FileId, Ticket};
use crate::error::{DiskError, OpenError, Reason};
use crate::files::{corrupt, create, find_identity, read_hard};
use crate::group::{Group, Run};
use crate::hard::{self, Hard, Mark, Position};
use crate::identity::Identity;
use crate::record;
use crate::recovery::{self, Place, Recovered, Scan};
use crate::segment::{Chain, Header, SegmentNumber};
use crate::snapshot::{self, Draft, Source, Stored};

/// The sequence number of a [`Group`] of writes. Numbers keep increasing across truncations and restarts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct GroupNumber(pub u64);

/// The number of bytes by which the persisted sync position ([`Mark`]) may lag before it is advanced, even if
/// the log is busy. Startup rewrites everything after the mark, so this limits startup time.
const MAX_MARK_LAG: u64 = 4 << 20;

/// A write doesn't preallocate if both its records and the zeros have this many bytes. The zeros would double
/// the data that large writes send to the disk, which costs more than allocating blocks during each sync.
const LARGE_WRITE_BYTES: u64 = 32 << 10;

impl GroupNumber {
    fn next(self) -> GroupNumber {
        GroupNumber(self.0 + 1)
    }
}

impl fmt::Display for GroupNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "group {}", self.0)
    }
}

/// Settings of the log. The segment size must be the same on all nodes of a cluster, and must never change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// The size of a segment file in bytes. An entry that is too large for an empty segment gets a larger
    /// segment of its own.
    pub segment_size: u64,
    /// The number of zero bytes to write past the end of the log, or 0 to disable this. Preallocating the
    /// blocks makes the syncs of small writes a quarter to a third faster on ext4.
    pub zeros_ahead: u64,
    /// The deliberate bugs to enable for testing.
    pub bugs: Bugs,
}

impl Default for Options {
    fn default() -> Options {
        Options { segment_size: 64 << 20, zeros_ahead: 256 << 10, bugs: Bugs::none() }
    }
}

/// The result of asynchronous disk work, as returned by [`Wal::completed`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Completion {
    /// This group (batch of log writes) and all earlier groups are durable.
    Durable(GroupNumber),
    /// A disk operation failed. The disk's contents are now unknown, so the node must stop.
    Failed(DiskError),
    /// All queued data of the snapshot from this source has been written, so the caller can add more.
    Written(Source),
    /// The snapshot from this source couldn't be written and was abandoned. The log is not affected.
    GivenUp(Source, DiskError),
    /// The snapshot is durable, so the log entries that it covers are no longer needed.
    Snapshot(Source, Checkpoint),
    /// All queued data of the attachment from this source has been written, so the caller can add more.
    Filed(Source),
    /// The attachment from this source couldn't be written and was abandoned. The log is not affected.
    FilingGivenUp(Source, DiskError),
    /// The attachment with this number is durable.
    Attached(Source, u64, Attachment),
}

/// A write-ahead log, along with the snapshots and attachments in the same data directory.
pub struct Wal<D: Disk> {
    pub(crate) disk: D,
    options: Options,
    pub(crate) cluster: [u8; 16],
    /// The snapshots on disk, from oldest to newest.
    pub(crate) snapshots: Vec<Stored>,
    pub(crate) drafts: BTreeMap<Source, Draft>,
    pub(crate) attachments: Attachments,
    hard_file: FileId,
    /// The contents of the `hard` file. This field, `before`, `segments` and `places` can be ahead of the
    /// disk: they already include the effects of all queued `steps`.
    hard: Hard,
    /// The entry before the first one in the log.
    before: EntryId,
    segments: Vec<OpenSegment>,
    places: Vec<Place>,
    chains: Chains,
    group: GroupNumber,
    in_flight: Option<GroupNumber>,
    steps: VecDeque<Step>,
    waiting: BTreeMap<Ticket, String>,
    failed: Option<DiskError>,
}

struct OpenSegment {
    number: SegmentNumber,
    first: Index,
    /// The open file, or `None` until the queued `Step::Create` has started.
    file: Option<FileId>,
    length: u64,
    /// The offset up to which the file has been filled with records or preallocated with zeros.
    zeroed: u64,
    /// The offset up to which the file may contain stale records from a torn write or a truncation.
    leftovers: u64,
}

impl OpenSegment {
    fn into_file(self) -> (String, Option<FileId>) {
        (self.number.file_name(), self.file)
    }
}

enum Step {
    Hard(Hard),
    Remove(Vec<(String, Option<FileId>)>),
    Name { from: String, to: String },
    Named(Source),
    Attached(Source),
    Create { number: SegmentNumber, length: u64, header: Header },
    Write { number: SegmentNumber, offset: u64, records: Bytes, zeros: Option<(u64, usize)> },
    Done(GroupNumber),
}

impl<D: Disk> Wal<D> {
    /// Opens the log of the node `identity`, or creates it if the disk is empty. Blocks until everything in
    /// [`Recovered`] is durable. A log that is corrupt or belongs to another node is left unchanged.
    pub fn open(disk: D, identity: &Identity, options: Options) -> Result<(Wal<D>, Recovered), OpenError> {
        let mut disk = disk;
        let (hard_file, hard, is_held_twice) = match find_identity(&mut disk)? {
            None => create(&mut disk, identity)?,
            Some(found) if found != *identity => {
                let (found, wanted) = (Box::new(found), Box::new(identity.clone()));
                return Err(OpenError::WrongIdentity { found, wanted });
            }
            Some(_) => read_hard(&mut disk)?,
        };
        let found = snapshot::find(&mut disk, identity.cluster_hash())?;
        let base = found.latest.as_ref().map_or(EntryId::default(), |stored| stored.checkpoint.id);
        let mut scan = recovery::scan(&mut disk, identity.cluster_hash(), hard.mark, base, options.bugs)?;
        let last = scan.places.last().map_or(Term::default(), |place| place.id.term);
        if last > hard.state.term {
            return Err(corrupt(hard::FILE, Reason::TermBehindLog).into());
        }
        let entries = std::mem::take(&mut scan.entries);
        let covered = std::mem::take(&mut scan.covered);
        let cut = scan.cut.take();
        let obsolete = scan.obsolete.iter().map(|number| number.file_name()).chain(found.obsolete);
        let obsolete = obsolete.map(|name| (name, None)).collect();
        let mut wal = Wal::from_scan(disk, options, identity, (hard_file, hard), scan);
        wal.snapshots.extend(found.latest);
        let entries = if wal.id_at(base.index) == Some(base) { entries } else { Vec::new() };
        if !is_held_twice {
            wal.plan_hard_once(wal.hard);
        }
        wal.make_durable((covered, obsolete), base)?;
        let recovered = Recovered { hard: wal.hard.state, snapshot: wal.snapshot().cloned(), entries, cut };
        Ok((wal, recovered))
    }

    fn from_scan(
        disk: D,
        options: Options,
        identity: &Identity,
        (hard_file, hard): (FileId, Hard),
        scan: Scan,
    ) -> Wal<D> {
        // Assume that the last segment has stale records up to its full length. After a failed sync, the page
        // cache can hide data that is still on disk. See `rewrite_end`.
        let last = scan.files.last().map(|&(number, _)| number);
        let segments = scan
            .files
            .iter()
            .map(|&(number, file)| {
                let before = scan.places.partition_point(|place| place.end.segment < number);
                let first = scan.places[before].id.index;
                let length = disk.len(file).unwrap_or(options.segment_size).max(options.segment_size);
                let leftovers = if Some(number) == last { length } else { 0 };
                OpenSegment { number, first, file: Some(file), length, zeroed: 0, leftovers }
            })
            .collect();
        Wal {
            disk,
            options,
            cluster: identity.cluster_hash(),
            snapshots: Vec::new(),
            drafts: BTreeMap::new(),
            attachments: Attachments::default(),
            hard_file,
            hard,
            before: scan.before.id,
            segments,
            places: scan.places,
            chains: Chains::new(scan.before.chain, scan.chains),
            group: scan.group,
            in_flight: None,
            steps: VecDeque::new(),
            waiting: BTreeMap::new(),
            failed: None,
        }
    }

    /// Finishes recovery: syncs the recovered log, marks any records after its end as stale, and removes
    /// obsolete files.
    fn make_durable(
        &mut self,
        (covered, obsolete): (Vec<SegmentNumber>, Vec<(String, Option<FileId>)>),
        base: EntryId,
    ) -> Result<(), DiskError> {
        self.rewrite_end()?;
        if self.hard.state.term < base.term {
            // The node crashed after saving a snapshot, but before saving the snapshot's term. Adopt that
            // term without a vote, which is safe because the node can't have sent a vote in it.
            self.plan_hard(Hard { state: HardState { term: base.term, vote: None }, ..self.hard });
        }
        if self.id_at(base.index) == Some(base) {
            self.raise_mark();
        } else {
            self.plan_new_log(base);
        }
        for number in covered {
            self.remove_later(vec![(number.file_name(), None)]);
        }
        self.remove_later(obsolete);
        self.settle();
        self.failed.clone().map_or(Ok(()), Err)
    }

    /// Rewrites and syncs all data that may not have reached the disk.
    ///
    /// A sync alone is not enough. After a failed sync, the kernel keeps the unwritten pages but marks them
    /// as clean. The next process can read them and its sync succeeds, but a power failure still loses them.
    /// Only the data before the persisted sync position ([`Mark`]) is known to be durable, so the rest of the
    /// log and the `hard` file are rewritten.
    fn rewrite_end(&mut self) -> Result<(), DiskError> {
        let failed = |error| DiskError::new("rewriting the end of the log", &error);
        let mark = self.hard.mark.synced;
        let mut parts = vec![(self.hard_file, 0, hard::LENGTH as u64)];
        for segment in self.segments.iter().filter(|segment| segment.number >= mark.segment) {
            let places = self.places.partition_point(|place| place.end.segment <= segment.number);
            let end = self.places[places - 1].end.offset;
            let file = segment.file.expect("scanned segments are open");
            let begin = if segment.number == mark.segment { mark.offset.min(end) } else { 0 };
            parts.push((file, begin, end));
        }
        for (file, begin, end) in parts {
            if begin < end {
                let length = usize::try_from(end - begin).expect("a segment fits into memory");
                let bytes = self.disk.read_at(file, begin, length).map_err(failed)?;
                self.disk.write_at(file, begin, Bytes::from(bytes));
            }
            self.disk.sync(file);
        }
        let done = self.disk.sync_dir();
        self.disk.wait(done).map_err(failed)
    }

    /// Starts writing a group (a batch of entries and hard state), and returns its number.
    /// [`completed`](Wal::completed) returns the number again when the group is durable.
    ///
    /// The group must not be empty, and no other group may be in flight.
    pub fn append(&mut self, group: Group) -> Result<GroupNumber, DiskError> {
        if let Some(failure) = &self.failed {
            return Err(failure.clone());
        }
        assert!(
            self.in_flight.is_none(),
            "there is at most one unsynced group, so that recovery can tell a torn write from damage"
        );
        assert!(!group.is_empty(), "a group must not be empty");
        if self.is_mark_far_behind() {
            self.raise_mark();
        }
        let complete = self.group;
        self.group = complete.next();
        self.in_flight = Some(self.group);
        self.plan(group, complete);
        self.steps.push_back(Step::Done(self.group));
        if self.waiting.is_empty() {
            let early = self.advance();
            assert!(!matches!(early, Some(Completion::Durable(_))), "a group takes at least one sync");
        }
        self.failed.clone().map_or(Ok(self.group), Err)
    }

    /// True if a group of writes has been appended, but isn't durable yet.
    pub fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Handles the result of a disk operation. Ignores tickets that don't belong to the log.
    pub fn completed(&mut self, ticket: Ticket, result: std::io::Result<()>) -> Option<Completion> {
        if let Some(draft) = self.draft_of(ticket) {
            return self.draft_completed(draft, ticket, &result);
        }
        if let Some(filing) = self.attachment_source(ticket) {
            return self.attachment_completed(filing, ticket, &result);
        }
        let what = self.waiting.remove(&ticket)?;
        if self.failed.is_some() {
            return None;
        }
        if let Err(error) = result
            && !self.options.bugs.has(Bug::IgnoreFailedSync)
        {
            return Some(self.fail(DiskError::new(what, &error)));
        }
        if self.waiting.is_empty() { self.advance() } else { None }
    }

    /// Records on disk that the whole log is synced, by advancing the [`Mark`]. Recovery can then tell
    /// corruption of the last write from a torn write. Call this when the log has been idle for about 10 ms.
    pub fn idle(&mut self) {
        if self.in_flight.is_some() || self.failed.is_some() {
            return;
        }
        self.raise_mark();
        if self.waiting.is_empty() {
            self.advance();
        }
    }

    /// Blocks until the log's queued disk operations have finished, and returns the last resulting
    /// `Completion`, if any.
    pub fn settle(&mut self) -> Option<Completion> {
        let mut completion = if self.waiting.is_empty() { self.advance() } else { None };
        while let Some((&ticket, _)) = self.waiting.first_key_value() {
            let result = self.disk.wait(ticket);
            completion = self.completed(ticket, result).or(completion);
        }
        completion
    }

    /// Returns the ticket of the log's oldest pending disk operation.
    pub(crate) fn first_waiting(&self) -> Option<Ticket> {
        self.waiting.first_key_value().map(|(&ticket, _)| ticket)
    }

    /// Waits for pending writes, records that the whole log is synced, and returns the disk.
    pub fn close(mut self) -> Result<D, DiskError> {
        self.settle();
        self.idle();
        self.settle();
        match self.failed {
            None => Ok(self.disk),
            Some(failure) => Err(failure),
        }
    }

    /// The last entry, whether it is durable or not.
    pub fn last(&self) -> EntryId {
        self.places.last().map_or(self.before, |place| place.id)
    }

    /// The running hash of the log up to an entry. `None` if the log does not have the entry.
    pub fn chain_at(&self, index: Index) -> Option<Chain> {
        let count = index.0.checked_sub(self.before.index.0)?;
        self.chains.after(usize::try_from(count).ok()?)
    }

    /// Returns the index just before the log's first entry.
    pub fn before(&self) -> Index {
        self.before.index
    }

    /// Removes the segments whose entries are all covered by a durable snapshot up to `upto`. They are
    /// removed one by one from the front, so that a power failure leaves no gap. The last segment is kept.
    pub fn forget(&mut self, upto: Index) {
        let whole = self.segments.windows(2).take_while(|pair| pair[1].first <= upto.next()).count();
        if whole == 0 {
            return;
        }
        let first = self.segments[whole].first;
        let last = self.place(first.previous()).expect("the previous segment ends with an entry");
        self.before = last.id;
        let gone: Vec<OpenSegment> = self.segments.drain(..whole).collect();
        let count = self.places.partition_point(|place| place.id.index < first);
        self.places.drain(..count);
        self.chains.forget(count);
        for segment in gone {
            self.steps.push_back(Step::Remove(vec![segment.into_file()]));
        }
        if self.waiting.is_empty() && self.failed.is_none() {
            self.advance();
        }
    }

    pub(crate) fn remove_later(&mut self, files: Vec<(String, Option<FileId>)>) {
        if !files.is_empty() {
            self.plan_steps([Step::Remove(files)]);
        }
    }

    pub(crate) fn queue_snapshot_rename(&mut self, source: Source, from: String, to: String) {
        self.plan_steps([Step::Name { from, to }, Step::Named(source)]);
    }

    /// True if the snapshot from `source` is fully written, and its final rename is queued or in progress.
    pub(crate) fn is_renaming_snapshot(&self, source: Source) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Named(other) if *other == source))
    }

    pub(crate) fn queue_attachment_rename(&mut self, source: Source, from: String, to: String) {
        self.plan_steps([Step::Name { from, to }, Step::Attached(source)]);
    }

    /// True if the attachment from `source` is fully written, and its final rename is queued or in progress.
    pub(crate) fn is_renaming_attachment(&self, source: Source) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Attached(other) if *other == source))
    }

    fn plan_steps(&mut self, steps: impl IntoIterator<Item = Step>) {
        self.steps.extend(steps);
        if self.waiting.is_empty() && self.failed.is_none() {
            let early = self.advance();
            assert!(early.is_none(), "each of these steps takes a sync");
        }
    }

    /// Returns the position up to which the log is known to be synced. Recovery treats unreadable data before
    /// it as corruption, not as a torn write.
    pub fn mark(&self) -> Mark {
        self.hard.mark
    }

    // --- Planning: these methods update the in-memory state and queue disk steps, but do no I/O. ---

    fn end(&self) -> Position {
        self.places.last().map_or(Position::default(), |place| place.end)
    }

    fn plan(&mut self, group: Group, complete: GroupNumber) {
        if let Some(base) = group.base.filter(|base| *base != self.last() || !self.places.is_empty()) {
            self.plan_new_log_after(base, complete);
        }
        let run = group.run.map(|run| self.without_existing_entries(run));
        let mut next = self.hard;
        next.state = group.hard.unwrap_or(next.state);
        let mut removed = Vec::new();
        if let Some(run) = run.as_ref().filter(|run| run.after.index < self.last().index) {
            removed = self.truncate(run.after.index);
            if !self.options.bugs.has(Bug::KeepMark) {
                next.mark = Mark { synced: self.end(), group: complete };
            }
        }
        let entries = run.map_or(Vec::new(), |run| run.entries);
        if next != self.hard || entries.is_empty() {
            self.plan_hard(next);
        }
        if !removed.is_empty() {
            self.steps.push_back(Step::Remove(removed));
        }
        self.plan_entries(&entries, complete);
    }

    /// Resets the log to start after `base`. Rewinds the persisted sync position ([`Mark`]) to invalidate all
    /// existing entries, and then removes the segments. This is crash-safe because the snapshot at `base` is
    /// already durable.
    fn plan_new_log(&mut self, base: EntryId) {
        self.plan_new_log_after(base, self.group);
    }

    fn plan_new_log_after(&mut self, base: EntryId, complete: GroupNumber) {
        self.places.clear();
        self.before = base;
        self.chains = Chains::new(Chain::behind(base), Vec::new());
        let gone: Vec<_> = self.segments.drain(..).map(OpenSegment::into_file).collect();
        self.plan_hard(Hard { mark: Mark { synced: Position::default(), group: complete }, ..self.hard });
        if !gone.is_empty() {
            self.steps.push_back(Step::Remove(gone));
        }
    }

    /// Drops a run's leading entries if the log already has them. Rewriting them would first truncate the
    /// log, and a crash in between would lose acknowledged entries.
    fn without_existing_entries(&self, mut run: Run) -> Run {
        assert_eq!(
            self.id_at(run.after.index),
            Some(run.after),
            "a run continues an entry that is not in the log"
        );
        let known =
            run.entries.iter().take_while(|entry| self.id_at(entry.id.index) == Some(entry.id)).count();
        if let Some(entry) = run.entries.drain(..known).next_back() {
            run.after = entry.id;
        }
        run
    }

    fn id_at(&self, index: Index) -> Option<EntryId> {
        if index == self.before.index {
            return Some(self.before);
        }
        self.place(index).map(|place| place.id)
    }

    fn place(&self, index: Index) -> Option<&Place> {
        let distance = index.0.checked_sub(self.before.index.next().0)?;
        self.places.get(usize::try_from(distance).ok()?)
    }

    /// Removes all entries after `last` from memory, and returns the segments that have no entries left.
    fn truncate(&mut self, last: Index) -> Vec<(String, Option<FileId>)> {
        let kept = self.segments.partition_point(|segment| segment.first <= last);
        if let Some(segment) = self.segments[..kept].last_mut() {
            let places = self.places.partition_point(|place| place.end.segment <= segment.number);
            segment.leftovers = segment.leftovers.max(self.places[places - 1].end.offset);
        }
        self.places.retain(|place| place.id.index <= last);
        self.chains.truncate(self.places.len());
        self.segments.drain(kept..).map(OpenSegment::into_file).collect()
    }

    /// Queues a write of `next` to the `hard` file. Writes both of the file's slots if it would be unsafe for
    /// recovery to fall back to the previous state, for example after a vote.
    fn plan_hard(&mut self, next: Hard) {
        let invalidates = next.invalidates(&self.hard);
        self.plan_hard_once(next);
        if invalidates {
            self.plan_hard_once(next);
        }
    }

    fn plan_hard_once(&mut self, next: Hard) {
        self.hard = Hard { sequence: self.hard.sequence + 1, ..next };
        self.steps.push_back(Step::Hard(self.hard));
    }

    fn is_mark_far_behind(&self) -> bool {
        let (end, mark) = (self.end(), self.hard.mark.synced);
        let from = if end.segment == mark.segment { mark.offset } else { 0 };
        end.offset > from + MAX_MARK_LAG
    }

    fn raise_mark(&mut self) {
        let mark = Mark { synced: self.end(), group: self.group };
        if mark != self.hard.mark {
            self.plan_hard(Hard { mark, ..self.hard });
        }
    }

    /// Plans one write for each segment that the entries touch.
    fn plan_entries(&mut self, entries: &[Entry], complete: GroupNumber) {
        let mut encoded = Vec::new();
        let size = entries.iter().map(|entry| record::HEADER + entry.weight()).sum::<usize>();
        let segment = usize::try_from(self.options.segment_size).unwrap_or(usize::MAX);
        let mut records = Vec::with_capacity(size.min(segment));
        let mut start = self.end().offset;
        for entry in entries {
            encoded.clear();
            codec::encode_entry(entry, &mut encoded);
            let size = (record::HEADER + encoded.len()) as u64;
            if !self.fits(size) {
                self.plan_write(start, std::mem::take(&mut records));
                self.plan_segment(entry.id, size, complete);
                start = Header::LENGTH as u64;
            }
            let offset = start + records.len() as u64;
            record::put(&encoded, offset, self.group, start, &mut records);
            let segment = self.segments.last().expect("the log has a segment, possibly a new one").number;
            let end = Position { segment, offset: offset + size };
            self.places.push(Place { id: entry.id, end });
        }
        self.plan_write(start, records);
    }

    /// True if a record of `size` bytes fits in the last segment. The result depends only on the log's
    /// entries, so nodes with the same log get the same segment boundaries.
    fn fits(&self, size: u64) -> bool {
        !self.segments.is_empty() && self.end().offset + size <= self.options.segment_size
    }

    fn plan_segment(&mut self, first: EntryId, size: u64, complete: GroupNumber) {
        let synced = self.end();
        if synced > self.hard.mark.synced {
            // Record that the old segment is synced. Store the previous group's number, because recovery
            // would otherwise treat the rest of the current group, in the new segment, as stale.
            self.plan_hard(Hard { mark: Mark { synced, group: complete }, ..self.hard });
        }
        self.plan_clear_leftovers(synced.offset);
        let number = synced.segment.next();
        let length = self.options.segment_size.max(Header::LENGTH as u64 + size);
        assert!(u32::try_from(length).is_ok(), "a segment must be smaller than 4 GiB");
        let chain = self.chain_at(first.index.previous()).expect("the log has the previous entry");
        let header = Header { cluster: self.cluster, first, chain };
        let zeroed = Header::LENGTH as u64;
        self.segments.push(OpenSegment {
            number,
            first: first.index,
            file: None,
            length,
            zeroed,
            leftovers: 0,
        });
        self.steps.push_back(Step::Create { number, length, header });
    }

    /// Zeroes any stale records after offset `end` of a full segment. Once the persisted sync position
    /// ([`Mark`]) moves to a later segment, recovery could mistake them for live entries.
    ///
    /// The mark must already be at `end`. If a crash interrupts the zeroing, recovery then still knows that
    /// everything after `end` is stale.
    fn plan_clear_leftovers(&mut self, end: u64) {
        let Some(segment) = self.segments.last_mut().filter(|segment| segment.leftovers > end) else {
            return;
        };
        let length = usize::try_from(segment.leftovers - end).expect("a segment fits into memory");
        segment.leftovers = 0;
        self.steps.push_back(Step::Write {
            number: segment.number,
            offset: end,
            records: Bytes::from(vec![0; length]),
            zeros: None,
        });
    }

    fn plan_write(&mut self, offset: u64, records: Vec<u8>) {
        if records.is_empty() {
            return;
        }
        let Some(segment) = self.segments.last_mut() else { return };
        let records = Bytes::from(records);
        let end = offset + records.len() as u64;
        segment.zeroed = segment.zeroed.max(end);
        let ahead = (end + self.options.zeros_ahead).min(segment.length);
        let runs_out = end + self.options.zeros_ahead / 2 > segment.zeroed && ahead > segment.zeroed;
        let mut zeros = None;
        let is_wasteful = self.options.zeros_ahead.min(records.len() as u64) >= LARGE_WRITE_BYTES;
        if runs_out && !is_wasteful {
            let length = usize::try_from(ahead - segment.zeroed).expect("zeros ahead fit into memory");
            zeros = Some((segment.zeroed, length));
            segment.zeroed = ahead;
        }
        self.chains.add(records.clone(), &mut self.disk);
        self.steps.push_back(Step::Write { number: segment.number, offset, records, zeros });
    }

    // --- Execution: these methods submit the queued steps to the disk, one at a time. ---

    /// Starts queued steps until a step has to wait for the disk. Returns the last resulting completion, if
    /// any.
    fn advance(&mut self) -> Option<Completion> {
        let mut completion = None;
        while self.waiting.is_empty() && self.failed.is_none() {
            let Some(step) = self.steps.pop_front() else { break };
            match self.begin(step) {
                Ok(None) => {}
                Ok(Some(done)) => completion = Some(done),
                Err(failure) => return Some(self.fail(failure)),
            }
        }
        completion
    }

    fn begin(&mut self, step: Step) -> Result<Option<Completion>, DiskError> {
        match step {
            Step::Hard(hard) => {
                let write = self.disk.write_at(self.hard_file, hard.offset(), Bytes::from(hard.encode()));
                let sync = self.sync(self.hard_file);
                self.wait_for([write].into_iter().chain(sync), "writing", hard::FILE);
            }
            Step::Remove(files) => {
                for (name, file) in files {
                    if let Some(file) = file {
                        self.disk.close(file);
                    }
                    let removal = self.disk.remove(&name);
                    self.wait_for([removal], "removing", &name);
                }
                let sync = self.disk.sync_dir();
                self.wait_for([sync], "syncing", "the data directory");
            }
            Step::Name { from, to } => {
                let named = self.disk.rename(&from, &to);
                let skips = self.options.bugs.has(Bug::SkipFileNameSync) && to.ends_with(attachment::SUFFIX);
                let sync = (!skips).then(|| self.disk.sync_dir());
                self.wait_for([named].into_iter().chain(sync), "renaming a file to", &to);
            }
            Step::Named(source) => return Ok(Some(self.draft_named(source))),
            Step::Attached(source) => return Ok(Some(self.attachment_named(source))),
            Step::Create { number, length, header } => {
                let name = number.file_name();
                let file = self
                    .disk
                    .open(&name)
                    .map_err(|error| DiskError::new(format!("creating {name}"), &error))?;
                let grow = self.disk.set_len(file, length);
                let write = self.disk.write_at(file, 0, Bytes::from(header.encode()));
                let sync = self.sync(file);
                self.wait_for([grow, write].into_iter().chain(sync), "creating", &name);
                if !self.options.bugs.has(Bug::SkipFolderSync) {
                    let named = self.disk.sync_dir();
                    self.wait_for([named], "creating", &name);
                }
                self.segment(number).file = Some(file);
            }
            Step::Write { number, offset, records, zeros } => {
                let file = self.segment(number).file.expect("a segment is created before it is written to");
                let mut changes = vec![Change::Edit(file, Edit::Write(offset, records))];
                if let Some((from, length)) = zeros {
                    changes.push(Change::Edit(file, Edit::Write(from, Bytes::from(vec![0; length]))));
                }
                if !self.options.bugs.has(Bug::SkipSync) {
                    changes.push(Change::Sync(file));
                }
                let tickets = self.disk.request_all(changes);
                self.wait_for(tickets, "writing", &number.file_name());
            }
            Step::Done(group) => {
                self.in_flight = None;
                return Ok(Some(Completion::Durable(group)));
            }
        }
        Ok(None)
    }

    /// Syncs a file, unless `Bug::SkipSync` is enabled.
    fn sync(&mut self, file: FileId) -> Option<Ticket> {
        (!self.options.bugs.has(Bug::SkipSync)).then(|| self.disk.sync(file))
    }

    fn segment(&mut self, number: SegmentNumber) -> &mut OpenSegment {
        let place = self.segments.binary_search_by_key(&number, |segment| segment.number);
        &mut self.segments[place.expect("the log has all segments with planned steps")]
    }

    fn wait_for(&mut self, tickets: impl IntoIterator<Item = Ticket>, doing: &str, name: &str) {
        for ticket in tickets {
            self.waiting.insert(ticket, format!("{doing} {name}"));
        }
    }

    fn fail(&mut self, failure: DiskError) -> Completion {
        self.failed = Some(failure.clone());
        self.steps.clear();
        Completion::Failed(failure)
    }
}
