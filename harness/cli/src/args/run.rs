//! The flags of `harness run`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use parts::PartArgs;
use runner::{Keep, NetworkKind, Reads};
use terminal::build_server::BuildServer;
use transactions::Isolation;

use crate::common::Common;

/// Run clients against a real cluster, inject faults, and check what the clients saw.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness run --workload register --nemesis partition,kill --time-limit 60"
)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub(crate) common: Common,

    /// Seed of the clients' ops and of the faults; the timing of real processes still varies [default:
    /// random, printed]
    #[arg(long, value_name = "N", conflicts_with = "part", value_parser = seed, allow_negative_numbers = true)]
    pub(crate) seed: Option<u64>,

    /// Run once for each seed from A up to, but not including, B; the worst verdict is returned
    #[arg(long, value_name = "A..B", conflicts_with = "seed", allow_hyphen_values = true)]
    pub(crate) seeds: Option<String>,

    #[command(flatten)]
    pub(crate) part: PartArgs,

    /// Only start the nodes, run ops for a few seconds without faults, and report which kinds of op work; to
    /// test a new system file or client program
    #[arg(long, conflicts_with_all = ["seeds", "part", "junit", "summary", "json"])]
    pub(crate) check: bool,

    #[command(flatten)]
    pub(crate) build_server: BuildServer,

    /// Duration of each fault and of the calm after it, in seconds
    #[arg(long, value_name = "ON,OFF", default_value = "5,5")]
    pub(crate) interval: String,

    /// What happens to unsynced writes when a node is killed
    #[arg(long, value_name = "DISK", value_enum, default_value_t = DiskArg::Real)]
    pub(crate) disk: DiskArg,

    /// Which state a read returns
    #[arg(long, value_name = "READS", value_enum, default_value_t = ReadsArg::Linearizable)]
    pub(crate) reads: ReadsArg,

    /// Isolation level that transactions ask a SQL database for, and that is checked: read-committed, repeatable-read,
    /// snapshot-isolation, serializable or strict-serializable [default: serializable; other systems: strict-serializable]
    #[arg(long, value_name = "LEVEL")]
    pub(crate) isolation: Option<Isolation>,

    /// Check this isolation level instead
    #[arg(long, value_name = "LEVEL")]
    pub(crate) expect: Option<Isolation>,

    /// On SQL databases, some transactions stay open until others have committed: at most so many, 0 for none
    #[arg(long, value_name = "COMMITS", default_value_t = 3000)]
    pub(crate) stay_open: u32,

    /// With the workload lock: each holder gets a greater number than those before it, and writes with it to a register that
    /// refuses smaller ones. Only the register is checked
    #[arg(long)]
    pub(crate) fencing: bool,

    /// With the workload watch: watchers do not ask for progress notes, which older versions of etcd send too early
    #[arg(long)]
    pub(crate) no_progress_requests: bool,

    /// Delay each message between nodes by this many milliseconds, in each direction. Stay well below a third
    /// of the election timeout, or no leader is elected
    #[arg(long, value_name = "MS", default_value_t = 0, allow_negative_numbers = true,
        value_parser = clap::value_parser!(u64).range(..=10_000))]
    pub(crate) link_delay: u64,

    /// What connects the nodes [default: private if the system or its faults call for it]
    #[arg(long, value_name = "NETWORK", value_enum)]
    pub(crate) network: Option<NetworkArg>,

    /// Write all packets to traffic.pcapng in the folder of the run, with the faults as comments, for Wireshark
    #[arg(long)]
    pub(crate) capture: bool,

    /// Let a Toxiproxy server on this machine carry out the faults of links, such as `http://127.0.0.1:8474`
    /// [default: harness does it itself]
    #[arg(long, value_name = "URL")]
    pub(crate) toxiproxy: Option<String>,

    /// Pass a flag to every node, such as election-timeout=300, or to one node, such as n1:sync-delay=80;
    /// repeatable [see: raft-node --help, etcd --help]
    #[arg(long = "set", value_name = "FLAG=VALUE", value_parser = setting)]
    pub(crate) settings: Vec<(String, String)>,

    /// Program to start as a node [default: our systems are part of harness; others are searched on the PATH]
    #[arg(long, value_name = "PATH")]
    pub(crate) bin: Option<PathBuf>,

    /// When to keep the nodes' data in the folder of the run
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = KeepArg::UnlessValid)]
    pub(crate) keep: KeepArg,

    /// Check while clients run, and end the run at the first violation
    #[arg(long)]
    pub(crate) fail_fast: bool,
}

/// Parses `FLAG=VALUE`.
fn setting(text: &str) -> Result<(String, String), String> {
    let both = text.split_once('=').filter(|(flag, _)| !flag.is_empty() && !flag.starts_with('-'));
    let (flag, value) =
        both.ok_or("expected a flag without its dashes, and a value, such as election-timeout=300")?;
    let name = flag.split_once(':').map_or(flag, |(_, name)| name);
    if matches!(name, "bug" | "disk") {
        return Err(format!("use the flag --{name} of harness run instead, so that it is recorded"));
    }
    Ok((flag.to_owned(), value.to_owned()))
}

/// Parses a seed.
fn seed(text: &str) -> Result<u64, String> {
    text.trim().parse().map_err(|_| format!("expected a whole number from 0 to {}", u64::MAX))
}

/// What happens to unsynced writes when a node is killed.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskArg {
    /// They survive in the kernel, so kills do not show a missing sync
    Real,
    /// They are lost, as in a power failure; for raft and event-store only
    Lossy,
}

/// What connects the nodes.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NetworkArg {
    /// Each node has an address of its own, and faults affect single packets; needs user namespaces
    Private,
    /// All nodes are on loopback, and each link is a TCP proxy
    Proxy,
}

impl From<NetworkArg> for NetworkKind {
    fn from(network: NetworkArg) -> NetworkKind {
        match network {
            NetworkArg::Private => NetworkKind::Private,
            NetworkArg::Proxy => NetworkKind::Proxy,
        }
    }
}

/// Which state a read returns.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadsArg {
    /// The latest committed state
    Linearizable,
    /// The state of the node that is asked, which may be old; also called `serializable` (etcd) and `replica`
    /// (Redis)
    #[value(aliases = ["serializable", "replica"])]
    Local,
}

impl From<ReadsArg> for Reads {
    fn from(reads: ReadsArg) -> Reads {
        match reads {
            ReadsArg::Linearizable => Reads::Linearizable,
            ReadsArg::Local => Reads::Local,
        }
    }
}

/// When to keep the nodes' data.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeepArg {
    /// Unless the verdict is valid
    #[value(alias = "doubtful")]
    UnlessValid,
    /// After every run
    Always,
    /// Never
    Never,
}

impl From<KeepArg> for Keep {
    fn from(keep: KeepArg) -> Keep {
        match keep {
            KeepArg::UnlessValid => Keep::Doubtful,
            KeepArg::Always => Keep::Always,
            KeepArg::Never => Keep::Never,
        }
    }
}
