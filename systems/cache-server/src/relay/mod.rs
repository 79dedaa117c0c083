//! Lets every node of an unsharded cluster accept clients, by relaying their connections to the primary.
//!
//! Each relayed client has its own [`Link`] to the primary's peer port, which only nodes can use. The relay
//! copies requests to it unparsed, and the primary treats it as an ordinary client connection. Logins,
//! limits, transactions and subscriptions therefore exist only at the primary. A connection never changes its
//! primary, so nothing is ever resent: [`failover`] closes it instead. Only a primary accepts links, so there
//! are no chains.
//!
//! [Node commands](is_node_command), such as `INFO`, apply to the node that the client connected to. The
//! primary checks the permissions, and then returns the command in place of its response. The relay executes
//! it at that position, if its own users allow that too. In a transaction or a script, node commands apply to
//! the primary.
//!
//! Without a primary, a node executes node commands and connection setup under its own users, so that
//! operators can still reach it. If that connection is relayed later, the primary checks the login again.
//! A node without users doesn't ask the primary about node commands either, unless the connection is already
//! relayed.

mod admission;
mod failover;
mod link;
mod wire;

use std::mem;
use std::time::{Duration, Instant};

use cache::command::table::{self, Spec};
use cache::reply;
use raft::Index;

pub(crate) use self::admission::{Origin, Request};
pub(crate) use self::failover::View;
use self::link::Handshake;
pub(crate) use self::link::{LINKS, Link, serve};
pub(crate) use self::wire::{GREETING, GREETING_WITH_PASSWORD, Header};
use crate::commands::{NOTIFICATIONS, Turn, is};
use crate::engine::Engine;

/// How long a request waits for a primary.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(3);
/// The error for a request that timed out waiting for a primary. It uses `LOADING` because redis-py retries
/// that code, but never retries `MASTERDOWN`.
pub(crate) const NO_PRIMARY: &str = "LOADING no primary is available, so the command was not executed";

/// The destination of a connection's requests.
#[derive(Debug)]
pub(crate) enum Route {
    /// No request has needed the primary yet.
    Undecided,
    /// This node executes the requests. In an unsharded cluster, it does so only during this primary term.
    Direct(Option<Index>),
    /// The primary has yet to accept the link. No request was sent, so another attempt is safe.
    Connecting(Box<Link>),
    /// The primary executes the requests.
    Relayed(Box<Link>),
    /// The client gets its remaining responses, and its requests are discarded. Closing a socket with unread
    /// requests would reset it and lose those responses.
    Draining,
    /// All responses were sent at this time, and the client has yet to close its side.
    Drained(Instant),
}

impl Route {
    /// True if this node parses the client's requests.
    pub(crate) fn parses_requests(&self) -> bool {
        matches!(self, Route::Undecided | Route::Direct(_) | Route::Connecting(_))
    }
}

/// True if the command inspects or administers a single node.
pub(crate) fn is_node_command(spec: &Spec, words: &[&[u8]]) -> bool {
    match spec.name {
        "info" | "role" | "slowlog" | "cache" | "cluster" => true,
        // Run `CONFIG` on the primary if it concerns `notify-keyspace-events`, because only the primary
        // publishes those events. Libraries such as Spring Session set this option.
        "config" => !words.iter().any(|word| is(word, NOTIFICATIONS)),
        "acl" => !is(words[1], "whoami"),
        _ => false,
    }
}

/// True for connection setup commands, which can run without a primary. They access no data, and a [`Header`]
/// can later carry their effects to the primary.
fn is_setup_command(spec: &Spec, words: &[&[u8]]) -> bool {
    match spec.name {
        "auth" | "hello" | "ping" | "command" | "quit" => true,
        "client" => is(words[1], "setinfo") || is(words[1], "setname"),
        _ => false,
    }
}

impl Turn<'_> {
    /// Chooses the connection's route, for a request that has already waited for `waited`. Returns true if
    /// this node executes the request now. Otherwise, the request stays in the connection's input.
    #[cold]
    pub(crate) fn choose_route(&mut self, words: &[&[u8]], waited: Duration) -> bool {
        if !self.connection.route.parses_requests() {
            return false;
        }
        if words.is_empty() {
            return true;
        }
        let spec = table::find(words).ok();
        let is_for_node = spec.is_some_and(|spec| is_node_command(spec, words));
        let needs_primary = !is_for_node && !spec.is_some_and(|spec| is_setup_command(spec, words));
        let previous = mem::replace(&mut self.connection.route, Route::Undecided);

        let Some(view) = &self.server.view else {
            // A node that has just started doesn't know yet whether it must relay. Leave the route undecided,
            // and make data commands wait.
            if let Engine::Cluster(cluster) = &self.server.engine
                && !cluster.node.map().is_founded()
                && (cluster.is_starting() || !needs_primary)
            {
                return !needs_primary;
            }
            self.connection.route = Route::Direct(None);
            return true;
        };
        if view.term.is_some() {
            // This node is the primary. Don't tie the connection to its term for `AUTH` or per-node commands,
            // so that an operator's connection survives a failover.
            if !is_for_node && !is(words[0], "auth") {
                self.connection.route = Route::Direct(view.term);
            }
            return true;
        }
        // Without ACLs, the primary has no permissions to check. Run per-node commands locally, so that
        // health checks don't depend on the primary.
        if is_for_node && !self.server.acl.is_enabled() {
            return true;
        }
        if waited > PRIMARY_TIMEOUT && needs_primary {
            self.reject(NO_PRIMARY);
            return false;
        }
        let link = match (view.primary, previous) {
            _ if waited > PRIMARY_TIMEOUT => return true,
            (None, _) => return !needs_primary,
            (Some(primary), Route::Connecting(link)) if link.primary == primary => Some(link),
            (Some(primary), _) => self.open_link(primary),
        };

        // If the link can't be opened, the request stays blocked and is retried later.
        let Some(mut link) = link else { return false };
        match link.handshake() {
            Handshake::Pending => self.connection.route = Route::Connecting(link),
            Handshake::Accepted => self.connection.route = Route::Relayed(link),
            Handshake::Rejected(error) => self.reject(&error),
            Handshake::Failed => {}
        }
        false
    }

    /// Responds with an error and closes the connection. The rest of a pipeline must not run without its
    /// first request, which may be `SELECT` or `MULTI`.
    fn reject(&mut self, error: &str) {
        reply::error(&mut self.connection.replies, error);
        self.connection.drain();
    }
}
