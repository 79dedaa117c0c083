//! Checks recorded histories: are they linearizable with respect to a data type?
//!
//! A checker sees only the history, that is what clients asked and were answered: no cluster, no log, no code
//! of the system. [`Verdict::Valid`] comes with an order of the ops that explains every answer,
//! [`Verdict::Invalid`] with the ops that contradict each other, [`Verdict::Unknown`] with the budget that
//! ran out.
//!
//! Here:
//! - [`interface`](Model): what a data type defines (its *model*), and the trait of all checkers.
//! - `models`: the data types [`register`], [`mutex`], [`kv`], [`log`], [`set`], [`counter`], [`bank`],
//!   [`unique_ids`]; and [`async_set`], [`cached`], [`events`], [`projection`] and [`watch`], which have checkers of their own and
//!   no model.
//! - `span`: ops as intervals, and what each outcome (`ok`, `fail`, `info`) means for a checker.
//! - `linearizable`: the checker for everything that has a model.
//! - `engine`: how an order is found. `rules` decide without a search where a data type allows it, and prechecks find
//!   simple contradictions; `frontier` is the general search, `wgl` the plain one that the others are tested against.
//! - `evidence`: verifying orders, reducing contradictions to few ops, and naming, describing and drawing them.
//! - `testing`: generated histories, brute force, and deliberate bugs of the checkers.
//!
//! Not here: reading history files (crate `history`) and generating load (crate `workload`).
#![forbid(unsafe_code)]

mod assessment;
mod engine;
mod evidence;
mod interface;
mod linearizable;
mod models;
mod released;
mod span;
mod testing;
mod verdict;

pub use assessment::{Assessment, Fates, Property};
pub use engine::setup::{Choice, Reductions, Setup};
pub use evidence::certificate::{NotALinearization, verify_linearization};
pub use evidence::diagnosis::{Circumstances, Diagnosis, Leadership};
pub use evidence::explain::{Explanation, Refuted};
pub use evidence::isolation::{Dependency, DependencyKind, IsolationAnomaly};
pub use evidence::names::Names;
pub use evidence::shrink::Contradiction;
pub use evidence::synopsis::Synopsis;
pub use evidence::writes::Writes;
pub use evidence::{draw, proof};
pub use interface::{Audit, Budget, Caveat, Checker, Interval, Model, RetOf, TimeUse};
pub use linearizable::Linearizable;
pub use models::{
    async_set, bank, cached, counter, events, kv, lock, log, mutex, projection, register, set, unique_ids,
    watch,
};
pub use span::Span;
pub use testing::generate;
pub use verdict::{By, KeyOrder, Linearization, Standing, Verdict, Why, Witness, WitnessOp};
