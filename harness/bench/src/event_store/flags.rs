//! `harness bench event-store`: measures appends and reads of the event store.

use std::path::PathBuf;

use clap::Args;
use report::exit::{CliError, Exit};
use report::flags::{MAX_TIME_LIMIT, in_seconds, seconds};
use report::render;

use super::{Bench, bench};
use crate::{progress, runtime, to_cli_error};

/// Benchmark event-store appends and reads, optionally against Redis streams.
///
/// Both systems sync to disk before they respond. The load alternates between them in short turns, and the
/// reported ratio is the median ratio of adjacent turns. Events have 256 bytes. The event store's client uses
/// one connection, while the Redis client opens one for each concurrent append, which is slower.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 measured, 254 wrong arguments, 255 the harness itself failed.
Example:   harness bench event-store --against redis")]
pub(crate) struct EventsArgs {
    /// System to compare with, on one node: redis
    #[arg(long, value_name = "SYSTEM", value_parser = ["redis"])]
    against: Option<String>,

    /// Number of event-store nodes
    #[arg(long, value_name = "N", default_value_t = 1)]
    nodes: u16,

    /// Duration of each measurement turn, in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 2.0, value_parser = in_seconds)]
    turn: f64,

    /// Number of turns for each row of the results
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,

    /// Directory for the nodes' data [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,

    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    json: bool,
}

pub(crate) fn events(args: EventsArgs) -> Result<Exit, CliError> {
    let directory = tempfile::tempdir().map_err(CliError::internal)?;
    let asked = Bench {
        nodes: args.nodes,
        with_redis: args.against.is_some(),
        turn: seconds("--turn", args.turn, MAX_TIME_LIMIT)?,
        rounds: args.rounds.into(),
        out: args.out.unwrap_or_else(|| directory.path().to_owned()),
    };
    let table = runtime()?.block_on(bench(&asked, progress)).map_err(|error| to_cli_error(&error))?;
    if args.json {
        render::json(&table)?;
    } else {
        render::text(&table.to_string())?;
    }
    Ok(Exit::Valid)
}
