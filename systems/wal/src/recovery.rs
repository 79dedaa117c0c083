//! Reads a log after a restart, and decides whether it can be trusted.
//!
//! Recovery reads records in order until a record doesn't continue the log. That point is either the end of
//! the log or a hole caused by corruption:
//!
//! - It is a hole if it is before the [`Mark`]'s position, because all data before the mark was synced.
//! - It is a hole if a valid record from a **later group** (a later batched write) follows, because a group
//!   starts only after all earlier data is synced.
//! - Otherwise, the log ends there. Anything after it is a **torn** write, which was never acknowledged and
//!   is truncated.
//!
//! Within a segment, a later record from the *same* group proves nothing, because a disk may keep the end of
//! a write and lose its start. Each record stores its group's start offset, so the groups can be told apart
//! even if the damaged record is unreadable. A segment header is synced before any of its records are
//! written, so after a damaged header, even a record from the same group proves corruption.
//!
//! Records from before a truncation may still be on disk. These **leftovers** are ignored. Group numbers only
//! increase, so a record is a leftover if its group is lower than the previous record's. After the mark's
//! position, it is also a leftover if its group isn't greater than the mark's.
//!
//! With a snapshot, the log need not start at entry 1, but there must be no gap after the snapshot. A log
//! that ends before the snapshot's last entry or conflicts with it is stale, because each of its entries is
//! either in the snapshot or was never committed. Such a log is reset to start after the snapshot.
//!
//! Reading starts at the segment that holds the snapshot's last entry. Earlier segments are removed in log
//! order, so that a power failure leaves no gap.
//!
//! Nothing is modified until the log is known to be valid. Its tail is then rewritten and synced, because a
//! crash or a failed sync can leave data that is readable but not durable. Next, the mark moves to the end,
//! which turns torn records into leftovers. Finally, unneeded segments are removed.

use raft::{Bug, Bugs, Checkpoint, Entry, EntryId, HardState, Index};

use crate::disk::{Disk, FileId};
use crate::error::{Corrupt, DiskError, OpenError, Reason};
use crate::hard::{Mark, Position};
use crate::log::GroupNumber;
use crate::record;
use crate::segment::{Chain, Header, SegmentNumber};

/// The recovered state of a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recovered {
    /// Raft's persisted hard state: the current term and vote.
    pub hard: HardState,
    /// The latest snapshot.
    pub snapshot: Option<Checkpoint>,
    /// The entries after the snapshot, or from entry 1.
    pub entries: Vec<Entry>,
    /// The start of the torn write or stale data after the end of the log, if any.
    pub cut: Option<Cut>,
}

/// The location of a torn (partially persisted) write, at which recovery truncated the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cut {
    /// The name of the segment file.
    pub(crate) file: String,
    /// The position in the file.
    pub(crate) offset: u64,
}

/// The location of a log entry: its ID, and the position at which its record ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) id: EntryId,
    pub(crate) end: Position,
}

/// The ID of the entry just before the log's first entry, and the log's running hash at that point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Before {
    pub(crate) id: EntryId,
    pub(crate) chain: Chain,
}

impl Before {
    /// Returns the starting point of a new log whose first entry follows `id`.
    pub(crate) fn starting_after(id: EntryId) -> Before {
        Before { id, chain: Chain::behind(id) }
    }
}

/// The result of reading and validating the log on startup.
pub(crate) struct Scan {
    /// The entry just before the log's first entry. Its term is 0 (unknown) unless it is the snapshot's last
    /// entry.
    pub(crate) before: Before,
    pub(crate) entries: Vec<Entry>,
    pub(crate) places: Vec<Place>,
    /// The log's running hash at each of the `places`.
    pub(crate) chains: Vec<Chain>,
    /// The segments with valid entries.
    pub(crate) files: Vec<(SegmentNumber, FileId)>,
    /// The segments after the end of the log, which must be removed.
    pub(crate) obsolete: Vec<SegmentNumber>,
    /// The segments that were not read, because the snapshot covers all their entries.
    pub(crate) covered: Vec<SegmentNumber>,
    /// The highest group number found on disk, including in stale records. New groups get higher numbers.
    pub(crate) group: GroupNumber,
    pub(crate) cut: Option<Cut>,
}

/// The content of a segment.
struct Segment {
    number: SegmentNumber,
    file: FileId,
    bytes: Vec<u8>,
}

