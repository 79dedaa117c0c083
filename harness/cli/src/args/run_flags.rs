//! The flags that define a run.
//!
//! A flag's field serves both as an argument of `run` and `search`, and as a key in `case.json`. It names its
//! `help_heading`, unless another command has the same flag.
//!
//! Flags are merged in layers: the user's choices override generated values, which override the defaults. A
//! flag that was not given must therefore be `None`, false or empty, so that a lower layer can supply it. The
//! `plan` module applies the defaults.

use std::ops::RangeInclusive;
use std::path::{self, Path, PathBuf};

use clap::Args;
use report::crash_model::CrashModelArgs;
use report::exit::CliError;
use report::flags::{MAX_TIME_LIMIT, in_seconds, seconds};
use serde::{Deserialize, Serialize};

use super::common::Common;
use super::help::{DISKS, FAULTS, NETWORK, SEEDS, TIMEOUTS, WORKLOAD};
use super::registered::{Expected, WorkloadFlags, network};
use super::values::{DiskArg, Level, Network, ReadsArg, Setting};

const CHAIN_LENGTHS: RangeInclusive<u64> = 1..=10_000;
const DELAYS_MS: RangeInclusive<u64> = 0..=10_000;
const DISK_SIZES_MIB: RangeInclusive<u64> = 1..=1 << 20;

