//! Tests reading and writing histories in our own format and in other tools' formats, including damaged
//! input.

mod bad_bytes;
mod dropped;
mod edn;
mod encodings;
mod foreign;
mod reading_and_writing;
mod transactions;
