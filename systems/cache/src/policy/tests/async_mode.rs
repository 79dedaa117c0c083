//! Tests that an async cluster counts the writes that it loses to pauses, partitions and restarts.
//!
//! Clients append numbers to one key per shard. At the end, the acknowledged numbers that are missing are
//! compared with the cluster's count of lost writes.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::strategy::Strategy;

use super::*;
use crate::timers::Timers;

const WINDOW: Duration = Duration::from_millis(100);
const NODES: u16 = 3;

struct Server {
    node: Node,
    policy: Policy,
    timers: Timers,
    /// The messages in flight from each node, as `(arrival time, receiver's incarnation, sender's
    /// incarnation, message)`.
    arriving: BTreeMap<NodeId, VecDeque<(u64, Incarnation, Incarnation, Frame)>>,
    waiting: Vec<(Append, Wait)>,
    /// The time until which the process is paused. `cut` is the time until which it is partitioned.
    paused: u64,
    cut: u64,
    /// The earliest time at which the process reads a new map.
    reads: u64,
}

/// A number that a client has appended.
#[derive(Clone, Copy, Debug)]
struct Append {
    number: u64,
    shard: usize,
    /// The process that executed the append, and the log index at which that process became the primary.
    term: (Incarnation, Index),
    /// The time at which the write was acknowledged.
    at: u64,
}

#[derive(Clone, Copy, Debug)]
enum InjectedFault {
    Pause,
    Cut,
    Restart,
}

struct Cluster {
    now: u64,
    map: Map,
    servers: BTreeMap<NodeId, Server>,
    log: BTreeMap<u64, Vec<Proposal>>,
    starts: u64,
    keys: Vec<Bytes>,
    /// The last number that was appended.
    last: u64,
    is_writing: bool,
    answered: Vec<Append>,
    ended: BTreeSet<Incarnation>,
    /// True if each proposal is followed by a delayed duplicate.
    repeats: bool,
    bugs: Bugs,
}

impl Cluster {
    fn new(repeats: bool, bugs: Bugs) -> Cluster {
        let keys = TestCluster::with_nodes(1, 0).keys;
        let mut cluster = Cluster {
            now: 0,
            map: Map::new(SHARDS),
            servers: BTreeMap::new(),
            log: BTreeMap::new(),
            starts: 0,
            keys,
            last: 0,
            is_writing: true,
            answered: Vec::new(),
            ended: BTreeSet::new(),
            repeats,
            bugs,
        };
        (1..=NODES).for_each(|node| cluster.start(NodeId(node)));
        cluster.run(1_000);
        assert_eq!(cluster.map.async_mode.window, Some(WINDOW));
        cluster
    }

    fn start(&mut self, id: NodeId) {
        self.starts += 1;
        let server = Server {
            node: Node::new(id, Incarnation(self.starts), SHARDS, self.bugs),
            policy: Policy::new(String::new(), NODES.into()).with_window(Some(WINDOW)),
            timers: Timers::default(),
            arriving: BTreeMap::new(),
            waiting: Vec::new(),
            paused: 0,
            cut: 0,
            reads: 0,
        };
        if let Some(old) = self.servers.insert(id, server) {
            self.ended.insert(old.node.incarnation());
            self.servers.values_mut().for_each(|server| drop(server.arriving.remove(&id)));
        }
    }

