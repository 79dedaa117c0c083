//! Loads the simulator's findings from earlier releases, which saved only a replay file.

use std::time::Duration;

use sim::{ReplayFile, System};

use super::Sweep;
use crate::sim::arguments::RATE;

impl Sweep {
    /// Reconstructs the flags from a replay file.
    pub(super) fn from_replay(file: &ReplayFile) -> Sweep {
        let sweep = Sweep {
            system: file.simulated().map_or("", System::name).to_owned(),
            options: Vec::new(),
            workload: file.workload.clone(),
            nodes: file.nodes,
            concurrency: file.concurrency,
            rate: RATE,
            time_limit: Duration::ZERO,
            faults: String::new(),
            schedule: None,
            bugs: file.bugs.clone(),
            seed: file.seed,
        };
        sweep.focused_on(file)
    }
}
