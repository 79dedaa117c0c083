//! Simulated runs of all systems.

mod cache;
mod determinism;
mod events;
mod executions;
mod limits;
mod members;
mod power;
mod rot;
mod scripts;
mod sessions;
mod shrinking;
mod slow;
mod snapshots;
mod stop;
mod watches;
