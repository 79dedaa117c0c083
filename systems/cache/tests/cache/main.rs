//! Integration tests of the cache crate's public API.

mod ring;
