//! Simulated runs of all systems.

mod cache;
mod determinism;
mod disk;
mod event_access;
mod events;
mod executions;
mod known_bugs;
mod limits;
mod members;
mod power;
mod revocation;
mod rot;
mod scripts;
mod searching;
mod sessions;
mod shrinking;
mod slow;
mod snapshots;
mod stop;
mod stored_seeds;
mod watches;
mod workloads;

fn is_night() -> bool {
    std::env::var_os("HARNESS_NIGHT").is_some()
}

/// How many seeds a sweep of a correct system has: few in the gate, and four times as many in `.ci/nightly`.
fn seeds(in_gate: u64) -> u64 {
    if is_night() { 4 * in_gate } else { in_gate }
}
