//! Tests the outcomes that clients receive: done, failed or unknown.

use std::time::Duration;

use raft::{Membership, NodeId, Now};
use replica::{Call, CallId, Config, Event, Failed, Timer, Unknown, Wait};
use wal::MemoryDisk;

use crate::cluster::{Cluster, ELECTION, N1, N2, N3, Outcome, config, open};

#[test]
fn writes_and_reads_work_on_every_node() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N1, "a");
    assert_eq!(cluster.commit(N2, "b"), ["a", "b"]);
    cluster.commit(N3, "c");
    let read = cluster.read(N2);
    assert_eq!(cluster.reply(read), ["a", "b", "c"]);
}

#[test]
fn only_voter_becomes_leader_immediately() {
    let wait = |voters: &[NodeId], leads_alone, lease| {
        let membership = Membership::from_voters(voters.iter().copied());
        let config = Config { membership, leads_alone, lease, ..config(u64::MAX) };
        let (mut replica, mut effects) = open(config, MemoryDisk::new());
        let first = effects.arm.remove(&ELECTION).unwrap();
        // The node must not start another election immediately while its own vote is being written.
        replica.step(Now::default(), Event::Timer(ELECTION), &mut effects);
        (first, effects.arm[&ELECTION])
    };
    let usual = Wait::Between(Duration::from_millis(300), Duration::from_millis(600));
    assert_eq!(wait(&[N1], true, None), (Wait::Exactly(Duration::ZERO), usual));
    assert_eq!(wait(&[N1, N2], true, None), (usual, usual));
    // With leases, the node must wait, because a removed leader may still be serving reads.
    assert_eq!(wait(&[N1], true, Some(raft::Lease { drift: 1 })), (usual, usual));
    assert_eq!(wait(&[N1], false, None), (usual, usual));
}

#[test]
fn call_without_a_leader_fails_immediately() {
    let mut cluster = Cluster::new();
    let write = cluster.write(N1, "x");
    let read = cluster.read(N1);
    assert_eq!(cluster.outcome(write), Some(&Outcome::Failed(Failed::NoLeader)));
    assert_eq!(cluster.outcome(read), Some(&Outcome::Failed(Failed::NoLeader)));
}

#[test]
fn write_of_a_replaced_leader_is_unknown() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N1, "first");
    cluster.isolate(N1);
    let write = cluster.write(N1, "doubtful");
    cluster.settle();
    cluster.elect(N2);
    cluster.cut.clear();
    cluster.heartbeat(N2);
    assert_eq!(cluster.outcome(write), Some(&Outcome::Unknown(Unknown::LeaderChanged)));
    assert_eq!(cluster.journal(N1), ["first"]);
}

#[test]
fn forwarded_write_without_answer_is_unknown() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N2, "first");
    cluster.isolate(N2);
    let write = cluster.write(N2, "never received");
    let read = cluster.read(N2);
    cluster.settle();
    cluster.advance(Duration::from_secs(5));
    cluster.expire(N2, Timer::Calls);
    assert_eq!(cluster.outcome(write), Some(&Outcome::Unknown(Unknown::Timeout)));
    assert_eq!(cluster.outcome(read), Some(&Outcome::Failed(Failed::ReadTimeout)));
}

#[test]
fn read_during_a_change_of_leader_fails() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N1, "old");
    cluster.isolate(N1);
    cluster.elect(N2);
    cluster.commit(N2, "new");
    let read = cluster.read(N1);
    cluster.settle();
    assert_eq!(cluster.outcome(read), None, "a deposed leader does not answer");
    cluster.cut.clear();
    cluster.heartbeat(N2);
    assert_eq!(cluster.outcome(read), Some(&Outcome::Failed(Failed::LeaderChanged)));
}

#[test]
fn stale_read_is_answered_immediately_by_every_node() {
    let mut cluster = Cluster::new();
    let read = cluster.call(N3, Call::Stale(()));
    assert_eq!(cluster.outcome(read), Some(&Outcome::Done(Vec::new())));
}

/// A node must halt on an unknown command, because skipping the command would make its state diverge.
#[test]
fn command_of_a_later_version_stops_the_node_before_it_is_executed() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N1, "first");
    cluster.write(N1, "from a later version");
    cluster.write(N1, "next");
    cluster.settle();
    cluster.heartbeat(N1);
    assert!(!cluster.halts.is_empty());
    for (node, why) in &cluster.halts {
        assert!(
            why.to_string().starts_with("this node must be upgraded")
                && why.to_string().ends_with("unknown version"),
            "{node}: {why}"
        );
    }
    let read = cluster.call(N1, Call::Stale(()));
    assert_eq!(cluster.outcome(read), Some(&Outcome::Failed(Failed::Halted)));
}

#[test]
fn too_many_waiting_calls_are_rejected() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N1, "first");
    cluster.isolate(N1);
    let calls: Vec<CallId> = (0..8193).map(|_| cluster.read(N1)).collect();
    assert_eq!(cluster.outcome(calls[8191]), None);
    assert_eq!(cluster.outcome(calls[8192]), Some(&Outcome::Failed(Failed::Busy)));
}
