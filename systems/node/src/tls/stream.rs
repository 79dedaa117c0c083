//! A connection with or without TLS, for blocking, non-blocking and asynchronous code.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::Session;

/// A socket with optional TLS. It behaves like the socket itself, except that writes may be buffered until a
/// flush.
#[derive(Debug)]
pub struct Stream<S> {
    pub(crate) socket: S,
    pub(crate) session: Option<Box<Session>>,
}

impl<S> Stream<S> {
    /// A connection without TLS.
    pub fn plain(socket: S) -> Stream<S> {
        Stream::new(socket, None)
    }

    pub(crate) fn new(socket: S, session: Option<Box<Session>>) -> Stream<S> {
        Stream { socket, session }
    }

    /// The socket, for its address and options.
    pub fn socket(&self) -> &S {
        &self.socket
    }

    /// The socket, to register it with an event loop.
    pub fn socket_mut(&mut self) -> &mut S {
        &mut self.socket
    }

    /// Converts the socket to another type, keeping the TLS session.
    pub fn map<T>(self, convert: impl FnOnce(S) -> T) -> Stream<T> {
        Stream::new(convert(self.socket), self.session)
    }

    /// Returns true if the connection is encrypted.
    pub fn is_tls(&self) -> bool {
        self.session.is_some()
    }

    /// Returns true if no written data is still buffered.
    pub fn is_flushed(&self) -> bool {
        self.session.as_ref().is_none_or(|session| session.is_flushed())
    }

    /// Returns true if the peer's `close_notify` has been read. The next read returns EOF, even though the
    /// socket may stay open and never become readable.
    pub fn has_ended(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.has_ended())
    }

    /// Whether the handshake has agreed on HTTP/2. `None` without TLS.
    pub(crate) fn speaks_http2(&self) -> Option<bool> {
        self.session.as_ref().map(|session| session.speaks_http2())
    }
}

impl<S: Write> Stream<S> {
    /// Tries to send `close_notify`, without which TLS clients report an error. Failures are ignored.
    pub fn announce_end(&mut self) {
        if let Some(session) = &mut self.session {
            let _ = session.close(&mut self.socket);
        }
    }
}

impl<S: Read + Write> Read for Stream<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some(session) = &mut self.session else { return self.socket.read(into) };
        let mut into = ReadBuf::new(into);
        session.read(&mut self.socket, &mut into)?;
        Ok(into.filled().len())
    }
}

impl<S: Read + Write> Write for Stream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(session) = &mut self.session else { return self.socket.write(bytes) };
        session.write(&mut self.socket, &[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, bytes: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(session) = &mut self.session else { return self.socket.write_vectored(bytes) };
        session.write(&mut self.socket, bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.session.as_mut().map_or(Ok(()), |session| session.flush(&mut self.socket))
    }
}

/// Adapts an async socket to non-blocking `Read` and `Write`. After `WouldBlock`, the task is woken when the
/// socket is ready.
pub(super) struct Polled<'a, 'b>(pub(super) &'a mut TcpStream, pub(super) &'a mut Context<'b>);

impl Read for Polled<'_, '_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut into = ReadBuf::new(into);
        would_block(Pin::new(&mut *self.0).poll_read(self.1, &mut into))?;
        Ok(into.filled().len())
    }
}

impl Write for Polled<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        would_block(Pin::new(&mut *self.0).poll_write(self.1, bytes))
    }

    fn write_vectored(&mut self, bytes: &[IoSlice<'_>]) -> io::Result<usize> {
        would_block(Pin::new(&mut *self.0).poll_write_vectored(self.1, bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn would_block<T>(poll: Poll<io::Result<T>>) -> io::Result<T> {
    match poll {
        Poll::Ready(result) => result,
        Poll::Pending => Err(ErrorKind::WouldBlock.into()),
    }
}

pub(super) fn pending<T>(result: io::Result<T>) -> Poll<io::Result<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result),
    }
}

impl AsyncRead for Stream<TcpStream> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Stream { socket, session } = self.get_mut();
        let Some(session) = session else { return Pin::new(socket).poll_read(context, into) };
        pending(session.read(&mut Polled(socket, context), into))
    }
}

impl AsyncWrite for Stream<TcpStream> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Stream { socket, session } = self.get_mut();
        let Some(session) = session else { return Pin::new(socket).poll_write(context, bytes) };
        pending(session.write(&mut Polled(socket, context), &[IoSlice::new(bytes)]))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Stream { socket, session } = self.get_mut();
        let Some(session) = session else { return Pin::new(socket).poll_write_vectored(context, bytes) };
        pending(session.write(&mut Polled(socket, context), bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Stream { socket, session } = self.get_mut();
        let Some(session) = session else { return Poll::Ready(Ok(())) };
        pending(session.flush(&mut Polled(socket, context)))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Stream { socket, session } = self.get_mut();
        if let Some(session) = session {
            ready!(pending(session.close(&mut Polled(socket, context))))?;
        }
        Pin::new(socket).poll_shutdown(context)
    }
}
