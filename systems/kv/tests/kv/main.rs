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

/// Configures a property test to run `nightly` cases in nightly CI, and a sixth as many otherwise.
fn cases(nightly: u32) -> proptest::test_runner::Config {
    let is_nightly = std::env::var_os("HARNESS_NIGHT").is_some();
    proptest::test_runner::Config::with_cases(if is_nightly { nightly } else { nightly / 6 })
}
