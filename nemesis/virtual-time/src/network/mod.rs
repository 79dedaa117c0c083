//! The TCP connections between the hosts of a [`Cluster`](crate::Cluster).
//!
//! Real TCP has timers of its own, and cuts a stream in other places each time. So a program gets a Unix
//! socket for each TCP socket, with the network at the other end. The kernel still does the program's `read`
//! and `epoll`. The network only decides when bytes pass from one socket to the next, and remembers the
//! addresses.
//!
//! ```text
//! client ⇄ Unix socket ⇄ end ─ queue, with latency and cuts ─ end ⇄ Unix socket ⇄ server
//! ```
//!
//! Left out: IPv6, packets with their loss and retransmission, keepalive, and urgent data.

mod connection;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::{Range, RangeInclusive};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;
use std::{io, mem};

use nix::errno::Errno;
use nix::libc;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::socket::{self, AddressFamily, Backlog, MsgFlags, SockFlag, SockType, UnixAddr, sockopt};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use self::connection::{Connection, End, MAX_SEGMENT, Segment};
use crate::scheduler::Time;

/// What a link takes without any delay of its own.
const LATENCY: Range<Time> = 50_000..150_000;
const EPHEMERAL_PORTS: RangeInclusive<u16> = 32_768..=60_999;
/// The kernel doubles this. It is set so that the machine's defaults do not decide where a write ends.
const SEND_BUFFER: usize = 100_000;
/// So many unread bytes keep a socket from being writable, as it must be until it is connected.
const FILLER: usize = 1 << 16;
/// The name at which the sockets of programs connect to the network.
const OWN_NAME: &[u8] = b"network";

/// The inode of a program's socket.
pub(crate) type SocketId = u64;
/// A link, from one host to another.
type Link = (Ipv4Addr, Ipv4Addr);

/// What a cut does to connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Cut {
    /// All that is sent waits until the link is restored, as if packets were dropped.
    Hold,
    /// Connections are reset, and new ones are refused.
    Reset,
}

/// What a cut link has kept from arriving.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Stopped {
    /// Connections that were reset or refused.
    pub refused: u64,
    /// Connections that waited to be opened.
    pub held: u64,
    /// Bytes that waited.
    pub bytes: u64,
}

/// What a program can learn about its socket.
pub(crate) struct Socket {
    host: Ipv4Addr,
    pub(crate) local: Option<SocketAddrV4>,
    pub(crate) state: State,
    /// What its next call fails with.
    pub(crate) error: Option<Errno>,
    /// The options that it has set, by level and name.
    pub(crate) options: BTreeMap<(i32, i32), Vec<u8>>,
    /// True after a nonblocking `connect`, until another `connect` has reported the result.
    pub(crate) has_unreported_connect: bool,
    /// The process that created or accepted the socket, and its descriptor there.
    pub(crate) owner: (i32, i32),
    /// The number of its connection, and its side.
    end: Option<(u64, usize)>,
}

impl Socket {
    /// Whether it is set to linger for no time.
    fn closes_with_reset(&self) -> bool {
        let linger = self.options.get(&(libc::SOL_SOCKET, libc::SO_LINGER));
        linger.is_some_and(|bytes| bytes[..] == [1, 0, 0, 0, 0, 0, 0, 0])
    }
}

pub(crate) enum State {
    New,
    /// With the local and the remote address of each connection that it has not accepted yet.
    Listening(VecDeque<(SocketAddrV4, SocketAddrV4)>),
    Connecting,
    Connected(SocketAddrV4),
    Closed,
}

/// The links of a cluster.
pub struct Network {
    hosts: BTreeSet<Ipv4Addr>,
    delay: Time,
    random: ChaCha8Rng,
    cuts: BTreeMap<Link, (Cut, Stopped)>,
    /// When each link last carried data or a connection attempt.
    last_used: BTreeMap<Link, Time>,
    /// The links whose sender has opened a connection.
    calls: BTreeSet<Link>,
    sockets: BTreeMap<SocketId, Socket>,
    /// The socket that has listened last at each name.
    listeners: BTreeMap<String, SocketId>,
    last_port: u16,
    connections: BTreeMap<u64, Connection>,
    opened: u64,
    /// The connections that have something on its way.
    busy: BTreeSet<u64>,
    /// For each connection that waits to be accepted: its number, by the address of its client and its host.
    unaccepted: BTreeMap<(SocketAddrV4, Ipv4Addr), u64>,
    /// The network's side of each socket that was just reset. See [`Network::take_resets`].
    resets: Vec<(SocketId, UnixStream)>,
    may_have_more: bool,
    own_listener: UnixListener,
    /// Has the ends from which bytes may be taken.
    readable: Epoll,
    events: Vec<EpollEvent>,
    buffer: Vec<u8>,
}

