//! Applies changes of the users to open connections, and slows down clients that fail to log in.
//!
//! A request is checked when it is executed, so most revocations need no further action. This module handles the access
//! that outlasts a request: the login itself, subscriptions, blocked commands and key tracking.

use std::time::{Duration, Instant};

use cache::command::table;
use cache::tracking::ClientId;

use crate::acl::Login;
use crate::commands::Turn;
use crate::connection::{Blocked, Connection};
use crate::pubsub::Kind;
use crate::server::Server;

/// How long a connection's next request waits after a failed login. Without this pause, a client that pipelines wrong
/// passwords would take most of the event loop's time.
const FAILED_LOGIN_PAUSE: Duration = Duration::from_millis(10);

/// A connection that is paused after a failed login.
#[derive(Debug)]
pub(crate) struct Pause {
    client: ClientId,
    until: Instant,
}

impl Turn<'_> {
    pub(crate) fn pause_after_failed_login(&mut self) {
        // A transaction can contain several failed logins.
        if self.connection.blocked.is_none() {
            self.connection.blocked = Some(Blocked::FailedLogin);
            let until = Instant::now() + FAILED_LOGIN_PAUSE;
            self.server.pauses.push_back(Pause { client: self.connection.number, until });
        }
    }

    /// Gives every connection the new permissions of its user, and closes the connections that can't continue with them.
    pub(crate) fn renew_logins(&mut self) {
        let server = &mut *self.server;
        for place in 0..server.connections.len() {
            let Some(connection) = server.connection(place) else { continue };
            let Some(login) = server.renewed_login(connection) else {
                server.close(place);
                continue;
            };
            let ticket = connection.ticket();
            if let Some(connection) = &mut server.connections[place] {
                connection.login = login;
            }
            if let Some(ticket) = ticket {
                server.reauthorize_waiter(ticket);
            }
        }

        // The connection that sent `ACL LOAD` isn't in its place. It gets its reply before it is closed.
        if let Some(login) = server.renewed_login(self.connection) {
            self.connection.login = login;
        } else {
            self.connection.login = Login::default();
            server.subscriptions.remove_client(self.connection.number);
            server.tracking.remove(self.connection.number);
            self.connection.quit();
        }
    }
}

impl Server {
    /// Returns a connection's login under the current users, or `None` if the connection must be closed.
    fn renewed_login(&self, connection: &Connection) -> Option<Login> {
        let login = connection.login.renew(self.acl.users())?;

        // The client may have cached keys whose invalidations it may no longer see. A disconnect makes it drop its cache.
        if self.tracking.client(connection.number).is_some() && !login.has_same_permissions(&connection.login)
        {
            return None;
        }

        // The protocol can't report that a subscription was revoked, so Redis disconnects such clients too. This
        // check also applies if the user is unchanged, because the client may have subscribed as a different user.
        let commands =
            [(Kind::Channel, "subscribe"), (Kind::Pattern, "psubscribe"), (Kind::Shard, "ssubscribe")];
        for (kind, command) in commands {
            let spec = table::named(command.as_bytes())?;
            for name in self.subscriptions.names_of(connection.number, kind) {
                login.check(spec, &[command.as_bytes(), &name]).ok()?;
            }
        }
        Some(login)
    }

    /// Returns how long the event loop may sleep before a pause ends.
    pub(crate) fn until_next_pause_ends(&self) -> Option<Duration> {
        self.pauses.front().map(|pause| pause.until.saturating_duration_since(Instant::now()))
    }

    /// Ends the pauses that are over, and adds the places of their connections to `turns`.
    pub(crate) fn end_pauses(&mut self, turns: &mut Vec<usize>) {
        while let Some(pause) = self.pauses.pop_front_if(|pause| pause.until <= Instant::now()) {
            let Some(&place) = self.places.get(&pause.client) else { continue };
            if let Some(connection) = &mut self.connections[place] {
                connection.blocked.take_if(|blocked| matches!(blocked, Blocked::FailedLogin));
                turns.push(place);
            } else {
                // The connection's transaction went on to a slow script, which is still running.
                self.pauses.push_back(Pause { until: Instant::now() + FAILED_LOGIN_PAUSE, ..pause });
            }
        }
    }
}
