//! The arguments of `harness run`.

use std::path::PathBuf;

use clap::{Args, Command, FromArgMatches as _};
use report::exit::CliError;
use report::formats;
use report::series::PartArgs;

use super::common::Destination;
use super::values::KeepArg;
use super::{RunFlags, help};

/// Run clients against a real cluster, inject faults, and check the recorded history.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness run --workload register --nemesis partition,kill --time-limit 60"
)]
pub(crate) struct RunArgs {
    // Add any flag that affects a run to `RunFlags`, so that it is saved in the case. The other fields only
    // select runs or say where their results go.
    #[command(flatten)]
    pub(crate) flags: RunFlags,

    #[command(flatten)]
    pub(crate) destination: Destination,

    /// Run once for each seed from A (inclusive) to B (exclusive); the verdict is valid only if every run is
    /// valid
    #[arg(long, value_name = "A..B", conflicts_with = "seed", allow_hyphen_values = true)]
    pub(crate) seeds: Option<String>,

    #[command(flatten)]
    pub(crate) part: PartArgs,

    /// Smoke-test a new system file or client program: start the nodes, run for a few seconds without faults,
    /// and report which operations work
    #[arg(long, conflicts_with_all = ["seeds", "part", "json"], conflicts_with_all = formats::flags())]
    pub(crate) check: bool,

    /// Repeat a run from its directory or case.json; other flags override the saved ones. It runs in real
    /// time unless you add --virtual-time
    #[arg(long, value_name = "FILE")]
    pub(crate) replay: Option<PathBuf>,

    /// When to keep the nodes' data in the run directory [default: unless-valid]
    #[arg(long, value_name = "WHEN", value_enum)]
    pub(crate) keep: Option<KeepArg>,
}

impl RunArgs {
    /// Returns the clap command for these arguments, including flag aliases.
    pub(crate) fn command() -> Command {
        help::with_all_spellings(RunArgs::augment_args(Command::new("run").no_binary_name(true)))
    }

    /// Parses flags that come from a file: a system file's `defaults` and `vary`, or a case of an earlier
    /// release.
    pub(crate) fn parse(words: &[String]) -> Result<RunArgs, CliError> {
        let matches = RunArgs::command().try_get_matches_from(words);
        matches.and_then(|matches| RunArgs::from_arg_matches(&matches)).map_err(|error| {
            // Keep only the first line of clap's message. The rest is advice about the command line, which
            // doesn't apply to a file.
            let message = error.to_string();
            CliError::usage(message.lines().next().unwrap_or_default().trim_start_matches("error: "))
        })
    }
}
