//! Tests of the log entries and snapshots for streams and the unsharded mode.

use super::*;

fn apply(machine: &mut Machine, command: &Bytes) -> bool {
    let id = EntryId::new(machine.map().version.0 + 1, 1);
    let entry = Entry { id, stamp: Wall(0), request: None, payload: Payload::Noop };
    machine.apply(&entry, command) == Reply::Changed(true)
}

fn machine_after(commands: &[Bytes]) -> Machine {
    let mut machine = Machine::new(4, Bugs::none());
    for command in commands {
        assert!(apply(&mut machine, command));
    }
    machine
}

#[test]
fn new_features_need_level_3_and_survive_a_snapshot() {
    assert_eq!(Machine::enable_streams(), [3, 1][..]);
    assert_eq!(Machine::select_unsharded(), [3, 2][..]);
    for (commands, version, shards) in [
        (vec![Machine::enable_streams()], 7, 4),
        (vec![Machine::select_ring(), Machine::enable_streams()], 8, 4),
        (vec![Machine::select_unsharded()], 9, 1),
    ] {
        let mut machine = machine_after(&commands);
        assert!(!apply(&mut machine, &Machine::enable_collections()), "a late entry disables nothing");
        assert!(machine.map().has_collections() && machine.map().has_streams());
        assert_eq!((machine.freeze().flatten().next(), machine.map().shards.len()), (Some(version), shards));

        let mut restored = machine_after(&[]);
        assert_eq!(restored.level_of(commands.last().unwrap()), 3);
        restored.restore(&mut machine.freeze()).unwrap();
        assert_eq!(restored, machine);
    }
}

#[test]
fn only_a_new_cluster_without_the_ring_can_become_unsharded() {
    let registrations = [1, 2, 3].map(|node: u16| register(node, node.into(), None).encode());
    assert!(apply(&mut machine_after(&registrations[..2]), &Machine::select_unsharded()));
    assert!(!apply(&mut machine_after(&registrations), &Machine::select_unsharded()));
    assert!(!apply(&mut machine_after(&[Machine::select_ring()]), &Machine::select_unsharded()));
    assert!(!apply(&mut machine_after(&[Machine::select_unsharded()]), &Machine::select_ring()));
}

#[test]
fn earlier_release_cannot_register_in_an_unsharded_cluster() {
    let mut machine = machine_after(&[Machine::select_unsharded()]);
    let proposal = register(1, 10, None);
    assert!(!apply(&mut machine, &proposal.encode()));

    let entry = machine.map().encode(&proposal);
    assert_eq!(machine.level_of(&entry), 0, "a halted member must not block restarts");
    assert!(apply(&mut machine, &entry));
}
