//! Tests the compatibility of the cluster map's log entries and snapshots between releases.

use cache::map::{Machine, Proposal};
use raft::{Entry, EntryId, Payload, StateMachine as _, Wall};

#[test]
fn proposal_of_a_later_version_fails_the_check() {
    let (machine, known) = (Machine::new(1, raft::Bugs::default()), Proposal::Pause(true).encode());
    assert_eq!(machine.check(&known), Ok(()));
    let (version, kind, field) = ([&[4], &known[1..]].concat(), vec![1, 99], [&known[..], &[0]].concat());
    for later in [version, kind, field] {
        assert!(machine.check(&later.clone().into()).is_err(), "{later:?}");
    }
}

#[test]
fn collections_need_level_2_and_survive_a_snapshot() {
    let (mut machine, enable) = (Machine::new(1, raft::Bugs::default()), Machine::enable_collections());
    assert_eq!((machine.level_of(&enable), machine.level()), (2, 3));
    let earlier_snapshot = machine.freeze().next().unwrap();
    let entry = Entry { id: EntryId::new(1, 1), stamp: Wall(0), request: None, payload: Payload::Noop };
    machine.apply(&entry, &enable);

    let mut restored = Machine::new(1, raft::Bugs::default());
    restored.restore(&mut machine.freeze()).unwrap();
    assert!(restored.map().has_collections());
    // The first byte is the snapshot's format version. It must stay at 3 until collections are enabled, so
    // that release 0.1.4 can read it.
    assert_eq!((earlier_snapshot[0], machine.freeze().next().unwrap()[0]), (3, 5));
}
