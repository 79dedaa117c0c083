//! An outbound stream to a peer, with a queue of unacknowledged batches.
//!
//! After a reconnect, all queued batches are resent, and the receiver skips duplicates. The stream is
//! one-way: acknowledgements arrive on the stream that the peer opens.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Read as _, Write as _};
use std::mem;
use std::net::SocketAddr;
use std::time::Duration;

use cache::map::Incarnation;
use cache::replication::{Frame, transfer_allowance};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use node::PeerCredentials;
use node::tls::Stream;

/// The first bytes of a replication stream. They distinguish it from the other protocols on the peer port.
pub(crate) const GREETING: &[u8; 8] = b"cache/1\n";
/// The greeting in a cluster with a password. The password's digest follows it.
pub(crate) const GREETING_WITH_PASSWORD: &[u8; GREETING.len()] = b"cache/1+";
/// How many buffers one system call writes at most.
const MAX_SLICES: usize = 32;
/// The time between two attempts to connect.
const RETRY: Duration = Duration::from_millis(100);
/// A connection is replaced when nothing was acknowledged over it for this long: after a partition, the
/// kernel may wait for minutes before it retransmits.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A peer's address.
#[derive(Clone, Debug)]
pub(crate) struct Address {
    pub(crate) socket: SocketAddr,
    /// The host name that the peer's TLS certificate must match.
    pub(crate) host: String,
}

impl Address {
    /// Creates the address of a peer that is known as `host:port` and reached at `socket`.
    pub(crate) fn new(socket: SocketAddr, host_and_port: &str) -> Address {
        let host = host_and_port.rsplit_once(':').map_or(host_and_port, |(host, _)| host);
        Address { socket, host: host.to_owned() }
    }

    /// Starts to connect, and registers the socket with the event loop.
    pub(crate) fn connect(
        &self,
        registry: &Registry,
        token: Token,
        credentials: &PeerCredentials,
    ) -> io::Result<Stream<TcpStream>> {
        let mut socket = TcpStream::connect(self.socket)?;
        registry.register(&mut socket, token, Interest::READABLE | Interest::WRITABLE)?;
        match &credentials.tls {
            Some(tls) => tls.connect(socket, &self.host),
            None => Ok(Stream::plain(socket)),
        }
    }
}

/// The outgoing replication stream to one peer.
#[derive(Debug)]
pub(crate) struct Outgoing {
    token: Token,
    pub(crate) incarnation: Incarnation,
    address: Option<Address>,
    connection: Option<Connection>,
    /// The encoded batches that haven't been acknowledged, each with its sequence number.
    batches: VecDeque<(u64, Vec<u8>)>,
    /// The size of all `batches`, in bytes.
    size: usize,
    /// The number of `batches` that have been fully written to the current connection.
    given: usize,
    /// The latest acknowledgement, if it was not written yet.
    ack: Option<Vec<u8>>,
    dialled: Duration,
    /// The number of the oldest unacknowledged batch, and the last time that the stream made progress. Used
    /// to detect a stalled connection.
    oldest: Option<(u64, Duration)>,
    /// True if the kernel accepted more of a partly written batch. This shows that the peer is still
    /// receiving, because the send buffer of a broken connection stays full.
    moves: bool,
}

#[derive(Debug)]
struct Connection {
    stream: Stream<TcpStream>,
    is_open: bool,
    /// The bytes to write before the next batch: the handshake or an acknowledgement.
    first: Vec<u8>,
    /// The number of bytes of the next batch that have been written.
    begun: usize,
}

impl Outgoing {
    pub(crate) fn new(token: Token, incarnation: Incarnation, address: Option<Address>) -> Outgoing {
        Outgoing {
            token,
            incarnation,
            address,
            connection: None,
            batches: VecDeque::new(),
            size: 0,
            given: 0,
            ack: None,
            dialled: Duration::ZERO,
            oldest: None,
            moves: false,
        }
    }

    /// Sets the peer's address. The first address skips the reconnect delay, because client replies may
    /// already be waiting for this peer's acknowledgments.
    pub(crate) fn found(&mut self, address: Address) {
        if self.address.replace(address).is_none() {
            self.dialled = Duration::ZERO;
        }
    }

