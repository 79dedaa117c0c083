//! Live progress reporting for a run.

use std::path::Path;
use std::time::Duration;

use nemesis::NodeId;
use strum::IntoStaticStr;

use crate::execution::recorder::Counts;

/// The phase of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Phase {
    /// The nodes are starting.
    Starting,
    /// Clients invoke ops and faults are injected.
    Running,
    /// All faults are healed, and the cluster gets time to recover.
    Healing,
    /// Every key is read once more.
    #[strum(serialize = "final reads")]
    FinalReads,
    /// The nodes are being stopped.
    Stopping,
    /// The history is checked.
    Checking,
}

impl Phase {
    /// Returns the display name of the phase.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// The current state of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Live {
    /// The time since the clients began.
    pub time: Duration,
    /// The outcomes of all ops so far.
    pub counts: Counts,
    /// Descriptions of the active faults.
    pub faults: Vec<String>,
    /// The current leader, if known.
    pub leader: Option<NodeId>,
}

/// Receives the progress of a run. It is called from several threads, and must return quickly.
pub trait Progress: Send + Sync {
    /// Reports that the plan was accepted, with the seed and the run directory.
    fn begun(&self, _seed: u64, _directory: &Path) {}
    /// Reports that a new phase has begun.
    fn phase(&self, _phase: Phase) {}
    /// Describes the current step of a phase, such as the wait for an invariant.
    fn activity(&self, _line: &str) {}
    /// Reports that a fault was injected, healed or skipped.
    fn fault(&self, _time: Duration, _line: &str) {}
    /// Shows a line before the clients start, such as a change that the run is about to make outside its own
    /// processes.
    fn announce(&self, _line: &str) {}
    /// Warns the user before the run ends. The warning also appears as a note in the report.
    fn warning(&self, _line: &str) {}
    /// Reports how much longer than planned the run will last, because it waited for failovers.
    fn extended(&self, _overtime: Duration) {}
    /// Reports the current state. Called several times a second.
    fn tick(&self, _live: &Live) {}
}

/// Ignores all progress.
pub struct Silent;

impl Progress for Silent {}
