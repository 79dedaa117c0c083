//! Tests log replication (§5.3) and the commit rules (§5.4).

use std::collections::BTreeMap;

use raft::script::Cluster;
use raft::{
    Checkpoint, ClientResponse, Config, Diverged, EntryId, Index, Input, Log, Membership, Message, NodeId,
    Now, Output, Proposal, Raft, Request, RequestError, RequestId, Restored, SessionId, Suffix, Voters,
    Wanted,
};

use super::{LATER, core, elect, entries, heartbeat, receive, restart_with, terms};

/// The logs of the leader and its followers in Figure 7 of the Raft paper. Each number is an entry's term.
const LEADER: &[u64] = &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
const FOLLOWERS: [(&str, &[u64]); 6] = [
    ("a", &[1, 1, 1, 4, 4, 5, 5, 6, 6]),
    ("b", &[1, 1, 1, 4]),
    ("c", &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6]),
    ("d", &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7]),
    ("e", &[1, 1, 1, 4, 4, 4, 4]),
    ("f", &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3]),
];

#[test]
fn figure_7_followers_converge() {
    for append in [1, 1 << 20] {
        let mut cluster = Cluster::new(7, move |config| config.append_bytes = append);
        restart_with(&mut cluster, NodeId(1), 7, LEADER);
        for ((_, log), id) in FOLLOWERS.into_iter().zip(2..) {
            restart_with(&mut cluster, NodeId(id), 7, log);
        }
        // Followers c and d have more up-to-date logs and deny their votes, but the other four votes are
        // enough.
        elect(&mut cluster, NodeId(1));
        heartbeat(&mut cluster, NodeId(1));
        let all: Vec<u64> = LEADER.iter().copied().chain([8]).collect();
        for (name, id) in ["leader", "a", "b", "c", "d", "e", "f"].into_iter().zip(1..) {
            assert_eq!(terms(&cluster, NodeId(id)), all, "{name}");
            assert_eq!(core(&cluster, NodeId(id)).commit(), Index(11), "{name}");
        }
    }
}

/// Each follower from Figure 7 catches up after rejecting at most two appends.
#[test]
fn rejection_skips_a_whole_term() {
    for (name, log) in FOLLOWERS {
        let mut cluster = Cluster::new(3, |_| {});
        restart_with(&mut cluster, NodeId(1), 7, LEADER);
        restart_with(&mut cluster, NodeId(2), 7, LEADER);
        restart_with(&mut cluster, NodeId(3), 7, log);
        cluster.sent = Some(Vec::new());
        elect(&mut cluster, NodeId(1));
        heartbeat(&mut cluster, NodeId(1));
        let rejected = cluster.sent.take().unwrap();
        let rejected = rejected.iter().filter(|line| line.starts_with("n3@t8") && line.contains("Diverged"));
        assert!(rejected.count() <= 2, "{name}");
        assert_eq!(terms(&cluster, NodeId(3)), terms(&cluster, NodeId(1)), "{name}");
    }
}

#[test]
fn rejection_skips_a_thousand_entries() {
    let mut cluster = Cluster::new(3, |_| {});
    let [mut ours, mut theirs] = [[1; 10].to_vec(), [1; 10].to_vec()];
    ours.extend([4; 2000]);
    theirs.extend([2; 500]);
    theirs.extend([3; 500]);
    restart_with(&mut cluster, NodeId(1), 4, &ours);
    restart_with(&mut cluster, NodeId(2), 4, &ours);
    restart_with(&mut cluster, NodeId(3), 4, &theirs);
    cluster.sent = Some(Vec::new());
    elect(&mut cluster, NodeId(1));
    heartbeat(&mut cluster, NodeId(1));
    let sent = cluster.sent.take().unwrap();
    assert!(sent.iter().filter(|line| line.contains("Diverged")).count() <= 3);
    assert_eq!(terms(&cluster, NodeId(3)), terms(&cluster, NodeId(1)));
}

/// Creates n1 as a follower of n2 in term 3. `log` lists the terms of its entries.
fn follower(log: &[u64]) -> (Raft, Now) {
    let members = Membership::from_voters([1, 2, 3].map(NodeId));
    let suffix = Suffix::new(EntryId::default(), entries(log)).unwrap();
    let log = Log::new(Checkpoint::genesis(members), suffix).unwrap();
    let restored = Restored { log, ..Restored::default() };
    let mut raft = Raft::restart(Config::new(NodeId(1)), restored, Now::default(), &mut Output::default());
    raft.step(
        Now::default(),
        receive(2, 1, 3, Message::Heartbeat { round: 1, commit: Index(0) }),
        &mut Output::default(),
    );
    (raft, Now::default())
}

/// Builds an append with one entry for each term in `of`. The preceding entry has index `index` and term
/// `before`.
fn append(before: u64, index: u64, of: &[u64], commit: u64) -> Message {
    let list = entries(&[&vec![9; usize::try_from(index).unwrap()][..], of].concat());
    let new = list.into_iter().skip(usize::try_from(index).unwrap()).collect();
    let suffix = Suffix::new(EntryId::new(index, before), new).unwrap();
    Message::Append { suffix, commit: Index(commit) }
}

