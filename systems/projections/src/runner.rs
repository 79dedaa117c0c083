//! The projections of one node: applies new events to all of them, stores their states, and emits events.
//!
//! This module uses no threads, clocks or network, so the simulator can run the same code.

use std::collections::{BTreeMap, BTreeSet};

use events::{Append, Archive, Bug, Damaged, Event, Expected, Files, View};
use raft::{Bugs, Mono, Wall};

use crate::code::Codes;
use crate::fold::Fold;
use crate::mutants;
use crate::outbox::{AppendSchedule, Outbox};
use crate::rebuild::{Rebuild, RebuildState};
use crate::registry::{Change, Named, Registry};
use crate::scope::Scope;
use crate::storage::{self, SnapshotError, Storage};
use crate::version::{Id, Version};

/// The configuration of a runner.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The Rust projections that definitions can refer to.
    pub codes: Codes,
    /// Overrides the minimum number of events between state files. All nodes must use the same value.
    pub files_every: Option<u64>,
    /// A number that differs between processes. It is only used by a [deliberate
    /// bug](Bug::StateDependsOnMapOrder).
    pub process: u64,
}

impl Options {
    /// Applies `files_every` to a state.
    fn schedule_files(&self, fold: Fold) -> Fold {
        match self.files_every {
            Some(events) => fold.with_files_every(events),
            None => fold,
        }
    }
}

/// All projections of a node.
#[derive(Debug)]
pub struct Runner<S> {
    files: S,
    options: Options,
    registry: Registry,
    running: BTreeMap<Id, Running>,
    /// The registry includes all events up to this position.
    position: u64,
    /// Decides when this node marks replaced versions as finished.
    ends: AppendSchedule,
    /// The version whose output [`appends`](Runner::appends) returned last, for round-robin scheduling.
    served: Option<Id>,
    bugs: Bugs,
}

#[derive(Debug)]
struct Running {
    fold: Fold,
    outbox: Outbox,
    /// The state before the last event, which is only kept for a deliberate bug. See [`mutants::before`].
    before: Option<Fold>,
    rebuild: Option<Rebuild>,
}

impl<S: Storage> Runner<S> {
    /// Creates a runner that hasn't applied any events yet.
    pub fn new(files: S, options: Options) -> Runner<S> {
        Runner {
            files,
            registry: Registry::new(options.codes.clone()),
            options,
            running: BTreeMap::new(),
            position: 0,
            ends: AppendSchedule::default(),
            served: None,
            bugs: Bugs::none(),
        }
    }

    /// Sets the approximate memory limit for each projection version's state, in bytes. A projection stops
    /// before an event that would exceed it. The limit may differ between nodes, because no shared data
    /// depends on it.
    #[must_use]
    pub fn with_max_memory(mut self, bytes: u64) -> Runner<S> {
        self.registry = self.registry.with_max_memory(bytes);
        self
    }

    /// Returns the set of projections as of [`position`](Runner::position).
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns the position up to which the registry is current.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Iterates over the current states of all projection versions.
    pub fn folds(&self) -> impl Iterator<Item = &Fold> {
        self.running.values().map(|running| &running.fold)
    }

    /// Returns the current state of the projection version `id`, if this runner has that version.
    pub fn fold(&self, id: &Id) -> Option<&Fold> {
        self.running.get(id).map(|running| &running.fold)
    }

    /// Returns the number of events that a version has emitted, but that this node hasn't seen in the output
    /// stream yet.
    pub fn waiting(&self, id: &Id) -> usize {
        self.running.get(id).map_or(0, |running| running.outbox.len())
    }

    /// The latest rebuild of this version: the position of the event that requested it, and its progress on
    /// this node.
    pub fn rebuild(&self, id: &Id) -> Option<(u64, RebuildState)> {
        let rebuild = self.running.get(id)?.rebuild.as_ref()?;
        Some((rebuild.request, rebuild.state()))
    }

