//! Checks that every switchable bug in this crate is found by a random run or a golden script.
//!
//! Each bug is tested with the same seeds. A run finds a bug if it violates a property, makes a node halt, or
//! makes no progress after all faults are healed. A failed assertion in the core doesn't count, because the
//! checks must detect the bug's effect.
#![cfg(all(feature = "bugs", feature = "script"))]

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use raft::script::Cluster;
use raft::{Bug, Bugs};

use crate::cluster::events::{RandomEvents, Weights};

/// The bugs that random runs find, each with the first seed below [`RUNS`] that exposes it.
const FOUND_BY_RUNS: [(Bug, u64); 25] = [
    (Bug::InstallOverNewer, 72),
    (Bug::WrongSnapshotTerm, 33),
    (Bug::CompactUnapplied, 0),
    (Bug::ChangeTwice, 5),
    (Bug::CountRemoved, 5),
    (Bug::CountLearners, 5),
    (Bug::CountNewOnly, 96),
    (Bug::VoteTwice, 2),
    (Bug::ForgetVote, 0),
    (Bug::ForgetTerm, 0),
    (Bug::AckBeforeSync, 4),
    (Bug::VoteForAnyLog, 0),
    (Bug::CompareIndexFirst, 57),
    (Bug::CountHalf, 0),
    (Bug::TrustLeaderCommit, 72),
    (Bug::SkipTermCheck, 12),
    (Bug::KeepConflict, 3),
    (Bug::CutOnStaleAppend, 8),
    (Bug::SkipReadQuorum, 23),
    (Bug::ReadBeforeOwnCommit, 29),
    (Bug::IgnoreGreaterTerm, 13),
    (Bug::SkipPreVote, 0),
    (Bug::CountOldAnswers, 4),
    (Bug::CountUnsynced, 98),
    (Bug::AckBeforeQuorum, 0),
];

/// The bugs that scripts demonstrate. Finding them takes tens of thousands of random runs, which is too slow
/// for CI.
const FOUND_BY_SCRIPTS: [(Bug, &str); 7] = [
    (Bug::CommitOldTerm, "commit_figure_8_with_commit_old_term"),
    (Bug::ReuseReadRound, "read_stale_with_reuse_read_round"),
    (Bug::LeaseFromAnswer, "lease_stale_read_with_lease_from_answer"),
    (Bug::TrustClocks, "lease_stale_read_with_trust_clocks"),
    (Bug::ChangeBeforeOwnCommit, "membership_lost_entry_with_change_before_own_commit"),
    (Bug::KeepTransfer, "transfer_never_ends_with_keep_transfer"),
    (Bug::SkipQuorumCheck, "election_deaf_leader_stays_with_skip_quorum_check"),
];

/// The bugs that other crates implement, for example in the write-ahead log, sessions and timers.
const IN_OTHER_CRATES: [Bug; 12] = [
    Bug::IgnoreSessions,
    Bug::FixElectionTimer,
    Bug::ExecuteBeforeCommit,
    Bug::FailInDoubt,
    Bug::SkipChecksum,
    Bug::KeepTornTail,
    Bug::SkipSync,
    Bug::IgnoreFailedSync,
    Bug::SkipFolderSync,
    Bug::KeepMark,
    Bug::SnapshotWithoutSessions,
    Bug::ExecuteTwice,
];

const RUNS: u64 = 2000;
const STEPS: usize = 1000;

/// Describes the cluster's first invariant violation or halted node, if any.
fn evidence(cluster: &Cluster) -> Option<String> {
    let broken =
        cluster.violation.as_ref().map(|broken| format!("violation of {}: {broken}", broken.property()));
    broken.or_else(|| cluster.halted.as_ref().map(|(node, why)| format!("{node} halts: {why}")))
}

/// The result of a run that panicked. A panic doesn't count as finding the bug.
const PANICKED: &str = "panicked";

/// Returns a seeded xorshift random number generator.
fn random_numbers(seed: u64) -> impl FnMut() -> u64 {
    let mut state = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    }
}

fn run(seed: u64, bugs: Bugs) -> Option<String> {
    let mut next = random_numbers(seed);
    let (shape, weights) = (next(), Weights::from_seed(next()));
    let events = AssertUnwindSafe(move || {
        let mut cluster = Cluster::new(if shape & 6 == 0 { 5 } else { 3 }, move |config| {
            config.bugs = bugs;
            config.append_bytes = if shape & 8 == 0 { 1 } else { 1 << 20 };
            config.tail = raft::Tail { usual: 2, max: 6 };
            config.catch_up = 3;
            config.window.messages = if shape & 64 == 0 { 1 } else { 64 };
            config.lease = (shape & 32 == 0).then_some(raft::Lease { drift: 100 });
        });
        cluster.tolerant = true;
        cluster.slow_disks = true;
        cluster.holds = shape & 16 == 0;
        for _ in 0..STEPS {
            cluster.apply(weights.event(next()));
            if let Some(found) = evidence(&cluster) {
                return Some(found);
            }
        }
        let recovered = cluster.recover();
        let stuck = || (!recovered).then(|| "no progress after all faults were healed".to_owned());
        evidence(&cluster).or_else(stuck)
    });
    catch_unwind(events).unwrap_or_else(|_| Some(PANICKED.to_owned()))
}

fn shows(bug: Bug, seed: u64) -> bool {
    run(seed, Bugs::of([bug])).is_some_and(|evidence| evidence != PANICKED)
}

#[test]
fn stored_runs_show_their_bugs() {
    for (bug, seed) in FOUND_BY_RUNS {
        assert!(
            shows(bug, seed),
            "run {seed} no longer shows {bug}. Unless a check has lost its power, this prints a new table:\n\
             cargo test -p raft --test raft bugs::search -- --ignored --nocapture"
        );
    }
}

#[test]
#[ignore = "night: a search"]
fn search_finds_each_bug() {
    for (bug, _) in FOUND_BY_RUNS {
        let seed = (0..RUNS).find(|seed| shows(bug, *seed));
        println!("(Bug::{bug:?}, {}),", seed.unwrap_or_else(|| panic!("{bug} is not found in {RUNS} runs")));
    }
}

#[test]
fn same_runs_pass_without_bugs() {
    for seed in 0..RUNS {
        assert_eq!(run(seed, Bugs::none()), None, "run {seed}");
    }
}

#[test]
fn every_bug_is_covered() {
    let by_scripts = FOUND_BY_SCRIPTS.map(|(bug, _)| bug);
    let all: Vec<Bug> =
        FOUND_BY_RUNS.map(|(bug, _)| bug).into_iter().chain(by_scripts).chain(IN_OTHER_CRATES).collect();
    assert_eq!(all.len(), Bug::ALL.len(), "no bug is listed twice");
    assert_eq!(BTreeSet::from_iter(all), BTreeSet::from(Bug::ALL));
    assert!(Bug::ALL.into_iter().all(|bug| IN_OTHER_CRATES.contains(&bug) == (bug.crate_name() != "raft")));
    for (bug, script) in FOUND_BY_SCRIPTS {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/scripts/{script}.txt"));
        assert!(fs::read_to_string(path).unwrap().contains(bug.name()), "{script} is about {bug}");
    }
}
