//! The flags of `harness search` and `harness reduce`.

use std::path::PathBuf;

use clap::Args;
use frontend::Output;
use frontend::flags::in_seconds;

use super::RunArgs;

/// Look hard for bugs in many short runs, and reduce each finding.
///
/// Each run draws its workload, faults, load and settings. A flag of `harness run` fixes what it names; of the faults in
/// --nemesis, each run takes a few.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 a finding, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness search --system etcd --for 10m",
    mut_arg("fail_fast", |arg| arg.help("Stop at the first finding")),
    mut_arg("fail_on_crash", |arg| arg.help("Has no effect: a search always reports crashes")),
    mut_arg("check", |arg| arg.hide(true)),
    mut_arg("nemesis", |arg| arg.help(
        "Comma-separated faults to draw from [see: harness list faults] [default: all that the system supports]"
    )),
    mut_arg("workload", |arg| arg.help("What the clients do [see: harness list workloads] [default: drawn for each run]")),
    mut_arg("seed", |arg| arg.help("The seed of the first run [default: chosen at random and printed]")),
    mut_arg("seeds", |arg| arg.help("Make only the runs with the seeds from A (inclusive) to B (exclusive)")),
    mut_arg("time_limit", |arg| arg.help("The longest time with faults in one run [default: 30, or two failovers]"))
)]
pub(crate) struct SearchArgs {
    #[command(flatten)]
    pub(crate) run: RunArgs,

    /// How long to start new runs; with --part, in each part
    #[arg(long = "for", value_name = "TIME", default_value = "10m", value_parser = in_seconds)]
    pub(crate) budget: f64,

    /// The most concurrent runs, also while reducing; fewer start if the machine is busy [default: 4 for each core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    /// Ignore the findings whose name contains this string, to get to others; repeatable
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) ignore: Vec<String>,

    /// Report findings without reducing them
    #[arg(long)]
    pub(crate) no_shrink: bool,

    /// How long to reduce each finding
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = in_seconds, conflicts_with = "no_shrink")]
    pub(crate) reduce_for: f64,
}

/// Reduce a failed run, and write a bug report.
///
/// Repeats the run with fewer faults and less time, as long as it has the same finding. Also tries fewer clients and
/// nodes, and drops the settings that a search has sampled. It never changes a flag that you gave, except for the faults and their time.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 1 it fails again, 2 it does not, 254 wrong arguments, 255 the harness itself failed.
Example:   harness reduce histories/runs/latest"
)]
pub(crate) struct ReduceArgs {
    /// The folder of a run of `harness run` or `harness search`; the report goes into its folder `reduced`
    #[arg(value_name = "RUN-FOLDER")]
    pub(crate) folder: PathBuf,

    /// How long to try smaller runs; repeating the original and measuring the result take further time
    #[arg(long = "for", value_name = "TIME", default_value = "5m", value_parser = in_seconds)]
    pub(crate) budget: f64,

    /// Reduce the finding whose name contains this string [default: the run's first finding]
    #[arg(long, value_name = "TEXT")]
    pub(crate) finding: Option<String>,

    /// The most concurrent runs [default: 4 for each core]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    #[command(flatten)]
    pub(crate) output: Output,
}
