//! `harness bench`: measures the performance of the built-in servers and of the checker.
//!
//! Each benchmark has its own module: `raft`, `cache`, `event_store` and `checker`. Each can also measure
//! another system for comparison.
#![forbid(unsafe_code)]

mod cache;
mod checker;
mod event_store;
pub mod raft;
mod turns;
mod usage;

use clap::{Args, Subcommand};
use report::exit::{CliError, Exit};

pub use crate::checker::{ReadHistory, TypedHistory};

/// Benchmark a system or the checker, optionally against another one.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 measured, 2 a row has no results, 254 wrong arguments, 255 the harness itself failed.
Example:   harness bench raft --against etcd --clients 1,64"
)]
pub struct BenchArgs {
    #[command(subcommand)]
    subject: Subject,
}

#[derive(Subcommand, Debug)]
enum Subject {
    Raft(raft::flags::RaftArgs),
    EventStore(event_store::flags::EventsArgs),
    Cache(cache::flags::CacheArgs),
    Checker(checker::CheckerArgs),
}

/// Runs `harness bench`. `read_history` loads the files of `bench checker --histories`.
pub fn bench(args: BenchArgs, read_history: ReadHistory) -> Result<Exit, CliError> {
    match args.subject {
        Subject::Raft(args) => raft::flags::raft(args),
        Subject::EventStore(args) => event_store::flags::events(args),
        Subject::Cache(args) => cache::flags::cache(args),
        Subject::Checker(args) => checker::bench(args, read_history),
    }
}

/// Builds the clients' async runtime. It has one worker thread, to leave the other cores to the systems under
/// test.
fn runtime() -> Result<tokio::runtime::Runtime, CliError> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build().map_err(CliError::internal)
}

fn to_cli_error(error: &runner::Error) -> CliError {
    if error.is_users() { CliError::usage(error) } else { CliError::internal(error) }
}

/// Prints progress on standard error.
#[expect(clippy::print_stderr, reason = "standard output is for the table")]
fn progress(line: &str) {
    eprintln!("{line}");
}
