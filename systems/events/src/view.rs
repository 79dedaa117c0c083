//! A point-in-time view of the store: its events and the state of each stream.

use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use raft::chunks::{List, Map};
use raft::machine::Attachment;
use raft::{Bugs, Wall};

use crate::access::AccessControl;
use crate::append::Write;
use crate::bug::Bug;
use crate::delete_guard;
use crate::event::Event;
use crate::expected::{Expected, State};
use crate::file::{Archive, Damaged, Files, Stored, Writing};
use crate::gaps::Gap;
use crate::group::Group;
use crate::metadata::{Rules, described};
use crate::reply::StoreError;
use crate::store::TOMBSTONE;
use crate::tail::{Copies, Kept, Limits, Tail};

/// The limits on a page from [`View::events_after`]: the number of events, and the approximate size in bytes.
const PAGE_EVENTS: usize = 4096;
const PAGE_BYTES: usize = 1 << 20;

/// All events up to a position. Clones are cheap, and do not change when the store does.
///
/// The methods that return stored events include the stubs of [erased](View::is_erased) events. A
/// [`Cursor`](crate::Cursor) skips them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct View {
    pub(crate) streams: Map<Stream>,
    /// The metadata of each stream that has any.
    pub(crate) rules: Map<Rules>,
    /// For each stream that a scavenge has erased events from, the revision after its last erased event.
    pub(crate) erased: Arc<Map<u64>>,
    /// The consumer groups, keyed by the string form of their IDs.
    pub(crate) groups: Map<Arc<Group>>,
    pub(crate) last_group_version: u64,
    pub(crate) access: Arc<AccessControl>,
    /// The highest feature level that an applied command, a restore or a scavenge has required. It determines
    /// the snapshot format.
    pub(crate) level: u32,
    /// The position from which stream deletions appear as links in `$ce-CATEGORY` and `$et-$deleted`. `None`
    /// until that feature is enabled.
    pub(crate) deletion_links_from: Option<u64>,
    /// The ranges of positions that restores have skipped, in ascending order.
    pub(crate) gaps: Arc<[Gap]>,
    pub(crate) files: List<Stored>,
    /// Full batches of in-memory events that are waiting to be written to event files, oldest first.
    pub(crate) sealed: Vec<Arc<Tail>>,
    pub(crate) tail: Tail,
    pub(crate) limits: Limits,
    pub(crate) has_common_limits: Common,
    /// The enabled switchable bugs. They are part of the view because some of them affect reads.
    pub(crate) bugs: Bugs,
}

/// True if the size limits for event files come from a command or a snapshot rather than from this node's
/// settings. Equality comparisons ignore this flag.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Common(pub(crate) bool);

impl PartialEq for Common {
    fn eq(&self, _: &Common) -> bool {
        true
    }
}

impl Eq for Common {}

/// Hashes only the last position. This is consistent with `Eq`, because equal views have the same last
/// position.
impl Hash for View {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.position().hash(state);
    }
}

/// A stream's events in one event file: the first revision, and the position of each event.
type Run = (u64, Vec<u64>);

/// The state of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Stream {
    /// The revision of the last event.
    pub(crate) revision: u64,
    /// The position of the last event.
    pub(crate) position: u64,
    /// The first revision after the stream was last deleted; 0 if it never was.
    pub(crate) since: u64,
    pub(crate) is_tombstoned: bool,
    /// The numbers of the first and last event file with events of this stream. Events that are still in
    /// memory count under the number of their future file.
    pub(crate) files: (u64, u64),
}

impl View {
    pub(crate) fn new(limits: Limits) -> View {
        View {
            streams: Map::default(),
            rules: Map::default(),
            erased: Arc::default(),
            groups: Map::default(),
            last_group_version: 0,
            access: Arc::default(),
            level: 0,
            deletion_links_from: None,
            gaps: Arc::default(),
            files: List::default(),
            sealed: Vec::new(),
            tail: Tail::new(1, 1),
            limits,
            has_common_limits: Common::default(),
            bugs: Bugs::none(),
        }
    }

    /// The position of the last event; 0 if there is none.
    pub fn position(&self) -> u64 {
        self.tail.last()
    }

    /// The timestamp of the last event, or `None` if that event is not in memory.
    pub fn last_time(&self) -> Option<Wall> {
        self.kept(self.position()).map(Kept::stamp)
    }

