//! Consumer groups, which `KurrentDB` calls persistent subscriptions: several consumers share the events of
//! one source.
//!
//! A group has a replicated part and a volatile part. The replicated [`Group`] has the settings and a
//! *checkpoint*: all events before it are finished, which means acknowledged, skipped or parked. The leader
//! runs a [`Dispatcher`], which hands out the events after the checkpoint, and moves the checkpoint by a log
//! entry from time to time. A new leader begins at the checkpoint, so an event may be delivered again, but
//! none is left out.
//!
//! A checkpoint is correct whichever node writes it, so the entries of a deposed leader do no harm.
//! Checkpoints replace each other and are no events. Parked events are links in a stream of the group, so
//! they take no memory. An event counts as finished only once its link is committed.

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
pub use self::change::Change;
pub(crate) use self::change::{Command, erase_parking_reason};
pub use self::dispatcher::{Delivery, Dispatcher, Step};
pub use self::losses::Losses;
pub use self::settings::{Definition, FilterText, GroupId, InvalidGroup, Settings, Start, Strategy};
pub use self::statistics::{ConsumerStatistics, Statistics};
pub use self::window::{Action, ConsumerId};
use crate::event::Event;
use crate::expected::State;
use crate::metadata::described;
use crate::view::View;

/// How many groups a store can have.
pub const MAX_GROUPS: usize = 10_000;

/// The names of the streams of groups begin with this.
pub const STREAM_PREFIX: &str = "$persistentsubscription-";

/// The replicated state of a group.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Group {
    definition: Definition,
    /// Whether its source was a stream of computed links at its creation. The checkpoint counts those links,
    /// whatever becomes of the name.
    is_computed: bool,
    /// The number of the change that created the group, or last updated it.
    version: u64,
    /// The position or revision at which a new dispatcher begins.
    next: u64,
    /// Whether `next` comes from a checkpoint, and not from the settings.
    has_checkpoint: bool,
    /// The parked events before this revision are to be delivered again.
    replay_until: u64,
    /// Identifies the last checkpoint that was applied, for the dispatcher that wrote it.
    last_write: u64,
}

impl Group {
    /// What clients have said about the group.
    pub fn definition(&self) -> &Definition {
        &self.definition
    }

    /// Grows with each update, and is greater than that of an earlier group of the same name.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The position or revision up to which all events are finished. None before the first checkpoint.
    pub fn checkpoint(&self) -> Option<u64> {
        self.next.checked_sub(1).filter(|_| self.has_checkpoint)
    }

    /// The revisions of the parked events that are not being replayed.
    pub fn parked(&self, view: &View) -> std::ops::Range<u64> {
        let visible = visible_revisions(view, &self.definition.id.parked_stream());
        visible.start.max(self.replay_until).min(visible.end)..visible.end
    }
}

/// The revisions of a stream that are neither hidden nor erased. Age is not considered.
fn visible_revisions(view: &View, stream: &Bytes) -> std::ops::Range<u64> {
    let State::Present(last) = view.state(stream) else { return 0..0 };
    let first = view.first_visible(stream, last);
    first.min(last + 1)..last + 1
}

/// Whether an event is in the stream of a group, or in its metadata.
fn is_of_a_group(event: &Event) -> bool {
    described(&event.stream).unwrap_or(&event.stream).starts_with(STREAM_PREFIX.as_bytes())
}

impl View {
    /// A group.
    pub fn group(&self, id: &GroupId) -> Option<&Group> {
        let group = self.groups.get(id.to_string().as_bytes())?;
        // Names may contain the separator, so two ids can have the same text.
        (group.definition.id == *id).then_some(group)
    }

    /// All groups.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().map(|(_, group)| &**group)
    }
}
