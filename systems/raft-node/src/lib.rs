//! The `raft-node` server, a replicated key-value store with the etcd v3 API.
//!
//! Other crates provide consensus ([`raft`]), the store ([`kv`]), the log ([`replica`]) and networking
//! ([`node`]). This crate adds etcd's flags ([`args`]), messages ([`mapping`]), errors ([`rejection`]) and
//! services ([`api`]). `etcdctl` and other etcd clients work unmodified, and the harness tests this server
//! and etcd with the same adapter.
//!
//! The server implements `KV`, `Watch`, `Lease`, `Lock`, `Election`, `Cluster`, `Auth`, gRPC health checks,
//! and all of `Maintenance` except `Downgrade`. `gateway` also serves the API as JSON over HTTP. Any other
//! method returns an `Unimplemented` error that includes the method's name.
//!
//! [`recover`] works offline, and creates a new single-node cluster from the data directory of a stopped
//! node. `commands` implements the `cluster` and `status` subcommands.
//!
//! Each port can use TLS with client certificates (`tls`). `auth` checks users and their permissions.
#![forbid(unsafe_code)]

use std::ffi::OsString;
use std::io::{ErrorKind, Write as _};
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _};
use node::End;
use replica::{Halt, OpenError};
use wal::DataDirectoryError;

use crate::args::{Command, CommandLine, LogFormat};
use crate::configuration::Configuration;
use crate::place::Misplaced;
use crate::serve::ServeError;

mod api;
mod args;
mod auth;
mod calls;
#[cfg(feature = "commands")]
mod commands;
mod configuration;
mod connection;
mod direct;
mod gateway;
mod leader;
mod limits;
mod mapping;
mod metrics;
mod outgoing;
mod place;
mod probes;
mod recover;
mod rejection;
pub mod request_id;
pub mod saved;
mod serve;
mod services;
mod space;
mod storage;
mod tls;
mod upkeep;
mod watches;

/// The exit code for invalid flags, a port in use, or another node's data directory.
const USAGE: u8 = 254;
/// The exit code for damaged or lost data. The node may have lost writes that it acknowledged, so it must not
/// rejoin as the same member.
const DATA_LOST: u8 = 3;
/// The exit code for anything else.
const OTHER: u8 = 1;

/// Runs `raft-node` and returns its exit code. `arguments` starts with the program's name. Blocks while the
/// node runs.
pub fn main_from(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    #[cfg(feature = "commands")]
    node::local::exit_with_parent();
    node::keep_files_private();
    let command = CommandLine::command();
    let configuration =
        configuration::resolve(&command, arguments.into_iter().collect(), std::env::vars_os());
    match configuration.map(|configuration| start(command, configuration)) {
        Ok(Ok(code)) => code,
        Ok(Err(message)) => {
            // Print the help or the usage error. Ignore a failure to print, because there is nowhere to
            // report it.
            let _ = message.print();
            ExitCode::from(if message.use_stderr() { USAGE } else { 0 })
        }
        Err(why) => end_with(&why, USAGE).into(),
    }
}

/// Parses the command line, runs the subcommand or the node, and returns the exit code.
fn start(command: clap::Command, configuration: Configuration) -> Result<ExitCode, clap::Error> {
    let Configuration { arguments, mut warnings } = configuration;
    let matches = command.try_get_matches_from(arguments)?;
    let mut flags = CommandLine::from_arg_matches(&matches)?;
    Ok(match flags.command {
        Some(Command::Recover(flags)) => recover_from(&flags).into(),
        #[cfg(feature = "commands")]
        Some(Command::Cluster { command, login }) => commands::cluster(command, &login),
        #[cfg(feature = "commands")]
        Some(Command::Status(status)) => commands::status(&status),
        None => {
            warnings.extend(configuration::choose_addresses(&mut flags.args));
            configuration::fit_election_timeout(&mut flags.args, &matches);
            flags.tls.secure_defaults(&mut flags.args, &matches);
            run(&flags, &warnings).into()
        }
    })
}

/// Runs `recover`, prints its report and returns the exit code. If writing to stdout fails, the report goes
/// to stderr.
fn recover_from(flags: &recover::Recover) -> u8 {
    match recover::recover(flags) {
        Ok(report) => match writeln!(std::io::stdout(), "{report}") {
            Ok(()) => 0,
            Err(why) => end_with(&format!("standard output: {why}\n{report}"), OTHER),
        },
        Err(why) => end_with(&why, if why.is_usage() { USAGE } else { OTHER }),
    }
}

