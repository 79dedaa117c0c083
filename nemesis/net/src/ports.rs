//! Reserves ports for nodes, even while they are down.
//!
//! A node is told its port before it starts, and must find it free after each restart. If the harness only
//! asked the kernel for a free port and closed it, another run or any outgoing connection could get the same
//! one.
//!
//! So each port stays *bound* for the whole run, by a socket that never listens. The kernel does not assign a
//! bound port to others, neither for port 0 nor for outgoing connections. But on Linux a second socket can
//! bind it by number if both set `SO_REUSEADDR` and neither listens yet, and servers usually set that flag
//! (the standard library, tokio, Go and Redis do). While no node listens, connections are refused, as they
//! should be.
//!
//! A server without the flag cannot bind its port, which [`Port::explain`] tells its user.
//!
//! Not covered: a program that binds the same number with the same flag succeeds, too. That only happens if
//! someone configures it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};

/// A port on loopback, reserved until dropped.
#[derive(Debug)]
pub struct Port {
    address: SocketAddr,
    /// Bound, but never listening.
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

    /// Its address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}
