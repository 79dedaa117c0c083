//! Tests membership changes (§6), including changes that are interrupted partway.

use std::collections::BTreeSet;

use raft::script::Cluster;
use raft::{Change, ClientResponse, Membership, NodeId, RequestError, Role, Timer, Unchanged};

use super::{LATER, core, elect, heartbeat};

const ID: [NodeId; 6] = [NodeId(0), NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)];

/// Starts a cluster with the voters n1 to n3 and the learners n4 and n5. The leader is n1.
fn with_two_learners() -> Cluster {
    let mut cluster = Cluster::new(3, |_| {});
    elect(&mut cluster, ID[1]);
    cluster.change(ID[1], vec![learner(), learner()]);
    cluster.join(ID[4]);
    cluster.join(ID[5]);
    cluster.settle();
    heartbeat(&mut cluster, ID[1]);
    cluster
}

fn learner() -> Change {
    Change::AddLearner { context: "there".into() }
}

/// Replaces n2 and n3 by n4 and n5.
fn replace_two() -> Vec<Change> {
    vec![Change::Promote(ID[4]), Change::Promote(ID[5]), Change::Remove(ID[2]), Change::Remove(ID[3])]
}

/// Delivers up to `count` messages.
fn deliver(cluster: &mut Cluster, count: usize) {
    for _ in 0..count {
        if let Some(envelope) = cluster.mail.pop_front() {
            cluster.deliver(envelope);
        }
    }
}

/// Restores all links and fires election timers in turn, until a leader commits a new entry.
fn recover(cluster: &mut Cluster) -> NodeId {
    cluster.cut.clear();
    cluster.settle();
    for round in 0..30 {
        if let Some(leader) = cluster.leader() {
            let before = core(cluster, leader).log().last().index;
            cluster.propose(leader, "x");
            for _ in 0..3 {
                if cluster.leader() == Some(leader) {
                    heartbeat(cluster, leader);
                }
            }
            let raft = core(cluster, leader);
            if raft.role() == Role::Leader && raft.commit() > before && !raft.membership().is_joint() {
                return leader;
            }
        }
        elect(cluster, ID[round % 5 + 1]);
    }
    panic!("no leader was elected")
}

fn voters(membership: &Membership) -> BTreeSet<NodeId> {
    membership.voters().iter().collect()
}

#[test]
fn joint_change_survives_leader_crash() {
    let mut ends = BTreeSet::new();
    for count in 0..60 {
        for comes_back in [false, true] {
            let mut cluster = with_two_learners();
            cluster.change(ID[1], replace_two());
            deliver(&mut cluster, count);
            cluster.crash(ID[1]);
            if comes_back {
                cluster.start(ID[1]);
            } else {
                // Drop the messages that were in flight when the leader crashed.
                cluster.mail.clear();
            }
            let leader = recover(&mut cluster);
            let members = voters(core(&cluster, leader).membership());
            let old = BTreeSet::from([ID[1], ID[2], ID[3]]);
            let new = BTreeSet::from([ID[1], ID[4], ID[5]]);
            assert!(members == old || members == new, "after {count} messages: {members:?}");
            ends.insert(members);
        }
    }
    assert_eq!(ends.len(), 2, "both outcomes occur");
}

#[test]
fn joint_change_survives_power_failure() {
    for count in 0..60 {
        let mut cluster = with_two_learners();
        cluster.change(ID[1], replace_two());
        deliver(&mut cluster, count);
        cluster.mail.clear();
        for id in &ID[1..] {
            cluster.crash(*id);
        }
        for id in &ID[1..] {
            cluster.start(*id);
        }
        let leader = recover(&mut cluster);
        assert_eq!(voters(core(&cluster, leader).membership()).len(), 3);
    }
}

/// In joint consensus, an election needs a majority of both the old and the new voters.
#[test]
fn joint_needs_both_majorities() {
    for down in 0..16_u16 {
        let mut cluster = with_two_learners();
        cluster.change(ID[1], replace_two());
        // Deliver the joint membership to all four followers, but drop their replies so that it stays
        // uncommitted.
        deliver(&mut cluster, 4);
        cluster.mail.clear();
        cluster.crash(ID[1]);
        cluster.start(ID[1]);
        let down: BTreeSet<NodeId> =
            ID[2..].iter().copied().filter(|id| down & (1 << (id.0 - 2)) != 0).collect();
        for id in &down {
            cluster.crash(*id);
        }
        elect(&mut cluster, ID[1]);
        let some = |one, other| !(down.contains(&ID[one]) && down.contains(&ID[other]));
        assert_eq!(cluster.leader().is_some(), some(2, 3) && some(4, 5), "without {down:?}");
    }
}

#[test]
fn interrupted_transfer_ends() {
    for count in 0..20 {
        for lost in [1, 2] {
            let mut cluster = with_two_learners();
            cluster.transfer(ID[1], Some(ID[2]));
            deliver(&mut cluster, count);
            cluster.mail.clear();
            cluster.crash(ID[lost]);
            cluster.timeout(ID[1], Timer::Transfer);
            for _ in 0..2 {
                cluster.advance(LATER);
                cluster.timeout(ID[1], Timer::Election);
            }
            recover(&mut cluster);
            let answered = |response: &ClientResponse| {
                matches!(
                    response,
                    ClientResponse::Transferred { .. }
                        | ClientResponse::Rejected { why: RequestError::Untransferred, .. }
                )
            };
            let heard = cluster.answers.iter().filter(|(_, response)| answered(response)).count();
            assert!(heard == 1 || lost == 1, "the request is answered once");
        }
    }
}

/// Pops the last response, and returns the reason if it is a rejection.
fn rejected(cluster: &mut Cluster) -> Option<RequestError> {
    match cluster.answers.pop() {
        Some((_, ClientResponse::Rejected { why, .. })) => Some(why),
        _ => None,
    }
}

#[test]
fn learner_promoted_when_caught_up() {
    let mut cluster = Cluster::new(3, |config| config.catch_up = 3);
    elect(&mut cluster, ID[1]);
    cluster.change(ID[1], vec![learner()]);
    cluster.settle();
    for word in ["a", "b", "c", "d"] {
        cluster.propose(ID[1], word);
        cluster.settle();
    }
    cluster.change(ID[1], vec![Change::Promote(ID[4])]);
    assert_eq!(rejected(&mut cluster), Some(Unchanged::Behind(ID[4]).into()));
    cluster.join(ID[4]);
    heartbeat(&mut cluster, ID[1]);
    heartbeat(&mut cluster, ID[1]);
    cluster.change(ID[1], vec![Change::Promote(ID[4])]);
    assert_eq!(rejected(&mut cluster), None);
    cluster.settle();
    assert!(core(&cluster, ID[4]).membership().votes(ID[4]));
}

#[test]
fn new_context_keeps_role() {
    let mut cluster = with_two_learners();
    for node in [ID[1], ID[4]] {
        let before = core(&cluster, ID[1]).membership().clone();
        cluster.change(ID[1], vec![Change::Describe { node, context: "elsewhere".into() }]);
        cluster.settle();
        heartbeat(&mut cluster, ID[1]);
        for id in &ID[1..] {
            let after = core(&cluster, *id).membership();
            assert_eq!((after.voters(), after.learners()), (before.voters(), before.learners()));
            assert_eq!(after.context(node).map(|context| &context[..]), Some(&b"elsewhere"[..]));
        }
    }
}
