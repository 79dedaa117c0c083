//! The client subcommands. Most of them talk to a running node.

mod ahead;
mod connection;
mod events;
mod group;
mod projection;
mod query;
mod rebuild;
mod snapshots;
mod status;
mod stream;
mod time;
mod url;
mod users;
mod verify;

use std::error::Error;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use ::events::audit::Fault;
use clap::Subcommand;
use history::{printable, printable_lines};
use projections::Codes;
use tonic::Status;

pub(crate) use self::connection::{Channel, Node, PASSWORD_FILE_VARIABLE, USER_VARIABLE, connect};
use crate::backup::{Backup, Restore, Scavenge};
use crate::errors::LOGIN_REQUIRED;

/// The timeout for connecting to a node, and for the headers of each response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// What to do on a running node.
#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// Show the role, term and commit index of every member
    Status(status::Status),
    /// Append events to a stream
    Append(events::Append),
    /// Print the events of a stream, one JSON object per line
    Read(events::Read),
    /// Delete a stream, and keep its ACL and other metadata
    Delete(stream::Delete),
    /// Hide the oldest events of a stream, and keep its ACL and other metadata
    Truncate(stream::Truncate),
    /// Show or change who may access a stream, and keep its other metadata
    Acl(stream::Acl),
    /// Inspect consumer groups (persistent subscriptions), and replay their parked events
    #[command(after_help = group::EXAMPLES)]
    Group {
        #[command(subcommand)]
        action: group::Action,
    },
    /// Manage projections: state that the event store computes from the events
    Projection {
        #[command(subcommand)]
        action: projection::Action,
    },
    /// Print records of a projection, as JSON
    Query(query::Query),
    /// Verify a node's data: event files, events and projection states
    #[command(
        after_help = "Exit codes: 0 no damage, 3 the data is damaged, 254 wrong arguments, 1 anything else."
    )]
    Verify(verify::Verify),
    /// Back up all events of a running store to a directory, or update an existing backup
    Backup(Backup),
    /// Create the data directory for a node of a new cluster from a backup
    Restore(Restore),
    /// Copy a backup, and erase its deleted, truncated and expired events in the copy
    Scavenge(Scavenge),
    /// Manage users, their groups and their passwords
    #[command(after_help = users::USER_EXAMPLES)]
    User {
        #[command(subcommand)]
        action: users::UserAction,
    },
    /// Turn authentication on or off for the whole cluster
    #[command(after_help = users::AUTH_EXAMPLES)]
    Auth {
        #[command(subcommand)]
        action: users::AuthAction,
    },
}

/// Why a subcommand failed.
#[derive(Debug)]
pub(crate) struct SubcommandError {
    pub(crate) why: String,
    /// The exit code.
    pub(crate) code: u8,
}

impl From<String> for SubcommandError {
    fn from(why: String) -> SubcommandError {
        SubcommandError { why, code: 1 }
    }
}

impl SubcommandError {
    /// Creates the failure for damaged data.
    pub(crate) fn damaged(why: String) -> SubcommandError {
        SubcommandError { why, code: 3 }
    }

    /// Creates the failure for invalid arguments.
    pub(crate) fn usage(why: String) -> SubcommandError {
        SubcommandError { why, code: crate::WRONG }
    }

    /// Converts the error of an integrity check. A transient error gets exit code 1, and anything else counts
    /// as damaged data.
    pub(crate) fn of_check(fault: &Fault) -> SubcommandError {
        if fault.is_passing {
            SubcommandError::from(fault.why.clone())
        } else {
            SubcommandError::damaged(fault.to_string())
        }
    }

    /// Converts the error of an integrity check, and prefixes its message with the directory that was
    /// checked.
    pub(crate) fn of_fault(directory: &Path, fault: &Fault) -> SubcommandError {
        let SubcommandError { why, code } = SubcommandError::of_check(fault);
        SubcommandError { why: format!("{}: {why}", directory.display()), code }
    }
}

/// Runs a subcommand. Returns the output to print, or an error message with an exit code.
pub(crate) async fn run(command: Command, codes: &Codes) -> Result<String, SubcommandError> {
    match command {
        Command::Status(status) => status.run().await,
        Command::Append(append) => Ok(printable(&append.run().await?).into_owned()),
        Command::Read(read) => Ok(read.run().await?),
        Command::Delete(delete) => delete.run().await,
        Command::Truncate(truncate) => truncate.run().await,
        Command::Acl(acl) => acl.run().await,
        Command::Group { action } => action.run().await,
        Command::Projection { action } => Ok(action.run().await?),
        Command::Query(query) => Ok(query.run().await?),
        Command::Verify(verify) => verify.run(codes).await,
        Command::Backup(backup) => backup.run().await,
        Command::Restore(restore) => restore.run(),
        Command::Scavenge(scavenge) => Ok(scavenge.run(codes)?),
        Command::User { action } => action.run().await,
        Command::Auth { action } => action.run().await,
    }
}

/// Returns the root cause of an error, which is usually the most specific.
fn root_cause<'a>(mut error: &'a (dyn Error + 'static)) -> &'a dyn Error {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error
}

pub(crate) fn error_message(status: &Status) -> String {
    let cause = status.source().map(|cause| root_cause(cause).to_string());
    // A plaintext HTTP/2 client reports this error when it misreads a TLS alert as a frame.
    if cause.as_ref().is_some_and(|cause| cause.contains("frame with invalid size")) {
        return "the node did not respond with gRPC; if it uses TLS, use https:// and --cacert".to_owned();
    }
    if status.metadata().contains_key(LOGIN_REQUIRED) {
        return "access denied: log in with --user and --password-file".to_owned();
    }
    match cause.filter(|cause| !status.message().contains(cause.as_str())) {
        // Append the root cause, which the message may lack. For example, TLS 1.3 reports a rejected client
        // certificate only after the handshake, as a transport error.
        Some(cause) => format!("{}: {cause}", status.message()),
        None if status.message().is_empty() => format!("{:?}", status.code()),
        None => status.message().to_owned(),
    }
}

/// Prints warnings to standard error.
fn print_warnings(warnings: impl IntoIterator<Item = String>) {
    for warning in warnings {
        // Ignore a write error, so that an unprintable warning doesn't fail the command.
        let _ = writeln!(std::io::stderr(), "warning: {}", printable(&warning));
    }
}

/// Prints `text` with control characters escaped, or nothing if it is empty. Returns false if stdout is a
/// closed pipe, as after `| head`.
pub(crate) fn print(text: &str) -> std::io::Result<bool> {
    if text.is_empty() { Ok(true) } else { print_exactly(&printable_lines(text)) }
}

/// Prints `text` without escaping, for other programs to read. Returns false if stdout is a closed pipe.
fn print_exactly(text: &str) -> std::io::Result<bool> {
    match writeln!(std::io::stdout(), "{text}") {
        Err(why) if why.kind() == std::io::ErrorKind::BrokenPipe => Ok(false),
        printed => printed.map(|()| true),
    }
}
