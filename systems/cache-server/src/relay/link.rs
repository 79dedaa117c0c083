//! Relays one client over a *link*, a dedicated connection to the primary. Copies requests to the primary,
//! and responses to the client.
//!
//! Each direction stops reading while its buffer is full, independently of the other direction. If a client
//! writes a huge pipeline before it reads, the requests therefore end up in the primary's backlog, as they do
//! without a relay.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::mem;
use std::net::Shutdown;

use bytes::{Buf as _, Bytes};
use cache::map::Incarnation;
use mio::Token;
use mio::net::TcpStream;
use node::tls::Stream;

use super::Route;
use super::wire::{Header, Scanner, Session};
use crate::acl::Login;
use crate::commands::Turn;
use crate::connection::{Blocked, Connection, PIECE};
use crate::engine::Engine;

/// The first `mio` token for links to the primary. A link's token is this value plus the index of its
/// client's connection.
pub(crate) const LINKS: usize = 1 << 31;
/// The relay stops reading responses while this many bytes wait for the client.
const MAX_UNSENT: usize = 4 * PIECE;
/// The maximum length of the primary's response to a header.
const MAX_HANDSHAKE: usize = 1024;

/// The connection to the primary for one client.
#[derive(Debug)]
pub(crate) struct Link {
    pub(super) primary: Incarnation,
    stream: Stream<TcpStream>,
    nonce: u64,
    /// The request bytes that haven't been written to the primary yet.
    requests: Bytes,
    /// The response bytes from the primary that haven't been passed on to the client yet.
    responses: Vec<u8>,
    scanner: Scanner,
    /// The message that clears the client's cache, or empty if the client doesn't use client-side caching.
    invalidation: Vec<u8>,
    /// True if there may be responses to copy. This is remembered because readiness events are
    /// edge-triggered.
    pub(crate) is_readable: bool,
    /// True once no more requests can be sent.
    is_shut_down: bool,
}

/// The state of the handshake on a new connection to the primary.
pub(super) enum Handshake {
    Pending,
    Accepted,
    /// The primary has sent this error for the client.
    Rejected(String),
    /// The other node is down, or isn't the primary.
    Failed,
}

impl Link {
    /// Sends the header and reads the primary's response, as far as the socket allows.
    pub(super) fn handshake(&mut self) -> Handshake {
        while !self.responses.ends_with(b"\r\n") {
            match self.send().and_then(|()| self.receive(&mut [0; MAX_HANDSHAKE])) {
                Ok(()) if self.responses.len() <= MAX_HANDSHAKE => {}
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected) => {
                    return Handshake::Pending;
                }
                _ => return Handshake::Failed,
            }
        }
        // Ignore errors, because `TCP_NODELAY` only affects latency.
        let _ = self.stream.socket().set_nodelay(true);
        match mem::take(&mut self.responses).trim_ascii_end() {
            b"+OK" => Handshake::Accepted,
            [b'-', error @ ..] => Handshake::Rejected(String::from_utf8_lossy(error).into_owned()),
            _ => Handshake::Failed,
        }
    }

    /// Returns the message that clears the client's cache, unless the client has no cache or is in the middle
    /// of a response.
    pub(super) fn invalidation(&self) -> Option<&[u8]> {
        (!self.invalidation.is_empty() && self.scanner.is_between_responses()).then_some(&self.invalidation)
    }

    /// True if more data can be copied without waiting for a readiness event.
    pub(crate) fn has_work(&self, client: &Connection) -> bool {
        self.can_copy_requests(client) || self.can_copy_responses(client)
    }

    fn can_copy_requests(&self, client: &Connection) -> bool {
        self.requests.is_empty() && client.has_more()
    }

    fn can_copy_responses(&self, client: &Connection) -> bool {
        self.is_readable && client.unsent() < MAX_UNSENT && client.blocked.is_none() && !client.has_quit
    }

    fn send(&mut self) -> io::Result<()> {
        while !self.requests.is_empty() {
            match self.stream.write(&self.requests)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                length => self.requests.advance(length),
            }
        }
        // Free the buffer, so that an idle link doesn't hold on to it.
        self.requests = Bytes::new();
        self.stream.flush()
    }

    fn receive(&mut self, piece: &mut [u8]) -> io::Result<()> {
        let length = self.stream.read(piece)?;
        self.responses.extend_from_slice(&piece[..length]);
        if length == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// Copies one chunk of requests from the client to the primary. Only errors on the client's socket are
    /// returned.
    fn copy_requests(&mut self, client: &mut Connection, piece: &mut [u8]) -> io::Result<()> {
        // Check for a connection reset explicitly, because the client's socket isn't read while writes to the
        // primary are blocked.
        if client.hung_up
            && let Some(error) = client.stream.socket().take_error()?
        {
            return Err(error);
        }
        if !client.input.is_empty() {
            // First forward the requests that were read before the primary accepted the link.
            self.requests = mem::take(&mut client.input).into();
        } else if self.can_copy_requests(client) {
            self.requests = Bytes::copy_from_slice(read_requests(client, piece)?);
        }
        if !self.is_shut_down {
            match self.send() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Ok(()) if !client.closing => return Ok(()),
                // Shut down only the sending side, after the client has half-closed or a write has failed.
                // Responses may still arrive.
                _ => drop(self.stream.socket().shutdown(Shutdown::Write)),
            }
        }
        self.is_shut_down = true;
        self.requests.clear();
        Ok(())
    }

    /// Copies the primary's responses to the client, and executes the per-node commands, such as `INFO`, that
    /// the primary sends back. Fails when the link is closed.
    fn copy_responses(&mut self, turn: &mut Turn<'_>, piece: &mut [u8]) -> io::Result<()> {
        while self.can_copy_responses(turn.connection) {
            let mut rest = &self.responses[..];
            let command = self.scanner.copy(&mut rest, &mut turn.connection.replies)?;
            if rest.len() < self.responses.len() {
                self.responses = rest.to_vec();
            }
            match command {
                Some(command) if command.nonce != self.nonce => return Err(ErrorKind::InvalidData.into()),
                Some(command) if command.words.is_empty() => self.invalidation = command.invalidation,
                Some(command) => {
                    command.session.apply(turn.connection, turn.server.acl.users());
                    let words: Vec<&[u8]> = command.words.iter().map(Vec::as_slice).collect();
                    turn.request(&words, false);
                }
                None => match self.receive(piece) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
                    received => received?,
                },
            }
        }
        Ok(())
    }
}