    /// Returns the replicated size limits for event files, if they have been set. See
    /// [`Store::limits`](crate::Store::limits).
    pub fn limits(&self) -> Option<Limits> {
        self.has_common_limits.0.then_some(self.limits)
    }

    /// Returns the enabled switchable bugs.
    pub fn bugs(&self) -> Bugs {
        self.bugs
    }

    /// Returns whether a stream is missing, present, soft-deleted or tombstoned. A metadata stream also
    /// counts as tombstoned if the stream that it describes is.
    pub fn state(&self, stream: &[u8]) -> State {
        let row = self.streams.get(stream);
        let described_row = described(stream).and_then(|described| self.streams.get(described));
        if row.into_iter().chain(described_row).any(|row| row.is_tombstoned) {
            return State::Tombstoned;
        }
        match row {
            None => State::Missing,
            Some(row) if self.rules(stream).is_some_and(Rules::is_deleted) => State::Deleted(row.revision),
            Some(row) => State::Present(row.revision),
        }
    }

    /// True if the name of a stream starts with `prefix`. Deleted streams count too.
    pub fn has_stream_with_prefix(&self, prefix: &[u8]) -> bool {
        let mut names = self.streams.range((std::ops::Bound::Included(prefix), std::ops::Bound::Unbounded));
        names.next().is_some_and(|(name, _)| name.starts_with(prefix))
    }

    /// Returns the revision of a stream's last event, even if the stream was deleted.
    pub fn revision(&self, stream: &[u8]) -> Option<u64> {
        self.streams.get(stream).map(|row| row.revision)
    }

    /// Returns the state of a stream if it matches `expected`, and otherwise the error for the client.
    pub(crate) fn expect(&self, stream: &Bytes, expected: Expected) -> Result<State, StoreError> {
        let state = self.state(stream);
        match state {
            _ if expected.holds(state) => Ok(state),
            State::Tombstoned => Err(StoreError::Deleted(stream.clone())),
            State::Deleted(_) if expected == Expected::Exists => Err(StoreError::Deleted(stream.clone())),
            _ => Err(self.unexpected(stream)),
        }
    }

    pub(crate) fn unexpected(&self, stream: &Bytes) -> StoreError {
        let row = self.streams.get(stream);
        StoreError::Unexpected {
            stream: stream.clone(),
            last: row.map(|row| row.revision),
            since: row.map_or(0, |row| row.since),
        }
    }

    pub(crate) fn rules(&self, stream: &[u8]) -> Option<&Rules> {
        self.rules.get(stream)
    }

    /// The first revision that is neither hidden nor erased, in a stream that ends at `last`. Age is not
    /// considered.
    pub(crate) fn first_visible(&self, stream: &[u8], last: u64) -> u64 {
        let first = self.rules(stream).map_or(0, |rules| rules.first(last));
        first.max(self.erased_before(stream))
    }

    /// The revision after the last erased event of a stream, or 0 if no event was erased.
    pub(crate) fn erased_before(&self, stream: &[u8]) -> u64 {
        self.erased.get(stream).copied().unwrap_or(0)
    }

    /// True if this stored event is a stub, because a [`Scavenge`](crate::Scavenge) has erased its content.
    pub fn is_erased(&self, event: &Event) -> bool {
        // Check the data as well as the revision. A scavenge keeps soft-delete events even within the erased
        // range, and their data is never empty.
        event.sent.data.is_empty() && event.revision < self.erased_before(&event.stream)
    }

    /// The record at a position, if it is in memory.
    fn kept(&self, position: u64) -> Option<&Kept> {
        let sealed = || self.sealed.iter().find_map(|tail| tail.get(position));
        self.tail.get(position).or_else(sealed)
    }

    /// The event at a position, if it is in memory.
    pub fn event(&self, position: u64) -> Option<Event> {
        self.kept(position).map(Kept::read)
    }

    /// Reads the events at these positions, which must be in ascending or descending order. Reading stops
    /// after `enough` bytes, but at least one event is read.
    ///
    /// If `shares` is true, in-memory events are returned without copying. Each returned event then keeps its
    /// whole memory block alive.
    ///
    /// # Errors
    /// The first event cannot be read.
    pub(crate) fn events(
        &self,
        archive: &Archive<impl Files>,
        at: &[u64],
        enough: usize,
        shares: bool,
    ) -> Result<Vec<Event>, Damaged> {
        let mut events = Vec::with_capacity(at.len());
        let mut size = 0;
        let mut rest = at;
        let mut copies = Copies::default();
        while size < enough
            && let Some(next) = rest.first()
        {
            if let Some(kept) = self.kept(*next) {
                let event = if shares { kept.read() } else { copies.read(kept, rest.len()) };
                size += event.size();
                events.push(event);
                rest = &rest[1..];
                continue;
            }
            match self.stored_events(archive, rest, enough - size) {
                Ok(found) => {
                    rest = &rest[found.len()..];
                    size += found.iter().map(Event::size).sum::<usize>();
                    events.extend(found);
                }
                // Return the events read so far. The caller gets the error when it asks for the rest.
                Err(_) if !events.is_empty() => break,
                Err(why) => return Err(why),
            }
        }
        Ok(events)
    }

