//! Tests of `checker::testkit`. The library guide quotes `queue` and `async_queue`.
#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test")]

mod assertions;
mod async_queue;
mod oracle;
mod queue;
mod recorder;
mod search;
mod stress;
