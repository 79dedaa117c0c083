//! A port for clients, with or without TLS.

use std::io;
use std::net::SocketAddr;

use mio::net::{TcpListener, TcpStream};
use node::tls::Stream;
use socket2::{Domain, Socket, Type};

use crate::protected_mode::is_remote;
use crate::tls::Admitted;

/// A source of client connections.
#[derive(Debug)]
pub(crate) enum Listener {
    Plain(TcpListener),
    /// Another thread accepts the connections, and completes their handshakes.
    Tls {
        admitted: Admitted,
        requires_certificate: bool,
    },
}

impl Listener {
    /// Returns the next connection, or `WouldBlock`.
    pub(crate) fn accept(&mut self) -> io::Result<Stream<TcpStream>> {
        match self {
            Listener::Plain(listener) => Ok(Stream::plain(listener.accept()?.0)),
            Listener::Tls { admitted, .. } => {
                let stream = admitted.try_recv().map_err(|_| io::ErrorKind::WouldBlock)?;
                Ok(stream.map(TcpStream::from_std))
            }
        }
    }

    /// True if a client of this port is on loopback, or had to present a certificate.
    pub(crate) fn trusts(&self, client: &TcpStream) -> bool {
        matches!(self, Listener::Tls { requires_certificate: true, .. })
            || client.peer_addr().is_ok_and(|address| !is_remote(address))
    }
}

/// Opens a listening socket for each address. An error comes with the address that caused it.
pub(crate) fn bind_all(
    addresses: &[SocketAddr],
) -> Result<Vec<std::net::TcpListener>, (SocketAddr, io::Error)> {
    // `::` normally accepts IPv4 too, so it would conflict with an IPv4 address in the same list.
    let has_ipv4 = addresses.iter().any(SocketAddr::is_ipv4);
    let bind = |address: SocketAddr| {
        if has_ipv4 && address.is_ipv6() { bind_only_ipv6(address) } else { node::listen(address) }
    };
    addresses.iter().map(|&address| bind(address).map_err(|error| (address, error))).collect()
}

fn bind_only_ipv6(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
    socket.set_only_v6(true)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    // The kernel lowers the backlog to its own maximum.
    socket.listen(i32::MAX)?;
    Ok(socket.into())
}
