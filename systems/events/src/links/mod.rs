//! Links: events that point to an event in another stream.
//!
//! A link has the type `$>` and the data `REVISION@STREAM`. Clients can append links, and consumer groups use
//! them to record parked events. The streams `$ce-CATEGORY`, `$et-TYPE` and `$streams` consist of *computed*
//! links, which are not stored. A reader finds their targets in an index, and builds each link from its
//! target.

pub mod deletions;
pub(crate) mod index;
mod segment;
mod selection;

use bytes::Bytes;
use raft::Wall;

use self::deletions::deleted_stream;
pub(crate) use self::selection::Selection;
use crate::append::MAX_NAME_LENGTH;
use crate::cursor::Source;
use crate::event::{Event, EventId, NewEvent};
use crate::expected::State;
use crate::file::{Archive, Damaged, Files};
use crate::recent::hash;
use crate::store::TOMBSTONE;
use crate::view::View;

/// The event type of a link.
const LINK: &[u8] = b"$>";
/// The revision that `KurrentDB` gives every tombstone event. Our links to tombstones use it too, for
/// compatibility.
const TOMBSTONE_REVISION: u64 = i64::MAX as u64;

/// An event that a read returns, together with its target if the event is a resolved link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Item {
    pub(crate) event: Event,
    pub(crate) target: Target,
}

/// The result of resolving a link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    /// The event is not a valid link, or the reader did not ask to resolve links.
    Unresolved,
    /// The target of a computed link (as in `$ce-CATEGORY`) is hidden, deleted or erased. Also used for any
    /// link whose target the reader has no permission to read.
    Gone,
    /// A stored link names an event that is hidden, deleted or erased.
    Removed,
    /// A stored link points to an event that isn't in the store: it hasn't been written yet, or is itself a
    /// computed link.
    NotStored,
    Found(Box<Event>),
}

impl Item {
    /// The event as it appears in the stream being read. For a link, this is the link and not its target.
    pub fn event(&self) -> &Event {
        &self.event
    }

    /// Returns `(event, link)` for the client. For a resolved link, `event` is the target, or `None` if the
    /// target is unavailable. For any other item, `link` is `None`.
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

    /// The size of the event plus that of its resolved target, in bytes.
    pub(crate) fn size(&self) -> usize {
        match &self.target {
            Target::Found(target) => self.event.size() + target.size(),
            Target::Unresolved | Target::Gone | Target::Removed | Target::NotStored => self.event.size(),
        }
    }
}

/// Converts stored events to the [`Item`]s that a read returns, by building and resolving links as needed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resolver {
    /// For a stream of computed links such as `$ce-order`: its name, and the events that it links to.
    pub(crate) computed: Option<(Bytes, Selection)>,
    /// Whether the reader wants the targets of links.
    pub(crate) resolves: bool,
    /// True if a link to a deletion always resolves to the event that records it. Groups need this: some
    /// clients silently drop a link without a target, so the group would retry the link and then park it.
    resolves_deletions: bool,
}

impl Resolver {
    /// Creates the resolver for a read or a catch-up subscription on `source`.
    pub(crate) fn for_source(view: &View, source: &Source, resolves: bool) -> Resolver {
        Resolver { resolves_deletions: false, ..Resolver::new(source, is_computed(view, source), resolves) }
    }

    /// Creates the resolver for a consumer group.
    pub(crate) fn new(source: &Source, is_computed: bool, resolves: bool) -> Resolver {
        let computed = match source {
            Source::Stream(name) if is_computed => {
                Selection::of_stream(name).map(|selection| (name.clone(), selection))
            }
            _ => None,
        };
        Resolver { computed, resolves, resolves_deletions: true }
    }

    /// Converts a stored event to an [`Item`]. In a stream of computed links, `place` becomes the link's
    /// revision.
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
            // A link in `$et-$deleted` points into the deleted stream itself, never at its metadata, so it
            // has no readable target.
            Target::Gone
        } else if selection.is_category() && parse(&event).is_some() {
            look_up(view, archive, &event, now)?
        } else {
            if_visible(view, event, now)
        };
        Ok(Item { event: link, target })
    }
}

