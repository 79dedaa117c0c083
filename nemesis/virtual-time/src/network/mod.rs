//! The TCP connections between the hosts of a [`Cluster`](crate::Cluster).
//!
//! Real TCP isn't deterministic: it uses real timers, and splits a stream differently in each run. A program
//! therefore gets a Unix socket in place of each TCP socket, with this simulated network at the other end.
//! The kernel still does the program's `read` and `epoll`. The network only decides when bytes pass from one
//! socket to the next, and remembers the addresses.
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

/// The base latency of every link, in nanoseconds. It is sampled for each segment.
const LATENCY: Range<Time> = 50_000..150_000;
const EPHEMERAL_PORTS: RangeInclusive<u16> = 32_768..=60_999;
/// The `SO_SNDBUF` value for every socket, which the kernel doubles. It is fixed so that the length of a
/// partial write doesn't depend on the machine's defaults.
const SEND_BUFFER: usize = 100_000;
/// The number of dummy bytes written to a connecting socket. They keep it from being writable until the
/// connection is established, as with TCP.
const FILLER: usize = 1 << 16;
/// The abstract Unix socket name that the simulated network listens on. Every outgoing connection of a
/// program is redirected to it.
const OWN_NAME: &[u8] = b"network";

/// The inode of a program's socket.
pub(crate) type SocketId = u64;
/// A link, from one host to another.
type Link = (Ipv4Addr, Ipv4Addr);

/// The effect that cutting a link has on its connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cut {
    /// Traffic is held until the link is restored, as if packets were dropped and retransmitted.
    Hold,
    /// Existing connections are reset, and new ones fail with `ECONNREFUSED`.
    Reset,
}

/// Counts of the traffic that was blocked while a link was cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stopped {
    /// The number of connections that were reset or rejected.
    pub rejected: u64,
    /// The number of connection attempts that were held until the link was restored.
    pub held: u64,
    /// The number of bytes that were held until the link was restored.
    pub bytes: u64,
}

/// The emulated state of a program's TCP socket.
pub(crate) struct Socket {
    host: Ipv4Addr,
    pub(crate) local: Option<SocketAddrV4>,
    pub(crate) state: State,
    /// The pending error, which the next call on the socket reports.
    pub(crate) error: Option<Errno>,
    /// The values from `setsockopt`, by level and option name.
    pub(crate) options: BTreeMap<(i32, i32), Vec<u8>>,
    /// True after a nonblocking `connect`, until another `connect` has reported the result.
    pub(crate) has_unreported_connect: bool,
    /// The process that created or accepted the socket, and its descriptor there.
    pub(crate) owner: (i32, i32),
    /// The socket's connection number and side (0 for the client, 1 for the server).
    end: Option<(u64, usize)>,
}

impl Socket {
    /// True if `SO_LINGER` is enabled with a zero timeout, which makes `close` reset the connection.
    fn closes_with_reset(&self) -> bool {
        let linger = self.options.get(&(libc::SOL_SOCKET, libc::SO_LINGER));
        linger.is_some_and(|bytes| bytes[..] == [1, 0, 0, 0, 0, 0, 0, 0])
    }
}

pub(crate) enum State {
    New,
    /// A listener, with the local and remote address of each connection that is waiting to be accepted.
    Listening(VecDeque<(SocketAddrV4, SocketAddrV4)>),
    Connecting,
    Connected(SocketAddrV4),
    Closed,
}

/// The simulated TCP network between a cluster's hosts.
pub struct Network {
    hosts: BTreeSet<Ipv4Addr>,
    delay: Time,
    random: ChaCha8Rng,
    cuts: BTreeMap<Link, (Cut, Stopped)>,
    /// When each link last carried data or a connection attempt.
    last_used: BTreeMap<Link, Time>,
    /// The `(client, server)` pairs of hosts that have had a connection attempt.
    calls: BTreeSet<Link>,
    sockets: BTreeMap<SocketId, Socket>,
    /// The most recent listener for each name from `name_of`. It may have been closed since.
    listeners: BTreeMap<String, SocketId>,
    last_port: u16,
    connections: BTreeMap<u64, Connection>,
    opened: u64,
    /// The connections that have segments in flight.
    busy: BTreeSet<u64>,
    /// The number of each connection that is waiting to be accepted, by client address and server host.
    unaccepted: BTreeMap<(SocketAddrV4, Ipv4Addr), u64>,
    /// The network's side of each socket that was just reset. See [`Network::take_resets`].
    resets: Vec<(SocketId, UnixStream)>,
    may_have_more: bool,
    own_listener: UnixListener,
    /// Watches the connection ends that may send more, to find those whose program has written bytes.
    readable: Epoll,
    events: Vec<EpollEvent>,
    buffer: Vec<u8>,
}

