//! Checks that clients can notice bugs: those in what clients are told, those in the log below, and most of
//! those in the core.
//!
//! All bugs get the same random runs. The only criteria are what clients are told, and whether nodes start
//! and serve; a failed assertion in the code under test does not count. `raft` searches for the bugs of the
//! core with invariants, where runs are cheaper.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use raft::{Bug, Bugs};
use replica::{Config, Wait};
use wal::MemoryDisk;

use crate::clients::Clients;
use crate::cluster::{self, ELECTION, numbers};

/// Each with the first of [`RUNS`] runs that shows it.
const DETECTED: [(Bug, u64); 23] = [
    (Bug::VoteTwice, 12),
    (Bug::AckBeforeSync, 2),
    (Bug::VoteForAnyLog, 2),
    (Bug::CountHalf, 0),
    (Bug::TrustLeaderCommit, 469),
    (Bug::SkipTermCheck, 181),
    (Bug::KeepConflict, 0),
    (Bug::CutOnStaleAppend, 2),
    (Bug::SkipReadQuorum, 21),
    (Bug::ReadBeforeOwnCommit, 23),
    (Bug::IgnoreGreaterTerm, 21),
    (Bug::IgnoreSessions, 2),
    (Bug::CountUnsynced, 167),
    (Bug::ExecuteBeforeCommit, 0),
    (Bug::FailInDoubt, 3),
    (Bug::SkipChecksum, 24),
    (Bug::KeepTornTail, 17),
    (Bug::AckBeforeQuorum, 1),
    (Bug::SkipSync, 0),
    (Bug::SkipFolderSync, 6),
    (Bug::KeepMark, 181),
    (Bug::SnapshotWithoutSessions, 55),
    (Bug::ExecuteTwice, 55),
];

/// Detected less often: left to the simulator, and to the invariants and scripts of `raft`.
const RARE: [Bug; 6] = [
    Bug::ForgetVote,
    Bug::ForgetTerm,
    Bug::CompareIndexFirst,
    Bug::CommitOldTerm,
    Bug::ReuseReadRound,
    Bug::CountOldAnswers,
];

/// These cost time but break no guarantee, or need a disk that fails (tested in `wal`).
const HARMLESS: [Bug; 3] = [Bug::FixElectionTimer, Bug::SkipPreVote, Bug::IgnoreFailedSync];

/// Bugs about members, leases and transfers, which do not occur in these runs, and about how the core handles
/// snapshots: tested in `raft`.
const TESTED_IN_RAFT: [Bug; 12] = [
    Bug::TrustClocks,
    Bug::LeaseFromAnswer,
    Bug::InstallOverNewer,
    Bug::WrongSnapshotTerm,
    Bug::CompactUnapplied,
    Bug::ChangeBeforeOwnCommit,
    Bug::ChangeTwice,
    Bug::CountRemoved,
    Bug::CountLearners,
    Bug::CountNewOnly,
    Bug::KeepTransfer,
    Bug::SkipQuorumCheck,
];

const RUNS: u64 = 1000;
const STEPS: usize = 900;

thread_local! {
    /// The message of the last panic, while runs are executed on this thread.
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Records the messages of panics during a run instead of printing them. Only those of the checks count.
fn record_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let is_check = info.location().is_some_and(|place| place.file().contains("tests/replicas/"));
            let said = if is_check { info.payload_as_str().unwrap_or("a failed check") } else { "" };
            let is_recording =
                LAST_PANIC.with_borrow_mut(|last| last.as_mut().map(|last| said.clone_into(last)).is_some());
            if !is_recording {
                usual(info);
            }
        }));
    });
}

fn config(bug: Option<Bug>, snapshot_every: u64) -> Config {
    Config { bugs: bug.map_or(Bugs::none(), |bug| Bugs::of([bug])), ..cluster::config(snapshot_every) }
}

/// One random run. Returns the message of the check that failed, if one did; an empty one for other panics.
fn run(seed: u64, bug: Option<Bug>) -> Option<String> {
    record_panics();
    let mut next = numbers(seed);
    LAST_PANIC.set(Some(String::new()));
    let ended = panic::catch_unwind(AssertUnwindSafe(move || {
        // Every other run has snapshots, so that nodes start with one.
        let every = if seed.is_multiple_of(2) { u64::MAX } else { 20 };
        let mut clients = Clients::new(config(bug, every));
        if bug.is_some() {
            clients.cluster.invariants = None;
        }
        clients.run_until_served();
        for _ in 0..STEPS {
            clients.step(next());
        }
        clients.run_until_served();
        clients.check_acknowledged();
    }));
    let said = LAST_PANIC.take();
    ended.err().and(said)
}

fn shows(bug: Bug, seed: u64) -> bool {
    run(seed, Some(bug)).is_some_and(|said| !said.is_empty())
}

#[test]
fn stored_runs_show_their_bugs_to_clients() {
    for (bug, seed) in DETECTED {
        assert!(
            shows(bug, seed),
            "run {seed} no longer shows {bug}. Unless a check has lost its power, this prints a new table:\n\
             cargo test -p replica --test replicas bugs::search -- --ignored --nocapture"
        );
    }
}

#[test]
#[ignore = "night: a search"]
fn search_finds_each_bug() {
    for (bug, _) in DETECTED {
        let seed = (0..RUNS).find(|seed| shows(bug, *seed));
        println!(
            "(Bug::{bug:?}, {}),",
            seed.unwrap_or_else(|| panic!("{bug} is not detected in {RUNS} runs"))
        );
    }
}

#[test]
fn no_check_fails_without_a_bug() {
    let runs = if std::env::var_os("HARNESS_NIGHT").is_some() { RUNS } else { RUNS / 5 };
    for seed in 0..runs {
        assert_eq!(run(seed, None), None, "run {seed}");
    }
}

#[test]
fn every_bug_is_listed_once() {
    let all: Vec<Bug> =
        DETECTED.map(|(bug, _)| bug).into_iter().chain(RARE).chain(HARMLESS).chain(TESTED_IN_RAFT).collect();
    assert_eq!(all.len(), Bug::ALL.len(), "a bug is listed twice");
    assert_eq!(BTreeSet::from_iter(all), BTreeSet::from(Bug::ALL));
}

#[test]
fn election_timeout_is_random_unless_fixed() {
    let election = |bug| cluster::open(config(bug, u64::MAX), MemoryDisk::new()).1.arm[&ELECTION];
    assert!(matches!(election(None), Wait::Between(..)));
    assert!(matches!(election(Some(Bug::FixElectionTimer)), Wait::Exactly(_)));
}
