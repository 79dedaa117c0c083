//! Server-side TLS handshakes, with limits that keep unauthenticated clients from overloading the node.
//!
//! Each handshake runs in its own task, so a slow client blocks no others. Until the handshake completes, the
//! connection counts as silent: it is closed after ten seconds, or evicted for a new connection (`accept`).
//!
//! A port computes one handshake step at a time and yields in between, so that a burst of clients does not
//! delay heartbeats. The newest request goes first, so a client does not wait behind an earlier burst.
//! Logging of rejections is rate-limited.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use tokio::io::{AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::stream::Polled;
use super::{Session, Stream, Tls};
use crate::accept::{Accepted, Listener};
use crate::security::Transition;

/// A rejection is not logged again for the same host and reason within this period.
const QUIET: Duration = Duration::from_mins(1);
/// The maximum number of rejections that a port logs per period.
const MAX_LINES: usize = 20;
/// How long a rejected client has to read the TLS alert.
const LINGER: Duration = Duration::from_secs(1);

/// The first byte of a TLS handshake. No other protocol on the peer port starts with it.
const HANDSHAKE_RECORD: u8 = 22;

/// The protocols that a port offers in the handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocols {
    /// HTTP/2, which gRPC needs, and HTTP/1.1.
    Http,
    /// Only HTTP/1.1.
    Http1,
    /// A protocol without an ALPN identifier, such as the Redis protocol.
    Other,
}

/// State shared by all handshakes on one port.
struct Port {
    address: SocketAddr,
    tls: Tls,
    protocols: Protocols,
    /// The transition of the peer port, whose previous credentials may allow plaintext.
    transition: Option<Arc<Transition>>,
    /// Requests for permission to run a handshake step. Each handshake has at most one pending.
    turns: mpsc::UnboundedSender<oneshot::Sender<()>>,
    rejections: Mutex<RejectionLog>,
}

/// Returns a channel of connections that have completed their handshake. Accepts connections until the
/// receiver is dropped.
pub(crate) fn start(
    listener: Listener,
    tls: Tls,
    protocols: Protocols,
    transition: Option<Arc<Transition>>,
) -> mpsc::Receiver<(Accepted, SocketAddr)> {
    let (sender, receiver) = mpsc::channel(1);
    let address = listener.address;
    let (turns, requests) = mpsc::unbounded_channel();
    tokio::spawn(grant_turns(requests));
    let port = Arc::new(Port { address, tls, protocols, transition, turns, rejections: Mutex::default() });
    tokio::spawn(async move {
        let mut handshakes = JoinSet::new();
        loop {
            let (mut accepted, caller) = tokio::select! {
                next = listener.next() => next,
                () = sender.closed() => return,
            };
            while handshakes.try_join_next().is_some() {}
            let port = Arc::clone(&port);
            let sender = sender.clone();
            handshakes.spawn(async move {
                let (stream, silent_too_long) = accepted.stream_and_deadline();
                let is_admitted = tokio::select! {
                    biased;
                    () = silent_too_long => false,
                    is_admitted = port.admit(stream, caller) => is_admitted,
                };
                if is_admitted {
                    // Ignore a send error, which only means that the listener is closing.
                    let _ = sender.send((accepted, caller)).await;
                }
            });
        }
    });
    receiver
}

/// Lets handshakes run one step at a time, newest request first, and yields to other tasks after each.
async fn grant_turns(mut requests: mpsc::UnboundedReceiver<oneshot::Sender<()>>) {
    let mut waiting = Vec::new();
    while let Some(first) = requests.recv().await {
        waiting.push(first);
        loop {
            waiting.extend(std::iter::from_fn(|| requests.try_recv().ok()));
            waiting.retain(|request| !request.is_closed());
            let Some(newest) = waiting.pop() else { break };
            // Ignore a send error, which only means that the connection has just closed.
            let _ = newest.send(());
            tokio::task::yield_now().await;
        }
    }
}

