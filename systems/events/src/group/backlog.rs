//! Measures how much work a group has left: its lag and its oldest parked event.
//!
//! The *lag* is the number of events that consumers still have to finish. It is the sum of the events in the
//! dispatcher's window and the events that the dispatcher has not read yet. Without a dispatcher, counting
//! starts at the checkpoint.
//!
//! For a stream or an index, the number of unread events is a subtraction. On `$all`, a filter decides which
//! events count, so they have to be scanned. The meter remembers what it has scanned. Unless the group moves
//! backward, it reads each event at most twice: once to add it to the count, and once to subtract it after
//! the group has passed it.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use raft::Wall;

use super::change::ParkingNote;
use super::settings::FilterText;
use super::statistics::{Frontier, Statistics};
use super::{Group, is_of_a_group, visible_revisions};
use crate::cursor::Source;
use crate::event::Event;
use crate::file::{Archive, Damaged, Files};
use crate::filter::{BadFilter, Filter};
use crate::links::{Resolver, Selection};
use crate::view::View;

/// The approximate number of positions per span. A `Scan` keeps one count per span, so it can drop a whole
/// span without reading it again.
const SPAN: u64 = 4096;

/// The work that a group has left.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backlog {
    /// The number of events that consumers still have to finish, including events in flight and replayed
    /// events.
    pub lag: u64,
    /// False if the scan of `$all` was cut short. `lag` and `last` are then upper bounds.
    pub is_exact: bool,
    /// The number of parked events that are being replayed and are not finished.
    pub replaying: u64,
    /// The position or revision of the group's last event, or the checkpoint if that is later.
    pub last: Option<u64>,
    /// The time at which the oldest parked event was parked, and the reason.
    pub oldest_parked: Option<(Wall, String)>,
}

/// Measures the backlog of one version of a group. Reuse it, so that events are not scanned again.
#[derive(Debug)]
pub struct BacklogMeter {
    version: u64,
    counter: Counter,
}

/// The way to count the unread events of a source.
#[derive(Debug)]
enum Counter {
    /// An ordinary stream. The count is the difference between two revisions.
    Stream(Bytes),
    /// A computed stream, such as `$ce-order`. The count is the difference between two link revisions.
    Links(Selection),
    /// Count entries of the index that the group uses as its filter on `$all`.
    Index(Selection),
    Scan(Scan),
}

/// The events of a group that its dispatcher has not read.
struct Unread {
    count: u64,
    /// The position or revision of the last unread event. Meaningless if `count` is 0.
    last: u64,
    is_exact: bool,
}

impl Unread {
    fn from_revisions(revisions: Range<u64>) -> Unread {
        let count = revisions.end.saturating_sub(revisions.start);
        Unread { count, last: revisions.end.saturating_sub(1), is_exact: true }
    }
}

impl BacklogMeter {
    /// Creates a meter for a group.
    ///
    /// # Errors
    /// This build cannot compile the group's filter.
    pub fn new(group: &Group) -> Result<BacklogMeter, BadFilter> {
        let filter = group.definition.filter.as_ref().map(FilterText::compile).transpose()?;
        let source = group.definition.id.source();
        let links = Resolver::new(&source, group.is_computed, false).computed;
        let index = filter.as_ref().and_then(Filter::selection).cloned();
        let counter = match (source, links, index) {
            (_, Some((_, selection)), _) => Counter::Links(selection),
            (Source::Stream(name), None, _) => Counter::Stream(name),
            (Source::All, None, Some(selection)) => Counter::Index(selection),
            (Source::All, None, None) => Counter::Scan(Scan { filter, ..Scan::default() }),
        };
        Ok(BacklogMeter { version: group.version, counter })
    }

    /// The version of the group that the meter was created for.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// True if measuring needs the index of categories and event types. See
    /// [`Cursor::uses_index`](crate::Cursor::uses_index).
    pub fn uses_index(&self) -> bool {
        matches!(self.counter, Counter::Links(_) | Counter::Index(_))
    }

    /// Measures the backlog. `statistics` come from the group's dispatcher, if it has one. A scan stops when
    /// `keep_going` returns false, and the next call continues it.
    ///
    /// # Errors
    /// Events cannot be read.
    pub fn measure(
        &mut self,
        (view, archive): (&View, &Archive<impl Files>),
        group: &Group,
        statistics: Option<&Statistics>,
        keep_going: impl FnMut() -> bool,
    ) -> Result<Backlog, Damaged> {
        let at_checkpoint = Frontier { next: group.next, ..Frontier::default() };
        let frontier = statistics.map_or(at_checkpoint, |statistics| statistics.frontier);
        let unread = self.counter.unread(view, archive, frontier.next, keep_going)?;

        let links = visible_revisions(view, &group.definition.id.parked_stream());
        let first_unread_link = links.start.max(frontier.next_replayed);
        let unread_links = group.replay_until.min(links.end).saturating_sub(first_unread_link);
        let replaying = frontier.open_replayed + unread_links;

        let last_unread = (unread.count > 0).then_some(unread.last);
        Ok(Backlog {
            lag: frontier.open + unread.count + replaying,
            is_exact: unread.is_exact,
            replaying,
            last: last_unread.max(frontier.last_read).max(group.checkpoint()),
            oldest_parked: oldest_parked(view, archive, group)?,
        })
    }
}

