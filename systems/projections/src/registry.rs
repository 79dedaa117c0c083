//! The set of projections, derived from the events in the `$projections` stream.

use std::collections::BTreeMap;

use bytes::Bytes;
use events::{Append, Archive, Bug, Damaged, Event, EventId, Expected, Files, NewEvent, View, Write};
use raft::Bugs;
use serde::{Deserialize, Serialize};

use crate::code::Codes;
use crate::definition::Definition;
use crate::version::{Id, Version};

/// The name of the stream that records when projections are created, paused, replaced or deleted.
pub const STREAM: &str = "$projections";

/// The type of the event that requests a rebuild. Older releases skip it, like every unknown type.
const REBUILD_REQUESTED: &[u8] = b"$projection-rebuild-requested";

/// The type of the event whose data is an [`OutputCheckpoint`]. Only a scavenge writes it.
pub(crate) const SCAVENGED: &str = "$projection-scavenged";

/// A record of how much output a projection version had emitted when a scavenge erased some of its input. A
/// replay can no longer recompute that count, so it resumes from this checkpoint.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct OutputCheckpoint {
    pub(crate) name: String,
    pub(crate) version: u64,
    /// The position of the last input event whose output had been emitted.
    pub(crate) position: u64,
    /// The number of events that had been emitted up to `position`.
    pub(crate) emitted: u64,
    /// The revision after the last emitted event that depends on erased input. A later scavenge can't
    /// recompute it either.
    #[serde(default)]
    pub(crate) derived_end: u64,
}

/// A change to the set of projections, which is stored as an event in [`STREAM`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Creates a projection from a TOML definition. If the name is taken, creates a new version that is built
    /// alongside the current version.
    Created(String),
    /// Makes this version current, replacing the old version.
    Replaced(Named),
    /// Pauses the projection.
    Paused(Named),
    /// Resumes the projection.
    Resumed(Named),
    /// Deletes the projection. If this names the version that is being built, deletes only that version.
    Deleted(Named),
    /// Records that a replaced version has emitted all of its output, so that it can be dropped.
    Finished(Named),
}

/// The version of a projection that a change is about.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Named {
    /// The projection's name.
    pub name: String,
    /// The number of the version.
    pub version: u64,
}

impl Named {
    /// Creates the event for [`STREAM`] that makes every node rebuild this version from the first event. It
    /// has no effect unless the version is the current one.
    pub fn rebuild_request(&self, id: EventId) -> NewEvent {
        let kind = Bytes::from_static(REBUILD_REQUESTED);
        let data = serde_json::json!(self).to_string().into();
        NewEvent { id, kind, is_json: true, metadata: Bytes::new(), data }
    }
}

impl Change {
    /// Returns the type of the event that stores this change.
    pub fn kind(&self) -> &'static str {
        match self {
            Change::Created(_) => "$projection-created",
            Change::Replaced(_) => "$projection-replaced",
            Change::Paused(_) => "$projection-paused",
            Change::Resumed(_) => "$projection-resumed",
            Change::Deleted(_) => "$projection-deleted",
            Change::Finished(_) => "$projection-finished",
        }
    }

    /// Returns the data of the event that stores this change. It is the TOML definition for `Created`, and
    /// otherwise JSON such as `{"name":"balances","version":2}`.
    pub fn data(&self) -> String {
        match self {
            Change::Created(document) => document.clone(),
            Change::Replaced(named)
            | Change::Paused(named)
            | Change::Resumed(named)
            | Change::Deleted(named)
            | Change::Finished(named) => serde_json::json!(named).to_string(),
        }
    }

    /// Decodes a change, or returns `None` for any other event. The stream can contain arbitrary events,
    /// because earlier releases let clients append to it.
    pub(crate) fn read(event: &Event) -> Option<Change> {
        let data = std::str::from_utf8(&event.sent.data).ok()?;
        let named = || serde_json::from_str(data).ok();
        match &event.sent.kind[..] {
            b"$projection-created" => Some(Change::Created(data.to_owned())),
            b"$projection-replaced" => named().map(Change::Replaced),
            b"$projection-paused" => named().map(Change::Paused),
            b"$projection-resumed" => named().map(Change::Resumed),
            b"$projection-deleted" => named().map(Change::Deleted),
            b"$projection-finished" => named().map(Change::Finished),
            _ => None,
        }
    }

    /// Builds the append that writes this change to [`STREAM`], with `expected` as its expected revision.
    pub fn append(&self, id: EventId, expected: Expected) -> Append {
        let event = NewEvent {
            id,
            kind: Bytes::from_static(self.kind().as_bytes()),
            is_json: !matches!(self, Change::Created(_)),
            metadata: Bytes::new(),
            data: self.data().into(),
        };
        let write = Write { stream: Bytes::from_static(STREAM.as_bytes()), expected, events: vec![event] };
        Append { writes: vec![write], checks: Vec::new() }
    }
}

