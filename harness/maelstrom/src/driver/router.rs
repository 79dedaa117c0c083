//! The simulated network, which decides whether and when each message arrives.
//!
//! As in Maelstrom, a message whose `src` or `dest` is a client has no latency and ignores partitions, even
//! if a node forwarded it. Messages to and from services have latency, but also ignore partitions. Partitions
//! are applied at arrival time. Loss, delay and duplication apply to any message that one node sends to
//! another, regardless of its `src`.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::driver::SECOND;
use crate::driver::journal::Fate;
use crate::driver::message::{Address, Message};
use crate::driver::random::{Stream, real, whole};
use crate::driver::script::Fault;
use crate::driver::settings::{Distribution, DriverSettings};

/// The placeholder arrival time of a held message.
const HELD: u64 = u64::MAX;
/// The minimum percentage of role-change messages, such as votes, that [`Fault::Hold`] holds back.
const HELD_VOTES: u32 = 30;
/// The minimum time to hold a message.
const MIN_HOLD: u64 = SECOND;

/// One in-flight copy of a message.
pub(crate) struct Packet {
    pub(crate) id: u64,
    pub(crate) message: Rc<Message>,
    pub(crate) kind: Arc<str>,
    /// The delivery status to record on arrival, unless a partition drops the packet or its receiver is down.
    pub(crate) fate: Fate,
    /// The index of the message's journal entry, or `None` if the journal was full.
    pub(crate) entry: Option<usize>,
}

/// A message that is held until its receiver repeats the request, for example in a later election.
struct Held {
    since: u64,
    /// The type of the request that the held message presumably replies to: the last message in the opposite
    /// direction.
    request: Option<Arc<str>>,
}

/// The arrival time and fate of one copy of a message.
#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub(crate) arrival: u64,
    pub(crate) fate: Fate,
    /// True if a fault dropped, delayed or duplicated this copy.
    pub(crate) is_disturbed: bool,
}

pub(crate) struct Router<'a> {
    settings: &'a DriverSettings,
    /// The packets in flight, ordered by arrival time and then by sequence number.
    in_flight: BTreeMap<(u64, u64), Packet>,
    packets: u64,
    bytes: usize,
    links: BTreeMap<(Address, Address), ChaCha8Rng>,
    /// The faults that are active, by their positions in the script.
    pub(crate) faults: BTreeMap<usize, Fault>,
    /// The time of the latest node-to-node message in whole seconds, and the number of messages that each
    /// node has sent. The counts are halved every second.
    activity: (u64, Vec<u64>),
    /// The packets that a `Hold` fault has delayed, by sequence number. Partitions don't drop them, as if
    /// they had been buffered until the network healed.
    held: BTreeMap<u64, Held>,
    /// The type of the last message on each link.
    last_kinds: BTreeMap<(Address, Address), Arc<str>>,
    releases: ChaCha8Rng,
}

