//! Checks whether a recorded history is linearizable with respect to a data type.
//!
//! **To check your own code from a test, start with [`testkit`].**
//!
//! A checker sees only the clients' requests and responses. It knows nothing about the system's code or
//! internal state. Verdicts come with evidence. [`Verdict::Valid`] can give a sequential order of the ops in
//! which every response is correct, [`Verdict::Invalid`] lists the ops that contradict each other, and
//! [`Verdict::Unknown`] says which budget ran out.
//!
//! The main modules are:
//! - [`interface`](Model) defines the traits for checkers and models. A *model* specifies how a data type
//!   behaves.
//! - `models` contains the data types [`register`], [`mutex`], [`kv`], [`log`], [`set`], [`counter`],
//!   [`bank`] and [`unique_ids`]. The modules [`async_set`], [`cached`], [`events`], [`projection`] and
//!   [`watch`] have dedicated checkers instead of models.
//! - `span` represents ops as time intervals, and defines how checkers treat each outcome (`ok`, `fail`,
//!   `info`).
//! - `linearizable` checks histories of any data type that has a model.
//! - `engine` contains the algorithms that look for a valid order. Prechecks catch simple contradictions, and
//!   `rules` checks some data types without a search. `frontier` is the general search, and tests check it
//!   against the simpler `wgl` search.
//! - `evidence` verifies the order that was found, reduces a contradiction to a few ops, and describes and
//!   renders the result.
//! - `testing` provides history generators, a brute-force checker, and deliberate checker bugs.
//!
//! The `history` crate reads history files, and the `workload` crate generates load.
#![forbid(unsafe_code)]

mod assessment;
mod engine;
mod evidence;
mod interface;
mod linearizable;
mod models;
mod span;
mod step_function;
mod testing;
pub mod testkit;
mod verdict;

pub use assessment::{Assessment, Fates, Property};
pub use engine::setup::{Choice, Reductions, Setup};
pub use evidence::certificate::NotALinearization;
pub use evidence::diagnosis::{AnomalyReport, Circumstances, Diagnosis, Leadership, assess_fully};
pub use evidence::explain::{Explanation, Refuted};
pub use evidence::isolation::{Dependency, DependencyKind, IsolationAnomaly};
pub use evidence::names::Names;
pub use evidence::shrink::Contradiction;
pub use evidence::story::{Story, StoryEvent};
pub use evidence::synopsis::Synopsis;
pub use evidence::writes::Writes;
pub use evidence::{draw, proof};
pub use interface::{Audit, Budget, Caveat, Checker, Interval, Model, NextStates, RetOf, TimeUse};
pub use linearizable::Linearizable;
pub use models::{
    async_set, bank, cached, counter, events, kv, lock, log, mutex, projection, register, set, unique_ids,
    watch,
};
pub use span::Span;
pub use testing::generate;
pub use testing::linearization::verify_linearization;
pub use verdict::{By, KeyOrder, Linearization, Standing, Verdict, Why, Witness, WitnessOp};
