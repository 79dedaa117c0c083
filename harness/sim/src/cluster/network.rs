//! The simulated network: when, and whether, a message between two nodes arrives.
//!
//! Each directed link has its own conditions. Without faults, a message has a short random delay, and the
//! run's settings determine whether links preserve order. Faults delay, drop, duplicate or reorder messages,
//! or cut the link. A cut link either holds messages until it heals, like a connection that retransmits, or
//! drops them, like a broken connection. A cut affects every message that is sent or due to arrive while it
//! lasts.
//!
//! When a process exits, its connections break:
//! * Messages *from* the process may or may not have left the machine. On each link, all of them arrive, or
//!   none, or a prefix.
//! * Messages *to* the process are lost if they had reached its machine. Senders queue the rest, along with
//!   anything that they send during the downtime, and deliver them after the restart. A node may therefore
//!   receive messages meant for its previous process, whose state it has partly forgotten.
//!
//! [`Arriving`] is sampled for both directions at each exit. Links connect slots, and the member in a slot
//! may change, just as the machine behind an address can.
//!
//! A [`Parcel`] that is sent over a connection can be delayed, but is never lost, reordered or duplicated in
//! transit. It only reaches the process that the connection was opened to.

use std::collections::{BTreeSet, VecDeque};

use litemap::LiteMap;
use nemesis::{Link, LinkConditions, NodeId, Sever};
use raft::Envelope;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

/// The maximum number of messages that a cut link or a sender queues. The oldest are dropped first.
const HELD: usize = 4096;

/// The delay of messages without a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkDelay {
    /// The shortest delay, in nanoseconds.
    #[serde(rename = "least", with = "crate::durations::nanoseconds")]
    pub min: u64,
    /// The maximum random delay added to `min`, in nanoseconds. For one message in 64, the added delay is
    /// multiplied by eight.
    #[serde(with = "crate::durations::nanoseconds")]
    pub spread: u64,
    /// Whether links deliver in the order of sending.
    pub ordered: bool,
}

/// The numbers of messages that a partition has held back or dropped on one link.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct CutCounts {
    pub(crate) held: u64,
    pub(crate) rejected: u64,
}

/// How many messages a packet fault has affected on a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct PacketStats {
    pub(crate) lost: u64,
    pub(crate) delayed: u64,
    pub(crate) repeated: u64,
    pub(crate) overtaken: u64,
}

/// A message type that the network can carry.
pub(crate) trait Parcel: Clone {
    /// True if messages use a TCP-like connection, which preserves order, retransmits lost packets, and
    /// closes when either process exits.
    const IN_CONNECTION: bool;
}

impl Parcel for Envelope {
    const IN_CONNECTION: bool = false;
}

/// The retransmission delay for a lost packet on a connection, in nanoseconds.
const RETRANSMIT_DELAY: u64 = 200_000_000;

/// All links of a cluster.
pub(crate) struct Network<L> {
    nodes: usize,
    delay: LinkDelay,
    wires: Vec<Wire<L>>,
    rng: ChaCha8Rng,
    exit_rng: ChaCha8Rng,
}

struct Wire<L> {
    /// The factor by which this link's latency is multiplied.
    slowness: Slowness,
    cut: Option<Sever>,
    cut_counts: CutCounts,
    conditions: Option<LinkConditions>,
    packets: PacketStats,
    /// How many messages were sent; duplicates count as well.
    sent: u64,
    /// The messages in flight with their sequence numbers, oldest first.
    in_flight: VecDeque<(u64, L)>,
    /// The messages that a partition holds back until it heals, by sequence number.
    held: LiteMap<u64, L>,
    /// The arrival time of the latest in-order message.
    last: u64,
    /// The handling of new messages while the receiver is down, or `None` while it is up.
    down: Option<WhileDown>,
    /// The messages that the sender has queued until the receiver restarts.
    waiting: VecDeque<L>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WhileDown {
    /// The sender queues up to [`HELD`] messages.
    Queue,
    /// Messages are dropped, because there is no connection.
    Drop,
}

/// A latency multiplier.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Slowness(pub(crate) u64);

impl Default for Slowness {
    fn default() -> Slowness {
        Slowness(1)
    }
}

/// The planned arrival of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Arrival {
    pub(crate) at: u64,
    /// The message's sequence number on its link.
    pub(crate) number: u64,
}