fn run(CommandLine { args, storage, tls, auth, transition, .. }: &CommandLine, warnings: &[String]) -> u8 {
    let plan = match args.plan() {
        Ok(plan) => plan,
        Err(why) => return end_with(&why, USAGE),
    };
    // Reject a data directory that was written by etcd. The node would create an empty store next to etcd's
    // data, and every key would seem to be lost.
    if plan.data_dir.join("member/wal").is_dir() && !plan.data_dir.join(wal::Identity::FILE).exists() {
        let why = "this directory contains etcd data, which raft-node cannot read; choose a different directory, \
             and copy the keys with `etcdctl make-mirror`";
        return end_with(&format!("{}: {why}", plan.data_dir.display()), USAGE);
    }
    let mut ports = match tls.load(&plan) {
        Ok(ports) => ports,
        Err(why) => return end_with(&why, USAGE),
    };
    let auth = match auth.load() {
        Ok(auth) => auth,
        Err(why) => return end_with(&why, USAGE),
    };
    ports.node.password = auth.peer_password;
    if let Err(why) = transition.apply(&mut ports.node) {
        return end_with(&why, USAGE);
    }
    if let Err(why) = ports.check_peer_port(&plan) {
        return end_with(&why, USAGE);
    }
    let format = match args.log_format {
        LogFormat::Text => node::logs::Format::Text,
        LogFormat::Json => node::logs::Format::Json,
    };
    node::logs::start(&args.log_level, format);
    for warning in warnings {
        // Log the warning as an error if warnings are disabled, so that a configuration can't hide its own
        // problems.
        if tracing::enabled!(tracing::Level::WARN) {
            tracing::warn!("{warning}");
        } else {
            tracing::error!("{warning}");
        }
    }
    // Use a single thread, because handing a request to another thread costs more than serving it.
    let ended = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(ServeError::System)
        .and_then(|runtime| runtime.block_on(serve::serve(plan, ports, auth, storage.options())));
    match ended {
        Ok(end @ End::Stopped) => {
            node::logs::flush();
            end.exit_code()
        }
        Ok(End::Halted(Halt::Disk(why)) | End::Untidy(why)) if why.is_for_lack_of_room() => {
            end_with_full_disk(&why)
        }
        Ok(end @ End::Halted(Halt::Removed)) => {
            let advice = "it can only rejoin as a new member, with an empty --data-dir";
            end_with(&format!("{end}; {advice}"), end.exit_code())
        }
        Ok(end) => end_with(&end, end.exit_code()),
        Err(why) if is_disk_full(&why) => end_with_full_disk(&why),
        Err(why) => end_with(&why, exit_code(&why)),
    }
}

/// Whether the node did not start because the disk is full.
fn is_disk_full(why: &ServeError) -> bool {
    use node::StartError;
    match why {
        ServeError::Directory(DataDirectoryError::Io { error, .. })
        | ServeError::Place(Misplaced::Directory { source: error, .. }) => {
            wal::is_for_lack_of_room(error.kind())
        }
        ServeError::Start {
            source: StartError::Replica(OpenError::Log(wal::OpenError::Disk(why))), ..
        } => why.is_for_lack_of_room(),
        _ => false,
    }
}

fn end_with_full_disk(why: &dyn std::fmt::Display) -> u8 {
    let advice = "acknowledged writes are not lost; free up space and restart this node";
    end_with(&format!("the disk is full: {why}; {advice}"), node::NO_ROOM)
}

fn exit_code(why: &ServeError) -> u8 {
    use node::StartError;
    match why {
        ServeError::Place(Misplaced::NoRoster(error)) if !error.strangers => OTHER,
        ServeError::Place(Misplaced::Directory { source, .. }) if source.kind() == ErrorKind::InvalidData => {
            DATA_LOST
        }
        ServeError::Place(Misplaced::Directory { .. }) => OTHER,
        ServeError::Place(_)
        | ServeError::Rejected(_)
        | ServeError::Listen { .. }
        | ServeError::Directory(DataDirectoryError::InUse(_)) => USAGE,
        ServeError::Start { source, .. } => match source {
            StartError::Replica(OpenError::Log(wal::OpenError::WrongIdentity { .. })) => USAGE,
            StartError::Replica(
                OpenError::Log(wal::OpenError::Corrupt(_)) | OpenError::Disorder | OpenError::Snapshot(_),
            ) => DATA_LOST,
            _ => OTHER,
        },
        ServeError::Directory(_) | ServeError::System(_) | ServeError::Api(_) => OTHER,
    }
}

/// Prints the reason for exiting to stderr, regardless of the log level, and returns `code`.
fn end_with(why: &dyn std::fmt::Display, code: u8) -> u8 {
    node::logs::last_words(&format!("raft-node: {why}"));
    code
}
