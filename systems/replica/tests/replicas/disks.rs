//! Tests that state is durable before it is acknowledged, and survives power failures, disk corruption and
//! log truncation.

use std::time::Duration;

use bytes::Bytes;
use raft::{Entry, EntryId, Envelope, Index, Message, NodeId, Payload, Role, Suffix, Term, Wall};
use replica::{Event, Failed, Halt, Timer, Unknown};
use wal::{MemoryDisk, Operation};

use crate::cluster::{Cluster, ELECTION, N1, N2, N3, Outcome};

/// Delivers `message` from node `from` to n3, with the given term, and lets the cluster settle.
fn deliver(cluster: &mut Cluster, from: NodeId, term: u64, message: Message) {
    cluster.step(N3, Event::Peer(Envelope { from, to: N3, term: Term(term), message }));
    cluster.settle();
}

/// Requests n3's vote in term 9, and returns whether n3 granted it.
fn ask_for_vote(cluster: &mut Cluster, candidate: NodeId, last: EntryId) -> Option<bool> {
    cluster.sent.clear();
    deliver(cluster, candidate, 9, Message::RequestVote { last, called: true });
    cluster.sent.iter().find_map(|sent| match sent.message {
        Message::Vote { granted } if sent.to == candidate => Some(granted),
        _ => None,
    })
}

/// n3 first rejects a candidate in term 9, so its later vote is persisted without a term change. The `hard`
/// file stores the vote twice. If either copy is corrupted, n3 must still not vote again in that term.
#[test]
fn vote_in_known_term_survives_damage_to_either_slot() {
    const SLOTS: [usize; 2] = [0, 4096];
    for slot in SLOTS {
        let mut cluster = Cluster::new().led_by(N1);
        cluster.commit(N1, "kept");
        cluster.isolate(N3);
        let last = cluster.replica(N3).status().last;
        assert_eq!(ask_for_vote(&mut cluster, N1, EntryId::default()), Some(false), "its log is too short");
        assert_eq!(ask_for_vote(&mut cluster, N2, last), Some(true));
        cluster.crash(N3);
        cluster.disks[&N3].flip("hard", 8 * (slot + 20));
        cluster.start(N3);
        assert_eq!(ask_for_vote(&mut cluster, N1, last), Some(false), "damage at byte {slot}");
    }
}

fn entry(index: u64, term: u64, length: usize) -> Entry {
    let payload = Payload::Command(Bytes::from(vec![b'x'; length]));
    Entry { id: EntryId::new(index, term), stamp: Wall(index), request: None, payload }
}

/// A new leader replaces two small entries with an entry that is too large for their segment. The new entry
/// starts a new segment instead of overwriting them, but they must not reappear after a restart.
#[test]
fn truncated_entries_in_full_segment_stay_invalid() {
    let mut cluster = Cluster::new();
    cluster.isolate(N3);
    let append =
        |after, entries| Message::Append { suffix: Suffix::new(after, entries).unwrap(), commit: Index(0) };
    let first = vec![entry(1, 1, 300), entry(2, 1, 1), entry(3, 1, 1)];
    deliver(&mut cluster, N1, 1, append(EntryId::default(), first));
    deliver(&mut cluster, N2, 2, append(EntryId::new(1, 1), vec![entry(2, 2, 400)]));
    // The idle timer makes the log record that it is synced up to the end of the new segment.
    cluster.expire(N3, Timer::Idle);
    cluster.settle();
    assert_eq!(cluster.files(N3, ".seg").len(), 2);
    cluster.crash(N3);
    cluster.start(N3);
    assert_eq!(cluster.replica(N3).status().last, EntryId::new(2, 2));
}

#[test]
fn write_is_acknowledged_when_a_quorum_has_it_on_disk() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N1, "first");
    cluster.stuck.extend([N2, N3]);
    let write = cluster.write(N1, "second");
    cluster.settle();
    assert_eq!(cluster.outcome(write), None, "only the leader's own disk has the entry");
    cluster.stuck.remove(&N2);
    assert_eq!(cluster.reply(write), ["first", "second"]);
}

#[test]
fn leader_with_blocked_disk_commits_through_followers() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N1, "first");
    cluster.stuck.insert(N1);
    assert_eq!(cluster.commit(N1, "second"), ["first", "second"]);
}

#[test]
fn vote_is_sent_only_after_it_is_on_disk() {
    let mut cluster = Cluster::new();
    cluster.stuck.insert(N2);
    cluster.isolate(N3);
    cluster.advance(Duration::from_millis(600));
    cluster.expire(N1, ELECTION);
    cluster.settle();
    assert_eq!(cluster.replica(N1).status().role, Role::Candidate);
    cluster.crash(N2);
    cluster.start(N2);
    assert_eq!(cluster.replica(N2).raft().hard().vote, None, "the vote was lost, but it was not sent either");
}

#[test]
fn acknowledged_write_survives_power_failure_of_all_nodes() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N1, "kept");
    cluster.restart_all();
    cluster.elect(N2);
    let read = cluster.read(N3);
    assert_eq!(cluster.reply(read), ["kept"]);
}

/// Shows that the test above can fail. If the disks ignore syncs, the write is lost.
#[test]
fn acknowledged_write_is_lost_if_disks_do_not_sync() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.invariants = None;
    cluster.disks.values().for_each(MemoryDisk::lie_about_sync);
    assert_eq!(cluster.commit(N1, "lost"), ["lost"]);
    cluster.restart_all();
    cluster.elect(N2);
    assert!(cluster.journal(N2).is_empty());
}

#[test]
fn failed_sync_stops_the_node_with_unknown_calls() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.commit(N1, "first");
    cluster.disks[&N1].fail(Operation::Sync, 0, std::io::ErrorKind::Other);
    cluster.isolate(N1);
    let write = cluster.write(N1, "doubtful");
    cluster.settle();
    assert!(matches!(cluster.halts.as_slice(), [(N1, Halt::Disk(_))]), "{:?}", cluster.halts);
    assert_eq!(cluster.outcome(write), Some(&Outcome::Unknown(Unknown::Halted)));
    let later = cluster.write(N1, "too late");
    assert_eq!(cluster.outcome(later), Some(&Outcome::Failed(Failed::Halted)));
}