/// The planned arrivals of a message: none, one, or two if it is duplicated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Arrivals {
    pub(crate) first: Option<Arrival>,
    pub(crate) again: Option<Arrival>,
}

/// The portion of a link's in-flight messages that still arrives when a process exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Arriving {
    /// All in-flight messages arrive.
    All,
    /// No in-flight messages arrive.
    Nothing,
    /// A random prefix of each link's messages arrives.
    First,
}

impl Arriving {
    /// Picks a variant uniformly at random.
    fn draw(rng: &mut ChaCha8Rng) -> Arriving {
        match rng.random_range(0..3) {
            0 => Arriving::All,
            1 => Arriving::Nothing,
            _ => Arriving::First,
        }
    }

    /// Returns how many of a link's `all` messages arrive.
    fn count_of(self, all: usize, rng: &mut ChaCha8Rng) -> usize {
        match self {
            Arriving::All => all,
            Arriving::Nothing => 0,
            Arriving::First => rng.random_range(0..=all),
        }
    }
}

impl<L: Parcel> Network<L> {
    /// Creates a fully connected network. `rng` drives delays and packet faults. `exit_rng` decides which
    /// messages are lost when a process exits.
    pub(crate) fn new(nodes: usize, delay: LinkDelay, rng: ChaCha8Rng, exit_rng: ChaCha8Rng) -> Network<L> {
        let wires = (0..nodes * nodes).map(|_| Wire::default()).collect();
        Network { nodes, delay, wires, rng, exit_rng }
    }

    /// Sends a message and returns its scheduled arrivals. There are none if it is dropped or held.
    pub(crate) fn send(&mut self, now: u64, link: Link, parcel: L) -> Arrivals {
        let index = self.index(link);
        if let Some(kept) = self.wires[index].down {
            if kept == WhileDown::Queue {
                self.wires[index].queue_at_sender(parcel);
            }
            return Arrivals::default();
        }
        if self.wires[index].cut.is_some() {
            let number = self.wires[index].number();
            self.wires[index].hold_or_drop(number, parcel);
            return Arrivals::default();
        }
        let normal_delay = self.normal_delay(index);
        let ordered = self.is_ordered();
        let wire = &mut self.wires[index];
        let Some(conditions) = wire.conditions else {
            let at = wire.in_turn(now + normal_delay, ordered);
            return Arrivals { first: Some(wire.carry(at, parcel)), again: None };
        };
        let mut percent = |share: u8| share > 0 && self.rng.random_range(0..100) < share;
        let mut resent = 0;
        if percent(conditions.loss) {
            wire.packets.lost += 1;
            if !L::IN_CONNECTION {
                return Arrivals::default();
            }
            resent = RETRANSMIT_DELAY;
        }
        let overtaken = percent(conditions.reorder) && !L::IN_CONNECTION;
        let repeated = percent(conditions.duplicate) && !L::IN_CONNECTION;
        let slow = resent + conditions.delay.0 + up_to(conditions.jitter.0, &mut self.rng);
        wire.packets.delayed += u64::from(slow > 0);
        let mut at = now + normal_delay + slow;
        if overtaken {
            // Delay the message by 5 to 25 ms, so that later messages can overtake it.
            at += 5_000_000 + up_to(20_000_000, &mut self.rng);
            wire.packets.overtaken += 1;
        } else {
            at = wire.in_turn(at, ordered);
        }
        wire.packets.repeated += u64::from(repeated);
        let again = repeated.then(|| parcel.clone());
        let first = Some(wire.carry(at, parcel));
        let again = again.map(|again| wire.carry(at + up_to(100_000_000, &mut self.rng), again));
        Arrivals { first, again }
    }

