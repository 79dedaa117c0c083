//! Maps random numbers to cluster events.

use std::time::Duration;

use raft::script::Cluster;
use raft::{Change, NodeId, Timer};

/// A random event. Its fields select a node, message or change, modulo the number of choices.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    Deliver(usize),
    /// Delivers the oldest message.
    Next,
    Lose(usize),
    Repeat(usize),
    Election(u16),
    Heartbeat(u16),
    Propose(u16),
    Read(u16),
    Complete(u16),
    Crash(u16),
    Cut(u16, u16),
    Isolate(u16),
    /// Isolates the leader.
    Depose,
    Heal,
    Wait,
    /// Requests a membership change.
    Change(u16, u16),
    Transfer(u16, u16),
    /// Fires the transfer timer.
    Abandon(u16),
    Snapshot(u16),
    Fetch(u16),
}

/// The cluster size at which a run stops adding nodes.
const MAX_NODES: u16 = 7;

/// How often each kind of event happens in a run. It differs between runs, so that events which are rare in
/// most runs are frequent in some (swarm testing).
#[derive(Clone, Debug)]
pub struct Weights([u64; 20]);

impl Weights {
    const USUAL: [u64; 20] = [20, 40, 2, 2, 4, 4, 6, 4, 40, 1, 1, 1, 1, 6, 3, 2, 1, 1, 2, 4];
    /// The indexes of the events that every run needs, and whose weight is therefore never 0.
    const NEEDED: [usize; 6] = [0, 1, 4, 6, 8, 13];

    /// Derives weights from a random number. Each event gets 0, 0.5, 1 or 4 times its default weight.
    /// Required events get a third instead of 0.
    pub fn from_seed(number: u64) -> Weights {
        let mut weights = Weights::USUAL;
        for (place, weight) in weights.iter_mut().enumerate() {
            *weight = match (number >> (place * 2)) & 3 {
                0 if Weights::NEEDED.contains(&place) => weight.div_ceil(3),
                0 => 0,
                1 => weight.div_ceil(2),
                2 => *weight,
                _ => *weight * 4,
            };
        }
        Weights(weights)
    }

    /// Picks an event from a random number, according to the weights.
    pub fn event(&self, number: u64) -> Event {
        let [a, b, c, d, ..] = number.to_be_bytes();
        let (any, one, other) = (usize::from(u16::from_be_bytes([a, b])), u16::from(c), u16::from(d));
        let mut rest = (number & 0xffff_ffff) % self.0.iter().sum::<u64>();
        let mut kind = 0;
        while rest >= self.0[kind] {
            rest -= self.0[kind];
            kind += 1;
        }
        match kind {
            0 => Event::Deliver(any),
            1 => Event::Next,
            2 => Event::Lose(any),
            3 => Event::Repeat(any),
            4 => Event::Election(one),
            5 => Event::Heartbeat(one),
            6 => Event::Propose(one),
            7 => Event::Read(one),
            8 => Event::Complete(one),
            9 => Event::Crash(one),
            10 => Event::Cut(one, other),
            11 => Event::Isolate(one),
            12 => Event::Depose,
            13 => Event::Heal,
            14 => Event::Wait,
            15 => Event::Change(one, other),
            16 => Event::Transfer(one, other),
            17 => Event::Abandon(one),
            18 => Event::Snapshot(one),
            _ => Event::Fetch(one),
        }
    }
}

/// Extension methods that apply randomly chosen events to a test cluster, and check that it recovers.
pub trait RandomEvents {
    fn apply(&mut self, event: Event);
    /// Heals all faults and lets time pass until a leader commits a new entry on all members. Returns whether
    /// that happened.
    fn recover(&mut self) -> bool;
}

impl RandomEvents for Cluster {
    fn apply(&mut self, event: Event) {
        let nodes = u16::try_from(self.nodes.len()).unwrap();
        let node = |number: u16| NodeId(number % nodes + 1);
        let mail = self.mail.len().max(1);
        match event {
            Event::Deliver(at) => {
                if let Some(envelope) = self.mail.remove(at % mail) {
                    self.deliver(envelope);
                }
            }
            Event::Next => match self.mail.pop_front() {
                Some(envelope) => self.deliver(envelope),
                None => pass_time(self),
            },
            Event::Lose(at) => {
                self.mail.remove(at % mail);
            }
            Event::Repeat(at) => {
                let again = self.mail.get(at % mail).cloned();
                self.mail.extend(again);
            }
            Event::Election(number) => {
                self.advance(Duration::from_millis(300));
                self.timeout(node(number), Timer::Election);
            }
            Event::Heartbeat(number) => self.timeout(node(number), Timer::Heartbeat),
            Event::Propose(number) => {
                self.propose(node(number), "x");
            }
            Event::Read(number) => {
                self.read(node(number));
            }
            Event::Complete(number) => {
                let busy: Vec<NodeId> =
                    self.nodes.keys().copied().filter(|id| self.writing(*id) > 0).collect();
                if let Some(id) = busy.get(usize::from(number) % busy.len().max(1)) {
                    self.complete(*id);
                }
            }
            Event::Crash(number) => {
                self.crash(node(number));
                self.start(node(number));
            }
            Event::Cut(from, to) => {
                self.cut.insert((node(from), node(to)));
            }
            Event::Isolate(number) => self.isolate(node(number)),
            Event::Depose => {
                if let Some(leader) = self.leader() {
                    self.isolate(leader);
                }
            }
            Event::Heal => self.cut.clear(),
            Event::Wait => self.advance(Duration::from_millis(50)),
            Event::Change(asked, which) => change_membership(self, node(asked), which),
            Event::Transfer(asked, to) => {
                self.transfer(node(asked), (to % 4 > 0).then(|| node(to)));
            }
            Event::Abandon(number) => self.timeout(node(number), Timer::Transfer),
            Event::Snapshot(number) => self.snapshot(node(number)),
            Event::Fetch(number) => self.fetch(node(number)),
        }
        start_new_members(self);
    }

