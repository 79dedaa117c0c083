//! Tests of `checker` and `history` through their public APIs.

mod histories;
mod testkit;
mod verdicts;
