//! Tests of reading and writing histories: our format, those of other tools, and damaged input.

mod bad_bytes;
mod dropped;
mod edn;
mod foreign;
mod reading_and_writing;
mod transactions;
