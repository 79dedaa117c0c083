//! Tests the key-value workloads against a single in-memory store, both as whole runs and op by op.

mod ops;
mod store;

use checker::Budget;
use history::Outcome;
use kv::{Answer, Refusal, Reply, Revision};
use replica::{Failed, Unknown};
use workload::store::Asked;
use workload::{Banks, Counters, ListAppend, Name, Registers, Sets, UniqueIds};

use super::{Asking, Call, answered};
use crate::system::Machine as _;
use store::{Sent, StoreBug, play, play_and_watch};

const OPS: usize = 1500;

/// A callback that is generic over the workload type.
trait Visitor {
    type Out;

    fn visit<W: Asking>(self, workload: W) -> Self::Out;
}

/// Runs the visitor for one of the workloads in [`Name::ALL`], with its default settings.
fn visit<V: Visitor>(name: Name, visitor: V) -> V::Out {
    match name {
        Name::Register => visitor.visit(Registers::register()),
        Name::CasRegister => visitor.visit(Registers::cas_register()),
        Name::Set => visitor.visit(Sets::default()),
        Name::Counter => visitor.visit(Counters::default()),
        Name::UniqueIds => visitor.visit(UniqueIds),
        Name::Bank => visitor.visit(Banks::default()),
        Name::ListAppend => visitor.visit(ListAppend::default()),
        _ => panic!("{name} is not a general key-value workload"),
    }
}

/// Runs a workload and checks it with the workload's own checker.
struct Check {
    seed: u64,
    bug: StoreBug,
}

impl Visitor for Check {
    type Out = &'static str;

    fn visit<W: Asking>(self, workload: W) -> &'static str {
        let history = play(&workload, self.seed, self.bug, OPS);
        let [checker] = &workload.checkers()[..] else { panic!("one checker") };
        checker.check(&history, &Budget::default()).word()
    }
}

fn verdict(name: Name, seed: u64, bug: StoreBug) -> &'static str {
    visit(name, Check { seed, bug })
}

#[test]
fn correct_store_is_valid_for_every_workload() {
    for name in Name::ALL {
        for seed in 0..10 {
            assert_eq!(verdict(name, seed, StoreBug::None), "valid", "{name}, seed {seed}");
        }
    }
}

/// The store bugs that a workload can detect.
fn catches(name: Name) -> &'static [StoreBug] {
    match name {
        // Executing a write twice has no effect in these workloads, so they can't detect `Duplicates`.
        Name::Set | Name::Bank | Name::ListAppend => &[StoreBug::OldReads, StoreBug::LostWrites],
        // This workload never reads, so it can't detect `OldReads`.
        Name::UniqueIds => &[StoreBug::LostWrites],
        Name::Register | Name::CasRegister | Name::Counter => {
            &[StoreBug::OldReads, StoreBug::LostWrites, StoreBug::Duplicates]
        }
        Name::Lock
        | Name::Watch
        | Name::Events
        | Name::Subscription
        | Name::Projection
        | Name::CachedReads => {
            unreachable!("these workloads need another store")
        }
        Name::AsyncSet | Name::CacheTransactions => unreachable!("these workloads use the cache"),
    }
}

#[test]
fn store_bug_is_found_by_expected_workloads_only() {
    for name in Name::ALL {
        for bug in [StoreBug::OldReads, StoreBug::LostWrites, StoreBug::Duplicates] {
            let expected = if catches(name).contains(&bug) { "invalid" } else { "valid" };
            for seed in 0..2 {
                assert_eq!(verdict(name, seed, bug), expected, "{name}, {bug:?}, seed {seed}");
            }
        }
    }
}

/// A visitor that checks how each call of a workload handles rejections, timeouts and invalid responses.
struct CallRules;

impl Visitor for CallRules {
    type Out = ();

    fn visit<W: Asking>(self, workload: W) {
        let mut calls = 0;
        play_and_watch(&workload, 1, StoreBug::None, 300, &mut |sent| {
            refused_call_fails_and_unanswered_write_is_info(&sent);
            invalid_response_is_reported(&sent);
            calls += 1;
        });
        assert!(calls >= 300);
    }
}

fn understood<W: Asking>(sent: &Sent<'_, W>, outcome: replica::Outcome<Reply>) -> Option<Outcome<W::Ret>> {
    let changes = kv::Store::changes(sent.call);
    match answered(sent.workload, sent.op, sent.key, sent.open.clone(), changes, outcome) {
        Ok(Asked::Over(outcome)) => Some(outcome),
        Ok(Asked::Again(..)) => panic!("an op cannot go on without a reply"),
        Err(_) => None,
    }
}

fn refused_call_fails_and_unanswered_write_is_info<W: Asking>(sent: &Sent<'_, W>) {
    let refused = understood(sent, replica::Outcome::Failed(Failed::Overwritten));
    assert!(matches!(refused, Some(Outcome::Fail(_))), "{refused:?}");
    let writes = matches!(sent.call, Call::Write { .. });
    for silence in [Unknown::LeaderChanged, Unknown::Timeout, Unknown::Halted] {
        match understood(sent, replica::Outcome::Unknown(silence)) {
            Some(Outcome::Info(_)) => assert!(writes, "{:?} changes nothing", sent.call),
            Some(Outcome::Fail(_)) => assert!(!writes, "{:?} may have happened", sent.call),
            other => panic!("{other:?}"),
        }
    }
}

fn invalid_response_is_reported<W: Asking>(sent: &Sent<'_, W>) {
    for result in [Ok(Answer::Compacted), Ok(Answer::Size(1)), Err(Refusal::EmptyKey)] {
        let reply = Reply { revision: Revision(7), result };
        assert!(understood(sent, replica::Outcome::Done(reply)).is_none(), "{:?}", sent.call);
    }
}

#[test]
fn every_call_classifies_rejection_timeout_and_invalid_response() {
    for name in Name::ALL {
        visit(name, CallRules);
    }
}

/// A visitor that runs a workload, and returns the percentage of ops that succeed.
struct SuccessRate;

impl Visitor for SuccessRate {
    type Out = usize;

    fn visit<W: Asking>(self, workload: W) -> usize {
        let history = play(&workload, 1, StoreBug::None, OPS);
        let ok = history.attempts.iter().filter(|attempt| attempt.ret().is_some()).count();
        100 * ok / history.attempts.len()
    }
}

#[test]
fn most_ops_succeed_under_contention() {
    for name in Name::ALL {
        let blind = !matches!(name, Name::Bank | Name::ListAppend);
        let least = if blind { 90 } else { 60 };
        let succeeded = visit(name, SuccessRate);
        assert!(succeeded >= least, "{name}: {succeeded} of 100");
    }
}