/// The abstract name that stands for an address on a host. The kernel refuses a second socket with the same
/// name, and a connection to a name whose socket is closed.
fn name_of(host: Ipv4Addr, address: SocketAddrV4) -> String {
    format!("{host}/{address}")
}

/// Returns the host and the address that a connection from `host` to `to` reaches.
fn destination(host: Ipv4Addr, to: SocketAddrV4) -> (Ipv4Addr, SocketAddrV4) {
    let to = if to.ip().is_unspecified() { SocketAddrV4::new(Ipv4Addr::LOCALHOST, to.port()) } else { to };
    (if to.ip().is_loopback() { host } else { *to.ip() }, to)
}

fn unix_address(name: &[u8]) -> UnixAddr {
    UnixAddr::new_abstract(name).expect("the name is short")
}

fn errno_of(error: &io::Error) -> Errno {
    Errno::from_raw(error.raw_os_error().unwrap_or_default())
}

impl Network {
    pub(crate) fn new(hosts: BTreeSet<Ipv4Addr>, delay: Duration, seed: u64) -> io::Result<Network> {
        let listener = socket::socket(AddressFamily::Unix, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
        socket::bind(listener.as_raw_fd(), &unix_address(OWN_NAME))?;
        socket::listen(&listener, Backlog::MAXCONN)?;
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        random.set_stream(2);
        Ok(Network {
            hosts,
            delay: Time::try_from(delay.as_nanos()).map_err(io::Error::other)?,
            random,
            cuts: BTreeMap::new(),
            last_used: BTreeMap::new(),
            calls: BTreeSet::new(),
            sockets: BTreeMap::new(),
            listeners: BTreeMap::new(),
            last_port: *EPHEMERAL_PORTS.start(),
            connections: BTreeMap::new(),
            opened: 0,
            busy: BTreeSet::new(),
            unaccepted: BTreeMap::new(),
            resets: Vec::new(),
            may_have_more: false,
            own_listener: listener.into(),
            readable: Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?,
            events: vec![EpollEvent::empty(); 256],
            buffer: vec![0; MAX_SEGMENT],
        })
    }

    /// Cuts the link from one host to another, in that direction.
    pub fn cut(&mut self, from: Ipv4Addr, to: Ipv4Addr, how: Cut) {
        self.cuts.insert((from, to), (how, Stopped::default()));
        if how == Cut::Reset {
            self.busy.extend(self.connections.keys());
        }
    }

    /// Restores that link.
    pub fn restore(&mut self, from: Ipv4Addr, to: Ipv4Addr) -> Stopped {
        let Some((_, mut stopped)) = self.cuts.remove(&(from, to)) else { return Stopped::default() };
        for Connection { ends } in self.connections.values() {
            for (sender, receiver) in [(&ends[0], &ends[1]), (&ends[1], &ends[0])] {
                if (sender.host, receiver.host) == (from, to) {
                    stopped.bytes += sender.queued as u64;
                    stopped.held += u64::from(matches!(sender.sent.front(), Some((_, Segment::Open))));
                }
            }
        }
        stopped
    }

    /// Returns the sender and the receiver of each link that has carried data or a connection attempt, and
    /// the time when it last did.
    pub fn last_used(&self) -> impl Iterator<Item = (Ipv4Addr, Ipv4Addr, Duration)> {
        self.last_used.iter().map(|(&(from, to), time)| (from, to, Duration::from_nanos(*time)))
    }

    /// True if the first host has tried to connect to the second.
    pub fn has_called(&self, from: Ipv4Addr, to: Ipv4Addr) -> bool {
        self.calls.contains(&(from, to))
    }

    /// The addresses at which programs on this host have listened.
    pub fn listening(&self, host: Ipv4Addr) -> Vec<SocketAddrV4> {
        let sockets = self.listeners.values().map(|id| &self.sockets[id]);
        sockets.filter(|socket| socket.host == host).filter_map(|socket| socket.local).collect()
    }

    pub(crate) fn socket(&mut self, id: SocketId) -> Option<&mut Socket> {
        self.sockets.get_mut(&id)
    }

    /// Takes on a new socket of a program.
    pub(crate) fn add(&mut self, id: SocketId, file: &OwnedFd, host: Ipv4Addr) -> Result<&mut Socket, Errno> {
        socket::setsockopt(file, sockopt::SndBuf, &SEND_BUFFER)?;
        let socket = Socket {
            host,
            local: None,
            state: State::New,
            error: None,
            options: BTreeMap::new(),
            has_unreported_connect: false,
            owner: (0, 0),
            end: None,
        };
        Ok(self.sockets.entry(id).insert_entry(socket).into_mut())
    }

    pub(crate) fn bind(&mut self, id: SocketId, file: &OwnedFd, wanted: SocketAddrV4) -> Result<(), Errno> {
        let Socket { host, local, .. } = self.sockets[&id];
        let ip = *wanted.ip();
        if local.is_some() {
            return Err(Errno::EINVAL);
        }
        if ip != host && !ip.is_loopback() && !ip.is_unspecified() {
            return Err(Errno::EADDRNOTAVAIL);
        }
        for _ in EPHEMERAL_PORTS {
            let port = if wanted.port() == 0 { self.next_port() } else { wanted.port() };
            let address = SocketAddrV4::new(ip, port);
            match socket::bind(file.as_raw_fd(), &unix_address(name_of(host, address).as_bytes())) {
                Err(Errno::EADDRINUSE) if wanted.port() == 0 => continue,
                bound => bound?,
            }
            self.known(id).local = Some(address);
            return Ok(());
        }
        Err(Errno::EADDRINUSE)
    }

    pub(crate) fn listen(&mut self, id: SocketId, file: &OwnedFd) -> Result<(), Errno> {
        if self.sockets[&id].local.is_none() {
            self.bind(id, file, SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0))?;
        }
        socket::listen(file, Backlog::MAXCONN)?;
        let socket = self.known(id);
        if matches!(socket.state, State::New) {
            socket.state = State::Listening(VecDeque::new());
        }
        let name = name_of(socket.host, socket.local.expect("it is bound"));
        self.listeners.insert(name, id);
        Ok(())
    }

