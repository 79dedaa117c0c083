//! Tests the output, exit codes and errors of the commands that need no running system.

use std::process::{Command, Output, Stdio};

mod bad_input;
mod bench_checker;
mod brokers;
mod conversions;
mod examples;
mod guesses;
pub(crate) mod json_keys;
mod levels;
mod model;
mod online;
mod other_formats;
mod outside_text;
mod pages;
mod parts;
mod past_runs;
mod proof;
mod recorded_runs;
mod shared_inputs;
mod sim;
mod toxiproxy;

const CORPUS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../histories/corpus");
const BAD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../histories/corpus/bad/stale-read.jsonl");
const GOOD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../histories/corpus/good/two-keys.jsonl");

/// Runs the harness in Cargo's temporary directory, because some commands write reports to their working
/// directory.
fn harness(arguments: &[&str]) -> Output {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(arguments).current_dir(env!("CARGO_TARGET_TMPDIR")).stdin(Stdio::null()).output().unwrap()
}

/// Runs the harness, and expects a usage error that contains all of `words`.
fn assert_rejected(arguments: &[&str], words: &[&str]) {
    let output = harness(arguments);
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(254), "{arguments:?}: {said}");
    for word in words {
        assert!(said.contains(word), "{arguments:?} should mention `{word}`: {said}");
    }
}

/// Returns the standard output as a string.
fn words(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}