    /// Reads the events for a prefix of the positions in `at`. The first position must be in an event file.
    fn stored_events(
        &self,
        archive: &Archive<impl Files>,
        at: &[u64],
        enough: usize,
    ) -> Result<Vec<Event>, Damaged> {
        let first = at.first().copied().unwrap_or_default();
        let place = self.files.partition_point(|stored| stored.last < first);
        let number = place as u64 + 1;
        let stored = self.files.get(place);
        let stored = stored.ok_or_else(|| Damaged::new(number, format!("position {first} is missing")))?;
        archive.events(number, stored, at, enough)
    }

    /// The positions of up to `count` events of a stream in memory, from revision `last` backwards. Empty if
    /// that revision is not in memory.
    pub fn positions(&self, stream: &[u8], last: u64, count: usize) -> Vec<u64> {
        let mut at = self.streams.get(stream).map(|row| row.position);
        while let Some(place) = at
            && let Some(kept) = self.kept(place).filter(|kept| kept.revision() > last)
        {
            let leads_past = self.kept(kept.far).is_none_or(|far| far.revision() < last);
            let next = if leads_past || kept.far == place { kept.previous } else { kept.far };
            at = Some(next).filter(|next| *next > 0);
        }
        if at.and_then(|at| self.kept(at)).is_none_or(|kept| kept.revision() != last) {
            return Vec::new();
        }
        let previous =
            |at: &u64| self.kept(*at).map(|kept| kept.previous).filter(|at| self.kept(*at).is_some());
        std::iter::successors(at, previous).take(count).collect()
    }

    /// Returns the positions of a stream's events, from revision `from` towards `to`, in either direction.
    /// All revisions in that range must exist. The result may stop short of `to`: it has between 1 and
    /// `count` positions.
    pub(crate) fn places(
        &self,
        archive: &Archive<impl Files>,
        stream: &[u8],
        (from, to): (u64, u64),
        count: u64,
    ) -> Result<Vec<u64>, Damaged> {
        let is_back = from > to;
        let top = if is_back { from } else { to.min(from + count - 1) };
        let wanted = if is_back { (from - to + 1).min(count) } else { top - from + 1 };
        let mut found = self.positions(stream, top, usize::try_from(wanted).unwrap_or(usize::MAX));
        if (is_back && !found.is_empty()) || found.len() as u64 == wanted {
            if !is_back {
                found.reverse();
            }
            return Ok(found);
        }
        let (revision, positions) = self.run(archive, stream, from)?;
        let place = |revision: u64| usize::try_from(revision).unwrap_or(usize::MAX);
        let at = place(from - revision);
        let max = place(count);
        Ok(if is_back {
            let lowest = place(to.saturating_sub(revision));
            positions[lowest..=at].iter().rev().take(max).copied().collect()
        } else {
            positions[at..].iter().take(max.min(place(to - from) + 1)).copied().collect()
        })
    }

    /// Finds the event file that contains `revision` of `stream`. Returns the stream's first revision in that
    /// file, and the positions of its events in that file.
    fn run(&self, archive: &Archive<impl Files>, stream: &[u8], revision: u64) -> Result<Run, Damaged> {
        let has = |run: &Run| revision >= run.0 && revision - run.0 < run.1.len() as u64;
        let (first, last) = self.streams.get(stream).map_or((1, 0), |row| row.files);
        let last = last.min(self.files.len() as u64);
        // Defer read errors, because an unreadable file only matters if no other file has the revision.
        let mut read_error = None;
        let mut look = |number: u64| {
            let place = usize::try_from(number.saturating_sub(1)).unwrap_or(usize::MAX);
            let found = archive.stream(number, self.files.get(place)?, stream);
            found.unwrap_or_else(|why| {
                read_error.get_or_insert(why);
                None
            })
        };
        // Try the first and last file before the binary search, because most reads start at one end of the
        // stream.
        if let Some(run) = [first, last].into_iter().find_map(|number| look(number).filter(has)) {
            return Ok(run);
        }
        let (mut low, mut high) = (first + 1, last.saturating_sub(1));
        while low <= high {
            let middle = low.midpoint(high);
            // The middle file may have no events of this stream, so scan forward to a file that does.
            let found = (middle..=high).find_map(|number| look(number).map(|run| (number, run)));
            match found {
                Some((_, run)) if has(&run) => return Ok(run),
                Some((number, run)) if revision >= run.0 => low = number + 1,
                _ => high = middle - 1,
            }
        }
        let missing =
            || Damaged::new(first, format!("revision {revision} of {} is in none", stream.escape_ascii()));
        Err(read_error.unwrap_or_else(missing))
    }

