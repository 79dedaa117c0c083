//! The `event-store` program, an event store that implements the client API of `KurrentDB` (formerly
//! `EventStoreDB`).
//!
//! [`events`] is the state machine, and [`node`] replicates it. This crate adds the API and the command line:
//!
//! - `streams` is the main service. It delegates requests to `writing`, `batches` and `reading`.
//! - `auth` checks passwords and manages users. `catch_up` holds back requests after a start.
//! - `convert` and `errors` translate between the store's types and the API's types.
//! - `multi_appends` writes to multiple streams, and `groups` serves persistent subscriptions.
//! - `indexing` builds the indexes for reading categories.
//! - `gossip` and `features` handle the discovery requests that clients send when they connect.
//! - `projections` computes state from events and serves queries on that state.
//! - `client` implements the subcommands, `verify` checks stored data, and `backup` creates, scavenges and
//!   restores backups.
#![forbid(unsafe_code)]

mod admin;
mod ahead;
mod args;
mod auth;
mod backup;
mod batches;
mod catch_up;
mod client;
mod convert;
mod deletion_features;
mod environment;
mod errors;
mod extension;
mod features;
mod file_size;
mod files;
mod gossip;
mod groups;
mod incomplete;
mod indexing;
mod local_cluster;
mod metrics;
mod multi_appends;
mod notifier;
mod operations;
mod projections;
mod reading;
mod receiving;
mod redirect;
mod serve;
mod streams;
mod system_projections;
mod tls;
mod verify;
mod writing;

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use ::projections::Codes;
use clap::Parser as _;
use history::printable;

use crate::args::Command;

/// The exit code for invalid flags, or a port that is in use.
const WRONG: u8 = 254;

/// Runs the program and returns its exit code. The first argument is the program's name. Blocks until the
/// program ends.
pub fn main_from(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    main_with(Codes::default(), arguments.into_iter().collect())
}

/// Like [`main_from`], but also registers `codes`, the projections that are written in Rust. All nodes of a
/// cluster must register the same projections.
// This function isn't generic, because the whole server would then be compiled again in the calling crate.
pub fn main_with(codes: Codes, arguments: Vec<OsString>) -> ExitCode {
    node::local::exit_with_parent();
    let flags = match args::Flags::try_parse_from(arguments) {
        Ok(flags) => flags,
        Err(mut error) => {
            args::suggest_replay_commands(&mut error);
            // clap prints help to stdout and errors to stderr. Ignore a failure to print, so that it doesn't
            // change the exit code.
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { WRONG } else { 0 });
        }
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(why) => return report_error(&why.to_string(), 1),
    };
    node::keep_files_private();
    if let Some(Command::Cluster(command)) = flags.command {
        return command.run(&local_cluster::EventStore);
    }
    if let Some(Command::Client(command)) = flags.command {
        let result = runtime.block_on(client::run(*command, &codes));
        let result = result.and_then(|text| client::print(&text).map_err(|why| why.to_string().into()));
        return result.map_or_else(|failure| report_error(&failure.why, failure.code), |_| ExitCode::SUCCESS);
    }
    let plan = match flags.plan() {
        Ok(plan) => plan,
        Err(why) => return report_error(&why.to_string(), WRONG),
    };
    if let Err(why) = environment::check(std::env::vars_os(), &plan) {
        return report_error(&why.to_string(), WRONG);
    }
    node::logs::start("info", node::logs::Format::Text);
    let end = runtime.block_on(serve::serve(&plan, codes));
    node::logs::flush();
    match end {
        Ok(node::End::Stopped) => ExitCode::SUCCESS,
        Ok(end) => report_error(&end.to_string(), end.exit_code()),
        Err(why) => report_error(&why.to_string(), why.exit_code()),
    }
}

fn report_error(why: &str, code: u8) -> ExitCode {
    // Escape control characters, because the message may contain stream names and event types that clients
    // chose.
    let _ = writeln!(std::io::stderr(), "event-store: {}", printable(why));
    ExitCode::from(code)
}
