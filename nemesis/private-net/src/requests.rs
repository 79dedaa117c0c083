//! Follows the TCP connections between roles, and holds a connection when one of its requests gets a fault.
//!
//! Frames are inspected as their sender emits them, before any fault of the wire. Each byte is parsed once
//! and in order, so a retransmission never counts as another request. No byte is forwarded before it is
//! parsed.
//!
//! A held connection forwards nothing in either direction. It is then either resumed, which delivers its
//! frames in order, or reset. A connection that was reset keeps rejecting frames, so a retransmission can't
//! undo the loss.

mod excerpt;

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use nemesis::{Access, Link, RequestTraps};

pub use self::excerpt::Excerpt;
use self::excerpt::Exchanges;
use crate::frame::{ACK, FIN, Ports, RST, SYN, Segment};
use crate::naming::{Conversation, Endpoints, EventKind};

/// The maximum number of connections to track. At the limit, the least recently used connection is evicted,
/// preferring those that aren't fully open.
const MAX_CONNECTIONS: usize = 8192;
/// The maximum number of frames to buffer per held connection. Further frames are dropped, and TCP
/// retransmits them.
const MAX_HELD_FRAMES: usize = 256;
/// The maximum number of request excerpts to store. Further faults are recorded without an excerpt.
const MAX_EXCERPTS: usize = 4096;
/// A connection that isn't fully open is forgotten after being idle for this long.
const LINGER: Duration = Duration::from_secs(30);

/// The way in which a held connection is released.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Release {
    /// The held frames arrive, and the connection continues.
    Resume,
    /// The held frames are lost, and both ends get a reset.
    Reset,
}

/// The result of inspecting a frame.
pub(crate) enum Decision {
    Forward,
    Held,
    Drop(&'static str),
    Reject,
}

/// Identifies a connection by its link and ports, in the direction from client to server.
type ConnectionId = (Link, Ports);
type Frame = (Link, Vec<u8>);
type Redact = Box<dyn Fn(&str) -> String + Send>;

pub(crate) struct Follower {
    pub(crate) traps: RequestTraps,
    redact: Redact,
    connections: BTreeMap<ConnectionId, Connection>,
    endpoints: BTreeMap<Link, Endpoints>,
    /// The connections that request traps are holding, by hit ID. A hit is one triggering of a trap.
    pub(crate) held: BTreeMap<u64, ConnectionId>,
    /// The bytes captured from each trapped request whose connection has been released, by hit ID.
    pub(crate) excerpts: BTreeMap<u64, Excerpt>,
    next_cleanup: Duration,
}

struct Connection {
    initial_sequence: u32,
    client: Stream,
    server: Stream,
    conversation: Conversation,
    exchanges: Exchanges,
    state: State,
    has_data: bool,
    last_used: Duration,
}

enum State {
    Open,
    Held { frames: Vec<Frame>, reset: Frame, is_push: bool },
    Reset,
}

/// One direction of a connection.
#[derive(Default)]
struct Stream {
    /// The sequence number of the first byte that hasn't been parsed, or `None` before the SYN.
    next: Option<u32>,
    is_closed: bool,
}

impl Stream {
    /// Returns the bytes of a segment that are new, or `None` if earlier bytes are missing.
    fn accept<'a>(&mut self, segment: Segment<'a>) -> Option<&'a [u8]> {
        let start = segment.sequence_number().wrapping_add(u32::from(segment.has(SYN)));
        if segment.has(SYN) {
            self.next.get_or_insert(start);
        }
        let Some(next) = &mut self.next else { return Some(&[]) };
        // Sequence numbers wrap around, so only the sign of their difference gives their order.
        let Ok(known) = usize::try_from(next.wrapping_sub(start).cast_signed()) else {
            return segment.data.is_empty().then_some(segment.data);
        };
        let new = segment.data.get(known..).unwrap_or_default();
        *next = next.wrapping_add(u32::try_from(new.len()).expect("packets are short"));
        self.is_closed |= segment.has(FIN);
        Some(new)
    }
}

impl Follower {
    pub(crate) fn new(traps: RequestTraps, redact: Redact) -> Follower {
        Follower {
            traps,
            redact,
            connections: BTreeMap::new(),
            endpoints: BTreeMap::new(),
            held: BTreeMap::new(),
            excerpts: BTreeMap::new(),
            next_cleanup: LINGER,
        }
    }