    /// Checks whether a rejected append was already applied, which is the case if its events directly follow
    /// the expected revision. If so, returns the revision and position of its last event. `since` is the
    /// first revision after the stream's last deletion, as reported in the rejection.
    ///
    /// # Errors
    /// The part of the stream where the events would be cannot be read.
    pub fn done_before(
        &self,
        archive: &Archive<impl Files>,
        write: &Write,
        since: u64,
    ) -> Result<Option<(u64, u64)>, Damaged> {
        let first = match write.expected {
            Expected::Exactly(revision) => revision.saturating_add(1),
            Expected::NoStream => since,
            Expected::Any | Expected::Exists => return Ok(None),
        };
        let mut next = first;
        let mut last = 0;
        let end = first.saturating_add(write.events.len() as u64);
        let known = self.streams.get(&write.stream).map_or(0, |row| row.revision + 1);
        if write.events.is_empty() || end > known {
            return Ok(None);
        }
        let mut ids = write.events.iter().map(|event| event.id);
        while next < end {
            let positions = self.places(archive, &write.stream, (next, end - 1), 256)?;
            for event in self.events(archive, &positions, usize::MAX, true)? {
                if ids.next() != Some(event.sent.id) {
                    return Ok(None);
                }
                next = event.revision + 1;
                last = event.position;
            }
        }
        Ok(Some((end - 1, last)))
    }

    /// Reads a page of events after a position, in order. The events keep larger shared buffers alive, so
    /// callers must not hold them for long.
    ///
    /// # Errors
    /// The first event cannot be read.
    pub fn events_after(&self, archive: &Archive<impl Files>, position: u64) -> Result<Vec<Event>, Damaged> {
        self.events_within(archive, position + 1..=self.position())
    }

    /// Reads one page of events from the start of the range `positions`. See
    /// [`events_after`](View::events_after).
    pub(crate) fn events_within(
        &self,
        archive: &Archive<impl Files>,
        positions: RangeInclusive<u64>,
    ) -> Result<Vec<Event>, Damaged> {
        let wanted: Vec<u64> = self.used_positions(positions).take(PAGE_EVENTS).collect();
        self.events(archive, &wanted, PAGE_BYTES, true)
    }

    /// Reads up to 256 events of a stream in order, starting at `revision`. Hidden events are included.
    ///
    /// # Errors
    /// The first event cannot be read.
    pub fn events_from(
        &self,
        archive: &Archive<impl Files>,
        stream: &[u8],
        revision: u64,
    ) -> Result<Vec<Event>, Damaged> {
        let last = self.streams.get(stream).map(|row| row.revision);
        let Some(last) = last.filter(|last| *last >= revision) else { return Ok(Vec::new()) };
        let positions = self.places(archive, stream, (revision, last), 256)?;
        self.events(archive, &positions, usize::MAX, true)
    }

    /// The event at a position, from memory or from its file.
    ///
    /// # Errors
    /// The event cannot be read.
    pub fn stored_event(
        &self,
        archive: &Archive<impl Files>,
        position: u64,
    ) -> Result<Option<Event>, Damaged> {
        if position == 0 || position > self.position() || self.position_at_or_before(position) != position {
            return Ok(None);
        }
        Ok(self.events(archive, &[position], 1, true)?.pop())
    }

    /// Returns the position of the last event at or before `time`, or 0 if there is none. Event timestamps
    /// never decrease.
    ///
    /// # Errors
    /// An event cannot be read.
    pub fn position_at(&self, archive: &Archive<impl Files>, time: Wall) -> Result<u64, Damaged> {
        let (mut upto, mut after) = (0, self.position() + 1);
        while upto + 1 < after {
            let middle = upto.midpoint(after);
            let event = self.stored_event(archive, self.position_at_or_after(middle))?;
            if event.is_some_and(|event| event.stamp <= time) { upto = middle } else { after = middle }
        }
        Ok(self.position_at_or_before(upto))
    }

