//! The whole command line: the list of subcommands, each with its arguments.

mod shorthands;
mod suggestions;

use std::ffi::OsString;
use std::slice;
use std::time::Duration;

#[cfg(feature = "full")]
use bench::BenchArgs;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
#[cfg(feature = "full")]
use crash::CrashArgs;
#[cfg(feature = "full")]
use maelstrom::{ChallengeArgs, CourseArgs, MaelstromArgs};
use report::series::MergeArgs;

pub(crate) use self::shorthands::expand_shorthands;
use crate::args::{
    CheckArgs, ConvertArgs, ModelArgs, RecheckArgs, ReduceArgs, RunArgs, SearchArgs, SimArgs, help,
};
#[cfg(feature = "full")]
use crate::completions::CompletionsArgs;
use crate::heal::HealArgs;
use crate::init::InitArgs;
use crate::list::ListArgs;
use crate::quick_build::Threshold;
use crate::runs::{self, CleanArgs, OpenArgs, RunsArgs, ShowArgs};
use crate::script::ScriptArgs;
#[cfg(feature = "full")]
use crate::suite::SuiteArgs;
use crate::toxiproxy::ToxiproxyArgs;

/// Test distributed systems under faults, and check what their clients observed.
///
/// Starts a cluster, runs clients against it, injects faults, and checks that the responses satisfy a
/// consistency model such as linearizability.
#[derive(Parser, Debug)]
#[command(name = "harness", version, max_term_width = 100)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness run --workload register --nemesis partition"
)]
pub(crate) struct Harness {
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Harness {
    /// Returns the clap definition of all commands, with grouped help and flag aliases.
    pub(crate) fn organized() -> clap::Command {
        let command = Harness::command();
        #[cfg(not(feature = "full"))]
        let command = command.subcommands(
            crate::partial_build::COMMANDS.map(|(name, about)| clap::Command::new(name).about(about)),
        );
        help::organize(command)
    }

    /// Parses the arguments, of which the first is the program's name.
    pub(crate) fn parse_from_words(arguments: &[OsString]) -> Result<Harness, clap::Error> {
        let matches = Harness::organized().try_get_matches_from(arguments);
        let matches = matches.map_err(|error| suggestions::improve(error, arguments));
        let mut harness = Harness::from_arg_matches(&matches?)?;
        harness.command.resolve_runs();
        Ok(harness)
    }
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    Run(Box<RunArgs>),
    Search(Box<SearchArgs>),
    Reduce(ReduceArgs),
    Recheck(RecheckArgs),
    Heal(HealArgs),
    Runs(RunsArgs),
    Show(ShowArgs),
    #[command(aliases = ["report", "serve"])]
    Open(OpenArgs),
    Clean(CleanArgs),
    Init(InitArgs),
    Check(CheckArgs),
    #[cfg(feature = "full")]
    Crash(CrashArgs),
    #[cfg(feature = "full")]
    Maelstrom(MaelstromArgs),
    #[cfg(feature = "full")]
    Challenge(ChallengeArgs),
    #[cfg(feature = "full")]
    Course(CourseArgs),
    Sim(SimArgs),
    Merge(MergeArgs),
    Script(ScriptArgs),
    Model(ModelArgs),
    #[cfg(feature = "full")]
    Suite(SuiteArgs),
    Convert(ConvertArgs),
    #[cfg(feature = "full")]
    Bench(BenchArgs),
    List(ListArgs),
    Toxiproxy(ToxiproxyArgs),
    #[cfg(feature = "full")]
    Completions(CompletionsArgs),
}

impl Command {
    /// Turns names such as `latest` into paths, wherever a run directory is expected.
    fn resolve_runs(&mut self) {
        let (paths, out) = match self {
            Command::Run(args) => (args.replay.as_mut_slice(), Some(args.destination.out.as_path())),
            Command::Sim(args) => (args.replay.as_mut_slice(), None),
            Command::Check(args) => (args.files.as_mut_slice(), None),
            Command::Convert(args) => (slice::from_mut(&mut args.file), None),
            Command::Reduce(args) => (slice::from_mut(&mut args.directory), None),
            Command::Recheck(args) => (args.findings.as_mut_slice(), Some(args.destination.out.as_path())),
            Command::Heal(args) => (slice::from_mut(&mut args.directory), None),
            _ => return,
        };
        for path in paths {
            runs::resolve(path, out);
        }
    }

    /// Returns how long this command may run in a debug build before the harness suggests installing a
    /// release build. `None` means never.
    pub(crate) fn slow_after(&self) -> Option<Threshold> {
        match self {
            Command::Check(_) => Some(Threshold::CpuTime(Duration::from_secs(2))),
            Command::Sim(_) | Command::Model(_) => Some(Threshold::CpuTime(Duration::from_secs(20))),
            Command::Search(_) => Some(Threshold::Elapsed(Duration::from_secs(15))),
            _ => None,
        }
    }
}