/// The position at which reading stopped, and the reason.
struct Break {
    at: Position,
    reason: Reason,
}

impl Break {
    fn corrupt(self, expected: Index) -> Corrupt {
        Corrupt {
            file: self.at.segment.file_name(),
            offset: self.at.offset,
            entry: Some(expected),
            reason: self.reason,
        }
    }
}

/// Reads all segments that may have entries after the snapshot, one at a time. Changes nothing on disk.
pub(crate) fn scan<D: Disk>(
    disk: &mut D,
    cluster: [u8; 16],
    mark: Mark,
    base: EntryId,
    bugs: Bugs,
) -> Result<Scan, OpenError> {
    let mut covered = segments_in(disk)?;
    let numbers = covered.split_off(count_covered(disk, &covered, (cluster, mark, base))?);
    let mut reader = Reader::new(cluster, mark, base, bugs);
    let mut stopped = Break { at: Position::default(), reason: Reason::Blank };
    let mut continues = true;
    let mut tail: Vec<Segment> = Vec::new();
    for &number in &numbers {
        let segment = Segment::read(disk, number)?;
        if continues {
            match reader.enter(&segment)? {
                Ok(()) => stopped = reader.read(&segment)?,
                Err(header) => {
                    stopped = which_is_broken(stopped, header, &segment, reader.last().index);
                    continues = false;
                }
            }
        }
        if reader.end().segment == number {
            tail.clear();
        }
        reader.files.push((number, segment.file));
        tail.push(segment);
    }
    if bugs.has(Bug::KeepTornTail) {
        reader.keep_torn_tail(&tail);
    } else {
        reader.check_end(stopped, &tail)?;
    }
    Ok(Scan { covered, ..reader.into_scan(&tail) })
}

/// Counts the leading segments that recovery can skip, because they precede the segment with the snapshot's
/// last entry (`base`). Doesn't trust segments after `mark.synced`, which may be left over from a truncation.
fn count_covered<D: Disk>(
    disk: &mut D,
    numbers: &[SegmentNumber],
    (cluster, mark, base): ([u8; 16], Mark, EntryId),
) -> Result<usize, DiskError> {
    let synced = numbers.partition_point(|&number| number <= mark.synced.segment);
    for place in (1..synced).rev() {
        let name = numbers[place].file_name();
        let reading = |error| DiskError::new(format!("reading {name}"), &error);
        let file = disk.open(&name).map_err(reading)?;
        let bytes = disk.read_at(file, 0, Header::LENGTH).map_err(reading);
        disk.close(file);
        let header = Header::decode(&bytes?);
        if header.is_ok_and(|header| header.cluster == cluster && header.first.index <= base.index) {
            return Ok(place);
        }
    }
    Ok(0)
}

