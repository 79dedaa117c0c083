//! Progress of a run, to show it while it goes on.

use std::path::Path;
use std::time::Duration;

use nemesis::NodeId;
use strum::IntoStaticStr;

use crate::execution::recorder::Counts;

/// The phase of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Phase {
    /// Nodes start.
    Starting,
    /// Clients invoke ops and faults are injected.
    Running,
    /// All faults are healed, and the cluster gets time to recover.
    Healing,
    /// Every key is read once more.
    #[strum(serialize = "final reads")]
    FinalReads,
    /// Nodes stop.
    Stopping,
    /// The history is checked.
    Checking,
}

impl Phase {
    /// Its name for users.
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
    /// The active faults, for users.
    pub faults: Vec<String>,
    /// The current leader, if known.
    pub leader: Option<NodeId>,
}

/// Receives the progress of a run. It is called from several threads, and must return quickly.
pub trait Progress: Send + Sync {
    /// The plan was accepted; the run has this folder.
    fn begun(&self, _seed: u64, _folder: &Path) {}
    /// The next phase began.
    fn phase(&self, _phase: Phase) {}
    /// Describes the current step of a phase, such as the wait for an invariant.
    fn activity(&self, _line: &str) {}
    /// A fault was injected, healed or not possible, as a line for users.
    fn fault(&self, _time: Duration, _line: &str) {}
    /// What the run is about to change outside its own processes.
    fn announce(&self, _line: &str) {}
    /// Something that the user should know before the run ends. The report has it as a note, too.
    fn warning(&self, _line: &str) {}
    /// The run lasts this much longer than planned, since it has waited for failovers.
    fn extended(&self, _overtime: Duration) {}
    /// The current state, several times a second.
    fn tick(&self, _live: &Live) {}
}

/// Ignores all progress.
pub struct Silent;

impl Progress for Silent {}
