//! A client connection, with its pending requests and unsent replies.

use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};
use std::mem;
use std::net::{Shutdown, SocketAddr};
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cache::Millis;
use cache::replication::{AwaitedBatches, Progress, Wait};
use cache::reply::{Resp3, Sink};
use cache::tracking::{Notice, Repeats};
use mio::net::TcpStream;
use node::tls::Stream;

use crate::acl::Login;
use crate::backlog::Backlog;
use crate::blocking::Ticket;
use crate::commands::Transaction;
use crate::relay::{Origin, Route};
use crate::replicas::Waiting;

/// The maximum number of bytes to read from one client before the other clients are served.
pub(crate) const PIECE: usize = 64 << 10;
/// A client's requests are paused once its unsent replies exceed its buffered requests (`backlog`) by this
/// many bytes. For a long pipeline, memory use is thus at most about twice the size of its requests or its
/// replies, whichever is smaller.
const MAX_UNSENT: usize = 1 << 20;

/// A client connection.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Connection {
    pub(crate) stream: Stream<TcpStream>,
    pub(crate) route: Route,
    /// Set if another node relays this connection.
    pub(crate) origin: Option<Box<Origin>>,
    /// True if the client has connected to the Sentinel port.
    pub(crate) is_sentinel: bool,
    /// True if the client is on another host, and needed no certificate. Protected mode denies such clients.
    pub(crate) is_untrusted: bool,
    /// True if data was sent or received since the last check for idle clients.
    pub(crate) was_active: bool,
    /// The time at which that check first found the client idle.
    pub(crate) idle_since: Option<Instant>,
    /// The connection's `CLIENT ID`, which is unique in this process.
    pub(crate) number: u64,
    /// The name that the client gave the connection.
    pub(crate) name: Bytes,
    /// True if the client uses RESP3 rather than RESP2.
    pub(crate) speaks_resp3: bool,
    pub(crate) opened: Millis,
    /// The name and time of the client's last command.
    pub(crate) last_command: (&'static str, Millis),
    /// The requests that were read ahead while the client wasn't reading its replies. They come after
    /// `input`.
    pub(crate) backlog: Backlog,
    /// The time at which the server noticed that the client had stopped reading replies.
    pub(crate) stalled_since: Option<Instant>,
    /// The received bytes that were not executed yet.
    pub(crate) input: Vec<u8>,
    /// The minimum length of the next request. Parsing isn't retried until this many bytes have arrived.
    pub(crate) min_request_length: usize,
    /// The byte ranges of the arguments received so far for an incomplete request.
    pub(crate) words: Vec<Range<usize>>,
    /// Replies, of which the first `taken` bytes were sent.
    pub(crate) replies: Vec<u8>,
    taken: usize,
    /// The offset in `replies` of the end of the last unsent invalidate-all message.
    discards: usize,
    pub(crate) login: Login,
    pub(crate) database: usize,
    /// The time of the last `SELECT`, if it was rejected.
    pub(crate) failed_select: Option<Instant>,
    pub(crate) transaction: Transaction,
    /// True if the unsent replies include a client-side cache invalidation.
    pub(crate) has_invalidations: bool,
    /// True if the client has subscribed to a channel or pattern.
    pub(crate) is_subscribed: bool,
    /// True if a pub/sub message has already added this connection to `Server::woken`.
    pub(crate) is_woken: bool,
    /// True if a pub/sub message was dropped because the output buffer was full. The connection must be
    /// closed.
    pub(crate) has_overflowed: bool,
    /// The groups of replies that are waiting for replica acknowledgments, oldest first.
    held: VecDeque<Held>,
    /// The number of `held` entries released so far. `repeated` is its value when invalidations were last
    /// resent.
    released: u64,
    repeated: u64,
    /// The invalidations to resend after the held replies.
    repeats: Repeats,
    /// For each shard, the last batch that this client's replies depend on. In async mode, `WAIT` counts the
    /// replicas that have those batches.
    pub(crate) awaited: AwaitedBatches,
    /// Why the next request cannot be executed yet.
    pub(crate) blocked: Option<Blocked>,
    /// True if `input` may hold complete requests that haven't been executed yet.
    pub(crate) left: bool,
    /// True if the socket may have unread data. Readiness events are edge-triggered.
    pub(crate) readable: bool,
    /// True if the client has closed its sending side. The socket may still have unread data.
    pub(crate) hung_up: bool,
    /// True if the server has stopped reading, and will close the connection once all replies are sent.
    pub(crate) closing: bool,
    /// True if no further requests are executed, even if they have already been read.
    pub(crate) has_quit: bool,
}

