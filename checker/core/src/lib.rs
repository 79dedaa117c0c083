//! The searches, rules and models that decide whether a history is valid.
//!
//! Users depend on the crate `checker`, which re-exports this API and adds the test kit, the diagnosis and
//! the figures. This crate is optimized even in the `dev` profile, so every line here slows down the first
//! build. Code that only presents a verdict belongs in `checker`.
//!
//! The main modules are:
//! - [`interface`](Model) defines the traits for checkers and models.
//! - `models` contains the data types, such as [`register`], each with its model or its dedicated checker.
//! - `span` represents ops as time intervals, and defines how checkers treat each outcome (`ok`, `fail`,
//!   `info`).
//! - `linearizable` checks histories of any data type that has a model, and [`step_function`] checks them
//!   against a plain function.
//! - `engine` contains the algorithms that look for a valid order. Prechecks catch simple contradictions, and
//!   `rules` checks some data types without a search. `frontier` is the general search, and tests check it
//!   against the simpler `wgl` search.
//! - `evidence` verifies the order that was found, or reduces a contradiction to a few ops and explains it.
//! - [`scan`] finds the lost writes and stale reads of a whole history, for its diagnosis.
//! - `testing` provides a brute-force checker and deliberate checker bugs.
#![forbid(unsafe_code)]

mod assessment;
mod engine;
mod evidence;
// The unit tests compile the generators of `checker` as their own module. As a dependency, `checker` would
// generate the ops of a second copy of this crate.
#[cfg(test)]
#[expect(dead_code, unreachable_pub, reason = "the tests use only a part of this public API")]
#[path = "../../src/generate/mod.rs"]
mod generate;
mod interface;
mod linearizable;
mod models;
pub mod scan;
mod span;
pub mod step_function;
mod testing;
mod verdict;

pub use assessment::{Assessment, Fates, Property};
pub use engine::setup::{Choice, Reductions, Setup};
pub use evidence::certificate::NotALinearization;
pub use evidence::explain::{Explanation, Refuted};
pub use evidence::isolation::{Dependency, DependencyKind, IsolationAnomaly};
pub use evidence::names::Names;
pub use evidence::proof;
pub use evidence::shrink::MAX_NEEDED;
pub use interface::{Audit, Budget, Caveat, Checker, Interval, Model, NextStates, RetOf, TimeUse};
pub use linearizable::Linearizable;
pub use models::{
    async_set, bank, cached, counter, events, kv, lock, log, mutex, projection, register, set, unique_ids,
    watch,
};
pub use span::Span;
pub use testing::linearization::verify_linearization;
pub use verdict::{By, KeyOrder, Linearization, Standing, Verdict, Why, Witness, WitnessOp};