/// Creates a link event. `target` has the form `REVISION@STREAM`.
pub(crate) fn link(id: EventId, target: &[u8], metadata: Bytes) -> NewEvent {
    let kind = Bytes::from_static(LINK);
    let data = Bytes::copy_from_slice(target);
    NewEvent { id, kind, is_json: false, metadata, data }
}

/// Formats `REVISION@STREAM`, the data of a link that points to `target`.
pub(crate) fn address(target: &Event) -> String {
    format!("{}@{}", target.revision, String::from_utf8_lossy(&target.stream))
}

/// Returns the revision and stream that a link points to, or `None` if the event is not a valid link.
pub(crate) fn parse(link: &Event) -> Option<(u64, &str)> {
    if link.sent.kind != LINK {
        return None;
    }
    let (revision, stream) = str::from_utf8(&link.sent.data).ok()?.split_once('@')?;
    if stream.len() > MAX_NAME_LENGTH {
        return None;
    }
    Some((revision.parse().ok()?, stream))
}

/// Builds the link for the stored event `cause` in a computed stream such as `$ce-order`. The link takes its
/// position and timestamp from `cause`, so it is identical on all nodes.
fn computed_link(stream: &Bytes, selection: &Selection, revision: u64, cause: &Event) -> Event {
    let id = u128::from(hash(stream)) << 64 | u128::from(cause.position);
    let (data, fields) = link_content(selection, cause);
    let metadata = format!(r#"{{"$causedBy":"{}"{fields}}}"#, cause.sent.id);
    let sent = link(EventId(id.to_be_bytes()), data.as_bytes(), metadata.into());
    let Event { position, stamp, .. } = *cause;
    Event { position, revision, stamp, stream: stream.clone(), is_last: true, sent }
}

/// Returns the data of a computed link and its extra JSON metadata fields, as `KurrentDB` writes them. If a
/// category's link doesn't point at an ordinary event of the category, the field `$o` names the originating
/// stream.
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
        // `cause` is itself a link. Readers follow only one hop, so point directly at its target.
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

/// Returns `target` as found only if it is visible in its own stream, so that a link can't expose a hidden
/// event.
fn if_visible(view: &View, target: Event, now: Wall) -> Target {
    if is_visible(view, &target, now) { Target::Found(Box::new(target)) } else { Target::Gone }
}

/// True if the event is visible in its own stream: it is not deleted, erased, truncated or expired.
pub(crate) fn is_visible(view: &View, event: &Event, now: Wall) -> bool {
    let State::Present(last) = view.state(&event.stream) else { return false };
    if view.is_erased(event) {
        return false;
    }
    let rules = view.rules(&event.stream);
    rules.is_none_or(|rules| event.revision >= rules.first(last) && !rules.is_old(event.stamp, now))
}

/// True if `source` is a stream of computed links, such as `$ce-order`. Older releases let clients write to
/// these names, so a stored stream with the same name takes precedence until it is deleted.
pub fn is_computed(view: &View, source: &Source) -> bool {
    let Source::Stream(name) = source else { return false };
    Selection::of_stream(name).is_some() && !matches!(view.state(name), State::Present(_))
}

/// Returns the last revision of a stream, or the last position of `$all`, including hidden events. Returns
/// `None` if there are no events, or if the stream is tombstoned.
///
/// # Errors
/// The source consists of computed links, and events that are not indexed yet cannot be read.
pub fn last_place(
    view: &View,
    archive: &Archive<impl Files>,
    source: &Source,
) -> Result<Option<u64>, Damaged> {
    Ok(match (source, Resolver::for_source(view, source, false).computed) {
        (_, Some((_, selection))) => archive.count(view, &selection, view.position())?.checked_sub(1),
        (Source::Stream(name), None) => view.state(name).last(),
        (Source::All, None) => Some(view.position()).filter(|last| *last > 0),
    })
}
