//! Computes how a projection is affected by a [scavenge](events::Scavenge), which permanently erases events.
//! Also ensures that the projection still emits each output event exactly once afterwards.
//!
//! A version is affected if it would have done anything different for an erased or redacted event. Comparing
//! only the final states isn't enough, because queries can ask for past states too.
//!
//! After a restore, nodes replay all events, and the nth emitted event must have revision n in the output
//! stream. With an input missing, the replay would count too few, and would mistake new output for events
//! that are already stored. So the scavenge records a checkpoint: the replay emits nothing up to that
//! position, and continues from the recorded count. The version keeps its output stream, so the consumers of
//! that stream don't have to change.

use std::fmt;

use events::{Event, View};

use crate::fold::{Fold, FoldError};
use crate::registry::{OutputCheckpoint, Registry, SCAVENGED, STREAM};
use crate::version::Version;

/// The effect of a scavenge on one version of a projection. It is displayed as one line for the operator.
#[derive(Debug)]
pub struct ScavengeImpact {
    /// The state without the scavenge.
    old: Fold,
    /// The state with the scavenge. `None` until an event makes a difference.
    new: Option<Fold>,
    paused_at: Option<u64>,
    checkpoint: OutputCheckpoint,
    output_stream: String,
}

/// The reason why a projection prevents a scavenge.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct ScavengeError(Obstacle);

#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error("the projection `{0}` is written in Rust; run the scavenge with the program that has its code")]
    MissingCode(String),
    #[error(
        "the state of the projection `{0}` doesn't fit in memory; use a larger machine, or delete the projection and \
         take a new backup"
    )]
    TooLarge(String),
    #[error(
        "the projection `{0}` has emitted events that are not in this backup yet; stop all writers, wait until \
         `event-store verify` no longer says \"not stored yet\", and take a new backup"
    )]
    PendingOutput(String),
}

impl ScavengeImpact {
    /// Starts the comparison for one of a registry's versions.
    pub fn new(registry: &Registry, version: &Version) -> ScavengeImpact {
        let (name, number) = version.id();
        let entry = registry.entries().get(&name).filter(|entry| entry.current.number == number);
        let old = Fold::new(version.clone());
        ScavengeImpact {
            checkpoint: OutputCheckpoint {
                name,
                version: number,
                position: 0,
                emitted: old.emitted(),
                derived_end: version.emits.derived_end,
            },
            old,
            new: None,
            paused_at: entry.and_then(|entry| entry.paused_at),
            output_stream: version.output(),
        }
    }

    /// Processes the next event of the original store, and checks whether the scavenge changes its effect on
    /// the projection. `copy` is the event after the scavenge, or `None` if the scavenge erases it.
    pub fn compare(&mut self, old_view: &View, event: &Event, copy: Option<&Event>) {
        let is_altered = copy != Some(event) && !old_view.is_erased(event);
        if self.new.is_none() && is_altered && self.has_different_effect(event, copy) {
            self.new = Some(self.old.clone());
        }
        let is_derived = !old_view.is_erased(event) && self.has_different_output(event, copy);
        self.old.apply_stored(old_view, event);
        // Don't pass the projection's own output to the new state, unless that event stopped the old state.
        // The new state may have emitted fewer events, so it would reject valid output as not its own.
        let is_output = event.stream == self.output_stream;
        let stops_old = self.old.failure().is_some_and(|failure| failure.position == event.position);
        if let Some(new) = &mut self.new
            && (!is_output || stops_old)
        {
            new.advance(copy.unwrap_or(event), copy.is_none());
        }

        // Don't advance the checkpoint past a pause, because the version must still emit output for the later
        // events once it is resumed.
        if self.paused_at.is_none_or(|last| event.position <= last) {
            self.checkpoint.position = self.old.position();
            self.checkpoint.emitted = self.old.emitted();
            // If the output is from before an earlier scavenge, a replay can't compute its revision. The
            // count then covers everything that was emitted before that scavenge.
            if is_derived {
                self.checkpoint.derived_end = self.old.emitted();
            }
        }
    }

