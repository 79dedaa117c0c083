//! Merges the output of all nodes into one log, with timestamps from the run's clock.
//!
//! The nodes' own timestamps may be missing, skewed or in any format. So the harness records when the output
//! [arrived](Growth). After the run, a [`Merge`] gives each line the time of its first byte, and writes
//! `nodes.log`:
//!
//! ```text
//!     7.575 -   * fault: kill n1
//!     7.694 n1  * process 81 exited (signal 9)
//!     9.116 n2  | [INFO] raft: election won
//!     9.204 n2  ! [CRITICAL] state machine may have diverged
//!     9.350 n3  ~ 52133888 bytes omitted
//! ```
//!
//! Only stdout and stderr are covered, not any log files that a node opens itself.

mod excerpt;
mod format;
mod growth;
mod id_matcher;
mod levels;
mod mentions;
mod merge;
pub(crate) mod quotes;
mod reported;

pub(crate) use self::excerpt::{Focus, excerpt};
pub(crate) use self::growth::Growth;
pub(crate) use self::id_matcher::{IdMatcher, is_distinctive, noun};
pub(crate) use self::mentions::{Mention, Mentions, Output};
pub(crate) use self::merge::{Mark, Merge};
pub(crate) use self::reported::LogReport;

/// The name of the merged log in the run directory.
pub(crate) const FILE: &str = "nodes.log";

#[cfg(test)]
mod tests;
