//! Simulated runs of all systems.

mod bit_flips;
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

fn is_nightly() -> bool {
    std::env::var_os("HARNESS_NIGHT").is_some()
}

/// Returns the number of seeds for a sweep of a correct system: `nightly` in nightly CI, and an eighth of
/// that otherwise.
fn seeds(nightly: u64) -> u64 {
    if is_nightly() { nightly } else { nightly.div_ceil(8) }
}
