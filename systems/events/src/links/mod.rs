//! Links: events that stand for an event of another stream.
//!
//! A link has the type `$>` and the data `REVISION@STREAM`. Clients can append links, and groups park events
//! as links. The streams `$ce-CATEGORY`, `$et-TYPE` and `$streams` also consist of links, but those are not
//! stored. An index has the positions of their targets, and a reader makes each link from its target.

pub mod deletions;
pub(crate) mod index;
mod segment;
mod selection;

use bytes::Bytes;
use raft::Wall;

use self::deletions::deleted_stream;
pub(crate) use self::selection::Selection;
use crate::append::LONGEST_NAME;
use crate::cursor::Source;
use crate::event::{Event, EventId, NewEvent};
use crate::expected::State;
use crate::file::{Archive, Damaged, Files};
use crate::recent::hash;
use crate::store::TOMBSTONE;
use crate::view::View;

/// The type of links.
const LINK: &[u8] = b"$>";
/// The revision that `KurrentDB` gives every tombstone, and therefore writes in a link to one.
const TOMBSTONE_REVISION: u64 = i64::MAX as u64;

/// An event as a reader gets it. If it is a link, its target may have been looked up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Item {
    pub(crate) event: Event,
    pub(crate) target: Target,
}

/// What a link has led to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    /// The event is no valid link, or the reader does not resolve links.
    Unresolved,
    /// The event that caused a computed link is hidden, deleted or erased, or the reader may not see the
    /// target.
    Gone,
    /// A stored link names an event that is hidden, deleted or erased.
    Removed,
    /// A stored link names an event that hasn't been written yet, or a computed link.
    NotStored,
    Found(Box<Event>),
}

impl Item {
    /// The event of the stream that is read.
    pub fn event(&self) -> &Event {
        &self.event
    }

    /// The event for the client, and the link that led to it. A link whose target is gone has no event.
    pub fn into_parts(self) -> (Option<Event>, Option<Event>) {
        match self.target {
            Target::Unresolved => (Some(self.event), None),
            Target::Gone | Target::Removed | Target::NotStored => (None, Some(self.event)),
            Target::Found(target) => (Some(*target), Some(self.event)),
        }
    }

    /// The target if it was found, and otherwise the event itself.
    pub(crate) fn resolved(&self) -> &Event {
        match &self.target {
            Target::Found(target) => target,
            Target::Unresolved | Target::Gone | Target::Removed | Target::NotStored => &self.event,
        }
    }

    /// The size of its events, in bytes.
    pub(crate) fn size(&self) -> usize {
        match &self.target {
            Target::Found(target) => self.event.size() + target.size(),
            Target::Unresolved | Target::Gone | Target::Removed | Target::NotStored => self.event.size(),
        }
    }
}

/// Makes items of stored events, for the reader of one source.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resolver {
    /// The name and the content of the source, if it is a stream of links that are not stored.
    pub(crate) computed: Option<(Bytes, Selection)>,
    /// Whether the reader wants the targets of links.
    pub(crate) resolves: bool,
    /// True if a link to a deletion always resolves to the event that records it. Groups need this: some
    /// clients silently drop a link without a target, so the group would retry the link and then park it.
    resolves_deletions: bool,
}

impl Resolver {
    /// For a reader of this source.
    pub(crate) fn of(view: &View, source: &Source, resolves: bool) -> Resolver {
        Resolver { resolves_deletions: false, ..Resolver::new(source, is_computed(view, source), resolves) }
    }

    /// Creates the resolver of a group.
    pub(crate) fn new(source: &Source, is_computed: bool, resolves: bool) -> Resolver {
        let computed = match source {
            Source::Stream(name) if is_computed => {
                Selection::of_stream(name).map(|selection| (name.clone(), selection))
            }
            _ => None,
        };
        Resolver { computed, resolves, resolves_deletions: true }
    }

    /// The item for an event that has this position or revision in the source.
    pub(crate) fn item(
        &self,
        view: &View,
        archive: &Archive<impl Files>,
        (place, event): (u64, Event),
        now: Wall,
    ) -> Result<Item, Damaged> {
        let Some((stream, selection)) = &self.computed else {
            let is_resolved = self.resolves && event.sent.kind == LINK;
            let target = if is_resolved { look_up(view, archive, &event, now)? } else { Target::Unresolved };
            return Ok(Item { event, target });
        };
        let link = computed_link(stream, selection, place, &event);
        let is_deletion = deleted_stream(&event.stream, &event.sent).is_some();
        let target = if !self.resolves {
            Target::Unresolved
        } else if is_deletion && self.resolves_deletions {
            Target::Found(Box::new(event))
        } else if is_deletion && !selection.is_category() {
            // A link in `$et-$deleted` names the deleted stream, even if a metadata event recorded the
            // deletion.
            Target::Gone
        } else if selection.is_category() && parse(&event).is_some() {
            look_up(view, archive, &event, now)?
        } else {
            if_visible(view, event, now)
        };
        Ok(Item { event: link, target })
    }
}

