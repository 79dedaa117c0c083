//! The versions of a projection, and the events that each of them emits.

use std::sync::Arc;

use events::EventId;
use sha2::{Digest as _, Sha256};

use crate::definition::{Definition, EmitFrom};

/// The name of a projection and the number of one of its versions.
pub type Id = (String, u64);

/// How the names of all output streams begin.
const OUTPUT: &str = "emitted-";

/// A version of a projection.
#[derive(Clone, PartialEq, Debug)]
pub struct Version {
    /// Its number: that of the event that created it, from 1.
    pub number: u64,
    /// Its definition.
    pub definition: Arc<Definition>,
    /// For which events it emits others.
    pub(crate) emits: Window,
    /// The most memory that its state can take on this node, in bytes.
    pub(crate) most_memory: u64,
}

/// The events for which a version emits others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Window {
    /// Those after this position. None as long as another version does.
    pub(crate) after: Option<u64>,
    /// Those up to this position, if another version has taken over.
    pub(crate) upto: Option<u64>,
    /// The output for the events up to this position was stored before a scavenge, so a replay discards it.
    pub(crate) scavenged_upto: u64,
    /// The revision of the first event that is emitted after `scavenged_upto`.
    pub(crate) first_revision: u64,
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
    /// Another version of it.
    OtherVersion,
    /// A client, or another projection.
    Other,
}

impl Version {
    /// A version that emits nothing.
    pub fn new(number: u64, definition: Definition) -> Version {
        Version { number, definition: Arc::new(definition), emits: Window::default(), most_memory: u64::MAX }
    }

    /// Emits events from now on, or from where the definition says. `now` is the position of the event that makes it the
    /// current version. Before that, it emits nothing: it may never become the current one.
    pub(crate) fn begin_to_emit(&mut self, now: u64) {
        self.emits.after = self.emits_after().or(Some(now));
    }

    /// After which position it emits events, or will do so once it is the current version, if that is known.
    fn emits_after(&self) -> Option<u64> {
        self.emits.after.or_else(|| match self.definition.emit_from? {
            EmitFrom::Start => Some(0),
            EmitFrom::Position(position) => Some(position.saturating_sub(1)),
        })
    }

    /// Whether a state at this position has emitted what this version has emitted by then. `after` is where the output of
    /// that state begins.
    pub(crate) fn continues(&self, position: u64, after: Option<u64>) -> bool {
        after == self.emits.after
            || after.is_none() && self.emits.after.is_some_and(|after| position <= after)
    }

    /// The number and the name together.
    pub fn id(&self) -> Id {
        (self.definition.name().to_owned(), self.number)
    }

    /// The name of its output stream.
    pub fn output(&self) -> String {
        format!("{OUTPUT}{}-{}", self.definition.name(), self.number)
    }

    /// Whether it emits events for the one at this position.
    pub(crate) fn emits_for(&self, position: u64) -> bool {
        self.definition.emits() && self.emits.has(position)
    }

    /// Whether the event at this position needs what an emitted event needs: the version emits events for it, or will do so
    /// once it is the current one.
    pub(crate) fn needs_output_for(&self, position: u64) -> bool {
        self.emits_after().is_some_and(|after| position > after)
    }

    /// The author of the events in this stream. A projection never reads its own output, also not that of other versions.
    pub(crate) fn author_of(&self, stream: &[u8]) -> Author {
        let number = stream
            .strip_prefix(OUTPUT.as_bytes())
            .filter(|_| self.definition.emits())
            .and_then(|rest| rest.strip_prefix(self.definition.name().as_bytes()))
            .and_then(|rest| rest.strip_prefix(b"-"))
            .and_then(|digits| str::from_utf8(digits).ok()?.parse::<u64>().ok())
            // Other spellings, such as 07, are names of other streams.
            .filter(|number| stream.ends_with(format!("-{number}").as_bytes()));
        match number {
            None => Author::Other,
            Some(number) if number == self.number => Author::Own,
            Some(_) => Author::OtherVersion,
        }
    }

    /// The id of an emitted event. It follows from its revision in the output stream, so it is the same on every node.
    pub fn emitted_id(&self, revision: u64) -> EventId {
        let hash = Sha256::new()
            .chain_update(self.definition.name())
            .chain_update([0])
            .chain_update(self.number.to_le_bytes())
            .chain_update(revision.to_le_bytes())
            .finalize();
        let mut id = EventId::default();
        id.0.copy_from_slice(&hash[..16]);
        // A UUID of version 8, whose content is free.
        id.0[6] = id.0[6] & 0x0F | 0x80;
        id.0[8] = id.0[8] & 0x3F | 0x80;
        id
    }
}
