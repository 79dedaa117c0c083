//! Replication streams between cache processes. Mirrors the connection handling of `cache-server`, without
//! sockets.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use cache::effect::Effect;
use cache::map::Incarnation;
use cache::mutation::Mutation;
use cache::replication::{Action, Frame, Hello, Parcel, Update};
use litemap::LiteMap;
use raft::NodeId;

/// The time between two attempts to connect.
const RETRY: Duration = Duration::from_millis(100);
/// A connection is replaced when nothing was acknowledged over it for this long.
const STUCK: Duration = Duration::from_secs(2);

/// A message on a connection between two processes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum PeerMessage {
    Hello(Hello),
    Message(Frame),
}

impl fmt::Display for PeerMessage {
    /// Formats the message as one line of a trace.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PeerMessage::Hello(hello) => write!(f, "Hello map={} received={}", hello.map, hello.taken),
            PeerMessage::Message(Frame::Ack { number, map }) => write!(f, "Acked {number} map={map}"),
            PeerMessage::Message(Frame::Batch(Parcel { number, map, confirmed, parts, .. })) => {
                let kind = if parts.is_empty() { "Heartbeat" } else { "Batch" };
                write!(f, "{kind} {number} map={map} confirmed={confirmed}")?;
                parts.iter().try_for_each(|part| part_of(part, f))
            }
        }
    }
}

fn part_of(update: &Update, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if update.is_stop_notice() {
        return f.write_str("; shutting down");
    }
    let Update { shard, since, what, .. } = update;
    write!(f, "; shard {shard} in term {since}: ")?;
    match what {
        Action::Record { seq, effects } => {
            write!(f, "record {seq}")?;
            effects.iter().try_for_each(|effect| effect_of(effect, f))
        }
        Action::Shrink(share) => write!(f, "has to shrink by {share} millionths"),
        Action::Takeover { base, tail } => write!(f, "takeover after record {base}, {} more", tail.len()),
        Action::Copy { seq, piece, content, last } => {
            let last = if *last { ", the last" } else { "" };
            write!(f, "copy at record {seq}, piece {piece} with {} keys{last}", content.len())
        }
        other @ Action::Publish { .. } => write!(f, "{other:?}"),
    }
}

fn effect_of(mutation: &Mutation, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if let Mutation::Database(effect) = mutation {
        return write!(f, " {effect:?}");
    }
    let Mutation::Key(effect) = mutation else {
        return write!(f, " members of {} changed", text(mutation.key().map_or(&[], |key| key)));
    };
    match effect {
        Effect::Put { key, value, .. } => write!(f, " {}={}", text(key), text(value)),
        Effect::Append { key, more } => write!(f, " {}+={}", text(key), text(more)),
        Effect::Expires { key, .. } => write!(f, " {} expires", text(key)),
        Effect::Removed(key) | Effect::Expired(key) | Effect::Evicted(key) => {
            write!(f, " {} removed", text(key))
        }
        Effect::Overwrite { key, .. } | Effect::Fields { key, .. } => write!(f, " {} changed", text(key)),
        Effect::Copied { key, from, .. } => write!(f, " {} copied to {}", text(from), text(key)),
        Effect::Cleared => f.write_str(" all removed"),
    }
}

/// The stream to a peer. It keeps unacknowledged batches, and resends them on each new connection.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) incarnation: Incarnation,
    batches: VecDeque<(u64, Frame)>,
    /// The ID of the current connection, or `None` while disconnected.
    connection: Option<u64>,
    dialled: Option<Duration>,
    /// The number of the oldest unacknowledged batch, and the time at which it became the oldest.
    oldest: Option<(u64, Duration)>,
}

impl Outgoing {
    pub(super) fn new(incarnation: Incarnation) -> Outgoing {
        Outgoing { incarnation, batches: VecDeque::new(), connection: None, dialled: None, oldest: None }
    }

    /// Adds a message to the stream. If connected, returns the connection and the message to send on it.
    pub(super) fn push(&mut self, message: Frame) -> Option<(u64, PeerMessage)> {
        if let Frame::Batch(batch) = &message {
            self.batches.push_back((batch.number, message.clone()));
        }
        // An ack can be dropped while disconnected, because the next `Hello` carries the same information.
        self.connection.map(|connection| (connection, PeerMessage::Message(message)))
    }

    /// Drops the batches up to this number, which the other process has acknowledged.
    pub(super) fn acked(&mut self, number: u64) {
        while self.batches.pop_front_if(|(batch, _)| *batch <= number).is_some() {}
    }

    /// Drops the current connection if its number is at most `upto`.
    pub(super) fn broken(&mut self, upto: u64) {
        self.connection = self.connection.filter(|connection| *connection > upto);
    }

    /// True if it is time to connect. Drops the current connection first if acks have stopped arriving.
    pub(super) fn is_due(&mut self, now: Duration) -> bool {
        let oldest = self.batches.front().map(|(number, _)| *number);
        if oldest != self.oldest.map(|(number, _)| number) {
            self.oldest = oldest.map(|number| (number, now));
        }
        let dialled = self.dialled.unwrap_or_default();
        let waits_since = self.oldest.map_or(now, |(_, since)| since.max(dialled));
        if now.saturating_sub(waits_since) > STUCK {
            self.connection = None;
        }
        self.connection.is_none() && self.dialled.is_none_or(|dialled| now.saturating_sub(dialled) >= RETRY)
    }

    /// Opens a connection. Returns the messages to send: `Hello`, then every unacknowledged batch.
    pub(super) fn dial(&mut self, connection: u64, hello: Hello, now: Duration) -> Vec<PeerMessage> {
        self.connection = Some(connection);
        self.dialled = Some(now);
        let batches = self.batches.iter().map(|(_, batch)| PeerMessage::Message(batch.clone()));
        std::iter::once(PeerMessage::Hello(hello)).chain(batches).collect()
    }
}

/// The streams from other processes, by node.
#[derive(Debug, Default)]
pub(super) struct Incoming(LiteMap<NodeId, Stream>);

/// The latest connection from a node.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) connection: u64,
    /// The sender's incarnation, from its `Hello`.
    pub(super) from: Incarnation,
    /// Unprocessed messages, oldest first. The first may be waiting for this node to receive a newer cluster
    /// map.
    pub(super) waiting: VecDeque<Frame>,
}

impl Incoming {
    /// Queues a received message. Returns false if the connection must be closed, because it has been
    /// superseded or didn't start with `Hello`.
    pub(super) fn push(&mut self, from: NodeId, connection: u64, said: PeerMessage) -> bool {
        let known = self.0.get_mut(&from);
        match said {
            PeerMessage::Hello(hello) => {
                if known.is_some_and(|known| known.connection > connection) {
                    return false;
                }
                // `Hello` also serves as an ack.
                let ack = Frame::Ack { number: hello.taken, map: hello.map };
                let stream = Stream { connection, from: hello.from.1, waiting: [ack].into() };
                self.0.insert(from, stream);
                true
            }
            PeerMessage::Message(message) => match known.filter(|known| known.connection == connection) {
                Some(known) => {
                    known.waiting.push_back(message);
                    true
                }
                None => false,
            },
        }
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.0.iter().map(|(node, _)| *node).collect()
    }

    pub(super) fn stream(&mut self, from: NodeId) -> Option<&mut Stream> {
        self.0.get_mut(&from)
    }

    /// Closes the connection from this node, and returns its number.
    pub(super) fn close(&mut self, from: NodeId) -> Option<u64> {
        self.0.remove(&from).map(|stream| stream.connection)
    }
}
