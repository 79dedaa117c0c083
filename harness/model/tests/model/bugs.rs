//! Every bug in the Raft core is detected within the bounds `ci`, and the core without bugs passes them.
//!
//! `harness suite bugs-raft` searches for all of them without hints, which takes minutes; `docs/learning/bugs-raft.md`
//! has the results. Here, each is searched for in the profile that showed it.
#![cfg(feature = "bugs")]

use std::collections::BTreeSet;

use model::{CI, Failure, Limits, Profile, Verdict, check, detect, within};
use raft::{Bug, Bugs};

/// The bugs in the core, each with the first profile that shows it.
const FOUND: [(Bug, &str); 32] = [
    (Bug::VoteTwice, "elections"),
    (Bug::ForgetVote, "crashing-elections"),
    (Bug::ForgetTerm, "crashing-elections"),
    (Bug::AckBeforeSync, "crashing-elections"),
    (Bug::VoteForAnyLog, "elections"),
    (Bug::CompareIndexFirst, "rivals"),
    (Bug::CommitOldTerm, "figure-8"),
    (Bug::CountHalf, "elections"),
    (Bug::TrustLeaderCommit, "takeover"),
    (Bug::SkipTermCheck, "rivals"),
    (Bug::KeepConflict, "elections"),
    (Bug::CutOnStaleAppend, "overtaking"),
    (Bug::SkipReadQuorum, "reads"),
    (Bug::ReadBeforeOwnCommit, "reads"),
    (Bug::ReuseReadRound, "reads"),
    (Bug::IgnoreGreaterTerm, "elections"),
    (Bug::SkipPreVote, "elections"),
    (Bug::CountOldAnswers, "elections"),
    (Bug::CountUnsynced, "crashing-elections"),
    (Bug::AckBeforeQuorum, "elections"),
    (Bug::TrustClocks, "leases"),
    (Bug::LeaseFromAnswer, "leases"),
    (Bug::InstallOverNewer, "compaction"),
    (Bug::WrongSnapshotTerm, "compaction"),
    (Bug::CompactUnapplied, "compaction"),
    (Bug::ChangeBeforeOwnCommit, "rival-changes"),
    (Bug::ChangeTwice, "two-changes"),
    (Bug::CountRemoved, "one-voter"),
    (Bug::CountLearners, "learner"),
    (Bug::CountNewOnly, "joint"),
    (Bug::KeepTransfer, "transfer"),
    (Bug::SkipQuorumCheck, "deaf-leader"),
];

/// How many states of each profile are visited without a bug.
const STATES: u64 = 100_000;

fn limits() -> Limits<'static> {
    Limits { threads: 2, states: Some(STATES), ..Limits::default() }
}

#[test]
fn every_bug_of_the_core_is_detected() {
    for (bug, profile) in FOUND {
        let there: Vec<Profile> = CI.iter().copied().filter(|known| known.name == profile).collect();
        let row = detect(bug, &there, Limits { threads: 2, ..Limits::default() });
        let found = row.found.unwrap_or_else(|| panic!("{bug} survives {} states", row.states));
        println!("{bug}: {}, {} steps, {} states: {}", found.profile, found.steps, row.states, found.end);
        let asserted = matches!(found.end, Failure::Asserted(..));
        assert!(!asserted, "{bug} only fails an assertion, which is no harm to clients: {}", found.end);
    }
}

#[test]
fn bug_list_is_complete() {
    let found: BTreeSet<Bug> = FOUND.into_iter().map(|(bug, _)| bug).collect();
    assert_eq!(found, BTreeSet::from_iter(within()));
}

#[test]
fn profiles_without_bugs_have_no_violation() {
    for profile in CI {
        let report = check(*profile, Bugs::none(), limits(), &|_| {});
        assert!(!matches!(report.verdict, Verdict::Invalid { .. }), "{}: {:?}", profile.name, report.verdict);
    }
}
