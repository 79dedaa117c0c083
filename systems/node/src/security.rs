//! Password and TLS settings for a node's ports.

use std::net::SocketAddr;

use crate::accept::raise_descriptor_limit;
use crate::password::Password;
use crate::tls::Tls;

/// The maximum number of extra file descriptors that a port reserves for TLS handshakes in progress.
const MAX_HANDSHAKES: usize = 2048;

/// The credentials that a node requires from callers and presents to its peers. By default there are none.
#[derive(Clone, Debug)]
#[non_exhaustive]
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
}

impl Default for Security {
    fn default() -> Security {
        Security { password: Password::NONE, peers: None, metrics: None, clients: None }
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