/// Reads from the client, and records whether it has closed its side.
fn read_requests<'a>(client: &mut Connection, piece: &'a mut [u8]) -> io::Result<&'a [u8]> {
    let length = client.read(piece)?;
    client.closing = length.is_none();
    Ok(&piece[..length.unwrap_or(0)])
}

/// Serves a connection that is relayed or draining. Returns true if it is still open.
pub(crate) fn serve(turn: &mut Turn<'_>, piece: &mut [u8]) -> bool {
    // Unblock the request that was waiting for the link to the primary.
    turn.connection.blocked.take_if(|blocked| matches!(blocked, Blocked::Handover(_)));
    match mem::replace(&mut turn.connection.route, Route::Undecided) {
        Route::Relayed(mut link) => {
            if link.copy_requests(turn.connection, piece).is_err() {
                return false;
            }
            if link.copy_responses(turn, piece).is_err() || turn.connection.has_quit {
                turn.connection.drain();
            } else {
                turn.connection.route = Route::Relayed(link);
            }
            true
        }
        draining => {
            turn.connection.route = draining;
            !turn.connection.has_more() || read_requests(turn.connection, piece).is_ok()
        }
    }
}

impl Turn<'_> {
    /// Starts to connect to the primary for this client.
    pub(super) fn open_link(&self, primary: Incarnation) -> Option<Box<Link>> {
        let Engine::Cluster(cluster) = &self.server.engine else { return None };
        let header = Header {
            relay: cluster.node.incarnation().0,
            address: self.connection.peer_addr().ok()?.to_string(),
            nonce: rand::random(),
            is_exposed: self.connection.is_untrusted,
            requires_login: Login::anonymous(self.server.acl.users()).is_missing(),
            session: Session::from_connection(self.connection),
        };
        let node = cluster.node.map().shards[0].primary?;
        let address = cluster.addresses.get(&node)?;
        let credentials = cluster.members.0.credentials_for(node);
        let token = Token(LINKS + self.place);
        Some(Box::new(Link {
            primary,
            stream: address.connect(self.server.poll.registry(), token, &credentials).ok()?,
            nonce: header.nonce,
            requests: header.with_greeting(&credentials.password).into(),
            responses: Vec::new(),
            scanner: Scanner::default(),
            invalidation: Vec::new(),
            is_readable: true,
            is_shut_down: false,
        }))
    }
}