// This is not a doc comment, because clap would use it as the description of the command.
#[derive(Args, Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "they are switches of a command line")]
pub(crate) struct RunFlags {
    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) common: Common,

    /// Duration of each fault, and of the fault-free period after it, in seconds; one number sets both. With
    /// this flag, faults do not wait for a failover [default: 5,5]
    #[arg(long, help_heading = FAULTS, value_name = "ON[,OFF]")]
    pub(crate) interval: Option<String>,

    /// Inject N faults that react to the system instead of following the clock, for example by hitting a new
    /// leader immediately or a node that is recovering. The run ends after the last fault
    #[arg(long, help_heading = FAULTS, value_name = "N",
        conflicts_with_all = ["interval", "schedule", "check"],
        value_parser = clap::builder::RangedU64ValueParser::<u32>::new().range(CHAIN_LENGTHS))]
    pub(crate) chain: Option<u32>,

    /// In a chain, aim the first partition, kill or pause at the leader, and make it last this long
    #[arg(long, help_heading = FAULTS, value_name = "SECONDS", allow_negative_numbers = true,
        value_parser = in_seconds)]
    pub(crate) long_fault: Option<f64>,

    /// In a chain, time faults to disrupt elections and the recovery after them
    #[arg(long, help_heading = FAULTS)]
    pub(crate) steer_elections: bool,

    /// How long a failover typically takes. A chain stretches its faults and waits to match [default: 1]
    #[arg(long, help_heading = FAULTS, value_name = "SECONDS", allow_negative_numbers = true,
        value_parser = in_seconds)]
    pub(crate) failover_time: Option<f64>,

    /// How long the nodes typically take to recover from a fault. A chain waits up to twice that long between
    /// faults, or up to 10 s if that is longer [default: none]
    #[arg(long, help_heading = FAULTS, value_name = "SECONDS", allow_negative_numbers = true,
        value_parser = in_seconds)]
    pub(crate) recovery_time: Option<f64>,

    /// What happens to unsynced writes when a node is killed [default: real]
    #[arg(long, help_heading = DISKS, value_name = "DISK", value_enum)]
    pub(crate) disk: Option<DiskArg>,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) crash_model: CrashModelArgs,

    /// Let power failures also lose unsynced files that the nodes wrote before the clients started
    #[arg(long, help_heading = DISKS)]
    pub(crate) lose_startup_writes: bool,

    /// How long each sync takes on a faulty disk, in milliseconds [default: 1]
    #[arg(long, help_heading = DISKS, value_name = "MS", allow_negative_numbers = true,
        value_parser = clap::value_parser!(u64).range(DELAYS_MS))]
    pub(crate) sync_delay: Option<u64>,

    /// Capacity of each node's faulty disk, in MiB; its data is kept in memory [default: 2048]
    #[arg(long, help_heading = DISKS, value_name = "MIB", allow_negative_numbers = true,
        value_parser = clap::value_parser!(u64).range(DISK_SIZES_MIB))]
    pub(crate) disk_size: Option<u64>,

    /// Read consistency that clients request [default: linearizable]
    #[arg(long, help_heading = WORKLOAD, value_name = "READS", value_enum)]
    pub(crate) reads: Option<ReadsArg>,

    /// Isolation level to request from a SQL database and to check: read-committed, repeatable-read,
    /// snapshot-isolation, serializable or strict-serializable [default: serializable; other systems:
    /// strict-serializable]
    #[arg(long, value_name = "LEVEL")]
    pub(crate) isolation: Option<Level>,

    #[arg(long, value_name = "GUARANTEE", value_delimiter = ',',
        help = Expected::help("Check this isolation level instead of the one requested with --isolation, or another guarantee"))]
    pub(crate) expect: Vec<Expected>,

    /// On SQL databases, keep some transactions open while up to this many others commit; 0 disables
    /// long-running transactions [default: 3000, or 0 on an external cluster]
    #[arg(long, help_heading = WORKLOAD, value_name = "COMMITS")]
    pub(crate) stay_open: Option<u32>,

    // This field collects every key that no other field recognizes, so it must be the last flattened field.
    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) workload_flags: WorkloadFlags<true>,

    /// Latency to add between nodes, in milliseconds in each direction. Keep it well below a third of the
    /// election timeout, or no leader will be elected [default: 0]
    #[arg(long, help_heading = NETWORK, value_name = "MS", allow_negative_numbers = true,
        value_parser = clap::value_parser!(u64).range(DELAYS_MS))]
    pub(crate) link_delay: Option<u64>,

    /// How the nodes are connected [default: private if the system or the faults need it]
    #[arg(long, help_heading = NETWORK, value_name = "NETWORK", value_parser = network())]
    pub(crate) network: Option<Network>,

    /// Run nodes and clients under a tracer, so that a seed reproduces a run exactly
    #[arg(long, help_heading = SEEDS)]
    pub(crate) virtual_time: bool,

    /// Capture all packets for Wireshark in traffic.pcapng in the run directory, with the faults as comments
    #[arg(long, help_heading = NETWORK)]
    pub(crate) capture: bool,

    /// Inject network faults through a Toxiproxy server on this machine, such as `http://127.0.0.1:8474`
    /// [default: harness injects them itself]
    #[arg(long, help_heading = NETWORK, value_name = "URL")]
    pub(crate) toxiproxy: Option<String>,

    /// Set an option of the system, such as sync=on [see: harness list options], or pass a flag to its nodes,
    /// such as election-timeout=300. A prefix selects a role or a node, as in n1:sync-delay=80; repeatable
    #[arg(long = "set", value_name = "FLAG=VALUE")]
    #[serde(rename = "set")]
    pub(crate) settings: Vec<Setting>,

    /// Server executable to run on each node; ROLE=PATH sets it for one role, and is repeatable [default:
    /// built in for raft, cache and event-store; otherwise found on the PATH]
    #[arg(long, value_name = "[ROLE=]PATH")]
    pub(crate) bin: Vec<PathBuf>,

    /// New executable for the `upgrade` fault, a rolling restart of the nodes that clients connect to.
    /// Without --schedule, this flag implies that fault
    #[arg(long, help_heading = FAULTS, value_name = "PATH", conflicts_with = "check")]
    pub(crate) upgrade_to: Option<PathBuf>,

    /// How long the nodes may take to start, and to recover after the last fault [default: 30, unless the
    /// system sets it]
    #[arg(long, help_heading = TIMEOUTS, value_name = "SECONDS", allow_negative_numbers = true,
        value_parser = in_seconds)]
    pub(crate) start_timeout: Option<f64>,

    /// How long each `prepare` or `setup` command of a system file may take [default: same as
    /// --start-timeout]
    #[arg(long, help_heading = TIMEOUTS, value_name = "SECONDS", allow_negative_numbers = true,
        value_parser = in_seconds)]
    pub(crate) setup_timeout: Option<f64>,

    /// How long a client waits for the result of an operation [default: 1, unless the system sets it]
    #[arg(long, help_heading = TIMEOUTS, value_name = "SECONDS", allow_negative_numbers = true,
        value_parser = in_seconds)]
    pub(crate) op_timeout: Option<f64>,

    /// How long to wait for a failover. The first fault of each kind stays on the leader until another node
    /// is the leader and accepts writes; if that takes longer, the verdict is unknown. With --schedule, this
    /// only extends the wait after the last fault [default: depends on the system]
    #[arg(long, help_heading = TIMEOUTS, value_name = "SECONDS", allow_negative_numbers = true,
        value_parser = in_seconds, conflicts_with = "interval")]
    pub(crate) failover_timeout: Option<f64>,

    /// Check the history during the run, and stop at the first violation
    #[arg(long, help_heading = WORKLOAD)]
    pub(crate) fail_fast: bool,

    /// Make the verdict invalid instead of unknown if a node crashes or fails to restart, or the cluster
    /// doesn't recover
    #[arg(long, help_heading = WORKLOAD)]
    pub(crate) fail_on_crash: bool,

    /// Random seed for operations and faults; the timing varies, except with --virtual-time [default: chosen
    /// at random and printed]
    #[arg(long, value_name = "N", conflicts_with = "part", value_parser = seed, allow_negative_numbers = true)]
    pub(crate) seed: Option<u64>,
}