    /// Appends events, and updates their stream's state. A metadata event also updates the rules of the
    /// stream that it describes.
    ///
    /// The events must belong to one stream and one append, so that the stream is looked up only once.
    /// Metadata events must be added one at a time.
    pub(crate) fn add(&mut self, events: &[Event]) {
        let Some(event) = events.last() else { return };
        let position = event.position;
        let number = self.tail.number;
        let mut row = Stream {
            revision: event.revision,
            position,
            since: 0,
            is_tombstoned: event.sent.kind == TOMBSTONE,
            files: (number, number),
        };
        let mut previous = 0;
        if let Some(before) = self.streams.get_mut(&event.stream) {
            previous = before.position;
            row.since = before.since;
            row.files.0 = before.files.0;
            *before = row;
        } else {
            // Copy the name, because a slice would keep the whole log entry in memory.
            self.streams.insert(Bytes::copy_from_slice(&event.stream), row);
        }
        for event in events {
            self.keep(event, previous);
            previous = event.position;
        }
        if let Some(stream) = described(&event.stream) {
            let rules = Rules::from_metadata(&event.sent.data);
            // If the old metadata marked the stream as deleted, events appended since then count as deleted
            // too. Move `since` past them, so that replacing the metadata can't expose them.
            let was_deleted =
                delete_guard::is_enabled(self) && self.rules(stream).is_some_and(Rules::is_deleted);
            if (rules.is_deleted() || was_deleted)
                && let Some((_, row)) = self.streams.find_mut(stream)
            {
                row.since = row.revision + 1;
            }
            self.rules.insert(Bytes::copy_from_slice(stream), rules);
        }
    }

    /// Adds an event to the tail. `previous` is the position of the event before it in its stream.
    pub(crate) fn push(&mut self, event: &Event, previous: u64) {
        let far = self.far(previous).unwrap_or(event.position);
        let record = self.tail.record(event);
        self.tail.push(Kept { record, previous, far });
    }

    /// Like [`push`](View::push), but seals the tail if it is full after the last event of an append.
    pub(crate) fn keep(&mut self, event: &Event, previous: u64) {
        let before = self.bugs.has(Bug::SealDropsLast).then(|| self.tail.clone());
        self.push(event, previous);
        if event.is_last && self.tail.is_full(self.limits) {
            if let Some(before) = before {
                self.tail = before;
                // The bug has dropped the event, and its position will be reused. Point the stream back at
                // its previous event.
                self.streams.find_mut(&event.stream).into_iter().for_each(|(_, row)| row.position = previous);
            }
            self.seal();
        }
    }

    /// Queues the current tail to be written as an event file, and starts a new, empty tail.
    pub(crate) fn seal(&mut self) {
        let next = Tail::new(self.tail.number + 1, self.tail.last() + 1);
        self.sealed.push(Arc::new(std::mem::replace(&mut self.tail, next)));
    }

    /// Computes the skip link of the event that follows `previous` in its stream. If the two successive skip
    /// links from `previous` span the same distance, the new link jumps over both. Otherwise it points to
    /// `previous`.
    fn far(&self, previous: u64) -> Option<u64> {
        let first = self.kept(previous)?;
        let second = self.kept(first.far)?;
        let third = self.kept(second.far)?;
        let is_equal = first.revision() - second.revision() == second.revision() - third.revision();
        Some(if is_equal { second.far } else { previous })
    }

    /// Returns an encoder for the next event file to write: the oldest sealed batch of in-memory events.
    /// Returns `None` if no batch is waiting.
    pub(crate) fn unstored(&self) -> Option<Writing> {
        let tail = self.sealed.first()?;
        let before = self.files.len().checked_sub(1).and_then(|last| self.files.get(last));
        Some(Writing::new(Arc::clone(tail), before.map_or([0; 32], |before| before.attachment.hash)))
    }

    /// Replaces the oldest sealed tail with the event file that now stores it.
    pub(crate) fn stored(&mut self, attachment: Attachment) {
        if !self.sealed.is_empty() {
            let tail = self.sealed.remove(0);
            self.files.push(Stored { attachment, last: tail.last() });
        }
    }
}
