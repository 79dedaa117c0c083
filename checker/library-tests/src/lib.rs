//! Integration tests for `checker` and `history`, in `tests/`.
//!
//! Cargo would optimize these tests if they were part of those crates, which makes them slower to build.