    /// How many bytes of batches are not acknowledged yet.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn push(&mut self, message: &Frame) {
        let bytes = message.encode();
        match message {
            Frame::Ack { .. } => self.ack = Some(bytes),
            Frame::Batch(batch) => {
                self.size += bytes.len();
                self.batches.push_back((batch.number, bytes));
            }
        }
    }

    /// Drops the batches up to this number, which the other process has acknowledged.
    pub(crate) fn acked(&mut self, number: u64) {
        // Keep a partly written batch even if it is acknowledged, which can happen after a reconnect.
        // Dropping it would corrupt the stream.
        let is_begun = self.connection.as_ref().is_some_and(|connection| connection.begun > 0);
        while !(is_begun && self.given == 0)
            && let Some((_, bytes)) = self.batches.pop_front_if(|(batch, _)| *batch <= number)
        {
            self.size -= bytes.len();
            self.given = self.given.saturating_sub(1);
        }
    }

    /// Returns true if it is time to connect. Also closes a connection that has stopped making progress.
    pub(crate) fn is_due(&mut self, now: Duration) -> bool {
        let oldest = self.batches.front().map(|(number, _)| *number);
        if mem::take(&mut self.moves) || oldest != self.oldest.map(|(number, _)| number) {
            self.oldest = oldest.map(|number| (number, now));
        }
        let waits_since = self.oldest.map_or(now, |(_, since)| since.max(self.dialled));
        // Allow extra time for a large batch, which a proxy may still be delivering. Reconnecting would only
        // restart the transfer.
        let size = self.batches.front().map_or(0, |(_, bytes)| bytes.len());
        if now.saturating_sub(waits_since) > STALL_TIMEOUT + transfer_allowance(size) {
            self.connection = None;
        }
        self.connection.is_none() && (self.dialled.is_zero() || now.saturating_sub(self.dialled) >= RETRY)
    }

    /// Connects, and begins the stream with the handshake `hello`.
    pub(crate) fn dial(
        &mut self,
        registry: &Registry,
        credentials: &PeerCredentials,
        hello: &[u8],
        now: Duration,
    ) {
        self.dialled = now.max(Duration::from_nanos(1));
        let Some(address) = &self.address else { return };
        if let Ok(stream) = address.connect(registry, self.token, credentials) {
            let first = match credentials.password.digest() {
                Some(digest) => [GREETING_WITH_PASSWORD, digest, hello].concat(),
                None => [GREETING, hello].concat(),
            };
            self.connection = Some(Connection { stream, is_open: false, first, begun: 0 });
            self.given = 0;
        }
    }

    /// Handles a readiness event for the connection.
    pub(crate) fn changed(&mut self) {
        let Some(connection) = &mut self.connection else { return };
        if !connection.is_open {
            match connection.stream.socket().take_error() {
                Ok(None) => {}
                _ => return self.connection = None,
            }
            match connection.stream.socket().peer_addr() {
                Ok(_) => {
                    connection.is_open = true;
                    // Ignore errors, because `TCP_NODELAY` only affects latency.
                    let _ = connection.stream.socket().set_nodelay(true);
                }
                Err(error) if error.kind() == io::ErrorKind::NotConnected => return,
                Err(_) => return self.connection = None,
            }
        }
        // The peer sends no data on this stream. Reading only drives the TLS handshake and detects a closed
        // connection.
        match connection.stream.read(&mut [0; 64]) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.write(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => self.write(),
            _ => self.connection = None,
        }
    }

    /// Writes as much as the kernel accepts.
    pub(crate) fn write(&mut self) {
        let Some(connection) = self.connection.as_mut().filter(|connection| connection.is_open) else {
            return;
        };
        loop {
            if connection.first.is_empty() && connection.begun == 0 {
                connection.first = mem::take(&mut self.ack).unwrap_or_default();
            }
            let mut slices = [IoSlice::new(&[]); MAX_SLICES];
            slices[0] = IoSlice::new(&connection.first);
            // If an acknowledgement is pending, write at most one batch, so that the acknowledgement goes out
            // next.
            let max_batches = if self.ack.is_some() { 1 } else { MAX_SLICES };
            for (slice, (_, batch)) in
                slices[1..].iter_mut().zip(self.batches.range(self.given..)).take(max_batches)
            {
                *slice = IoSlice::new(batch);
            }
            slices[1].advance(connection.begun);
            if slices.iter().all(|slice| slice.is_empty()) {
                // Flush any data that the TLS layer has buffered. Ignore errors, because the next read
                // reports them again.
                let _ = connection.stream.flush();
                return;
            }
            let mut gone = match connection.stream.write_vectored(&slices) {
                Ok(length) if length > 0 => {
                    self.moves |= connection.begun > 0;
                    length
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                _ => return self.connection = None,
            };
            let of_first = gone.min(connection.first.len());
            connection.first.drain(..of_first);
            gone -= of_first;
            connection.begun += gone;
            while let Some((_, batch)) = self.batches.get(self.given)
                && connection.begun >= batch.len()
            {
                connection.begun -= batch.len();
                self.given += 1;
            }
        }
    }
}
