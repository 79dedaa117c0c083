//! The flags of `harness sim` and `harness model`. They are parsed even in builds without the `full` feature,
//! which can't execute these commands.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use report::Output;
use report::flags::in_seconds;
use report::series::PartArgs;

use super::common::{Common, DEFAULT_SYSTEM, Destination};

/// Simulate clusters deterministically, one run per seed, and check each run.
///
/// The nodes run their real code; the network, disks and clocks are simulated. A seed produces the same run
/// on any machine. The simulator stops at the first failure, reduces it, and saves it in a directory.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness sim --workload cas-register --nemesis all --seeds 0..1000"
)]
#[command(
    mut_arg("system", |arg| arg.help("System to simulate: raft, event-store or cache [default: raft]")),
    mut_arg("node_counts", |arg| arg.value_name("N").help("Number of nodes [default: 3]")),
    mut_arg("concurrency", |arg| arg.help("Number of concurrent clients, or a multiple of the number of nodes [default: 2n]")),
    mut_arg("rate", |arg| arg.help("Total operations per simulated second across all clients; 0 is unlimited [default: 30]")),
    mut_arg("time_limit", |arg| arg.help(
        "Simulated time in which clients run and faults are injected [default: 30; with --schedule, until the last \
         fault is healed]"
    )),
    mut_arg("schedule", |arg| arg.help(
        "Inject the faults in this schedule file instead of random ones. A failing run saves its own schedule as \
         schedule.toml"
    )),
    mut_arg("nemesis", |arg| arg.help("Comma-separated faults to inject, or `all` [see: harness list faults] [default: none]"))
)]
pub(crate) struct SimArgs {
    #[command(flatten)]
    pub(crate) common: Common,

    #[command(flatten)]
    pub(crate) destination: Destination,

    /// Set an option of the cache: placement=ring uses consistent hashing, and unsharded=true keeps all keys
    /// in one shard [default: placement=balanced, unsharded=false]
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub(crate) options: Vec<String>,

    /// Seeds to run: from A (inclusive) to B (exclusive), or a single seed
    #[arg(
        long,
        visible_alias = "seed",
        value_name = "A..B|N",
        default_value = "0..100",
        allow_hyphen_values = true
    )]
    pub(crate) seeds: String,

    #[command(flatten)]
    pub(crate) part: PartArgs,

    /// Replay a reduced failure from its replay.json file
    #[arg(long, value_name = "FILE", conflicts_with_all = [
        "system", "workload", "nemesis", "node_counts", "concurrency", "rate", "time_limit", "seeds", "schedule",
        "bug", "out", "part", "options",
    ])]
    pub(crate) replay: Option<PathBuf>,

    /// Report a failure without reducing it
    #[arg(long)]
    pub(crate) no_shrink: bool,

    /// Print the trace of the run to standard error; needs a single seed or --replay
    #[arg(long, conflicts_with = "part")]
    pub(crate) trace: bool,

    /// Number of runs to simulate in parallel [default: one per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,
}

#[cfg(not(feature = "full"))]
impl SimArgs {
    /// Validates the flags in a build without the simulator, so that the user sees mistakes before waiting
    /// for the full build.
    pub(crate) fn check(&self) -> Result<(), report::exit::CliError> {
        report::series::seeds(&self.seeds)?;
        self.common.registered_workload()?;
        self.common.schedule()?;
        self.common.bugs().map(drop)
    }
}

/// Model-check a small cluster: explore every order of events, within bounds.
///
/// Runs the real code with every interleaving of messages, crashes, timeouts and operations that the bounds
/// allow. If a property is violated, prints a shortest path to the violation, and the same path as a script.
/// Valid means that there is no violation within these bounds; larger clusters or longer runs may still have
/// one.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
           A search is unknown if it stopped early or never reached the situations it should cover.
Example:   harness model --bounds ci"
)]
pub(crate) struct ModelArgs {
    /// Protocol to check: raft or cache
    #[arg(long, value_name = "SYSTEM", default_value = DEFAULT_SYSTEM)]
    pub(crate) system: String,

    /// Set of profiles to check: ci (under a minute on two cores) or deep (about 15 minutes and 5 GB of
    /// memory)
    #[arg(long, value_name = "NAME", default_value = "ci")]
    pub(crate) bounds: String,

    /// Check only this profile, which is a small scenario from either set; repeatable [see:
    /// docs/learning/model-checker.md] [default: every profile in --bounds]
    #[arg(long, value_name = "NAME")]
    pub(crate) profile: Vec<String>,

    /// Enable a known bug in the nodes, by name or number; repeatable [see: harness list bugs]
    #[arg(long, value_name = "NAME")]
    pub(crate) bug: Vec<String>,

    /// Time limit; the verdict is unknown if the search takes longer [default: none]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true, value_parser = in_seconds)]
    pub(crate) time_limit: Option<f64>,

    /// Number of threads [default: one per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    /// Serve a web explorer for the states of the first profile on a local address, such as 127.0.0.1:3000,
    /// until interrupted
    #[arg(long, value_name = "ADDR", conflicts_with_all = ["time_limit", "json"])]
    pub(crate) explore: Option<SocketAddr>,

    #[command(flatten)]
    pub(crate) output: Output,
}
