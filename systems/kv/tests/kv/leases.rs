//! Tests of leases, lease timers, alarms and automatic compaction.

use std::time::Duration;

use kv::{
    Alarm, AlarmCause, Answer, Command, Compactor, DeleteRange, Keys, KvError, Leadership, LeaseCommand,
    LeaseId, LeaseTimers, Put, Query, Range, Retention, Revision, Store, codec,
};
use proptest::prelude::*;
use raft::{Entry, EntryId, Mono, NodeId, Payload, StateMachine as _, Term, Wall};

use crate::strategies::any_command;

const LEASE: LeaseId = LeaseId(7);

fn put(key: &'static str, lease: LeaseId) -> Command {
    Command::Put(Put { key: key.into(), value: Some("v".into()), lease: Some(lease), previous: false })
}

fn at(seconds: f64) -> Mono {
    Mono(0).after(Duration::from_secs_f64(seconds))
}

/// Returns node 1's view of the leader in the given term.
fn led_by(leader: u16, term: u64) -> Leadership {
    Leadership { node: NodeId(1), term: Term(term), leader: Some(NodeId(leader)) }
}

/// Creates a store with two keys on a 10 s lease, and a leader's timers that started at time 0.
fn leased() -> (Store, LeaseTimers) {
    let (mut store, mut timers) = (Store::new(), LeaseTimers::default());
    for command in [Command::Lease(LeaseCommand::Grant(LEASE, 10)), put("a", LEASE), put("b", LEASE)] {
        assert!(store.execute(&command).result.is_ok());
    }
    assert_eq!(timers.tick(&store, led_by(1, 1), at(0.0)), None);
    (store, timers)
}

/// Applies a command as an entry of this term. Returns how many keys are left.
fn apply(store: &mut Store, term: u64, command: Option<Command>) -> usize {
    let command = codec::encode(&command.expect("the lease's time is over"));
    let payload = Payload::Command(command.clone());
    store.apply(&Entry { id: EntryId::new(1, term), stamp: Wall(0), request: None, payload }, &command);
    keys(store).len()
}

fn keys(store: &Store) -> Vec<kv::KeyValue> {
    match store.query(&Query::Range(Range::from_keys(Keys::From("\0".into())))).result {
        Ok(Answer::Range(found)) => found.kvs,
        other => panic!("{other:?}"),
    }
}

#[test]
fn lease_expiry_deletes_keys_in_one_revision() {
    let (mut store, mut timers) = leased();
    assert_eq!(timers.tick(&store, led_by(1, 1), at(9.9)), None);
    let expiry = timers.tick(&store, led_by(1, 1), at(10.0));
    assert_eq!((apply(&mut store, 1, expiry), store.revision()), (0, Revision(4)));
    assert_eq!(store.execute(&put("a", LEASE)).result, Err(KvError::LeaseNotFound));
}

#[test]
fn renewal_that_overtakes_the_expiry_cancels_it() {
    let (mut store, mut timers) = leased();
    let expiry = timers.tick(&store, led_by(1, 1), at(10.0));
    store.execute(&Command::Lease(LeaseCommand::Renew(LEASE)));
    assert_eq!(apply(&mut store, 1, expiry), 2);
    assert_eq!([11.0, 20.9].map(|now| timers.tick(&store, led_by(1, 1), at(now))), [None, None]);
}

#[test]
fn new_leader_restarts_lease_timers() {
    let (mut store, mut timers) = leased();
    let of_old_term = timers.tick(&store, led_by(1, 1), at(10.0));
    assert_eq!(apply(&mut store, 2, of_old_term), 2);
    assert_eq!(
        [11.0, 30.0].map(|now| timers.tick(&store, led_by(2, 2), at(now))),
        [None, None],
        "it follows"
    );
    assert_eq!([31.0, 40.9].map(|now| timers.tick(&store, led_by(1, 3), at(now))), [None, None]);
    let lost = timers.tick(&store, led_by(1, 3), at(41.0));
    let again = timers.tick(&store, led_by(1, 3), at(42.0));
    assert_eq!(lost, again);
    assert_eq!(apply(&mut store, 3, again), 0);
}

#[test]
fn alarm_stops_growth_until_it_is_removed() {
    let (mut store, alarm) = (leased().0, Alarm { member: 1, cause: AlarmCause::NoSpace });
    store.execute(&Command::Alarm { alarm, is_on: true });
    assert_eq!(store.execute(&put("c", LEASE)).result, Err(KvError::NoSpace));
    let delete = Command::DeleteRange(DeleteRange { keys: Keys::One("a".into()), previous: false });
    for command in [
        delete,
        Command::Lease(LeaseCommand::Renew(LEASE)),
        Command::Alarm { alarm, is_on: false },
        put("c", LEASE),
    ] {
        assert!(store.execute(&command).result.is_ok(), "{command:?}");
    }
}

#[test]
fn compactor_keeps_the_configured_history() {
    // The test writes one revision per second, so both policies should keep about 100 revisions.
    for retention in [Retention::Time(Duration::from_secs(100)), Retention::Revisions(100)] {
        let (mut store, mut compactor) = (Store::new(), Compactor::new(retention));
        for second in 0..500 {
            store.execute(&put("a", LeaseId::NONE));
            if let Some(revision) = compactor.tick(&store, at(second.into())) {
                assert!(store.execute(&Command::Compact(revision)).result.is_ok());
            }
            let kept = store.revision().0 - store.compacted().0;
            assert!(
                second < 120 || (100..=110).contains(&kept),
                "{retention:?} keeps {kept} after {second} s"
            );
        }
    }
}

proptest! {
    #[test]
    fn lease_has_exactly_the_keys_that_name_it(commands in proptest::collection::vec(any_command(), 0..80)) {
        let mut store = Store::new();
        for command in &commands {
            store.execute(command);
            for id in [LeaseId(7), LeaseId(8)] {
                let naming: Vec<_> = keys(&store).into_iter().filter(|kv| kv.lease == id).map(|kv| kv.key).collect();
                match store.query(&Query::Lease { id, with_keys: true }).result {
                    Ok(Answer::Lease(_, keys)) => prop_assert_eq!(keys, naming),
                    _ => prop_assert!(naming.is_empty()),
                }
            }
        }
    }
}
