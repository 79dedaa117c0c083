//! Checks whether a recorded history is linearizable with respect to a data type.
//!
//! **To check your own code from a test, start with [`testkit`].**
//!
//! A checker sees only the clients' requests and responses. It knows nothing about the system's code or
//! internal state. Verdicts come with evidence. [`Verdict::Valid`] can give a sequential order of the ops in
//! which every response is correct, [`Verdict::Invalid`] lists the ops that contradict each other, and
//! [`Verdict::Unknown`] says which budget ran out.
//!
//! The searches, rules and models are in the crate `checker-core`, which even the `dev` profile optimizes.
//! This crate re-exports them:
//! - [`Checker`] and [`Model`] are the traits for checkers and models. A *model* specifies how a data type
//!   behaves, and [`Linearizable`] checks histories of any data type that has a model.
//! - The data types are [`register`], [`mutex`], [`kv`], [`log`], [`set`], [`counter`], [`bank`] and
//!   [`unique_ids`]. The modules [`async_set`], [`cached`], [`events`], [`projection`] and [`watch`] have
//!   dedicated checkers instead of models.
//!
//! Besides the test kit, this crate adds:
//! - [`Diagnosis`], which names the anomalies of an invalid history and describes each in a [`Synopsis`].
//! - [`draw`], which renders histories for a terminal and for HTML reports.
//! - [`generate`], which generates histories for tests and benchmarks.
//!
//! The `history` crate reads history files, and the `workload` crate generates load.
#![forbid(unsafe_code)]

mod diagnosis;
pub mod draw;
pub mod generate;
mod story;
mod synopsis;
pub mod testkit;
mod writes;

pub use checker_core::{
    Assessment, Audit, Budget, By, Caveat, Checker, Choice, Dependency, DependencyKind, Explanation, Fates,
    Interval, IsolationAnomaly, KeyOrder, Linearizable, Linearization, Model, Names, NextStates,
    NotALinearization, Property, Reductions, Refuted, RetOf, Setup, Span, Standing, TimeUse, Verdict, Why,
    Witness, WitnessOp, async_set, bank, cached, counter, events, kv, lock, log, mutex, projection, proof,
    register, set, unique_ids, verify_linearization, watch,
};
pub use diagnosis::{AnomalyReport, Circumstances, Diagnosis, Leadership, assess_fully};
pub use story::{Story, StoryEvent};
pub use synopsis::Synopsis;
pub use writes::Writes;
