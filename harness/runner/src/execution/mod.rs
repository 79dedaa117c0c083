//! The course of a run: clients, faults, the recorded history, and the verdict.

mod conclude;
pub mod drive;
pub mod execute;
mod failover;
mod moments;
mod online_check;
pub(crate) mod open_op;
pub(crate) mod ops;
mod own_faults;
pub mod play;
pub mod recorder;
mod run_record;
mod schedule;
mod untyped;
mod verdict;

pub use schedule::time_for_all;
