//! Wrappers for system calls that have no safe API in `nix` or `socket2`.
#![expect(unsafe_code, reason = "all of the crate's unsafe code is in this file")]

use std::ffi::CStr;
use std::io::IoSliceMut;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::UnixStream;
use std::{env, fs, io, mem};

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};
use nix::unistd::ForkResult;
use socket2::{Domain, Socket, Type};

/// The receive buffer size of each switch port, in bytes. The kernel caps it at `net.core.rmem_max`.
const BUFFER: usize = 8 << 20;

/// Fails unless this process is single-threaded.
pub(crate) fn needs_one_thread() -> io::Result<()> {
    match fs::read_dir("/proc/self/task")?.count() {
        1 => Ok(()),
        threads => {
            Err(io::Error::other(format!("the process has {threads} threads, but must have exactly one")))
        }
    }
}

pub(crate) fn fork() -> io::Result<ForkResult> {
    needs_one_thread()?;
    // SAFETY: there is no other thread whose locks the child could inherit.
    Ok(unsafe { nix::unistd::fork() }?)
}

pub(crate) fn remove_variable(name: &str) -> io::Result<()> {
    needs_one_thread()?;
    // SAFETY: there is no other thread that could read the environment.
    unsafe { env::remove_var(name) };
    Ok(())
}

/// Raises `signal` with its default action, which for most signals terminates this process.
pub(crate) fn end_by(signal: i32) {
    // SAFETY: neither call takes a pointer, and the default action runs no code of this process.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

/// Waits for any child to exit, and returns its PID and raw wait status. This avoids `nix`'s wrapper, which
/// fails if a real-time signal killed the child.
pub(crate) fn wait() -> io::Result<(i32, i32)> {
    let mut status = 0;
    // SAFETY: `status` is valid during the call.
    let pid = Errno::result(unsafe { libc::wait(&raw mut status) })?;
    Ok((pid, status))
}

/// A socket that receives the frames which arrive at an interface, and sends frames out of it. It never
/// blocks.
pub(crate) fn packet_socket(interface: u16) -> io::Result<Socket> {
    // With no protocol, the socket receives nothing until it is bound, so it can't pick up frames from other
    // interfaces.
    let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), None)?;
    socket.set_recv_buffer_size(BUFFER)?;
    let fd = socket.as_raw_fd();
    // Don't receive the frames that we send. Also bypass the qdisc, which drops frames on a new interface
    // until the kernel has noticed that the link is up.
    for option in [libc::PACKET_IGNORE_OUTGOING, libc::PACKET_QDISC_BYPASS] {
        let on: libc::c_int = 1;
        // SAFETY: the pointer and the length are those of `on`.
        Errno::result(unsafe {
            libc::setsockopt(fd, libc::SOL_PACKET, option, (&raw const on).cast(), length(&on))
        })?;
    }
    #[expect(clippy::cast_possible_truncation, reason = "both constants are small")]
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: (libc::ETH_P_ALL as u16).to_be(),
        sll_ifindex: interface.into(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    // SAFETY: the pointer and the length are those of `address`.
    Errno::result(unsafe { libc::bind(fd, (&raw const address).cast(), length(&address)) })?;
    Ok(socket)
}

/// How many frames did not fit into the buffer of a packet socket since the last call.
pub(crate) fn overflows(socket: &OwnedFd) -> io::Result<u32> {
    let mut counts = libc::tpacket_stats { tp_packets: 0, tp_drops: 0 };
    let (fd, mut size) = (socket.as_raw_fd(), length(&counts));
    // SAFETY: the kernel writes at most `size` bytes to `counts`, for which all values are valid.
    Errno::result(unsafe {
        libc::getsockopt(
            fd,
            libc::SOL_PACKET,
            libc::PACKET_STATISTICS,
            (&raw mut counts).cast(),
            &raw mut size,
        )
    })?;
    Ok(counts.tp_drops)
}

/// Disables checksum and segmentation offload. Otherwise the kernel expects the hardware to compute checksums
/// and to split 64 KiB packets into segments, and a virtual interface does neither.
pub(crate) fn disable_offloads(interface: &CStr) -> io::Result<()> {
    const ETHTOOL_STXCSUM: u32 = 0x17;
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    let mut command_and_value = [ETHTOOL_STXCSUM, 0];
    let mut request = request_for(interface);
    request.ifr_ifru.ifru_data = command_and_value.as_mut_ptr().cast();
    // SAFETY: the request points to an `ethtool_value`, and both are valid during the call.
    Errno::result(unsafe {
        libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL as libc::Ioctl, &raw mut request)
    })?;
    Ok(())
}

/// Creates an interface whose frames are read from and written to the returned file, which never blocks. Also
/// returns the interface's index.
pub(crate) fn create_tap(name: &CStr) -> io::Result<(OwnedFd, u16)> {
    let tap =
        fs::File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun")?;
    let mut request = request_for(name);
    request.ifr_ifru.ifru_flags =
        (libc::IFF_TAP | libc::IFF_NO_PI).try_into().expect("the flags have 16 bits");
    // SAFETY: `request` is valid during the call.
    Errno::result(unsafe { libc::ioctl(tap.as_raw_fd(), libc::TUNSETIFF, &raw mut request) })?;
    // SAFETY: `name` ends with NUL.
    let index = unsafe { libc::if_nametoindex(name.as_ptr()) };
    Ok((tap.into(), index.try_into().map_err(io::Error::other)?))
}

/// Receives a message, and returns the files that were sent with it.
pub(crate) fn receive_files(socket: &UnixStream, buffer: &mut [IoSliceMut<'_>]) -> io::Result<Vec<OwnedFd>> {
    let mut space = nix::cmsg_space!([RawFd; 4]);
    let message = recvmsg::<()>(socket.as_raw_fd(), buffer, Some(&mut space), MsgFlags::MSG_CMSG_CLOEXEC)?;
    let mut files = Vec::new();
    for control in message.cmsgs()? {
        if let ControlMessageOwned::ScmRights(received) = control {
            // SAFETY: the kernel has just created these descriptors, so nothing else owns them.
            files.extend(received.into_iter().map(|fd| unsafe { OwnedFd::from_raw_fd(fd) }));
        }
    }
    Ok(files)
}

fn request_for(interface: &CStr) -> libc::ifreq {
    // SAFETY: zeros are a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { mem::zeroed() };
    for (to, byte) in request.ifr_name.iter_mut().zip(interface.to_bytes()) {
        *to = libc::c_char::from_ne_bytes([*byte]);
    }
    request
}

fn length<T>(value: &T) -> libc::socklen_t {
    size_of_val(value).try_into().expect("options and addresses are small")
}
