//! The flags of `harness search` and `harness reduce`.

use std::path::PathBuf;

use clap::Args;
use report::Output;
use report::flags::in_seconds;

use super::RunArgs;
use super::registered::Expected;

/// Search for bugs in many short runs, and reduce each finding.
///
/// Each run samples its workload, faults, load and settings. To keep one of them fixed, pass its flag from
/// `harness run`. A calibration run first measures how fast the system fails over and recovers. A node that
/// crashes always counts as a finding.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness search --system etcd --for 10m",
    mut_arg("fail_fast", |arg| arg.help(
        "Stop searching at the first finding that makes the verdict invalid; ignored with --part"
    )),
    // This flag is accepted but has no effect, because a search always treats a crash as a finding.
    mut_arg("fail_on_crash", |arg| arg.hide(true)),
    mut_arg("check", |arg| arg.hide(true)),
    mut_arg("replay", |arg| arg.hide(true)),
    mut_arg("nemesis", |arg| arg.help(
        "Comma-separated faults to sample from; each run injects a few of them [see: harness list faults] \
         [default: every fault that the system should tolerate; none on an external cluster]"
    )),
    mut_arg("schedule", |arg| arg.help(
        "Inject the faults in this schedule file in every run, instead of sampling faults"
    )),
    mut_arg("chain", |arg| arg.help(
        "Number of faults in each run; they react to the system instead of following the clock [default: \
         sampled for each run]"
    )),
    mut_arg("long_fault", |arg| arg.help(
        "Aim each run's first partition, kill or pause at the leader, and make it last this long \
         [default: sampled for some runs]"
    )),
    mut_arg("steer_elections", |arg| arg.help(
        "Time the faults of every run to disrupt elections and the recovery after them [default: only in \
         some runs with partitions]"
    )),
    mut_arg("failover_time", |arg| arg.help(
        "How long a failover typically takes; with this flag, the search skips its calibration run \
         [default: measured in the calibration run]"
    )),
    mut_arg("recovery_time", |arg| arg.help(
        "How long the nodes typically take to recover from a fault [default: measured in the calibration \
         run]"
    )),
    mut_arg("failover_timeout", |arg| arg.help(
        "How long to wait for a failover, including in the calibration run; with this flag, the verdict \
         is unknown if faults hit the leader but never cause a failover [default: depends on the system]"
    )),
    mut_arg("strict", |arg| arg.help(
        "Make a run's verdict unknown if a kind of fault that was sampled for it had no effect"
    )),
    mut_arg("expect", |arg| arg.help(Expected::help(
        "Check this guarantee in every run, or this isolation level instead of the one requested with \
         --isolation. Also pass --workload if the guarantee does not apply to the default workload"
    ))),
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
        "What happens to unsynced writes when a node is killed; disk faults such as `power` work without \
         this flag [default: real, or sampled if the system lists `disk` in its `vary` key]"
    )),
    mut_arg("crash_model", |arg| arg.help(
        "When created, renamed and removed files become durable [default: sampled for each run with power \
         failures]"
    )),
    mut_arg("sector", |arg| arg.help(
        "The unit that the disk writes atomically, in bytes [default: sampled for each run with power \
         failures]"
    )),
    mut_arg("seed", |arg| arg.help(
        "Seed of the first run; each later run uses the next seed [default: chosen at random and printed]"
    )),
    mut_arg("seeds", |arg| arg.help(
        "Use one seed from A (inclusive) to B (exclusive) for each run; the search ends when it runs out \
         of seeds or of the time in --for [default: count up from --seed]"
    )),
    mut_arg("part", |arg| arg.help(
        "Run one resumable part of the search, such as 3/64, for the full time in --for, and save its \
         results in --out for `harness merge` [default: the task index in a Slurm array or a Kubernetes \
         indexed job; otherwise none]"
    )),
    mut_arg("virtual_time", |arg| arg.help(
        "Run nodes and clients under a tracer, so that each run can be repeated exactly"
    )),
    mut_arg("out", |arg| arg.help(
        "Output directory; without --part, the search writes its runs and bug reports to \
         DIR/searches/TIME"
    )),
    mut_arg("keep", |arg| arg.help(
        "When to keep the nodes' data after a run; `always` also keeps the directories of valid runs, \
         which are otherwise deleted [default: never]"
    )),
    mut_arg("time_limit", |arg| arg.help(
        "Maximum time for which each run executes operations and injects faults [default: chosen for each \
         run, usually at most a fifth of --for]"
    ))
)]
pub(crate) struct SearchArgs {
    #[command(flatten)]
    pub(crate) run: RunArgs,

    /// How long to keep starting new runs, such as 90s or 2h; calibrating and reducing take additional time
    /// [default: 10m, and up to 20m more while writes between roles are untested]
    #[arg(long = "for", value_name = "TIME", value_parser = in_seconds)]
    pub(crate) budget: Option<f64>,

    /// Maximum number of concurrent runs, including while reducing; fewer start if the machine is busy
    /// [default: 4 per core, or 1 per core in virtual time; always 1 on an external cluster]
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
    #[arg(id = "folder", value_name = "RUN")]
    pub(crate) directory: PathBuf,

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