impl Port {
    /// Performs the server side of the TLS handshake on `stream`. Returns true if it succeeded, or if the
    /// caller speaks plaintext and may do so.
    async fn admit(&self, stream: &mut Stream<TcpStream>, caller: SocketAddr) -> bool {
        let previous = self.transition.as_ref().and_then(|transition| transition.previous());
        if previous.is_some_and(|previous| previous.tls.is_none()) {
            let mut first = [0];
            if stream.socket.peek(&mut first).await.is_ok_and(|length| length > 0)
                && first != [HANDSHAKE_RECORD]
            {
                return true;
            }
        }
        let why = match self.handshake(&mut stream.socket).await {
            Ok(session) => {
                stream.session = Some(session);
                return true;
            }
            Err(why) => why,
        };
        // A client that simply disconnects, such as a load balancer's health check, does not count as
        // rejected.
        if why.kind() == ErrorKind::InvalidData {
            self.log(caller, &why.to_string());
            // Drain the socket. Closing it with unread data sends a reset, which the client would report
            // instead of the alert.
            let _ = stream.socket.shutdown().await;
            let _ = timeout(LINGER, tokio::io::copy(&mut stream.socket, &mut tokio::io::sink())).await;
        }
        false
    }

    async fn handshake(&self, socket: &mut TcpStream) -> io::Result<Box<Session>> {
        socket.readable().await?;
        self.turn().await;
        let mut session = self.tls.context().accept(self.protocols)?;
        loop {
            let step = poll_fn(|context| {
                let mut socket = Polled(socket, context);
                Poll::Ready(session.handshake(&mut socket).and_then(|()| session.flush(&mut socket)))
            });
            match step.await {
                Ok(()) => return session.check_names(&self.tls.0.settings).map(|()| session),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            socket.ready(if session.is_flushed() { Interest::READABLE } else { Interest::WRITABLE }).await?;
            self.turn().await;
        }
    }

    /// Waits until this handshake may compute its next step.
    async fn turn(&self) {
        let (request, granted) = oneshot::channel();
        // Ignore channel errors, which occur only while the runtime is shutting down.
        let _ = self.turns.send(request);
        let _ = granted.await;
    }

    fn log(&self, caller: SocketAddr, why: &str) {
        let mut rejections = self.rejections.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(unlogged) = rejections.record(Instant::now(), caller.ip(), why) {
            let unlogged = (unlogged > 0).then_some(unlogged);
            tracing::warn!(port = %self.address, %caller, why, unlogged, "TLS connection rejected");
        }
    }
}

/// The rejections that a port has logged recently.
#[derive(Default)]
struct RejectionLog {
    logged: Vec<(Instant, IpAddr, String)>,
    unlogged: u64,
}

impl RejectionLog {
    /// Records a rejection. If it should be logged, returns the number of rejections suppressed since the
    /// last log line.
    fn record(&mut self, now: Instant, host: IpAddr, why: &str) -> Option<u64> {
        self.logged.retain(|(at, ..)| now.duration_since(*at) < QUIET);
        let is_known = self.logged.iter().any(|(_, known_host, known)| *known_host == host && known == why);
        if is_known || self.logged.len() == MAX_LINES {
            self.unlogged += 1;
            return None;
        }
        self.logged.push((now, host, why.to_owned()));
        Some(std::mem::take(&mut self.unlogged))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_are_logged_at_a_bounded_rate() {
        let mut rejections = RejectionLog::default();
        let now = Instant::now();
        let host = |number| IpAddr::from([10, 0, 0, number]);
        assert_eq!(rejections.record(now, host(0), "expired"), Some(0));
        assert_eq!(rejections.record(now, host(0), "expired"), None);
        assert_eq!(rejections.record(now, host(0), "no certificate"), Some(1));
        let lines = (1..=100).filter_map(|number| rejections.record(now, host(number), "expired")).count();
        assert_eq!(lines, MAX_LINES - 2);
        assert_eq!(rejections.record(now + QUIET, host(0), "expired"), Some(82));
    }
}
