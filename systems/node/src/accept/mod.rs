//! Accepting connections without running out of file descriptors.
//!
//! A process has a limited number of file descriptors (`ulimit -n`). The log and the peer links must always
//! be able to get some, so each kind of connection is limited to a share of the rest. When a share is full, a
//! new connection evicts the oldest connection that has been silent since it was opened. If there is none,
//! the new connection waits until another closes.
//!
//! A client must send its first bytes within ten seconds. After that, the protocol has to detect dead
//! clients, for example with pings. With TLS, only application data counts, so a connection with an
//! unfinished handshake is silent.

mod authority;
mod connection;
mod huffman;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::stat::Mode;
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use crate::http::Connections;
use crate::security::{Security, Transition};
use crate::tls::{Protocols, Tls, handshakes};
pub(crate) use connection::Sorted;
pub use connection::{Accepted, ConnectionInfo, Other, Permit};

/// The listen backlog. The OS may cap it at a lower value.
const BACKLOG: i32 = 4096;
/// The number of descriptors reserved for the node itself. etcd reserves the same number.
const RESERVED: usize = 150;
/// How long to wait after the system failed to accept a connection.
const PAUSE: Duration = Duration::from_millis(100);

/// Listens on `address`, with a larger backlog than the standard library's 128.
///
/// # Errors
/// The address is not available.
pub fn listen(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    SockRef::from(&listener).listen(BACKLOG)?;
    Ok(listener)
}

/// Sets the umask so that other users cannot access files that this process creates. etcd's files are private
/// too.
pub fn keep_files_private() {
    nix::sys::stat::umask(Mode::S_IRWXG | Mode::S_IRWXO);
}

/// Raises the limit on file descriptors as far as allowed, and returns it.
pub fn raise_descriptor_limit() -> usize {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return usize::MAX };
    let limit = if setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok() { hard } else { soft };
    usize::try_from(limit).unwrap_or(usize::MAX)
}

/// Returns how many of the process's file descriptors to keep from clients, for the log, peers and the admin
/// port.
fn reserve(descriptors: usize) -> usize {
    RESERVED.min(descriptors / 2)
}

/// How many of the process's descriptors clients may use.
pub fn clients_of(descriptors: usize) -> usize {
    descriptors - reserve(descriptors)
}

/// A limit on the number of open connections of one kind.
#[derive(Clone, Debug)]
pub struct Share(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    kind: &'static str,
    size: usize,
    free: Arc<Semaphore>,
    /// The connections whose clients have yet to send their first bytes, oldest first. Cancelling a token
    /// closes its connection.
    silent: Mutex<VecDeque<Weak<CancellationToken>>>,
    /// True if a warning about running out of connections has been logged, so that it is not repeated.
    is_known_full: AtomicBool,
}

impl Share {
    /// Creates the limit for client connections, given the process's file descriptor limit.
    pub fn of_clients(descriptors: usize) -> Share {
        Share::new("clients", clients_of(descriptors))
    }

    /// Creates a limit of `size` concurrent TLS handshakes, for a server that manages established connections
    /// itself.
    pub fn of_handshakes(size: usize) -> Share {
        Share::new("TLS handshakes", size)
    }

    /// Creates the limit for incoming peer connections, with `handshakes` extra slots for TLS handshakes. It
    /// can be small, because a peer needs only one connection, or two while it reconnects.
    pub(crate) fn of_peers(descriptors: usize, handshakes: usize) -> Share {
        Share::new("peers", reserve(descriptors) * 2 / 5 + handshakes)
    }

    /// Creates the limit for connections to the metrics and health endpoints.
    pub(crate) fn of_admin(descriptors: usize, handshakes: usize) -> Share {
        Share::new("metrics and health", reserve(descriptors) / 10 + handshakes)
    }

    fn new(kind: &'static str, size: usize) -> Share {
        let size = size.clamp(1, Semaphore::MAX_PERMITS);
        let silent = Mutex::default();
        let is_known_full = AtomicBool::new(false);
        Share(Arc::new(Inner { kind, size, free: Arc::new(Semaphore::new(size)), silent, is_known_full }))
    }

