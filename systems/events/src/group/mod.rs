//! Consumer groups, which `KurrentDB` calls persistent subscriptions: several consumers share the events of
//! one source.
//!
//! A group has a replicated part and an in-memory part. The replicated [`Group`] holds the settings and a
//! *checkpoint*: all events before it are finished, which means acknowledged, skipped or parked. The leader
//! runs a [`Dispatcher`], which delivers the events after the checkpoint, and periodically advances the
//! checkpoint with a log entry. A new leader resumes at the checkpoint, so delivery is at least once.
//!
//! A checkpoint is correct whichever node writes it, so entries from a deposed leader are safe to apply.
//! Checkpoints are stored in the group's state, not as events.
//!
//! *Parking* moves an event to the group's dead-letter stream, as a link. A parked event counts as finished
//! only once that link is committed.

mod backlog;
mod change;
mod consumer;
mod delivery;
mod dispatcher;
mod losses;
mod settings;
mod statistics;
mod window;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::backlog::{Backlog, BacklogMeter};
pub(crate) use self::change::erase_parking_reason;
pub use self::change::{Change, Command, Progress};
pub use self::dispatcher::{Delivery, Dispatcher, Step};
pub use self::losses::Losses;
pub use self::settings::{Definition, FilterText, GroupId, GroupSettings, InvalidGroup, Start, Strategy};
pub use self::statistics::{ConsumerStatistics, Statistics};
pub use self::window::{Action, ConsumerId};
use crate::event::Event;
use crate::expected::State;
use crate::metadata::described;
use crate::view::View;

/// The maximum number of groups in a store.
pub const MAX_GROUPS: usize = 10_000;

/// The name prefix of the system streams that groups own, such as their parked streams.
pub const STREAM_PREFIX: &str = "$persistentsubscription-";

/// The replicated state of a group.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Group {
    definition: Definition,
    /// True if the source was a computed stream, such as `$ce-order`, when the group was created. This never
    /// changes, so that the checkpoint keeps referring to the same sequence of events.
    is_computed: bool,
    /// A number from a store-wide counter, assigned when the group is created or updated.
    version: u64,
    /// The position or revision at which a new dispatcher begins.
    next: u64,
    /// Whether `next` comes from a checkpoint, and not from the settings.
    has_checkpoint: bool,
    /// The parked events before this revision are to be delivered again.
    replay_until: u64,
    /// The ID of the last applied `Progress` entry. The dispatcher reads it to confirm its write.
    last_write: u64,
}

impl Group {
    /// Returns the group's ID, filter and settings.
    pub fn definition(&self) -> &Definition {
        &self.definition
    }

    /// Returns the group's version. It increases with each update, and when the group is deleted and created
    /// again.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The position or revision up to which all events are finished. None before the first checkpoint.
    pub fn checkpoint(&self) -> Option<u64> {
        if self.has_checkpoint { self.next.checked_sub(1) } else { None }
    }

    /// The revisions of the parked events that are not being replayed.
    pub fn parked(&self, view: &View) -> std::ops::Range<u64> {
        let visible = visible_revisions(view, &self.definition.id.parked_stream());
        visible.start.max(self.replay_until).min(visible.end)..visible.end
    }
}

/// The revisions of a stream that are neither hidden nor erased. `$maxAge` is ignored.
fn visible_revisions(view: &View, stream: &Bytes) -> std::ops::Range<u64> {
    let State::Present(last) = view.state(stream) else { return 0..0 };
    let first = view.first_visible(stream, last);
    first.min(last + 1)..last + 1
}

/// True if the event is in a group's system stream, such as its parked stream, or in that stream's metadata.
fn is_of_a_group(event: &Event) -> bool {
    described(&event.stream).unwrap_or(&event.stream).starts_with(STREAM_PREFIX.as_bytes())
}

impl View {
    /// Looks up a group by ID.
    pub fn group(&self, id: &GroupId) -> Option<&Group> {
        let group = self.groups.get(id.to_string().as_bytes())?;
        // Compare the full ID, because names may contain `::`, so two IDs can have the same map key.
        (group.definition.id == *id).then_some(group)
    }

    /// Iterates over all groups.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().map(|(_, group)| &**group)
    }
}
