//! Exports a failure as a script for the Raft cores: their inputs, without time, disks and clients.
//!
//! A script is the shortest description of a protocol failure, and stays valid when the simulator's random
//! choices change. [`raft::script`] executes it.

use std::sync::atomic::{AtomicBool, Ordering};

use raft::Bug;
use raft::script::{Disks, Shape, Wrong};

use crate::checks::outcome::{Breach, SimOutcome};
use crate::panics;
use crate::run::{RunConfig, RunResult};

/// Why a failure can't be exported as a Raft script.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoScript {
    /// The failure is not a violation of a Raft invariant.
    #[error("the failure is outside the Raft core")]
    NotInCore,
    /// Replaying the recorded inputs on the Raft cores alone violates no invariant.
    #[error(
        "with the same inputs, the Raft cores alone violate no invariant: a disk or a layer above them is part of the cause"
    )]
    NothingBroken,
    /// The script's cluster cannot be started in this build.
    #[error(transparent)]
    Wrong(#[from] Wrong),
}

/// Exports a failed run as a Raft script. The run must have recorded the inputs to its Raft cores.
pub(crate) fn export(config: &RunConfig, result: &RunResult, stop: &AtomicBool) -> Result<String, NoScript> {
    let SimOutcome::Broken(Breach::Invariant(violation)) = &result.outcome else {
        return Err(NoScript::NotInCore);
    };
    let shape = Shape {
        nodes: config.nodes,
        append: Some(config.settings.append),
        window: Some(config.settings.window),
        tail: config.settings.snapshots.map(|(_, usual, ..)| usual),
        lease: config.settings.lease,
        disks: Disks::Slow,
        bugs: Bug::ALL.into_iter().filter(|bug| config.bugs.has(*bug)).collect(),
    };
    let script = panics::caught(|| {
        raft::script::export(&shape, &result.moves, violation.property(), &|| stop.load(Ordering::Relaxed))
    });
    script.unwrap_or_else(|said| panic!("{said}"))?.ok_or(NoScript::NothingBroken)
}
