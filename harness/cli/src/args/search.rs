//! The flags of `harness search` and `harness reduce`.

use std::path::PathBuf;

use clap::Args;
use frontend::Output;
use frontend::flags::in_seconds;

use super::RunArgs;

/// Search for bugs in many short runs, and reduce each finding.
///
/// Each run samples its workload, faults, load and settings. To keep one of them fixed, pass its flag from
/// `harness run`. Each run uses a few of the faults in --nemesis.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness search --system etcd --for 10m",
    mut_arg("fail_fast", |arg| arg.help("Stop at the first finding")),
    mut_arg("fail_on_crash", |arg| arg.help("Has no effect: a search always reports crashes")),
    mut_arg("check", |arg| arg.hide(true)),
    mut_arg("replay", |arg| arg.hide(true)),
    mut_arg("nemesis", |arg| arg.help(
        "Comma-separated faults to sample from [see: harness list faults] [default: all that the system \
         supports, with `requests`]"
    )),
    mut_arg("workload", |arg| arg.help(
        "Workload for all runs [see: harness list workloads] [default: sampled for each run]"
    )),
    mut_arg("node_counts", |arg| arg.help(
        "Number of nodes; ROLE=N sets it for one role, and is repeatable [default: sampled for each run]"
    )),
    mut_arg("concurrency", |arg| arg.help(
        "Number of concurrent clients, or a multiple of the number of nodes, such as 2n [default: \
         sampled for each run, except on an external cluster]"
    )),
    mut_arg("rate", |arg| arg.help(
        "Total operations per second across all clients; 0 is unlimited [default: sampled for each run, \
         except on an external cluster]"
    )),
    mut_arg("link_delay", |arg| arg.help(
        "Latency to add between nodes, in milliseconds in each direction [default: sampled for each run, \
         unless the system file sets it]"
    )),
    mut_arg("interval", |arg| arg.help(
        "Duration of each fault, and of the fault-free period after it, in seconds; one number sets both \
         [default: most runs use --chain instead]"
    )),
    mut_arg("disk", |arg| arg.help(
        "What happens to unsynced writes when a node is killed [default: real, unless the system varies it]"
    )),
    mut_arg("crash_model", |arg| arg.help(
        "When created, renamed and removed files become durable [default: sampled for each run]"
    )),
    mut_arg("sector", |arg| arg.help(
        "The unit that the disk writes atomically, in bytes [default: sampled for each run]"
    )),
    mut_arg("seed", |arg| arg.help("Seed of the first run [default: chosen at random and printed]")),
    mut_arg("seeds", |arg| arg.help("Run only the seeds from A (inclusive) to B (exclusive)")),
    mut_arg("time_limit", |arg| arg.help(
        "Maximum time with faults in each run [default: 30, or long enough for two failovers]"
    ))
)]
pub(crate) struct SearchArgs {
    #[command(flatten)]
    pub(crate) run: RunArgs,

    /// How long to keep starting new runs; with --part, the limit applies to each part
    #[arg(long = "for", value_name = "TIME", default_value = "10m", value_parser = in_seconds)]
    pub(crate) budget: f64,

    /// Maximum number of concurrent runs, including while reducing; fewer start if the machine is busy
    /// [default: 4 per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    /// Ignore findings whose name contains this string, so that the search can find others; repeatable
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) ignore: Vec<String>,

    /// Treat the findings in this directory as known, so that only new findings are reduced or make the
    /// verdict invalid; repeatable
    #[arg(long, value_name = "DIR")]
    pub(crate) known: Vec<PathBuf>,

    /// Report findings without reducing them
    #[arg(long)]
    pub(crate) no_shrink: bool,

    /// Time limit for reducing each finding; repeating the original run and measuring the result take
    /// additional time
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = in_seconds, conflicts_with = "no_shrink")]
    pub(crate) reduce_for: f64,
}

/// Reduce a failed run, and write a bug report.
///
/// Repeats the run with fewer faults and less time, as long as it has the same finding. Also tries fewer
/// clients and nodes, and drops the settings that a search sampled. Flags that you gave stay unchanged,
/// except for the faults and the time limit.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 1 the failure was reproduced, 2 it was not, 254 wrong arguments,
           255 the harness itself failed.
Example:   harness reduce histories/runs/latest")]
pub(crate) struct ReduceArgs {
    /// Run directory from `harness run` or `harness search`; the bug report goes into its subdirectory
    /// `reduced`
    #[arg(value_name = "RUN")]
    pub(crate) folder: PathBuf,

    /// How long to try smaller runs; repeating the original run and measuring the result take additional time
    #[arg(long = "for", value_name = "TIME", default_value = "5m", value_parser = in_seconds)]
    pub(crate) budget: f64,

    /// Reduce the finding whose name contains this string [default: the run's first finding]
    #[arg(long, value_name = "TEXT")]
    pub(crate) finding: Option<String>,

    /// Maximum number of concurrent runs [default: 4 per core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    #[command(flatten)]
    pub(crate) output: Output,
}
