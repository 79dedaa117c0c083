//! Every bug of this crate is found, by random runs or by a golden script.
//!
//! Each bug gets the same runs, with the same random numbers. A run ends with the first violated property, a
//! fenced node, or a cluster that makes no progress after all faults are healed. A failed assert in the core
//! does not count: what must be found is the damage.
#![cfg(all(feature = "bugs", feature = "script"))]

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use raft::script::Cluster;
use raft::{Bug, Bugs};

use crate::cluster::events::{RandomEvents, Weights};

/// Found within [`RUNS`] runs.
const FOUND_BY_RUNS: [Bug; 25] = [
    Bug::InstallOverNewer,
    Bug::WrongSnapshotTerm,
    Bug::CompactUnapplied,
    Bug::ChangeTwice,
    Bug::CountRemoved,
    Bug::CountLearners,
    Bug::CountNewOnly,
    Bug::VoteTwice,
    Bug::ForgetVote,
    Bug::ForgetTerm,
    Bug::AckBeforeSync,
    Bug::VoteForAnyLog,
    Bug::CompareIndexFirst,
    Bug::CountHalf,
    Bug::TrustLeaderCommit,
    Bug::SkipTermCheck,
    Bug::KeepConflict,
    Bug::CutOnStaleAppend,
    Bug::SkipReadQuorum,
    Bug::ReadBeforeOwnCommit,
    Bug::IgnoreGreaterTerm,
    Bug::SkipPreVote,
    Bug::CountOldAnswers,
    Bug::CountUnsynced,
    Bug::AckBeforeQuorum,
];

/// Shown by a script. Random runs find them only after tens of thousands, too many for every build.
const FOUND_BY_SCRIPTS: [(Bug, &str); 7] = [
    (Bug::CommitOldTerm, "commit_figure_8_with_commit_old_term"),
    (Bug::ReuseReadRound, "read_stale_with_reuse_read_round"),
    (Bug::LeaseFromAnswer, "lease_stale_read_with_lease_from_answer"),
    (Bug::TrustClocks, "lease_stale_read_with_trust_clocks"),
    (Bug::ChangeBeforeOwnCommit, "membership_lost_entry_with_change_before_own_commit"),
    (Bug::KeepTransfer, "transfer_never_ends_with_keep_transfer"),
    (Bug::SkipQuorumCheck, "election_deaf_leader_stays_with_skip_quorum_check"),
];

/// Bugs of other crates: of the log on disk, of sessions, of timers.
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

/// The violation or fenced node that shows a bug.
fn evidence(cluster: &Cluster) -> Option<String> {
    let broken = cluster.violation.as_ref().map(|broken| format!("against {}: {broken}", broken.property()));
    broken.or_else(|| cluster.halted.as_ref().map(|(node, why)| format!("{node} halts: {why}")))
}

/// The result of a run that failed an assert, which does not count.
const PANICKED: &str = "panicked";

/// An endless stream of random numbers (xorshift), equal for equal seeds.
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
    let (shape, weights) = (next(), Weights::of(next()));
    let events = AssertUnwindSafe(move || {
        let mut cluster = Cluster::new(if shape & 6 == 0 { 5 } else { 3 }, move |config| {
            config.bugs = bugs;
            config.append_bytes = if shape & 8 == 0 { 1 } else { 1 << 20 };
            config.tail = raft::Tail { usual: 2, most: 6 };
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

#[test]
fn bugs_found_by_random_runs() {
    for bug in FOUND_BY_RUNS {
        let mut runs = (0..RUNS).filter_map(|seed| run(seed, Bugs::of([bug])).map(|found| (seed, found)));
        let found = runs.find(|(_, evidence)| evidence != PANICKED);
        let (seed, evidence) = found.unwrap_or_else(|| panic!("{bug} is not found in {RUNS} runs"));
        println!("{bug}: run {seed}: {evidence}");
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
    let all: Vec<Bug> = FOUND_BY_RUNS.into_iter().chain(by_scripts).chain(IN_OTHER_CRATES).collect();
    assert_eq!(all.len(), Bug::ALL.len(), "no bug is listed twice");
    assert_eq!(BTreeSet::from_iter(all), BTreeSet::from(Bug::ALL));
    assert!(Bug::ALL.into_iter().all(|bug| IN_OTHER_CRATES.contains(&bug) == (bug.crate_name() != "raft")));
    for (bug, script) in FOUND_BY_SCRIPTS {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/scripts/{script}.txt"));
        assert!(fs::read_to_string(path).unwrap().contains(bug.name()), "{script} is about {bug}");
    }
}