    fn recover(&mut self) -> bool {
        let nodes = u16::try_from(self.nodes.len()).unwrap();
        self.cut.clear();
        self.slow_disks = false;
        for id in (1..=nodes).map(NodeId) {
            while self.writing(id) > 0 {
                self.complete(id);
            }
            self.timeout(id, Timer::Transfer);
        }
        self.settle();
        for round in 0..40 {
            start_new_members(self);
            let nodes = u16::try_from(self.nodes.len()).unwrap();
            if let Some(leader) = self.leader() {
                for _ in 0..8 {
                    self.timeout(leader, Timer::Heartbeat);
                    self.settle();
                    for id in (1..=nodes).map(NodeId) {
                        self.fetch(id);
                    }
                    self.settle();
                }
                // Heartbeats alone must bring all members up to date, without a new write.
                if self.leader() == Some(leader) && !all_members_up_to_date(self, leader) {
                    return false;
                }
            }
            if let Some(leader) = self.leader() {
                self.propose(leader, "after recovery");
                self.settle();
                if all_members_up_to_date(self, leader) {
                    return true;
                }
            }
            self.advance(Duration::from_millis(300));
            self.timeout(NodeId(round % nodes + 1), Timer::Election);
            self.settle();
        }
        false
    }
}

/// Whether all members have applied the whole log of their leader.
fn all_members_up_to_date(cluster: &Cluster, leader: NodeId) -> bool {
    let log = cluster.nodes[&leader].raft.as_ref().unwrap().log();
    let last = log.last().index.0;
    log.membership().nodes().iter().all(|id| cluster.nodes[id].applied.len() as u64 == last)
}

fn change_membership(cluster: &mut Cluster, asked: NodeId, which: u16) {
    let nodes = u16::try_from(cluster.nodes.len()).unwrap();
    let node = NodeId(which / 8 % nodes + 1);
    let context = || "there".into();
    let add = |change| if nodes < MAX_NODES { vec![change] } else { vec![Change::Remove(node)] };
    let changes = match which % 8 {
        0 => add(Change::AddVoter { context: context() }),
        1 => add(Change::AddLearner { context: context() }),
        2 | 3 => vec![Change::Promote(node)],
        4 => vec![Change::Demote(node)],
        5 => vec![Change::Remove(node)],
        // Use joint consensus: one voter leaves while another is added, or while a learner is promoted.
        6 => [add(Change::AddVoter { context: context() }), vec![Change::Demote(node)]].concat(),
        _ => vec![Change::Promote(NodeId(nodes)), Change::Remove(node)],
    };
    let leader = cluster.leader().filter(|_| !which.is_multiple_of(3));
    cluster.change(leader.unwrap_or(asked), changes);
}

/// Starts the nodes that have been added to any running node's membership.
fn start_new_members(cluster: &mut Cluster) {
    let known = u16::try_from(cluster.nodes.len()).unwrap();
    let running = cluster.nodes.values().filter_map(|node| node.raft.as_ref());
    let last = running.map(|raft| raft.membership().last_id()).max().unwrap_or_default();
    for id in (known + 1..=last.0).map(NodeId) {
        cluster.join(id);
    }
}

/// Fires the leader's heartbeat timer, or an election timer if there is no leader. Called when no message is
/// in flight.
fn pass_time(cluster: &mut Cluster) {
    if let Some(leader) = cluster.leader() {
        cluster.timeout(leader, Timer::Heartbeat);
    } else {
        cluster.advance(Duration::from_millis(300));
        let next = cluster
            .nodes
            .keys()
            .copied()
            .min_by_key(|id| cluster.nodes[id].raft.as_ref().map(raft::Raft::term));
        cluster.timeout(next.unwrap(), Timer::Election);
    }
}