    pub(crate) fn inspect(&mut self, now: Duration, link: Link, frame: &[u8]) -> Decision {
        let Some(segment) = Segment::parse(frame) else { return Decision::Forward };
        let (source, destination) = segment.ports();
        let outgoing = (link, (source, destination));
        if segment.has(SYN) && !segment.has(ACK) && self.traps.watches(link) {
            self.open(now, outgoing, segment.sequence_number());
        }
        let is_from_client = self.connections.contains_key(&outgoing);
        let id = if is_from_client { outgoing } else { (link.reverse(), (destination, source)) };
        let Some(connection) = self.connections.get_mut(&id) else { return Decision::Forward };
        connection.last_used = now;
        match &mut connection.state {
            State::Open => {}
            State::Reset => return Decision::Reject,
            State::Held { frames, .. } if frames.len() < MAX_HELD_FRAMES => {
                frames.push((link, frame.to_vec()));
                return Decision::Held;
            }
            State::Held { .. } => return Decision::Drop("dropped: its connection is held"),
        }

        // Drop a segment that follows a gap, because bytes must be parsed in order. The sender will
        // retransmit it along with the missing segment.
        let stream = if is_from_client { &mut connection.client } else { &mut connection.server };
        let Some(data) = stream.accept(segment) else { return Decision::Drop("dropped: out of order") };
        if !data.is_empty() && !mem::replace(&mut connection.has_data, true) {
            self.traps.on_data(id.0);
        }
        let events = match data {
            [] => Vec::new(),
            _ if is_from_client => connection.conversation.client_sent(now, data),
            // Ignore responses once the client has closed its side, because it is no longer waiting for them.
            _ if connection.client.is_closed => Vec::new(),
            _ => connection.conversation.server_sent(now, data),
        };
        connection.exchanges.record(is_from_client, data, &events);
        let hit = events.iter().find_map(|event| {
            let name = (self.redact)(&event.name);
            let hit = match event.kind {
                EventKind::Request(access) => self.traps.on_request(id.0, &name, access),
                EventKind::Response(kind) => self.traps.on_response(id.0, &name, kind),
                // For the traps, a push is a request from the server to the client.
                EventKind::Message => self.traps.on_request(link, &name, Access::Unknown),
            };
            Some((hit?, event.kind))
        });

        if let Some((hit, kind)) = hit {
            let reset = (link, segment.abort(segment.data.len() - data.len()));
            let is_push = kind == EventKind::Message && !is_from_client;
            connection.state = State::Held { frames: vec![(link, frame.to_vec())], reset, is_push };
            self.held.insert(hit, id);
            return Decision::Held;
        }
        if segment.has(RST) || (connection.client.is_closed && connection.server.is_closed) {
            self.connections.remove(&id);
        }
        Decision::Forward
    }

    /// Releases the connection that a trap is holding. Returns the buffered frames, and a TCP reset addressed
    /// to the receiver of the first frame.
    pub(crate) fn release(&mut self, now: Duration, hit: u64, how: Release) -> Option<(Vec<Frame>, Frame)> {
        let id = self.held.remove(&hit)?;
        let connection = self.connections.get_mut(&id)?;
        self.traps.on_release(hit);
        connection.last_used = now;
        let next = if how == Release::Resume { State::Open } else { State::Reset };
        let State::Held { frames, reset, is_push } = mem::replace(&mut connection.state, next) else {
            return None;
        };
        if self.excerpts.len() < MAX_EXCERPTS {
            // Add the other held frames to the excerpt, because a body can follow its headers in a later
            // frame. Work on a copy, because these frames are recorded again if the connection resumes.
            let mut exchanges = connection.exchanges.clone();
            let direction = reset.0;
            let later = frames.iter().skip(1).filter(|(link, _)| *link == direction);
            for segment in later.filter_map(|(_, frame)| Segment::parse(frame)) {
                exchanges.record(direction == id.0, segment.data, &[]);
            }
            self.excerpts.insert(hit, exchanges.into_excerpt(is_push));
        }
        Some((frames, reset))
    }

    fn open(&mut self, now: Duration, id: ConnectionId, initial_sequence: u32) {
        // Ignore a retransmitted SYN, and never replace a held connection. A SYN with a different sequence
        // number starts a new connection on the same ports.
        let known = self.connections.get(&id);
        if known.is_some_and(|known| known.initial_sequence == initial_sequence || known.is_held()) {
            return;
        }
        self.make_room(now);
        let connection = Connection {
            initial_sequence,
            client: Stream::default(),
            server: Stream::default(),
            conversation: Conversation::new(self.endpoints.entry(id.0).or_default().clone()),
            exchanges: Exchanges::default(),
            state: State::Open,
            has_data: false,
            last_used: now,
        };
        self.connections.insert(id, connection);
    }

    fn make_room(&mut self, now: Duration) {
        if now >= self.next_cleanup {
            self.next_cleanup = now + LINGER;
            self.connections
                .retain(|_, connection| connection.is_in_use() || now < connection.last_used + LINGER);
        }
        if self.connections.len() >= MAX_CONNECTIONS {
            let candidates = self.connections.iter().filter(|(_, connection)| !connection.is_held());
            let oldest =
                candidates.min_by_key(|(_, connection)| (connection.is_in_use(), connection.last_used));
            if let Some((&id, _)) = oldest {
                self.connections.remove(&id);
            }
        }
    }
}

impl Connection {
    fn is_held(&self) -> bool {
        matches!(self.state, State::Held { .. })
    }

    fn is_in_use(&self) -> bool {
        match self.state {
            State::Open => self.server.next.is_some() && !self.client.is_closed && !self.server.is_closed,
            State::Held { .. } => true,
            State::Reset => false,
        }
    }
}

#[cfg(test)]
mod tests;
