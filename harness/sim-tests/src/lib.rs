//! This package holds the integration tests for `sim` and `model`, and builds their unit tests. Its library
//! is empty.
//!
//! Cargo compiles a package's tests with that package's optimization settings. `sim` and `model` are
//! optimized even in test builds, so their tests live in this unoptimized package, where they compile several
//! times faster.
