//! A simulated TCP connection: queues the segments that each end sends, and delivers them at their arrival
//! times.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, Shutdown, SocketAddrV4};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::net::UnixStream;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{self, AddressFamily, MsgFlags, SockFlag, SockType};

use super::{Cut, FILLER, Network, SocketId, State, name_of, prepare, unix_address};
use crate::scheduler::Time;

/// The limit on bytes in flight from one end. At the limit, the network stops draining the sender's socket,
/// so its writes eventually block.
const WINDOW: usize = 1 << 20;
/// The maximum number of bytes in a segment, and in one read from a program's socket.
pub(super) const MAX_SEGMENT: usize = 1 << 18;
/// Writes within this many nanoseconds are merged into one segment, because the receiving Unix socket can
/// queue only a few hundred separate writes.
const COALESCING_TIME: Time = 20_000;

pub(super) enum Segment {
    Open,
    Accept,
    Bytes(Vec<u8>),
    /// The sender will write no more.
    Finish,
    Reset,
}

/// A simulated TCP connection. `ends[0]` is the client, and `ends[1]` is the server.
pub(super) struct Connection {
    pub(super) ends: [End; 2],
}

pub(super) struct End {
    pub(super) host: Ipv4Addr,
    address: SocketAddrV4,
    /// The Unix stream through which the network talks to the program's socket. `None` before this end is
    /// opened.
    pub(super) stream: Option<UnixStream>,
    /// The program's socket. On the server, it is `None` until the connection is accepted.
    pub(super) socket: Option<SocketId>,
    /// The segments in flight from this end, each with its arrival time.
    pub(super) sent: VecDeque<(Time, Segment)>,
    pub(super) queued: usize,
    /// The time of the first write in the latest segment.
    segment_began: Time,
    /// True if this end is connected and its program may still write.
    is_sending: bool,
    /// True once this end's `Finish` segment has been delivered.
    is_done: bool,
    pub(super) is_watched: bool,
}

impl End {
    pub(super) fn new(host: Ipv4Addr, address: SocketAddrV4) -> End {
        let sent = VecDeque::new();
        End {
            host,
            address,
            stream: None,
            socket: None,
            sent,
            queued: 0,
            segment_began: 0,
            is_sending: false,
            is_done: false,
            is_watched: false,
        }
    }

    pub(super) fn push(&mut self, now: Time, due: Time, segment: Segment) {
        if let Segment::Bytes(bytes) = &segment {
            self.queued += bytes.len();
            if now < self.segment_began + COALESCING_TIME
                && let Some((arrival, Segment::Bytes(earlier))) = self.sent.back_mut()
                && earlier.len() + bytes.len() <= MAX_SEGMENT
            {
                earlier.extend(bytes);
                *arrival = due.max(*arrival);
                return;
            }
        }
        let due = self.sent.back().map_or(due, |(earlier, _)| due.max(*earlier));
        self.sent.push_back((due, segment));
        self.segment_began = now;
    }

    pub(super) fn next_arrival(&self) -> Option<Time> {
        self.sent.front().map(|(due, _)| *due)
    }

    pub(super) fn takes_more(&self) -> bool {
        self.is_sending && self.queued < WINDOW
    }

    /// True if the program at this end has closed its socket.
    fn is_abandoned(&self) -> bool {
        let Some(stream) = &self.stream else { return true };
        let mut entry = [PollFd::new(stream.as_fd(), PollFlags::empty())];
        poll(&mut entry, PollTimeout::ZERO).is_ok_and(|ready| ready > 0)
    }
}

impl Network {
    fn end(&mut self, number: u64, side: usize) -> &mut End {
        &mut self.connections.get_mut(&number).expect("the connection is open").ends[side]
    }

    /// Queues all bytes of a write directly, bypassing the socket's buffer. Returns `Some(true)` on success,
    /// `Some(false)` if too many bytes are already in flight, and `None` if the socket can't send.
    pub(crate) fn send_whole(
        &mut self,
        id: SocketId,
        bytes: &[u8],
        now: Time,
    ) -> Result<Option<bool>, Errno> {
        let Some((number, side)) = self.end_of(id) else { return Ok(None) };
        if self.end(number, side).queued >= WINDOW {
            return Ok(Some(false));
        }
        self.take_all_from(number, side, now)?;
        if !self.end(number, side).is_sending {
            return Ok(None);
        }
        for piece in bytes.chunks(MAX_SEGMENT) {
            self.send(number, side, Segment::Bytes(piece.to_vec()), now);
        }
        self.update_watch(number, side)?;
        Ok(Some(true))
    }

