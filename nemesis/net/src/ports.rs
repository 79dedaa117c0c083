//! Reserves ports for nodes, even while they are down.
//!
//! A node gets its port before it starts, and needs the same port after each restart. If the harness only
//! asked the kernel for a free port and closed it, another run or an outgoing connection could take the port.
//!
//! Each port therefore stays *bound* for the whole run, by a socket that never listens. The kernel never
//! picks a bound port automatically. On Linux, the node can still bind the port by number if both sockets set
//! `SO_REUSEADDR`, as the standard library, tokio, Go and Redis do. While the node is down, connections fail
//! with `ECONNREFUSED` as usual.
//!
//! A server that doesn't set the flag can't bind its port. [`Port::explain`] adds a hint to that error.
//!
//! An unrelated program can also bind the port, but only if it is configured with the same number and sets
//! the same flag.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};

/// A port on loopback, reserved until dropped.
#[derive(Debug)]
pub struct Port {
    address: SocketAddr,
    /// The socket that holds the reservation. It is bound, but never listens.
    _bound: Socket,
}

impl Port {
    /// Reserves a free port.
    pub fn reserve() -> io::Result<Port> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
        let address = socket.local_addr()?.as_socket();
        let address = address.ok_or_else(|| io::Error::other("an IPv4 socket has no IPv4 address"))?;
        Ok(Port { address, _bound: socket })
    }

    /// Appends a hint to an exited server's output if it shows that the server couldn't bind its port.
    pub fn explain(output: &str) -> String {
        let lower_case = output.to_lowercase();
        let phrases = ["address already in use", "address in use", "addrinuse"];
        if !phrases.iter().any(|phrase| lower_case.contains(phrase)) {
            return output.to_owned();
        }
        format!(
            "{output}\nthe harness keeps the ports of a node reserved, so the server must set SO_REUSEADDR \
             before it binds them; this is not necessary with --network private"
        )
    }

    /// Returns the loopback address with the reserved port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}
