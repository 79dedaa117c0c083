//! `harness bench cache`: benchmarks `cache-server`, optionally against Redis.

use std::fmt::Display;
use std::path::PathBuf;

use clap::Args;
use clap::builder::RangedU64ValueParser;
use report::exit::{CliError, Exit};
use report::flags::{MAX_TIME_LIMIT, in_seconds, seconds};
use report::render;
use serde::Serialize;

use super::{Bench, Failover, Invalidations, Memory};
use crate::{progress, runtime, to_cli_error};

/// Benchmark cache-server, optionally against Redis.
///
/// Each server is one process. Both are pinned to the first core, and the clients use the other cores. The
/// load alternates between the servers in short turns, and the reported ratio is the median ratio of adjacent
/// turns. Redis runs without persistence.
///
/// Three flags select other measurements: --memory measures memory per key, --failover measures how long keys
/// are unwritable after one of three nodes is killed, and --invalidations measures how soon a caching client
/// learns that another client changed a value.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 measured, 254 wrong arguments, 255 the harness itself failed.
Example:   harness bench cache --against redis
           harness bench cache --against redis --nodes 3
           harness bench cache --unsharded
           harness bench cache --memory
           harness bench cache --failover 10
           harness bench cache --invalidations 10000")]
pub(crate) struct CacheArgs {
    /// System to compare with: redis
    #[arg(long, value_name = "SYSTEM", value_parser = ["redis"])]
    against: Option<String>,

    /// Compare an unsharded cluster, at its primary and through a relay, with a sharded cluster; uses 3 nodes
    /// by default
    #[arg(long, conflicts_with_all = ["against", "memory", "failover", "invalidations"])]
    unsharded: bool,

    /// Number of cache-server nodes; with more than one, only SET is measured and Redis gets one replica
    #[arg(long, value_name = "N", default_value_t = 1, default_value_if("unsharded", "true", "3"))]
    nodes: u16,

    /// Number of connections
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = up_to_10_000())]
    clients: usize,

    /// Pipeline depths (commands sent per batch), each measured separately [default: 1,16,32; 16 with several
    /// nodes]
    #[arg(long, value_name = "N,…", value_delimiter = ',', value_parser = up_to_10_000())]
    pipeline: Option<Vec<usize>>,

    /// Number of keys [default: 100000; 1000000 with --memory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    keys: Option<u32>,

    /// Duration of each measurement turn, in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 0.8, value_parser = in_seconds)]
    turn: f64,

    /// Number of turns per system for each row of the results
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,

    /// Measure each server's memory per key instead of throughput
    #[arg(long, conflicts_with_all = ["nodes", "clients", "pipeline", "turn", "rounds", "failover"])]
    memory: bool,

    /// Measure failover time instead of throughput: kill a node this many times, and time how long keys are
    /// unwritable
    #[arg(long, value_name = "N", value_parser = up_to_10_000(),
        conflicts_with_all = ["against", "nodes", "clients", "pipeline", "keys", "turn", "rounds"])]
    failover: Option<usize>,

    /// Measure invalidation latency instead of throughput: change this many values in a cluster, and time how
    /// soon a caching client is notified
    #[arg(long, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(1..=10_000_000),
        conflicts_with_all = ["against", "nodes", "clients", "pipeline", "keys", "turn", "rounds", "failover", "memory"])]
    invalidations: Option<usize>,

    /// Directory for the nodes' data and logs [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,

    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    json: bool,
}

fn up_to_10_000() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..=10_000)
}

pub(crate) fn cache(args: CacheArgs) -> Result<Exit, CliError> {
    let directory = tempfile::tempdir().map_err(CliError::internal)?;
    let out = args.out.unwrap_or_else(|| directory.path().to_owned());
    let runtime = runtime()?;
    if args.memory {
        let asked = Memory { keys: args.keys.unwrap_or(1_000_000), out };
        return print(runtime.block_on(super::memory(&asked, progress)), args.json);
    }
    if let Some(kills) = args.failover {
        let asked = Failover { kills, out };
        return print(runtime.block_on(super::failover(&asked, progress)), args.json);
    }
    if let Some(changes) = args.invalidations {
        let asked = Invalidations { changes, out };
        return print(runtime.block_on(super::invalidations(&asked, progress)), args.json);
    }
    let usual = if args.nodes > 1 { vec![16] } else { vec![1, 16, 32] };
    let asked = Bench {
        nodes: args.nodes,
        with_redis: args.against.is_some(),
        clients: args.clients,
        pipelines: args.pipeline.unwrap_or(usual),
        keys: args.keys.unwrap_or(100_000),
        turn: seconds("--turn", args.turn, MAX_TIME_LIMIT)?,
        rounds: args.rounds.into(),
        out,
    };
    let table =
        if args.unsharded { super::unsharded(&asked, progress) } else { super::bench(&asked, progress) };
    print(runtime.block_on(table), args.json)
}

fn print<T: Display + Serialize>(
    measured: Result<T, runner::Error>,
    as_json: bool,
) -> Result<Exit, CliError> {
    let figures = measured.map_err(|error| to_cli_error(&error))?;
    if as_json {
        render::json(&figures)?;
    } else {
        render::text(&format!("{figures}\n"))?;
    }
    Ok(Exit::Valid)
}