    /// Saves a version's state to a file now, and returns the state's position. This doesn't affect the
    /// schedule of automatic state files.
    ///
    /// # Errors
    /// The version is gone or has stopped, its output stream contains an event that it didn't emit, or the
    /// file cannot be written.
    pub fn snapshot(&self, id: &Id) -> Result<u64, SnapshotError> {
        let Running { fold, outbox, .. } = self.running.get(id).ok_or(SnapshotError::Gone)?;
        if let Some(failure) = fold.failure() {
            return Err(SnapshotError::Stopped(failure.clone()));
        }
        if outbox.is_blocked() {
            return Err(SnapshotError::OutputBlocked);
        }
        // Saving is safe even if emitted events are still queued, because `storage::latest` ignores the file
        // until those events are stored.
        storage::write(&self.files, fold)?;
        Ok(fold.position())
    }

    /// Returns the storage in which projection states are saved.
    pub fn files(&self) -> &S {
        &self.files
    }

    /// True if emitted events are waiting to be stored, or a replaced version isn't marked as finished yet.
    pub fn has_output(&self) -> bool {
        self.registry.retired().next().is_some()
            || self.running.values().any(|running| !running.outbox.is_empty())
    }

    /// True if there is no work left up to `position`. Every projection has caught up, reached its pause or
    /// failed, all output is stored, and no rebuild is running.
    pub fn is_settled(&self, position: u64) -> bool {
        let is_done = |id: &Id| {
            let Some(Running { fold, outbox, .. }) = self.running.get(id) else { return true };
            let last = self.paused_at(id).unwrap_or(position);
            outbox.is_empty() && (fold.failure().is_some() || fold.position() >= last.min(position))
        };
        self.position == position
            && self.registry.retired().next().is_none()
            && self.running.keys().all(is_done)
            && self.replay_positions().next().is_none()
    }

    /// Returns the event position of the projection version or rebuild that is furthest behind. Versions that
    /// can't advance now, such as failed versions, are ignored.
    pub fn behind(&self) -> Option<u64> {
        let live =
            self.running.iter().filter(|(id, _)| self.can_continue(id)).map(|(_, one)| one.fold.position());
        live.chain(self.replay_positions()).min()
    }

    /// The positions of the rebuilds that are in progress.
    fn replay_positions(&self) -> impl Iterator<Item = u64> {
        self.running.values().filter_map(|running| running.rebuild.as_ref()?.position())
    }

    /// Applies the view's events while `should_continue` returns true. An unreadable event only blocks the
    /// projections that need it. The result doesn't depend on `now`, unless a [bug](Bug::StateDependsOnClock)
    /// is enabled.
    ///
    /// # Errors
    /// Some events cannot be read.
    pub fn advance(
        &mut self,
        view: &View,
        archive: &Archive<impl Files>,
        now: Wall,
        mut should_continue: impl FnMut() -> bool,
    ) -> Result<(), Damaged> {
        self.bugs = view.bugs();
        self.registry.set_bugs(self.bugs);
        if self.registry.update(view, archive)? {
            self.define(view, archive);
            self.ends.moved();
        }
        self.position = view.position();
        let mut result = Ok(());
        for running in self.running.values_mut() {
            result = running.settle(&self.files, view, archive).and(result);
        }
        // Track the positions at which a read has failed, so that this call doesn't retry them.
        let mut stuck = BTreeSet::new();
        while should_continue() {
            // Advance each rebuild by only one page per round, so that rebuilds don't delay new events.
            for Running { fold, rebuild, .. } in self.running.values_mut() {
                if let Some(rebuild) = rebuild
                    && let Some(position) = rebuild.position()
                    && !stuck.contains(&position)
                    && let Err(why) = rebuild.advance(fold, &self.files, (view, archive))
                {
                    stuck.insert(position);
                    result = Err(why);
                }
            }
            let is_replaying = self.replay_positions().any(|position| !stuck.contains(&position));

            let mut behind = self.next_positions(view.position());
            behind.retain(|position, _| !stuck.contains(position));
            if behind.is_empty() && !is_replaying {
                break;
            }
            // Read only one page of events for each group of projections at the same position, so that a new
            // projection doesn't stall the others while it catches up.
            for (position, ids) in behind {
                let events = match view.events_after(archive, position) {
                    Ok(events) => events,
                    Err(why) => {
                        stuck.insert(position);
                        result = Err(why);
                        continue;
                    }
                };
                for id in ids {
                    let last = self.paused_at(&id).unwrap_or(u64::MAX);
                    let events = &events[..events.partition_point(|event| event.position <= last)];
                    let Some(running) = self.running.get_mut(&id) else { continue };
                    running.apply(view, events, (now, self.options.process, self.bugs));
                    result = running.settle(&self.files, view, archive).and(result);
                }
            }
        }
        result
    }

