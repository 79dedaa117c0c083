//! The integration tests of `sim` and `model`. The library is empty.
//!
//! Cargo compiles the tests of a package with that package's settings. `sim` and `model` are optimized even in test builds,
//! so their tests live in this unoptimized package, where they compile several times faster.
