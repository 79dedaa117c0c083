//! Submits the Raft core's writes to the write-ahead log, and handles the results of disk operations.

use std::io;
use std::time::Duration;

use raft::{Input, Now, PersistId, StateMachine};
use wal::{Completion, Disk, Source, Ticket};

use super::Replica;
use crate::interface::{Discarded, Effects, Timer, Wait};

/// How long the disk must be idle before the log records that it is fully synced. See [`wal::Wal::idle`].
const IDLE: Duration = Duration::from_millis(10);

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Returns the ID of the Raft core's latest write request, or `None` if all requests are durable.
    pub(super) fn last_write(&self) -> Option<PersistId> {
        if self.unwritten.0.is_empty() { self.writing } else { Some(self.unwritten.1) }
    }

    pub(super) fn write(&mut self, effects: &mut Effects<M::Reply>) {
        if self.raft.leader().is_none() {
            self.reject_parked(effects);
        }
        if self.writing.is_some() || self.unwritten.0.is_empty() {
            return;
        }
        self.forget_segments();
        let group = std::mem::take(&mut self.unwritten.0);
        self.writing = Some(self.unwritten.1);
        if let Err(why) = self.wal.append(group) {
            self.halt(why.into(), effects);
        }
    }

    /// Deletes the log segments that the Raft core has compacted. Keeps the entry just before the next queued
    /// write, because the log checks that the write follows that entry.
    pub(crate) fn forget_segments(&mut self) {
        let base = self.raft.log().base().index();
        let continued = self.unwritten.0.after().map_or(base, |after| after.index);
        self.wal.forget(base.min(continued));
    }

    pub(super) fn on_disk(
        &mut self,
        now: Now,
        ticket: Ticket,
        result: io::Result<()>,
        effects: &mut Effects<M::Reply>,
    ) {
        match self.wal.completed(ticket, result) {
            Some(Completion::Failed(why)) => self.halt(why.into(), effects),
            Some(Completion::Durable(_)) => self.on_durable(now, effects),
            Some(Completion::Written(source)) => self.on_draft_written(source, effects),
            Some(Completion::GivenUp(source, failure)) => self.on_draft_given_up(source, failure),
            Some(Completion::Filed(Source::Taken)) => self.continue_storing(),
            Some(Completion::Filed(Source::Fetched)) => self.continue_fetching(effects),
            Some(Completion::FilingGivenUp(Source::Taken, _)) => self.store_later(),
            Some(Completion::FilingGivenUp(Source::Fetched, _)) => self.stop_fetching(Discarded::Disk),
            Some(Completion::Attached(source, number, attachment)) => {
                self.on_attached(source, (number, attachment), effects);
            }
            Some(Completion::Snapshot(source, checkpoint)) => {
                self.on_snapshot(now, source, checkpoint, effects);
            }
            None => {}
        }
    }

    fn on_durable(&mut self, now: Now, effects: &mut Effects<M::Reply>) {
        let Some(written) = self.writing.take() else { return };
        while self.held.front().is_some_and(|(needs, _)| *needs <= written) {
            effects.send.extend(self.held.pop_front().map(|(_, envelope)| envelope));
        }
        self.drive(now, Input::Persisted(written), effects);
        if self.last_write().is_none() {
            effects.arm.insert(Timer::Idle, Wait::Exactly(IDLE));
        }
    }

    pub(super) fn on_idle(&mut self) {
        if self.last_write().is_none() {
            self.wal.idle();
        }
    }
}