    /// Starts new versions, and drops the versions that are no longer in the registry.
    fn define(&mut self, view: &View, archive: &Archive<impl Files>) {
        let all: BTreeMap<Id, Version> =
            self.registry.versions().map(|version| (version.id(), version.clone())).collect();
        self.running.retain(|id, _| all.contains_key(id));
        for (id, version) in all {
            match self.running.get_mut(&id) {
                Some(running) if running.fold.can_emit_as(&version) => running.fold.emit_for(version.emits),
                // Start a new version. Also restart an existing version if it must now emit output for events
                // that it has already applied.
                _ => drop(self.running.insert(id, self.begin(&version, view, archive))),
            }
        }
        self.files.retain(&|name, version| self.registry.is_gone(name, version));
        self.start_rebuilds(view);
    }

    /// Starts the rebuilds that were requested, and rebuilds outdated states. A new request replaces a
    /// rebuild that is in progress.
    fn start_rebuilds(&mut self, view: &View) {
        for (id, running) in &mut self.running {
            let needs_upgrade = running.needs_upgrade(view);
            let Some(request) = self.registry.rebuild_request(id).or(needs_upgrade.then_some(0)) else {
                continue;
            };
            if running.rebuild.as_ref().is_some_and(|rebuild| rebuild.request == request) {
                continue;
            }
            running.rebuild = Some(if !needs_upgrade && self.files.last_rebuild(id) == Some(request) {
                Rebuild::finished(request)
            } else {
                Rebuild::start(
                    request,
                    self.options.schedule_files(Fold::new(running.fold.version().clone())),
                )
            });
        }
    }

    fn begin(&self, version: &Version, view: &View, archive: &Archive<impl Files>) -> Running {
        let fold = storage::latest(&self.files, version, (view, archive), u64::MAX, &Scope::All);
        let fold = self.options.schedule_files(fold);
        let outbox = Outbox::after(fold.emitted());
        Running { fold: mutants::resumed(fold, self.bugs), outbox, before: None, rebuild: None }
    }

    /// Returns the position at which a version is paused, if any. It is the same on every node and after a
    /// restart. Pausing the current version doesn't stop other versions from being built.
    fn paused_at(&self, (name, version): &Id) -> Option<u64> {
        self.registry.entries().get(name).filter(|entry| entry.current.number == *version)?.paused_at
    }

    fn can_continue(&self, id: &Id) -> bool {
        let Some(running) = self.running.get(id) else { return false };
        running.can_continue() && self.paused_at(id).is_none_or(|last| running.fold.position() < last)
    }

    /// Returns the versions that can run and haven't reached `last`, grouped by their current position.
    fn next_positions(&self, last: u64) -> BTreeMap<u64, Vec<Id>> {
        let mut behind: BTreeMap<u64, Vec<Id>> = BTreeMap::new();
        for (id, running) in &self.running {
            if running.fold.position() < last && self.can_continue(id) {
                behind.entry(running.fold.position()).or_default().push(id.clone());
            }
        }
        behind
    }

