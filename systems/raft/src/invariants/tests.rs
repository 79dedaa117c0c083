//! Violates each property with handcrafted states, and checks that the error names the nodes and entries.

use super::*;
use crate::checkpoint::Checkpoint;
use crate::entry::{Payload, Suffix};
use crate::ids::{Now, SessionId, Term, Wall};
use crate::interface::Output;
use crate::leader::Leader;
use crate::membership::Membership;
use crate::message::Message;
use crate::raft::{Config, Restored, Standing};

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);

fn members() -> Membership {
    Membership::from_voters([N1, N2, N3])
}

fn invariants() -> Invariants {
    Invariants::default()
}

/// Creates one no-op entry for each term in `terms`, starting at index `first`.
fn entries(first: u64, terms: &[u64]) -> Vec<Entry> {
    let entry = |(index, term): (u64, &u64)| Entry {
        id: EntryId::new(index, *term),
        stamp: Wall(0),
        request: None,
        payload: Payload::Noop,
    };
    (first..).zip(terms).map(entry).collect()
}

/// Creates a follower in `term`. `terms` lists the term of each entry in its log.
fn node(id: NodeId, term: u64, terms: &[u64]) -> Raft {
    let hard = HardState { term: Term(term), vote: None };
    let suffix = Suffix::new(EntryId::default(), entries(1, terms)).unwrap();
    let log = Log::new(Checkpoint::genesis(members()), suffix).unwrap();
    Raft::restart(Config::new(id), Restored { hard, log }, Now::default(), &mut Output::default())
}

fn leader(id: NodeId, term: u64, terms: &[u64]) -> Raft {
    let mut node = node(id, term, terms);
    node.standing = Standing::Leader(Leader::new(Index(1)));
    node.add_followers();
    node
}

/// Sets the node's commit index to `upto`.
fn commits(mut node: Raft, upto: u64) -> Raft {
    node.commit = Index(upto);
    node
}

/// Passes each state to `Invariants::observe` in order. A new node is first observed as a freshly started
/// follower.
fn seen(steps: &[Raft]) -> Result<Invariants, Violation> {
    let mut invariants = invariants();
    for node in steps {
        let mut start = node.clone();
        (start.commit, start.standing) = (Index(0), Standing::Follower { leader: None });
        if !invariants.nodes.contains_key(&node.id()) {
            invariants.observe(&start)?;
        }
        invariants.observe(node)?;
    }
    Ok(invariants)
}

#[track_caller]
fn assert_violation<T>(verdict: Result<T, Violation>, property: Property, sentence: &str) {
    let violation = verdict.err().expect("this breaks a property");
    assert_eq!(violation.to_string(), sentence);
    assert_eq!(violation.property(), property);
}

#[test]
fn election_safety() {
    assert!(seen(&[leader(N1, 3, &[]), leader(N2, 4, &[])]).is_ok());
    assert_violation(
        seen(&[leader(N1, 3, &[]), leader(N2, 3, &[])]),
        Property::ElectionSafety,
        "n1 and n2 both became leader in term 3",
    );
}

#[test]
fn leader_append_only() {
    let start = leader(N1, 3, &[1, 3]);
    let mut longer = start.clone();
    longer.log.replace(Suffix::new(EntryId::new(2, 3), entries(3, &[3])).unwrap());
    let mut shorter = longer.clone();
    shorter.log.replace(Suffix::new(EntryId::new(1, 1), Vec::new()).unwrap());
    assert!(seen(&[start.clone(), longer.clone()]).is_ok());
    assert_violation(
        seen(&[start, longer, shorter]),
        Property::LeaderAppendOnly,
        "n1 deleted entry 2 of term 3 from its own log while it was the leader of term 3",
    );
}

