//! Applies events to the state of a projection.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use events::{Event, EventId, NewEvent, View};
use history::printable;
use raft::Wall;
use raft::chunks::Map;

use crate::changes::{Change, Changes, Emitted};
use crate::definition::Definition;
use crate::memory;
use crate::scope::Scope;
use crate::value::Value;
use crate::version::{Author, Version, Window};

/// A projection's state for one key, as a map from field names to values.
pub type Record = BTreeMap<String, Value>;

/// The default minimum number of events that a projection applies before it saves its state to another file.
const MIN_EVENTS_PER_FILE: u64 = 1 << 17;
/// A state file is due only once the new events total this multiple of the last state file's size. All state
/// files except the newest therefore take at most a quarter as much space as the events.
const MIN_SIZE_RATIO: u64 = 4;

/// A projection and the state that it has computed so far. Clones are cheap, because the records are
/// copy-on-write.
#[derive(Clone, PartialEq, Debug)]
pub struct Fold {
    version: Version,
    position: u64,
    /// The ID and timestamp of the last applied event.
    last: (EventId, Wall),
    records: Map<Arc<Record>>,
    /// About how much memory the records take, in bytes.
    memory: u64,
    /// How many events were emitted.
    emitted: u64,
    /// The keys whose records are computed. Changes to other records are skipped.
    scope: Scope,
    since_file: Scanned,
    failure: Option<FoldError>,
    /// True if the projection has stopped because its state exceeded this node's memory limit.
    is_too_large: bool,
    is_outdated: bool,
}

/// The counters that decide when the next state file is due: the number and size of the events since the last
/// file, and that file's size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Scanned {
    events: u64,
    bytes: u64,
    last_file: u64,
    /// The minimum number of events between state files. The default is [`MIN_EVENTS_PER_FILE`].
    min_events: u64,
}

/// The contents of a state file.
pub(crate) struct State {
    pub(crate) position: u64,
    pub(crate) last: (EventId, Wall),
    pub(crate) emitted: u64,
    pub(crate) records: Map<Arc<Record>>,
    /// About how much memory the records take, in bytes.
    pub(crate) memory: u64,
    /// The size of the file.
    pub(crate) size: u64,
    /// See [`Fold::is_outdated`].
    pub(crate) is_outdated: bool,
}

/// The error that stopped a projection, with the event that caused it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "stopped at position {position}, event `{}` in stream `{}`: {}",
    printable(kind),
    printable(stream),
    printable(why)
)]
pub struct FoldError {
    /// The position of the event that cannot be applied.
    pub position: u64,
    /// The event's type.
    pub(crate) kind: String,
    /// The event's stream.
    pub(crate) stream: String,
    /// The reason why the event can't be applied.
    pub why: String,
}

