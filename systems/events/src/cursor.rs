//! Cursors, which read events one page at a time. Each page is read from a new view, so a slow reader keeps
//! no old state in memory.
//!
//! A read ignores the events that are appended after it opens, so those don't count toward `$maxCount`
//! either. Otherwise a read of a stream with `$maxCount: 1` could return nothing: the old event would be
//! hidden, and the new one too recent.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::{Bugs, Wall};

use crate::access::Caller;
use crate::bug::Bug;
use crate::event::Event;
use crate::expected::State;
use crate::file::{Archive, Damaged, Files};
use crate::filter::Filter;
use crate::links::{Item, Resolver, last_place};
use crate::metadata::{Rules, described};
use crate::tail::Copies;
use crate::view::View;

/// The soft limit on the size of a page, in bytes. The last event may exceed it.
pub(crate) const PAGE: usize = 64 << 10;
/// The approximate number of events to scan for one page. This bounds the work when a filter matches few
/// events.
const MAX_SCANNED: u64 = 4096;
/// The batch sizes for looking up positions and for reading events.
const LOOKUP_BATCH: u64 = 4096;
const READ_BATCH: usize = 256;

/// The events to read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    /// All events, in the order of their positions.
    All,
    /// The events of one stream.
    Stream(Bytes),
}

/// Where reading begins: at a position in all events, or at a revision in a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Begin {
    /// At the first event. There is nothing to read backwards from here.
    Start,
    /// At the end. A backward read starts with the last event, and a forward read starts after it.
    End,
    /// At this position or revision; a cursor that [follows](Cursor::follow) begins after it.
    At(u64),
}

/// Why there is nothing to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Absent {
    /// The stream does not exist, or was deleted.
    #[error("the stream does not exist")]
    Missing,
    /// The stream was deleted permanently.
    #[error("the stream is deleted")]
    Tombstoned,
}

/// The state of a read or a subscription: its source, its direction, and the next event to read.
#[derive(Clone, Debug)]
pub struct Cursor {
    source: Source,
    filter: Option<Filter>,
    is_back: bool,
    /// The position or revision of the next event to examine.
    next: u64,
    /// The last position or revision to read; none if the cursor follows new events.
    end: Option<u64>,
    /// The last position or revision of the source when a read opened it; none if the cursor follows new
    /// events.
    last_at_open: Option<u64>,
    /// How many more events may be returned.
    left: u64,
    /// The positions of upcoming events that have been looked up but not read yet.
    ahead: VecDeque<u64>,
    resolver: Resolver,
    caller: Caller,
    bugs: Bugs,
}

/// A client's read request.
#[derive(Clone, Debug)]
pub struct Request {
    /// All events, a stream, or a stream of computed [links](crate::links).
    pub source: Source,
    /// Where reading begins.
    pub begin: Begin,
    /// True to read backwards.
    pub is_back: bool,
    /// How many events to read. None to [follow](Cursor::follow) new events.
    pub max: Option<u64>,
    /// A filter for reads of all events.
    pub filter: Option<Filter>,
    /// Whether the targets of links are read, too.
    pub resolves_links: bool,
    /// The reader's identity. In `$all` and in link streams, the cursor hides events from streams that this
    /// caller may not read. It doesn't check access to `source` itself: use [`View::authorize_read`] for
    /// that.
    pub caller: Caller,
}

impl Request {
    /// Creates a request to subscribe to `source`, with no filter and with full permissions.
    pub fn new(source: Source, begin: Begin) -> Request {
        Request {
            source,
            begin,
            is_back: false,
            max: None,
            filter: None,
            resolves_links: false,
            caller: Caller::System,
        }
    }
}

/// A page of events.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page {
    /// The events, in the order in which they are read.
    pub events: Vec<Event>,
    /// Whether there are no more events. A cursor that follows new events can find more later.
    pub is_last: bool,
}

/// Returns the first and the last visible revision of a stream. A read sees the stream as if it ended at
/// `last_at_open`. A subscription has no such limit, and also sees a permanently deleted stream, up to its
/// tombstone.
fn visible_range(view: &View, stream: &[u8], last_at_open: Option<u64>) -> Option<(u64, u64)> {
    let (last, is_over) = match view.state(stream) {
        State::Tombstoned if last_at_open.is_none() => (view.streams.get(stream)?.revision, true),
        state => (state.last()?, false),
    };
    let last = last_at_open.map_or(last, |at_open| at_open.min(last));
    let first = view.first_visible(stream, last);
    // A subscription must see the tombstone, even if an earlier soft delete hides all other events.
    let first = if is_over { first.min(last) } else { first };
    // Only the last event of a metadata stream is visible.
    Some((if described(stream).is_some() { first.max(last) } else { first }, last))
}

