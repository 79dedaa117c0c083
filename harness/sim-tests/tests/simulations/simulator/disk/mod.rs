//! Tests of the simulated disk's crash model, and of the real log running on it.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod clock;
mod crashes;
mod faults;
mod log;
mod reference;
