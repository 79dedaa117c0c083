//! Fuzzes format detection, followed by the reader for the detected format.
#![no_main]

#[path = "../properties.rs"]
mod properties;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| properties::check(None, bytes));
