//! Fuzzes the reader for Jepsen's logs.
#![no_main]

#[path = "../properties.rs"]
mod properties;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| properties::check(Some(history::Format::JepsenLog), bytes));
