//! Decides how a consumer receives a link whose target is missing or forbidden.
//!
//! Some clients silently drop a link that has no target. They never acknowledge it, so enough of these links
//! fill the consumer's buffer and stall the group. A group that resolves links therefore never delivers one
//! without a target:
//!
//! - If the target is deleted, hidden or erased, the link is skipped.
//! - If the target is a soft delete, a consumer that may read the stream but not its metadata gets only the
//!   `$tb`.
//! - If the target isn't stored yet, or the consumer may not read its stream, the link takes the place of its
//!   target. Skipping it would silently lose an event, and stopping would let any writer block the group with
//!   a single link.

use bytes::Bytes;
use raft::Wall;

use crate::access::Caller;
use crate::cursor::Source;
use crate::event::Event;
use crate::links::deletions::deleted_stream;
use crate::links::{self, Item, Target};
use crate::metadata::{DELETED, METADATA_TYPE, Rules};
use crate::view::View;

/// True if `item` is a link whose target is gone, and the group can skip it without checking a consumer's
/// permissions.
pub(super) fn skips_for_everyone(view: &View, item: &Item) -> bool {
    match item.target {
        Target::Gone => true,
        // A client wrote this link, and its target was removed. With authentication on, decide per consumer,
        // because skipping the link would reveal the state of a stream that the consumer may not read.
        Target::Removed => !view.access().is_enabled(),
        Target::Unresolved | Target::NotStored | Target::Found(_) => false,
    }
}

/// Decides what to do when a consumer may not read `cause`, the target of a computed link. True means skip
/// the link, and false means disconnect the consumer.
///
/// Deletions and hidden events are skipped. Otherwise, a tombstoned stream would block the group forever,
/// because its ACL can't be changed.
pub(super) fn skips_if_forbidden(view: &View, cause: &Event, now: Wall) -> bool {
    deleted_stream(&cause.stream, &cause.sent).is_some() || !links::is_visible(view, cause, now)
}

/// Prepares `item` for delivery to `caller`, by hiding any link target that the caller may not read. Returns
/// `None` if the item should be skipped.
pub(super) fn for_consumer(view: &View, caller: &Caller, mut item: Item) -> Option<Item> {
    match &mut item.target {
        Target::Unresolved => {}
        Target::Found(target) if view.may_see(caller, target) => {}
        Target::Found(deletion) if view.may_see_link_to(caller, deletion) => {
            deletion.sent.kind = Bytes::from_static(METADATA_TYPE);
            deletion.sent.data = Rules::default().truncated(DELETED);
            deletion.sent.metadata = Bytes::new();
        }
        Target::Gone => return None,
        Target::Removed if may_follow(view, caller, &item.event) => return None,
        // Deliver the link itself in place of its target. All three cases must look alike, so that a link
        // doesn't reveal which revisions a forbidden stream has.
        Target::Found(_) | Target::Removed | Target::NotStored => {
            item.target = Target::Found(Box::new(item.event.clone()));
        }
    }
    Some(item)
}

/// True if a caller may read the stream that a link points to.
fn may_follow(view: &View, caller: &Caller, link: &Event) -> bool {
    let Some((_, stream)) = links::parse(link) else { return true };
    view.authorize_read(caller, &Source::Stream(stream.to_owned().into())).is_ok()
}