    /// Waits for a connection permit. At the limit, makes room by closing the oldest connection whose client
    /// hasn't started sending, if there is one.
    async fn enter(&self) -> OwnedSemaphorePermit {
        let Inner { kind, size, free, is_known_full, .. } = &*self.0;
        if let Ok(permit) = Arc::clone(free).try_acquire_owned() {
            if free.available_permits() > size / 4 {
                is_known_full.store(false, Ordering::Relaxed);
            }
            return permit;
        }
        if !is_known_full.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                connections = size,
                "out of file descriptors for {kind}: closing idle connections, and delaying new ones (see \
                 ulimit -n)"
            );
        }
        if let Some(silent) = self.oldest_silent() {
            silent.cancel();
        }
        Arc::clone(free).acquire_owned().await.expect("a share is never closed")
    }

    fn oldest_silent(&self) -> Option<Arc<CancellationToken>> {
        let mut silent = self.0.silent.lock().unwrap_or_else(PoisonError::into_inner);
        std::iter::from_fn(|| silent.pop_front()).find_map(|connection| connection.upgrade())
    }

    fn add_silent(&self, connection: &Arc<CancellationToken>) {
        let mut silent = self.0.silent.lock().unwrap_or_else(PoisonError::into_inner);
        while silent.front().is_some_and(|oldest| oldest.strong_count() == 0) {
            silent.pop_front();
        }
        silent.push_back(Arc::downgrade(connection));
    }
}

/// A listener that limits its number of open connections, and optionally performs TLS handshakes.
#[derive(Debug)]
pub struct Accept {
    address: SocketAddr,
    source: Source,
}

#[derive(Debug)]
enum Source {
    Plain(Listener),
    /// Connections whose TLS handshake has succeeded.
    Secured(mpsc::Receiver<(Accepted, SocketAddr)>),
}

/// Accepts TCP connections, before any TLS handshake.
#[derive(Debug)]
pub(crate) struct Listener {
    socket: TcpListener,
    pub(crate) address: SocketAddr,
    share: Share,
}

impl Listener {
    /// Accepts the next connection, and waits for a free slot in the connection limit.
    pub(crate) async fn next(&self) -> (Accepted, SocketAddr) {
        let (stream, address) = loop {
            match self.socket.accept().await {
                Ok(accepted) => break accepted,
                // The client hung up before its connection was accepted. Wait for the next connection.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if !self.share.0.is_known_full.swap(true, Ordering::Relaxed) {
                        tracing::warn!(%error, "cannot accept connections for {}; retrying", self.share.0.kind);
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        };
        // Ignore errors, because a connection without `TCP_NODELAY` still works.
        let _ = stream.set_nodelay(true);
        // HTTP/1 has no pings, so use TCP keepalive to detect dead clients.
        let _ = SockRef::from(&stream)
            .set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(Duration::from_mins(1)));
        let permit = self.share.enter().await;
        (Accepted::new(stream, permit, &self.share), address)
    }
}

impl Accept {
    /// Takes ownership of a bound listener.
    ///
    /// With `tls`, only connections whose handshake has succeeded are handed out.
    ///
    /// # Errors
    /// The runtime cannot use the listener.
    pub fn new(
        bound: std::net::TcpListener,
        share: Share,
        tls: Option<&Tls>,
        protocols: Protocols,
    ) -> io::Result<Accept> {
        Accept::open(bound, share, tls, protocols, None)
    }

    /// Opens the peer port. During a transition to TLS, it also hands out plaintext connections.
    pub(crate) fn for_peers(
        bound: std::net::TcpListener,
        share: Share,
        security: &Security,
    ) -> io::Result<Accept> {
        Accept::open(bound, share, security.peers.as_ref(), Protocols::Http, security.transition.clone())
    }