    /// True if Rust code emits something for the next event that it wouldn't emit after the scavenge. Unlike
    /// a rule, code can copy erased data from its records into the output for an event that isn't erased.
    fn has_different_output(&self, event: &Event, copy: Option<&Event>) -> bool {
        let Some(new) = &self.new else { return false };
        let definition = self.old.definition();
        if !definition.is_code() || self.old.failure().is_some() {
            return false;
        }
        let before = self.old.evaluate(definition, event, false).0.emitted;
        !before.is_empty()
            && before != new.evaluate(definition, copy.unwrap_or(event), copy.is_none()).0.emitted
    }

    fn has_different_effect(&self, event: &Event, copy: Option<&Event>) -> bool {
        if self.old.failure().is_some() {
            // A stopped projection ignores later events. But if it only stopped because this process lacks
            // memory or code, it may have run further in the cluster, so assume that it is affected.
            return self.old.fails_only_here();
        }
        let effect = |event, is_erased| {
            let (changes, result) = self.old.evaluate(self.old.definition(), event, is_erased);
            (changes.is_too_large(), changes.list, changes.emitted, result)
        };
        effect(event, false) != effect(copy.unwrap_or(event), copy.is_none())
    }

    /// True if the scavenge changes a present or past result of this version.
    pub fn is_affected(&self) -> bool {
        self.new.is_some()
    }

    /// Returns the checkpoint event to pass to [`Scavenge::finish`](events::Scavenge::finish) as
    /// `(stream, type, data)`, if this version needs a checkpoint. Call this after comparing all events.
    ///
    /// # Errors
    /// The effect can't be computed here, or emitted events would be lost.
    pub fn finish(
        &self,
        old_view: &View,
    ) -> Result<Option<(&'static str, &'static str, String)>, ScavengeError> {
        let Some(new) = &self.new else { return Ok(None) };
        let name = self.checkpoint.name.clone();
        if self.old.definition().lacks_code() {
            return Err(ScavengeError(Obstacle::MissingCode(name)));
        }
        if self.old.is_too_large() || new.is_too_large() {
            return Err(ScavengeError(Obstacle::TooLarge(name)));
        }
        // No checkpoint is needed if the version never emits, or if it is still being built and has no output
        // yet.
        if !self.old.definition().emits() || self.old.version().emits.after.is_none() {
            return Ok(None);
        }
        let stored = old_view.revision(self.output_stream.as_bytes()).map_or(0, |last| last + 1);
        if stored < self.checkpoint.emitted {
            return Err(ScavengeError(Obstacle::PendingOutput(name)));
        }
        Ok(Some((STREAM, SCAVENGED, serde_json::json!(self.checkpoint).to_string())))
    }

    /// Returns the output stream's name, and the revision after the last event that Rust code derived from
    /// erased data.
    pub(crate) fn derived_output(&self) -> (&str, u64) {
        (&self.output_stream, self.checkpoint.derived_end)
    }
}

impl fmt::Display for ScavengeImpact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, version {}: ", self.checkpoint.name, self.checkpoint.version)?;
        let Some(new) = &self.new else { return f.write_str("not affected") };

        let before = self.old.records();
        let after = new.records();
        let removed = before.iter().filter(|(key, _)| after.get(key).is_none()).count();
        let changed = after.iter().filter(|(key, record)| before.get(key) != Some(record)).count();
        if removed + changed == 0 {
            f.write_str("its history changes, but not its current records")?;
        } else {
            write!(f, "its records change ({removed} removed, {changed} updated)")?;
        }

        match (self.old.failure(), new.failure()) {
            (Some(FoldError { position, .. }), None) => {
                write!(f, "; it no longer stops at position {position}")
            }
            (old, Some(failure)) if old != Some(failure) => write!(f, "; it will be {failure}"),
            _ => Ok(()),
        }
    }
}
