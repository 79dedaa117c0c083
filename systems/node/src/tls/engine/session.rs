//! The TLS state of one connection. It works on any socket and propagates `WouldBlock`, so the same code
//! serves Tokio tasks, the cache's own event loop, and blocking clients.

use std::io::{self, BufRead as _, ErrorKind, IoSlice, Read, Write};
use std::ops::Range;

use rustls::Connection;
use tokio::io::ReadBuf;

use super::explain::explain;
use super::{HTTP2, names};
use crate::tls::TlsPortSettings;

/// The initial size of the read buffer, in bytes. It doubles whenever a read fills it, up to `MAX_BUFFER`.
const MIN_BUFFER: usize = 2 << 10;
const MAX_BUFFER: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct Session {
    connection: Connection,
    /// A read buffer for encrypted bytes. Without it, `rustls` would make a system call for every 4 KiB.
    buffer: Vec<u8>,
    /// The part of `buffer` that `rustls` has not taken yet.
    unread: Range<usize>,
    /// True once a read has reached the peer's `close_notify`.
    has_ended: bool,
}

impl Session {
    pub(super) fn new(connection: Connection) -> Box<Session> {
        Box::new(Session { connection, buffer: Vec::new(), unread: 0..0, has_ended: false })
    }

    /// Continues the handshake if it is incomplete. A TLS rejection has the error kind `InvalidData`.
    pub(in crate::tls) fn handshake(&mut self, socket: &mut (impl Read + Write)) -> io::Result<()> {
        while self.connection.is_handshaking() {
            self.flush(socket)?;
            if self.unread.is_empty() && self.receive(socket)? == 0 {
                return Err(io::Error::new(ErrorKind::UnexpectedEof, "closed during the TLS handshake"));
            }
            self.decrypt(socket)?;
            if !self.connection.is_handshaking() {
                self.flush(socket)?;
            }
        }
        Ok(())
    }

    /// Checks the names in the caller's certificate, after the handshake.
    pub(in crate::tls) fn check_names(&self, settings: &TlsPortSettings) -> io::Result<()> {
        let certificate = self.connection.peer_certificates().and_then(<[_]>::first);
        names::check(certificate, settings).map_err(|why| io::Error::new(ErrorKind::InvalidData, why))
    }

    /// The common name in the other side's verified certificate, after the handshake.
    pub(crate) fn common_name(&self) -> Option<String> {
        names::subject_name(self.connection.peer_certificates()?.first()?)
    }

    /// Whether both sides have agreed on HTTP/2 in the handshake.
    pub(in crate::tls) fn speaks_http2(&self) -> bool {
        self.connection.alpn_protocol() == Some(HTTP2)
    }

    /// Reads with socket semantics: zero bytes means EOF, and a short read means that no more data has
    /// arrived.
    ///
    /// An EOF without `close_notify` is treated as a normal EOF. Many clients close that way, and the
    /// application protocols detect truncated messages themselves.
    pub(in crate::tls) fn read(
        &mut self,
        socket: &mut (impl Read + Write),
        into: &mut ReadBuf<'_>,
    ) -> io::Result<()> {
        self.handshake(socket)?;
        let before = into.filled().len();
        let mut is_drained = false;
        while into.remaining() > 0 {
            // Return data that is already decrypted first.
            let mut reader = self.connection.reader();
            match reader.fill_buf() {
                Ok([]) => {
                    self.has_ended = true;
                    break;
                }
                Ok(plain) => {
                    let length = plain.len().min(into.remaining());
                    into.put_slice(&plain[..length]);
                    reader.consume(length);
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }

            // Read more from the socket, unless there is data to return and the last read was short. The
            // socket is then empty, so the system call would be wasted.
            if self.unread.is_empty() {
                let has_bytes = into.filled().len() > before;
                if has_bytes && is_drained {
                    break;
                }
                match self.receive(socket) {
                    Ok(0) => break,
                    Ok(length) => is_drained = length < self.buffer.len(),
                    Err(error) if has_bytes && error.kind() == ErrorKind::WouldBlock => break,
                    Err(error) => return Err(error),
                }
            }
            self.decrypt(socket)?;
        }
        Ok(())
    }

    /// Encrypts up to 64 KiB into as few records as possible, and sends them with one system call. Data that
    /// the socket does not accept is buffered until [`Session::flush`], and no new data is accepted before
    /// then.
    pub(in crate::tls) fn write(
        &mut self,
        socket: &mut (impl Read + Write),
        bytes: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        self.handshake(socket)?;
        self.flush(socket)?;
        let taken = self.connection.writer().write_vectored(bytes)?;
        match self.flush(socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(taken),
        }
    }

    /// Sends the buffered records.
    pub(in crate::tls) fn flush(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.connection.wants_write() {
            match self.connection.write_tls(socket) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    pub(in crate::tls) fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub(in crate::tls) fn is_flushed(&self) -> bool {
        !self.connection.wants_write()
    }

    /// Tells the other side that nothing more will be sent.
    pub(in crate::tls) fn close(&mut self, socket: &mut impl Write) -> io::Result<()> {
        self.connection.send_close_notify();
        self.flush(socket)
    }

    /// Reads from the socket into the buffer, which must have no unread bytes.
    fn receive(&mut self, socket: &mut impl Read) -> io::Result<usize> {
        if self.unread.end == self.buffer.len() {
            self.buffer.resize((2 * self.buffer.len()).clamp(MIN_BUFFER, MAX_BUFFER), 0);
        }
        loop {
            match socket.read(&mut self.buffer) {
                Ok(length) => {
                    self.unread = 0..length;
                    return Ok(length);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Passes some of the unread bytes to `rustls`.
    fn decrypt(&mut self, socket: &mut impl Write) -> io::Result<()> {
        match self.connection.read_tls(&mut &self.buffer[self.unread.clone()])? {
            // The peer sent more data after its `close_notify`.
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            taken => self.unread.start += taken,
        }
        let Err(error) = self.connection.process_new_packets() else { return Ok(()) };
        // Try to send the TLS alert that `rustls` has queued, so that the peer learns why the connection
        // failed.
        let _ = self.flush(socket);
        Err(io::Error::new(ErrorKind::InvalidData, explain(&error)))
    }
}
