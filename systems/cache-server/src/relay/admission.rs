//! The primary's side of relaying. Accepts a connection that another node forwards for its client, and sends
//! per-node commands such as `INFO` back to that node.

use std::net::SocketAddr;

use cache::map::Incarnation;
use cache::reply;
use mio::net::TcpStream;
use node::Generation;
use node::tls::Stream;

use super::Route;
use super::wire::{Header, NodeCommand, Session};
use crate::commands::Turn;
use crate::connection::Connection;
use crate::invalidation::{CHANNEL, invalidate_all};
use crate::protected_mode::is_remote;
use crate::pubsub::Kind;
use crate::server::Server;

const DENIED: &str =
    "DENIED the primary has no password, so it rejects clients on other hosts; give all nodes the same users";

/// Another node's request to relay a client.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) header: Header,
    /// The peer credentials that the relay has presented.
    pub(crate) generation: Generation,
}

/// The source of a connection that another node relays to this node.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(super) relay: Incarnation,
    /// The client's address.
    pub(crate) address: SocketAddr,
    nonce: u64,
    /// The peer credentials that the relay has presented.
    pub(super) generation: Generation,
    /// The relay's copy of the message that clears the client's cache.
    invalidation: Vec<u8>,
}

/// True if a primary without a password must reject a relayed client from another host. It must if the relay
/// requires a login, or if protected mode is on and the client needed no certificate.
fn is_denied(header: &Header, client: SocketAddr, is_protected: bool) -> bool {
    is_remote(client) && (header.requires_login || is_protected && header.is_exposed)
}

impl Server {
    /// Accepts a relayed client connection if this node is the primary and the relaying node is responsive.
    /// Otherwise drops it, and the relay tries again.
    pub(crate) fn accept_link(
        &mut self,
        mut stream: Stream<TcpStream>,
        Request { header, generation }: Request,
    ) {
        let (Some(view), Ok(address)) = (&self.view, header.address.parse::<SocketAddr>()) else { return };
        let relay = Incarnation(header.relay);
        let term = view.term;
        if term.is_none() || !view.responsive.contains(&relay) {
            return;
        }
        // Deregister the socket as a peer stream, so that `add` can register it as a client.
        if self.poll.registry().deregister(stream.socket_mut()).is_err() {
            return;
        }
        let Some(place) = self.add(stream, false) else { return };
        let connection = self.connections[place].as_mut().expect("the connection was just added");
        if self.acl.admits_anonymous() && is_denied(&header, address, self.settings.is_protected) {
            reply::error(&mut connection.replies, DENIED);
            return connection.drain();
        }
        connection.is_untrusted = header.is_exposed && is_remote(address);
        connection.route = Route::Direct(term);
        connection.origin = Some(Box::new(Origin {
            relay,
            address,
            nonce: header.nonce,
            generation,
            invalidation: Vec::new(),
        }));
        header.session.apply(connection, self.acl.users());
        reply::status(&mut connection.replies, "OK");
    }
}

impl Connection {
    /// Sends a per-node command such as `INFO` back to the relaying node instead of a response, so that the
    /// relay executes it.
    #[cold]
    pub(crate) fn return_to_relay(&mut self, words: &[&[u8]]) {
        let command = NodeCommand {
            nonce: self.origin.as_ref().expect("the connection is relayed").nonce,
            session: Session::from_connection(self),
            words: words.iter().map(|word| word.to_vec()).collect(),
            invalidation: Vec::new(),
        };
        command.write(&mut self.replies);
    }
}

impl Turn<'_> {
    /// Tells the relay how to clear its client's cache, if the last request has changed that. The relay can't
    /// tell by itself, because it doesn't parse requests.
    pub(crate) fn update_relay(&mut self) {
        let Turn { server, connection, .. } = self;
        let client = connection.number;
        let is_tracked = connection.speaks_resp3 && server.tracking.client(client).is_some();
        let is_subscribed = connection.is_subscribed
            && server
                .subscriptions
                .subscribers(Kind::Channel, CHANNEL.as_bytes())
                .any(|other| other == client);
        let invalidation = if is_tracked || is_subscribed { invalidate_all(connection) } else { Vec::new() };
        if let Some(origin) = &mut connection.origin
            && origin.invalidation != invalidation
        {
            origin.invalidation.clone_from(&invalidation);
            let command = NodeCommand { nonce: origin.nonce, invalidation, ..NodeCommand::default() };
            command.write(&mut connection.replies);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relay_does_not_expose_a_primary_without_a_password() {
        let rejects = |is_protected, requires_login, client: &str| {
            let header = Header { is_exposed: true, requires_login, ..Header::default() };
            is_denied(&header, client.parse().unwrap(), is_protected)
        };
        assert!(rejects(true, false, "192.0.2.1:1"));
        assert!(rejects(false, true, "192.0.2.1:1"));
        assert!(!rejects(false, false, "192.0.2.1:1"));
        assert!(!rejects(true, true, "[::ffff:127.0.0.1]:1"));
    }
}
