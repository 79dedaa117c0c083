//! The calls on the TCP sockets of a cluster. The [network](crate::network) has their state.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc::{self, user_regs_struct};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{MsgFlags, SockType, getsockopt, recv, sockopt};
use nix::sys::stat::fstat;

use super::Tracer;
use super::call::{Answer, Call, Reply, SUCCESS, int, size};
use super::files::bytes_of_write;
use super::polling::{FileWait, Question, Watched};
use super::returns::Return;
use super::waits::Wait;
use crate::network::{Socket, SocketId, State};
use crate::scheduler::Time;

/// The most bytes of an option that are kept.
const MAX_OPTION: usize = 64;
/// The options that work on a Unix socket as on a TCP socket.
const KERNEL_OPTIONS: [i32; 4] = [libc::SO_ACCEPTCONN, libc::SO_RCVTIMEO, libc::SO_SNDTIMEO, libc::SO_TYPE];
/// A socket holds at least so many bytes that have arrived.
const MAX_ARRIVED: usize = 100_000;
/// The least time until a call that waits for the network looks again.
const RETRY_INTERVAL: Time = 100_000;

/// How many bytes can be read at once, up to `limit`.
fn arrived(file: &OwnedFd, limit: usize) -> usize {
    recv(file.as_raw_fd(), &mut vec![0; limit], MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT).unwrap_or(0)
}

