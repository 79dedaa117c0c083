//! All integration tests of this crate in one binary, which saves link time.

mod auth;
mod check;
mod codec;
mod leases;
mod reference;
mod semantics;
mod snapshots;
mod strategies;
mod watches;

/// Configures a property test to run `at_night` cases in nightly CI, and a sixth as many otherwise.
fn cases(at_night: u32) -> proptest::test_runner::Config {
    let is_night = std::env::var_os("HARNESS_NIGHT").is_some();
    proptest::test_runner::Config::with_cases(if is_night { at_night } else { at_night / 6 })
}
