//! Applies reloaded ACL users to open connections, and slows down clients that fail to log in.
//!
//! A request is checked when it is executed, so most revocations need no further action. This module handles
//! the access that outlasts a request: the login itself, subscriptions, blocked commands and key tracking.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use cache::command::table;
use cache::tracking::ClientId;
use nix::sys::signal::{SigSet, Signal};

use crate::acl::{LoadError, Login};
use crate::commands::Turn;
use crate::connection::{Blocked, Connection};
use crate::engine::Engine;
use crate::pubsub::Kind;
use crate::server::Server;

/// How long a connection's next request waits after a failed login. Without this pause, a client that
/// pipelines wrong passwords would take most of the event loop's time.
const FAILED_LOGIN_PAUSE: Duration = Duration::from_millis(10);

/// A connection that is paused after a failed login.
#[derive(Debug)]
pub(crate) struct Pause {
    client: ClientId,
    until: Instant,
}

impl Turn<'_> {
    pub(crate) fn pause_after_failed_login(&mut self) {
        // Pause only once, even if a transaction contains several failed logins.
        if self.connection.blocked.is_none() {
            self.connection.blocked = Some(Blocked::FailedLogin);
            let until = Instant::now() + FAILED_LOGIN_PAUSE;
            self.server.pauses.push_back(Pause { client: self.connection.number, until });
        }
    }

    /// Executes `ACL LOAD`.
    pub(crate) fn load_users(&mut self) -> Result<(), LoadError> {
        self.server.load_users(self.connection.login.name())?;

        // The current connection is taken out of `connections` during its turn, so renew it separately. It
        // gets its reply before it is closed.
        if let Some(login) = self.server.renewed_login(self.connection) {
            self.connection.login = login;
        } else {
            self.connection.login = Login::default();
            self.server.subscriptions.remove_client(self.connection.number);
            self.server.tracking.remove(self.connection.number);
            self.connection.quit();
        }
        self.quit_if_denied();
        Ok(())
    }
}

impl Server {
    /// Makes SIGHUP load the ACL file, so that an operator who has lost the admin's password can set a new
    /// one without a restart, which would lose the data. The signal must be blocked in all threads.
    pub(crate) fn load_users_on_hangup(&self) {
        let is_requested = Arc::clone(&self.is_load_requested);
        let waker = self.waker();
        thread::spawn(move || {
            while SigSet::from(Signal::SIGHUP).wait().is_ok() {
                is_requested.store(true, Ordering::SeqCst);
                // Ignore errors. If the event loop has ended, the process is about to exit.
                let _ = waker.wake();
            }
        });
    }

    pub(crate) fn load_users_if_requested(&mut self) {
        if self.is_load_requested.swap(false, Ordering::SeqCst) {
            // Ignore the error. `load_users` has logged it, and there is no client to report it to.
            let _ = self.load_users("SIGHUP");
        }
    }

    /// Reads the ACL file again. Gives every connection the new permissions of its user, and closes the
    /// connections that can't continue with them.
    fn load_users(&mut self, requested_by: &str) -> Result<(), LoadError> {
        if let Err(error) = self.acl.reload() {
            tracing::warn!(requested_by, "failed to load the ACL file, so the users are unchanged: {error}");
            return Err(error);
        }
        self.enforce_protected_mode();
        if let Engine::Cluster(cluster) = &self.engine {
            cluster.security.admission.set_has_users(!self.acl.is_open());
        }
        for place in 0..self.connections.len() {
            let Some(connection) = self.connection(place) else { continue };
            // Skip relayed and draining connections. A relayed client's login is checked by the primary.
            if !connection.route.parses_requests() {
                continue;
            }
            let Some(login) = self.renewed_login(connection) else {
                self.close(place);
                continue;
            };
            let ticket = connection.ticket();
            if let Some(connection) = &mut self.connections[place] {
                connection.login = login;
            }
            if let Some(ticket) = ticket {
                self.reauthorize_waiter(ticket);
            }
        }
        tracing::info!(requested_by, users = self.acl.users().iter().len(), "loaded the ACL file");
        Ok(())
    }

    /// Returns a connection's login under the current users, or `None` if the connection must be closed.
    fn renewed_login(&self, connection: &Connection) -> Option<Login> {
        let login = connection.login.renew(self.acl.users())?;

        // Disconnect a client that uses client-side caching if its permissions changed, so that it drops its
        // cache. It might no longer get invalidations for some cached keys.
        if self.tracking.client(connection.number).is_some() && !login.has_same_permissions(&connection.login)
        {
            return None;
        }

        // Disconnect a client that has a subscription which its user may not have, as Redis does. Check this
        // even if the user's rules are unchanged, because the client may have subscribed before switching
        // users.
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

    /// Returns the time until the next client's delay after a failed login ends, which limits how long the
    /// event loop may sleep.
    pub(crate) fn until_next_pause_ends(&self) -> Option<Duration> {
        self.pauses.front().map(|pause| pause.until.saturating_duration_since(Instant::now()))
    }

    /// Unblocks the connections whose pause after a failed login is over, and adds their indexes to `turns`.
    pub(crate) fn end_pauses(&mut self, turns: &mut Vec<usize>) {
        while let Some(pause) = self.pauses.pop_front_if(|pause| pause.until <= Instant::now()) {
            let Some(&place) = self.places.get(&pause.client) else { continue };
            if let Some(connection) = &mut self.connections[place] {
                connection.blocked.take_if(|blocked| matches!(blocked, Blocked::FailedLogin));
                turns.push(place);
            } else {
                // The connection is missing from `connections` because it is running a slow script, in the
                // same transaction as the failed login. Try again later.
                self.pauses.push_back(Pause { until: Instant::now() + FAILED_LOGIN_PAUSE, ..pause });
            }
        }
    }
}