    fn fail(&mut self, node: u16, failure: InjectedFault, millis: u64) {
        let until = self.now + millis;
        let server = self.servers.get_mut(&NodeId(node)).unwrap();
        // Delay map updates for up to 40 ms after the fault ends, so that the process resumes with a stale
        // map.
        server.reads = until + millis % 40;
        match failure {
            InjectedFault::Pause => server.paused = until,
            InjectedFault::Cut => server.cut = until,
            InjectedFault::Restart => self.start(NodeId(node)),
        }
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.now += 1;
            for proposal in self.log.remove(&self.now).into_iter().flatten() {
                self.map.apply(Index(self.map.version.0 + 1), &proposal, Bugs::none());
            }
            for node in 1..=NODES {
                if !self.pass(NodeId(node)) {
                    // The process hit a fatal error and must restart.
                    self.start(NodeId(node));
                }
            }
        }
    }

    /// Runs one event loop pass of a process. Returns false after a fatal error.
    fn pass(&mut self, id: NodeId) -> bool {
        let (now, time) = (self.now, Duration::from_millis(self.now));
        let cut: BTreeSet<NodeId> =
            self.servers.iter().filter(|(_, server)| server.cut > now).map(|(id, _)| *id).collect();
        let server = self.servers.get_mut(&id).unwrap();
        if server.paused > now {
            return true;
        }
        if server.reads <= now && server.node.learn(&Arc::new(self.map.clone())).is_err() {
            return false;
        }
        for (from, messages) in &mut server.arriving {
            let is_cut = cut.contains(&id) || cut.contains(from);
            let node = &mut server.node;
            while let Some((_, to, incarnation, message)) =
                messages.pop_front_if(|(at, .., message)| !is_cut && *at <= now && !node.must_hold(message))
            {
                if to == node.incarnation() && node.receive_frame(*from, incarnation, message).is_err() {
                    return false;
                }
            }
        }
        if self.is_writing && now.is_multiple_of(4) {
            for (shard, key) in self.keys.iter().enumerate() {
                let Some(since) = server.node.term(shard) else { continue };
                self.last += 1;
                let (number, term) = (self.last, (server.node.incarnation(), since));
                let append = Command::Append(key.clone(), format!("{number} ").into());
                if let CommandOutcome::Replied(Some(wait)) =
                    server.node.execute(append, Millis(now), &mut Vec::new())
                {
                    server.waiting.push((Append { number, shard, term, at: 0 }, wait));
                }
            }
        }
        let sent = server.timers.finish_pass(&mut server.node, &mut server.policy, time, Millis(now));
        let (node, answered) = (&mut server.node, &mut self.answered);
        server.waiting.retain(|(append, wait)| match node.release(wait, time) {
            Progress::Free => {
                answered.push(Append { at: now, ..*append });
                false
            }
            progress => progress == Progress::Waiting,
        });
        let (from, map) = (node.incarnation(), Arc::clone(node.map()));
        for proposal in sent.proposals.into_iter().filter(|_| !cut.contains(&id)) {
            if self.repeats {
                self.log.entry(now + 700).or_default().push(proposal.clone());
            }
            self.log.entry(now + DECIDED).or_default().push(proposal);
        }
        for (to, message) in sent.messages {
            let (Some(server), Some(process)) = (self.servers.get_mut(&to), map.incarnation(to)) else {
                continue;
            };
            let arrives = now + u64::from(to.0);
            server.arriving.entry(id).or_default().push_back((arrives, process, from, message));
        }
        true
    }

    fn serves_all_shards(&self) -> bool {
        let mut shards = self.map.shards.iter().enumerate();
        shards.all(|(index, shard)| self.servers[&shard.primary.unwrap()].node.serves(index, false))
    }

    /// Lets the cluster settle, and returns the appended numbers of each shard.
    fn read(&mut self) -> Vec<BTreeSet<u64>> {
        self.run(9_000);
        self.is_writing = false;
        self.run(1_000);
        // The cluster may still be rebalancing, and a shard doesn't serve reads during its handover.
        if !self.serves_all_shards() {
            self.run(1_000);
        }
        let read = |(shard, key): (usize, &Bytes)| {
            let primary = self.map.shards[shard].primary.unwrap();
            let mut reply = Vec::new();
            let get = Command::Get(key.clone());
            self.servers.get_mut(&primary).unwrap().node.execute(get, Millis(self.now), &mut reply);
            let text = String::from_utf8(reply).unwrap();
            assert!(text.starts_with('$'), "{text}");
            text.split_whitespace().skip(1).map(|number| number.parse().unwrap()).collect()
        };
        self.keys.iter().enumerate().map(read).collect()
    }

    /// Checks that the lost writes fit in the async window, and that the cluster counted them correctly.
    /// Returns the number of acknowledged writes that were lost.
    fn check(&mut self) -> Result<usize, String> {
        let read = self.read();
        let is_lost = |append: &&Append| !read[append.shard].contains(&append.number);
        let lost: Vec<&Append> = self.answered.iter().filter(is_lost).collect();
        if self.map.losses > 0 {
            // Skip the checks if a shard lost its last copy, because `lost_writes` doesn't cover that case.
            return Ok(lost.len());
        }
        for append in &lost {
            let later = self.answered.iter().filter(|other| {
                (other.shard, other.term) == (append.shard, append.term) && other.number > append.number
            });
            for other in later {
                if !is_lost(&other) {
                    return Err(format!("{append:?} is lost, and {other:?} behind it is not"));
                }
                if other.at > append.at + u64::try_from(WINDOW.as_millis()).unwrap() {
                    return Err(format!("{other:?} was answered, and {append:?} was too old"));
                }
            }
        }
        let state = &self.map.async_mode;
        let running = lost.iter().filter(|append| !self.ended.contains(&append.term.0)).count() as u64;
        let all = lost.len() as u64;
        // The count must include the writes lost by running processes. Writes lost by an exited process are
        // only included if it reported them in time.
        let is_exact = (running..=all).contains(&state.lost_writes) && state.replaced.is_empty();
        let is_known = self.ended.is_empty() && state.unknown_losses() == 0 || state.lost_writes == all;
        if is_exact && (is_known || state.unknown_losses() > 0) {
            return Ok(lost.len());
        }
        Err(format!("{all} answered writes are lost, {running} of them by processes that run: {state:?}"))
    }
}

