//! Tests of the model checker, and of the bugs that it finds in Raft and in the cache.

mod bugs;
mod cache;
mod checker;

/// Returns the state limit for a search of correct code: `nightly` in nightly CI, and a twentieth of that
/// otherwise.
fn states(nightly: u64) -> u64 {
    if std::env::var_os("HARNESS_NIGHT").is_some() { nightly } else { nightly / 20 }
}
