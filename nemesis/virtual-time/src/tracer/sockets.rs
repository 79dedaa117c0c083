//! The calls on the TCP sockets of a cluster. The [network](crate::network) has their state.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc::{self, user_regs_struct};
use nix::poll::PollFlags;
use nix::sys::socket::{SockType, getsockopt, sockopt};
use nix::sys::stat::fstat;

use super::Tracer;
use super::call::{Answer, Call, Reply, SUCCESS, int, size};
use super::polling::{FileWait, Question, Watched};
use super::returns::Return;
use crate::network::{Socket, SocketId, State};

/// The most bytes of an option that are kept.
const MAX_OPTION: usize = 64;
/// The options that work on a Unix socket as on a TCP socket.
const KERNEL_OPTIONS: [i32; 4] = [libc::SO_ACCEPTCONN, libc::SO_RCVTIMEO, libc::SO_SNDTIMEO, libc::SO_TYPE];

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
    let mut room = [0; 4];
    call.read(length, &mut room)?;
    let fitting = &bytes[..bytes.len().min(size(u32::from_ne_bytes(room).into()))];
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
            libc::AF_INET6 | libc::AF_NETLINK => return Err(Errno::EAFNOSUPPORT),
            libc::AF_INET if is_stream => {
                let registers =
                    user_regs_struct { rdi: libc::AF_UNIX.unsigned_abs().into(), rdx: 0, ..call.registers() };
                return self.follow(call, registers, Return::Socket);
            }
            // Resolvers open UDP sockets. These reach nothing.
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
            self.hosts().network.bind(id, &file, read_address(call)?)?;
            return SUCCESS;
        }
        let file = self.copy_descriptor(call, int(call.arguments()[0]))?;
        let is_udp = getsockopt(&file, sockopt::SockType) == Ok(SockType::Datagram);
        if let Some(address) = read_address(call).ok().filter(|address| is_udp && address.port() != 0) {
            let obstacle =
                format!("{} listens for UDP at port {}", self.name_of_host(call.process), address.port());
            self.record.obstacle.get_or_insert(obstacle);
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
        self.hosts().network.connect(id, &file, read_address(call)?, now)?;
        if fcntl(&file, FcntlArg::F_GETFL)? & libc::O_NONBLOCK != 0 {
            return Err(Errno::EINPROGRESS);
        }
        let watched = Watched::new(file, PollFlags::POLLOUT);
        self.wait_for_files(call, FileWait::new(Question::Socket(id), vec![watched]), None)
    }

    /// Ends a call that has waited for a socket, which is ready now.
    pub(super) fn use_socket(&mut self, call: &Call, id: SocketId, file: OwnedFd) -> Answer {
        let is_tcp = match self.tcp_socket(id) {
            Some(socket) => socket.error.take().map_or(Ok(true), Err)?,
            None => false,
        };
        match call.number() {
            libc::SYS_connect => SUCCESS,
            // The kernel would write the address of a Unix socket.
            libc::SYS_accept | libc::SYS_accept4 if is_tcp => {
                self.follow(call, user_regs_struct { rsi: 0, ..call.registers() }, Return::Accepted(id))
            }
            libc::SYS_write | libc::SYS_writev | libc::SYS_sendto | libc::SYS_sendmsg => {
                self.send(call, file)
            }
            _ => Ok(Reply::Kernel),
        }
    }

    /// A long write would wait in the kernel for a reader that cannot run. So it writes what fits, as after a signal.
    fn send(&mut self, call: &Call, file: OwnedFd) -> Answer {
        let is_short = matches!(call.number(), libc::SYS_write | libc::SYS_sendto)
            && size(call.arguments()[2]) <= libc::PIPE_BUF;
        if is_short {
            return Ok(Reply::Kernel);
        }
        let flags = OFlag::from_bits_retain(fcntl(&file, FcntlArg::F_GETFL)?);
        if flags.contains(OFlag::O_NONBLOCK) {
            return Ok(Reply::Kernel);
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
