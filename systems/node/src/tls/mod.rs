//! TLS with client certificates, for every port of every server.
//!
//! A server translates its flags into [`TlsPortSettings`], and loads them as a [`Tls`]. Encryption then
//! happens inside the byte [`Stream`]. A [listener](crate::Accept::new) returns a connection only after its
//! handshake, so application protocols never see a rejected client.
//!
//! The certificate files are reread for each new connection. Changed files take effect only if they are valid
//! as a set. Until then the previous files stay in use, so a certificate and its key can be replaced one at a
//! time. Sessions are never resumed, so certificates are verified on every connection.
//!
//! Only `engine` uses `rustls`. Without the `tls` feature, it is replaced by a stub that always fails to
//! load.
//!
//! Users and permissions are out of scope, because each server has its own.

mod client_flags;
mod dial;
#[cfg_attr(not(feature = "tls"), path = "absent.rs")]
mod engine;
mod files;
pub(crate) mod handshakes;
mod rejection;
mod settings;
mod stream;

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};

pub use client_flags::ClientFlags;
pub(crate) use dial::Route;
pub use dial::channel;
pub(crate) use engine::Session;
pub use handshakes::Protocols;
pub use settings::{BadTls, Callers, File, Identity, TlsPortSettings, Version};
pub use stream::Stream;

use engine::Context;
use files::Contents;

/// A loaded TLS configuration for incoming and outgoing connections. Clones share the same state.
#[derive(Clone)]
pub struct Tls(Arc<Inner>);

struct Inner {
    settings: TlsPortSettings,
    state: Mutex<State>,
}

struct State {
    /// The result of the most recent attempt to read the files.
    seen: Result<Contents, BadTls>,
    /// Built from the most recent valid files.
    context: Arc<Context>,
}

impl Tls {
    /// Loads and validates the certificate and key files that `settings` names.
    ///
    /// # Errors
    /// A file cannot be used, or this build has no TLS.
    pub fn load(settings: TlsPortSettings) -> Result<Tls, BadTls> {
        let contents = Contents::read(&settings)?;
        let context = Arc::new(Context::new(&settings, &contents)?);
        Ok(Tls(Arc::new(Inner { settings, state: Mutex::new(State { seen: Ok(contents), context }) })))
    }

    /// Whether a caller without a certificate is admitted.
    pub fn admits_anonymous(&self) -> bool {
        self.0.settings.callers != Callers::Certified
    }

    /// True if a client certificate for the port `other` could also be used on this port: `other` asks for
    /// certificates, the two ports share a CA, and this port doesn't restrict certificate names.
    pub(crate) fn accepts_callers_of(&self, other: &Tls) -> bool {
        let TlsPortSettings { common_names, host_names, .. } = &self.0.settings;
        let accepts_any_name = common_names.is_empty() && host_names.is_empty();
        let has_certified_callers = other.0.settings.callers != Callers::Anyone;
        accepts_any_name && has_certified_callers && self.context().shares_ca_with(&other.context())
    }

    /// True if `other` has a revocation list or a list of allowed hosts, and this port has none.
    pub(crate) fn lacks_restrictions_of(&self, other: &Tls) -> bool {
        let own = &self.0.settings;
        let other = &other.0.settings;
        (other.revoked.is_some() && own.revoked.is_none())
            || (!other.host_names.is_empty() && own.host_names.is_empty())
    }

    /// Starts TLS as the client on a connection to `host`. The first reads or writes perform the handshake.
    ///
    /// # Errors
    /// `host` is neither a host name nor an IP address, or no CA is trusted.
    pub fn connect<S>(&self, socket: S, host: &str) -> io::Result<Stream<S>> {
        Ok(Stream::new(socket, Some(self.context().connect(host, Protocols::Other)?)))
    }

    /// Warns if peers with the same TLS settings would reject this node's certificate, for example because it
    /// doesn't cover a host in `peer_urls`.
    pub(crate) fn warn_if_peers_reject(&self, peer_urls: &[String]) {
        for url in peer_urls {
            // Skip port 0, which a standalone node uses.
            let address = crate::urls::host_and_port(url).ok().and_then(|address| address.rsplit_once(':'));
            if let Some((host, _)) = address.filter(|(_, port)| *port != "0")
                && let Err(why) = self.call_itself(host)
            {
                tracing::warn!(url, %why, "other nodes with the same TLS flags will not accept this node");
            }
        }
    }

    /// Performs a handshake with itself over a socket pair, to test the settings.
    fn call_itself(&self, host: &str) -> io::Result<()> {
        let context = self.context();
        let (near, far) = UnixStream::pair()?;
        let mut ends =
            [(context.connect(host, Protocols::Other)?, near), (context.accept(Protocols::Other)?, far)];
        // Drive both ends alternately. Three rounds suffice, because a TLS handshake takes at most two round
        // trips.
        for _ in 0..3 {
            for (session, socket) in &mut ends {
                socket.set_nonblocking(true)?;
                match session.handshake(socket) {
                    Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                    _ => {}
                }
            }
        }
        ends[1].0.check_names(&self.0.settings)
    }

    /// Returns the context for a new connection, after reloading the files if they have changed.
    fn context(&self) -> Arc<Context> {
        let Inner { settings, state } = &*self.0;
        let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
        let found = Contents::read(settings);
        if found != state.seen {
            let loaded = found.clone().and_then(|contents| Context::new(settings, &contents));
            match loaded {
                Ok(context) => {
                    let certificate = settings.identity.as_ref().map(|own| own.certificate.to_string());
                    tracing::info!(certificate, "the TLS files have changed; new connections use them");
                    state.context = Arc::new(context);
                }
                Err(why) => {
                    tracing::warn!(%why, "the changed TLS files are invalid; the previous ones stay in use");
                }
            }
            state.seen = found;
        }
        Arc::clone(&state.context)
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Tls").field(&self.0.settings).finish()
    }
}

/// Warns that `port` accepts clients without a certificate. `fix` names the flags that prevent this.
pub fn warn_of_open_port(port: &str, fix: &str) {
    tracing::warn!("{port} accepts connections without a certificate: {fix}");
}