    /// True if connecting this new socket would be refused because nothing is bound to the address.
    pub(crate) fn would_refuse(&self, id: SocketId, to: SocketAddrV4) -> Result<bool, Errno> {
        let Socket { host, state: State::New, .. } = self.sockets[&id] else { return Ok(false) };
        let (remote_host, to) = destination(host, to);
        let is_cut =
            [(host, remote_host), (remote_host, host)].iter().any(|link| self.cuts.contains_key(link));
        if is_cut || !self.hosts.contains(&remote_host) {
            return Ok(false);
        }
        for bound in [to, SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, to.port())] {
            let name = name_of(remote_host, bound);
            if !self.listeners.contains_key(&name) {
                continue;
            }
            // The listener has been closed if its name is free.
            let probe = socket::socket(AddressFamily::Unix, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
            if socket::bind(probe.as_raw_fd(), &unix_address(name.as_bytes())).is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Begins to connect. The socket becomes writable when that has succeeded or failed.
    pub(crate) fn connect(
        &mut self,
        id: SocketId,
        file: &OwnedFd,
        to: SocketAddrV4,
        now: Time,
    ) -> Result<(), Errno> {
        let Socket { host, local, ref state, .. } = self.sockets[&id];
        match state {
            State::New => {}
            State::Connecting => return Err(Errno::EALREADY),
            State::Closed => return Err(self.known(id).error.take().unwrap_or(Errno::ECONNABORTED)),
            State::Listening(_) | State::Connected(_) => return Err(Errno::EISCONN),
        }

        // Find the two hosts and addresses.
        let (remote_host, to) = destination(host, to);
        if !self.hosts.contains(&remote_host) {
            return Err(Errno::ENETUNREACH);
        }
        let ip = if to.ip().is_loopback() { Ipv4Addr::LOCALHOST } else { host };
        let from = SocketAddrV4::new(ip, local.map_or_else(|| self.next_port(), |bound| bound.port()));

        // Become the other end of the program's socket.
        socket::connect(file.as_raw_fd(), &unix_address(OWN_NAME))?;
        let (stream, _) = self.own_listener.accept().map_err(|error| errno_of(&error))?;
        prepare(&stream)?;
        socket::send(file.as_raw_fd(), &vec![0; FILLER], MsgFlags::MSG_DONTWAIT)?;

        let socket = self.known(id);
        socket.local = Some(from);
        socket.state = State::Connecting;
        let mut client = End::new(host, from);
        client.stream = Some(stream);
        client.socket = Some(id);
        self.opened += 1;
        self.known(id).end = Some((self.opened, 0));
        self.connections.insert(self.opened, Connection { ends: [client, End::new(remote_host, to)] });
        self.calls.insert((host, remote_host));
        self.send(self.opened, 0, Segment::Open, now);
        Ok(())
    }

    /// Takes on the socket that a listener has just accepted, and returns the address of its peer.
    pub(crate) fn accepted(
        &mut self,
        listener: SocketId,
        id: SocketId,
        file: &OwnedFd,
    ) -> Result<SocketAddrV4, Errno> {
        let Socket { host, state: State::Listening(waiting), .. } = self.known(listener) else {
            return Err(Errno::EINVAL);
        };
        let host = *host;
        let (local, peer) = waiting.pop_front().ok_or(Errno::EINVAL)?;
        let number = self.unaccepted.remove(&(peer, host));
        let options = self.known(listener).options.clone();
        let socket = self.add(id, file, host)?;
        socket.local = Some(local);
        socket.state = State::Connected(peer);
        socket.options = options;
        socket.end = number.map(|number| (number, 1));
        if let Some(connection) = number.and_then(|number| self.connections.get_mut(&number)) {
            connection.ends[1].socket = Some(id);
        }
        Ok(peer)
    }

    /// Returns the sockets that were reset since the last call, each with the network's side of it. The
    /// program sees the reset when that side is dropped, and it sees an error too if that side has unread
    /// bytes then.
    pub(crate) fn take_resets(&mut self) -> Vec<(SocketId, UnixStream)> {
        mem::take(&mut self.resets)
    }

    /// True if something is on its way, or if the last exchange left bytes in a program's socket.
    pub(crate) fn has_traffic(&self) -> bool {
        !self.busy.is_empty() || self.may_have_more
    }

    /// When the next thing arrives that is not due yet.
    pub(crate) fn next_arrival(&self, now: Time) -> Option<Time> {
        let ends =
            self.busy.iter().filter_map(|number| self.connections.get(number)).flat_map(|one| &one.ends);
        ends.filter_map(End::next_arrival).filter(|due| *due > now).min()
    }

    /// Takes what programs have written, and delivers what has arrived.
    pub(crate) fn exchange(&mut self, now: Time) -> Result<(), Errno> {
        let mut keys = Vec::new();
        if !self.connections.is_empty() {
            let count = self.readable.wait(&mut self.events, EpollTimeout::ZERO)?;
            keys.extend(self.events[..count].iter().map(EpollEvent::data));
        }
        // Delivering can reopen a full window, and the end of a stream only shows after its last bytes.
        self.may_have_more = !keys.is_empty() || !self.busy.is_empty();
        keys.sort_unstable();
        for key in keys {
            self.take_from(key / 2, usize::from(key % 2 == 1), now)?;
        }

        for number in mem::take(&mut self.busy) {
            self.deliver(number, now)?;
        }
        Ok(())
    }

    fn known(&mut self, id: SocketId) -> &mut Socket {
        self.sockets.get_mut(&id).expect("the socket was added")
    }

    fn next_port(&mut self) -> u16 {
        let is_last = self.last_port == *EPHEMERAL_PORTS.end();
        self.last_port = if is_last { *EPHEMERAL_PORTS.start() } else { self.last_port + 1 };
        self.last_port
    }

    /// Puts a segment on its way from this side of a connection. It does not overtake earlier ones.
    fn send(&mut self, number: u64, side: usize, segment: Segment, now: Time) {
        let ends = &mut self.connections.get_mut(&number).expect("the connection is open").ends;
        // As in a private network, only the links between nodes have a delay. Clients are on the last host.
        let is_between_nodes =
            ends[0].host != ends[1].host && ends.iter().all(|end| Some(&end.host) != self.hosts.last());
        let due = now + self.random.random_range(LATENCY) + if is_between_nodes { self.delay } else { 0 };
        if matches!(segment, Segment::Open | Segment::Bytes(_)) {
            self.last_used.insert((ends[side].host, ends[1 - side].host), now);
        }
        ends[side].push(now, due, segment);
        self.busy.insert(number);
    }

    /// Watches an end for bytes if, and only if, they may be taken.
    fn update_watch(&mut self, number: u64, side: usize) -> Result<(), Errno> {
        let end = &mut self.connections.get_mut(&number).expect("the connection is open").ends[side];
        let Some(stream) = end.stream.as_ref().filter(|_| end.takes_more() != end.is_watched) else {
            return Ok(());
        };
        if end.is_watched {
            self.readable.delete(stream)?;
        } else {
            self.readable.add(stream, EpollEvent::new(EpollFlags::EPOLLIN, 2 * number + side as u64))?;
        }
        end.is_watched = !end.is_watched;
        Ok(())
    }
}

/// Prepares a socket of the network itself.
fn prepare(stream: &UnixStream) -> Result<(), Errno> {
    stream.set_nonblocking(true).map_err(|error| errno_of(&error))?;
    socket::setsockopt(stream, sockopt::SndBuf, &SEND_BUFFER)
}