    /// Removes and returns a message that is due to arrive. Returns `None` if the message was lost, or if the
    /// link is partitioned.
    pub(crate) fn on_arrival(&mut self, link: Link, number: u64) -> Option<L> {
        let index = self.index(link);
        let wire = &mut self.wires[index];
        let turn = wire.in_flight.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        let (_, parcel) = wire.in_flight.remove(turn)?;
        if wire.cut.is_some() {
            wire.hold_or_drop(number, parcel);
            return None;
        }
        Some(parcel)
    }

    /// Handles a process exit. Drops some of the in-flight messages to and from the node, and all messages
    /// that it had queued. Returns the number of lost messages.
    pub(crate) fn process_ends(&mut self, node: NodeId) -> u64 {
        let arriving = Arriving::draw(&mut self.exit_rng);
        let mut lost = 0;
        for other in self.all_nodes() {
            let (to, from) = (self.index(Link::new(other, node)), self.index(Link::new(node, other)));
            let reached = Arriving::draw(&mut self.exit_rng);
            let reached = if L::IN_CONNECTION { Arriving::All } else { reached };
            let gone = reached.count_of(self.wires[to].in_flight_count(), &mut self.exit_rng);
            lost += self.wires[to].receiver_ended(gone);
            self.wires[to].down =
                Some(if reached == Arriving::All { WhileDown::Drop } else { WhileDown::Queue });
            let kept = arriving.count_of(self.wires[from].in_flight_count(), &mut self.exit_rng);
            lost += self.wires[from].sender_ended(kept);
            lost += std::mem::take(&mut self.wires[from].waiting).len() as u64;
        }
        lost
    }

    /// Handles a process start by sending the messages that were queued for the node, in order.
    pub(crate) fn process_starts(&mut self, now: u64, node: NodeId) -> Vec<(Link, Arrivals)> {
        let mut in_flight = Vec::new();
        for other in self.all_nodes() {
            let link = Link::new(other, node);
            let wire = self.wire(link);
            wire.down = None;
            for parcel in std::mem::take(&mut wire.waiting) {
                in_flight.push((link, self.send(now, link, parcel)));
            }
        }
        in_flight
    }

    /// Delays new messages to this node until `until`. Only affects links that preserve order.
    pub(crate) fn delay_until(&mut self, node: NodeId, until: u64) {
        for other in self.all_nodes() {
            let wire = self.wire(Link::new(other, node));
            wire.last = wire.last.max(until);
        }
    }

    fn is_ordered(&self) -> bool {
        self.delay.ordered || L::IN_CONNECTION
    }

    /// True if this link is partitioned, and holds messages back instead of dropping them.
    pub(crate) fn is_held(&self, link: Link) -> bool {
        self.wires[self.index(link)].cut == Some(Sever::Hold)
    }

    /// True if a connection can be opened: the link isn't rejecting traffic, and the receiver is up.
    pub(crate) fn is_open(&self, link: Link) -> bool {
        let wire = &self.wires[self.index(link)];
        wire.cut != Some(Sever::Cut) && wire.down.is_none()
    }

    fn all_nodes(&self) -> impl Iterator<Item = NodeId> + use<L> {
        (1..=u16::try_from(self.nodes).expect("nodes are numbered in 16 bits")).map(NodeId)
    }