impl Counter {
    /// Counts the events from the position or revision `next` on.
    fn unread(
        &mut self,
        view: &View,
        archive: &Archive<impl Files>,
        next: u64,
        keep_going: impl FnMut() -> bool,
    ) -> Result<Unread, Damaged> {
        match self {
            Counter::Stream(name) => {
                let visible = visible_revisions(view, name);
                Ok(Unread::from_revisions(visible.start.max(next)..visible.end))
            }
            Counter::Links(selection) => {
                Ok(Unread::from_revisions(next..archive.count(view, selection, view.position())?))
            }
            Counter::Index(selection) => {
                let last_passed = next.saturating_sub(1).min(view.position());
                let passed = archive.count(view, selection, last_passed)?;
                let total = archive.count(view, selection, view.position())?;
                let mut unread = Unread::from_revisions(passed..total);
                if unread.count > 0 {
                    // Convert `unread.last` from an ordinal in the index to a position in `$all`.
                    let positions = archive.selected(view, selection, (unread.last, unread.last), 1)?;
                    unread.last = positions.first().copied().unwrap_or(view.position());
                }
                // Subtract deletion events. The index includes them for `$ce-` streams, but a group on `$all`
                // doesn't receive them.
                if let Some(deletions) = selection.category_deletions() {
                    let passed = archive.count(view, &deletions, last_passed)?;
                    unread.count -= archive.count(view, &deletions, view.position())? - passed;
                }
                Ok(unread)
            }
            Counter::Scan(scan) => {
                // Positions start at 1.
                scan.start_at(view, archive, next.max(1))?;
                scan.extend(view, archive, keep_going)?;
                Ok(scan.unread(view))
            }
        }
    }
}

/// An incrementally updated count of the events in a range of `$all` that match a group's filter.
#[derive(Debug, Default)]
struct Scan {
    filter: Option<Filter>,
    /// The first position of each span, and the number of matching events in it. The spans are adjacent.
    spans: VecDeque<(u64, u64)>,
    /// The position after the last span.
    end: u64,
    last_match: u64,
}

impl Scan {
    /// Drops the events before a position from the count.
    fn start_at(&mut self, view: &View, archive: &Archive<impl Files>, start: u64) -> Result<(), Damaged> {
        // Start over if `start` is outside the scanned range. For example, a new dispatcher goes back to the
        // checkpoint.
        let is_covered = self.spans.front().is_some_and(|(first, _)| (*first..self.end).contains(&start));
        if !is_covered || self.end > view.position() + 1 {
            self.spans.clear();
            self.end = start;
            return Ok(());
        }
        while self.spans.get(1).is_some_and(|(first, _)| *first <= start) {
            self.spans.pop_front();
        }
        let (mut first, mut matches) = self.spans[0];
        while first < start && matches > 0 {
            let passed = view.events_within(archive, first..=start - 1)?;
            matches -= passed.iter().filter(|event| self.matches(view, event)).count() as u64;
            first = passed.last().map_or(start, |last| last.position + 1);
        }
        self.spans[0] = (start, matches);
        Ok(())
    }

    /// Extends the count over new events, until `keep_going` returns false. If there are new events, scans at
    /// least one page, so that repeated calls make progress.
    fn extend(
        &mut self,
        view: &View,
        archive: &Archive<impl Files>,
        mut keep_going: impl FnMut() -> bool,
    ) -> Result<(), Damaged> {
        while self.end <= view.position() {
            let events = view.events_within(archive, self.end..=view.position())?;
            let mut matches = 0;
            for event in &events {
                if self.matches(view, event) {
                    matches += 1;
                    self.last_match = event.position;
                }
            }
            match self.spans.back_mut() {
                Some((first, count)) if self.end - *first < SPAN => *count += matches,
                _ => self.spans.push_back((self.end, matches)),
            }
            // Positions can have gaps, so continue after the last event.
            self.end = events.last().map_or(view.position(), |last| last.position) + 1;
            if !keep_going() {
                break;
            }
        }
        Ok(())
    }

    fn matches(&self, view: &View, event: &Event) -> bool {
        !is_of_a_group(event)
            && !view.is_erased(event)
            && self.filter.as_ref().is_none_or(|filter| filter.wants(event))
    }

    /// The result of the scan. Events that were not scanned yet count as matches.
    fn unread(&self, view: &View) -> Unread {
        let matches: u64 = self.spans.iter().map(|(_, matches)| matches).sum();
        let unscanned = view.event_count() - view.count_events_up_to(self.end - 1);
        let last = if unscanned > 0 { view.position() } else { self.last_match };
        Unread { count: matches + unscanned, last, is_exact: unscanned == 0 }
    }
}

fn oldest_parked(
    view: &View,
    archive: &Archive<impl Files>,
    group: &Group,
) -> Result<Option<(Wall, String)>, Damaged> {
    let Some(first) = group.parked(view).next() else { return Ok(None) };
    let position = view.places(archive, &group.definition.id.parked_stream(), (first, first), 1)?;
    let Some(link) = view.events(archive, &position, 1, true)?.pop() else { return Ok(None) };
    // Use an empty reason if the metadata doesn't parse, because clients can append arbitrary events to the
    // parked stream.
    let note = serde_json::from_slice::<ParkingNote>(&link.sent.metadata);
    Ok(Some((link.stamp, note.map_or_default(|note| note.reason))))
}
