//! Tests that a membership change is applied only once, even if the network duplicates the request.

use raft::{Change, Envelope, Message, NodeId};
use replica::{Call, Event, Unknown};

use crate::cluster::{Cluster, N1, N2, N3, Outcome};
use crate::sessions::request;

/// Adds a learner through the follower n2. Returns the request that n2 forwarded to the leader, so that the
/// test can deliver a duplicate.
fn add_learner(cluster: &mut Cluster) -> Envelope {
    let call = cluster.call(N2, Call::Change(vec![Change::AddLearner { context: "n4".into() }]));
    cluster.reply(call);
    let asks =
        |envelope: &&Envelope| matches!(envelope.message, Message::Forward { .. }) && envelope.from == N2;
    cluster.sent.iter().rfind(asks).unwrap().clone()
}

fn repeat(cluster: &mut Cluster, forward: &Envelope, leader: NodeId) {
    cluster.step(leader, Event::Peer(Envelope { to: leader, ..forward.clone() }));
    cluster.settle();
}

fn members(cluster: &Cluster) -> String {
    let members = cluster.replica(N1).raft().membership();
    assert_eq!(members, &cluster.replica(N2).members().now);
    members.to_string()
}

const ONE_LEARNER: &str = "n1 n2 n3 learning n4";

#[test]
fn repeated_change_adds_one_member() {
    let mut cluster = Cluster::new().led_by(N1);
    let forward = add_learner(&mut cluster);
    repeat(&mut cluster, &forward, N1);
    assert_eq!(members(&cluster), ONE_LEARNER);
}

#[test]
fn duplicate_change_is_detected_after_compaction() {
    let mut cluster = Cluster::with_snapshots(10).led_by(N1);
    let forward = add_learner(&mut cluster);
    let since = cluster.replica(N1).members().since;
    for _ in 0..20 {
        cluster.commit(N1, "x");
    }
    assert!(
        cluster.replica(N1).raft().log().base().index() > since,
        "its entry must have been removed from the log"
    );
    repeat(&mut cluster, &forward, N1);
    assert_eq!(members(&cluster), ONE_LEARNER);

    // A node that restarts and becomes leader also detects the duplicate, using the session table in its
    // snapshot.
    cluster.crash(N3);
    cluster.start(N3);
    cluster.elect(N3);
    repeat(&mut cluster, &forward, N3);
    assert_eq!(members(&cluster), ONE_LEARNER);
}

/// The original entry is truncated before it commits, so the duplicate may take effect.
#[test]
fn repeated_change_is_made_if_the_first_was_truncated() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N2, "n2 has a session");
    cluster.cut.extend([(N1, N2), (N1, N3)]);
    let call = cluster.call(N2, Call::Change(vec![Change::AddLearner { context: "n4".into() }]));
    cluster.settle();
    assert_eq!(
        cluster.replica(N1).raft().membership().to_string(),
        ONE_LEARNER,
        "the change is in the log, but not committed"
    );
    let forward = cluster.sent.iter().rfind(|sent| matches!(sent.message, Message::Forward { .. }));
    let forward = forward.unwrap().clone();
    cluster.elect(N3);
    cluster.cut.clear();
    cluster.heartbeat(N3);
    assert_eq!(members(&cluster), "n1 n2 n3");
    assert_eq!(cluster.outcome(call), Some(&Outcome::Unknown(Unknown::LeaderChanged)));
    for _ in 0..2 {
        repeat(&mut cluster, &forward, N3);
        assert_eq!(members(&cluster), ONE_LEARNER);
    }
}

/// A node whose session was evicted opens a new session before it requests a membership change.
#[test]
fn change_is_made_after_the_session_was_evicted() {
    let mut cluster = Cluster::new();
    cluster.config.sessions = 3;
    cluster.restart_all();
    cluster.elect(N1);
    cluster.commit(N2, "n2 has a session");
    for session in 1..=3 {
        cluster.commit_as(N1, request(session, 1), "x");
    }
    add_learner(&mut cluster);
    assert_eq!(members(&cluster), ONE_LEARNER);
}
