//! Tests of the model checker, and of the bugs that it finds in Raft and in the cache.

mod bugs;
mod cache;
mod checker;

/// Returns the state limit for a search of correct code: `at_night` in nightly CI, and a twentieth of that
/// otherwise.
fn states(at_night: u64) -> u64 {
    if std::env::var_os("HARNESS_NIGHT").is_some() { at_night } else { at_night / 20 }
}
