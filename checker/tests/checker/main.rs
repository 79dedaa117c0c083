//! Tests of `checker` and `history` through their public APIs.

mod evidence;
mod histories;
mod testkit;
mod verdicts;
