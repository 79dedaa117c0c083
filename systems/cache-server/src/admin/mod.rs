//! The subcommands that query a running cluster: `status`, `locate`, `plan`, and the cache's part of
//! `cluster`.

mod client;
mod local_cluster;
mod locate;
mod snapshot;
mod status;
mod users;

use std::ffi::OsString;
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::ExitCode;

use cache::command::Preview;
use clap::{Args, Subcommand};
use node::credentials::{PasswordFileError, read_password};
use node::tls::ClientFlags;

use self::client::{Client, ClientError};
pub(crate) use self::local_cluster::CacheServer;
use crate::args::{PASSWORD, Secret};
use crate::outgoing::Address;

const STATUS_HELP: &str = "\
Exit codes: 0 success, 1 the node did not respond or the cluster has no Raft leader, 254 wrong arguments.
Example:    cache-server status --node 127.0.0.1:7001";

const LOCATE_HELP: &str = "\
Exit codes: 0 success, 1 the node did not respond or is not part of a cluster, 254 wrong arguments.
Example:    cache-server locate user:42 --node 127.0.0.1:7001";

/// A subcommand that queries a running node.
#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// Show the nodes of a running cluster, with their state, shards and keys
    #[command(after_help = STATUS_HELP)]
    Status {
        #[command(flatten)]
        target: Target,

        /// Print one JSON object instead of a table
        #[arg(long)]
        json: bool,
    },

    /// Show the slot and the shard of a key, and the nodes that hold it
    #[command(after_help = LOCATE_HELP)]
    Locate {
        /// Key to look up; it doesn't have to exist
        key: OsString,

        #[command(flatten)]
        target: Target,

        /// Print one JSON object instead of a table
        #[arg(long)]
        json: bool,
    },

    /// Preview which data would move if nodes were added or removed, without changing anything
    Plan {
        /// Node to add, given as its weight and optional zone; repeatable
        #[arg(long, value_name = "WEIGHT[:ZONE]", value_parser = new_node)]
        add: Vec<String>,

        /// Node to remove, given as its number in `CACHE STATUS`, such as n4, or its id in `CLUSTER NODES`;
        /// repeatable
        #[arg(long, value_name = "ID")]
        remove: Vec<String>,

        #[command(flatten)]
        target: Target,
    },
}

/// The node to query, and the credentials for it.
#[derive(Args, Clone, Debug)]
pub(crate) struct Target {
    /// Client address of any running node
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:6379", value_parser = client::resolve)]
    node: Address,

    /// User to log in as, who needs the permissions +info and +cache [default: default]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,

    /// Password of --user; empty means no password
    #[arg(long, value_name = "PASSWORD", env = PASSWORD, hide_env_values = true, allow_hyphen_values = true)]
    requirepass: Option<Secret>,

    /// File with the password of --user; overrides --requirepass
    #[arg(long, value_name = "FILE", value_parser = password_file)]
    password_file: Option<Secret>,

    #[command(flatten)]
    tls: ClientFlags,
}

/// Runs a subcommand, prints its result, and returns the exit code.
pub(crate) fn run(command: &Command) -> ExitCode {
    let (name, target, result) = match command {
        Command::Status { target, json } => ("status", target, print_status(target, *json)),
        Command::Locate { key, target, json } => {
            ("locate", target, locate::run(target, key.as_bytes(), *json).map(|text| print(&text)))
        }
        Command::Plan { add, remove, target } => {
            ("plan", target, plan(target, add, remove).map(|text| print(&text)))
        }
    };
    result.unwrap_or_else(|error| {
        crate::report_error(&format!("{name}: {}: {error}", target.node.socket), crate::EXIT_FAILURE)
    })
}

fn print_status(target: &Target, as_json: bool) -> Result<ExitCode, ClientError> {
    let snapshot = snapshot::fetch(target)?;
    let printed = print(&if as_json { to_json(&snapshot) } else { status::render(&snapshot) });
    let lacks_leader = snapshot.cluster.is_some_and(|cluster| cluster.leader.is_none());
    Ok(if lacks_leader { ExitCode::from(crate::EXIT_FAILURE) } else { printed })
}

fn plan(target: &Target, add: &[String], remove: &[String]) -> Result<String, ClientError> {
    let mut words = vec!["CACHE", "PLAN"];
    words.extend(add.iter().flat_map(|node| ["ADD", node]));
    words.extend(remove.iter().flat_map(|node| ["REMOVE", node]));
    Client::connect(target)?.call(&words)?.into_text()
}

fn print(text: &str) -> ExitCode {
    // Ignore write errors, such as a closed pipe.
    let _ = writeln!(std::io::stdout(), "{text}");
    ExitCode::SUCCESS
}

fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).expect("numbers and strings can be serialized")
}

fn password_file(path: &str) -> Result<Secret, PasswordFileError> {
    read_password(Path::new(path)).map(Secret::from)
}

/// Validates a `WEIGHT[:ZONE]` value of `--add`.
fn new_node(text: &str) -> Result<String, &'static str> {
    Preview::new_node(text).map(|_| text.to_owned()).ok_or("the weight must be between 1 and 1000")
}
