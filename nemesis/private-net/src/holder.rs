//! Connects a container to the switch, without any privileges on the machine.
//!
//! An ordinary user can't enter the network namespace of a container. So a *holder* runs inside that
//! namespace, as a container of its own. It creates a TAP device as `eth0`, and passes the other end to the
//! harness over a Unix socket. The service then shares the holder's namespace, which therefore keeps its
//! address and its faults while the service restarts. The holder exits when the harness closes the socket.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut, Read as _};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;

use nemesis::NodeId;
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};

use crate::addresses::mac;
use crate::{cannot, netlink, sys};

/// The path of this executable inside a holder, the helper container that owns a host's network namespace.
pub const HOLDER: &str = "/private-net-holder";

/// The `/proc` files that list a network namespace's TCP sockets. `tcp6` is missing if the kernel has no
/// IPv6.
const SOCKET_TABLES: [&str; 2] = ["/proc/self/net/tcp", "/proc/self/net/tcp6"];

/// A containerized host. Its network namespace is owned by a helper container, the *holder*.
#[derive(Debug)]
pub struct HeldHost {
    pub(crate) id: NodeId,
    pub(crate) addresses: Vec<Ipv4Addr>,
    pub(crate) names: Vec<String>,
    pub(crate) tap: OwnedFd,
    pub(crate) socket_tables: Vec<File>,
    pub(crate) connection: UnixStream,
}

impl HeldHost {
    /// The address at which programs on the host must look for their DNS server.
    pub const DNS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

    /// Returns the command-line arguments for a host's [`HOLDER`] process. `socket` is the path of the
    /// harness's Unix socket, as that process sees it.
    pub fn arguments(socket: &str, id: NodeId, addresses: &[Ipv4Addr]) -> Vec<String> {
        let addresses = addresses.iter().map(ToString::to_string);
        [socket.to_owned(), id.0.to_string()].into_iter().chain(addresses).collect()
    }

    /// Receives the interface from a holder that has connected. Also returns the socket of the host's DNS
    /// server.
    ///
    /// The clients can reach the host by any of its `names`.
    pub fn receive(
        connection: UnixStream,
        id: NodeId,
        addresses: Vec<Ipv4Addr>,
        names: Vec<String>,
    ) -> io::Result<(HeldHost, UdpSocket)> {
        let mut received = sys::receive_files(&connection, &mut [IoSliceMut::new(&mut [0])])?.into_iter();
        let (Some(tap), Some(dns)) = (received.next(), received.next()) else {
            return Err(io::Error::other("the holder sent no interface"));
        };
        let socket_tables = received.map(File::from).collect();
        Ok((HeldHost { id, addresses, names, tap, socket_tables, connection }, dns.into()))
    }
}

/// Runs the holder process. It creates the TAP device, sends it to the harness, and keeps the network
/// namespace alive until the harness disconnects.
pub(crate) fn run(arguments: &[OsString]) -> io::Result<()> {
    let usage = || io::Error::other("expected a socket, a host number and its addresses");
    let [socket, id, addresses @ ..] = arguments else { return Err(usage()) };
    let id = id.to_str().and_then(|id| id.parse().ok()).map(NodeId).ok_or_else(usage)?;

    let (tap, index) = sys::create_tap(c"eth0").map_err(cannot("create a TAP device"))?;
    netlink::configure_tap(index, mac(id)).map_err(cannot("configure the TAP device"))?;
    for address in addresses {
        let address = address.to_str().and_then(|address| address.parse().ok()).ok_or_else(usage)?;
        netlink::add_address(index, address).map_err(cannot("set an address"))?;
    }
    netlink::route_everything(index).map_err(cannot("add a route"))?;
    let dns = UdpSocket::bind((HeldHost::DNS, 53)).map_err(cannot("open the DNS socket"))?;
    let tables: Vec<File> = SOCKET_TABLES.iter().filter_map(|path| File::open(path).ok()).collect();

    let mut harness = UnixStream::connect(socket).map_err(cannot("connect to the harness"))?;
    let mut files: Vec<RawFd> = vec![tap.as_raw_fd(), dns.as_raw_fd()];
    files.extend(tables.iter().map(File::as_raw_fd));
    let rights = [ControlMessage::ScmRights(&files)];
    sendmsg::<()>(harness.as_raw_fd(), &[IoSlice::new(&[0])], &rights, MsgFlags::empty(), None)?;

    // Block until the harness closes the socket. The harness never sends any data.
    harness.read(&mut [0]).map(drop)
}