    /// Partitions these links. `how` selects whether they hold or drop messages.
    pub(crate) fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) {
        for link in links {
            let wire = self.wire(*link);
            wire.cut = Some(how);
            wire.cut_counts = CutCounts::default();
        }
    }

    /// Heals a partitioned link and resends its held messages in order. Returns their arrivals, and how many
    /// messages the partition held or dropped.
    pub(crate) fn heal_partition(&mut self, now: u64, link: Link) -> (Vec<Arrival>, CutCounts) {
        let ordered = self.is_ordered();
        let wire = self.wire(link);
        wire.cut = None;
        let mut held = std::mem::take(&mut wire.held);
        if ordered && let Some((&first, _)) = held.first() {
            // On an ordered link, messages in flight behind the first held one must wait for it.
            let later = wire.in_flight.partition_point(|(number, _)| *number < first);
            held.extend(wire.in_flight.drain(later..));
        }
        let cut_counts = std::mem::take(&mut wire.cut_counts);
        let again = held.into_iter().map(|(_, parcel)| {
            let at = now + self.normal_delay(self.index(link));
            let wire = self.wire(link);
            let at = wire.in_turn(at, ordered);
            wire.carry(at, parcel)
        });
        (again.collect(), cut_counts)
    }

    /// Sets or removes a link's packet faults. Returns the statistics of the previous faults.
    pub(crate) fn set_conditions(&mut self, link: Link, conditions: Option<LinkConditions>) -> PacketStats {
        let wire = self.wire(link);
        wire.conditions = conditions;
        std::mem::take(&mut wire.packets)
    }

    /// Caps the delay of every link, so that the cluster can be expected to make progress.
    pub(crate) fn calm(&mut self, max: LinkDelay) {
        self.delay.min = self.delay.min.min(max.min);
        self.delay.spread = self.delay.spread.min(max.spread);
        self.wires.iter_mut().for_each(|wire| wire.slowness = Slowness::default());
    }

    /// Makes a link slower by a factor.
    pub(crate) fn slow(&mut self, link: Link, slowness: Slowness) {
        self.wire(link).slowness = slowness;
    }

    /// Samples the fault-free delay of the link at `index`.
    fn normal_delay(&mut self, index: usize) -> u64 {
        let LinkDelay { min, spread, .. } = self.delay;
        let drawn = self.rng.random::<u64>();
        let more = if spread == 0 { 0 } else { (drawn >> 8) % spread };
        let takes = min + if drawn.trailing_zeros() >= 6 { more * 8 } else { more };
        takes * self.wires[index].slowness.0
    }

    fn wire(&mut self, link: Link) -> &mut Wire<L> {
        let index = self.index(link);
        &mut self.wires[index]
    }

    fn index(&self, link: Link) -> usize {
        (usize::from(link.from.0) - 1) * self.nodes + usize::from(link.to.0) - 1
    }
}

impl<L> Default for Wire<L> {
    fn default() -> Wire<L> {
        Wire {
            slowness: Slowness::default(),
            cut: None,
            cut_counts: CutCounts::default(),
            conditions: None,
            packets: PacketStats::default(),
            sent: 0,
            in_flight: VecDeque::new(),
            held: LiteMap::default(),
            last: 0,
            down: None,
            waiting: VecDeque::new(),
        }
    }
}

impl<L> Wire<L> {
    /// Allocates the next message sequence number.
    fn number(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }

    /// Adds a message to those in flight.
    fn carry(&mut self, at: u64, parcel: L) -> Arrival {
        let number = self.number();
        self.in_flight.push_back((number, parcel));
        Arrival { at, number }
    }

    /// Returns the arrival time of a message that is due at `at`. On an ordered link, it can't arrive before
    /// the previous message.
    fn in_turn(&mut self, at: u64, ordered: bool) -> u64 {
        let at = if ordered { at.max(self.last) } else { at };
        self.last = at;
        at
    }

    /// Holds back or drops a message on a partitioned link, depending on the kind of partition.
    fn hold_or_drop(&mut self, number: u64, parcel: L) {
        if self.cut == Some(Sever::Cut) {
            self.cut_counts.rejected += 1;
            return;
        }
        self.cut_counts.held += 1;
        self.held.insert(number, parcel);
        if self.held.len() > HELD
            && let Some((&oldest, _)) = self.held.first()
        {
            self.held.remove(&oldest);
        }
    }

    /// Queues a message at the sender while the receiver is down. Drops the oldest message if the queue is
    /// full.
    fn queue_at_sender(&mut self, parcel: L) {
        self.waiting.push_back(parcel);
        if self.waiting.len() > HELD {
            self.waiting.pop_front();
        }
    }

