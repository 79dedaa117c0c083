//! The IP and MAC addresses of the hosts in the private network. The last byte of a node's address is its
//! node number.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use nemesis::NodeId;

/// The last byte of the clients' addresses. Nodes have lower numbers.
pub(crate) const CLIENTS: u8 = 254;

/// The address of a node, or of the [clients](NodeId::CLIENTS).
pub fn address(host: NodeId) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, number(host))
}

/// Returns a host's MAC address, from the locally administered range.
pub(crate) fn mac(host: NodeId) -> [u8; 6] {
    [2, 0, 0, 0, 0, number(host)]
}

pub(crate) fn number(host: NodeId) -> u8 {
    u8::try_from(host.0).unwrap_or(CLIENTS)
}

/// Host names with their addresses.
pub(crate) type Names = [(Ipv4Addr, String)];

/// The content of `/etc/hosts`.
pub(crate) fn hosts_file(names: &Names) -> String {
    let mut file = "127.0.0.1 localhost\n::1 localhost\n".to_owned();
    for (address, name) in names {
        let _ = writeln!(file, "{address} {name}");
    }
    file
}

/// The listening sockets in a table such as `/proc/net/tcp`.
pub(crate) fn listening(table: &str) -> impl Iterator<Item = SocketAddr> {
    const LISTEN: &str = "0A";
    table.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        let (ip, port) = fields.nth(1)?.split_once(':')?;
        fields.nth(1).filter(|state| *state == LISTEN)?;
        // The address is printed as 32-bit words in native byte order.
        let word = |at: usize| Some(u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
        let bytes: Vec<u8> = (0..ip.len()).step_by(8).filter_map(word).flatten().collect();
        let ip = match <[u8; 4]>::try_from(bytes) {
            Ok(short) => IpAddr::from(short),
            Err(long) => IpAddr::from(<[u8; 16]>::try_from(long).ok()?),
        };
        Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
    })
}
