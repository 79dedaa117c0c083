//! Runs clients and faults, and records the history. The result is an [`outcome::ExecutionOutcome`],
//! from which the `results` module derives the verdict.

mod aftermath;
mod any_history;
mod coverage;
mod disk_use;
pub(crate) mod doubt;
pub(crate) mod drive;
mod effects;
mod failover;
pub(crate) mod final_check;
pub(crate) mod findings;
pub(crate) mod invariants;
pub(crate) mod latency;
mod long_history;
mod moments;
mod online_check;
pub(crate) mod open_op;
pub(crate) mod ops;
pub(crate) mod outcome;
pub(crate) mod phases;
pub(crate) mod play;
pub(crate) mod progress;
mod rare_operations;
mod read_round;
pub(crate) mod record;
pub(crate) mod recorder;
pub(crate) mod required_faults;
pub(crate) mod resources;
mod run_info;
mod schedule;
mod script;
mod stalled_election;
pub(crate) mod statistics;
mod violations;

pub use invariants::model::{ModelError, model_of};
pub use schedule::time_for_faults;
