//! The simulated disk: what it may lose and what not, and the real log on top of it.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod clock;
mod crashes;
mod log;
mod reference;
mod troubles;