    /// Handles the receiver's exit. Drops the first `gone` messages on this link, and queues the rest at the
    /// sender. Returns the number dropped.
    fn receiver_ended(&mut self, gone: usize) -> u64 {
        self.last = 0;
        let mut all = std::mem::take(&mut self.held);
        all.extend(self.in_flight.drain(..));
        let gone = gone.min(all.len());
        all.into_iter().skip(gone).for_each(|(_, parcel)| self.queue_at_sender(parcel));
        gone as u64
    }

    /// Returns the number of messages that are in flight or held back by a partition.
    fn in_flight_count(&self) -> usize {
        self.in_flight.len() + self.held.len()
    }

    /// Handles the sender's exit. Drops all but the first `kept` messages on this link, and returns the
    /// number dropped. Messages from the restarted sender may overtake the remaining messages.
    fn sender_ended(&mut self, kept: usize) -> u64 {
        self.last = 0;
        let all = self.in_flight_count();
        if kept < all {
            let in_flight = self.in_flight.iter().map(|(number, _)| *number);
            let mut numbers: Vec<u64> =
                in_flight.chain(self.held.iter().map(|(number, _)| *number)).collect();
            numbers.sort_unstable();
            let first_lost = numbers[kept];
            self.in_flight.retain(|(number, _)| *number < first_lost);
            self.held.retain(|number, _| *number < first_lost);
        }
        (all - self.in_flight_count()) as u64
    }
}