/// A registered projection.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    /// The version that serves queries.
    pub current: Version,
    /// The version that is being built to replace `current`, if any.
    pub next: Option<Version>,
    /// True if the current version is paused.
    pub is_paused: bool,
    /// The position of the event that has paused the current version.
    pub paused_at: Option<u64>,
}

/// All projections, as of the last applied event.
#[derive(Clone, Debug)]
pub struct Registry {
    entries: BTreeMap<String, Entry>,
    /// Versions that were replaced, and may have events left to emit.
    retired: BTreeMap<Id, Version>,
    /// For each version that is to be rebuilt, the position of the latest request.
    rebuilds: BTreeMap<Id, u64>,
    /// The revision of the next event to read from [`STREAM`].
    next: u64,
    codes: Codes,
    /// The memory limit for each projection version's state on this node, in bytes.
    max_memory: u64,
    bugs: Bugs,
}

impl Default for Registry {
    fn default() -> Registry {
        Registry::new(Codes::default())
    }
}

impl Registry {
    /// Creates an empty registry. `codes` holds the Rust projections that definitions can refer to.
    pub fn new(codes: Codes) -> Registry {
        let (entries, retired, rebuilds) = Default::default();
        Registry { entries, retired, rebuilds, next: 0, codes, max_memory: u64::MAX, bugs: Bugs::none() }
    }

    /// Sets the memory limit for each projection version's state, in bytes. The limit may differ between
    /// nodes.
    #[must_use]
    pub fn with_max_memory(self, bytes: u64) -> Registry {
        Registry { max_memory: bytes, ..self }
    }

    /// Enables the given deliberate bugs.
    pub(crate) fn set_bugs(&mut self, bugs: Bugs) {
        self.bugs = bugs;
    }

    /// Applies the new events in the `$projections` stream. Returns true if there were any.
    ///
    /// # Errors
    /// An event cannot be read.
    pub fn update(&mut self, view: &View, archive: &Archive<impl Files>) -> Result<bool, Damaged> {
        let first = self.next;
        loop {
            let events = view.events_from(archive, STREAM.as_bytes(), self.next)?;
            if events.is_empty() {
                return Ok(self.next > first);
            }
            for event in &events {
                self.apply(event);
            }
        }
    }

    /// Iterates over all active versions: current versions, versions that are being built, and replaced
    /// versions that may have events left to emit.
    pub fn versions(&self) -> impl Iterator<Item = &Version> {
        let known = self.entries.values().flat_map(|entry| [Some(&entry.current), entry.next.as_ref()]);
        known.flatten().chain(self.retired.values())
    }

    /// Replaced versions that may have events left to emit.
    pub(crate) fn retired(&self) -> impl Iterator<Item = &Version> {
        self.retired.values()
    }

    /// All projections, by name.
    pub fn entries(&self) -> &BTreeMap<String, Entry> {
        &self.entries
    }

