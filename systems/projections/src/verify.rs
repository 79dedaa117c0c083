//! Compares all stored data with a replay of the events: event files, streams, projection states and their
//! output.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use events::audit::{Audit, Fault};
use events::{Archive, Event, Files, NewEvent, View};

use crate::fold::Fold;
use crate::registry::Registry;
use crate::scope::Scope;
use crate::state_file::{self, Digest};
use crate::storage::{self, Storage};
use crate::version::{Id, Version};

/// A state to compare with the result of the replay.
enum Known {
    /// The state file at this position.
    Stored(u64),
    /// The current state: its position and its digest.
    Live(u64, Digest),
}

impl Known {
    fn position(&self) -> u64 {
        match self {
            Known::Stored(position) | Known::Live(position, _) => *position,
        }
    }

    /// Compares this state with a fold at the same position.
    fn check(&self, files: &impl Storage, fold: &Fold) -> Result<(), Fault> {
        let (what, is_same) = match self {
            Known::Stored(position) => {
                let read = storage::read(files, fold.version(), *position, &Scope::All);
                ("state file", read.map(|read| state_file::digest(&read) == state_file::digest(fold)))
            }
            Known::Live(_, digest) => ("live state", Ok(state_file::digest(fold) == *digest)),
        };
        let why = match is_same {
            Ok(true) => return Ok(()),
            Ok(false) => "does not match the events".to_owned(),
            // A missing state file isn't an error, because its version may have been replaced or deleted
            // during the check.
            Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(why) => {
                let ((name, version), position) = (fold.version().id(), self.position());
                format!(
                    "cannot be used: {why}. The events are intact: delete \
                     `projections/{name}/{version}/{position:020}.state` in the data directory, and the node \
                     will recompute the state"
                )
            }
        };
        let (name, version) = fold.version().id();
        let why = format!("the {what} of `{name}`, version {version}, {why}");
        Err(Fault { position: self.position(), why, is_passing: false })
    }
}

/// A version of a projection, computed again from the first event.
struct Replay {
    fold: Fold,
    /// The states that remain to be compared with the replay, sorted by position.
    left: VecDeque<Known>,
    compared: usize,
    /// The buffered events from the output stream, and the next revision to read.
    output: (VecDeque<Event>, u64),
    /// The number of emitted events that were found in the output stream.
    stored: u64,
}

impl Replay {
    fn new(version: &Version, files: &impl Storage, live: Option<&Fold>) -> Replay {
        // Skip the live state if it has failed or hasn't applied any events yet.
        let live = live.filter(|live| live.failure().is_none() && live.position() > 0);
        let live = live.map(|live| Known::Live(live.position(), state_file::digest(live)));
        let stored = files.positions(&version.id()).into_iter().map(Known::Stored);
        let mut left: Vec<Known> = stored.chain(live).collect();
        left.sort_by_key(Known::position);
        let fold = Fold::new(version.clone());
        let output = (VecDeque::new(), version.emits.first_revision);
        Replay { fold, left: left.into(), compared: 0, output, stored: 0 }
    }

    fn apply(
        &mut self,
        event: &Event,
        files: &impl Storage,
        (view, archive): (&View, &Archive<impl Files>),
    ) -> Result<(), Fault> {
        for emitted in self.fold.apply_stored(view, event) {
            self.check_output(&emitted, view, archive)?;
        }
        // Once the replay has stopped, later states can't be checked. Such states exist, for example, if they
        // were written by a build that has the projection's Rust code, and this build lacks it.
        if self.fold.failure().is_some() {
            return Ok(());
        }
        while let Some(known) = self.left.pop_front_if(|known| known.position() <= event.position) {
            known.check(files, &self.fold)?;
            self.compared += 1;
        }
        Ok(())
    }

    /// Compares `emitted` with the next event in the output stream. Succeeds if that event hasn't been stored
    /// yet.
    fn check_output(
        &mut self,
        emitted: &NewEvent,
        view: &View,
        archive: &Archive<impl Files>,
    ) -> Result<(), Fault> {
        let (events, next) = &mut self.output;
        let stream = self.fold.version().output();
        if events.is_empty() {
            let more = view.events_from(archive, stream.as_bytes(), *next);
            events.extend(more.map_err(|why| Fault::unread(self.fold.position(), &why))?);
            *next += events.len() as u64;
        }
        let Some(event) = events.pop_front() else { return Ok(()) };
        self.stored += 1;
        let is_its_stub = view.is_erased(&event) && event.sent.id == emitted.id;
        if is_its_stub || event.sent == *emitted {
            return Ok(());
        }
        let why = format!("event {} of `{stream}` differs from what the projection emits", event.revision);
        Err(Fault { position: event.position, why, is_passing: false })
    }

    fn report(&self) -> String {
        let (name, version) = self.fold.version().id();
        let mut parts = vec![match self.compared {
            0 => "no state to compare yet".to_owned(),
            1 => "1 state matches the events".to_owned(),
            compared => format!("{compared} stored and live states match the events"),
        }];
        let unchecked = self.fold.version().emits.first_revision;
        if unchecked > 0 {
            parts.push(format!("{unchecked} emitted events are from before a scavenge, and are not checked"));
        }
        let emitted = self.fold.emitted() - unchecked;
        if emitted > 0 {
            parts.push(format!("{} emitted events are correct", self.stored));
        }
        let waiting = emitted - self.stored;
        if waiting > 0 {
            parts.push(format!("{waiting} more are not stored yet"));
        }
        if let Some(failure) = self.fold.failure() {
            parts.push(format!("it has {failure}"));
            if !self.left.is_empty() {
                parts.push(format!("{} states after that are not checked", self.left.len()));
            }
        }
        format!("projection    {name}, version {version}: {}", parts.join("; "))
    }
}

/// Verifies the event files, streams, projection states and emitted events, and returns a report. `live` has
/// the current states of projections. `progress` receives the position up to which events were checked, and
/// returns whether to continue.
///
/// `registry` must be empty. It supplies the projections' code and the memory limit.
///
/// # Errors
/// Returns the first inconsistency or read error.
pub fn check(
    view: View,
    archive: &Archive<impl Files>,
    files: &impl Storage,
    (mut registry, live): (Registry, &BTreeMap<Id, Fold>),
    mut progress: impl FnMut(u64) -> bool,
) -> Result<String, Fault> {
    let mut audit = Audit::new(view);
    let (mut number, mut bytes) = (0, 0);
    while let Some(size) = audit.check_file(archive.files(), number + 1)? {
        number += 1;
        bytes += size;
    }
    let mut report = vec![match number {
        0 => "event files   none yet".to_owned(),
        _ => format!("event files   {number} ({} MiB); all hashes match", bytes >> 20),
    }];
    registry.update(audit.view(), archive).map_err(|why| Fault::unread(1, &why))?;
    let replay = |version: &Version| Replay::new(version, files, live.get(&version.id()));
    let mut projections: Vec<Replay> = registry.versions().map(replay).collect();
    loop {
        let events = audit.next(archive)?;
        let Some(last) = events.last() else { break };
        for projection in &mut projections {
            for event in &events {
                projection.apply(event, files, (audit.view(), archive))?;
            }
        }
        if !progress(last.position) {
            break;
        }
    }
    let streams = audit.finish()?;
    let last = audit.view().position();
    let count = audit.view().event_count();
    report.push(format!(
        "events        {count}; positions and revisions are in order\n\
         streams       {streams}; all match their events"
    ));
    report.extend(projections.iter().map(Replay::report));
    report.push(format!("no damage up to position {last}"));
    Ok(report.join("\n"))
}