#[test]
fn log_matching() {
    assert!(seen(&[node(N1, 3, &[1, 2]), node(N2, 3, &[1, 3])]).is_ok());
    assert_violation(
        seen(&[node(N1, 3, &[1, 3]), node(N2, 3, &[2, 3])]),
        Property::LogMatching,
        "entry 2 of term 3 follows entry 1 of term 2 on n2, but entry 1 of term 1 on n1",
    );
    let mut other = node(N2, 3, &[]);
    let command = Entry { payload: Payload::OpenSession, ..entries(1, &[1])[0].clone() };
    other.log.replace(Suffix::new(EntryId::default(), vec![command]).unwrap());
    assert_violation(
        seen(&[node(N1, 3, &[1]), other]),
        Property::LogMatching,
        "n2 and n1 have different contents for entry 1 of term 1",
    );
}

#[test]
fn leader_completeness() {
    let committed = || [node(N2, 3, &[3]), commits(leader(N1, 3, &[3]), 1)];
    let then = |last: Raft| seen(&[committed().as_slice(), &[last]].concat());
    let sentence = "n3 became leader in term 4 without entry 1 of term 3, which was committed by term 3";
    assert_violation(then(leader(N3, 4, &[])), Property::LeaderCompleteness, sentence);
    assert!(then(leader(N3, 4, &[3, 4])).is_ok());
    assert!(then(leader(N3, 2, &[])).is_ok(), "an older leader need not have what came later");
    let late = [&[leader(N3, 4, &[])], committed().as_slice()].concat();
    assert_violation(seen(&late), Property::LeaderCompleteness, sentence);
}

#[test]
fn state_machine_safety() {
    let committed = [node(N2, 1, &[1]), commits(leader(N1, 1, &[1]), 1)];
    assert_violation(
        seen(&[committed.as_slice(), &[commits(node(N3, 2, &[2]), 1)]].concat()),
        Property::StateMachineSafety,
        "n3 committed entry 1 of term 2, but n1 had committed entry 1 of term 1",
    );
    let mut overwritten = commits(node(N2, 2, &[1]), 1);
    overwritten.log.replace(Suffix::new(EntryId::default(), entries(1, &[2])).unwrap());
    assert_violation(
        seen(&[committed.as_slice(), &[commits(node(N2, 1, &[1]), 1), overwritten]].concat()),
        Property::StateMachineSafety,
        "n2 deleted entry 1 of term 1, which was committed",
    );
    let mut invariants = seen(&committed).unwrap();
    assert_eq!(invariants.applied(N1, &entries(1, &[1])[0]), Ok(()));
    assert_violation(
        invariants.applied(N2, &entries(1, &[2])[0]),
        Property::StateMachineSafety,
        "n2 applied entry 1 of term 2, but a different entry, of term 1, is committed at that index",
    );
    assert_violation(
        seen(&[node(N1, 1, &[1])]).unwrap().applied(N1, &entries(1, &[1])[0]),
        Property::StateMachineSafety,
        "n1 applied entry 1 of term 1, but that index is not committed",
    );
}

#[test]
fn quorum_holds() {
    assert_violation(
        seen(&[node(N2, 1, &[]), commits(leader(N1, 1, &[1]), 1)]),
        Property::QuorumHolds,
        "entry 1 of term 1 is committed, but only 1 of the required 2 nodes have it (detected on n1)",
    );
    let mut invariants = seen(&[node(N2, 1, &[1]), commits(leader(N1, 1, &[1]), 1)]).unwrap();
    assert_violation(
        invariants.restarted(&node(N2, 1, &[])),
        Property::QuorumHolds,
        "entry 1 of term 1 is committed, but only 1 of the required 2 nodes have it (detected on n2)",
    );
}

#[test]
fn quorum_holds_when_unaware_node_deletes_entry() {
    let mut overwritten = node(N3, 2, &[1]);
    overwritten.log.replace(Suffix::new(EntryId::default(), entries(1, &[2])).unwrap());
    let held = [node(N3, 1, &[1]), node(N2, 1, &[1]), commits(leader(N1, 1, &[1]), 1)];
    assert!(seen(&[held.as_slice(), &[overwritten.clone()]].concat()).is_ok());
    assert_violation(
        seen(&[&held[..1], &held[2..], &[overwritten]].concat()),
        Property::QuorumHolds,
        "entry 1 of term 1 is committed, but only 1 of the required 2 nodes have it (detected on n3)",
    );
}