    /// Returns the revision of the next event to read from the `$projections` stream.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// True if the registry has read past this version's creation and no longer lists it, because it was
    /// replaced or deleted.
    pub(crate) fn is_gone(&self, name: &str, version: u64) -> bool {
        let is_it = |known: &Version| known.number == version && known.definition.name() == name;
        version <= self.next && !self.versions().any(is_it)
    }

    /// Applies the stream's next event. Ignores invalid or obsolete events, such as the deletion of a
    /// projection that no longer exists.
    pub fn apply(&mut self, event: &Event) {
        self.next = event.revision + 1;
        if let Some(change) = Change::read(event) {
            self.change(change, event.revision + 1, event.position);
        } else if event.sent.kind == REBUILD_REQUESTED
            && let Ok(Named { name, version }) = serde_json::from_slice(&event.sent.data)
        {
            self.rebuilds.insert((name, version), event.position);
        } else if event.sent.kind == SCAVENGED
            && let Ok(checkpoint) = serde_json::from_slice(&event.sent.data)
        {
            self.continue_output(checkpoint);
        }
        // Drop rebuild requests for versions that aren't current.
        let entries = &self.entries;
        self.rebuilds.retain(|(name, version), _| {
            entries.get(name).is_some_and(|entry| entry.current.number == *version)
        });
    }

    /// The position of the latest request to rebuild a version.
    pub(crate) fn rebuild_request(&self, id: &Id) -> Option<u64> {
        self.rebuilds.get(id).copied()
    }

    fn change(&mut self, change: Change, number: u64, position: u64) {
        match change {
            Change::Created(document) => {
                let Ok(definition) = Definition::parse(&document) else { return };
                let name = definition.name().to_owned();
                let definition = definition.with_code_of(&self.codes).with_bugs(self.bugs);
                let mut version = Version::new(number, definition);
                version.max_memory = self.max_memory;
                if let Some(entry) = self.entries.get_mut(&name) {
                    if self.bugs.has(Bug::ReplacedTooEarly) {
                        version.begin_to_emit(position);
                    }
                    entry.next = Some(version);
                } else {
                    version.begin_to_emit(position);
                    let entry = Entry { current: version, next: None, is_paused: false, paused_at: None };
                    self.entries.insert(name, entry);
                }
            }
            Change::Replaced(Named { name, version }) => {
                if let Some(entry) = self.entries.get_mut(&name)
                    && let Some(mut next) = entry.next.take_if(|next| next.number == version)
                {
                    next.begin_to_emit(position);
                    let mut old = std::mem::replace(&mut entry.current, next);
                    if old.definition.emits() {
                        // If the old version was paused, its output ends at the pause.
                        old.emits.upto = Some(entry.paused_at.unwrap_or(position));
                        self.retired.insert(old.id(), old);
                    }
                    // Clear any pause, because it only applied to the old version.
                    (entry.is_paused, entry.paused_at) = (false, None);
                }
            }
            Change::Paused(named) => self.pause(&named, Some(position)),
            Change::Resumed(named) => self.pause(&named, None),
            Change::Deleted(Named { name, version }) => {
                let entry = self.entries.get_mut(&name);
                if let Some(entry) = entry
                    && entry.next.take_if(|next| next.number == version).is_some()
                {
                    return;
                }
                if self.entries.get(&name).is_some_and(|entry| entry.current.number == version) {
                    self.entries.remove(&name);
                    self.retired.retain(|(retired, _), _| *retired != name);
                }
            }
            Change::Finished(Named { name, version }) => {
                self.retired.remove(&(name, version));
            }
        }
    }

    fn continue_output(&mut self, checkpoint: OutputCheckpoint) {
        let id = (checkpoint.name, checkpoint.version);
        let current = self.entries.values_mut().map(|entry| &mut entry.current);
        if let Some(version) = current.chain(self.retired.values_mut()).find(|version| version.id() == id) {
            // Never move the checkpoint backwards. A later scavenge can record a lower position, if the
            // events erased by an earlier scavenge make the projection stop sooner.
            version.emits.scavenged_upto = version.emits.scavenged_upto.max(checkpoint.position);
            version.emits.first_revision = checkpoint.emitted;
            version.emits.derived_end = checkpoint.derived_end;
        }
    }

