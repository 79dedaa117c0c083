//! The command-line arguments of the larger commands. Small commands define their arguments next to their
//! implementation.

mod common;
pub(crate) mod help;
mod histories;
mod layers;
mod recheck;
mod registered;
mod run;
mod run_flags;
mod search;
mod simulation;
mod values;

#[cfg(feature = "full")]
pub(crate) use common::{Common, DEFAULT_SYSTEM};
pub(crate) use common::{left_out_of_all, parse_schedule};
pub(crate) use histories::{CheckArgs, ConvertArgs, Target};
#[cfg(feature = "full")]
pub(crate) use recheck::Changes;
pub(crate) use recheck::RecheckArgs;
pub(crate) use run::RunArgs;
pub(crate) use run_flags::{RunFlags, role_and_program};
pub(crate) use search::{ReduceArgs, SearchArgs};
pub(crate) use simulation::{ModelArgs, SimArgs};
pub(crate) use values::{DiskArg, KeepArg, NodeCount, Setting};
