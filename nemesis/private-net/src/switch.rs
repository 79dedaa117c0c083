//! The switch, which forwards each frame over a [`Wire`] and queues delayed frames.
//!
//! It does no I/O, and times are relative to its start. Faults don't affect ARP, because a partition must be
//! silent, and a host that gets no ARP reply reports "no route" to its programs.

use std::collections::BTreeMap;
use std::time::Duration;

use nemesis::{Link, LinkCounts, LinkTraffic, NodeId, Sever};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use crate::addresses::mac;
use crate::frame::{ARP, ETHERNET, IPV4, Segment};
use crate::requests::{Decision, Follower, Release};
use crate::wire::{Fate, Wire};

/// The maximum number of frames in flight, about 100 MB. Further frames are dropped and counted.
const MAX_QUEUED_FRAMES: usize = 1 << 16;

/// Receives the frames that leave the switch.
pub(crate) trait Output {
    /// Delivers a frame to a host. `remark` describes how a fault affected it.
    fn deliver(&mut self, to: NodeId, frame: &[u8], remark: Option<&str>);

    /// Reports that a frame was dropped.
    fn discard(&mut self, to: NodeId, frame: &[u8], why: &str);
}

/// The links between all hosts.
pub(crate) struct Switch {
    hosts: Vec<NodeId>,
    wires: BTreeMap<Link, Wire>,
    /// The frames in flight, ordered by arrival time and then by number.
    waiting: BTreeMap<(Duration, u64), Waiting>,
    /// The sequence number that the switch assigned to the latest frame.
    number: u64,
    /// The highest frame number delivered on each link, ignoring duplicates and frames that a heal delivers.
    /// It is used to detect reordering.
    arrived: BTreeMap<Link, u64>,
    /// The number of frames dropped because the queue was full.
    pub(crate) overflows: u64,
    /// The tracker that parses requests on TCP connections. It is only present if the run injects faults at
    /// individual requests.
    pub(crate) follower: Option<Follower>,
}

struct Waiting {
    link: Link,
    frame: Vec<u8>,
    origin: Origin,
}

#[derive(Clone, Copy)]
enum Origin {
    Host,
    Duplicate,
    Heal,
}

impl Switch {
    /// Creates a switch. `length` is the base latency between nodes. Client links have no base latency.
    pub(crate) fn new(hosts: &[NodeId], length: Duration, seed: u64) -> Switch {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let links = hosts.iter().flat_map(|from| hosts.iter().map(|to| Link::new(*from, *to)));
        let wires = links.filter(|link| link.from != link.to).map(|link| {
            let length = if link.has_clients() { Duration::ZERO } else { length };
            (link, Wire::new(length, ChaCha8Rng::from_rng(&mut rng)))
        });
        let (waiting, arrived) = (BTreeMap::new(), BTreeMap::new());
        Switch {
            hosts: hosts.to_vec(),
            wires: wires.collect(),
            waiting,
            number: 0,
            arrived,
            overflows: 0,
            follower: None,
        }
    }

    pub(crate) fn has(&self, link: Link) -> bool {
        self.wires.contains_key(&link)
    }

    pub(crate) fn wire(&mut self, link: Link) -> &mut Wire {
        self.wires.get_mut(&link).expect("there is a wire between any two hosts")
    }

    pub(crate) fn traffic(&self, now: Duration) -> BTreeMap<Link, LinkTraffic> {
        self.wires.iter().filter_map(|(link, wire)| Some((*link, wire.traffic(now)?))).collect()
    }

    /// Forwards a frame that the host `from` has sent.
    pub(crate) fn receive(&mut self, now: Duration, from: NodeId, frame: &[u8], out: &mut impl Output) {
        let Some(header) = frame.get(..ETHERNET) else { return };
        // Deliver the queued frames that are due first, so that the new frame can't overtake them.
        self.advance(now, out);
        let is_for_all = header[0] & 1 == 1;
        for place in 0..self.hosts.len() {
            let to = self.hosts[place];
            if to == from || !(is_for_all || header.starts_with(&mac(to))) {
                continue;
            }
            if header.ends_with(&ARP) {
                out.deliver(to, frame, None);
            } else if header.ends_with(&IPV4) {
                let link = Link::new(from, to);
                // Don't count a broadcast as traffic on this link, because it also reaches hosts that the
                // sender doesn't use.
                if !is_for_all {
                    self.wire(link).observe(now, frame);
                }
                self.admit(now, link, frame, out);
            }
        }
    }

    /// Delivers the queued frames that are due, and returns the arrival time of the next frame, if any.
    pub(crate) fn advance(&mut self, now: Duration, out: &mut impl Output) -> Option<Duration> {
        loop {
            let first = self.waiting.first_entry()?;
            let (at, number) = *first.key();
            if at > now {
                return Some(at);
            }
            let Waiting { link, frame, origin } = first.remove();
            if self.passes(link, &frame, out) {
                self.arrive(link, &frame, number, origin, out);
            }
        }
    }

    /// Heals a partitioned link, and returns counts of the traffic that it blocked.
    pub(crate) fn heal_partition(&mut self, now: Duration, link: Link) -> LinkCounts {
        self.deliver_lost(now, link);
        self.wire(link).heal_partition()
    }

