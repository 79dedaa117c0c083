//! Reserves loopback ports for a local cluster's nodes. A port stays reserved while its node is down.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self, UnixDatagram};

use socket2::{Domain, Socket, Type};

use super::error::ClusterError;

/// The number of consecutive ports to try.
const MAX_ATTEMPTS: usize = 1000;

/// A port that is reserved until this value is dropped.
#[derive(Debug)]
pub(super) struct Port {
    pub(super) number: u16,
    /// Bound but not listening. The kernel then doesn't use the port for outgoing connections, and a node can
    /// still bind it, because both sockets set `SO_REUSEADDR`.
    _socket: Socket,
    /// An abstract Unix socket named after the port, which acts as a lock against other `cluster` commands.
    /// `_socket` can't exclude them, because they also set `SO_REUSEADDR`.
    _lock: UnixDatagram,
}

impl Port {
    /// Reserves this port, or any free port if the number is 0.
    pub(super) fn reserve(number: u16) -> io::Result<Port> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, number)).into())?;
        let number = socket.local_addr()?.as_socket().expect("the socket uses IPv4").port();

        let name = net::SocketAddr::from_abstract_name(format!("local-cluster-port-{number}"))?;
        let lock = UnixDatagram::bind_addr(&name)?;
        Ok(Port { number, _socket: socket, _lock: lock })
    }

    /// Reserves the first free port from `first` on.
    pub(super) fn reserve_from(first: u16) -> Result<Port, ClusterError> {
        let mut result = Port::reserve(first);
        for number in (first..=u16::MAX).take(MAX_ATTEMPTS).skip(1) {
            let is_in_use = result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
            if !is_in_use || first == 0 {
                break;
            }
            result = Port::reserve(number);
        }
        result.map_err(|source| ClusterError::NoFreePort { first, source })
    }
}