#[test]
fn isolated_primary_loses_what_it_answered_within_the_window() {
    let mut cluster = Cluster::new(false, Bugs::none());
    cluster.fail(1, InjectedFault::Cut, 2_000);
    let lost = cluster.check().unwrap();
    // Expect about 50 lost writes. The node leads two shards, and each gets a write every 4 ms during the 100
    // ms window.
    assert!((40..=52).contains(&lost), "{lost}");
}

#[test]
#[cfg(feature = "bugs")]
fn primary_that_ignores_the_window_is_noticed() {
    let mut cluster = Cluster::new(false, Bugs::of([crate::Bug::IgnoreWindow]));
    cluster.fail(1, InjectedFault::Cut, 2_000);
    assert!(cluster.check().unwrap_err().contains("was too old"));
}

#[test]
fn ended_process_counts_as_unknown_loss() {
    let mut cluster = Cluster::new(false, Bugs::none());
    cluster.fail(1, InjectedFault::Cut, 600);
    cluster.run(550);
    assert_eq!(cluster.map.async_mode.unknown_losses(), 1, "it has not returned yet");
    cluster.fail(1, InjectedFault::Restart, 0);
    assert!(cluster.check().unwrap() > 0);
    let state = &cluster.map.async_mode;
    assert_eq!((state.lost_writes, state.unknown_losses()), (0, 1));
}

#[test]
fn planned_handover_loses_nothing() {
    let mut cluster = Cluster::new(true, Bugs::none());
    for node in (1..=3).map(NodeId) {
        cluster.servers.get_mut(&node).unwrap().policy.leave(Duration::from_millis(cluster.now));
        while !{
            let server = &cluster.servers[&node];
            server.policy.may_end(&server.node, Duration::from_millis(cluster.now))
        } {
            cluster.run(1);
        }
        cluster.start(node);
        cluster.run(1_000);
    }
    assert_eq!(cluster.check(), Ok(0));
    assert_eq!(cluster.map.async_mode.unknown_losses(), 0);
}

#[test]
fn rebalancing_long_after_the_last_failure_loses_no_uncounted_write() {
    use InjectedFault::{Cut, Pause};
    let mut cluster = Cluster::new(true, Bugs::none());
    for (rest, node, failure, millis) in [
        (0, 3, Pause, 449),
        (1432, 1, Pause, 1353),
        (1264, 2, Pause, 1757),
        (558, 1, Pause, 789),
        (1248, 1, Pause, 966),
        (1182, 2, Cut, 2488),
        (1047, 2, Pause, 2182),
        (1317, 1, Cut, 1586),
    ] {
        cluster.run(rest);
        cluster.fail(node, failure, millis);
    }
    assert_eq!(cluster.check().err(), None);
}

fn failure() -> impl Strategy<Value = (u64, u16, InjectedFault, u64)> {
    let kind = prop_oneof![
        4 => Just(InjectedFault::Pause),
        4 => Just(InjectedFault::Cut),
        1 => Just(InjectedFault::Restart),
    ];
    (0..1_500_u64, 1..=NODES, kind, 0..2_500_u64)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 10, ..ProptestConfig::default() })]

    /// Covers repeated failovers, including failovers before the previous failover's new primary has reported
    /// its last record, and delayed or duplicate proposals.
    #[test]
    fn lost_writes_are_counted_once(failures in prop::collection::vec(failure(), 1..12), repeats: bool) {
        let mut cluster = Cluster::new(repeats, Bugs::none());
        for (rest, node, failure, millis) in failures {
            cluster.run(rest);
            cluster.fail(node, failure, millis);
        }
        prop_assert_eq!(cluster.check().err(), None);
    }
}
