//! The steps that follow a violation under `--fail-fast`.
//!
//! A read that misses a write doesn't show whether the write is lost. So the run stops writing, heals the cluster and
//! does its final reads. No write may happen in between, because it could replace the one that was missed.

use std::time::Instant;

use history::Key;

use super::Run;
use super::final_reads::{FINAL_READS, TRIES_PER_NODE};
use super::recovery::AFTER_HEAL;
use crate::error::Error;
use crate::execution::drive::Drive;
use crate::execution::recorder::Recorder;

impl Run {
    /// Reads the key of the violation at every node while the faults are still active.
    ///
    /// The online check lags behind the clients, so they have often overwritten the missed write by now. A node that is
    /// still wrong misses the key's last write too, and the final reads can tell what became of that one.
    pub(super) async fn read_before_heal(&self, drive: &mut Drive<'_>, key: Key) -> Result<(), Error> {
        drive.drain(&self.cancel).await?;
        // An isolated node may time out, which must not delay the heal for long. So each node gets one try.
        drive.read_at_every_node(&[key], 1, Instant::now() + FINAL_READS, &self.cancel).await?;
        Ok(())
    }

    /// Waits until the healed cluster serves a read, so that the final reads don't use up their tries.
    pub(super) async fn await_reads(&self, drive: &mut Drive<'_>, recorder: &Recorder) -> Result<(), Error> {
        let Some((key, _)) = drive.unsettled_keys().pop() else { return Ok(()) };
        let keys = [key];
        let deadline = Instant::now() + self.service_limit();
        let successes = recorder.counts().ok;
        loop {
            drive.read_at_every_node(&keys, TRIES_PER_NODE, deadline, &self.cancel).await?;
            if recorder.counts().ok > successes || Instant::now() >= deadline || !self.pause(AFTER_HEAL).await
            {
                return Ok(());
            }
        }
    }
}
