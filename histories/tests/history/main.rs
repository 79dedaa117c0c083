//! Tests of reading and writing histories: our format, those of other tools, and damaged input.

mod bad_bytes;
mod edn;
mod foreign;
mod reading_and_writing;
