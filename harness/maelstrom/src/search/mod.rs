//! Runs Maelstrom node programs in virtual time, and reduces failing runs. The `seeds` module provides the
//! command line and the reports.
//!
//! Reducing a failure works best if runs are repeatable. The `driver` module makes a run depend only
//! on its seed and on the nodes' output. The `virtual-time` crate makes each node's output depend only on a
//! seed and on the node's input. The `place` module combines the two, so a [`Case`] fully determines
//! its [`Run`]. [`shrink()`] can therefore rerun a case to find out which operations and faults are needed to
//! reproduce a failure.

mod case;
mod place;
mod shrink;

pub(crate) use case::{Case, Run, Subject};
pub(crate) use shrink::{Shrunk, shrink};
pub(crate) use virtual_time::{Program, check_machine};