impl Cursor {
    /// Opens a cursor to [read](Cursor::read) or [follow](Cursor::follow) a source. Unlike those
    /// constructors, this supports links.
    ///
    /// # Errors
    /// Fails if the source is a computed stream such as `$ce-order`, and an event file that is
    /// needed to index it can't be read.
    pub fn open(
        view: &View,
        archive: &Archive<impl Files>,
        request: Request,
    ) -> Result<Result<Cursor, Absent>, Damaged> {
        let Request { source, begin, is_back, max, filter, resolves_links, caller } = request;
        let resolver = Resolver::for_source(view, &source, resolves_links);
        let cursor = match (max, &resolver.computed) {
            (Some(max), None) => Cursor::read(view, source, begin, is_back, max, filter),
            (Some(max), Some(_)) => {
                let last = last_place(view, archive, &source)?.ok_or(Absent::Missing);
                last.map(|last| Cursor::within((0, last), view, source, (begin, is_back), max, None))
            }
            (None, Some(_)) if begin == Begin::End => {
                let begin = last_place(view, archive, &source)?.map_or(Begin::Start, Begin::At);
                Ok(Cursor::follow(view, source, begin, None))
            }
            (None, _) => Ok(Cursor::follow(view, source, begin, filter)),
        };
        Ok(cursor.map(|cursor| Cursor { resolver, caller, ..cursor }))
    }

    pub(crate) fn with(self, resolver: Resolver) -> Cursor {
        Cursor { resolver, ..self }
    }

    /// Creates a cursor that reads up to `max` of the events that exist now.
    ///
    /// # Errors
    /// The stream does not exist, or was deleted.
    pub fn read(
        view: &View,
        source: Source,
        begin: Begin,
        is_back: bool,
        max: u64,
        filter: Option<Filter>,
    ) -> Result<Cursor, Absent> {
        let bounds = match &source {
            Source::All => (1, view.position()),
            Source::Stream(name) => match view.state(name) {
                State::Missing | State::Deleted(_) => return Err(Absent::Missing),
                State::Tombstoned => return Err(Absent::Tombstoned),
                State::Present(last) => visible_range(view, name, Some(last)).ok_or(Absent::Missing)?,
            },
        };
        Ok(Cursor::within(bounds, view, source, (begin, is_back), max, filter))
    }

    /// Creates a cursor for a source whose positions or revisions range from `first` to `last`.
    fn within(
        (first, last): (u64, u64),
        view: &View,
        source: Source,
        (begin, is_back): (Begin, bool),
        max: u64,
        filter: Option<Filter>,
    ) -> Cursor {
        let mut left = max;
        let (next, end) = match (begin, is_back) {
            (Begin::Start, false) => (first, last),
            (Begin::At(at), false) => (at.max(first), last),
            (Begin::End, true) => (last, first),
            (Begin::At(at), true) => (at.min(last), first),
            (Begin::Start, true) | (Begin::End, false) => {
                left = 0;
                (first, last)
            }
        };
        let (ahead, resolver) = Default::default();
        Cursor {
            source,
            filter,
            is_back,
            next,
            end: Some(end),
            last_at_open: Some(last),
            left,
            ahead,
            resolver,
            caller: Caller::System,
            bugs: view.bugs,
        }
    }

    /// Creates a cursor for a subscription. It reads the events after `begin`, and then new events as they
    /// are appended.
    pub fn follow(view: &View, source: Source, begin: Begin, filter: Option<Filter>) -> Cursor {
        let last = match &source {
            Source::All => view.position(),
            Source::Stream(name) => view.state(name).last().map_or(0, |last| last + 1),
        };
        let behind = if view.bugs.has(Bug::ResumeSkipsOne) { 2 } else { 1 };
        let next = match (begin, &source) {
            (Begin::Start, _) => 0,
            (Begin::At(at), _) => at.saturating_add(behind),
            (Begin::End, Source::All) => last + 1,
            (Begin::End, Source::Stream(_)) => last,
        };
        let left = u64::MAX;
        let ahead = VecDeque::new();
        let resolver = Resolver::default();
        Cursor {
            source,
            filter,
            is_back: false,
            next,
            end: None,
            last_at_open: None,
            left,
            ahead,
            resolver,
            caller: Caller::System,
            bugs: view.bugs,
        }
    }

