//! Tests the key-value workloads against a single in-memory store, both as whole runs and op by op.

mod ops;
mod store;

use checker::Budget;
use history::Outcome;
use kv::{Answer, KvError, Reply, Revision};
use replica::{Failed, Unknown};
use workload::store::NextStep;
use workload::{Banks, Counters, ListAppend, Registers, Sets, UniqueIds};

use super::{Call, StoreOps, answered};
use crate::system::Machine as _;
use store::{Sent, StoreBug, play, play_and_watch};

const OPS: usize = 1500;

/// Runs a workload and checks it with the workload's own checker.
fn verdict<W: StoreOps>(workload: &W, seed: u64, bug: StoreBug) -> &'static str {
    let history = play(workload, seed, bug, OPS);
    let [checker] = &workload.checkers()[..] else { panic!("one checker") };
    checker.check(&history, &Budget::default()).word()
}

#[track_caller]
fn assert_valid<W: StoreOps>(workload: &W) {
    for seed in 0..10 {
        assert_eq!(verdict(workload, seed, StoreBug::None), "valid", "seed {seed}");
    }
}

#[test]
fn correct_store_is_valid_for_every_workload() {
    assert_valid(&Registers::register());
    assert_valid(&Registers::cas_register());
    assert_valid(&Sets::default());
    assert_valid(&Counters::default());
    assert_valid(&UniqueIds);
    assert_valid(&Banks::default());
    assert_valid(&ListAppend::default());
}

const BUGS: [StoreBug; 3] = [StoreBug::OldReads, StoreBug::LostWrites, StoreBug::Duplicates];

/// Asserts that the workload detects these store bugs, and no others.
#[track_caller]
fn assert_detects<W: StoreOps>(workload: &W, detected: &[StoreBug]) {
    for bug in BUGS {
        let expected = if detected.contains(&bug) { "invalid" } else { "valid" };
        for seed in 0..2 {
            assert_eq!(verdict(workload, seed, bug), expected, "{bug:?}, seed {seed}");
        }
    }
}

#[test]
fn store_bug_is_found_by_expected_workloads_only() {
    assert_detects(&Registers::register(), &BUGS);
    assert_detects(&Registers::cas_register(), &BUGS);
    assert_detects(&Counters::default(), &BUGS);

    // Executing a write twice has no effect in these workloads, so they can't detect `Duplicates`.
    let without_duplicates = [StoreBug::OldReads, StoreBug::LostWrites];
    assert_detects(&Sets::default(), &without_duplicates);
    assert_detects(&Banks::default(), &without_duplicates);
    assert_detects(&ListAppend::default(), &without_duplicates);

    // This workload never reads, so it can't detect `OldReads`.
    assert_detects(&UniqueIds, &[StoreBug::LostWrites]);
}

/// Checks how each call of a workload handles rejections, timeouts and invalid responses.
fn assert_calls_are_classified<W: StoreOps>(workload: &W) {
    let mut calls = 0;
    play_and_watch(workload, 1, StoreBug::None, 300, &mut |sent| {
        rejected_call_fails_and_unanswered_write_is_info(&sent);
        invalid_response_is_reported(&sent);
        calls += 1;
    });
    assert!(calls >= 300);
}

fn understood<W: StoreOps>(
    sent: &Sent<'_, W>,
    outcome: replica::CallOutcome<Reply>,
) -> Option<Outcome<W::Ret>> {
    let changes = kv::Store::changes(sent.call);
    match answered(sent.workload, sent.op, sent.key, sent.open.clone(), changes, outcome) {
        Ok(NextStep::Over(outcome)) => Some(outcome),
        Ok(NextStep::Again(..)) => panic!("an op cannot go on without a reply"),
        Err(_) => None,
    }
}

fn rejected_call_fails_and_unanswered_write_is_info<W: StoreOps>(sent: &Sent<'_, W>) {
    let rejected = understood(sent, replica::CallOutcome::Failed(Failed::Overwritten));
    assert!(matches!(rejected, Some(Outcome::Fail(_))), "{rejected:?}");
    let writes = matches!(sent.call, Call::Write { .. });
    for silence in [Unknown::LeaderChanged, Unknown::Timeout, Unknown::Halted] {
        match understood(sent, replica::CallOutcome::Unknown(silence)) {
            Some(Outcome::Info(_)) => assert!(writes, "{:?} changes nothing", sent.call),
            Some(Outcome::Fail(_)) => assert!(!writes, "{:?} may have happened", sent.call),
            other => panic!("{other:?}"),
        }
    }
}

fn invalid_response_is_reported<W: StoreOps>(sent: &Sent<'_, W>) {
    for result in [Ok(Answer::Compacted), Ok(Answer::Size(1)), Err(KvError::EmptyKey)] {
        let reply = Reply { revision: Revision(7), result };
        assert!(understood(sent, replica::CallOutcome::Done(reply)).is_none(), "{:?}", sent.call);
    }
}

#[test]
fn every_call_classifies_rejection_timeout_and_invalid_response() {
    assert_calls_are_classified(&Registers::register());
    assert_calls_are_classified(&Registers::cas_register());
    assert_calls_are_classified(&Sets::default());
    assert_calls_are_classified(&Counters::default());
    assert_calls_are_classified(&UniqueIds);
    assert_calls_are_classified(&Banks::default());
    assert_calls_are_classified(&ListAppend::default());
}

/// Runs a workload, and asserts that at least this percentage of its ops succeed.
#[track_caller]
fn assert_success_rate<W: StoreOps>(workload: &W, min_percent: usize) {
    let history = play(workload, 1, StoreBug::None, OPS);
    let ok = history.attempts.iter().filter(|attempt| attempt.ret().is_some()).count();
    let percent = 100 * ok / history.attempts.len();
    assert!(percent >= min_percent, "{percent} of 100");
}

#[test]
fn most_ops_succeed_under_contention() {
    assert_success_rate(&Registers::register(), 90);
    assert_success_rate(&Registers::cas_register(), 90);
    assert_success_rate(&Sets::default(), 90);
    assert_success_rate(&Counters::default(), 90);
    assert_success_rate(&UniqueIds, 90);

    // These workloads read before they write, so their transactions can conflict.
    assert_success_rate(&Banks::default(), 60);
    assert_success_rate(&ListAppend::default(), 60);
}
