//! Tests exactly-once execution under client retries and duplicated messages, and how a node opens its own
//! session.

use bytes::Bytes;
use raft::{Envelope, Message, NodeId, RequestId, SessionId};
use replica::{Call, Event, Failed, Timer, Unknown};

use crate::cluster::{Cluster, N1, N2, N3, NODES, Outcome};

/// Builds a request ID from a session ID and a sequence number.
pub(crate) fn request(session: u64, seq: u64) -> RequestId {
    RequestId { session: SessionId(session), seq }
}

/// Creates a cluster that drops messages from n2 to the leader n1. n2 knows the leader but can't open its
/// session, so writes through n2 stay queued.
fn without_session() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.cut.insert((N2, N1));
    cluster.led_by(N1)
}

/// Advances time until a node's pending calls time out.
fn time_out(cluster: &mut Cluster, id: NodeId) {
    for _ in 0..50 {
        cluster.check_calls(id);
    }
}

/// True if the command `line` appears in any sent message or in any node's log.
fn was_sent(cluster: &Cluster, line: &str) -> bool {
    let command = format!("{:?}", Bytes::copy_from_slice(line.as_bytes()));
    let log = |id| format!("{:?}", cluster.replica(id).raft().log());
    cluster.sent.iter().any(|envelope| format!("{envelope:?}").contains(&command))
        || NODES.into_iter().any(|id| log(id).contains(&command))
}

/// A timed-out write is reported as not sent only if it never appears in any message or log.
#[test]
fn not_sent_is_reported_only_for_writes_never_sent() {
    const NOT_SENT: Outcome = Outcome::Failed(Failed::NotSent);
    const TIMEOUT: Outcome = Outcome::Unknown(Unknown::Timeout);
    let mut cluster = without_session();
    let waited = cluster.write(N2, "waited");
    cluster.settle();
    assert_eq!(cluster.outcome(waited), None);
    time_out(&mut cluster, N2);
    assert_eq!(cluster.outcome(waited), Some(&NOT_SENT));
    assert!(!was_sent(&cluster, "waited"));
    // A write with a client's request ID doesn't need the node's session, so it is sent immediately.
    let forwarded = cluster.write_as(N2, request(77, 1), "forwarded");
    time_out(&mut cluster, N2);
    assert_eq!(cluster.outcome(forwarded), Some(&TIMEOUT));
    assert!(was_sent(&cluster, "forwarded"));
    // A write that an isolated leader has appended to its log may still commit, so its outcome is unknown.
    cluster.isolate(N1);
    let own = cluster.write_as(N1, request(78, 1), "own");
    time_out(&mut cluster, N1);
    assert_eq!(cluster.outcome(own), Some(&TIMEOUT));
    assert!(was_sent(&cluster, "own"));
    // After the links heal, the writes with an unknown outcome are applied, but the unsent write never
    // appears.
    cluster.cut.clear();
    cluster.heartbeat(N1);
    let later = cluster.write(N2, "later");
    cluster.expire(N2, Timer::Calls); // Makes N2 retry opening its session.
    assert_eq!(cluster.reply(later), ["own", "forwarded", "later"]);
    assert!(!was_sent(&cluster, "waited"), "a write that was reported as not sent must not appear later");
}

#[test]
fn repeated_message_is_executed_once() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N2, "first");
    let write = cluster.write(N2, "second");
    let forward = cluster.mail.iter().find(|envelope| matches!(envelope.message, Message::Forward { .. }));
    let again = forward.unwrap().clone();
    cluster.mail.push_back(again);
    assert_eq!(cluster.reply(write), ["first", "second"]);
    assert_eq!(cluster.journal(N1), ["first", "second"]);
}

#[test]
fn repeated_request_id_gets_the_same_answer() {
    let mut cluster = Cluster::new().led_by(N1);
    assert_eq!(cluster.commit_as(N1, request(77, 1), "once"), ["once"]);
    assert_eq!(cluster.commit_as(N2, request(77, 1), "once"), ["once"]);
    assert_eq!(cluster.journal(N3).len(), 1);
    let unknown = cluster.write_as(N1, request(78, 2), "never");
    cluster.settle();
    assert_eq!(cluster.outcome(unknown), Some(&Outcome::Unknown(Unknown::Forgotten)));
}