/// Returns the abstract Unix socket name that represents a TCP address on a host. Binding this name lets the
/// kernel detect an address that is in use, and reject connections once the listener is closed.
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

    /// Restores a link that was [cut](Network::cut), and returns how much traffic it blocked.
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

    /// Registers a socket that a program has created or accepted.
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

    /// True if connecting this new socket would fail with `ECONNREFUSED`, because nothing is bound to the
    /// address.
    pub(crate) fn would_reject(&self, id: SocketId, to: SocketAddrV4) -> Result<bool, Errno> {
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
            // Try to bind the listener's name. If that fails, the listener is still open.
            let probe = socket::socket(AddressFamily::Unix, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
            if socket::bind(probe.as_raw_fd(), &unix_address(name.as_bytes())).is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Starts connecting a socket. It becomes writable once the attempt has succeeded or failed.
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

        // Resolve the destination host, and choose the client's source address.
        let (remote_host, to) = destination(host, to);
        if !self.hosts.contains(&remote_host) {
            return Err(Errno::ENETUNREACH);
        }
        let ip = if to.ip().is_loopback() { Ipv4Addr::LOCALHOST } else { host };
        let from = SocketAddrV4::new(ip, local.map_or_else(|| self.next_port(), |bound| bound.port()));

        // Connect the program's socket to our own listener. Then fill its buffer, so that it isn't writable
        // until the simulated handshake completes.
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

    /// Registers the socket that a listener has just accepted, and returns the address of its peer.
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

    /// Returns the sockets that were reset since the last call, each with the network's stream to it.
    /// Dropping the stream disconnects the program's socket. If the stream has unread bytes at that point,
    /// the program also sees an error.
    pub(crate) fn take_resets(&mut self) -> Vec<(SocketId, UnixStream)> {
        mem::take(&mut self.resets)
    }

    /// True if `exchange` may have work to do: segments are in flight, or a program's socket may hold more
    /// bytes.
    pub(crate) fn has_traffic(&self) -> bool {
        !self.busy.is_empty() || self.may_have_more
    }

    /// Returns the earliest time after `now` at which a segment arrives.
    pub(crate) fn next_arrival(&self, now: Time) -> Option<Time> {
        let ends =
            self.busy.iter().filter_map(|number| self.connections.get(number)).flat_map(|one| &one.ends);
        ends.filter_map(End::next_arrival).filter(|due| *due > now).min()
    }

    /// Collects the bytes that programs have written, and delivers the segments that are due.
    pub(crate) fn exchange(&mut self, now: Time) -> Result<(), Errno> {
        let mut keys = Vec::new();
        if !self.connections.is_empty() {
            let count = self.readable.wait(&mut self.events, EpollTimeout::ZERO)?;
            keys.extend(self.events[..count].iter().map(EpollEvent::data));
        }
        // After any activity, another exchange is needed. A delivery can unblock a sender, and an end of
        // stream is only seen after the last bytes were read.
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

    /// Queues a segment from one side of a connection, with a random latency. Segments are never reordered.
    fn send(&mut self, number: u64, side: usize, segment: Segment, now: Time) {
        let ends = &mut self.connections.get_mut(&number).expect("the connection is open").ends;
        // Apply the configured delay only between two different nodes. The test's clients run on the last
        // host, and get only the base latency.
        let is_between_nodes =
            ends[0].host != ends[1].host && ends.iter().all(|end| Some(&end.host) != self.hosts.last());
        let due = now + self.random.random_range(LATENCY) + if is_between_nodes { self.delay } else { 0 };
        if matches!(segment, Segment::Open | Segment::Bytes(_)) {
            self.last_used.insert((ends[side].host, ends[1 - side].host), now);
        }
        ends[side].push(now, due, segment);
        self.busy.insert(number);
    }

    /// Registers a connection end with the `readable` epoll while it may send more, and deregisters it
    /// otherwise.
    fn update_watch(&mut self, number: u64, side: usize) -> Result<(), Errno> {
        let end = &mut self.connections.get_mut(&number).expect("the connection is open").ends[side];
        if end.takes_more() == end.is_watched {
            return Ok(());
        }
        let Some(stream) = &end.stream else { return Ok(()) };
        if end.is_watched {
            self.readable.delete(stream)?;
        } else {
            self.readable.add(stream, EpollEvent::new(EpollFlags::EPOLLIN, 2 * number + side as u64))?;
        }
        end.is_watched = !end.is_watched;
        Ok(())
    }
}

/// Makes one of the network's own streams nonblocking, and gives it a fixed buffer size.
fn prepare(stream: &UnixStream) -> Result<(), Errno> {
    stream.set_nonblocking(true).map_err(|error| errno_of(&error))?;
    socket::setsockopt(stream, sockopt::SndBuf, &SEND_BUFFER)
}