    /// Drains a socket's pending writes into the network, unless too many bytes are in flight. This is needed
    /// because a Unix socket buffers only a few dozen small writes.
    pub(crate) fn make_room(&mut self, id: SocketId, now: Time) -> Result<(), Errno> {
        match self.end_of(id) {
            Some((number, side)) if self.end(number, side).takes_more() => {
                self.take_all_from(number, side, now)
            }
            _ => Ok(()),
        }
    }

    /// Returns a socket's connection number and side (0 for the client, 1 for the server), or `None` if it
    /// has no open connection.
    fn end_of(&self, id: SocketId) -> Option<(u64, usize)> {
        self.sockets.get(&id)?.end.filter(|(number, _)| self.connections.contains_key(number))
    }

    fn take_all_from(&mut self, number: u64, side: usize, now: Time) -> Result<(), Errno> {
        while self.end(number, side).is_sending {
            match self.take_from(number, side, now) {
                Err(Errno::EAGAIN) => break,
                taken => taken?,
            }
        }
        Ok(())
    }

    /// Reads what the program at this end has written, and sends it as a segment. If the program has closed
    /// its socket, sends `Finish` or `Reset` instead.
    pub(super) fn take_from(&mut self, number: u64, side: usize, now: Time) -> Result<(), Errno> {
        let id = self.end(number, side).socket;
        let closes_with_reset = id.is_some_and(|id| self.sockets[&id].closes_with_reset());
        let buffer = &mut self.buffer;
        let end = &mut self.connections.get_mut(&number).expect("the connection is open").ends[side];
        let stream = end.stream.as_ref().expect("only an open end is watched");
        let segment = match socket::recv(stream.as_raw_fd(), buffer, MsgFlags::empty()) {
            Ok(0) if closes_with_reset && end.is_abandoned() => Segment::Reset,
            Ok(0) => Segment::Finish,
            Ok(length) => Segment::Bytes(buffer[..length].to_vec()),
            // The program closed its socket with unread data. Send a reset, as TCP does.
            Err(Errno::ECONNRESET) => Segment::Reset,
            Err(error) => return Err(error),
        };
        end.is_sending = matches!(segment, Segment::Bytes(_));
        self.send(number, side, segment, now);
        self.update_watch(number, side)
    }

    /// Delivers a connection's segments whose arrival time has passed. Removes the connection once both ends
    /// have finished.
    pub(super) fn deliver(&mut self, number: u64, now: Time) -> Result<(), Errno> {
        let Some(Connection { ends: [client, server] }) = self.connections.get(&number) else {
            return Ok(());
        };
        let links = [(client.host, server.host), (server.host, client.host)];
        let resetting = links.iter().find(|link| matches!(self.cuts.get(link), Some((Cut::Reset, _))));
        if let Some((_, stopped)) = resetting.and_then(|link| self.cuts.get_mut(link)) {
            stopped.rejected += 1;
            self.reset(number);
            return Ok(());
        }

        // Fast path for the common case that no segment is due yet.
        if client.next_arrival().into_iter().chain(server.next_arrival()).min().is_some_and(|due| due > now) {
            self.busy.insert(number);
            return Ok(());
        }

        for (side, link) in links.iter().enumerate() {
            while !self.cuts.contains_key(link)
                && let Some((_, segment)) = self.end(number, side).sent.pop_front_if(|(due, _)| *due <= now)
            {
                let is_whole = self.receive(number, 1 - side, segment, now)?;
                if !self.connections.contains_key(&number) {
                    return Ok(());
                }
                if !is_whole {
                    break;
                }
            }
            self.update_watch(number, side)?;
        }

        let ends = &self.connections[&number].ends;
        if ends.iter().all(|end| end.is_done) {
            self.connections.remove(&number);
        } else if ends.iter().any(|end| !end.sent.is_empty()) {
            self.busy.insert(number);
        }
        Ok(())
    }

