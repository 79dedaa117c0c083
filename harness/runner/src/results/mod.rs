//! The result of a run: the verdict, evidence, statistics, and the commands to repeat it.

pub(crate) mod commands;
mod conclude;
mod damage;
mod details;
pub mod figures;
mod findings;
mod html;
mod invariants;
mod judgment;
mod preconditions;
mod startup;
mod stored;
mod story;
mod suspects;
mod totals;

pub(crate) use self::conclude::conclude;
pub(crate) use self::html::write_for_startup_crash;
pub use self::html::{CheckedHistory, html_of_stored_run};
pub use self::totals::outcome;
pub use crate::execution::findings::{Check, Program, Sent, Untested};
pub use crate::execution::latency::Latencies;
pub(crate) use crate::execution::record::{Observed, RealRun};
pub use crate::execution::record::{VirtualTime, note_on_service};
pub use crate::execution::recorder::Counts;
pub use crate::execution::statistics::Figures;