#[test]
fn no_way_back() {
    let voted = |vote| {
        let mut node = node(N1, 3, &[1]);
        node.hard.vote = Some(vote);
        node
    };
    let held = node(N2, 3, &[1]);
    for (steps, sentence) in [
        (vec![node(N1, 3, &[1]), node(N1, 2, &[1])], "n1 went back from term 3 to term 2"),
        (
            vec![voted(N2), voted(N3)],
            "n1 voted for n2 in term 3, but later had a vote for n3 in the same term",
        ),
        (
            vec![voted(N2), node(N1, 3, &[1])],
            "n1 voted for n2 in term 3, but later had no vote in the same term",
        ),
        (
            vec![held, commits(node(N1, 3, &[1]), 1), node(N1, 3, &[1])],
            "the commit index of n1 went back from 1 to 0",
        ),
        (
            vec![commits(node(N1, 3, &[1]), 2)],
            "n1 committed log index 2, but its log ends with entry 1 of term 1",
        ),
    ] {
        assert_violation(seen(&steps), Property::NoWayBack, sentence);
    }
    assert!(seen(&[voted(N2), node(N1, 4, &[1])]).is_ok(), "a new term has a vote of its own");
}

#[test]
fn applied_in_order() {
    let committed = [node(N2, 1, &[1, 1]), commits(leader(N1, 1, &[1, 1]), 2)];
    let both = entries(1, &[1, 1]);
    for (order, sentence) in [
        ([0, 0], "n1 applied entry 1 of term 1, but the next index to apply was 2"),
        ([1, 0], "n1 applied entry 2 of term 1, but the next index to apply was 1"),
    ] {
        let mut invariants = seen(&committed).unwrap();
        let verdict = order.into_iter().try_for_each(|which| invariants.applied(N1, &both[which]));
        assert_violation(verdict, Property::AppliedInOrder, sentence);
    }
    let mut invariants = seen(&committed).unwrap();
    invariants.applied(N1, &both[0]).unwrap();
    invariants.restarted(&node(N1, 1, &[1, 1])).unwrap();
    assert_eq!(invariants.applied(N1, &both[0]), Ok(()), "a restart begins again");
}

/// Reports that n1 sends `messages` in term 3, and then restarts in the state `then`. Before the restart, its
/// log has one entry.
fn send_then_restart(messages: &[Message], then: &Raft) -> Result<(), Violation> {
    let mut invariants = seen(&[node(N1, 3, &[1])])?;
    for (message, to) in messages.iter().zip([N2, N3]) {
        invariants.sent(&Envelope { from: N1, to, term: Term(3), message: message.clone() })?;
    }
    invariants.restarted(then)
}

#[test]
fn promises_kept() {
    let vote = || Message::Vote { granted: true };
    let acknowledgement = |upto| Message::Matched { upto: Index(upto) };
    let heard = || Message::HeartbeatReply { round: 1 };
    let mut voted = node(N1, 3, &[1]);
    voted.hard.vote = Some(N2);
    assert_eq!(send_then_restart(&[vote()], &voted), Ok(()));
    assert_eq!(send_then_restart(&[vote()], &node(N1, 4, &[1])), Ok(()), "its disk may know more");
    assert_eq!(send_then_restart(&[acknowledgement(1)], &node(N1, 3, &[1])), Ok(()));
    for (messages, then, sentence) in [
        (vec![vote(), vote()], node(N1, 3, &[1]), "n1 voted for both n2 and n3 in term 3"),
        (vec![vote()], node(N1, 3, &[1]), "n1 voted for n2 in term 3, but had no vote after a restart"),
        (
            vec![heard()],
            node(N1, 2, &[1]),
            "n1 sent messages in term 3, but was back in term 2 after a restart",
        ),
        (
            vec![acknowledgement(1)],
            node(N1, 3, &[]),
            "n1 acknowledged entry 1 of term 1, but no longer had it after a restart",
        ),
        (
            vec![acknowledgement(2)],
            node(N1, 3, &[1]),
            "n1 acknowledged log index 2, but its log ends with entry 1 of term 1",
        ),
    ] {
        assert_violation(send_then_restart(&messages, &then), Property::PromisesKept, sentence);
    }
}

