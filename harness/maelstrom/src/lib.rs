//! Implements `harness maelstrom`, `harness challenge` and `harness course`, which test node programs written
//! for Maelstrom.
//!
//! - `driver` drives and checks a run, and does no I/O. `search` executes runs in virtual time, and reduces
//!   those that fail.
//! - `args` parses Maelstrom's command line. `challenges` defines the Gossip Glomers challenges.
//! - `case` holds the flags of any of the three commands. Each run saves its case.
//! - `test` runs the nodes in real time, using the `program` and `pipes` modules. `live` shows progress and
//!   writes the node logs.
//! - `seeds` runs the program in virtual time instead, with many seeds. `course` uses it to grade the
//!   exercises in the course, where learners write their own node.
//! - `finding` explains a violation. `output` writes a run's summary and output files, and `serve` shows them
//!   in a browser.
#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "only `driver` is pure")]

mod args;
mod case;
mod challenges;
mod course;
mod coverage;
#[warn(clippy::disallowed_methods, clippy::disallowed_types)]
mod driver;
mod finding;
mod live;
mod output;
mod pipes;
mod program;
mod search;
mod seeds;
mod serve;
mod test;

use std::ffi::OsString;
use std::path::Path;

use report::exit::{CliError, Exit};

use crate::args::Command;
pub use crate::args::MaelstromArgs;
pub use crate::case::NodeCase;
pub use crate::challenges::{ChallengeArgs, challenge};
pub use crate::course::{CourseArgs, course};

/// Rewrites the arguments to `harness maelstrom …` if the program was invoked as `maelstrom`. This makes the
/// harness a drop-in replacement.
pub fn with_implied_command(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if arguments.first().is_some_and(is_drop_in) {
        arguments.splice(..1, ["harness".into(), "maelstrom".into()]);
    }
    arguments
}

fn is_drop_in(program: impl AsRef<Path>) -> bool {
    program.as_ref().ends_with("maelstrom")
}

/// Runs `harness maelstrom`. `argv` is the command line, of which only the program's name is used.
pub fn maelstrom(args: MaelstromArgs, argv: &[String]) -> Result<Exit, CliError> {
    match args.command {
        Command::Test(_) => test::command(args.into_case(argv)?.tests()?),
        Command::Serve(args) => serve::serve(&args),
        Command::ExampleNode(args) => course::example_node(&args),
    }
}
