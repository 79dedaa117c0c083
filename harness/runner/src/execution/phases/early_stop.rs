//! The steps that follow an early end of the main phase: a violation under `--fail-fast`, or a
//! [shortage](crate::execution::resources) of memory, disk space or file descriptors.
//!
//! A read that misses a write doesn't show whether the write is lost. So after a violation the run stops
//! writing, heals the cluster and does its final reads. No write may happen in between, because it could
//! overwrite the missed write.

use std::time::{Duration, Instant};

use history::Key;
use nemesis::Time;

use super::Run;
use super::final_reads::{FINAL_READS, TRIES_PER_NODE};
use super::recovery::AFTER_HEAL;
use crate::error::Error;
use crate::execution::doubt::Reason;
use crate::execution::drive::Drive;
use crate::execution::recorder::Recorder;
use crate::execution::resources::Shortage;

/// A run that stops for lack of memory or disk space is *unknown* if it lasted less than this, and less than
/// half of its time limit.
const MIN_MEANINGFUL_RUN: Duration = Duration::from_secs(10);

impl Run {
    /// Records that the main phase is ending early for lack of resources. The run then heals and checks as
    /// usual.
    pub(super) fn note_shortage(&mut self, shortage: Shortage, recorder: &Recorder) {
        let why = match shortage {
            Shortage::Space(why) => why,
            Shortage::Descriptors(why) => {
                self.state.own_failure = Some(why);
                return;
            }
        };
        let lasted = recorder.time().since(Time::default());
        let planned = self.plan.load.time_limit;
        let note =
            format!("stopped early, after {:.1} of {} s: {why}", lasted.as_secs_f64(), planned.as_secs_f64());
        if lasted < MIN_MEANINGFUL_RUN.min(planned / 2) {
            self.state.doubts.push(Reason::TooFewOps.because(note));
        } else {
            self.state.shortage = Some(note);
        }
    }

    /// Reads the key of a violation at every node, while the faults are still active.
    ///
    /// The online check lags behind the clients, so the write that a read missed has often been overwritten
    /// by now. A node that is still stale also misses the key's latest write, and the final reads can then
    /// show whether that write was lost.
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