    fn open(
        bound: std::net::TcpListener,
        share: Share,
        tls: Option<&Tls>,
        protocols: Protocols,
        transition: Option<Arc<Transition>>,
    ) -> io::Result<Accept> {
        bound.set_nonblocking(true)?;
        let address = bound.local_addr()?;
        let listener = Listener { socket: TcpListener::from_std(bound)?, address, share };
        let source = match tls {
            Some(tls) => Source::Secured(handshakes::start(listener, tls.clone(), protocols, transition)),
            None => Source::Plain(listener),
        };
        Ok(Accept { address, source })
    }

    /// Waits for the next connection.
    pub async fn next(&mut self) -> (Accepted, SocketAddr) {
        match &mut self.source {
            Source::Plain(listener) => listener.next().await,
            Source::Secured(secured) => {
                secured.recv().await.expect("the handshake task outlives its receiver")
            }
        }
    }

    /// Converts the listener into a stream of connections, for servers that expect one.
    pub fn into_stream(self) -> Connections {
        Box::pin(futures_util::stream::unfold(self, |mut accept| async {
            let (accepted, _) = accept.next().await;
            Some((Ok(accepted), accept))
        }))
    }
}

impl axum::serve::Listener for Accept {
    type Io = Accepted;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Accepted, SocketAddr) {
        self.next().await
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::connection::GREETING;
    use super::*;

    /// Enough bytes for a connection to count as active, which protects it from eviction.
    const WORDS: [u8; GREETING] = [7; GREETING];

    fn accept(size: usize) -> (Accept, SocketAddr) {
        let bound = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = bound.local_addr().unwrap();
        (Accept::new(bound, Share::new("tests", size), None, Protocols::Other).unwrap(), address)
    }

    #[test]
    fn connections_leave_descriptors_for_the_log() {
        let sizes = |descriptors| {
            [Share::of_clients(descriptors), Share::of_peers(descriptors, 0), Share::of_admin(descriptors, 0)]
                .map(|share| share.0.size)
        };
        assert_eq!(sizes(1024), [874, 60, 15]);
        assert_eq!(sizes(100), [50, 20, 5]);
        assert_eq!(sizes(0), [1, 1, 1]);
        assert_eq!(sizes(usize::MAX)[0], Semaphore::MAX_PERMITS);
    }

    #[tokio::test]
    async fn new_connection_evicts_the_oldest_silent_connection() {
        let (mut accept, address) = accept(3);
        let mut callers = Vec::new();
        let mut accepted = Vec::new();
        for _ in 0..3 {
            callers.push(TcpStream::connect(address).await.unwrap());
            accepted.push(accept.next().await.0);
        }
        callers[0].write_all(&WORDS).await.unwrap();
        accepted[0].read_exact(&mut [0; GREETING]).await.unwrap();

        let _fourth = TcpStream::connect(address).await.unwrap();
        let mut second = accepted.remove(1);
        let close = async {
            let error = second.read(&mut [0]).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
            drop(second);
        };
        tokio::join!(accept.next(), close);
    }

    #[tokio::test]
    async fn new_connection_waits_while_all_others_are_active() {
        let (mut accept, address) = accept(1);
        let mut caller = TcpStream::connect(address).await.unwrap();
        let (mut accepted, _) = accept.next().await;
        caller.write_all(&WORDS).await.unwrap();
        accepted.read_exact(&mut [0; GREETING]).await.unwrap();

        let _second = TcpStream::connect(address).await.unwrap();
        let mut next = Box::pin(accept.next());
        tokio::select! {
            biased;
            _ = &mut next => panic!("the share is used up"),
            answered = accepted.write_all(&WORDS) => answered.unwrap(),
        }
        caller.read_exact(&mut [0; GREETING]).await.unwrap();
        drop(accepted);
        next.await;
    }

    #[tokio::test(start_paused = true)]
    async fn silent_connection_is_closed() {
        let (mut accept, address) = accept(1);
        let _caller = TcpStream::connect(address).await.unwrap();
        let (mut accepted, _) = accept.next().await;
        assert_eq!(accepted.read(&mut [0]).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
