//! Password and TLS settings for a node's ports.
//!
//! `calls` presents and checks the credentials of peers. `transition` changes those credentials in a running
//! cluster, and `admission` stops a starting node whose credentials are wrong.

pub(crate) mod admission;
mod calls;
mod flags;
mod password;
pub(crate) mod transition;

use std::net::SocketAddr;
use std::sync::Arc;

pub use self::admission::{Admission, RejectedError};
pub(crate) use self::calls::{ADMITTED_HEADER, REJECTED};
pub use self::calls::{CallerError, Generation, PeerCredentials};
pub use self::flags::{TransitionFlags, TransitionFlagsError};
pub use self::password::Password;
pub use self::transition::Transition;
use crate::accept::raise_descriptor_limit;
use crate::tls::Tls;

/// The maximum number of extra file descriptors that a port reserves for TLS handshakes in progress.
const MAX_HANDSHAKES: usize = 2048;

/// The credentials that a node requires from callers and presents to its peers. By default there are none.
#[derive(Clone, Debug)]
pub struct Security {
    /// The password that the nodes share.
    pub password: Password,
    /// TLS at the peer port, and for all connections to other nodes.
    pub peers: Option<Tls>,
    /// TLS at the port for health and metrics.
    pub metrics: Option<Tls>,
    /// The TLS settings of the server's client port. The node only uses them to check that a client's
    /// certificate wouldn't also be accepted on the peer port.
    pub clients: Option<Tls>,
    /// The change of peer credentials that [`TransitionFlags`] ask for, if any.
    pub transition: Option<Arc<Transition>>,
    /// The state of this node's admission to its cluster. Clones share it.
    pub admission: Arc<Admission>,
}

impl Default for Security {
    fn default() -> Security {
        Security {
            password: Password::NONE,
            peers: None,
            metrics: None,
            clients: None,
            transition: None,
            admission: Arc::default(),
        }
    }
}

/// The error for a peer port that accepts callers other than cluster members. Peers can read and write all
/// data, so such a port would bypass client authentication.
#[derive(Clone, Debug, thiserror::Error)]
#[error("authentication needs protected peer ports, but {0}")]
pub struct OpenPeerPortError(Exposure);

#[derive(Clone, Debug, thiserror::Error)]
enum Exposure {
    #[error(
        "other hosts can reach the peer port {0} without credentials: give all nodes the same --peer-password-file, \
         or require client certificates between peers"
    )]
    NoCredentials(SocketAddr),
    #[error(
        "the peer port {0} accepts the certificates of clients: give all nodes the same --peer-password-file, or \
         accept only the common name of the nodes there"
    )]
    ClientCertificates(SocketAddr),
    #[error(
        "clients can connect to the peer port of member {0}: give all nodes the same --peer-password-file, or \
         require certificates that only the nodes have"
    )]
    Member(String),
}

impl OpenPeerPortError {
    pub(crate) fn for_member(name: &str) -> OpenPeerPortError {
        OpenPeerPortError(Exposure::Member(name.to_owned()))
    }
}

impl Security {
    /// Checks that a peer port at this address is on loopback, or requires a password or a certificate that
    /// clients don't have.
    pub fn check_peer_port(&self, listener: SocketAddr) -> Result<(), OpenPeerPortError> {
        if listener.ip().to_canonical().is_loopback() || self.password.digest().is_some() {
            return Ok(());
        }
        let Some(peers) = self.peers.as_ref().filter(|tls| !tls.admits_anonymous()) else {
            return Err(OpenPeerPortError(Exposure::NoCredentials(listener)));
        };
        if self.clients.as_ref().is_some_and(|clients| peers.accepts_callers_of(clients)) {
            return Err(OpenPeerPortError(Exposure::ClientCertificates(listener)));
        }
        Ok(())
    }

    /// Checks the peer port of a node without users, whose clients on other hosts need a certificate.
    ///
    /// Such a certificate grants full access anyway, so the peer port may accept it too, unless that would
    /// admit a certificate that the client port rejects.
    pub fn check_peer_port_without_users(&self, listener: SocketAddr) -> Result<(), OpenPeerPortError> {
        let is_laxer = self.peers.as_ref().zip(self.clients.as_ref());
        let is_laxer = is_laxer.is_some_and(|(peers, clients)| peers.lacks_restrictions_of(clients));
        match self.check_peer_port(listener) {
            Err(OpenPeerPortError(Exposure::ClientCertificates(_))) if !is_laxer => Ok(()),
            checked => checked,
        }
    }

    /// Returns the process's descriptor limit, minus the descriptors reserved for handshakes on the node's
    /// ports.
    pub fn descriptors(&self) -> usize {
        let limit = raise_descriptor_limit();
        limit - handshakes(self.peers.as_ref(), limit) - handshakes(self.metrics.as_ref(), limit)
    }
}

/// Returns the number of extra descriptors that a port gets for TLS handshakes. The normal connection limits
/// of the peer and metrics ports are so low that a flood of connections could evict a legitimate caller
/// during its handshake.
pub(crate) fn handshakes(tls: Option<&Tls>, limit: usize) -> usize {
    if tls.is_some() { MAX_HANDSHAKES.min(limit / 8) } else { 0 }
}

/// Warns if `address` is not on loopback. Call this for ports that require no password or client certificate.
pub fn warn_if_exposed(address: SocketAddr) {
    if !address.ip().to_canonical().is_loopback() {
        tracing::warn!(
            %address,
            "there is no authentication and no TLS: any host that can reach this address can read and change all data"
        );
    }
}

#[cfg(test)]
#[test]
fn peer_port_beyond_loopback_needs_a_password() {
    let with_password = Security { password: Password::new("secret"), ..Security::default() };
    for (address, is_local) in [("127.0.0.1:1", true), ("[::ffff:127.0.0.1]:1", true), ("0.0.0.0:1", false)] {
        let address = address.parse().unwrap();
        assert_eq!(Security::default().check_peer_port(address).is_ok(), is_local, "{address}");
        assert!(with_password.check_peer_port(address).is_ok());
    }
}
