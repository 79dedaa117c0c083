//! Proxy connections: accepts them, and moves bytes in both directions while the link is open.
//!
//! A [`ProxyListener`] accepts connections at one address. A [`LinkGate`] decides whether a link carries
//! traffic. A listener serves one link, or several; then [`Routing`] assigns each connection to a link.
//!
//! A link can have [toxics](super::toxic), which delay bytes, slow them down, or end connections. They apply
//! to connections that are open, too.
//!
//! Memory is bounded. Each direction of a connection has one buffer, and up to 1 MiB in its toxics. Further
//! data stays in the buffers of the kernel, which slows the sender down. The number of connections per link
//! is limited, so that a held link can't starve other links that share its listener.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::connection::reset;
use super::gate::MAX_CONNECTIONS;
use super::origin::Dispatcher;

pub(crate) use super::gate::Disturbed;
pub use super::gate::{LinkEntry, LinkGate, Traffic};

/// The delay after a failed accept. Retrying immediately wouldn't help if file descriptors have run out.
const ACCEPT_RETRY: Duration = Duration::from_millis(20);

/// How connections are assigned to links.
#[derive(Clone, Debug)]
pub enum Routing {
    /// All connections belong to this link.
    One(LinkEntry),
    /// The link is chosen by the process that opened the connection.
    ByClient(Dispatcher),
}

impl Routing {
    /// Returns the listener's connection limit: one quota per link, plus one for connections that aren't
    /// assigned yet.
    fn max_connections(&self) -> u64 {
        let links = match self {
            Routing::One(_) => 1,
            Routing::ByClient(dispatcher) => dispatcher.links(),
        };
        (links + 1) * MAX_CONNECTIONS
    }
}

/// Accepts connections at one address. Dropping it closes the address and all connections.
#[derive(Debug)]
pub struct ProxyListener {
    local_addr: SocketAddr,
    _task: AbortOnDropHandle<()>,
}

impl ProxyListener {
    /// Listens at a free port on loopback.
    pub(crate) async fn open(upstream: SocketAddr, routing: Routing) -> io::Result<ProxyListener> {
        let listen = (Ipv4Addr::LOCALHOST, 0).into();
        ProxyListener::open_at(listen, &upstream.to_string(), routing).await
    }

    /// Listens at this address; port 0 means a free one. `upstream` is `host:port`, and the name of a host is
    /// looked up for each connection.
    pub async fn open_at(listen: SocketAddr, upstream: &str, routing: Routing) -> io::Result<ProxyListener> {
        let upstream: Arc<str> = upstream.into();
        let listener = TcpListener::bind(listen).await?;
        let local_addr = listener.local_addr()?;
        let task = AbortOnDropHandle::new(tokio::spawn(accept(listener, upstream, routing)));
        Ok(ProxyListener { local_addr, _task: task })
    }

    /// The address to connect to.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }
}

/// Accepts connections, each in its own task.
async fn accept(listener: TcpListener, upstream: Arc<str>, routing: Routing) {
    let max_connections = routing.max_connections();
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((client, _)) if connections.len() as u64 >= max_connections => {
                    tracing::warn!(%upstream, "more than {max_connections} connections; rejecting a new one");
                    reset(&client);
                }
                Ok((client, _)) => {
                    connections.spawn(route(client, Arc::clone(&upstream), routing.clone()));
                }
                Err(error) => {
                    tracing::warn!(%upstream, %error, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Assigns a connection to a link before reading from it, and then proxies it.
async fn route(client: TcpStream, upstream: Arc<str>, routing: Routing) {
    let entry = match routing {
        Routing::One(entry) => entry,
        Routing::ByClient(dispatcher) => match dispatcher.entry(&client).await {
            Some(entry) => entry,
            None => return reset(&client),
        },
    };
    if let Some((connection, alive)) = entry.admit(&client) {
        connection.carry(client, &upstream, alive).await;
    }
}