/// Why a request is not executed yet.
#[derive(Debug)]
pub(crate) enum Blocked {
    /// The shard of this command is being handed over, or its primary can't be reached yet. The time is when
    /// the command began to wait.
    Handover(Duration),
    /// `WAIT` is waiting for replicas to acknowledge the client's earlier commands.
    Replicas(Waiting),
    /// The client is waiting for the Raft thread, after a command such as `CACHE STATUS` or `CLUSTER FORGET`.
    Status,
    /// A command such as `BLPOP` is waiting for data in one of its keys.
    Keys(Ticket),
    /// The client is paused briefly after a failed login.
    FailedLogin,
}

#[derive(Debug)]
struct Held {
    /// The offset in `replies` at which this group of held replies starts.
    from: usize,
    wait: Wait,
    since: Duration,
}

/// The event loop's next step for a connection that it has just served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    /// Wait for an event.
    Wait,
    /// Serve the connection again in the next pass, without waiting for an event.
    Again,
    /// Close the connection.
    Close,
}

impl Connection {
    pub(crate) fn new(
        stream: Stream<TcpStream>,
        number: u64,
        opened: Millis,
        backlog: Backlog,
    ) -> Connection {
        Connection {
            stream,
            route: Route::Undecided,
            origin: None,
            is_sentinel: false,
            is_untrusted: false,
            was_active: true,
            idle_since: None,
            number,
            name: Bytes::new(),
            speaks_resp3: false,
            opened,
            last_command: ("NULL", opened),
            backlog,
            stalled_since: None,
            input: Vec::new(),
            min_request_length: 0,
            words: Vec::new(),
            replies: Vec::new(),
            taken: 0,
            discards: 0,
            login: Login::default(),
            database: 0,
            failed_select: None,
            transaction: Transaction::default(),
            has_invalidations: false,
            is_subscribed: false,
            is_woken: false,
            has_overflowed: false,
            held: VecDeque::new(),
            released: 0,
            repeated: 0,
            repeats: Repeats::default(),
            awaited: AwaitedBatches::default(),
            blocked: None,
            left: false,
            readable: true,
            hung_up: false,
            closing: false,
            has_quit: false,
        }
    }

