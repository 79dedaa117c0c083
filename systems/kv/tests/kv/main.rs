//! All integration tests of this crate in one binary, which saves link time.

mod check;
mod codec;
mod leases;
mod reference;
mod semantics;
mod snapshots;
mod strategies;
mod watches;