fn segments_in<D: Disk>(disk: &D) -> Result<Vec<SegmentNumber>, DiskError> {
    let names = disk.list().map_err(|error| DiskError::new("listing the data directory", &error))?;
    let mut numbers: Vec<_> = names.iter().filter_map(|name| SegmentNumber::from_file_name(name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

impl Segment {
    fn read<D: Disk>(disk: &mut D, number: SegmentNumber) -> Result<Segment, DiskError> {
        let (file, bytes) = read_file(disk, &number.file_name())?;
        Ok(Segment { number, file, bytes })
    }

    /// Finds all valid records from `offset` onward. For each record, yields its group number and the offset
    /// at which that group starts.
    fn groups_from(&self, offset: u64) -> impl Iterator<Item = (GroupNumber, u64)> {
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        record::search(self.bytes.get(start..).unwrap_or_default(), offset)
            .map(|(_, record)| (record.group, record.group_start))
    }

    fn is_blank_from(&self, offset: u64) -> bool {
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        record::is_blank(self.bytes.get(start..).unwrap_or_default())
    }
}

/// Opens an existing file, and reads all of it.
pub(crate) fn read_file<D: Disk>(disk: &mut D, name: &str) -> Result<(FileId, Vec<u8>), DiskError> {
    let reading = |error| DiskError::new(format!("reading {name}"), &error);
    let file = disk.open(name).map_err(reading)?;
    let length = usize::try_from(disk.len(file).map_err(reading)?).unwrap_or(usize::MAX);
    let bytes = disk.read_at(file, 0, length).map_err(reading)?;
    Ok((file, bytes))
}

/// Decides which segment to report when two segments don't connect. Either the second segment is damaged, or
/// the first has lost its tail, which leaves a gap before a valid second segment.
fn which_is_broken(before: Break, header: Break, segment: &Segment, last: Index) -> Break {
    let begins_too_late =
        || Header::decode(&segment.bytes).is_ok_and(|header| header.first.index > last.next());
    let first = match header.reason {
        Reason::Missing => before.reason == Reason::Damaged,
        Reason::DetachedSegment => begins_too_late(),
        _ => false,
    };
    if first { before } else { header }
}

struct Reader {
    cluster: [u8; 16],
    mark: Mark,
    bugs: Bugs,
    /// The last entry that the snapshot covers.
    base: EntryId,
    before: Before,
    /// The group number (write batch) of the last valid record that was read.
    group: GroupNumber,
    /// The entries after the snapshot.
    entries: Vec<Entry>,
    places: Vec<Place>,
    chains: Vec<Chain>,
    files: Vec<(SegmentNumber, FileId)>,
}

impl Reader {
    fn new(cluster: [u8; 16], mark: Mark, base: EntryId, bugs: Bugs) -> Reader {
        Reader {
            cluster,
            mark,
            bugs,
            base,
            before: Before::starting_after(base),
            group: GroupNumber::default(),
            entries: Vec::new(),
            places: Vec::new(),
            chains: Vec::new(),
            files: Vec::new(),
        }
    }

    fn last(&self) -> EntryId {
        self.places.last().map_or(self.before.id, |place| place.id)
    }

    fn chain(&self) -> Chain {
        self.chains.last().copied().unwrap_or(self.before.chain)
    }

    fn end(&self) -> Position {
        self.places.last().map_or(Position::default(), |place| place.end)
    }

    /// Checks that `segment` continues the log read so far. The inner error means that it doesn't, which may
    /// just be the end of the log. The outer error is fatal: the header has a different cluster or format
    /// version.
    fn enter(&mut self, segment: &Segment) -> Result<Result<(), Break>, Corrupt> {
        let stop = |segment, reason| Break { at: Position { segment, offset: 0 }, reason };
        let expected = self.last().index.next();
        let cut_off = self.files.is_empty() && self.base != EntryId::default();
        let number = if cut_off { segment.number } else { self.end().segment.next() };
        if segment.number != number {
            return Ok(Err(stop(number, Reason::Missing)));
        }
        match Header::decode(&segment.bytes) {
            Err(reason @ Reason::Version(_)) => Err(stop(number, reason).corrupt(expected)),
            Err(reason) => Ok(Err(stop(number, reason))),
            Ok(header) if header.cluster != self.cluster => {
                Err(stop(number, Reason::ForeignSegment).corrupt(expected))
            }
            Ok(header) if cut_off && header.first.index <= expected => {
                self.begin_with(&header);
                Ok(Ok(()))
            }
            Ok(_) if cut_off => {
                let before = SegmentNumber(number.0.saturating_sub(1).max(1));
                Ok(Err(stop(before, Reason::Missing)))
            }
            Ok(header) if header.first.index != expected || header.chain != self.chain() => {
                Ok(Err(stop(number, Reason::DetachedSegment)))
            }
            Ok(_) => Ok(Ok(())),
        }
    }

    /// Makes the segment with this header the start of the log. The snapshot covers all earlier entries.
    fn begin_with(&mut self, header: &Header) {
        let index = header.first.index.previous();
        let id = if index == self.base.index { self.base } else { EntryId { index, ..EntryId::default() } };
        self.before = Before { id, chain: header.chain };
    }

    /// Reads records until one does not continue the log, and returns the reason.
    fn read(&mut self, segment: &Segment) -> Result<Break, Corrupt> {
        let mut offset = Header::LENGTH;
        loop {
            let at = Position { segment: segment.number, offset: offset as u64 };
            let rest = segment.bytes.get(offset..).unwrap_or_default();
            let unchecked = self.bugs.has(Bug::SkipChecksum);
            let record = if unchecked { record::parse(rest) } else { record::read(rest, at.offset) };
            let Some(record) = record else {
                let blank = rest.iter().take(record::HEADER).all(|&byte| byte == 0);
                let reason = if blank { Reason::Blank } else { Reason::Damaged };
                return Ok(Break { at, reason });
            };
            if self.is_leftover(record.group, at) {
                return Ok(Break { at, reason: Reason::Leftover });
            }
            let corruption = |reason| Break { at, reason }.corrupt(self.last().index.next());
            let entry = record.entry().map_err(corruption)?;
            let last = self.last();
            if entry.id.index != last.index.next() || entry.id.term < last.term {
                return Err(corruption(Reason::Discontinuous));
            }
            offset += record.size();
            let end = Position { segment: segment.number, offset: offset as u64 };
            self.places.push(Place { id: entry.id, end });
            self.chains.push(self.chain().with(record.encoded));
            self.group = record.group;
            if entry.id.index > self.base.index {
                self.entries.push(entry);
            }
        }
    }

    fn is_leftover(&self, group: GroupNumber, at: Position) -> bool {
        group < self.group || (at >= self.mark.synced && group <= self.mark.group)
    }

    /// Returns an error if reading stopped within data that had been synced, rather than at the true end of
    /// the log. `tail` holds the segment with the last valid entry and all later segments.
    fn check_end(&self, stopped: Break, tail: &[Segment]) -> Result<(), Corrupt> {
        let expected = self.last().index.next();
        if self.is_followed(stopped.at, tail) {
            return Err(stopped.corrupt(expected));
        }
        if self.end() < self.mark.synced {
            return Err(self.or_missing(stopped).corrupt(expected));
        }
        Ok(())
    }

    /// Implements `Bug::KeepTornTail`: new records are appended after a torn write instead of overwriting it.
    fn keep_torn_tail(&mut self, tail: &[Segment]) {
        let Some(last) = self.places.last_mut() else { return };
        let Some(segment) = tail.iter().find(|segment| segment.number == last.end.segment) else { return };
        let written = segment.bytes.iter().rposition(|&byte| byte != 0).map_or(0, |place| place as u64 + 1);
        last.end.offset = last.end.offset.max(written);
    }

    /// True if a record after `stopped` proves that the unreadable data there had been synced. Ignoring stale
    /// records, two kinds of record are proof:
    ///
    /// - A record from a later group, because a group is written only after the previous group is synced.
    /// - A record after a damaged header or in a later segment, because a segment's header and all earlier
    ///   segments are synced before its records are written.
    fn is_followed(&self, stopped: Position, tail: &[Segment]) -> bool {
        let valid = |group| group >= self.group && group > self.mark.group;
        tail.iter().any(|segment| {
            let from = if segment.number == stopped.segment {
                stopped.offset
            } else if segment.number == self.end().segment {
                self.end().offset
            } else {
                0
            };
            segment.groups_from(from).any(|(group, start)| valid(group) && start > from)
        })
    }

    /// Chooses the error for a log that ends before its synced position. Returns `Reason::Missing` if the
    /// cause is a missing next segment, and `stopped` otherwise.
    fn or_missing(&self, stopped: Break) -> Break {
        let next = self.end().segment.next();
        let there = self.files.iter().any(|&(number, _)| number == next);
        let is_damaged = matches!(stopped.reason, Reason::Damaged | Reason::Header);
        if there || self.mark.synced.segment < next || is_damaged {
            return stopped;
        }
        Break { at: Position { segment: next, offset: 0 }, reason: Reason::Missing }
    }

    fn into_scan(mut self, tail: &[Segment]) -> Scan {
        let end = self.end();
        let behind = |segment: &Segment| if segment.number == end.segment { end.offset } else { 0 };
        let leftovers = tail.iter().flat_map(|segment| segment.groups_from(behind(segment)));
        let leftovers = leftovers.map(|(group, _)| group).max();
        let torn =
            tail.iter().find(|segment| segment.number == end.segment && !segment.is_blank_from(end.offset));
        let obsolete: Vec<_> =
            self.files.iter().map(|&(number, _)| number).filter(|&n| n > end.segment).collect();
        let cut = match (torn, obsolete.first()) {
            (Some(segment), _) => Some(Cut { file: segment.number.file_name(), offset: end.offset }),
            (None, Some(number)) => Some(Cut { file: number.file_name(), offset: 0 }),
            (None, None) => None,
        };
        self.files.retain(|&(number, _)| number <= end.segment);
        let group = self.group.max(self.mark.group).max(leftovers.unwrap_or_default());
        let before = if self.places.is_empty() { Before::starting_after(self.base) } else { self.before };
        let Reader { entries, places, chains, files, .. } = self;
        Scan { before, entries, places, chains, files, obsolete, covered: Vec::new(), group, cut }
    }
}
