//! The network interfaces that a host sees: `lo`, and `eth0` with the host's own address.
//!
//! All hosts share one network namespace, in which no packet ever leaves `eth0`. Only one thread runs at a
//! time, so the tracer gives `eth0` the address of the calling host just before a call that could reveal it.
//! The kernel then answers netlink requests and `ioctl` calls itself.

use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::{fs, io};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::libc;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrLike as _, SockaddrStorage};
use nix::sys::stat::Mode;

use crate::sys::configure_interface;
use crate::tracer::Tracer;
use crate::tracer::call::{Call, CallResult, Reply};

/// The `ioctl` requests whose results depend on the host.
pub(in crate::tracer) const INTERFACE_REQUESTS: [libc::c_ulong; 3] =
    [libc::SIOCGIFCONF, libc::SIOCGIFADDR, libc::SIOCGIFHWADDR];

const NAME: &str = "eth0";
const NETMASK: Ipv4Addr = Ipv4Addr::new(255, 255, 255, 0);

pub(in crate::tracer) struct Interface {
    /// The TAP device. Closing it removes the interface.
    _device: OwnedFd,
    control: OwnedFd,
    address: Option<Ipv4Addr>,
}

impl Interface {
    pub(in crate::tracer) fn create() -> io::Result<Interface> {
        // Disable IPv6 addresses, because the tracer rejects IPv6 sockets. Ignore errors, since the kernel
        // may lack IPv6.
        let _ = fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "1");

        let device = open("/dev/net/tun", OFlag::O_RDWR | OFlag::O_CLOEXEC, Mode::empty())?;
        configure_interface(
            &device,
            libc::TUNSETIFF,
            NAME,
            &(libc::IFF_TAP | libc::IFF_NO_PI).to_le_bytes(),
        )?;
        let control = socket::socket(AddressFamily::Inet, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
        // Bring both interfaces up. Disable ARP, whose timeouts run in real time.
        for (name, flags) in
            [("lo", libc::IFF_UP), (NAME, libc::IFF_UP | libc::IFF_MULTICAST | libc::IFF_NOARP)]
        {
            configure_interface(&control, libc::SIOCSIFFLAGS as libc::Ioctl, name, &flags.to_le_bytes())?;
        }
        Ok(Interface { _device: device, control, address: None })
    }

    fn set_address(&mut self, address: Ipv4Addr) -> Result<(), Errno> {
        if self.address.replace(address) == Some(address) {
            return Ok(());
        }
        // Each value is a `sockaddr`. The MAC address is a locally administered one that ends with the IP
        // address.
        let inet = |address: Ipv4Addr| [&libc::AF_INET.to_le_bytes()[..], &address.octets()].concat();
        let hardware = [&libc::ARPHRD_ETHER.to_le_bytes()[..], &[2, 0], &address.octets()].concat();
        for (request, value) in [
            (libc::SIOCSIFADDR, inet(address)),
            (libc::SIOCSIFNETMASK, inet(NETMASK)),
            (libc::SIOCSIFHWADDR, hardware),
        ] {
            configure_interface(&self.control, request as libc::Ioctl, NAME, &value)?;
        }
        Ok(())
    }
}

fn family_of(file: &OwnedFd) -> Option<AddressFamily> {
    socket::getsockname::<SockaddrStorage>(file.as_raw_fd()).ok()?.family()
}

impl Tracer {
    pub(in crate::tracer) fn query_interfaces(&mut self, call: &Call) -> CallResult {
        let host = self.member(call.process).host;
        if let Some(interface) = &mut self.hosts().interface {
            interface.set_address(host)?;
        }
        Ok(Reply::Kernel)
    }

    /// Gives `eth0` the calling host's address if `file` is a netlink or UDP socket, which could reveal that
    /// address.
    pub(super) fn show_interface(&mut self, call: &Call, file: &OwnedFd) -> Result<(), Errno> {
        if matches!(family_of(file), Some(AddressFamily::Inet | AddressFamily::Netlink)) {
            self.query_interfaces(call)?;
        }
        Ok(())
    }

    /// Prepares a read or write on a file that isn't a TCP socket. For UDP and netlink, gives `eth0` the
    /// calling host's address. UDP is also recorded as an unsupported feature.
    pub(super) fn use_other_socket(&mut self, call: &Call, file: &OwnedFd) -> Result<(), Errno> {
        match family_of(file) {
            Some(AddressFamily::Inet) => self.record_missing_feature(call.process, "UDP"),
            Some(AddressFamily::Netlink) => {}
            _ => return Ok(()),
        }
        self.query_interfaces(call).map(drop)
    }
}
