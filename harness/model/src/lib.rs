//! Model checking of the protocol cores: every order of events, within printed bounds.
//!
//! A test covers the orders of events that its author thought of, the simulator those that its random streams
//! produce. The model checker tries *every* order in which messages arrive, timers fire, disk writes finish
//! and nodes crash, with a limit on how often each may happen. It runs the code that ships: there is one
//! adapter for each core, and no second copy of a protocol.
//!
//! Start with [`Profile`] (the bounds) and `raft_model/mod.rs` (the adapter, which implements
//! `stateright::Model`). `raft_model/node.rs` is one node with its disk; `search.rs` is the search, and says
//! why it is not one of `stateright`'s; `intern.rs` keeps states small; `raft_model/stale_messages.rs`
//! removes messages that no node reacts to, and checks afterwards that this was sound.
//! `docs/learning/model-checker.md` is the manual page.
//!
//! Not covered: more of anything than the bounds allow; the passage of time, except in the profiles for
//! leases; crashes inside a step of the core; and the layers above the core: sessions, replies, the log on
//! disk.
#![forbid(unsafe_code)]

pub mod cache_model;
mod check;
mod detect;
mod intern;
mod ops;
mod panics;
mod raft_model;
mod search;

pub use check::{Checked, Report, Unknown, Verdict, VerdictOn, check, check_model};
pub use detect::{Found, Row, detect, shows, within};
pub use raft_model::counterexample::Step;
pub use raft_model::explore::Explorer;
pub use raft_model::milestone::Milestone;
pub use raft_model::profile::{Bounds, Budget, CI, Clocks, DEEP, Profile};
pub use raft_model::{Failure, MessageId, Move, RaftModel, State};
pub use search::{Figures, Limit, Limits, NEVER_STOP, Outcome, search};

/// Names of earlier releases.
#[doc(hidden)]
pub use {
    detect::detect as hunt,
    raft_model::explore::Explorer as Explored,
    raft_model::{Failure as End, MessageId as Letter},
    search::NEVER_STOP as GO_ON,
};
