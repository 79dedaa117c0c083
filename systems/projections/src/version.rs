//! The versions of a projection, and the events that each of them emits.

use std::sync::Arc;

use events::EventId;
use sha2::{Digest as _, Sha256};

use crate::definition::{Definition, EmitFrom};

/// The name of a projection and the number of one of its versions.
pub type Id = (String, u64);

/// The prefix of output stream names.
pub(crate) const OUTPUT: &str = "emitted-";

/// A version of a projection.
#[derive(Clone, PartialEq, Debug)]
pub struct Version {
    /// The version number, which is the revision of the event that created the version, plus one.
    pub number: u64,
    /// The version's definition.
    pub definition: Arc<Definition>,
    /// The range of input events for which this version emits output.
    pub(crate) emits: Window,
    /// The memory limit for this version's state on this node, in bytes.
    pub(crate) max_memory: u64,
}

/// The range of input positions for which a version emits output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Window {
    /// The exclusive start, or `None` until the version becomes current.
    pub(crate) after: Option<u64>,
    /// The inclusive end, which is set when another version takes over.
    pub(crate) upto: Option<u64>,
    /// The last input position whose output was already stored when the latest scavenge erased old events. A
    /// replay discards the output up to this position.
    pub(crate) scavenged_upto: u64,
    /// The revision of the first event that is emitted after `scavenged_upto`.
    pub(crate) first_revision: u64,
    /// See [`OutputCheckpoint::derived_end`](crate::registry::OutputCheckpoint::derived_end).
    pub(crate) derived_end: u64,
}

impl Window {
    fn has(self, position: u64) -> bool {
        self.after.is_some_and(|after| position > after) && self.upto.is_none_or(|upto| position <= upto)
    }
}

/// The author of the events in a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Author {
    /// This version of the projection.
    Own,
    /// Another version of the same projection.
    OtherVersion,
    /// A client, or another projection.
    Other,
}

impl Version {
    /// Creates a version that doesn't emit events yet, and has no memory limit.
    pub fn new(number: u64, definition: Definition) -> Version {
        Version { number, definition: Arc::new(definition), emits: Window::default(), max_memory: u64::MAX }
    }

    /// Enables output from the position that the definition specifies, or else after `now`. `now` is the
    /// position of the event that makes this version current. A version emits nothing until then, because it
    /// may never become current.
    pub(crate) fn begin_to_emit(&mut self, now: u64) {
        self.emits.after = self.emits_after().or(Some(now));
    }

    /// Returns the input position after which this version emits output. Before the version is current, this
    /// is only known if its definition has `emit_from`.
    fn emits_after(&self) -> Option<u64> {
        self.emits.after.or_else(|| match self.definition.emit_from? {
            EmitFrom::Start => Some(0),
            EmitFrom::Position(position) => Some(position.saturating_sub(1)),
        })
    }

    /// True if a state at `position` has emitted the same output as this version would have, so that it can
    /// be resumed. `after` is the position after which that state's output begins.
    pub(crate) fn continues(&self, position: u64, after: Option<u64>) -> bool {
        after == self.emits.after
            || after.is_none() && self.emits.after.is_some_and(|after| position <= after)
    }

    /// Returns the projection's name and this version's number.
    pub fn id(&self) -> Id {
        (self.definition.name().to_owned(), self.number)
    }

    /// Returns the name of this version's output stream, such as `emitted-orders-1`.
    pub fn output(&self) -> String {
        format!("{OUTPUT}{}-{}", self.definition.name(), self.number)
    }

    /// True if this version emits output for the event at `position`.
    pub(crate) fn emits_for(&self, position: u64) -> bool {
        self.definition.emits() && self.emits.has(position)
    }

    /// True if the event at `position` must have the fields that the output needs. That is the case if this
    /// version emits output for the event, or will once it is current.
    pub(crate) fn needs_output_for(&self, position: u64) -> bool {
        self.emits_after().is_some_and(|after| position > after)
    }

    /// Returns the author of a stream's events. A version that can emit events never consumes output from any
    /// version of its own projection. For a version that can't emit, the author is always `Other`.
    pub(crate) fn author_of(&self, stream: &[u8]) -> Author {
        let number = stream
            .strip_prefix(OUTPUT.as_bytes())
            .filter(|_| self.definition.emits())
            .and_then(|rest| rest.strip_prefix(self.definition.name().as_bytes()))
            .and_then(|rest| rest.strip_prefix(b"-"))
            .and_then(|digits| str::from_utf8(digits).ok()?.parse::<u64>().ok())
            // Require the canonical spelling of the number, because `emitted-a-07` isn't the output of
            // version 7.
            .filter(|number| stream.ends_with(format!("-{number}").as_bytes()));
        match number {
            None => Author::Other,
            Some(number) if number == self.number => Author::Own,
            Some(_) => Author::OtherVersion,
        }
    }

    /// Derives an emitted event's ID from its revision in the output stream, so that all nodes use the same
    /// ID.
    pub fn emitted_id(&self, revision: u64) -> EventId {
        let hash = Sha256::new()
            .chain_update(self.definition.name())
            .chain_update([0])
            .chain_update(self.number.to_le_bytes())
            .chain_update(revision.to_le_bytes())
            .finalize();
        let mut id = EventId::default();
        id.0.copy_from_slice(&hash[..16]);
        // Mark the ID as a version 8 UUID, which allows custom content.
        id.0[6] = id.0[6] & 0x0F | 0x80;
        id.0[8] = id.0[8] & 0x3F | 0x80;
        id
    }
}
