//! Opens connections from clients to nodes.
//!
//! A run identifies each node by IP address and port. An external node needs more: TLS requires its host
//! name, the name may point to another machine after a failover, and a harness proxy may sit in front of it.
//! A node behind a Unix socket gets a placeholder address with port 0, which nothing can connect to by
//! mistake.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use system_file::url::{Host, TlsSettings};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

use crate::connection::error::Problem;
use crate::connection::tls::Tls;

/// How long a node that the harness started has to respond to a status probe.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long an external node has to respond to a status probe, including the TLS handshake and the login.
const REMOTE_PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection with or without TLS. Writes must be flushed.
pub(crate) type Stream = Box<dyn Duplex>;

/// The traits that a [`Stream`] implements.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Duplex for T {}

/// A connection that has completed its TLS handshake, if it uses TLS.
pub(crate) struct Secured {
    /// The connection.
    pub(crate) stream: Stream,
    /// The server's certificate in DER.
    pub(crate) certificate: Option<Vec<u8>>,
}

/// Connects to nodes. By default, it makes a plain connection to the given address.
#[derive(Clone, Default)]
pub(crate) struct Transport(Option<Arc<Shared>>);

/// The state of a transport to an external cluster.
struct Shared {
    settings: Option<TlsSettings>,
    tls: OnceLock<Tls>,
    /// The routes, keyed by the address that clients are given.
    routes: Mutex<BTreeMap<SocketAddr, Route>>,
}

#[derive(Clone)]
struct Route {
    host: Host,
    /// The address that the host name resolved to when the run began.
    real: SocketAddr,
}

impl Transport {
    /// Creates a transport to an external cluster.
    pub(crate) fn remote(settings: Option<TlsSettings>) -> Transport {
        Transport(Some(Arc::new(Shared { settings, tls: OnceLock::new(), routes: Mutex::default() })))
    }

    pub(crate) fn load_certificates(&self) -> Result<(), Problem> {
        if let Some(Shared { settings: Some(settings), tls, .. }) = self.0.as_deref() {
            let loaded = Tls::load(settings)?;
            tls.get_or_init(|| loaded);
        }
        Ok(())
    }

    /// Makes clients reach `host` at `address`, which is either its `real` address or a proxy's address.
    /// Replaces any earlier route to `real`.
    pub(crate) fn add_route(&self, address: SocketAddr, host: &Host, real: SocketAddr) {
        if let Some(mut routes) = self.routes() {
            routes.retain(|_, route| route.real != real);
            routes.insert(address, Route { host: host.clone(), real });
        }
    }

    /// Whether the URL asks for TLS.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.0.as_ref().is_some_and(|remote| remote.settings.is_some())
    }

    /// Returns how long a node has to respond to a probe. External nodes get longer.
    pub(crate) fn probe_timeout(&self) -> Duration {
        if self.0.is_some() { REMOTE_PROBE_TIMEOUT } else { PROBE_TIMEOUT }
    }

    /// Returns the node's host as the user specified it.
    pub(crate) fn host(&self, address: SocketAddr) -> Host {
        self.route(address).map_or_else(|| address.into(), |route| route.host)
    }

    /// Returns the endpoint to dial for `address`: the configured host if the route is direct, and otherwise
    /// `address` itself, such as a proxy's.
    pub(crate) fn destination(&self, address: SocketAddr) -> Host {
        let direct = self.route(address).filter(|route| route.real == address);
        direct.map_or_else(|| address.into(), |route| route.host)
    }

    /// Translates `named`, a `host:port` that a node reported for a peer, to the address that clients use.
    /// Returns `None` if it is malformed, or isn't among an external cluster's hosts.
    pub(crate) fn address_of(&self, named: &str) -> Option<SocketAddr> {
        let real = named.parse().ok();
        let Some(routes) = self.routes() else { return real };
        let mut matching =
            routes.iter().filter(|(_, route)| Some(route.real) == real || route.host.to_string() == named);
        matching.next().map(|(address, _)| *address)
    }

    /// Connects, with TLS from the first byte if the URL asks for it.
    pub(crate) async fn connect(&self, address: SocketAddr) -> io::Result<Stream> {
        Ok(self.secure(self.plain(address).await?, address, None).await?.stream)
    }

    /// Connects without TLS.
    pub(crate) async fn plain(&self, address: SocketAddr) -> io::Result<Stream> {
        let Host { name, port, socket, .. } = self.destination(address);
        if let Some(path) = socket {
            return Ok(Box::new(UnixStream::connect(path).await?));
        }
        let stream = TcpStream::connect((name, port)).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }

    /// Performs the TLS handshake, if the URL asks for TLS. `alpn` names the application protocol, for
    /// servers that require it.
    pub(crate) async fn secure(
        &self,
        stream: Stream,
        address: SocketAddr,
        alpn: Option<&str>,
    ) -> io::Result<Secured> {
        match self.tls() {
            Some(tls) => tls.connect(stream, self.host(address).name, alpn).await,
            None => Ok(Secured { stream, certificate: None }),
        }
    }

    /// Returns the TLS options for `mysql_async`, which performs its own handshake. Returns `None` if TLS is
    /// off.
    #[cfg(feature = "mysql")]
    pub(crate) fn for_mysql(&self, address: SocketAddr) -> Option<mysql_async::SslOpts> {
        Some(self.tls()?.for_mysql(self.host(address).name))
    }

    fn tls(&self) -> Option<&Tls> {
        let remote = self.0.as_ref().filter(|remote| remote.settings.is_some())?;
        Some(remote.tls.get().expect("certificates are loaded before an address is known"))
    }

    fn route(&self, address: SocketAddr) -> Option<Route> {
        self.routes()?.get(&address).cloned()
    }

    fn routes(&self) -> Option<MutexGuard<'_, BTreeMap<SocketAddr, Route>>> {
        Some(self.0.as_ref()?.routes.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn settings(&self) -> Option<&TlsSettings> {
        self.0.as_ref()?.settings.as_ref()
    }
}

impl PartialEq for Transport {
    fn eq(&self, other: &Transport) -> bool {
        self.settings() == other.settings()
    }
}

impl Eq for Transport {}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Transport").field(&self.settings()).finish()
    }
}
