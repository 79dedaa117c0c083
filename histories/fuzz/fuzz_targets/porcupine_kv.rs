//! Fuzzes the reader for Porcupine's key-value histories.
#![no_main]

#[path = "../properties.rs"]
mod properties;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| properties::check(Some(history::Format::PorcupineKv), bytes));