    /// Returns the source that the cursor reads.
    pub fn source(&self) -> &Source {
        &self.source
    }

    /// Returns the source and filter that select the new events for which this cursor should wake up.
    pub fn wakes_for(&self) -> (Source, Option<Filter>) {
        match &self.resolver.computed {
            Some((_, selection)) => (Source::All, Some(Filter::indexed(selection.clone()))),
            None => (self.source.clone(), self.filter.clone()),
        }
    }

    /// Whether the cursor reads a stream of computed links.
    pub fn is_computed(&self) -> bool {
        self.resolver.computed.is_some()
    }

    /// True if the cursor uses the index of categories and types. Each [`Archive`] caches that index, so such
    /// cursors should share one archive.
    pub fn uses_index(&self) -> bool {
        self.is_computed() || self.filter.as_ref().and_then(Filter::selection).is_some()
    }

    /// Whether the cursor follows new events, without an end.
    pub fn follows(&self) -> bool {
        self.end.is_none()
    }

    /// The position or revision of the next event to examine.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Returns the position or revision up to which all matching events have been read. Returns `None` if the
    /// cursor is still at 0.
    pub fn done(&self) -> Option<u64> {
        if self.bugs.has(Bug::CheckpointAhead) { Some(self.next) } else { self.next.checked_sub(1) }
    }

    /// Reads the next page. Whether an event is too old to be visible depends on `now`.
    ///
    /// # Errors
    /// The next event cannot be read.
    pub fn page(&mut self, view: &View, archive: &Archive<impl Files>, now: Wall) -> Result<Page, Damaged> {
        let (items, is_last) = self.items(view, archive, now)?;
        Ok(Page { events: items.into_iter().map(|item| item.event).collect(), is_last })
    }

    /// Reads the next page like [`page`](Cursor::page), but includes the targets of resolved links. The
    /// returned flag is true for the last page.
    ///
    /// # Errors
    /// The next event cannot be read.
    pub fn items(
        &mut self,
        view: &View,
        archive: &Archive<impl Files>,
        now: Wall,
    ) -> Result<(Vec<Item>, bool), Damaged> {
        let mut items = Vec::new();
        match self.fill(&mut items, view, archive, now) {
            Ok(is_last) => Ok((items, is_last)),
            // The events before the error are returned first. The next call returns the error.
            Err(_) if !items.is_empty() => Ok((items, false)),
            Err(why) if !why.is_passing && self.bugs.has(Bug::EndAtDamage) => Ok((items, true)),
            Err(why) => Err(why),
        }
    }

    /// Reads a page, and returns whether it is the last one.
    fn fill(
        &mut self,
        items: &mut Vec<Item>,
        view: &View,
        archive: &Archive<impl Files>,
        now: Wall,
    ) -> Result<bool, Damaged> {
        self.forget_hidden(view);
        let (mut size, mut looked) = (0, 0);
        while size < PAGE && looked < MAX_SCANNED {
            if self.left == 0 {
                self.ahead.clear();
            }
            if self.ahead.is_empty() {
                self.ahead = self.find(view, archive)?.into();
            }
            if self.ahead.is_empty() {
                // The index has no more matches, so skip the remaining events without reading them.
                if self.source == Source::All && self.follows() && self.uses_index() {
                    self.next = self.next.max(view.position() + 1);
                }
                return Ok(true);
            }
            let next: Vec<u64> = self.ahead.iter().take(READ_BATCH).copied().collect();
            // With a filter, read events without copying them, and copy only the matches below.
            let has_filter = self.filter.is_some();
            for event in view.events(archive, &next, PAGE - size, has_filter)? {
                let place = self.place_of(&event);
                if self.wants(view, &event, now) {
                    // Count the event's full size toward the page limit, even if only a small link to it is
                    // returned.
                    let read = event.size();
                    let event = if has_filter { Copies::copy(&event) } else { event };
                    let mut item = self.resolver.item(view, archive, (place, event), now)?;
                    view.hide_forbidden_target(&self.caller, &mut item);
                    size += item.size().max(read);
                    items.push(item);
                    self.left = self.left.saturating_sub(1);
                }
                looked += 1;
                self.pass(place);
                if size >= PAGE || self.left == 0 {
                    break;
                }
            }
        }
        Ok(false)
    }