/// A client retries a request, and the rejection of its first attempt arrives before the next flush. If the
/// retry is reported as failed, it must not be executed.
#[test]
fn write_rejected_before_flush_is_not_proposed() {
    let mut cluster = Cluster::new().led_by(N1);
    let message = Message::Rejected { ids: vec![request(77, 1)], why: raft::RequestError::NotLeader };
    let rejection = Envelope { from: N2, to: N1, term: cluster.replica(N1).status().term, message };
    cluster.begin_batch(N1);
    let write = cluster.write_as(N1, request(77, 1), "again");
    cluster.step(N1, Event::Peer(rejection));
    cluster.end_batch(N1);
    cluster.settle();
    assert_eq!(cluster.outcome(write), Some(&Outcome::Failed(Failed::LeaderChanged)));
    assert!(cluster.journal(N1).is_empty());
}

/// n1 has restarted as a follower, but n2 still considers it the leader. When n1 rejects n2's request to open
/// a session, n2 must not retry in a tight loop.
#[test]
fn rejected_session_is_not_requested_in_a_loop() {
    let mut cluster = without_session();
    cluster.crash(N1);
    cluster.start(N1);
    cluster.cut.clear();
    let write = cluster.write(N2, "patient");
    cluster.expire(N2, Timer::Calls);
    cluster.settle();
    assert_eq!(cluster.outcome(write), None);
    cluster.elect(N3);
    assert_eq!(cluster.commit(N2, "later"), ["later"]);
}

/// A leader rejects requests to open a session during a leadership transfer. Rejected requests don't grow the
/// log, so n2 must keep retrying without increasing its backoff.
#[test]
fn rejected_session_is_requested_at_the_same_rate() {
    let mut cluster = without_session();
    cluster.cut.clear();
    cluster.stuck.insert(N3);
    cluster.cut.insert((N1, N3));
    cluster.write(N1, "what N3 lacks");
    cluster.settle();
    cluster.call(N1, Call::Transfer(Some(N3)));
    let mut write = cluster.write(N2, "patient");
    for tenth in 0..48 {
        if tenth % 20 == 0 {
            write = cluster.write(N2, "patient");
        }
        cluster.check_calls(N2);
        cluster.settle();
    }
    assert_eq!(cluster.outcome(write), None, "no session is opened during the transfer");
    cluster.expire(N1, Timer::Raft(raft::Timer::Transfer));
    for _ in 0..2 {
        cluster.check_calls(N2);
        cluster.settle();
        cluster.heartbeat(N1);
    }
    assert!(matches!(cluster.outcome(write), Some(Outcome::Done(_))), "{:?}", cluster.outcome(write));
}

/// Each request to open a session adds a log entry. The leader appends n2's requests but can't commit them,
/// because only n2's disk works. Retrying ten times a second would only grow the log.
#[test]
fn unanswered_session_request_backs_off() {
    let mut cluster = without_session();
    cluster.cut.clear();
    cluster.stuck.extend([N1, N3]);
    let last = |cluster: &Cluster| cluster.replica(N1).status().last.index.0;
    let before = last(&cluster);
    let mut asked = Vec::new();
    for tenth in 0..600 {
        if tenth % 40 == 0 {
            cluster.write(N2, "patient");
        }
        cluster.check_calls(N2);
        cluster.settle();
        asked.push(last(&cluster) - before);
    }
    assert!(asked[9] >= 2, "a lost request must be repeated: {} in the first second", asked[9]);
    assert!(asked[599] <= 60, "{} entries to open one session", asked[599]);
    cluster.stuck.clear();
    cluster.settle();
    cluster.heartbeat(N1);
    cluster.commit(N2, "open");
    assert_eq!(cluster.journal(N1).last().unwrap(), "open");
}
