//! Checks that switchable bugs in the replica, the write-ahead log and the Raft core are visible to clients.
//!
//! Each bug is tested with the same seeds. A run checks only the responses to clients, and that nodes start
//! and serve requests. A failed assertion in the code under test doesn't count. The `raft` crate uses
//! invariants to search for bugs in the core, because its runs are cheaper.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use raft::{Bug, Bugs};
use replica::{Config, Wait};
use wal::MemoryDisk;

use crate::clients::Clients;
use crate::cluster::{self, ELECTION, numbers};

/// The bugs that these runs detect, each with the first seed below [`RUNS`] that exposes it.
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

/// The bugs that this file's random runs rarely detect. The simulator and the `raft` crate's tests cover
/// them.
const RARE: [Bug; 6] = [
    Bug::ForgetVote,
    Bug::ForgetTerm,
    Bug::CompareIndexFirst,
    Bug::CommitOldTerm,
    Bug::ReuseReadRound,
    Bug::CountOldAnswers,
];

/// The bugs that only slow the cluster down, or that need a failing disk (tested in `wal`).
const HARMLESS: [Bug; 3] = [Bug::FixElectionTimer, Bug::SkipPreVote, Bug::IgnoreFailedSync];

/// The bugs that are tested in `raft` instead. They affect the core's snapshot handling, or features that
/// these runs don't use, such as membership changes, leases and transfers.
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
    /// The last panic message, or `None` if no run is in progress on this thread.
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Captures panics during a run instead of printing them. Keeps the message only if the panic came from a
/// test's check.
fn record_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let is_check = info.location().is_some_and(|place| place.file().contains("tests/replicas/"));
            let message = if is_check { info.payload_as_str().unwrap_or("a failed check") } else { "" };
            let is_recording = LAST_PANIC
                .with_borrow_mut(|last| last.as_mut().map(|last| message.clone_into(last)).is_some());
            if !is_recording {
                usual(info);
            }
        }));
    });
}

fn config(bug: Option<Bug>, snapshot_every: u64) -> Config {
    Config { bugs: bug.map_or(Bugs::none(), |bug| Bugs::of([bug])), ..cluster::config(snapshot_every) }
}

/// Executes a random run. Returns the failed check's message, an empty string for any other panic, or `None`
/// on success.
fn run(seed: u64, bug: Option<Bug>) -> Option<String> {
    record_panics();
    let mut next = numbers(seed);
    LAST_PANIC.set(Some(String::new()));
    let ended = panic::catch_unwind(AssertUnwindSafe(move || {
        // Enable snapshots in every other run, so that nodes also restart from snapshots.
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
    let message = LAST_PANIC.take();
    ended.err().and(message)
}

fn shows(bug: Bug, seed: u64) -> bool {
    run(seed, Some(bug)).is_some_and(|message| !message.is_empty())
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