    /// Returns the client's address, even if the connection is relayed.
    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.origin.as_ref().map_or_else(|| self.stream.socket().peer_addr(), |origin| Ok(origin.address))
    }

    /// True if too many reply bytes are unsent.
    pub(crate) fn is_behind(&self) -> bool {
        self.unsent() > MAX_UNSENT + self.backlog.len()
    }

    /// The size of the replies that are not sent yet.
    pub(crate) fn unsent(&self) -> usize {
        self.replies.len() - self.taken
    }

    /// True if requests must be buffered to avoid a deadlock, because a client may send its whole pipeline
    /// before it reads any reply.
    pub(crate) fn needs_backlog(&self) -> bool {
        // A client that has closed its side can't be blocked in a write, so it needs no backlog.
        let is_sending = self.readable && !self.closing && !self.hung_up && !self.stream.has_ended();
        self.is_behind() && is_sending && self.route.parses_requests()
    }

    /// Whether there may be requests that are not in `input` yet.
    pub(crate) fn has_more(&self) -> bool {
        (self.readable || !self.backlog.is_empty()) && !self.closing
    }

    /// Reads from the socket into the backlog, using `piece` as a scratch buffer.
    pub(crate) fn read_ahead(&mut self, piece: &mut [u8]) -> io::Result<()> {
        match self.receive(piece)? {
            Some(length) => self.backlog.push(&piece[..length]),
            // Don't start closing yet. `read` sees the EOF again once the backlog is empty.
            None => self.hung_up = true,
        }
        Ok(())
    }

    /// True for a RESP2 subscriber. It may only run a few commands, because it couldn't tell replies from
    /// pub/sub messages.
    pub(crate) fn only_listens(&self) -> bool {
        self.is_subscribed && !self.speaks_resp3
    }

    /// Reads into `piece`, and returns the number of bytes. `None` if the client has closed its side.
    pub(crate) fn read(&mut self, piece: &mut [u8]) -> io::Result<Option<usize>> {
        if self.backlog.is_empty() { self.receive(piece) } else { Ok(Some(self.backlog.pop(piece))) }
    }

    fn receive(&mut self, piece: &mut [u8]) -> io::Result<Option<usize>> {
        match self.stream.read(piece) {
            Ok(0) => Ok(None),
            Ok(length) => {
                // A short read has drained the socket, so wait for the next readiness event, unless an EOF is
                // still to be read.
                self.readable = length == piece.len() || self.hung_up || self.stream.has_ended();
                self.was_active = true;
                Ok(Some(length))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.readable = false;
                Ok(Some(0))
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(Some(0)),
            Err(error) => Err(error),
        }
    }

    /// True if the connection is blocked on a condition that must be polled.
    pub(crate) fn retries(&self) -> bool {
        matches!(self.blocked, Some(Blocked::Handover(..) | Blocked::Replicas(_)))
    }

    /// Stops executing requests, and closes the connection when all replies are sent.
    pub(crate) fn quit(&mut self) {
        self.closing = true;
        self.has_quit = true;
    }

    /// Stops executing requests, but keeps reading so that all replies reach a client that is still sending.
    pub(crate) fn drain(&mut self) {
        self.route = Route::Draining;
        self.has_quit = true;
        // Unblock the client, unless it is waiting for the Raft thread, whose response is still coming.
        self.blocked.take_if(|blocked| !matches!(blocked, Blocked::Status));
    }

    /// Calls `write` with an encoder for the client's protocol version, RESP2 or RESP3.
    pub(crate) fn sink(&mut self, write: impl FnOnce(&mut dyn Sink)) {
        if self.speaks_resp3 { write(&mut Resp3(&mut self.replies)) } else { write(&mut self.replies) }
    }

    /// Writes the null reply of a command that otherwise returns an array.
    pub(crate) fn write_null_array(&mut self) {
        self.replies.extend_from_slice(if self.speaks_resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    /// Returns the ID of the client's wait, if it is blocked in a command such as `BLPOP`.
    pub(crate) fn ticket(&self) -> Option<Ticket> {
        if let Some(Blocked::Keys(ticket)) = self.blocked { Some(ticket) } else { None }
    }

    /// Returns the conditions that the held replies are waiting for.
    pub(crate) fn held_waits(&self) -> impl Iterator<Item = &Wait> {
        self.held.iter().map(|held| &held.wait)
    }

    /// Holds back the replies from offset `from` onward, until the replicas have sent the acknowledgments in
    /// `wait`.
    pub(crate) fn hold(&mut self, from: usize, wait: Wait, since: Duration) {
        self.held.push_back(Held { from, wait, since });
    }

    /// Releases the held replies whose acknowledgments have arrived. Returns false if a reply can never be
    /// confirmed, so that the connection must be closed.
    pub(crate) fn release(&mut self, mut progress: impl FnMut(&Wait) -> Progress) -> bool {
        while let Some(held) = self.held.front() {
            match progress(&held.wait) {
                Progress::Free => {
                    self.held.pop_front();
                    self.released += 1;
                }
                Progress::Waiting => return true,
                Progress::Void => return false,
            }
        }
        true
    }

    /// True if any replies are held.
    pub(crate) fn holds(&self) -> bool {
        !self.held.is_empty()
    }

    /// The offset at which held replies start, or the end of the buffer if there are none.
    fn end(&self) -> usize {
        self.held.front().map_or(self.replies.len(), |held| held.from)
    }

    /// Inserts invalidations before the held replies, and no later than offset `upto`.
    pub(crate) fn insert(&mut self, message: &[u8], is_everything: bool, upto: usize) {
        let end = self.end().min(upto);
        self.replies.splice(end..end, message.iter().copied());
        self.held.iter_mut().for_each(|held| held.from += message.len());
        self.has_invalidations = true;
        if is_everything {
            self.discards = end + message.len();
        }
    }

    /// True if the last sendable message invalidates all keys and hasn't been fully sent.
    pub(crate) fn discards_all(&self) -> bool {
        self.discards > self.taken && self.discards == self.end()
    }

    /// Schedules invalidations to be resent after the held replies, which may contain stale values.
    pub(crate) fn repeat_later(&mut self, notices: &[Notice]) {
        if self.holds() {
            let last = self.released + self.held.len() as u64;
            for notice in notices {
                self.repeats.add(notice, last);
            }
        }
    }

    /// True if there are invalidations to resend after the held replies.
    pub(crate) fn has_repeats(&self) -> bool {
        !self.repeats.is_empty()
    }

    /// Returns the invalidations to resend, if replies have been released since the last call.
    pub(crate) fn repeats(&mut self) -> Vec<Notice> {
        let is_new = mem::replace(&mut self.repeated, self.released) < self.released;
        if is_new { self.repeats.after(self.released) } else { Vec::new() }
    }

    /// The time at which the oldest held reply started waiting.
    pub(crate) fn waits_since(&self) -> Option<Duration> {
        self.held.front().map(|held| held.since)
    }

    /// Decides what to do with the connection after writing its replies.
    pub(crate) fn next(&self) -> Next {
        let can_execute = !self.is_behind() && (self.left || self.has_more());
        let can_read_ahead = self.needs_backlog() && self.backlog.has_room();
        if self.has_overflowed {
            Next::Close
        } else if !self.route.parses_requests() {
            match &self.route {
                Route::Relayed(link) if link.has_work(self) => Next::Again,
                Route::Draining | Route::Drained(_) if self.has_more() => Next::Again,
                Route::Drained(_) if self.closing => Next::Close,
                _ => Next::Wait,
            }
        } else if self.blocked.is_some() {
            Next::Wait
        } else if self.closing && !self.left && self.replies.is_empty() && self.stream.is_flushed() {
            Next::Close
        } else if can_execute || can_read_ahead {
            Next::Again
        } else {
            Next::Wait
        }
    }

    /// Takes the reply buffer if it is empty, so that another connection can reuse it.
    pub(crate) fn spare(&mut self) -> Option<Vec<u8>> {
        (self.replies.is_empty() && self.replies.capacity() > 0).then(|| mem::take(&mut self.replies))
    }

    /// Sends as many replies as the socket accepts.
    pub(crate) fn write(&mut self) -> io::Result<()> {
        // First flush any data that the TLS layer has buffered from an earlier write.
        match self.stream.flush() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            flushed => flushed?,
        }
        let end = self.end();
        while self.taken < end {
            match self.stream.write(&self.replies[self.taken..end]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(length) => {
                    self.taken += length;
                    self.stalled_since = None;
                    self.was_active = true;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if self.taken == self.replies.len() {
            self.taken = 0;
            self.discards = 0;
            self.has_invalidations = false;
            self.replies.clear();
            // Release the memory that a large reply needed.
            self.replies.shrink_to(PIECE);
            if matches!(self.route, Route::Draining) && self.blocked.is_none() && self.stream.is_flushed() {
                self.route = Route::Drained(Instant::now());
                self.stream.announce_end();
                self.stream.socket().shutdown(Shutdown::Write)?;
            }
        } else if self.taken > PIECE && self.taken > self.replies.len() / 2 {
            self.replies.drain(..self.taken);
            for held in &mut self.held {
                held.from -= self.taken;
            }
            self.discards = self.discards.saturating_sub(self.taken);
            self.taken = 0;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::sync::Arc;

    use cache::map::{Incarnation, Map, Proposal};
    use cache::replication::{CommandOutcome, Node};
    use raft::{Bugs, Index, NodeId};

    use super::*;

    /// Returns the `Wait` of an unacknowledged reply.
    fn wait() -> Wait {
        let (node, incarnation, address) = (NodeId(1), Incarnation(1), String::new());
        let register = Proposal::Register { node, incarnation, replaces: None, address, founders: 1 };
        let mut map = Map::new(1);
        assert!(map.apply(Index(1), &register, Bugs::none()));
        let mut node = Node::new(node, incarnation, 1, Bugs::none());
        node.learn(&Arc::new(map)).unwrap();
        let read = cache::Command::parse(&["GET", "k"].map(Bytes::from), Millis(0)).unwrap();
        match node.execute(read, Millis(0), &mut Vec::new()) {
            CommandOutcome::Replied(Some(wait)) => wait,
            other => panic!("{other:?}"),
        }
    }

    /// An invalidation overtakes two held replies, which may contain the stale value. It must be repeated
    /// after each reply is released, so that the client doesn't cache that value.
    #[test]
    fn invalidation_is_sent_before_and_after_held_replies() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        client.set_nonblocking(true).unwrap();
        let backlog = Backlog::new(crate::backlog::Budget::new(None));
        let mut connection =
            Connection::new(Stream::plain(TcpStream::from_std(client)), 1, Millis(0), backlog);
        connection.replies.extend_from_slice(b"sent first second");
        connection.hold(5, wait(), Duration::ZERO);
        connection.hold(11, wait(), Duration::ZERO);
        let notice = Notice::Key(Bytes::from_static(b"k"));
        connection.repeat_later(std::slice::from_ref(&notice));
        connection.insert(b"discard! ", false, usize::MAX);
        assert_eq!(connection.replies, b"sent discard! first second");
        let mut responses = [Progress::Free, Progress::Waiting].into_iter();
        assert!(connection.release(|_| responses.next().unwrap()));
        assert_eq!(connection.repeats(), std::slice::from_ref(&notice));
        connection.insert(b"discard! ", false, usize::MAX);
        connection.write().unwrap();
        assert_eq!(connection.taken, "sent discard! first discard! ".len());
        assert!(connection.release(|_| Progress::Free));
        assert_eq!((connection.repeats(), connection.has_repeats()), (vec![notice], false));
    }
}
