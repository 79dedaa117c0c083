//! The output of all nodes on the clock of the run.
//!
//! Nodes write to files of their own, and their timestamps have many formats, a wrong clock, or are missing.
//! So while the run lasts, a [`Follower`] notes only how long each file is at which time. That costs the same
//! however much a node prints. Afterwards, a [`Merge`] gives each line the time at which its first byte was
//! seen, and writes `nodes.log`:
//!
//! ```text
//!     7.575 -   * fault: kill n1
//!     7.694 n1  * process 81 exited (signal 9)
//!     9.116 n2  | [INFO] raft: election won
//!     9.204 n2  ! [CRITICAL] state machine may have diverged
//!     9.350 n3  ~ 52133888 bytes omitted
//! ```
//!
//! Not here: log files that a node opens by itself.

mod excerpt;
mod follower;
mod format;
mod id_matcher;
mod levels;
mod mentions;
mod merge;
pub(crate) mod quotes;
mod reported;

pub(crate) use self::excerpt::{Focus, excerpt};
pub(crate) use self::follower::{Follower, Growth};
pub(crate) use self::id_matcher::{IdMatcher, is_distinctive, noun};
pub(crate) use self::mentions::{Mention, Mentions, Output};
pub(crate) use self::merge::{Mark, Merge};
pub use self::reported::{LogReport, ReportedLine};

/// The file in the folder of a run.
pub(crate) const FILE: &str = "nodes.log";

#[cfg(test)]
mod tests;
