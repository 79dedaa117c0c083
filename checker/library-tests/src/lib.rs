//! Integration tests for the `checker` and `history` crates, in `tests/`.
//!
//! Those crates are compiled with optimizations. The tests have their own package so that they aren't, which
//! makes them faster to build.
