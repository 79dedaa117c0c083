//! System calls on a cluster's TCP sockets. The [network](crate::network) holds the sockets' state.

mod interfaces;
mod options;

use std::mem::offset_of;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc::{self, user_regs_struct};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{MsgFlags, SockType, getsockopt, recv, send, setsockopt, sockopt};
use nix::sys::stat::fstat;

pub(super) use self::interfaces::{INTERFACE_REQUESTS, Interface};
use super::Tracer;
use super::call::{Call, CallResult, Reply, SUCCESS, int, size};
use super::files::{bytes_of_short_write, bytes_of_write};
use super::polling::{FileWait, WaitKind, Watched};
use super::returns::Return;
use super::signals::has_signal;
use super::waits::Wait;
use crate::network::{Socket, SocketId, State};
use crate::scheduler::Time;
use crate::sys;

/// The number of received bytes that a socket is guaranteed to buffer.
const MAX_ARRIVED: usize = 100_000;
/// The minimum delay before retrying a call that is waiting for the network.
const RETRY_INTERVAL: Time = 100_000;

/// Returns the number of bytes that can be read immediately, up to `limit`.
fn arrived(file: &OwnedFd, limit: usize) -> usize {
    recv(file.as_raw_fd(), &mut vec![0; limit], MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT).unwrap_or(0)
}

/// True if the peer has shut down its sending side.
fn has_ended(file: &OwnedFd) -> Result<bool, Errno> {
    let mut entry = [PollFd::new(file.as_fd(), PollFlags::from_bits_retain(libc::POLLRDHUP))];
    Ok(poll(&mut entry, PollTimeout::ZERO)? > 0)
}

/// Returns the pending error of a socket, and clears it.
fn take_error(socket: &mut Socket, file: &OwnedFd) -> Option<Errno> {
    let error = socket.error.take()?;
    // Clear the underlying Unix socket's error too, so that it isn't reported twice.
    let _ = getsockopt(file, sockopt::SocketError);
    Some(error)
}

fn read_address(call: &Call) -> Result<SocketAddrV4, Errno> {
    let mut bytes = [0; 8];
    call.read(call.arguments()[1], &mut bytes)?;
    let [family_low, family_high, port_high, port_low, ip @ ..] = bytes;
    if i32::from(u16::from_le_bytes([family_low, family_high])) != libc::AF_INET {
        return Err(Errno::EAFNOSUPPORT);
    }
    Ok(SocketAddrV4::new(ip.into(), u16::from_be_bytes([port_high, port_low])))
}

/// Writes an address to the buffer given by the call's second and third arguments, unless it is null.
fn write_address(call: &Call, address: SocketAddrV4) -> Result<(), Errno> {
    let [_, buffer, length, ..] = call.arguments();
    if buffer == 0 {
        return Ok(());
    }
    let family = &libc::AF_INET.to_le_bytes()[..2];
    let bytes = [family, &address.port().to_be_bytes(), &address.ip().octets(), &[0; 8]].concat();
    write_sized(call, buffer, length, &bytes)
}

/// Writes a result to `buffer`, truncated to fit. `length` points to the capacity, and receives the number of
/// bytes written.
fn write_sized(call: &Call, buffer: u64, length: u64, bytes: &[u8]) -> Result<(), Errno> {
    let mut capacity = [0; 4];
    call.read(length, &mut capacity)?;
    let capacity = size(u32::from_ne_bytes(capacity).into());
    let fitting = &bytes[..bytes.len().min(capacity)];
    call.write(buffer, fitting)?;
    call.write(length, &(fitting.len() as u64).to_le_bytes()[..4])
}

impl Tracer {
    /// Returns the emulated TCP socket with this inode, if there is one.
    pub(super) fn tcp_socket(&mut self, id: SocketId) -> Option<&mut Socket> {
        self.hosts.as_mut()?.network.socket(id)
    }

    /// Returns the inode and a duplicate of the descriptor in a call's first argument, or `None` if it isn't
    /// a TCP socket.
    fn socket_of(&mut self, call: &Call) -> Result<Option<(SocketId, OwnedFd)>, Errno> {
        let file = self.copy_descriptor(call, int(call.arguments()[0]))?;
        let status = fstat(&file)?;
        let is_tcp =
            status.st_mode & libc::S_IFMT == libc::S_IFSOCK && self.tcp_socket(status.st_ino).is_some();
        Ok(is_tcp.then_some((status.st_ino, file)))
    }

