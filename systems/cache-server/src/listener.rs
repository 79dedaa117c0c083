//! A port for clients, with or without TLS.

use std::io;

use mio::net::{TcpListener, TcpStream};
use node::tls::Stream;

use crate::tls::Admitted;

/// A source of client connections.
#[derive(Debug)]
pub(crate) enum Listener {
    Plain(TcpListener),
    /// Another thread accepts the connections, and completes their handshakes.
    Tls(Admitted),
}

impl Listener {
    /// Returns the next connection, or `WouldBlock`.
    pub(crate) fn accept(&mut self) -> io::Result<Stream<TcpStream>> {
        match self {
            Listener::Plain(listener) => Ok(Stream::plain(listener.accept()?.0)),
            Listener::Tls(admitted) => {
                let stream = admitted.try_recv().map_err(|_| io::ErrorKind::WouldBlock)?;
                Ok(stream.map(TcpStream::from_std))
            }
        }
    }
}
