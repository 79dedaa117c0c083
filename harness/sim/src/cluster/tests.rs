//! Tests the effects of individual faults on a simulated cluster.

use nemesis::{ClockReading, Nodes, Shift, Skew, Span, Target};
use rand::SeedableRng;

use super::*;
use crate::cluster::node::WakeOrder;

const SECOND: u64 = 1_000_000_000;

fn cluster(nodes: u16) -> SimCluster<kv::Store> {
    cluster_of(7, nodes)
}

fn cluster_of(seed: u64, nodes: u16) -> SimCluster<kv::Store> {
    let (settings, bugs) = (SimSettings::plain(), Bugs::none());
    let mut cluster = SimCluster::new(ClusterConfig {
        nodes,
        seed,
        settings,
        bugs,
        has_background: false,
        placement: Placement::default(),
    });
    for node in 0..usize::from(nodes) {
        cluster.start_process(node);
    }
    cluster
}

fn pass(cluster: &mut SimCluster<kv::Store>, time: u64) {
    let limit = cluster.now + time;
    while cluster.advance(limit).is_some() {
        cluster.ended.clear();
    }
    assert!(cluster.breach.is_none(), "{}", cluster.breach.as_ref().unwrap());
    assert_eq!(cluster.now, limit);
}

fn n1() -> Nodes {
    [nemesis::NodeId(1)].into()
}

/// Skews the clocks of n1 for `time` nanoseconds, then resets them and returns the reading.
fn wrong_for(cluster: &mut SimCluster<kv::Store>, skew: Skew, time: u64) -> ClockReading {
    cluster.skew(&n1(), skew).unwrap();
    pass(cluster, time);
    cluster.reset_clock(&n1()).unwrap()[&nemesis::NodeId(1)]
}

#[test]
fn healed_strobe_does_not_affect_the_next_strobe() {
    let strobe = Skew::Strobe { by: Shift::millis(100), every: Span::millis(20) };
    let mut cluster = cluster(1);
    let alone = wrong_for(&mut cluster, strobe, SECOND).jumps;
    assert_eq!(alone, 51);
    pass(&mut cluster, SECOND);
    for _ in 0..5 {
        wrong_for(&mut cluster, strobe, 3_000_000);
    }
    assert_eq!(wrong_for(&mut cluster, strobe, SECOND).jumps, alone);
}

#[test]
fn clock_counts_stamps_and_timers_of_running_node() {
    let jump = Skew::Jump { by: Shift::millis(300) };
    let mut cluster = cluster(1);
    let leads = wrong_for(&mut cluster, jump, 2 * SECOND);
    assert!(leads.stamps > 0 && leads.timers > 0, "the node was elected meanwhile: {leads:?}");
    let idle = wrong_for(&mut cluster, jump, SECOND);
    assert!(idle.stamps == 0 && idle.timers > 0, "there were no writes: {idle:?}");
    cluster.kill(&n1()).unwrap();
    let dead = wrong_for(&mut cluster, Skew::Drift { percent: 50 }, SECOND);
    assert_eq!((dead.stamps, dead.timers), (0, 0));
}

#[test]
fn resumed_node_draws_order_of_timers_and_messages() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let looks: Vec<usize> = (0..300).map(|_| WakeOrder::draw(&mut rng).events_before_timers(10)).collect();
    let share = |of: &dyn Fn(usize) -> bool| looks.iter().filter(|looks| of(**looks)).count();
    assert!(share(&|first| first == 0) > 60 && share(&|first| first == 10) > 60, "{looks:?}");
    assert!(share(&|first| 0 < first && first < 10) > 60, "{looks:?}");
}

/// A resumed follower stays a follower if it handles the leader's queued messages first, and campaigns if it
/// handles its timers first.
#[test]
fn resumed_follower_campaigns_if_timers_come_first() {
    let asks_for_votes = |waking| {
        let mut cluster = cluster(3);
        pass(&mut cluster, 2 * SECOND);
        let leader = cluster.leader().unwrap();
        let at = (0..3).find(|at| *at != leader).unwrap();
        let sleeper = cluster.nodes[at].id;
        cluster.pause(&[slot_at(at)].into()).unwrap();
        pass(&mut cluster, 3 * SECOND);
        cluster.trace = Some(Vec::new());
        cluster.resume(at);
        cluster.nodes[at].wake_order = Some(waking);
        pass(&mut cluster, 10_000_000);
        let asks_for_votes = format!("{sleeper}@t1 → ");
        let lines = cluster.trace.unwrap();
        lines.iter().any(|(_, line)| line.starts_with(&asks_for_votes) && line.contains("RequestPreVote"))
    };
    assert!(!asks_for_votes(WakeOrder::MessagesFirst));
    assert!(asks_for_votes(WakeOrder::TimersFirst));
}

#[test]
fn messages_in_flight_are_lost_or_reach_next_process() {
    let reached: Vec<bool> = (0..20).map(heartbeat_reaches_next_process).collect();
    assert!(reached.contains(&true) && reached.contains(&false), "{reached:?}");
}

/// Restarts a follower 0.1 ms after a heartbeat is sent to it. Returns true if the heartbeat arrives.
fn heartbeat_reaches_next_process(seed: u64) -> bool {
    let mut cluster = cluster_of(seed, 3);
    pass(&mut cluster, 2 * SECOND);
    let leader = cluster.leader().unwrap();
    let at = (0..3).find(|at| *at != leader).unwrap();
    let follower = cluster.nodes[at].id;
    let heartbeat = |cluster: &SimCluster<kv::Store>| {
        let lines = cluster.trace.as_ref().unwrap();
        lines.iter().filter(|(_, line)| line.contains(&format!("→ {follower} Heartbeat round"))).count()
    };
    cluster.trace = Some(Vec::new());
    while heartbeat(&cluster) == 0 {
        pass(&mut cluster, 1_000_000);
    }
    // Compute when the next heartbeat is sent from the arrival of the last. Heartbeats are 50 ms apart, and
    // take 0.2 ms to arrive.
    let next = cluster
        .trace
        .as_ref()
        .unwrap()
        .iter()
        .rev()
        .find(|(_, line)| line.contains("Heartbeat round"))
        .unwrap()
        .0;
    let sent = next - 200_000 + 50_000_000;
    cluster.trace = Some(Vec::new());
    let until = sent + 100_000 - cluster.now;
    pass(&mut cluster, until);
    cluster.kill(&[slot_at(at)].into()).unwrap();
    cluster.restart(&[slot_at(at)].into()).unwrap();
    pass(&mut cluster, 10_000_000);
    let reached = heartbeat(&cluster) > 0;
    pass(&mut cluster, 50_000_000);
    assert!(heartbeat(&cluster) > 0, "later heartbeats arrive");
    reached
}