impl<'a> Router<'a> {
    pub(crate) fn new(settings: &'a DriverSettings) -> Router<'a> {
        let (in_flight, links, faults, held, last_kinds) = Default::default();
        let activity = (0, vec![0; settings.nodes.len()]);
        let releases = Stream::Release.of(settings.seed);
        Router {
            settings,
            in_flight,
            packets: 0,
            bytes: 0,
            links,
            faults,
            activity,
            held,
            last_kinds,
            releases,
        }
    }

    /// Routes a message that is sent now. Returns a second route if the message is duplicated.
    pub(crate) fn route(&mut self, now: u64, message: &Message, changes_role: bool) -> [Option<Route>; 2] {
        let mut route = Route { arrival: now, fate: Fate::Delivered, is_disturbed: false };
        let between_nodes = match (message.from, message.dest) {
            (Address::Node(from), Address::Node(to)) if from != to => Some(from),
            _ => None,
        };
        if let Some(sender) = between_nodes {
            self.count(now, sender);
        } else if message.involves_client() {
            return [Some(route), None];
        }

        let DriverSettings { seed, latency, distribution, nodes, .. } = self.settings;
        let number = |address| match address {
            Address::Node(position) | Address::Client(position) => position,
            Address::Service(service) => nodes.len() + service as usize,
        };
        let stream = Stream::Link(number(message.from), number(message.dest));
        let rng = self.links.entry((message.from, message.dest)).or_insert_with(|| stream.of(*seed));
        if !message.involves_client() {
            route.arrival += match distribution {
                Distribution::Constant => *latency,
                Distribution::Uniform => rng.random_range(0..=2 * latency),
                Distribution::Exponential => whole(-real(*latency) * (1.0 - rng.random::<f64>()).ln()),
            };
        }

        let mut duplicate = None;
        let mut is_held = false;
        for fault in self.faults.values().filter(|_| between_nodes.is_some()) {
            match *fault {
                Fault::Loss { percent } if rng.random_range(0..100) < percent => {
                    route = Route { fate: Fate::Lost, is_disturbed: true, ..route };
                }
                Fault::Late { percent, max_delay } if rng.random_range(0..100) < percent => {
                    route.arrival += rng.random_range(0..=max_delay);
                    route.is_disturbed = true;
                }
                Fault::Duplicates { percent, max_delay } if rng.random_range(0..100) < percent => {
                    let arrival = route.arrival + rng.random_range(0..=max_delay);
                    duplicate = Some(Route { arrival, fate: Fate::Duplicate, is_disturbed: true });
                }
                Fault::Hold { percent } => {
                    // Hold role-change messages, such as votes, more often. They are rare, and the likeliest
                    // to expose a bug if they arrive in a later election.
                    let percent = if changes_role { percent.max(HELD_VOTES) } else { percent };
                    is_held |= rng.random_range(0..100) < percent;
                }
                _ => {}
            }
        }
        if is_held && route.fate != Fate::Lost {
            route = Route { arrival: HELD, is_disturbed: true, ..route };
        }
        [Some(route), duplicate]
    }

    /// Releases held replies when `receiver` repeats a request of type `kind`. Each reply that has been held
    /// for at least `MIN_HOLD` is released with probability 1/2.
    pub(crate) fn release(&mut self, now: u64, receiver: usize, kind: &Arc<str>) {
        for ((_, order), packet) in self.in_flight.split_off(&(HELD, 0)) {
            let Held { since, request } = &self.held[&order];
            let is_awaited = packet.message.dest == Address::Node(receiver)
                && request.as_ref().is_none_or(|request| request == kind);
            // Hold for at least `MIN_HOLD`, because an immediate retry still belongs to the same election.
            let is_due = is_awaited && now - since >= MIN_HOLD && self.releases.random();
            self.in_flight.insert((if is_due { now } else { HELD }, order), packet);
        }
    }

    pub(crate) fn release_all(&mut self, now: u64) {
        for ((_, order), packet) in self.in_flight.split_off(&(HELD, 0)) {
            self.in_flight.insert((now, order), packet);
        }
    }

    pub(crate) fn enqueue(&mut self, now: u64, arrival: u64, packet: Packet) {
        self.packets += 1;
        let Message { from, dest, .. } = *packet.message;
        if arrival == HELD {
            let request = self.last_kinds.get(&(dest, from)).cloned();
            self.held.insert(self.packets, Held { since: now, request });
        }
        if let (Address::Node(_), Address::Node(_)) = (from, dest) {
            self.last_kinds.insert((from, dest), Arc::clone(&packet.kind));
        }
        self.bytes += packet.message.body.len();
        self.in_flight.insert((arrival, self.packets), packet);
    }

    /// The total size of the message bodies in flight.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn next_arrival(&self) -> Option<u64> {
        self.in_flight.keys().next().map(|(arrival, _)| *arrival).filter(|arrival| *arrival != HELD)
    }

    /// Removes and returns the next packet that is due by `now`. Marks it as `Fate::Cut` if a partition
    /// blocks it.
    pub(crate) fn arrive(&mut self, now: u64) -> Option<Packet> {
        let ((_, order), mut packet) =
            self.in_flight.first_entry().filter(|first| first.key().0 <= now)?.remove_entry();
        let was_held = self.held.remove(&order).is_some();
        self.bytes -= packet.message.body.len();
        if let (Address::Node(from), Address::Node(to)) = (packet.message.src, packet.message.dest) {
            let from = self.settings.nodes[from];
            let to = self.settings.nodes[to];
            if !was_held && self.faults.values().any(|fault| fault.cuts(from, to)) {
                packet.fate = Fate::Cut;
            }
        }
        Some(packet)
    }

    fn count(&mut self, now: u64, sender: usize) {
        let (second, counts) = &mut self.activity;
        let age = (now / SECOND - *second).min(63);
        if age > 0 {
            for count in counts.iter_mut() {
                *count >>= age;
            }
            *second = now / SECOND;
        }
        counts[sender] += 1;
    }

    /// The node that has lately sent the most messages to other nodes. In most protocols, that is the leader.
    pub(crate) fn busiest(&self) -> usize {
        let counts = &self.activity.1;
        (0..counts.len()).max_by_key(|node| counts[*node]).expect("a run has a node")
    }
}