#[test]
fn promise_ends_when_entry_is_overwritten() {
    let mut invariants = seen(&[node(N1, 3, &[1])]).unwrap();
    let acknowledgement = Message::Matched { upto: Index(1) };
    invariants.sent(&Envelope { from: N1, to: N2, term: Term(3), message: acknowledgement }).unwrap();
    let mut overwritten = node(N1, 4, &[1]);
    overwritten.log.replace(Suffix::new(EntryId::default(), entries(1, &[4])).unwrap());
    invariants.observe(&overwritten).unwrap();
    assert_eq!(invariants.restarted(&node(N1, 4, &[])), Ok(()));
}

#[test]
fn promises_end_with_lost_disk() {
    let mut invariants = seen(&[node(N1, 3, &[1])]).unwrap();
    let vote = Message::Vote { granted: true };
    invariants.sent(&Envelope { from: N1, to: N2, term: Term(3), message: vote }).unwrap();
    invariants.lost_disk(N1);
    assert_eq!(invariants.restarted(&node(N1, 0, &[])), Ok(()));
}

#[test]
fn reads_are_current() {
    let mut invariants = seen(&[node(N2, 1, &[1]), commits(leader(N1, 1, &[1]), 1)]).unwrap();
    let read = |seq| RequestId { session: SessionId(1), seq };
    invariants.asked(read(1));
    invariants.asked(read(2));
    assert_eq!(invariants.answered(N1, &ClientResponse::ReadAt { id: read(1), index: Index(1) }), Ok(()));
    assert_violation(
        invariants.answered(N1, &ClientResponse::ReadAt { id: read(2), index: Index(0) }),
        Property::ReadsAreCurrent,
        "n1 served a read at log index 0 after index 1 was committed",
    );
}

#[test]
fn terms_are_granted() {
    let candidate = |term: u64| {
        let mut node = node(N1, term, &[]);
        node.hard.vote = Some(N1);
        node
    };
    let consent = |term: u64| {
        let message = Message::PreVote { granted: true };
        Envelope { from: N2, to: N1, term: Term(term), message }
    };
    let mut invariants = seen(&[node(N1, 3, &[])]).unwrap();
    invariants.sent(&consent(3)).unwrap();
    assert_eq!(invariants.observe(&candidate(4)), Ok(()), "n2 said so");
    invariants.sent(&consent(3)).unwrap();
    assert_violation(
        invariants.observe(&candidate(5)),
        Property::TermsAreGranted,
        "n1 started an election for term 5 with only 1 of the required 2 pre-votes",
    );
}

#[test]
fn log_compared_in_full_after_many_writes() {
    let mut invariants = seen(&[node(N1, 1, &[1, 1])]).unwrap();
    let mut later = node(N1, 9, &[1, 1]);
    for term in 2..9 {
        later.log.replace(Suffix::new(EntryId::default(), entries(1, &[term, term])).unwrap());
    }
    invariants.observe(&later).unwrap();
    assert_eq!(invariants.nodes[&N1].log, [EntryId::new(1, 8), EntryId::new(2, 8)]);
}

#[test]
fn first_violation_is_kept() {
    let mut invariants = seen(&[leader(N1, 3, &[])]).unwrap();
    invariants.observe(&node(N2, 3, &[])).unwrap();
    let first = invariants.observe(&leader(N2, 3, &[]));
    assert!(first.is_err());
    assert_eq!(invariants.observe(&node(N3, 3, &[])), first);
}