/// Whether the other end will send no more.
fn has_ended(file: &OwnedFd) -> Result<bool, Errno> {
    let mut entry = [PollFd::new(file.as_fd(), PollFlags::from_bits_retain(libc::POLLRDHUP))];
    Ok(poll(&mut entry, PollTimeout::ZERO)? > 0)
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

/// Writes an address where the second and third argument say, unless the program has declined it.
fn write_address(call: &Call, address: SocketAddrV4) -> Result<(), Errno> {
    let [_, buffer, length, ..] = call.arguments();
    if buffer == 0 {
        return Ok(());
    }
    let family = &libc::AF_INET.to_le_bytes()[..2];
    let bytes = [family, &address.port().to_be_bytes(), &address.ip().octets(), &[0; 8]].concat();
    write_sized(call, buffer, length, &bytes)
}

/// Writes as much of a result as fits into a buffer, whose length is at the address `length`, and sets that length.
fn write_sized(call: &Call, buffer: u64, length: u64, bytes: &[u8]) -> Result<(), Errno> {
    let mut capacity = [0; 4];
    call.read(length, &mut capacity)?;
    let capacity = size(u32::from_ne_bytes(capacity).into());
    let fitting = &bytes[..bytes.len().min(capacity)];
    call.write(buffer, fitting)?;
    call.write(length, &(fitting.len() as u64).to_le_bytes()[..4])
}

impl Tracer {
    /// A TCP socket by its inode. None for any other file.
    pub(super) fn tcp_socket(&mut self, id: SocketId) -> Option<&mut Socket> {
        self.hosts.as_mut()?.network.socket(id)
    }

    /// The TCP socket that the first argument of a call names. None for any other file.
    fn socket_of(&mut self, call: &Call) -> Result<Option<(SocketId, OwnedFd)>, Errno> {
        let file = self.copy_descriptor(call, int(call.arguments()[0]))?;
        let status = fstat(&file)?;
        let is_tcp =
            status.st_mode & libc::S_IFMT == libc::S_IFSOCK && self.tcp_socket(status.st_ino).is_some();
        Ok(is_tcp.then_some((status.st_ino, file)))
    }

    pub(super) fn socket(&mut self, call: &Call) -> Answer {
        let [family, kind, ..] = call.arguments().map(int);
        let is_stream = kind & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC) == libc::SOCK_STREAM;
        match family {
            // libc opens local sockets to look up users, which does no harm.
            libc::AF_INET | libc::AF_INET6 if self.hosts.is_none() => self.count_leak("socket"),
            _ if self.hosts.is_none() => {}
            // The kernel knows no address of a host, and programs that ask it would conclude that there is none.
            libc::AF_NETLINK => {
                return self.refuse(call, "a list of network interfaces", Errno::EAFNOSUPPORT);
            }
            libc::AF_INET6 => return self.refuse(call, "IPv6", Errno::EAFNOSUPPORT),
            libc::AF_INET if is_stream => {
                let registers =
                    user_regs_struct { rdi: libc::AF_UNIX.unsigned_abs().into(), rdx: 0, ..call.registers() };
                return self.follow(call, registers, Return::Socket);
            }
            // Resolvers open UDP sockets. These reach nothing.
            libc::AF_INET => self.note_lack(call.process, "UDP"),
            _ => {}
        }
        Ok(Reply::Kernel)
    }

    pub(super) fn add_socket(&mut self, call: &Call, descriptor: i32) -> Result<(), Errno> {
        let file = self.copy_descriptor(call, descriptor)?;
        let host = self.member(call.process).host;
        self.hosts().network.add(fstat(&file)?.st_ino, &file, host).map(drop)
    }

    pub(super) fn bind(&mut self, call: &Call) -> Answer {
        if let Some((id, file)) = self.socket_of(call)? {
            let options = &self.tcp_socket(id).expect("it was just found").options;
            let shares_port = options.contains_key(&(libc::SOL_SOCKET, libc::SO_REUSEPORT));
            return match self.hosts().network.bind(id, &file, read_address(call)?) {
                Err(Errno::EADDRINUSE) if shares_port => self.refuse(call, "SO_REUSEPORT", Errno::EADDRINUSE),
                bound => bound.and(SUCCESS),
            };
        }
        let file = self.copy_descriptor(call, int(call.arguments()[0]))?;
        let is_udp = getsockopt(&file, sockopt::SockType) == Ok(SockType::Datagram);
        if let Some(address) = read_address(call).ok().filter(|address| is_udp && address.port() != 0) {
            let what = format!("listens on UDP port {}, which virtual time does not support", address.port());
            self.record_obstacle(call.process, &what);
        }
        Ok(Reply::Kernel)
    }

    pub(super) fn listen(&mut self, call: &Call) -> Answer {
        let Some((id, file)) = self.socket_of(call)? else { return Ok(Reply::Kernel) };
        self.hosts().network.listen(id, &file)?;
        SUCCESS
    }

    pub(super) fn connect(&mut self, call: &Call) -> Answer {
        let Some((id, file)) = self.socket_of(call)? else { return Ok(Reply::Kernel) };
        let now = self.scheduler.now();
        match self.hosts().network.connect(id, &file, read_address(call)?, now) {
            Err(Errno::ENETUNREACH) => {
                return self.refuse(call, "a route to another machine", Errno::ENETUNREACH);
            }
            begun => begun?,
        }
        if fcntl(&file, FcntlArg::F_GETFL)? & libc::O_NONBLOCK != 0 {
            return Err(Errno::EINPROGRESS);
        }
        let watched = Watched::new(file, PollFlags::POLLOUT);
        self.wait_for_files(call, FileWait::new(Question::Socket(id), vec![watched]), None)
    }

    /// Ends a call that has waited for a socket, which is ready now.
    pub(super) fn use_socket(&mut self, call: &Call, id: SocketId, file: OwnedFd) -> Answer {
        let is_read = matches!(
            call.number(),
            libc::SYS_read | libc::SYS_readv | libc::SYS_recvfrom | libc::SYS_recvmsg
        );
        let is_tcp = self.tcp_socket(id).is_some();
        // What has arrived before a reset is read first.
        let is_due = |_: &mut Errno| !is_read || arrived(&file, 1) == 0;
        if let Some(error) = self.tcp_socket(id).and_then(|socket| socket.error.take_if(is_due)) {
            return Err(error);
        }
        match call.number() {
            libc::SYS_connect => SUCCESS,
            // The kernel would write the address of a Unix socket.
            libc::SYS_accept | libc::SYS_accept4 if is_tcp => {
                self.follow(call, user_regs_struct { rsi: 0, ..call.registers() }, Return::Accepted(id))
            }
            libc::SYS_write | libc::SYS_writev | libc::SYS_sendto | libc::SYS_sendmsg => {
                self.send(call, id, file)
            }
            libc::SYS_recvfrom if int(call.arguments()[3]) & libc::MSG_WAITALL != 0 => {
                self.receive_all(call, &file)
            }
            _ => Ok(Reply::Kernel),
        }
    }

    /// Waits until all that the call asks for has arrived, or nothing more will.
    fn receive_all(&mut self, call: &Call, file: &OwnedFd) -> Answer {
        let [_, _, length, flags, ..] = call.arguments();
        let never_waits =
            int(flags) & libc::MSG_DONTWAIT != 0 || fcntl(file, FcntlArg::F_GETFL)? & libc::O_NONBLOCK != 0;
        let wanted = size(length).min(MAX_ARRIVED);
        if never_waits || has_ended(file)? {
            return Ok(Reply::Kernel);
        }
        if arrived(file, wanted) < wanted {
            return self.try_again_soon(call);
        }
        if wanted < size(length) {
            self.record_obstacle(
                call.process,
                "waits for more than 100 KB with MSG_WAITALL, which virtual time does not support",
            );
        }
        Ok(Reply::Kernel)
    }

    #[expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]
    fn try_again_soon(&mut self, call: &Call) -> Answer {
        self.scheduler.nap(call.thread, RETRY_INTERVAL);
        Ok(Reply::Wait(Wait::Turn))
    }

    /// A long write would wait in the kernel for a reader that cannot run. So the network takes its bytes from the
    /// program's memory. A pipe, or a Unix socket of the program's own, takes what fits, as after a signal.
    fn send(&mut self, call: &Call, id: SocketId, file: OwnedFd) -> Answer {
        let is_short = matches!(call.number(), libc::SYS_write | libc::SYS_sendto)
            && size(call.arguments()[2]) <= libc::PIPE_BUF;
        if is_short {
            return Ok(Reply::Kernel);
        }
        let flags = OFlag::from_bits_retain(fcntl(&file, FcntlArg::F_GETFL)?);
        if flags.contains(OFlag::O_NONBLOCK) {
            return Ok(Reply::Kernel);
        }
        let [_, _, third, fourth, ..] = call.arguments().map(int);
        let never_waits = match call.number() {
            libc::SYS_sendto => fourth & libc::MSG_DONTWAIT != 0,
            libc::SYS_sendmsg => third & libc::MSG_DONTWAIT != 0,
            _ => false,
        };
        if !never_waits && self.tcp_socket(id).is_some() {
            let bytes = bytes_of_write(call)?;
            let now = self.scheduler.now();
            match self.hosts().network.send_whole(id, &bytes, now)? {
                Some(true) => return Ok(Reply::Value(bytes.len() as u64)),
                Some(false) => return self.try_again_soon(call),
                None => {}
            }
        }
        fcntl(&file, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
        self.follow(call, call.registers(), Return::Write(file, flags))
    }

    pub(super) fn add_accepted(
        &mut self,
        call: &Call,
        listener: SocketId,
        descriptor: i32,
    ) -> Result<(), Errno> {
        let file = self.copy_descriptor(call, descriptor)?;
        let peer = self.hosts().network.accepted(listener, fstat(&file)?.st_ino, &file)?;
        write_address(call, peer)
    }

    /// Answers `getsockname` and `getpeername`.
    pub(super) fn socket_address(&mut self, call: &Call) -> Answer {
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

    pub(super) fn set_option(&mut self, call: &Call) -> Answer {
        let [_, level, name, value, length, _] = call.arguments();
        let option = (int(level), int(name));
        let Some((id, _)) = self.socket_of(call)?.filter(|_| !is_for_kernel(option)) else {
            return Ok(Reply::Kernel);
        };
        let mut bytes = vec![0; size(int(length).unsigned_abs().into()).min(MAX_OPTION)];
        call.read(value, &mut bytes)?;
        self.tcp_socket(id).expect("it was just found").options.insert(option, bytes);
        SUCCESS
    }

    pub(super) fn get_option(&mut self, call: &Call) -> Answer {
        let [_, level, name, value, length, _] = call.arguments();
        let option = (int(level), int(name));
        let Some((id, _)) = self.socket_of(call)?.filter(|_| !is_for_kernel(option)) else {
            return Ok(Reply::Kernel);
        };
        let socket = self.tcp_socket(id).expect("it was just found");
        let number = match option {
            (libc::SOL_SOCKET, libc::SO_ERROR) => socket.error.take().map_or(0, |error| error as i32),
            (libc::SOL_SOCKET, libc::SO_DOMAIN) => libc::AF_INET,
            (libc::SOL_SOCKET, libc::SO_PROTOCOL) => libc::IPPROTO_TCP,
            (libc::SOL_SOCKET, libc::SO_SNDBUF | libc::SO_RCVBUF) => 1 << 17,
            (libc::IPPROTO_TCP, libc::TCP_MAXSEG) => 1460,
            _ => 0,
        };
        let bytes = socket.options.get(&option).cloned().unwrap_or_else(|| number.to_ne_bytes().into());
        write_sized(call, value, length, &bytes)?;
        SUCCESS
    }
}

fn is_for_kernel((level, name): (i32, i32)) -> bool {
    level == libc::SOL_SOCKET && KERNEL_OPTIONS.contains(&name)
}