    /// Removes a link's conditions, including their extra delay for frames in flight.
    pub(crate) fn calm(&mut self, now: Duration, link: Link) {
        let usual = now + self.wire(link).length;
        let late: Vec<_> = self.waiting.extract_if((usual, 0).., |_, waiting| waiting.link == link).collect();
        self.waiting.extend(late.into_iter().map(|((_, number), waiting)| ((usual, number), waiting)));
        self.deliver_lost(now, link);
        self.wire(link).calm();
    }

    fn deliver_lost(&mut self, now: Duration, link: Link) {
        let at = now + self.wire(link).length;
        for frame in self.wire(link).take_lost() {
            self.enqueue(at, Waiting { link, frame, origin: Origin::Heal });
        }
    }

    /// Resumes or resets a connection that a request trap is holding. `hit` identifies the triggering of the
    /// trap. Does nothing if the connection was already released.
    pub(crate) fn release(&mut self, now: Duration, hit: u64, how: Release, out: &mut impl Output) {
        let released = self.follower.as_mut().and_then(|follower| follower.release(now, hit, how));
        let Some((frames, (hit_link, reset))) = released else { return };
        self.advance(now, out);
        // Deliver the reset directly, bypassing link faults. Resets aren't retransmitted, so losing this one
        // could leave the receiver waiting forever.
        if how == Release::Reset {
            out.deliver(hit_link.to, &reset, Some("reset by the switch"));
        }
        for (link, frame) in frames {
            match how {
                Release::Resume => self.admit(now, link, &frame, out),
                // Send a reset for every held frame. The sender ignores a reset with an outdated sequence
                // number, and any of the frames may carry the latest number.
                Release::Reset => reject(link, &frame, out),
            }
        }
    }

    /// Sends a frame over its link, unless a request-level fault holds, drops or rejects it.
    fn admit(&mut self, now: Duration, link: Link, frame: &[u8], out: &mut impl Output) {
        match self.follower.as_mut().map_or(Decision::Forward, |follower| follower.inspect(now, link, frame))
        {
            Decision::Forward => self.send(now, link, frame, out),
            Decision::Held => {}
            Decision::Drop(why) => out.discard(link.to, frame, why),
            Decision::Reject => reject(link, frame, out),
        }
    }

    fn send(&mut self, now: Duration, link: Link, frame: &[u8], out: &mut impl Output) {
        if !self.passes(link, frame, out) {
            return;
        }
        let (at, slice, again) = match self.wire(link).fate(now, frame) {
            Fate::Lost => return out.discard(link.to, frame, "dropped: lost"),
            Fate::Refused => return reject(link, frame, out),
            Fate::Arrives { at, slice, again } => (at, slice, again),
        };
        if let Some(slices) = slice.and_then(|size| Some(Segment::parse(frame)?.slices(size))) {
            slices.for_each(|frame| self.enqueue(at, Waiting { link, frame, origin: Origin::Host }));
        } else if at > now {
            self.enqueue(at, Waiting { link, frame: frame.to_vec(), origin: Origin::Host });
        } else {
            self.number += 1;
            self.arrive(link, frame, self.number, Origin::Host, out);
        }
        if let Some(at) = again {
            self.enqueue(at, Waiting { link, frame: frame.to_vec(), origin: Origin::Duplicate });
        }
    }

    /// Returns true if the link is open. Otherwise drops or rejects the frame.
    fn passes(&mut self, link: Link, frame: &[u8], out: &mut impl Output) -> bool {
        match self.wire(link).stop(frame) {
            None => return true,
            Some(Sever::Hold) => out.discard(link.to, frame, "dropped: partition"),
            Some(Sever::Cut) => reject(link, frame, out),
        }
        false
    }

    fn enqueue(&mut self, at: Duration, waiting: Waiting) {
        if self.waiting.len() < MAX_QUEUED_FRAMES {
            self.number += 1;
            self.waiting.insert((at, self.number), waiting);
        } else {
            self.overflows += 1;
        }
    }

    fn arrive(&mut self, link: Link, frame: &[u8], number: u64, origin: Origin, out: &mut impl Output) {
        let highest = self.arrived.entry(link).or_default();
        let remark = match origin {
            Origin::Duplicate => Some("duplicate"),
            Origin::Heal => Some("delivered by the heal"),
            Origin::Host if number < *highest => {
                if let Some(counts) = self.wire(link).counts() {
                    counts.packets.overtaken += 1;
                }
                Some("reordered")
            }
            Origin::Host => {
                *highest = number;
                None
            }
        };
        out.deliver(link.to, frame, remark);
    }
}

/// Drops a frame and sends a TCP reset to its sender, as a firewall does. The receiver only finds out when it
/// next sends.
fn reject(link: Link, frame: &[u8], out: &mut impl Output) {
    out.discard(link.to, frame, "dropped: refused");
    if let Some(reset) = Segment::parse(frame).and_then(Segment::reset) {
        out.deliver(link.from, &reset, Some("reset by the switch"));
    }
}

#[cfg(test)]
mod tests;
