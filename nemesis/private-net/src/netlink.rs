//! Interfaces, addresses and routes in the network namespace of the calling thread: see rtnetlink(7).

use std::ffi::CStr;
use std::io::{self, Read as _};
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use nix::libc;
use socket2::{Domain, Socket, Type};

/// The index of the loopback interface in every namespace.
pub(crate) const LOOPBACK: u16 = 1;

const CREATE: i32 = libc::NLM_F_CREATE | libc::NLM_F_EXCL;
const IPV4: u8 = 2;
const VETH_INFO_PEER: u16 = 1;

/// The other end of a pair of virtual Ethernet interfaces.
pub(crate) struct Peer<'a> {
    pub(crate) namespace: BorrowedFd<'a>,
    pub(crate) index: u16,
    pub(crate) name: &'a CStr,
    pub(crate) mac: [u8; 6],
}

/// Creates a pair of virtual Ethernet interfaces. The end in this namespace is up.
pub(crate) fn add_pair(index: u16, peer: &Peer<'_>) -> io::Result<()> {
    let peer = [
        interface(peer.index, 0),
        attribute(libc::IFLA_IFNAME, peer.name.to_bytes_with_nul()),
        attribute(libc::IFLA_ADDRESS, &peer.mac),
        attribute(libc::IFLA_NET_NS_FD, &peer.namespace.as_raw_fd().to_ne_bytes()),
    ];
    let kind = [
        attribute(libc::IFLA_INFO_KIND, b"veth\0"),
        attribute(libc::IFLA_INFO_DATA, &attribute(VETH_INFO_PEER, &peer.concat())),
    ];
    request(
        libc::RTM_NEWLINK,
        CREATE,
        &[interface(index, libc::IFF_UP), attribute(libc::IFLA_LINKINFO, &kind.concat())],
    )
}

pub(crate) fn remove_pair(index: u16) -> io::Result<()> {
    request(libc::RTM_DELLINK, 0, &[interface(index, 0)])
}

pub(crate) fn set_up(index: u16) -> io::Result<()> {
    request(libc::RTM_NEWLINK, 0, &[interface(index, libc::IFF_UP)])
}

/// Sets the Ethernet address of a TAP device, and brings it up.
pub(crate) fn configure_tap(index: u16, mac: [u8; 6]) -> io::Result<()> {
    // Use a long transmit queue, because the kernel silently drops frames when it is full.
    const QUEUE_LENGTH: u32 = 10_000;
    let parts = [
        interface(index, libc::IFF_UP),
        attribute(libc::IFLA_ADDRESS, &mac),
        attribute(libc::IFLA_TXQLEN, &QUEUE_LENGTH.to_ne_bytes()),
    ];
    request(libc::RTM_NEWLINK, 0, &parts)
}

/// Adds an address with a /24 prefix to an interface.
pub(crate) fn add_address(index: u16, address: Ipv4Addr) -> io::Result<()> {
    let broadcast = address | Ipv4Addr::new(0, 0, 0, 255);
    let parts = [
        // `ifaddrmsg`: family, length of the prefix, flags, scope, interface.
        [[IPV4, 24, 0, libc::RT_SCOPE_UNIVERSE], u32::from(index).to_ne_bytes()].concat(),
        attribute(libc::IFA_LOCAL, &address.octets()),
        attribute(libc::IFA_BROADCAST, &broadcast.octets()),
    ];
    request(libc::RTM_NEWADDR, CREATE, &parts)
}

/// Adds a route that sends multicast traffic through this interface.
pub(crate) fn route_multicasts(index: u16) -> io::Result<()> {
    add_route(index, Ipv4Addr::new(224, 0, 0, 0), 4)
}

/// Treats every address as a neighbor on this interface. There is no gateway, so only other hosts can
/// respond.
pub(crate) fn route_everything(index: u16) -> io::Result<()> {
    add_route(index, Ipv4Addr::UNSPECIFIED, 0)
}

fn add_route(index: u16, network: Ipv4Addr, prefix_length: u8) -> io::Result<()> {
    // Build an `rtmsg`. Its three words hold the family and prefix length, the `kind` fields below, and the
    // flags.
    let kind = [libc::RT_TABLE_MAIN, libc::RTPROT_BOOT, libc::RT_SCOPE_LINK, libc::RTN_UNICAST];
    let parts = [
        [[IPV4, prefix_length, 0, 0], kind, [0; 4]].concat(),
        attribute(libc::RTA_DST, &network.octets()),
        attribute(libc::RTA_OIF, &u32::from(index).to_ne_bytes()),
    ];
    request(libc::RTM_NEWROUTE, CREATE, &parts)
}

/// Encodes an `ifinfomsg` that sets `flags` on an interface. Its four words are the family and type, the
/// index, the flags, and the mask of changed flags.
fn interface(index: u16, flags: i32) -> Vec<u8> {
    [0, index.into(), flags, flags].map(i32::to_ne_bytes).concat()
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).expect("attributes are short");
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// Sends a request, and waits for the kernel's acknowledgment.
fn request(kind: u16, flags: i32, parts: &[Vec<u8>]) -> io::Result<()> {
    const HEADER: usize = 16;
    let body = parts.concat();
    let length = u32::try_from(HEADER + body.len()).expect("requests are short");
    let flags = u16::try_from(flags | libc::NLM_F_REQUEST | libc::NLM_F_ACK).expect("flags have 16 bits");
    let mut socket =
        Socket::new(Domain::from(libc::AF_NETLINK), Type::RAW, Some(libc::NETLINK_ROUTE.into()))?;
    socket.send(
        &[&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], &body].concat(),
    )?;
    let mut response = [0; HEADER + 4];
    socket.read_exact(&mut response)?;
    match i32::from_ne_bytes(*response.last_chunk().expect("it has more than four bytes")) {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(-error)),
    }
}
