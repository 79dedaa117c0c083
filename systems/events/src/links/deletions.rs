//! Shows stream deletions as link events in the computed streams `$ce-CATEGORY` and `$et-$deleted`.
//!
//! A link's revision is the number of links before it, and subscribers and groups store revisions as
//! checkpoints. Releases at feature level 1 don't link deletions, so linking an old deletion would renumber
//! every later link. Instead, a log entry of level 2 enables these links, and only deletions after that entry
//! get one.
//!
//! The entry is in the log and its position is in every later snapshot, so all nodes number links in the same
//! way. A level 1 node can read neither, and halts before it can serve different revisions.

use crate::event::{Event, NewEvent};
use crate::metadata::{Rules, described};
use crate::reply::Reply;
use crate::store::{Store, TOMBSTONE};
use crate::view::View;

/// The event type under which deletions are indexed, as in `$et-$deleted`.
pub(super) const DELETED_TYPE: &[u8] = b"$deleted";

/// True if stream deletions from now on appear as links in `$ce-CATEGORY` and `$et-$deleted`.
pub fn are_enabled(view: &View) -> bool {
    view.deletion_links_from.is_some()
}

/// Returns the stream that an event in `stream` deletes, if the event is a tombstone or metadata that marks a
/// soft delete. Deletions of system streams are ignored, because those streams have no links.
pub(crate) fn deleted_stream<'a>(stream: &'a [u8], event: &NewEvent) -> Option<&'a [u8]> {
    let deleted = match described(stream) {
        Some(described) => {
            Rules::parse(&event.data).is_ok_and(|rules| rules.is_deleted()).then_some(described)
        }
        None => (event.kind == TOMBSTONE).then_some(stream),
    };
    deleted.filter(|name| !name.starts_with(b"$"))
}

impl View {
    /// True if deletion links were already enabled at this event's position. Doesn't check that the event is
    /// a deletion.
    pub(super) fn links_deletion(&self, event: &Event) -> bool {
        self.deletion_links_from.is_some_and(|first| event.position >= first)
    }
}

impl Store {
    pub(crate) fn enable_deletion_links(&mut self) -> Reply {
        let position = self.view.position();
        self.view.deletion_links_from.get_or_insert(position + 1);
        Reply::Done { revisions: Vec::new(), position }
    }
}
