//! Faults on a one-way link between two hosts: frame loss, delay and duplication.
//!
//! TCP doubles its retransmission timeout after each loss, so a connection that was cut for 30 s would stay
//! silent for another 20 s. To avoid this, a wire keeps the latest lost segment of each connection and
//! delivers it on heal. The receiver's response ends the backoff. A real network can do the same by
//! delivering one packet late.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use nemesis::{ConnectionCounts, LinkConditions, LinkCounts, LinkTraffic, PacketCounts, Sever};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::frame::{ACK, FIN, Ports, SYN, Segment, is_udp};

/// The maximum number of TCP connections to track per link. After a heal, any further connections recover
/// through normal retransmission.
const MAX_CONNECTIONS: usize = 4096;
/// The maximum queueing delay on a rate-limited link. Excess frames are dropped, as in a router.
const MAX_BACKLOG: Duration = Duration::from_millis(500);
/// The minimum and maximum extra delay of a reordered frame, and below, of a duplicate. The values match the
/// simulator's.
const REORDERED: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(25)];
const DUPLICATE: [Duration; 2] = [Duration::ZERO, Duration::from_millis(100)];

/// Counts of the effects of a link's conditions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Disturbed {
    /// The effects on packets.
    pub packets: PacketCounts,
    /// The effects on TCP connections.
    pub connections: ConnectionCounts,
}

/// The outcome of sending a frame.
pub(crate) enum Fate {
    /// The frame is dropped.
    Lost,
    /// The frame is dropped, and its connection is reset.
    Refused,
    /// The frame arrives at `at`, optionally split into pieces of `slice` bytes and duplicated at `again`.
    Arrives { at: Duration, slice: Option<usize>, again: Option<Duration> },
}

/// A one-way link between two hosts, and its active faults.
pub(crate) struct Wire {
    /// The delay without any fault.
    pub(crate) length: Duration,
    cut: Option<Cut>,
    disturbance: Option<Disturbance>,
    /// The latest lost segments of each connection, to deliver on heal. The key's flag is true for a segment
    /// that TCP would retransmit, and false for others, such as a bare ACK.
    lost: BTreeMap<(Ports, bool), Vec<u8>>,
    rng: ChaCha8Rng,
    /// When the sender last sent data or tried to connect.
    last_used: Option<Duration>,
    is_call: bool,
}

struct Cut {
    how: Sever,
    connections: BTreeSet<Ports>,
    bytes: u64,
}

#[derive(Default)]
struct Disturbance {
    conditions: LinkConditions,
    counts: Disturbed,
    connections: BTreeMap<Ports, Connection>,
    /// The time at which a rate-limited link finishes sending its queued frames.
    free: Duration,
    /// The latest arrival time so far, ignoring reordering.
    latest: Duration,
}

#[derive(Clone, Copy)]
enum Connection {
    Spared,
    Affected { first_data: Option<Duration> },
    Reset,
}

impl Wire {
    pub(crate) fn new(length: Duration, rng: ChaCha8Rng) -> Wire {
        Wire {
            length,
            cut: None,
            disturbance: None,
            lost: BTreeMap::new(),
            rng,
            last_used: None,
            is_call: false,
        }
    }

    /// Records a frame if it shows that a program is active. The kernel sends acknowledgements, resets and
    /// keepalives even for a program that is paused or dead.
    pub(crate) fn observe(&mut self, now: Duration, frame: &[u8]) {
        let segment = Segment::parse(frame);
        // A SYN shows that the sender is a client of the receiver. UDP doesn't distinguish requests from
        // responses, so every datagram counts too.
        let is_call = is_udp(frame) || segment.is_some_and(|segment| segment.has(SYN) && !segment.has(ACK));
        self.is_call |= is_call;
        if is_call || segment.is_some_and(|segment| !segment.data.is_empty()) {
            self.last_used = Some(now);
        }
    }

    pub(crate) fn traffic(&self, now: Duration) -> Option<LinkTraffic> {
        Some(LinkTraffic::new(self.is_call, now.saturating_sub(self.last_used?)))
    }

    pub(crate) fn partition(&mut self, how: Sever) {
        self.cut = Some(Cut { how, connections: BTreeSet::new(), bytes: 0 });
    }

    pub(crate) fn heal_partition(&mut self) -> LinkCounts {
        let Some(Cut { how, connections, bytes }) = self.cut.take() else { return LinkCounts::default() };
        let counts = LinkCounts { bytes, ..LinkCounts::default() };
        match how {
            Sever::Hold => LinkCounts { held: connections.len() as u64, ..counts },
            Sever::Cut => LinkCounts { rejected: connections.len() as u64, ..counts },
        }
    }

    pub(crate) fn disturb(&mut self, conditions: LinkConditions) {
        self.disturbance = Some(Disturbance { conditions, ..Disturbance::default() });
    }

    pub(crate) fn calm(&mut self) {
        self.disturbance = None;
    }

    /// Returns the effect counters, if the wire has link conditions.
    pub(crate) fn counts(&mut self) -> Option<&mut Disturbed> {
        self.disturbance.as_mut().map(|disturbance| &mut disturbance.counts)
    }

    /// Removes and returns the latest dropped TCP segments of each connection, so that they can be delivered
    /// after a heal.
    pub(crate) fn take_lost(&mut self) -> Vec<Vec<u8>> {
        mem::take(&mut self.lost).into_values().collect()
    }