#[test]
fn append_accepted_only_after_matching_entry() {
    // Each case has the follower's log, the (index, term) before the append, the appended entries, the
    // expected log, and the expected acknowledgment. Entries are written as their terms.
    type Case = (&'static [u64], (u64, u64), &'static [u64], &'static [u64], Option<u64>);
    let cases: [Case; 12] = [
        (&[], (0, 0), &[1], &[1], Some(1)),
        (&[], (0, 0), &[], &[], Some(0)),
        (&[1, 2], (2, 2), &[3], &[1, 2, 3], Some(3)),
        // The append duplicates part of the log, so nothing is deleted.
        (&[1, 2, 2], (0, 0), &[1], &[1, 2, 2], Some(1)),
        (&[1, 2, 2], (1, 1), &[], &[1, 2, 2], Some(1)),
        (&[1, 2, 2], (1, 1), &[2], &[1, 2, 2], Some(2)),
        // A conflicting entry and all later entries are deleted.
        (&[1, 2, 2], (1, 1), &[3], &[1, 3], Some(2)),
        (&[1, 1, 1], (0, 0), &[2, 2], &[2, 2], Some(2)),
        (&[1, 2, 2], (1, 1), &[2, 3], &[1, 2, 3], Some(3)),
        // The follower lacks the entry before the append.
        (&[1, 2], (3, 2), &[3], &[1, 2], None),
        (&[1, 1], (2, 2), &[3], &[1, 1], None),
        (&[], (1, 1), &[1], &[], None),
    ];
    for (has, (index, term), comes, then, agrees) in cases {
        let (mut raft, now) = follower(has);
        let mut out = Output::default();
        raft.step(now, receive(2, 1, 3, append(term, index, comes, 0)), &mut out);
        let log: Vec<u64> =
            raft.log().between(Index(0), raft.log().last().index).iter().map(|e| e.id.term.0).collect();
        assert_eq!(log, then, "{has:?} gets {comes:?} after {index}@t{term}");
        let responses = || out.send_now.iter().chain(&out.send_after);
        let matched = responses().find_map(|sent| match sent.message {
            Message::Matched { upto } => Some(upto.0),
            _ => None,
        });
        let rejected = responses().any(|sent| matches!(sent.message, Message::Diverged { .. }));
        assert_eq!(
            (matched, rejected),
            (agrees, agrees.is_none()),
            "{has:?} gets {comes:?} after {index}@t{term}"
        );
    }
}

/// A follower commits at most up to the last entry known to match, whatever the leader's commit index.
#[test]
fn follower_commits_only_matching_entries() {
    for (has, (index, term), comes, commit, then) in [
        (&[1, 1, 1][..], (1, 1), &[][..], 3, 1),
        (&[1, 1, 1], (1, 1), &[1], 3, 2),
        (&[1, 1, 1], (3, 1), &[], 2, 2),
        (&[1, 1, 1], (3, 1), &[3], 9, 4),
    ] {
        let (mut raft, now) = follower(has);
        raft.step(now, receive(2, 1, 3, append(term, index, comes, commit)), &mut Output::default());
        assert_eq!(
            raft.commit(),
            Index(then),
            "{has:?} gets {comes:?} after {index}@t{term}, commit {commit}"
        );
    }
}

#[test]
fn quorum_index_equals_count() {
    for nodes in 1..=5_u16 {
        for number in 0..4_u32.pow(u32::from(nodes)) {
            let matched: BTreeMap<NodeId, u32> = (0..nodes)
                .map(|place| (NodeId(place + 1), number / 4_u32.pow(u32::from(place)) % 4))
                .collect();
            let counted = (0..4).rev().find(|upto| {
                2 * matched.values().filter(|reached| *reached >= upto).count() > usize::from(nodes)
            });
            let voters = Voters::new(matched.keys().copied());
            assert_eq!(Some(voters.reached(|id| matched[&id])), counted, "{matched:?}");
        }
    }
}

fn wants(seq: u64, length: usize) -> Proposal {
    let id = RequestId { session: SessionId(1), seq };
    Proposal { request: Request { id, floor: 1 }, wanted: Wanted::Command(vec![0; length].into()) }
}

#[test]
fn proposals_limited_by_size() {
    let mut cluster = Cluster::new(3, |config| {
        config.uncommitted_bytes = 1000;
        config.entry_bytes = 800;
    });
    elect(&mut cluster, NodeId(1));
    let rejected = |cluster: &mut Cluster| {
        let responses = cluster.answers.drain(..);
        responses
            .filter_map(|(_, response)| match response {
                ClientResponse::Rejected { id, why } => Some((id.seq, why)),
                _ => None,
            })
            .collect::<Vec<_>>()
    };
    cluster.isolate(NodeId(1));
    for seq in 1..=4 {
        cluster.step(NodeId(1), Input::Propose(vec![wants(seq, 700)]));
    }
    assert_eq!(rejected(&mut cluster), [(3, RequestError::Full), (4, RequestError::Full)]);
    // After a commit, the leader accepts proposals again, but still rejects an oversized proposal.
    cluster.mail.clear();
    cluster.cut.clear();
    heartbeat(&mut cluster, NodeId(1));
    heartbeat(&mut cluster, NodeId(1));
    cluster.step(NodeId(1), Input::Propose(vec![wants(5, 700), wants(6, 900)]));
    assert_eq!(rejected(&mut cluster), [(6, RequestError::TooLarge)]);
}

#[test]
fn proposals_batched() {
    let mut cluster = Cluster::new(3, |_| {});
    elect(&mut cluster, NodeId(1));
    heartbeat(&mut cluster, NodeId(1));
    let mut leader = core(&cluster, NodeId(1)).clone();
    let mut out = Output::default();
    leader.step(cluster.now, Input::Propose((1..=10).map(|seq| wants(seq, 10)).collect()), &mut out);
    assert_eq!((out.persist.len(), out.send_now.len()), (1, 2));
    for sent in out.send_now {
        assert!(matches!(sent.message, Message::Append { suffix, .. } if suffix.entries().len() == 10));
    }
}

/// Starts three nodes with n1 as leader. After n3 has acknowledged three commands, restarts it from an older
/// copy of its disk.
fn with_an_older_disk() -> Cluster {
    let mut cluster = Cluster::new(3, |_| {});
    cluster.tolerant = true;
    elect(&mut cluster, NodeId(1));
    heartbeat(&mut cluster, NodeId(1));
    let old = cluster.nodes[&NodeId(3)].log.clone();
    for word in ["apple", "pear", "plum"] {
        cluster.propose(NodeId(1), word);
        cluster.settle();
    }
    cluster.crash(NodeId(3));
    cluster.nodes.get_mut(&NodeId(3)).unwrap().log = old;
    cluster.start(NodeId(3));
    cluster
}

/// A node that restarts from an old copy of its disk must halt, because the next heartbeat shows that
/// acknowledged entries are missing.
#[test]
fn restored_old_disk_fences_node() {
    let mut cluster = with_an_older_disk();
    assert_eq!(core(&cluster, NodeId(3)).log().last(), EntryId::new(1, 1));
    heartbeat(&mut cluster, NodeId(1));
    let why = Diverged::Forgotten { leader: NodeId(1), acknowledged: Index(4), last: Index(1) };
    assert_eq!(cluster.halted, Some((NodeId(3), why.clone())));
    let message =
        "this node lost log entries that it acknowledged: n1 expects entry 4, but the log ends at 1";
    assert_eq!(why.to_string(), message);
    cluster.propose(NodeId(1), "fig");
    heartbeat(&mut cluster, NodeId(1));
    assert_eq!(core(&cluster, NodeId(2)).commit(), Index(5), "the others go on");
}

/// If a node loses an entry that it acknowledged but that isn't committed yet, the node must halt once the
/// entry is committed.
#[test]
fn lost_entry_fences_node_once_committed() {
    let mut cluster = Cluster::new(5, |_| {});
    cluster.tolerant = true;
    elect(&mut cluster, NodeId(1));
    heartbeat(&mut cluster, NodeId(1));
    let old = cluster.nodes[&NodeId(3)].log.clone();
    for away in [2, 4, 5] {
        cluster.isolate(NodeId(away));
    }
    cluster.propose(NodeId(1), "apple");
    cluster.settle();
    cluster.crash(NodeId(3));
    cluster.nodes.get_mut(&NodeId(3)).unwrap().log = old;
    cluster.start(NodeId(3));
    heartbeat(&mut cluster, NodeId(1));
    assert_eq!((core(&cluster, NodeId(1)).commit(), &cluster.halted), (Index(1), &None));
    cluster.cut.clear();
    heartbeat(&mut cluster, NodeId(1));
    heartbeat(&mut cluster, NodeId(1));
    let why = Diverged::Forgotten { leader: NodeId(1), acknowledged: Index(2), last: Index(1) };
    assert_eq!(cluster.halted, Some((NodeId(3), why)));
}

/// A later leader doesn't know about the earlier acknowledgments, so it treats the node as an ordinary
/// lagging follower.
#[test]
fn old_disk_is_repaired_by_later_leader() {
    let mut cluster = with_an_older_disk();
    cluster.isolate(NodeId(1));
    cluster.advance(LATER);
    elect(&mut cluster, NodeId(2));
    heartbeat(&mut cluster, NodeId(2));
    assert_eq!(cluster.leader(), Some(NodeId(2)));
    assert_eq!(terms(&cluster, NodeId(3)), terms(&cluster, NodeId(2)));
    cluster.cut.clear();
    heartbeat(&mut cluster, NodeId(2));
    assert_eq!(cluster.halted, None);
}
