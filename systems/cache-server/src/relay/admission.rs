//! The primary's side of a link: turns it into a client connection, and returns node commands to the relay.

use std::net::SocketAddr;

use cache::map::Incarnation;
use cache::reply;
use mio::net::TcpStream;
use node::tls::Stream;

use super::Route;
use super::wire::{Header, NodeCommand, Session};
use crate::acl::Login;
use crate::connection::Connection;
use crate::server::Server;

const DENIED: &str =
    "DENIED the primary has no password, so it rejects clients on other hosts; give all nodes the same users";

/// The source of a connection that another node relays to this node.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(super) relay: Incarnation,
    /// The client's address.
    pub(crate) address: SocketAddr,
    nonce: u64,
}

/// The inputs of protected mode. A node checks its own ports when it starts, but a relay can expose it later.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Protection {
    /// True if protected mode is on.
    pub(crate) is_enabled: bool,
    /// True if other hosts can connect to this node without a certificate.
    pub(crate) is_exposed: bool,
}

impl Protection {
    /// True if a primary without a password must reject this client, because either node is meant to keep it
    /// out.
    fn rejects(self, header: &Header, client: SocketAddr) -> bool {
        let is_remote = !client.ip().to_canonical().is_loopback();
        is_remote && (header.requires_login || self.is_enabled && header.is_exposed)
    }
}

impl Server {
    /// Accepts a link if this node is the primary and hears the relay. Otherwise, the relay will try again.
    pub(crate) fn accept_link(&mut self, mut stream: Stream<TcpStream>, header: Header) {
        let (Some(view), Ok(address)) = (&self.view, header.address.parse::<SocketAddr>()) else { return };
        let relay = Incarnation(header.relay);
        let term = view.term;
        if term.is_none() || !view.responsive.contains(&relay) {
            return;
        }
        // The socket still has the token of a replication stream.
        if self.poll.registry().deregister(stream.socket_mut()).is_err() {
            return;
        }
        let Some(place) = self.add(stream, false) else { return };
        let connection = self.connections[place].as_mut().expect("the connection was just added");
        if !Login::anonymous(self.acl.users()).is_missing() && self.protection.rejects(&header, address) {
            reply::error(&mut connection.replies, DENIED);
            return connection.drain();
        }
        connection.route = Route::Direct(term);
        connection.origin = Some(Box::new(Origin { relay, address, nonce: header.nonce }));
        header.session.apply(connection, self.acl.users());
        reply::status(&mut connection.replies, "OK");
    }
}

impl Connection {
    /// Writes a node command in place of its response, so that the relay executes it.
    #[cold]
    pub(crate) fn return_to_relay(&mut self, words: &[&[u8]]) {
        let command = NodeCommand {
            nonce: self.origin.as_ref().expect("the connection is relayed").nonce,
            session: Session::from_connection(self),
            words: words.iter().map(|word| word.to_vec()).collect(),
        };
        command.write(&mut self.replies);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relay_does_not_expose_a_primary_without_a_password() {
        let rejects = |is_enabled, requires_login, client: &str| {
            let header = Header { is_exposed: true, requires_login, ..Header::default() };
            Protection { is_enabled, is_exposed: false }.rejects(&header, client.parse().unwrap())
        };
        assert!(rejects(true, false, "192.0.2.1:1"));
        assert!(rejects(false, true, "192.0.2.1:1"));
        assert!(!rejects(false, false, "192.0.2.1:1"));
        assert!(!rejects(true, true, "[::ffff:127.0.0.1]:1"));
    }
}