    fn pause(&mut self, named: &Named, at: Option<u64>) {
        if let Some(entry) = self.entries.get_mut(&named.name)
            && entry.current.number == named.version
        {
            entry.is_paused = at.is_some();
            entry.paused_at = at;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns each version's number, with the exclusive start and inclusive end of the input positions for
    /// which it emits output.
    fn windows(registry: &Registry) -> Vec<(u64, Option<u64>, Option<u64>)> {
        let window = |version: &Version| (version.number, version.emits.after, version.emits.upto);
        registry.versions().map(window).collect()
    }

    #[test]
    fn each_event_has_one_version_that_emits_for_it() {
        let rule = "[[rule]]\nemit.type = 'due'";
        let created = |more: &str| Change::Created(format!("name = 'a'\n{more}\n{rule}"));
        let mut registry = Registry::default();
        let mut change = |number, change, expected: &[(u64, Option<u64>, Option<u64>)]| {
            registry.change(change, number, number * 10);
            assert_eq!(windows(&registry), expected, "after event {number}");
        };
        change(1, created(""), &[(1, Some(10), None)]);
        change(2, created("# 2"), &[(1, Some(10), None), (2, None, None)]);
        change(3, Change::Replaced(named(2)), &[(2, Some(30), None), (1, Some(10), Some(30))]);
        change(4, Change::Finished(named(1)), &[(2, Some(30), None)]);
        change(5, Change::Paused(named(2)), &[(2, Some(30), None)]);
        change(6, created("emit_from = 51"), &[(2, Some(30), None), (6, None, None)]);
        change(7, created("emit_from = 51 # 2"), &[(2, Some(30), None), (7, None, None)]);
        change(8, Change::Replaced(named(7)), &[(7, Some(50), None), (2, Some(30), Some(50))]);
        change(9, created("# 3"), &[(7, Some(50), None), (9, None, None), (2, Some(30), Some(50))]);
        change(10, Change::Deleted(named(9)), &[(7, Some(50), None), (2, Some(30), Some(50))]);
        change(11, Change::Deleted(named(7)), &[]);
    }

    fn defined(name: &str, field: &str) -> Change {
        Change::Created(format!("name = '{name}'\n[[rule]]\ncount = '{field}'"))
    }

    fn named(version: u64) -> Named {
        Named { name: "a".to_owned(), version }
    }

    #[test]
    fn new_version_takes_over_with_one_change() {
        let mut registry = Registry::default();
        let mut number = 0;
        let state = |registry: &Registry| {
            let entry = registry.entries().get("a")?;
            Some((entry.current.number, entry.next.as_ref().map(|next| next.number), entry.is_paused))
        };
        for (change, expected) in [
            (Change::Paused(named(1)), None),
            (defined("a", "one"), Some((2, None, false))),
            (Change::Created("name = 'a'".to_owned()), Some((2, None, false))),
            (defined("a", "two"), Some((2, Some(4), false))),
            (defined("a", "three"), Some((2, Some(5), false))),
            (Change::Replaced(named(4)), Some((2, Some(5), false))),
            (Change::Replaced(named(5)), Some((5, None, false))),
            (Change::Paused(named(2)), Some((5, None, false))),
            (Change::Paused(named(5)), Some((5, None, true))),
            (Change::Resumed(named(5)), Some((5, None, false))),
            (Change::Deleted(named(2)), Some((5, None, false))),
            (Change::Deleted(named(5)), None),
            (defined("a", "one"), Some((13, None, false))),
        ] {
            number += 1;
            registry.change(change.clone(), number, number);
            assert_eq!(state(&registry), expected, "{change:?}");
        }
    }
}
