//! Rebuilds a projection by replaying all events from the start, without using its state files.
//!
//! A rebuild is requested by an event in `$projections`, so every node performs it, even a node that was down
//! at the time. The node replays the events into a new state, while the live state keeps serving queries and
//! emitting events. Once the replay has caught up, the new state replaces the live state. The replay's output
//! is counted but not appended, because the live state has already emitted it.
//!
//! The replay only stages its state files, so a failed rebuild changes nothing. At the end, the staged files
//! replace the old files, and the node records the request as done. A node that crashes before then finds the
//! request again, and starts over.
//!
//! A node also rebuilds an [outdated](Fold::is_outdated) state without a request, unless the projection has
//! emitted events.

use std::collections::BTreeSet;

use events::{Archive, Damaged, Files, View};

use crate::fold::{Fold, FoldError};
use crate::storage::{self, Storage};

/// The progress of a rebuild on one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RebuildState {
    /// The rebuild is in progress, and has replayed the events up to this position.
    Replaying(u64),
    /// The rebuild has finished, and queries use the rebuilt state.
    Done,
    /// The rebuild has failed, so the previous state stays in use. The node tries again after a restart.
    Failed(RebuildError),
}

/// The reason why a rebuild failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RebuildError {
    /// An event file is damaged.
    #[error(transparent)]
    Damaged(Damaged),
    /// The replay could not apply an event that the previous state includes.
    #[error("the replay {0}")]
    Stopped(FoldError),
    /// The replay emitted a different number of events from the previous state, so it cannot continue the
    /// output stream.
    #[error(
        "the replay emits {replayed} events, but the projection has emitted {emitted}; use `projection replace` after changing its code"
    )]
    OutputDiffers {
        /// The number of events that the replay emitted.
        replayed: u64,
        /// The number of events that the previous state emitted.
        emitted: u64,
    },
    /// A state file could not be written or removed, with the message of the I/O error.
    #[error("cannot replace the projection's snapshots: {0}")]
    Storage(String),
}

/// The latest rebuild of a projection version on this node. A rebuild replays all events from the start.
#[derive(Debug)]
pub(crate) struct Rebuild {
    /// The position of the event that requested the rebuild, or 0 if there was no request.
    pub(crate) request: u64,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Replaying(Box<Replay>),
    Ended(Result<(), RebuildError>),
}

#[derive(Debug)]
struct Replay {
    fold: Fold,
    /// The positions of the state files that the replay has staged.
    written: BTreeSet<u64>,
}

impl Rebuild {
    /// Returns a rebuild that this node finished before a restart.
    pub(crate) fn finished(request: u64) -> Rebuild {
        Rebuild { request, stage: Stage::Ended(Ok(())) }
    }

    /// Starts a rebuild from an empty state.
    pub(crate) fn start(request: u64, empty: Fold) -> Rebuild {
        let id = empty.version().id();
        tracing::info!(projection = id.0, version = id.1, "rebuilding a projection from the first event");
        let replay = Replay { fold: empty, written: BTreeSet::new() };
        Rebuild { request, stage: Stage::Replaying(Box::new(replay)) }
    }

    /// The position of the replay, if it is in progress.
    pub(crate) fn position(&self) -> Option<u64> {
        match &self.stage {
            Stage::Replaying(replay) => Some(replay.fold.position()),
            Stage::Ended(_) => None,
        }
    }

    pub(crate) fn state(&self) -> RebuildState {
        match &self.stage {
            Stage::Replaying(replay) => RebuildState::Replaying(replay.fold.position()),
            Stage::Ended(Ok(())) => RebuildState::Done,
            Stage::Ended(Err(why)) => RebuildState::Failed(why.clone()),
        }
    }

    /// Replays a page of events, and replaces `live` if the replay has caught up with it.
    ///
    /// # Errors
    /// The events cannot be read at the moment. The next call tries again.
    pub(crate) fn advance(
        &mut self,
        live: &mut Fold,
        files: &impl Storage,
        (view, archive): (&View, &Archive<impl Files>),
    ) -> Result<(), Damaged> {
        let Stage::Replaying(replay) = &mut self.stage else { return Ok(()) };
        let result = match replay.apply_page(live.position(), files, (view, archive)) {
            Err(RebuildError::Damaged(why)) if why.is_passing => return Err(why),
            Err(why) => Err(why),
            Ok(()) if replay.fold.position() < live.position() => return Ok(()),
            Ok(()) => replay.finish(self.request, live, files),
        };
        let (projection, version) = live.version().id();
        match &result {
            Ok(()) => {
                tracing::info!(projection, version, position = live.position(), "a projection was rebuilt");
            }
            Err(why) => {
                tracing::warn!(projection, version, %why, "a rebuild failed; the previous state stays in use");
            }
        }
        self.stage = Stage::Ended(result);
        Ok(())
    }
}

impl Replay {
    /// Applies the next page of events, but none after position `last`.
    fn apply_page(
        &mut self,
        last: u64,
        files: &impl Storage,
        (view, archive): (&View, &Archive<impl Files>),
    ) -> Result<(), RebuildError> {
        if self.fold.position() >= last {
            return Ok(());
        }
        let events = view.events_after(archive, self.fold.position()).map_err(RebuildError::Damaged)?;
        for event in events.iter().take_while(|event| event.position <= last) {
            self.fold.apply_stored(view, event);
            if let Some(failure) = self.fold.failure() {
                return Err(RebuildError::Stopped(failure.clone()));
            }
            if self.fold.is_file_due() {
                let size = storage::stage(files, &self.fold)
                    .map_err(|why| RebuildError::Storage(why.to_string()))?;
                self.fold.count_file(size);
                self.written.insert(event.position);
            }
        }
        Ok(())
    }

    /// Installs the staged state files, and replaces `live` with the rebuilt state. Both states must be at
    /// the same position.
    fn finish(&mut self, request: u64, live: &mut Fold, files: &impl Storage) -> Result<(), RebuildError> {
        if self.fold.emitted() != live.emitted() {
            return Err(RebuildError::OutputDiffers {
                replayed: self.fold.emitted(),
                emitted: live.emitted(),
            });
        }
        let finished = files.finish_rebuild(&live.version().id(), request, &self.written);
        finished.map_err(|why| RebuildError::Storage(why.to_string()))?;

        // Copy the live state's output range, which has gained an end if a new version took over during the
        // replay.
        self.fold.emit_for(live.version().emits);
        std::mem::swap(live, &mut self.fold);
        Ok(())
    }
}