    /// Drops the frame if the wire is cut, and returns the kind of cut.
    pub(crate) fn stop(&mut self, frame: &[u8]) -> Option<Sever> {
        let cut = self.cut.as_mut()?;
        let segment = Segment::parse(frame);
        if cut.connections.len() < MAX_CONNECTIONS {
            cut.connections.extend(segment.map(Segment::ports));
        }
        let how = cut.how;
        if how == Sever::Hold || segment.is_none() {
            cut.bytes += frame.len() as u64;
            self.keep(frame);
        }
        Some(how)
    }

    /// Applies the link conditions to a frame that is sent at `now`.
    pub(crate) fn fate(&mut self, now: Duration, frame: &[u8]) -> Fate {
        let usual = now + self.length;
        let fate =
            self.disturbance.as_mut().and_then(|disturbance| disturbance.fate(usual, frame, &mut self.rng));
        if matches!(fate, Some(Fate::Lost)) {
            self.keep(frame);
        }
        fate.unwrap_or(Fate::Arrives { at: usual, slice: None, again: None })
    }

    fn keep(&mut self, frame: &[u8]) {
        let Some(segment) = Segment::parse(frame) else { return };
        let key = (segment.ports(), segment.length() > 0);
        if self.lost.len() < 2 * MAX_CONNECTIONS || self.lost.contains_key(&key) {
            self.lost.insert(key, frame.to_vec());
        }
    }
}

impl Disturbance {
    /// Decides the fate of a frame that would normally arrive at `usual`. Returns `None` if its connection is
    /// unaffected.
    fn fate(&mut self, usual: Duration, frame: &[u8], rng: &mut ChaCha8Rng) -> Option<Fate> {
        let LinkConditions { delay, jitter, loss, duplicate, reorder, slice, close, .. } = self.conditions;
        let segment = Segment::parse(frame);
        match segment.map(|segment| self.connection(usual, segment, rng)) {
            Some(Connection::Spared) => return None,
            Some(Connection::Reset) => return Some(Fate::Refused),
            Some(Connection::Affected { .. }) | None => {}
        }
        let Some(turn) = self.turn(usual, frame.len()).filter(|_| !happens(loss, rng)) else {
            self.counts.packets.lost += 1;
            return Some(Fate::Lost);
        };
        let Disturbed { packets, connections } = &mut self.counts;
        // Never let jitter reorder frames, so that only the `reorder` setting controls reordering.
        self.latest =
            self.latest.max(turn + delay.duration() + between([Duration::ZERO, jitter.duration()], rng));
        let mut at = self.latest;
        if happens(reorder, rng) {
            at += between(REORDERED, rng);
        }
        if !close.is_zero() && segment.is_some_and(|segment| segment.has(FIN)) {
            at += close.duration();
            connections.ended_late += 1;
        }
        let again = happens(duplicate, rng).then(|| at + between(DUPLICATE, rng));
        let data = segment.filter(|segment| !segment.has(SYN)).map_or(0, |segment| segment.data.len());
        let slice = usize::try_from(slice).ok().filter(|size| (1..data).contains(size));
        packets.delayed += u64::from(at > usual);
        packets.duplicated += u64::from(again.is_some());
        if data > 0 && (at > usual || slice.is_some()) {
            connections.pieces += data.div_ceil(slice.unwrap_or(data)) as u64;
            connections.bytes += data as u64;
        }
        Some(Fate::Arrives { at, slice, again })
    }

    /// Returns the time at which a frame clears the rate limiter, or `None` if the limiter drops it.
    fn turn(&mut self, now: Duration, bytes: usize) -> Option<Duration> {
        let Some(kilobytes) = self.conditions.rate else { return Some(now) };
        let takes = Duration::from_millis(bytes as u64).checked_div(kilobytes)?;
        (self.free <= now + MAX_BACKLOG).then(|| {
            self.free = self.free.max(now) + takes;
            self.free
        })
    }

    /// Returns whether the fault affects, spares or has reset this segment's connection. For a new
    /// connection, decides at random whether it is affected.
    fn connection(&mut self, now: Duration, segment: Segment<'_>, rng: &mut ChaCha8Rng) -> Connection {
        let LinkConditions { connections: share, reset, .. } = self.conditions;
        if self.connections.len() > MAX_CONNECTIONS {
            self.connections.pop_first();
        }
        if segment.has(SYN) {
            self.connections.remove(&segment.ports());
        }
        let sample = || {
            if happens(share, rng) { Connection::Affected { first_data: None } } else { Connection::Spared }
        };
        let connection = self.connections.entry(segment.ports()).or_insert_with(sample);
        if let (Connection::Affected { first_data }, Some(after)) = (&mut *connection, reset)
            && !segment.data.is_empty()
            && now >= *first_data.get_or_insert(now) + after.duration()
        {
            *connection = Connection::Reset;
            self.counts.connections.reset += 1;
        }
        *connection
    }
}

fn happens(percent: u8, rng: &mut ChaCha8Rng) -> bool {
    rng.random_range(0..100) < percent
}

fn between([min, max]: [Duration; 2], rng: &mut ChaCha8Rng) -> Duration {
    rng.random_range(min..=max)
}