    pub(super) fn socket(&mut self, call: &Call) -> CallResult {
        let [family, kind, ..] = call.arguments().map(int);
        let is_stream = kind & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC) == libc::SOCK_STREAM;
        match family {
            // Outside a cluster, IP sockets are real and therefore nondeterministic. Other sockets aren't
            // counted, because libc opens them just to look up users.
            libc::AF_INET | libc::AF_INET6 if self.hosts.is_none() => self.count_leak("socket"),
            _ if self.hosts.is_none() => {}
            // Without the emulated `eth0`, reject netlink, which would list no address for the virtual host.
            libc::AF_NETLINK if self.hosts().interface.is_none() => {
                return self.reject(call, "a list of network interfaces", Errno::EAFNOSUPPORT);
            }
            libc::AF_INET6 => return self.reject(call, "IPv6", Errno::EAFNOSUPPORT),
            libc::AF_INET if is_stream => {
                let registers =
                    user_regs_struct { rdi: libc::AF_UNIX.unsigned_abs().into(), rdx: 0, ..call.registers() };
                return self.follow(call, registers, Return::Socket);
            }
            _ => {}
        }
        Ok(Reply::Kernel)
    }

    pub(super) fn add_socket(&mut self, call: &Call, descriptor: i32) -> Result<(), Errno> {
        let file = self.copy_descriptor(call, descriptor)?;
        let host = self.member(call.process).host;
        self.hosts().network.add(fstat(&file)?.st_ino, &file, host)?.owner = (call.process, descriptor);
        Ok(())
    }

    pub(super) fn bind(&mut self, call: &Call) -> CallResult {
        if let Some((id, file)) = self.socket_of(call)? {
            let options = &self.tcp_socket(id).expect("it was just found").options;
            let shares_port = options.contains_key(&(libc::SOL_SOCKET, libc::SO_REUSEPORT));
            return match self.hosts().network.bind(id, &file, read_address(call)?) {
                Err(Errno::EADDRINUSE) if shares_port => self.reject(call, "SO_REUSEPORT", Errno::EADDRINUSE),
                bound => bound.and(SUCCESS),
            };
        }
        let file = self.copy_descriptor(call, int(call.arguments()[0]))?;
        self.show_interface(call, &file)?;
        let is_udp = getsockopt(&file, sockopt::SockType) == Ok(SockType::Datagram);
        if let Some(address) = read_address(call).ok().filter(|address| is_udp && address.port() != 0) {
            let what = format!("listens on UDP port {}, which virtual time does not support", address.port());
            self.record_obstacle(call.process, &what);
        }
        Ok(Reply::Kernel)
    }

    pub(super) fn listen(&mut self, call: &Call) -> CallResult {
        let Some((id, file)) = self.socket_of(call)? else { return Ok(Reply::Kernel) };
        self.hosts().network.listen(id, &file)?;
        SUCCESS
    }

    pub(super) fn connect(&mut self, call: &Call) -> CallResult {
        let Some((id, file)) = self.socket_of(call)? else {
            let file = self.copy_descriptor(call, int(call.arguments()[0]))?;
            return self.show_interface(call, &file).map(|()| Reply::Kernel);
        };
        let address = read_address(call)?;
        let never_waits = fcntl(&file, FcntlArg::F_GETFL)? & libc::O_NONBLOCK != 0;

        // Report success if the program repeats a nonblocking `connect` that has since completed, as Linux
        // does.
        let socket = self.tcp_socket(id).expect("it was just found");
        if matches!(socket.state, State::Connected(_)) && std::mem::take(&mut socket.has_unreported_connect) {
            return SUCCESS;
        }
        // If nothing is listening, fail a blocking `connect` without touching the underlying Unix socket.
        // That socket can only be connected once, and the program may want to retry.
        if !never_waits && self.hosts().network.would_reject(id, address)? {
            return Err(Errno::ECONNREFUSED);
        }

        let now = self.scheduler.now();
        match self.hosts().network.connect(id, &file, address, now) {
            Err(error @ Errno::ENETUNREACH) => return self.reject(call, "a route to another machine", error),
            Err(error @ Errno::ECONNABORTED) => {
                return self.reject(call, "reusing a socket after a failed nonblocking connect", error);
            }
            begun => begun?,
        }
        if never_waits {
            self.tcp_socket(id).expect("it was just found").has_unreported_connect = true;
            return Err(Errno::EINPROGRESS);
        }
        let watched = Watched::new(file, PollFlags::POLLOUT);
        self.wait_for_files(call, FileWait::new(WaitKind::Socket(id), vec![watched]), None)
    }

    /// Completes a call whose socket has become ready.
    pub(super) fn use_socket(&mut self, call: &Call, id: SocketId, file: OwnedFd) -> CallResult {
        let is_read = matches!(
            call.number(),
            libc::SYS_read | libc::SYS_readv | libc::SYS_recvfrom | libc::SYS_recvmsg
        );
        let is_tcp = self.tcp_socket(id).is_some();
        if let Some(socket) = self.tcp_socket(id).filter(|socket| socket.error.is_some())
            // Report a connection reset to a reader only after it has read all earlier data.
            && (!is_read || arrived(&file, 1) == 0)
        {
            return Err(take_error(socket, &file).expect("there is an error"));
        }
        if !is_tcp {
            self.use_other_socket(call, &file)?;
        }

        let [_, message, third, flags, address, length] = call.arguments();
        match call.number() {
            libc::SYS_connect => SUCCESS,
            // Pass a null address buffer, so that the kernel doesn't write a Unix address. `add_accepted`
            // writes the TCP address.
            libc::SYS_accept | libc::SYS_accept4 if is_tcp => {
                self.follow(call, user_regs_struct { rsi: 0, ..call.registers() }, Return::Accepted(id))
            }
            libc::SYS_write
            | libc::SYS_writev
            | libc::SYS_sendto
            | libc::SYS_sendmsg
            | libc::SYS_sendfile => self.send(call, id, file),
            libc::SYS_recvfrom if self.must_wait_for_all(call, &file, third, flags)? => {
                self.try_again_soon(call)
            }
            // Hide the Unix socket's sender address, because TCP doesn't report one.
            libc::SYS_recvfrom if is_tcp && address != 0 => self.follow(
                call,
                user_regs_struct { r8: 0, r9: 0, ..call.registers() },
                Return::Received(length),
            ),
            libc::SYS_recvmsg if is_tcp && call.read_words(message)? != [0] => {
                let length = message + offset_of!(libc::msghdr, msg_namelen) as u64;
                self.follow(call, call.registers(), Return::Received(length))
            }
            _ => Ok(Reply::Kernel),
        }
    }

    /// True if a receive with `MSG_WAITALL` would block in the kernel, because more bytes can still arrive.
    fn must_wait_for_all(
        &mut self,
        call: &Call,
        file: &OwnedFd,
        length: u64,
        flags: u64,
    ) -> Result<bool, Errno> {
        if int(flags) & (libc::MSG_WAITALL | libc::MSG_DONTWAIT) != libc::MSG_WAITALL {
            return Ok(false);
        }
        let never_waits = fcntl(file, FcntlArg::F_GETFL)? & libc::O_NONBLOCK != 0;
        let is_stream = getsockopt(file, sockopt::SockType)? == SockType::Stream;
        // The receive can't block in these cases. For example, with a signal pending, the kernel returns the
        // bytes that have arrived.
        if never_waits || !is_stream || has_ended(file)? || has_signal(call.thread, None) {
            return Ok(false);
        }
        let wanted = size(length).min(MAX_ARRIVED);
        if arrived(file, wanted) < wanted {
            return Ok(true);
        }
        if wanted < size(length) {
            self.record_obstacle(
                call.process,
                "waits for more than 100 KB with MSG_WAITALL, which virtual time does not support",
            );
        }
        Ok(false)
    }

    #[expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]
    fn try_again_soon(&mut self, call: &Call) -> CallResult {
        self.scheduler.force_sleep(call.thread, RETRY_INTERVAL);
        Ok(Reply::Wait(Wait::Turn))
    }

    /// Sends without blocking in the kernel, where a long write would wait for a stopped reader. For TCP, the
    /// network copies the bytes from the program's memory. A pipe or a real Unix socket gets a partial write,
    /// as if a signal had interrupted it.
    fn send(&mut self, call: &Call, id: SocketId, file: OwnedFd) -> CallResult {
        let is_tcp = self.tcp_socket(id).is_some();
        if is_tcp {
            let host = self.member(call.process).host;
            let now = self.scheduler.now();
            self.hosts().last_sent.insert(host, now);
            // Bypass the socket if possible. Unlike TCP, a Unix socket reports a new `EPOLLOUT` event
            // whenever its bytes are taken, so each write would wake the program's event loop for nothing.
            if let Some(bytes) = bytes_of_short_write(call)
                && self.hosts().network.send_whole(id, &bytes, now)? == Some(true)
            {
                return Ok(Reply::Value(bytes.len() as u64));
            }
        }
        // Remove the destination address from `sendto`. TCP ignores it, but the underlying Unix socket would
        // reject it.
        let mut registers = call.registers();
        if is_tcp && call.number() == libc::SYS_sendto {
            registers.r8 = 0;
            registers.r9 = 0;
        }
        let is_short = matches!(call.number(), libc::SYS_write | libc::SYS_sendto)
            && size(call.arguments()[2]) <= libc::PIPE_BUF;
        if is_short || fcntl(&file, FcntlArg::F_GETFL)? & libc::O_NONBLOCK != 0 {
            let is_unchanged = registers == call.registers();
            return if is_unchanged {
                Ok(Reply::Kernel)
            } else {
                self.follow(call, registers, Return::Plain)
            };
        }
        let [_, _, third, fourth, ..] = call.arguments().map(int);
        let never_waits = match call.number() {
            libc::SYS_sendto => fourth & libc::MSG_DONTWAIT != 0,
            libc::SYS_sendmsg => third & libc::MSG_DONTWAIT != 0,
            // Treat `sendfile` as nonblocking, because its callers expect partial writes.
            libc::SYS_sendfile => true,
            _ => false,
        };
        if !never_waits && is_tcp {
            let bytes = bytes_of_write(call)?;
            let now = self.scheduler.now();
            match self.hosts().network.send_whole(id, &bytes, now)? {
                Some(true) => return Ok(Reply::Value(bytes.len() as u64)),
                Some(false) if !has_signal(call.thread, None) => return self.try_again_soon(call),
                Some(false) | None => {}
            }
        }
        let flags = OFlag::from_bits_retain(fcntl(&file, FcntlArg::F_GETFL)?);
        fcntl(&file, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
        self.follow(call, registers, Return::Write(file, flags))
    }

    pub(super) fn add_accepted(
        &mut self,
        call: &Call,
        listener: SocketId,
        descriptor: i32,
    ) -> Result<(), Errno> {
        let file = self.copy_descriptor(call, descriptor)?;
        let id = fstat(&file)?.st_ino;
        let peer = self.hosts().network.accepted(listener, id, &file)?;
        self.tcp_socket(id).expect("it was just added").owner = (call.process, descriptor);

        // A TCP socket inherits the timeouts of its listener, but a Unix socket doesn't.
        let listening = self.copy_descriptor(call, int(call.arguments()[0]))?;
        setsockopt(&file, sockopt::ReceiveTimeout, &getsockopt(&listening, sockopt::ReceiveTimeout)?)?;
        setsockopt(&file, sockopt::SendTimeout, &getsockopt(&listening, sockopt::SendTimeout)?)?;
        write_address(call, peer)
    }

    /// Moves bytes through the network, and passes resets on to the programs.
    pub(super) fn exchange_network(&mut self) -> Result<(), Errno> {
        let Some(hosts) = &mut self.hosts else { return Ok(()) };
        hosts.network.exchange(self.scheduler.now())?;
        for (id, _other_side) in hosts.network.take_resets() {
            // Write one byte from the program's socket before `_other_side` is dropped. A Unix socket only
            // reports `POLLERR` if its peer is closed with unread data.
            let (process, descriptor) = hosts.network.socket(id).expect("sockets are never forgotten").owner;
            if let Some(owner) = self.members.iter().find(|member| member.id == process)
                && let Ok(file) = sys::copy_descriptor(&owner.handle, descriptor)
                && fstat(&file)?.st_ino == id
            {
                let _ = send(file.as_raw_fd(), &[0], MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL);
            }
        }
        Ok(())
    }

    /// Handles `getsockname` and `getpeername`.
    pub(super) fn socket_address(&mut self, call: &Call) -> CallResult {
        let Some((id, _)) = self.socket_of(call)? else { return Ok(Reply::Kernel) };
        let socket = self.tcp_socket(id).expect("it was just found");
        let address = match socket.state {
            _ if call.number() == libc::SYS_getsockname => {
                socket.local.unwrap_or(SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0))
            }
            State::Connected(peer) => peer,
            _ => return Err(Errno::ENOTCONN),
        };
        write_address(call, address)?;
        SUCCESS
    }
}