impl RunFlags {
    /// Rejects values that are out of range. clap checks most of them too, but a case file can have any
    /// value.
    pub(crate) fn check_limits(&self) -> Result<(), CliError> {
        for (flag, value, range) in [
            ("--chain", self.chain.map(u64::from), CHAIN_LENGTHS),
            ("--sync-delay", self.sync_delay, DELAYS_MS),
            ("--link-delay", self.link_delay, DELAYS_MS),
            ("--disk-size", self.disk_size, DISK_SIZES_MIB),
        ] {
            if let Some(value) = value.filter(|value| !range.contains(value)) {
                let (min, max) = range.into_inner();
                return Err(CliError::usage(format_args!("{flag} {value}: must be between {min} and {max}")));
            }
        }

        // Reject infinite numbers and non-UTF-8 paths, because `case.json` can't represent them.
        self.common.rate(0.0)?;
        for (flag, value) in [
            ("--time-limit", self.common.time_limit),
            ("--start-timeout", self.start_timeout),
            ("--setup-timeout", self.setup_timeout),
            ("--op-timeout", self.op_timeout),
            ("--failover-timeout", self.failover_timeout),
            ("--failover-time", self.failover_time),
            ("--recovery-time", self.recovery_time),
            ("--long-fault", self.long_fault),
        ] {
            value.map(|value| seconds(flag, value, MAX_TIME_LIMIT)).transpose()?;
        }
        serde_json::to_value(self).map(drop).map_err(CliError::usage)
    }

    /// Makes file paths absolute, so that the flags work from any directory. A name that is not an existing
    /// file is left unchanged, because it is looked up elsewhere, for example on the `PATH`.
    pub(crate) fn make_paths_absolute(&mut self) {
        let absolute = |file: &Path| {
            let absolute = if file.is_file() { path::absolute(file).ok() } else { None };
            absolute.filter(|path| path.to_str().is_some()).unwrap_or_else(|| file.to_owned())
        };
        if let Some(system) = self.common.system.as_mut().filter(|system| runner::systems::is_file(system)) {
            *system = absolute(Path::new(system)).to_string_lossy().into_owned();
        }
        for file in self.upgrade_to.iter_mut().chain(&mut self.common.schedule) {
            *file = absolute(file);
        }
        for bin in &mut self.bin {
            *bin = match role_and_program(bin) {
                (Some(role), program) => format!("{role}={}", absolute(program).display()).into(),
                (None, program) => absolute(program),
            };
        }
    }

    /// Replaces each program path and each `--set` value with the result of `replace`. A value is left
    /// unchanged if `replace` returns `None`.
    pub(crate) fn replace_paths(&mut self, replace: &mut dyn FnMut(&Path) -> Option<PathBuf>) {
        if let Some(new) = self.upgrade_to.as_deref().and_then(&mut *replace) {
            self.upgrade_to = Some(new);
        }
        for bin in &mut self.bin {
            let (role, program) = role_and_program(bin);
            let Some(new) = replace(program) else { continue };
            *bin = role.map_or_else(|| new.clone(), |role| format!("{role}={}", new.display()).into());
        }
        for setting in &mut self.settings {
            if let Some(new) = replace(Path::new(&setting.value)) {
                setting.value = new.to_string_lossy().into_owned();
            }
        }
    }
}

/// Splits a `--bin` value of the form `[ROLE=]PATH` into its role and its path.
pub(crate) fn role_and_program(bin: &Path) -> (Option<&str>, &Path) {
    match bin.to_str().and_then(|text| text.split_once('=')) {
        // A file name can contain `=` too, so don't split a value that is the path of an existing file.
        Some((role, program)) if !role.contains('/') && !bin.exists() => (Some(role), Path::new(program)),
        _ => (None, bin),
    }
}

/// Parses a seed.
fn seed(text: &str) -> Result<u64, String> {
    text.trim().parse().map_err(|_| format!("expected an integer from 0 to {}", u64::MAX))
}
