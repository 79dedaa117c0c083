//! `harness bench raft`: measures puts, reads and failover of `raft-node`, optionally against another system.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use report::exit::{CliError, Exit};
use report::flags::{MAX_TIME_LIMIT, in_seconds, seconds};
use report::render;

use super::{Bench, Contender, Failover, Kind};
use crate::{progress, runtime, to_cli_error};

/// Benchmark raft-node puts and reads, optionally against another system.
///
/// Both clusters run side by side, with etcd's default timeouts. The same client alternates between them in
/// short turns, and the reported ratio is the median ratio of adjacent turns. Each client sends to the
/// leader, and waits for the response before it sends the next request. If the leader changes or a request
/// fails during a turn, the turn is reported and repeated.
///
/// With --failover, the benchmark kills leaders instead and measures the time until a client is served again,
/// with each system's default settings.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 measured, 2 a row has no results, 254 wrong arguments,
           255 the harness itself failed.
Example:   harness bench raft --against etcd --clients 1,64 --rounds 3
           harness bench raft --against etcd --failover 30")]
pub(crate) struct RaftArgs {
    /// System to compare with, and optionally the path of its executable [see: harness list systems]
    #[arg(long, value_name = "SYSTEM[=BINARY]")]
    against: Option<Against>,

    /// Number of nodes in each cluster
    #[arg(long, value_name = "N", default_value_t = 3)]
    nodes: u16,

    /// Numbers of concurrent clients, each measured separately
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "1,16,64,256")]
    clients: Vec<usize>,

    /// Duration of each measurement turn, in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 2.0, value_parser = in_seconds)]
    turn: f64,

    /// Number of turns per system for each row of the results
    #[arg(long, value_name = "N", default_value_t = 5)]
    rounds: usize,

    /// Measure failover time instead of throughput: kill each system's leader this many times, and time each
    /// outage
    #[arg(long, value_name = "N", conflicts_with_all = ["clients", "turn", "rounds"])]
    failover: Option<usize>,

    /// Measure watches instead: event latency, memory per watch, and put throughput with many idle watches
    #[arg(long, conflicts_with_all = ["clients", "failover"])]
    watches: bool,

    /// Delay every disk sync in raft-node by this many milliseconds
    #[arg(long, value_name = "MS", default_value_t = 0)]
    sync_delay: u64,

    /// Directory for the nodes' data [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,

    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    json: bool,
}

/// The number of keys that are written and read.
const KEYS: u64 = 10_000;
/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The system to compare with.
#[derive(Clone, Debug)]
struct Against {
    system: String,
    bin: Option<PathBuf>,
}

impl FromStr for Against {
    type Err = std::convert::Infallible;

    /// Parses `etcd`, or `etcd=/opt/etcd`.
    fn from_str(text: &str) -> Result<Against, Self::Err> {
        let (system, bin) = text.split_once('=').map_or((text, None), |(name, bin)| (name, Some(bin.into())));
        Ok(Against { system: system.to_owned(), bin })
    }
}

pub(crate) fn raft(args: RaftArgs) -> Result<Exit, CliError> {
    if args.clients.contains(&0) || args.rounds == 0 {
        return Err(CliError::usage("--clients and --rounds must be at least 1"));
    }
    let directory = tempfile::tempdir().map_err(CliError::internal)?;
    let mut settings = BTreeMap::new();
    if args.sync_delay > 0 {
        settings.insert("sync-delay".to_owned(), args.sync_delay.to_string());
    }
    let ours = Contender { system: "raft".to_owned(), bin: None, settings };
    let peer = |Against { system, bin }| Contender { system, bin, settings: BTreeMap::new() };
    let systems: Vec<Contender> = std::iter::once(ours).chain(args.against.map(peer)).collect();
    let out = args.out.unwrap_or_else(|| directory.path().to_owned());
    let runtime = runtime()?;
    if let Some(kills) = args.failover {
        if kills == 0 || args.nodes < 3 {
            return Err(CliError::usage("--failover must be at least 1, and needs --nodes 3 or more"));
        }
        let asked = Failover { systems, nodes: args.nodes, kills, out };
        let outages =
            runtime.block_on(super::failover(&asked, progress)).map_err(|error| to_cli_error(&error))?;
        if args.json {
            render::json(&outages)?;
        } else {
            render::text(&format!("{outages}\n"))?;
        }
        return Ok(Exit::Valid);
    }
    let bench = Bench {
        systems,
        nodes: args.nodes,
        clients: args.clients,
        kinds: Kind::ALL.to_vec(),
        turn: seconds("--turn", args.turn, MAX_TIME_LIMIT)?,
        rounds: args.rounds,
        keys: KEYS,
        drain_timeout: TIMEOUT,
        out,
    };
    if args.watches {
        let all = runtime.block_on(super::watches(&bench, progress)).map_err(|error| to_cli_error(&error))?;
        if args.json {
            render::json(&serde_json::json!({ "systems": all }))?;
        } else {
            all.iter().try_for_each(|figures| render::text(&figures.to_string()))?;
        }
        return Ok(Exit::Valid);
    }
    let table = runtime.block_on(super::bench(&bench, progress)).map_err(|error| to_cli_error(&error))?;
    if args.json {
        render::json(&table)?;
    } else {
        render::text(&format!("{table}\n"))?;
    }
    Ok(if table.is_complete() { Exit::Valid } else { Exit::Unknown })
}