/// A link to an event, with this metadata.
pub(crate) fn link(id: EventId, target: &[u8], metadata: Bytes) -> NewEvent {
    let kind = Bytes::from_static(LINK);
    let data = Bytes::copy_from_slice(target);
    NewEvent { id, kind, is_json: false, metadata, data }
}

/// The data of a link to this event.
pub(crate) fn address(target: &Event) -> String {
    format!("{}@{}", target.revision, String::from_utf8_lossy(&target.stream))
}

/// The revision and the stream that a link names. None if the event is no valid link.
pub(crate) fn parse(link: &Event) -> Option<(u64, &str)> {
    if link.sent.kind != LINK {
        return None;
    }
    let (revision, stream) = str::from_utf8(&link.sent.data).ok()?.split_once('@')?;
    Some((revision.parse().ok()?, stream)).filter(|_| stream.len() <= LONGEST_NAME)
}

/// Creates the link with this revision in a computed stream. It is the same on all nodes, and has the
/// position of the event that caused it.
fn computed_link(stream: &Bytes, selection: &Selection, revision: u64, cause: &Event) -> Event {
    let id = u128::from(hash(stream)) << 64 | u128::from(cause.position);
    let (data, fields) = link_content(selection, cause);
    let metadata = format!(r#"{{"$causedBy":"{}"{fields}}}"#, cause.sent.id);
    let sent = link(EventId(id.to_be_bytes()), data.as_bytes(), metadata.into());
    let Event { position, stamp, .. } = *cause;
    Event { position, revision, stamp, stream: stream.clone(), is_last: true, sent }
}

/// Returns the data of a computed link and its additional metadata fields, as `KurrentDB` writes them. `$o`
/// names the stream that belongs to the category.
fn link_content(selection: &Selection, cause: &Event) -> (String, String) {
    let origin =
        |stream: &[u8]| format!(r#","$o":{}"#, serde_json::Value::from(String::from_utf8_lossy(stream)));
    if let Some(deleted) = deleted_stream(&cause.stream, &cause.sent) {
        let revision = if cause.sent.kind == TOMBSTONE { TOMBSTONE_REVISION } else { cause.revision };
        let (target, origin) = if selection.is_category() {
            (&cause.stream[..], origin(deleted))
        } else {
            (deleted, String::new())
        };
        return (
            format!("{revision}@{}", String::from_utf8_lossy(target)),
            format!(r#"{origin},"$deleted":-1"#),
        );
    }
    match parse(cause) {
        // Readers resolve only one link, so a category links directly to the original event.
        Some((revision, stream)) if selection.is_category() => {
            (format!("{revision}@{stream}"), origin(&cause.stream))
        }
        _ => (address(cause), String::new()),
    }
}

/// Reads the target of a stored link.
fn look_up(view: &View, archive: &Archive<impl Files>, link: &Event, now: Wall) -> Result<Target, Damaged> {
    let Some((revision, stream)) = parse(link) else { return Ok(Target::Unresolved) };
    if view.revision(stream.as_bytes()).is_none_or(|last| revision > last) {
        let is_tombstoned = view.state(stream.as_bytes()) == State::Tombstoned;
        return Ok(if is_tombstoned { Target::Removed } else { Target::NotStored });
    }
    let position = view.places(archive, stream.as_bytes(), (revision, revision), 1)?;
    let target = view.events(archive, &position, 1, false)?.pop();
    let visible = target.filter(|target| is_visible(view, target, now));
    Ok(visible.map_or(Target::Removed, |target| Target::Found(Box::new(target))))
}

/// A link must not show an event that a reader of its own stream cannot see.
fn if_visible(view: &View, target: Event, now: Wall) -> Target {
    if is_visible(view, &target, now) { Target::Found(Box::new(target)) } else { Target::Gone }
}

/// Whether a reader of an event's stream sees the event.
pub(crate) fn is_visible(view: &View, event: &Event, now: Wall) -> bool {
    let State::Present(last) = view.state(&event.stream) else { return false };
    if view.is_erased(event) {
        return false;
    }
    let rules = view.rules(&event.stream);
    rules.is_none_or(|rules| event.revision >= rules.first(last) && !rules.is_old(event.stamp, now))
}

/// Whether a source consists of computed links. Earlier versions let clients write streams of these names, so
/// such a stream takes precedence until it is deleted.
pub fn is_computed(view: &View, source: &Source) -> bool {
    let Source::Stream(name) = source else { return false };
    Selection::of_stream(name).is_some() && !matches!(view.state(name), State::Present(_))
}

/// The position or revision of the last event of a source, even if that is hidden. None if it has no events.
///
/// # Errors
/// The source consists of computed links, and events that are not indexed yet cannot be read.
pub fn last_place(
    view: &View,
    archive: &Archive<impl Files>,
    source: &Source,
) -> Result<Option<u64>, Damaged> {
    Ok(match (source, Resolver::of(view, source, false).computed) {
        (_, Some((_, selection))) => archive.count(view, &selection, view.position())?.checked_sub(1),
        (Source::Stream(name), None) => view.state(name).last(),
        (Source::All, None) => Some(view.position()).filter(|last| *last > 0),
    })
}