/// The metadata of the events that are emitted for `source`.
pub(crate) fn output_metadata(source: &Event) -> String {
    format!(r#"{{"$causationId":"{}"}}"#, source.sent.id)
}

impl Fold {
    /// Creates an empty state, positioned before the first event.
    pub fn new(version: Version) -> Fold {
        let (last, records) = (Default::default(), Map::default());
        let emitted = version.emits.first_revision;
        let state = State { position: 0, last, emitted, records, memory: 0, size: 0, is_outdated: false };
        Fold::resume(version, state, Scope::All)
    }

    /// Resumes from a stored state, computing only the records in `scope`.
    pub(crate) fn resume(version: Version, state: State, scope: Scope) -> Fold {
        let State { position, last, emitted, records, memory, size, is_outdated } = state;
        let since_file = Scanned { events: 0, bytes: 0, last_file: size, min_events: MIN_EVENTS_PER_FILE };
        let (failure, is_too_large) = (None, false);
        Fold {
            version,
            position,
            last,
            records,
            memory,
            emitted,
            scope,
            since_file,
            failure,
            is_too_large,
            is_outdated,
        }
    }

    /// Restricts further changes to the records in `scope`.
    #[must_use]
    pub(crate) fn within(mut self, scope: Scope) -> Fold {
        self.scope = scope.for_definition(&self.version.definition);
        self
    }

    /// Sets the minimum number of events between state files.
    #[must_use]
    pub(crate) fn with_files_every(mut self, events: u64) -> Fold {
        self.since_file.min_events = events;
        self
    }

    /// Returns a copy without the records, so that holding it doesn't force later changes to copy shared
    /// data.
    #[must_use]
    pub fn without_records(&self) -> Fold {
        Fold { records: Map::default(), ..self.clone() }
    }

    /// Returns the projection's definition.
    pub fn definition(&self) -> &Arc<Definition> {
        &self.version.definition
    }

    /// The version of the projection.
    pub fn version(&self) -> &Version {
        &self.version
    }

    /// Returns the scope of the records that the fold computes.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Returns the position of the last applied event.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the ID and timestamp of the last applied event. Comparing them with the event store detects a
    /// saved state that was computed from different events.
    pub(crate) fn last(&self) -> (EventId, Wall) {
        self.last
    }

    /// About how much memory the records take, in bytes.
    pub fn memory(&self) -> u64 {
        self.memory
    }

    /// How many events the projection has emitted.
    pub fn emitted(&self) -> u64 {
        self.emitted
    }

    /// Returns the error that stopped the projection, if any.
    pub fn failure(&self) -> Option<&FoldError> {
        self.failure.as_ref()
    }

    /// True if the fold failed by exceeding this node's memory limit. Its records have been dropped, but the
    /// projection may still run on other nodes.
    pub fn is_too_large(&self) -> bool {
        self.is_too_large
    }

    /// True if this state may differ from a replay of its events, because an older release computed part of
    /// it.
    ///
    /// Up to release 0.1.5, an append to a field that wasn't a list overwrote the field. Only Rust code can
    /// make such an append, because rules can change a field in just one way.
    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// True if the failure is specific to this node, because it lacks the memory or the Rust code. Other
    /// nodes may still be running the projection.
    pub(crate) fn fails_only_here(&self) -> bool {
        self.is_too_large || self.definition().lacks_code()
    }

    /// The record of a key, if there is one.
    pub fn record(&self, key: &str) -> Option<&Record> {
        self.records.get(key.as_bytes()).map(|record| &**record)
    }

    /// All records, in the order of their keys.
    pub fn records(&self) -> &Map<Arc<Record>> {
        &self.records
    }

    /// Returns the records in `scope` in key order, starting after the key `behind`.
    pub fn records_from<'a>(
        &'a self,
        behind: Option<&'a str>,
        scope: &'a Scope,
    ) -> impl Iterator<Item = (&'a str, &'a Record)> {
        let first = Bound::Included(scope.first().as_bytes());
        let behind = behind.filter(|behind| *behind >= scope.first());
        let from = behind.map_or(first, |behind| Bound::Excluded(behind.as_bytes()));
        let rows = self.records.range((from, Bound::Unbounded));
        let rows = rows.map(|(key, record)| (std::str::from_utf8(key).unwrap_or_default(), &**record));
        rows.take_while(|(key, _)| scope.has(key))
    }

    /// True if it is time to save the state to a file. The decision depends only on the events, so every node
    /// saves at the same positions.
    pub(crate) fn is_file_due(&self) -> bool {
        let Scanned { events, bytes, last_file, min_events } = self.since_file;
        events >= min_events && bytes >= MIN_SIZE_RATIO * last_file
    }

    /// Starts counting toward the next state file. `size` is the size of the file that was due, even if
    /// writing it failed.
    pub(crate) fn count_file(&mut self, size: u64) {
        self.since_file = Scanned { events: 0, bytes: 0, last_file: size, ..self.since_file };
    }

    /// True if this state's output matches what `version` would have emitted up to the same position.
    pub(crate) fn can_emit_as(&self, version: &Version) -> bool {
        !version.definition.emits() || version.continues(self.position, self.version.emits.after)
    }

    /// Checks whether a definition can replace this version without losing or repeating emitted events.
    /// `paused_at` is the position at which this version was paused, if it is.
    ///
    /// # Errors
    /// The replacement is unsafe. The message explains what to change.
    pub fn check_successor(&self, new: &Definition, paused_at: Option<u64>) -> Result<(), String> {
        let old = self.definition();
        // Don't replace an emitting version that has hit the memory limit. The new version would wait for the
        // old version to finish its output, which may be impossible on every node.
        if self.is_too_large && old.emits() {
            return Err("the current version has stopped at the memory limit of this node, and other nodes may have emitted more events. Restart this node with a higher --max-projection-state, or delete the projection and create it again with `emit_from`".to_owned());
        }
        if new.emit_from.is_some() && new.emit_from == old.emit_from {
            return Err("`emit_from` is still that of the current version, whose events would be emitted again. Remove it, or change it if you want that".to_owned());
        }
        let stopped = self.failure.as_ref().map(|failure| ("has stopped", failure.position));
        let paused = paused_at.map(|position| ("is paused", position + 1));
        let Some((why, position)) = stopped.or(paused).filter(|_| new.emits() && new.emit_from.is_none())
        else {
            return Ok(());
        };
        if old.lacks_code() {
            return Err(
                "this node lacks the code of the current version, so it doesn't know which events that \
                 version emitted. Run the command on a node that has the code"
                    .to_owned(),
            );
        }
        // Require `emit_from` if the old version produces output, because the output would otherwise have a
        // gap. A Rust projection may have no output at all, so it only counts once it has emitted an event.
        if old.emits_by_rules() || self.emitted > 0 {
            let Window { after, scavenged_upto, .. } = self.version.emits;
            let first = position.max(after.map_or(0, |after| after.max(scavenged_upto) + 1));
            return Err(format!(
                "the current version {why}, and has emitted nothing for the events from position {first} on. Add `emit_from = {first}` at the top of the definition, or a later position to leave events out"
            ));
        }
        Ok(())
    }

    /// Sets the range of input events for which the projection emits output.
    pub(crate) fn emit_for(&mut self, window: Window) {
        self.version.emits = window;
    }

    /// Applies the next event. Returns the events that the projection emits for it.
    pub fn apply(&mut self, event: &Event) -> Vec<NewEvent> {
        self.advance(event, false)
    }

    /// Applies the next event like `apply`, but skips the event if its contents were permanently erased by a
    /// scavenge.
    pub(crate) fn apply_stored(&mut self, view: &View, event: &Event) -> Vec<NewEvent> {
        self.advance(event, view.is_erased(event))
    }

    /// Computes the effect of the next event, without changing the state.
    pub(crate) fn evaluate<'a>(
        &self,
        definition: &'a Definition,
        event: &Event,
        is_erased: bool,
    ) -> (Changes<'a>, Result<(), String>) {
        let room = self.version.max_memory.saturating_sub(self.memory);
        let output = (self.version.emits_for(event.position), self.version.needs_output_for(event.position));
        let mut changes = Changes::new(self.records.clone(), output, room);
        let result = match self.version.author_of(&event.stream) {
            Author::Other if !is_erased => definition.apply(event, &mut changes),
            // Check the projection's own output even if it was erased, because an erased event keeps its ID
            // and revision.
            Author::Own => self.check_output(event),
            Author::Other | Author::OtherVersion => Ok(()),
        };
        (changes, result)
    }

    /// Applies the next event, and returns the events to emit. An erased event only advances the position.
    pub(crate) fn advance(&mut self, event: &Event, is_erased: bool) -> Vec<NewEvent> {
        if self.failure.is_some() {
            return Vec::new();
        }
        let definition = Arc::clone(&self.version.definition);
        let (changes, applied) = self.evaluate(&definition, event, is_erased);
        self.is_too_large = applied.is_ok() && changes.is_too_large();
        let Changes { list, emitted, records, .. } = changes;
        // Drop the shared reference first, or changing the records would copy them.
        drop(records);
        let applied = if self.is_too_large { Err(self.give_up_records()) } else { applied };
        if let Err(why) = applied {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let (kind, stream) = (text(&event.sent.kind), text(&event.stream));
            self.failure = Some(FoldError { position: event.position, kind, stream, why });
            return Vec::new();
        }
        self.position = event.position;
        self.last = (event.sent.id, event.stamp);
        self.since_file.events += 1;
        self.since_file.bytes += event.size() as u64;
        for (key, field, change) in list {
            if self.scope.has(&key) {
                self.change(key, field, change);
            }
        }
        // Discard output that was already stored before a scavenge. It still had to be computed above,
        // because an error in the output can make a rule skip the event.
        if event.position <= self.version.emits.scavenged_upto {
            return Vec::new();
        }
        emitted.into_iter().map(|emitted| self.number(event, emitted)).collect()
    }

    /// Frees the memory of a state that is too large, and returns the reason for the failure.
    fn give_up_records(&mut self) -> String {
        self.records = Map::default();
        self.memory = 0;
        let max = self.version.max_memory >> 20;
        format!(
            "with it, the state would take more than {max} MiB of memory, the limit of this node. To continue, restart the node with a higher --max-projection-state"
        )
    }

    fn change(&mut self, key: String, field: &str, change: Change) {
        if matches!(change, Change::Remove) {
            self.memory -= self.record(&key).map_or(0, |record| memory::of_record(&key, record));
            self.records.remove(key.as_bytes());
        } else if let Some(record) = self.records.get_mut(key.as_bytes()) {
            change.apply(Arc::make_mut(record), field, &mut self.memory);
        } else {
            let mut record = Record::new();
            self.memory += memory::of_empty_record(&key);
            change.apply(&mut record, field, &mut self.memory);
            self.records.insert(Bytes::from(key), Arc::new(record));
        }
    }

    /// Builds the next output event, with an ID derived from its revision in the output stream.
    fn number(&mut self, source: &Event, Emitted { kind, data }: Emitted) -> NewEvent {
        let id = self.version.emitted_id(self.emitted);
        self.emitted += 1;
        let metadata = output_metadata(source);
        NewEvent { id, kind, is_json: true, metadata: metadata.into(), data }
    }

    /// Checks that an event in the output stream was emitted by this projection, which must be the stream's
    /// only writer.
    fn check_output(&self, event: &Event) -> Result<(), String> {
        let is_own =
            event.revision < self.emitted && event.sent.id == self.version.emitted_id(event.revision);
        if is_own { Ok(()) } else { Err("the projection did not emit this event into its output".to_owned()) }
    }

    /// Takes the position from `other` without changing the records. Used by [`mutants`](crate::mutants).
    pub(crate) fn at_position_of(mut self, other: &Fold) -> Fold {
        (self.position, self.last) = (other.position, other.last);
        self
    }

    /// Moves the position back by one without changing the records. Only a deliberate bug in
    /// [`mutants`](crate::mutants) uses this.
    pub(crate) fn step_back(&mut self) {
        self.position = self.position.saturating_sub(1);
    }
}
