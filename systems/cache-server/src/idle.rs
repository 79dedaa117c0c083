//! Detects dead and idle clients, for the settings `tcp-keepalive` and `timeout`.
//!
//! The kernel finds dead hosts with keepalive probes, even if their clients are blocked or subscribed.
//! `timeout` also disconnects live clients that exchange no data. To keep the clock out of the request path,
//! a connection only sets a flag when it transfers data. A sweep turns that flag into a timestamp, and
//! visits a limited number of connections in each pass of the event loop.

use std::io;
use std::mem;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use socket2::{SockRef, TcpKeepalive};

use crate::connection::{Connection, Next};
use crate::relay::Route;
use crate::server::Server;

/// The number of unanswered keepalive probes after which the kernel closes a connection, as in Redis.
const PROBES: u32 = 3;
/// The longest keepalive time that Linux accepts.
const MAX_KEEPALIVE: Duration = Duration::from_secs(32_767);
/// The pause between two sweeps over all connections.
const SWEEP_PAUSE: Duration = Duration::from_millis(200);
/// The maximum number of connections that one pass of the event loop checks.
const SWEEP_STEP: usize = 1024;

/// Makes the kernel probe a connection that has been silent for `time`. `None` leaves keepalive off.
pub(crate) fn set_keepalive(socket: &TcpStream, time: Option<Duration>) -> io::Result<()> {
    let Some(time) = time else { return Ok(()) };
    let time = time.min(MAX_KEEPALIVE);
    let interval = (time / PROBES).max(Duration::from_secs(1));
    let keepalive = TcpKeepalive::new().with_time(time).with_interval(interval).with_retries(PROBES);
    SockRef::from(socket).set_tcp_keepalive(&keepalive)
}

/// The progress of the search for idle clients.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    /// The index of the next connection to check.
    next: usize,
    /// The time at which the last sweep ended.
    ended: Option<Instant>,
}

impl Connection {
    /// True if the client is silent because it is waiting for the server.
    fn is_waiting(&self) -> bool {
        // Leave a relayed client to the primary, which alone knows whether it is blocked or subscribed.
        let is_relayed = matches!(self.route, Route::Relayed(_));
        let has_requests = self.next() == Next::Again;
        is_relayed || has_requests || self.is_subscribed || self.blocked.is_some() || self.holds()
    }
}

impl Server {
    /// Checks the next few connections, and closes those that have been idle for longer than `timeout`.
    pub(crate) fn close_idle_clients(&mut self, now: Instant) {
        let Some(timeout) = self.settings.idle_timeout() else { return };
        if self.sweep.ended.is_some_and(|ended| now - ended < SWEEP_PAUSE) {
            return;
        }
        let end = self.connections.len().min(self.sweep.next + SWEEP_STEP);
        for place in self.sweep.next..end {
            let Some(connection) = &mut self.connections[place] else { continue };
            if mem::take(&mut connection.was_active) || connection.is_waiting() {
                connection.idle_since = None;
            } else if now - *connection.idle_since.get_or_insert(now) > timeout {
                self.close(place);
            }
        }
        self.sweep.next = end;
        if end == self.connections.len() {
            self.sweep = Sweep { next: 0, ended: Some(now) };
        }
    }
}