    /// Delivers a segment to one side of a connection. Returns false if the receiver's buffer is full, so
    /// that some bytes must wait.
    fn receive(&mut self, number: u64, side: usize, segment: Segment, now: Time) -> Result<bool, Errno> {
        match segment {
            // Drop the connection attempt if the client has already closed its socket.
            Segment::Open if self.end(number, 0).is_abandoned() => drop(self.connections.remove(&number)),
            Segment::Open => {
                let result = if self.open_server(number)? { Segment::Accept } else { Segment::Reset };
                self.send(number, side, result, now);
            }
            Segment::Accept => self.open_client(number)?,
            Segment::Bytes(bytes) => return self.write(number, side, bytes, now),
            Segment::Finish => {
                // Ignore errors. If the receiver has closed its socket, it doesn't need the end of the
                // stream.
                let _ = self.end(number, side).stream.as_ref().map(|stream| stream.shutdown(Shutdown::Write));
                self.end(number, 1 - side).is_done = true;
            }
            Segment::Reset => self.reset(number),
        }
        Ok(true)
    }

    /// Connects to the socket that listens at the server's address. Returns false if there is no listener, or
    /// its backlog is full.
    fn open_server(&mut self, number: u64) -> Result<bool, Errno> {
        let peer = self.end(number, 0).address;
        let End { host, address, .. } = *self.end(number, 1);
        for bound in [address, SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, address.port())] {
            let name = name_of(host, bound);
            let Some(&listener) = self.listeners.get(&name) else { continue };
            let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
            let stream =
                UnixStream::from(socket::socket(AddressFamily::Unix, SockType::Stream, flags, None)?);
            match socket::connect(stream.as_raw_fd(), &unix_address(name.as_bytes())) {
                Err(Errno::ECONNREFUSED | Errno::EAGAIN) => continue,
                connected => connected?,
            }
            prepare(&stream)?;
            if let State::Listening(waiting) = &mut self.known(listener).state {
                waiting.push_back((address, peer));
            }
            self.unaccepted.insert((peer, host), number);
            let server = self.end(number, 1);
            server.stream = Some(stream);
            server.is_sending = true;
            return Ok(true);
        }
        Ok(false)
    }

    /// Completes the client's `connect`. Drains the filler bytes that kept its socket from being writable
    /// while it was connecting.
    fn open_client(&mut self, number: u64) -> Result<(), Errno> {
        let peer = self.end(number, 1).address;
        let client = self.end(number, 0);
        let stream = client.stream.as_ref().expect("a client is open from the start");
        socket::recv(stream.as_raw_fd(), &mut vec![0; FILLER], MsgFlags::empty())?;
        client.is_sending = true;
        let id = client.socket.expect("a client has its socket");
        self.known(id).state = State::Connected(peer);
        self.update_watch(number, 0)
    }

    fn write(&mut self, number: u64, side: usize, mut bytes: Vec<u8>, now: Time) -> Result<bool, Errno> {
        let stream = self.end(number, side).stream.as_ref().expect("the receiver is connected");
        let written = match socket::send(stream.as_raw_fd(), &bytes, MsgFlags::MSG_NOSIGNAL) {
            Ok(written) => written,
            Err(Errno::EAGAIN) => 0,
            // The receiver no longer reads, so discard the bytes. Any reset is queued after the data that the
            // receiver has already written.
            Err(Errno::EPIPE | Errno::ECONNRESET) => {
                // Send a reset only if the receiver closed its socket, not if it just shut down reading.
                if self.end(number, side).is_abandoned() {
                    self.take_all_from(number, side, now)?;
                    self.send(number, side, Segment::Reset, now);
                }
                bytes.len()
            }
            Err(error) => return Err(error),
        };
        let sender = self.end(number, 1 - side);
        sender.queued -= written;
        if written == bytes.len() {
            return Ok(true);
        }
        sender.sent.push_front((now, Segment::Bytes(bytes.split_off(written))));
        Ok(false)
    }

    /// Resets both ends of a connection immediately, and sets the error that each program will see.
    fn reset(&mut self, number: u64) {
        let Some(Connection { ends }) = self.connections.remove(&number) else { return };
        let has_seen_finish = [ends[1].is_done, ends[0].is_done];
        for (end, has_seen_finish) in ends.into_iter().zip(has_seen_finish) {
            let Some(id) = end.socket else { continue };
            let socket = self.known(id);
            socket.error = match socket.state {
                State::Connecting => Some(Errno::ECONNREFUSED),
                // Report no error if this end has already received the end of the stream. Reads return 0 and
                // writes fail with `EPIPE`, which the Unix socket does automatically.
                _ if has_seen_finish => None,
                _ => Some(Errno::ECONNRESET),
            };
            socket.state = State::Closed;
            if socket.error.is_some() {
                self.resets.extend(end.stream.map(|stream| (id, stream)));
            }
        }
    }
}