    /// Returns the position (in `$all`) or revision (in a stream) of `event`, which must be the cursor's next
    /// event.
    fn place_of(&self, event: &Event) -> u64 {
        match self.source {
            Source::All => event.position,
            Source::Stream(_) if self.is_computed() => self.next,
            Source::Stream(_) => event.revision,
        }
    }

    /// Advances the cursor past its next event, whose position or revision is `place`.
    fn pass(&mut self, place: u64) {
        self.ahead.pop_front();
        match place.checked_sub(1) {
            _ if !self.is_back => self.next = place + 1,
            Some(next) => self.next = next,
            // A backward read has reached revision 0, so it is finished.
            None => self.left = 0,
        }
    }

    /// Drops positions that were looked up for an earlier page, and whose events have been hidden since.
    fn forget_hidden(&mut self, view: &View) {
        let (Source::Stream(name), None) = (&self.source, &self.resolver.computed) else { return };
        let left = match visible_range(view, name, self.last_at_open) {
            Some((first, _)) if self.next >= first && self.is_back => self.next - first + 1,
            Some((first, _)) if self.next >= first => u64::MAX,
            _ => 0,
        };
        self.ahead.truncate(usize::try_from(left).unwrap_or(usize::MAX));
    }

    fn wants(&self, view: &View, event: &Event, now: Wall) -> bool {
        match &self.source {
            // Only `Bug::RefusedTakesPosition` creates events without a stream.
            Source::All if event.stream.is_empty() => false,
            Source::All => {
                !view.is_erased(event)
                    && self.filter.as_ref().is_none_or(|filter| filter.wants(event))
                    && view.may_see(&self.caller, event)
            }
            Source::Stream(_) if self.is_computed() => view.may_see_link_to(&self.caller, event),
            Source::Stream(name) => {
                !view.rules(name).is_some_and(|rules: &Rules| rules.is_old(event.stamp, now))
            }
        }
    }

    /// The positions of the next events, in the order of reading. Empty if there are no more.
    fn find(&self, view: &View, archive: &Archive<impl Files>) -> Result<Vec<u64>, Damaged> {
        let bounds = match (&self.source, &self.resolver.computed) {
            (Source::All, _) => Some((1, view.position())),
            (Source::Stream(name), None) => visible_range(view, name, self.last_at_open),
            (Source::Stream(_), Some((_, selection))) => {
                archive.count(view, selection, view.position())?.checked_sub(1).map(|last| (0, last))
            }
        };
        let Some((first, last)) = bounds else { return Ok(Vec::new()) };
        let (first, last) = if self.is_back {
            (self.end.unwrap_or(0).max(first), self.next.min(last))
        } else {
            (self.next.max(first), self.end.unwrap_or(last).min(last))
        };
        if self.left == 0 || first > last {
            return Ok(Vec::new());
        }
        let directed = |first, last| if self.is_back { (last, first) } else { (first, last) };
        if let Some((_, selection)) = &self.resolver.computed {
            return archive.selected(view, selection, directed(first, last), LOOKUP_BATCH.min(self.left));
        }
        // A scavenge leaves stubs of erased events in `$all`, and reads skip them. Look up a full batch even
        // if few events are wanted, so that a long run of stubs is skipped quickly.
        let may_have_stubs = self.source == Source::All && !view.erased.is_empty();
        let wanted = if may_have_stubs { LOOKUP_BATCH } else { LOOKUP_BATCH.min(self.left) };
        if let Some(selection) = self.filter.as_ref().and_then(Filter::selection) {
            let before = archive.count(view, selection, first - 1)?;
            let end = archive.count(view, selection, last)?;
            if before == end {
                return Ok(Vec::new());
            }
            return archive.selected(view, selection, directed(before, end - 1), wanted);
        }
        // With a filter, more events may have to be examined than are returned.
        let max = if self.filter.is_some() { LOOKUP_BATCH } else { wanted };
        let count = usize::try_from(max).unwrap_or(usize::MAX);
        match &self.source {
            Source::All if self.is_back => Ok(view.used_positions(first..=last).rev().take(count).collect()),
            Source::All => Ok(view.used_positions(first..=last).take(count).collect()),
            Source::Stream(name) => view.places(archive, name, directed(first, last), max),
        }
    }
}
