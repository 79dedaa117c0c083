//! The flags of `harness sim` and `harness model`. Every build parses them, also one without these commands.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use parts::PartArgs;
use terminal::flags::in_seconds;

use crate::common::Common;

/// Simulate clusters deterministically, one run per seed, and check each run.
///
/// The nodes run their real code; network, disks and clocks are simulated. The same seed gives the same run on any
/// machine. The sweep ends at the first failure, which is then minimized and saved in a folder.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
           A sweep of 100 runs or more is also unknown if a requested fault never had an effect.
Example:   harness sim --workload cas-register --nemesis all --seeds 0..1000"
)]
pub(crate) struct SimArgs {
    #[command(flatten)]
    pub(crate) common: Common,

    /// The seeds to run: from A up to, but not including, B; or a single one
    #[arg(long, alias = "seed", value_name = "A..B|N", default_value = "0..100", allow_hyphen_values = true)]
    pub(crate) seeds: String,

    #[command(flatten)]
    pub(crate) part: PartArgs,

    /// Repeat the minimized failure in this file, which a sweep has saved as replay.json
    #[arg(long, alias = "life", value_name = "FILE", conflicts_with_all = [
        "system", "workload", "nemesis", "nodes", "concurrency", "rate", "time_limit", "seeds", "schedule",
        "bug", "out", "part",
    ])]
    pub(crate) replay: Option<PathBuf>,

    /// Print the trace of a run on standard error; only for a single seed, or with --replay
    #[arg(long, conflicts_with = "part")]
    pub(crate) trace: bool,

    /// How many runs at a time [default: one per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,
}

#[cfg(not(feature = "full"))]
impl SimArgs {
    /// Refuses what is certainly wrong, before the rest of the program is built.
    pub(crate) fn check(&self) -> Result<(), terminal::exit::Refusal> {
        crate::common::seeds(&self.seeds)?;
        self.common.workload()?;
        self.common.schedule()?;
        self.common.bugs().map(drop)
    }
}

/// Check every order of events in a small cluster, within bounds.
///
/// Runs the real code with every message, crash, timeout and op that the bounds allow, in every order. If a
/// property does not hold, it prints a shortest path to the violation, also as a script. Valid means that
/// there is no violation within these bounds; larger clusters or longer runs may still have one.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
           A search that was stopped early is unknown, and one that never reached the situations it is for.
Example:   harness model --bounds ci"
)]
pub(crate) struct ModelArgs {
    /// Core to check: raft or cache
    #[arg(long, value_name = "SYSTEM", default_value = "raft")]
    pub(crate) system: String,

    /// Set of profiles to check: ci (less than a minute on two cores) or deep (about a quarter of an hour, and
    /// 5 GB of memory)
    #[arg(long, value_name = "NAME", default_value = "ci")]
    pub(crate) bounds: String,

    /// Check only this profile, of either set; repeatable [default: all of --bounds]
    #[arg(long, value_name = "NAME")]
    pub(crate) profile: Vec<String>,

    /// Enable a known bug in the nodes, by name or number; repeatable [see: harness list]
    #[arg(long, value_name = "NAME")]
    pub(crate) bug: Vec<String>,

    /// Stop after this time, with the verdict unknown
    #[arg(long, alias = "seconds", value_name = "SECONDS", allow_negative_numbers = true, value_parser = in_seconds)]
    pub(crate) time_limit: Option<f64>,

    /// Number of threads [default: one per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    /// Show the states of the first profile in a browser, at a local address such as 127.0.0.1:3000, until
    /// interrupted
    #[arg(long, value_name = "ADDR", conflicts_with_all = ["time_limit", "json"])]
    pub(crate) explore: Option<SocketAddr>,

    /// Print one JSON object on standard output, and nothing else there
    #[arg(long)]
    pub(crate) json: bool,
}
