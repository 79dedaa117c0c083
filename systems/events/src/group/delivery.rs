//! Decides how a consumer receives a link whose target it can't have.
//!
//! Some clients silently drop a link that has no target. They never acknowledge it, so enough of these links fill the
//! consumer's buffer and stall the group. A group that resolves links therefore never delivers one without a target:
//!
//! - If the target is missing, hidden or erased, the link is skipped.
//! - If the target is a soft delete, a consumer that may read the stream but not its metadata gets only the `$tb`.
//! - If the consumer may not read the target's stream, the link takes the place of its target. Skipping it would silently
//!   lose an event, and stopping would let any writer block the group with a single link.

use bytes::Bytes;

use crate::access::Caller;
use crate::cursor::Source;
use crate::event::Event;
use crate::links::{self, Item, Target};
use crate::metadata::{DELETED, METADATA_TYPE, Rules};
use crate::view::View;

/// Returns an item as this caller receives it, or `None` if the group skips it.
pub(super) fn for_consumer(view: &View, caller: &Caller, mut item: Item) -> Option<Item> {
    match &mut item.target {
        Target::Unresolved => {}
        Target::Found(target) if view.may_see(caller, target) => {}
        Target::Found(deletion) if view.may_see_link_to(caller, deletion) => {
            deletion.sent.kind = Bytes::from_static(METADATA_TYPE);
            deletion.sent.data = Rules::default().truncated(DELETED);
            deletion.sent.metadata = Bytes::new();
        }
        Target::Gone if may_follow(view, caller, &item.event) => return None,
        // Both cases look the same, so that a link doesn't reveal which revisions a forbidden stream has.
        Target::Found(_) | Target::Gone => item.target = Target::Found(Box::new(item.event.clone())),
    }
    Some(item)
}

/// True if a caller may read the stream that a link points to.
fn may_follow(view: &View, caller: &Caller, link: &Event) -> bool {
    let Some((_, stream)) = links::parse(link) else { return true };
    view.authorize_read(caller, &Source::Stream(stream.to_owned().into())).is_ok()
}