fn up_to(max: u64, rng: &mut ChaCha8Rng) -> u64 {
    if max == 0 { 0 } else { rng.random_range(0..max) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use raft::{Message, NodeId as Member, Term};
    use rand::SeedableRng;

    use super::*;

    fn rng(seed: u64) -> ChaCha8Rng {
        ChaCha8Rng::seed_from_u64(seed)
    }

    fn network(seed: u64) -> Network<Envelope> {
        Network::new(3, LinkDelay { min: 1_000, spread: 1_000_000, ordered: true }, rng(seed), rng(seed + 1))
    }

    /// Creates a dummy message. Tests use `term` to tell messages apart.
    fn message(from: u16, to: u16, term: u64) -> Envelope {
        Envelope {
            from: Member(from),
            to: Member(to),
            term: Term(term),
            message: Message::Vote { granted: true },
        }
    }

    fn link(from: u16, to: u16) -> Link {
        Link::new(NodeId(from), NodeId(to))
    }

    /// Sends `count` messages over a link, and returns their planned arrivals.
    fn send(network: &mut Network<Envelope>, from: u16, to: u16, count: u64) -> Vec<Arrival> {
        let terms = 0..count;
        terms
            .map(|term| network.send(10 * term, link(from, to), message(from, to, term)).first.unwrap())
            .collect()
    }

    /// The terms of the messages that arrive, in the order of their arrival.
    fn arriving_terms(
        network: &mut Network<Envelope>,
        from: u16,
        to: u16,
        mut in_flight: Vec<Arrival>,
    ) -> Vec<u64> {
        in_flight.sort_by_key(|arrival| arrival.at);
        let numbers = in_flight.into_iter().map(|arrival| arrival.number);
        let arrived = numbers.filter_map(|number| network.on_arrival(link(from, to), number));
        arrived.map(|envelope| envelope.term.0).collect()
    }

    #[test]
    fn sender_crash_loses_a_suffix_of_its_messages() {
        let mut kept = BTreeMap::new();
        for seed in 0..300 {
            let mut network = network(seed);
            let sent = send(&mut network, 1, 2, 4);
            network.process_ends(NodeId(1));
            let arrived = arriving_terms(&mut network, 1, 2, sent);
            assert_eq!(arrived, (0..arrived.len() as u64).collect::<Vec<_>>(), "the last are lost first");
            *kept.entry(arrived.len()).or_insert(0) += 1;
        }
        assert!(kept[&0] > 100 && kept[&4] > 100, "mostly all or none arrive: {kept:?}");
        assert!((1..4).all(|some| kept[&some] > 5), "sometimes some of them: {kept:?}");
    }

    #[test]
    fn undelivered_messages_may_arrive_after_receiver_restarts() {
        let mut reached = BTreeMap::new();
        for seed in 0..300 {
            let mut network = network(seed);
            let (to_it, others) = (send(&mut network, 2, 1, 3), send(&mut network, 2, 3, 3));
            network.process_ends(NodeId(1));
            assert!(arriving_terms(&mut network, 2, 1, to_it).is_empty(), "the receiver is down");
            for term in 3..5 {
                assert_eq!(network.send(50, link(2, 1), message(2, 1, term)), Arrivals::default());
            }
            assert_eq!(arriving_terms(&mut network, 2, 3, others), [0, 1, 2], "other links lose nothing");
            let waited = network.process_starts(100, NodeId(1));
            assert!(waited.iter().all(|(over, _)| *over == link(2, 1)));
            let waited = waited.into_iter().map(|(_, arrivals)| arrivals.first.unwrap()).collect();
            let arrived = arriving_terms(&mut network, 2, 1, waited);
            let last = 5 - arrived.len() as u64..5;
            assert_eq!(arrived, last.collect::<Vec<_>>(), "the first are lost first");
            *reached.entry(arrived.len()).or_insert(0) += 1;
            let next = send(&mut network, 2, 1, 2);
            assert_eq!(arriving_terms(&mut network, 2, 1, next), [0, 1]);
        }
        assert!(reached[&0] > 70 && reached[&5] > 70, "mostly all or none arrive: {reached:?}");
        assert!((2..5).all(|some| reached[&some] > 5) && !reached.contains_key(&1), "{reached:?}");
    }

    #[test]
    fn queued_messages_are_lost_on_sender_crash_and_held_by_cut() {
        for seed in 0..50 {
            let mut network = network(seed);
            network.process_ends(NodeId(1));
            for (from, term) in [(2, 0), (3, 1)] {
                network.send(0, link(from, 1), message(from, 1, term));
            }
            network.process_ends(NodeId(2));
            network.partition(&[link(3, 1)].into(), Sever::Hold);
            let waited = network.process_starts(100, NodeId(1));
            assert!(waited.iter().all(|(over, arrivals)| *over == link(3, 1) && arrivals.first.is_none()));
            let (released, cut_counts) = network.heal_partition(200, link(3, 1));
            assert_eq!(released.len() as u64, cut_counts.held);
            assert_eq!(cut_counts.held, waited.len() as u64);
        }
    }

    #[test]
    fn held_messages_stay_in_order_after_healing() {
        for seed in 0..50 {
            let mut network = network(seed);
            let mut in_flight = send(&mut network, 1, 2, 2);
            network.partition(&[link(1, 2)].into(), Sever::Hold);
            assert_eq!(network.on_arrival(link(1, 2), in_flight[0].number), None, "the cut holds it");
            for term in 2..6 {
                assert_eq!(network.send(50, link(1, 2), message(1, 2, term)), Arrivals::default());
            }
            let (released, cut_counts) = network.heal_partition(60, link(1, 2));
            assert_eq!(cut_counts, CutCounts { held: 5, rejected: 0 });
            in_flight.extend(released);
            in_flight.push(network.send(61, link(1, 2), message(1, 2, 6)).first.unwrap());
            assert_eq!(arriving_terms(&mut network, 1, 2, in_flight), [0, 1, 2, 3, 4, 5, 6]);
        }
    }

    #[test]
    fn cuts_and_packet_faults_are_counted_separately() {
        let mut network = network(1);
        let conditions = LinkConditions { loss: 100, ..LinkConditions::default() };
        network.set_conditions(link(1, 2), Some(conditions));
        network.send(0, link(1, 2), message(1, 2, 0));
        network.partition(&[link(1, 2)].into(), Sever::Cut);
        network.send(0, link(1, 2), message(1, 2, 1));
        assert_eq!(network.heal_partition(0, link(1, 2)).1, CutCounts { held: 0, rejected: 1 });
        assert_eq!(
            network.set_conditions(link(1, 2), None),
            PacketStats { lost: 1, ..PacketStats::default() }
        );
    }
}
