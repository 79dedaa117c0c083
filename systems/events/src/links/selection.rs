//! The sets of events that have an index: categories, types, and the first events of streams.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::deletions::{DELETED_TYPE, deleted_stream};
use crate::event::Event;
use crate::store::TOMBSTONE;
use crate::view::View;

/// A fixed-size hash that identifies a selection in an index.
pub(super) type Key = [u8; 16];

/// The property that the events of a selection share.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Kind {
    /// The category: the part of the stream name before the first dash.
    Category = 0,
    /// The event type.
    Type = 1,
    /// The event is the first in its stream.
    First = 2,
    /// The event records the deletion of a stream in a given category.
    Deletion = 3,
}

/// An indexed set of events, such as all events of one category or type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Selection {
    kind: Kind,
    /// The category or the type.
    name: Bytes,
    /// True if the selection includes the events that record stream deletions. As in `KurrentDB`, `$ce-` and
    /// `$et-` streams include them, and `$idx-` indexes don't.
    has_deletions: bool,
}

impl Selection {
    /// Parses the stream name `$ce-CATEGORY`, `$et-TYPE` or `$streams`. Returns `None` for other names.
    pub(crate) fn of_stream(stream: &Bytes) -> Option<Selection> {
        if stream == "$streams" {
            return Some(Selection { kind: Kind::First, name: Bytes::new(), has_deletions: false });
        }
        Selection::after(b"$", stream).map(|selection| Selection { has_deletions: true, ..selection })
    }

    /// Parses the index name `$idx-ce-CATEGORY` or `$idx-et-TYPE`. Returns `None` for other names.
    pub(crate) fn of_index(index: &Bytes) -> Option<Selection> {
        Selection::after(b"$idx-", index)
    }

    fn after(prefix: &[u8], text: &Bytes) -> Option<Selection> {
        let (kind, name) = match text.strip_prefix(prefix)?.split_at_checked(3)? {
            (b"ce-", name) => (Kind::Category, name),
            (b"et-", name) => (Kind::Type, name),
            _ => return None,
        };
        Some(Selection { kind, name: Bytes::copy_from_slice(name), has_deletions: false })
    }

    /// True if the event may belong to the selection. A deletion can match even though deletion links are not
    /// enabled yet. Such a false positive only wakes a subscription that has nothing to read.
    pub(crate) fn contains(&self, event: &Event) -> bool {
        selections_of(event, self.has_deletions).any(|(kind, name)| kind == self.kind && name == self.name)
    }

    /// True if the selection's stream of links has a link to this event.
    pub(crate) fn has_link_to(&self, view: &View, event: &Event) -> bool {
        selections_of(event, view.links_deletion(event))
            .any(|(kind, name)| kind == self.kind && name == self.name)
    }

    /// For a category, returns the selection of only its stream deletions. Returns `None` for other kinds.
    pub(crate) fn category_deletions(&self) -> Option<Selection> {
        self.is_category().then(|| Selection {
            kind: Kind::Deletion,
            name: self.name.clone(),
            has_deletions: true,
        })
    }

    pub(super) fn is_category(&self) -> bool {
        self.kind == Kind::Category
    }

    pub(super) fn key(&self) -> Key {
        key(self.kind, &self.name)
    }
}

/// Returns the kind and name of each index selection that contains `event`. Events in system streams aren't
/// indexed. If `links_deletion` is true, tombstones and soft-delete metadata events are indexed as deletions.
pub(super) fn selections_of(event: &Event, links_deletion: bool) -> impl Iterator<Item = (Kind, &[u8])> {
    let selections = if links_deletion && let Some(stream) = deleted_stream(&event.stream, &event.sent) {
        let deletion = category(stream).map(|(_, name)| (Kind::Deletion, name));
        [category(stream), Some((Kind::Type, DELETED_TYPE)), deletion]
    } else if event.stream.starts_with(b"$") || event.sent.kind == TOMBSTONE {
        [None; 3]
    } else {
        let first = (event.revision == 0).then_some((Kind::First, &[][..]));
        [category(&event.stream), Some((Kind::Type, &event.sent.kind[..])), first]
    };
    selections.into_iter().flatten()
}

fn category(stream: &[u8]) -> Option<(Kind, &[u8])> {
    let dash = stream.iter().position(|byte| *byte == b'-')?;
    Some((Kind::Category, &stream[..dash]))
}

/// Hashes a selection. Clients choose the names, so the hash must be collision-resistant.
pub(super) fn key(kind: Kind, name: &[u8]) -> Key {
    let digest = Sha256::new().chain_update([kind as u8]).chain_update(name).finalize();
    std::array::from_fn(|byte| digest[byte])
}