    /// Returns up to `max` appends for this node to submit now. They store emitted events, or mark a
    /// replaced version as finished.
    pub fn appends(&mut self, now: Mono, is_leader: bool, max: usize) -> Vec<Append> {
        let mut appends = Vec::new();
        let is_over = |version: &&Version| self.running.get(&version.id()).is_some_and(Running::is_over);
        let over = self.registry.retired().find(is_over);
        if let Some(version) = over.filter(|_| max > 0 && self.ends.is_due(now, is_leader)) {
            let named = Named { name: version.definition.name().to_owned(), version: version.number };
            let expected = Expected::Exactly(self.registry.next().saturating_sub(1));
            // Derive the event's ID from the revision `u64::MAX`, which no emitted event uses. The ID is
            // therefore unique, and the same on every node.
            appends.push(Change::Finished(named).append(version.emitted_id(u64::MAX), expected));
        }
        // Serve the versions round-robin, starting after the version that was served last.
        let last = self.served.take();
        let (mut first, second): (Vec<Id>, Vec<Id>) =
            self.running.keys().cloned().partition(|id| last.as_ref().is_none_or(|last| id > last));
        first.extend(second);
        for id in first {
            // Wait for older versions to finish, so that the emitted events stay in order.
            let waits = self.registry.retired().any(|old| old.definition.name() == id.0 && old.number < id.1);
            let Some(running) = self.running.get_mut(&id).filter(|_| !waits) else { continue };
            if appends.len() >= max {
                break;
            }
            if let Some(append) = running.outbox.next(running.fold.version(), now, is_leader, self.bugs) {
                appends.push(append);
                self.served = Some(id);
            }
        }
        appends
    }
}

impl Running {
    /// True if the projection can apply more events. It can't if it has failed or reached its end, if a state
    /// file is due, or if its outbox is full.
    fn can_continue(&self) -> bool {
        let is_held = self.fold.is_file_due() || self.outbox.is_full();
        self.fold.failure().is_none() && !is_held && !self.has_reached_end()
    }

    /// True if the state is outdated, and can be rebuilt without a request. If the projection has emitted
    /// events, a different state could contradict them, so the operator has to decide.
    fn needs_upgrade(&self, view: &View) -> bool {
        let has_output = view.revision(self.fold.version().output().as_bytes()).is_some();
        self.fold.is_outdated() && !has_output && !self.fold.definition().lacks_code()
    }

    /// True if this version has reached the position at which its successor takes over.
    fn has_reached_end(&self) -> bool {
        self.fold.version().emits.upto.is_some_and(|upto| self.fold.position() >= upto)
    }

    /// True if a replaced version has no work left. A local failure doesn't count, because another node may
    /// continue.
    fn is_over(&self) -> bool {
        let has_failed = self.fold.failure().is_some() && !self.fold.fails_only_here();
        self.outbox.is_empty() && (self.has_reached_end() || has_failed)
    }

    /// Applies events and queues their output. Stops early on a failure, when a state file is due, or when
    /// the outbox is full.
    fn apply(&mut self, view: &View, events: &[Event], (now, process, bugs): (Wall, u64, Bugs)) {
        let upto = self.fold.version().emits.upto.unwrap_or(u64::MAX);
        for event in events.iter().take_while(|event| event.position <= upto) {
            self.before = mutants::before(&self.fold, bugs);
            let event = mutants::received(event, &self.fold, now, bugs);
            let emitted = self.fold.apply_stored(view, &event);
            self.outbox.add(mutants::ordered(emitted, process, bugs));
            if let Some(failure) = self.fold.failure() {
                let (projection, version) = self.fold.version().id();
                tracing::warn!(projection, version, %failure, "a projection has stopped; all others continue");
                return;
            }
            if self.fold.is_file_due() || self.outbox.is_full() {
                return;
            }
        }
    }

    /// Removes stored events from the outbox, and writes a state file if one is due. The outbox must be empty
    /// first, because a restart from the file wouldn't recompute the queued events.
    fn settle(
        &mut self,
        files: &impl Storage,
        view: &View,
        archive: &Archive<impl Files>,
    ) -> Result<(), Damaged> {
        self.outbox.confirm(self.fold.version(), view, archive)?;
        let is_stored = self.outbox.is_empty() || view.bugs().has(Bug::StateFileBeforeEmitted);
        if self.fold.is_file_due() && is_stored {
            let state = mutants::stored(&self.fold, self.before.take());
            // Skip the file if the outbox is blocked. The state's output will never be stored, so the state
            // couldn't be resumed.
            let size = if self.outbox.is_blocked() { 0 } else { storage::store(files, &state) };
            self.fold.count_file(size);
        }
        Ok(())
    }
}
