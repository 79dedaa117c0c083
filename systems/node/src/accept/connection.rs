//! An accepted connection, which is closed if the client doesn't start sending in time.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::Share;
use super::authority::Rewriter;
use crate::tls::{Session, Stream};

/// How long a client has to send its first bytes before the connection is closed.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection counts as silent until it has sent this many bytes, the length of the HTTP/2 preface.
pub(super) const GREETING: usize = 24;
/// The size of the read buffer while requests are being rewritten.
const CHUNK: usize = 8 << 10;

/// An accepted connection. It counts against its listener's connection limit ([`Share`]) until it is dropped.
pub struct Accepted {
    stream: Stream<TcpStream>,
    /// `None` once the client has sent `GREETING` bytes.
    silence: Option<Silence>,
    rewriter: Rewriter,
    permit: OwnedSemaphorePermit,
}

struct Silence {
    /// Completes when the connection has been silent for too long, or is evicted for a new connection.
    end: Pin<Box<dyn Future<Output = ()> + Send>>,
    read: usize,
    _close: Arc<CancellationToken>,
}

impl Accepted {
    pub(super) fn new(stream: TcpStream, permit: OwnedSemaphorePermit, share: &Share) -> Accepted {
        let close = Arc::new(CancellationToken::new());
        share.add_silent(&close);
        let closed = CancellationToken::clone(&close).cancelled_owned();
        let end = Box::pin(async {
            // Ignore the result, because the connection is closed after either a timeout or an eviction.
            let _ = tokio::time::timeout(SILENCE_TIMEOUT, closed).await;
        });
        Accepted {
            stream: Stream::plain(stream),
            silence: Some(Silence { end, read: 0, _close: close }),
            rewriter: Rewriter::new(),
            permit,
        }
    }

    /// Returns a new connection's stream, and a future that completes if the client stays silent for too long
    /// or the connection is evicted.
    pub(crate) fn stream_and_deadline(&mut self) -> (&mut Stream<TcpStream>, impl Future<Output = ()>) {
        let silence = self.silence.as_mut().expect("nothing has been read yet");
        (&mut self.stream, silence.end.as_mut())
    }

    /// The common name in the client's certificate, if the client has presented a certificate from a trusted
    /// CA.
    pub fn common_name(&self) -> Option<String> {
        self.stream.session.as_ref()?.common_name()
    }

    /// Detaches the connection from the Tokio runtime, for a server that runs its own event loop.
    ///
    /// # Errors
    /// The runtime cannot release the socket.
    pub fn into_other(self) -> io::Result<Other> {
        let Stream { socket, session } = self.stream;
        Ok(Other {
            stream: socket.into_std()?,
            permit: Permit { _held: self.permit, session: Mutex::new(session) },
        })
    }
}

/// A connection that does not speak HTTP/2.
#[derive(Debug)]
pub struct Other {
    /// The socket, from which no application data has been read. On a TLS port, use [`Other::into_parts`]
    /// instead.
    pub(crate) stream: std::net::TcpStream,
    /// The connection's slot in the connection limit. Keep it for as long as the connection is open.
    pub(crate) permit: Permit,
}

/// Holds one slot in a connection limit ([`Share`]) until it is dropped.
#[derive(Debug)]
pub struct Permit {
    _held: OwnedSemaphorePermit,
    /// The connection's TLS state, which is kept here until [`Other::into_parts`] reunites it with the
    /// socket. The mutex only serves to keep this type unwind-safe.
    session: Mutex<Option<Box<Session>>>,
}

impl Other {
    /// Returns the stream, including its TLS session if it has one, and the permit.
    pub fn into_parts(mut self) -> (Stream<std::net::TcpStream>, Permit) {
        let session = self.permit.session.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        (Stream::new(self.stream, session), self.permit)
    }
}

/// A connection, classified by protocol.
pub(crate) enum Sorted {
    Http2(Accepted),
    Other(Other),
}

impl Accepted {
    /// Detects the protocol. Without TLS, this waits for the first byte but does not consume it.
    pub(crate) async fn sort(mut self) -> io::Result<Sorted> {
        let is_http2 = if let Some(agreed) = self.stream.speaks_http2() {
            agreed
        } else {
            let (stream, silent_too_long) = self.stream_and_deadline();
            let mut first = [0];
            tokio::select! {
                peeked = stream.socket.peek(&mut first) => peeked?,
                () = silent_too_long => return Err(io::ErrorKind::TimedOut.into()),
            };
            // HTTP/2 begins with `PRI * HTTP/2.0`.
            first[0] == b'P'
        };
        if is_http2 { Ok(Sorted::Http2(self)) } else { self.into_other().map(Sorted::Other) }
    }
}

/// The properties of a connection, which the HTTP server attaches to each of its requests.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    pub(crate) tcp: TcpConnectInfo,
    pub(crate) is_tls: bool,
}

impl ConnectionInfo {
    /// Returns the client's address.
    pub fn remote_addr(&self) -> Option<SocketAddr> {
        self.tcp.remote_addr()
    }
}

impl Connected for Accepted {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        ConnectionInfo { tcp: self.stream.socket.connect_info(), is_tls: self.stream.is_tls() }
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.rewriter.is_done() {
            self.poll_stream(context, into)
        } else {
            self.poll_rewritten(context, into)
        }
    }
}

impl Accepted {
    /// Reads through the `:authority` rewriter. Most connections bypass it after their first request.
    #[cold]
    fn poll_rewritten(&mut self, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        while !self.rewriter.is_done() {
            let given = self.rewriter.pull(into.remaining());
            if !given.is_empty() {
                into.put_slice(&given);
                return Poll::Ready(Ok(()));
            }
            let mut chunk = [0; CHUNK];
            let mut chunk = ReadBuf::new(&mut chunk);
            ready!(self.poll_stream(context, &mut chunk))?;
            self.rewriter.push(chunk.filled());
        }
        self.poll_stream(context, into)
    }

    fn poll_stream(&mut self, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Some(silence) = &mut self.silence else {
            return Pin::new(&mut self.stream).poll_read(context, into);
        };
        if silence.end.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client sent nothing")));
        }
        let before = into.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, into))?;
        silence.read += into.filled().len() - before;
        if silence.read >= GREETING {
            self.silence = None;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
