//! A model checker for our protocol implementations, such as Raft. It explores every possible order of events
//! within set bounds, and prints those bounds with the result.
//!
//! A test covers the event orders that its author thought of, and the simulator covers a random sample. The
//! model checker tries *every* order in which messages arrive, timers fire, disk writes finish and nodes
//! crash, with a limit on how often each may happen. It runs the production code through an adapter, so there
//! is no separate specification that could diverge from the implementation.
//!
//! Start reading at [`Profile`], which defines the bounds, and then continue with these files:
//!
//! - `raft_model/mod.rs` is the adapter, which implements `stateright::Model`.
//! - `raft_model/node.rs` models one node and its disk.
//! - `search.rs` implements the search, and explains why we don't use the one in `stateright`.
//! - `intern.rs` keeps states small.
//! - `raft_model/stale_messages.rs` reduces the number of states by dropping messages that no node reacts to.
//!   It then verifies that those messages would have been ignored in every later state too.
//!
//! The model doesn't cover behavior beyond the bounds, crashes in the middle of a step, or the layers above
//! the core (sessions, replies and the on-disk log). Only the lease profiles model the passage of time. See
//! `docs/learning/model-checker.md` for the guide.
#![forbid(unsafe_code)]

pub mod cache_model;
mod check;
mod detect;
mod intern;
mod ops;
mod panics;
mod raft_model;
mod search;

pub use check::{Checked, Report, SearchVerdict, Unknown, VerdictOn, check, check_model};
pub use detect::{Found, Row, detect, shows, within};
pub use raft_model::counterexample::Step;
pub use raft_model::explore::Explorer;
pub use raft_model::milestone::Milestone;
pub use raft_model::profile::{Bounds, Budget, CI, Clocks, DEEP, Profile};
pub use raft_model::{MessageId, Move, RaftModel, RaftViolation, State};
pub use search::{Figures, Limit, Limits, SearchOutcome, search};
