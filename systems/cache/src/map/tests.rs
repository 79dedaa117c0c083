//! Tests each rule of the map, and its invariants under random proposals.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::Strategy;
use raft::{Entry, EntryId, Payload, StateMachine as _, Wall};

use super::machine::Machine;
use super::*;

mod async_mode;
mod features;

fn nodes(numbers: &[u16]) -> BTreeSet<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

/// Returns a proposal to register a process. By convention, these tests give node 1 the incarnations 10, 11
/// and so on, and node 2 the incarnations 20, 21 and so on.
fn register(node: u16, incarnation: u64, replaces: Option<u64>) -> Proposal {
    Proposal::Register {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        replaces: replaces.map(Incarnation),
        address: format!("127.0.0.1:{node}"),
        founders: 3,
    }
}

/// Returns a map with three nodes and four shards. The shards are assigned at log index 3, so their epoch
/// is 3.
fn founded() -> Map {
    let mut map = Map::new(4);
    for node in 1..=3 {
        assert!(map.shards[0].primary.is_none(), "no shard is served before all founders are there");
        map.apply(Index(node.into()), &register(node, 10 * u64::from(node), None), Bugs::none());
    }
    map
}

fn change(epoch: u64, primary: u16, members: &[u16]) -> Change {
    Change { shard: 0, epoch: Index(epoch), primary: NodeId(primary), members: nodes(members), added: None }
}

fn proposed(map: &mut Map, index: u64, by: u64, change: Change) -> bool {
    map.apply(Index(index), &Proposal::Change { by: Incarnation(by), shards: vec![change] }, Bugs::none())
}

#[test]
fn nodes_take_turns_as_first_primaries() {
    let map = founded();
    let primaries: Vec<_> = map.shards.iter().map(|shard| shard.primary.unwrap().0).collect();
    assert_eq!(primaries, [1, 2, 3, 1]);
    assert_eq!((map.copies, map.min_in_sync, map.losses), (3, 2, 0));
    assert!(map.shards.iter().all(|shard| shard.members == nodes(&[1, 2, 3])));
}

#[test]
fn change_needs_current_epoch_and_running_process() {
    let mut map = founded();
    assert!(!proposed(&mut map, 4, 10, change(2, 1, &[1, 2])), "an old epoch");
    assert!(!proposed(&mut map, 5, 99, change(3, 1, &[1, 2])), "a process that is not known");
    assert!(proposed(&mut map, 6, 10, change(3, 1, &[1, 2])));
    assert!(!proposed(&mut map, 7, 10, change(3, 1, &[1, 3])), "the same proposal once more");
    assert_eq!((map.version, map.shards[0].epoch, map.shards[0].since), (Index(6), Index(6), Index(3)));
}

#[test]
fn change_leaves_at_least_min_in_sync_members() {
    let mut map = founded();
    assert!(!proposed(&mut map, 4, 10, change(3, 1, &[1])));
    assert!(!proposed(&mut map, 5, 10, change(3, 1, &[2, 3])), "the primary is a member");
    assert!(proposed(&mut map, 6, 10, change(3, 1, &[1, 2])));
    map.apply(Index(7), &register(2, 21, Some(20)), Bugs::none());
    assert_eq!(map.shards[0].members, nodes(&[1]), "a restart can leave a single member");
    assert!(proposed(&mut map, 8, 10, change(7, 1, &[1])), "a set that is too small may stay as it is");
}

#[test]
fn only_the_primary_adds_a_node_and_names_its_process() {
    let mut map = founded();
    map.apply(Index(4), &register(3, 31, Some(30)), Bugs::none());
    let with =
        |process| Change { added: Some((NodeId(3), Incarnation(process))), ..change(4, 1, &[1, 2, 3]) };
    assert!(!proposed(&mut map, 5, 20, with(31)), "another member");
    assert!(!proposed(&mut map, 6, 10, with(30)), "the node's previous incarnation");
    assert!(!proposed(&mut map, 7, 10, change(4, 1, &[1, 2, 3])), "the added member isn't declared");
    assert!(!proposed(&mut map, 8, 10, change(4, 3, &[1, 3])), "the new primary wasn't a member");
    assert!(proposed(&mut map, 9, 10, with(31)));
}

#[test]
fn primary_replaced_by_others_is_removed() {
    let mut map = founded();
    assert!(!proposed(&mut map, 4, 20, change(3, 2, &[1, 2, 3])));
    assert!(proposed(&mut map, 5, 20, change(3, 2, &[2, 3])));
    assert_eq!((map.shards[0].primary, map.shards[0].since), (Some(NodeId(2)), Index(5)));
    assert!(proposed(&mut map, 6, 20, change(5, 3, &[2, 3])), "a primary that hands over stays a member");
}

#[test]
fn restarted_node_is_removed_and_lost_shards_are_counted() {
    let mut map = founded();
    map.apply(Index(4), &register(1, 11, Some(10)), Bugs::none());
    assert_eq!((map.shards[0].primary, &map.shards[0].members), (Some(NodeId(2)), &nodes(&[2, 3])));
    assert!(
        !map.apply(Index(5), &register(1, 12, Some(10)), Bugs::none()),
        "late, from a process that has ended"
    );
    map.apply(Index(6), &register(3, 31, Some(30)), Bugs::none());
    assert_eq!(map.losses, 0);
    map.apply(Index(7), &register(2, 21, Some(20)), Bugs::none());
    let shard = &map.shards[0];
    assert_eq!((map.losses, shard.generation, &shard.members), (4, Index(7), &nodes(&[2])));
}

/// Existing logs and snapshots must stay readable. Any change to these bytes needs a new format version and a
/// migration.
#[test]
fn log_and_snapshot_formats_are_stable() {
    let change = Change { added: Some((NodeId(3), Incarnation(300))), ..change(200, 1, &[1, 3]) };
    let proposal = Proposal::Change { by: Incarnation(10), shards: vec![change] };
    let address = b"127.0.0.1:1";
    let registers = [&[1, 0, 1, 10, 1, 5, 11][..], address, &[3]].concat();
    assert_eq!(register(1, 10, Some(5)).encode(), registers);
    assert_eq!(proposal.encode(), [1, 1, 10, 1, 0, 0xc8, 1, 1, 2, 1, 3, 1, 3, 0xac, 2][..]);

    let (node, by) = (NodeId(1), Incarnation(10));
    let want = Proposal::WantAsync { node, window: Some(Duration::from_millis(1)) };
    assert_eq!(want.encode(), [1, 10, 1, 1, 0, 0xc0, 0x84, 0x3d][..]);
    let shards = vec![TermCount { shard: 3, since: Index(4), count: 5 }];
    assert_eq!(Proposal::Report { by, shards: shards.clone() }.encode(), [1, 11, 10, 1, 3, 4, 5][..]);
    assert_eq!(Proposal::Lost { by, shards }.encode(), [1, 12, 10, 1, 3, 4, 5][..]);

    let mut machine = Machine::new(1, Bugs::none());
    let (id, payload) = (EntryId::new(1, 1), Payload::Noop);
    machine.apply(&Entry { id, stamp: Wall(0), request: None, payload }, &register(1, 10, None).encode());
    let frozen: Vec<Bytes> = machine.freeze().collect();
    let first = [&[1, 0, 0, 0, 1, 3, 1, 1, 10, 1, 11][..], address, &[1, 0, 0, 0, 0, 0]].concat();
    let since = [0, 0, 0, 0, 1, 0, 0, 0, 0];
    let async_mode = [0; 6];
    assert_eq!(frozen, [[&[3], &first[..], &since, &async_mode].concat()]);
    // Restore both the current format and version 2, which lacks the async mode fields.
    for bytes in [frozen[0].clone(), [&[2], &first[..], &since].concat().into()] {
        let mut other = Machine::new(1, Bugs::none());
        other.restore(&mut [bytes].into_iter()).unwrap();
        assert_eq!(other, machine);
    }
    let rejected = machine.restore(&mut [Bytes::from_static(&[10])].into_iter());
    assert_eq!(rejected.unwrap_err().0, "the map of the cache: version 10, and this build reads 1 to 9");
}

/// Every release ignores a truncated entry. An unknown variant or trailing bytes suggest a later release.
#[test]
fn only_truncated_entries_pass_the_check() {
    let machine = Machine::new(1, Bugs::none());
    let entry = register(1, 10, Some(5)).encode();
    for length in 0..=entry.len() {
        assert!(machine.check(&entry.slice(..length)).is_ok(), "{length}");
    }
    assert!(machine.check(&[&entry[..], &[0]].concat().into()).is_err());
    assert!(machine.check(&Bytes::from_static(&[1, 127])).is_err());
}

/// Restores a version 1 snapshot of a cluster with three nodes and two shards.
#[test]
fn first_snapshot_format_is_migrated() {
    let node = |node: u8| [&[node, node * 10, node, 1][..], b"a"].concat();
    let shard = |primary: u8| vec![3, 3, 3, 1, primary, 3, 1, 2, 3];
    let nodes = [node(1), node(2), node(3)].concat();
    let bytes = [&[1, 3, 3, 2, 0, 1, 3, 3][..], &nodes, &[2], &shard(1), &shard(2)].concat();
    let mut machine = Machine::new(2, Bugs::none());
    machine.restore(&mut [Bytes::from(bytes)].into_iter()).unwrap();
    let mut expected = founded();
    expected.shards.truncate(2);
    expected.placement.homes.truncate(2);
    expected.nodes.values_mut().for_each(|known| known.address = "a".to_owned());
    // Version 1 doesn't record placement changes.
    (expected.placement.changed, expected.placement.of) = (Index(0), Index(0));
    expected.placement.is_first = false;
    assert_eq!(**machine.map(), expected);
}

#[test]
fn forced_change_may_leave_one_member_and_is_counted() {
    let mut map = founded();
    let force = |by, change| Proposal::Force { by: Incarnation(by), shards: vec![change] };
    assert!(
        !map.apply(Index(4), &force(20, change(3, 2, &[1, 2])), Bugs::none()),
        "the old primary is replaced (C4)"
    );
    assert!(!map.apply(Index(5), &force(20, change(2, 2, &[2])), Bugs::none()), "an old epoch (C1)");
    assert!(map.apply(Index(6), &force(20, change(3, 2, &[2])), Bugs::none()));
    assert_eq!((map.shards[0].primary, map.forced, map.losses), (Some(NodeId(2)), 1, 0));
}

#[test]
fn leaving_node_is_forgotten_once_it_holds_no_shards() {
    let mut map = founded();
    map.apply(Index(4), &register(4, 40, None), Bugs::none());
    assert_eq!((map.placement.changed, map.placement.of), (Index(4), Index(3)));
    let homes = vec![vec![NodeId(4), NodeId(2)]; 4];
    let place = |of, homes| Proposal::Place { of: Index(of), homes };
    assert!(!map.apply(Index(5), &place(3, homes.clone()), Bugs::none()), "computed for other nodes");
    assert!(
        !map.apply(Index(6), &place(4, vec![vec![NodeId(9)]; 4]), Bugs::none()),
        "a node that does not exist"
    );
    assert!(map.apply(Index(7), &place(4, homes.clone()), Bugs::none()));
    assert!(!map.apply(Index(8), &place(4, homes), Bugs::none()), "once more");
    assert_eq!(map.homes(1).collect::<Vec<_>>(), [NodeId(4), NodeId(2)]);

    let (leave, forget) = (Proposal::Leave { node: NodeId(1) }, Proposal::Forget { node: NodeId(1) });
    assert!(!map.apply(Index(9), &forget, Bugs::none()), "it was not asked to leave");
    assert!(map.apply(Index(10), &leave, Bugs::none()) && !map.apply(Index(11), &leave, Bugs::none()));
    assert!(!map.apply(Index(12), &forget, Bugs::none()), "it is a member");
    assert!(!proposed(&mut map, 12, 10, change(3, 1, &[1])), "only the node that leaves would hold it");
    map.shards.iter_mut().for_each(|shard| {
        shard.members.remove(&NodeId(1));
    });
    assert!(map.apply(Index(13), &forget, Bugs::none()));
    assert!(!map.nodes.contains_key(&NodeId(1)) && map.forgotten.contains(&NodeId(1)));
    assert!(!map.apply(Index(14), &register(1, 11, None), Bugs::none()), "it does not return");
}

/// Sets the primary and members of every shard in a new cluster, as proposed by its current primary.
fn shrink(map: &mut Map, index: u64, primary: u16, members: &[u16]) {
    for (shard, index) in (0..4).zip(index..) {
        let by = 10 * u64::from(map.shards[shard].primary.unwrap().0);
        assert!(proposed(map, index, by, Change { shard, ..change(3, primary, members) }));
    }
}

#[test]
fn shrinking_to_one_node_waits_for_earlier_removals() {
    let mut map = founded();
    let remove = |map: &mut Map, index, node| {
        map.apply(Index(index), &Proposal::Remove { node: NodeId(node) }, Bugs::none())
    };
    assert!(remove(&mut map, 4, 1));
    assert!(!remove(&mut map, 5, 2), "node 3 would be enough for a shard, and may have restarted");
    assert!(
        map.clone().apply(Index(5), &Proposal::Leave { node: NodeId(2) }, Bugs::none()),
        "unless it is down"
    );
    assert_eq!(map.min_in_sync, 2);
    shrink(&mut map, 6, 2, &[2, 3]);
    assert!(map.apply(Index(10), &Proposal::Forget { node: NodeId(1) }, Bugs::none()));
    assert!(remove(&mut map, 11, 2));
    assert_eq!(map.min_in_sync, 1);
    assert!(!remove(&mut map, 12, 3), "the last node cannot leave");
}

#[test]
fn shard_whose_members_all_leave_can_be_abandoned() {
    let mut map = founded();
    map.apply(Index(4), &register(4, 40, None), Bugs::none());
    let abandon = Proposal::Abandon { shards: vec![0, 9] };
    for (index, node) in [(5, 1), (6, 2)] {
        map.apply(Index(index), &Proposal::Leave { node: NodeId(node) }, Bugs::none());
    }
    assert!(!map.apply(Index(7), &abandon, Bugs::none()), "n3 stays");
    map.apply(Index(8), &Proposal::Leave { node: NodeId(3) }, Bugs::none());
    assert!(map.apply(Index(9), &abandon, Bugs::none()));
    let shard = &map.shards[0];
    assert_eq!((shard.primary, &shard.members, shard.generation), (Some(NodeId(4)), &nodes(&[4]), Index(9)));
    assert_eq!((map.losses, &map.shards[1].members), (1, &nodes(&[1, 2, 3])));
}

/// If `min_in_sync` rose as soon as a second node joined, the cluster would reject writes until its shards
/// had been copied.
#[test]
fn more_members_are_required_once_all_shards_have_them() {
    let mut map = Map::new(2);
    let alone = |node, incarnation, founders| Proposal::Register {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        replaces: None,
        address: String::new(),
        founders,
    };
    map.apply(Index(1), &alone(1, 10, 1), Bugs::none());
    map.apply(Index(2), &alone(2, 20, 1), Bugs::none());
    assert_eq!((map.copies, map.min_in_sync), (2, 1));
    for (index, shard) in [(3, 0), (4, 1)] {
        assert_eq!(map.min_in_sync, 1);
        let added = Some((NodeId(2), Incarnation(20)));
        let change = Change { shard, added, ..change(1, 1, &[1, 2]) };
        assert!(proposed(&mut map, index, 10, change));
    }
    assert_eq!(map.min_in_sync, 2);
    map.apply(Index(5), &Proposal::Leave { node: NodeId(1) }, Bugs::none());
    assert_eq!((map.copies, map.min_in_sync), (1, 1));
    assert!(!map.apply(Index(6), &Proposal::Leave { node: NodeId(2) }, Bugs::none()), "it is the last one");
}

/// Generates the random inputs from which the test below builds a registration or a shard change.
fn proposal() -> impl Strategy<Value = (u8, u16, u64, u16, BTreeSet<u16>, bool, u64)> {
    let members = prop::collection::btree_set(1..5_u16, 1..4);
    (0..4_u8, 1..5_u16, 0..3_u64, 1..5_u16, members, any::<bool>(), 0..3_u64)
}

proptest! {
    #[test]
    fn every_shard_has_a_member_as_primary(proposals in prop::collection::vec(proposal(), 1..60)) {
        let mut map = founded();
        for (index, (kind, node, start, primary, members, adds, back)) in (4_u64..).zip(proposals) {
            let (before, incarnation) = (map.clone(), |node: u16, start| u64::from(node) * 10 + start);
            let proposal = if kind == 0 {
                let held = map.nodes.get(&NodeId(node)).map(|known| known.incarnation.0);
                register(node, incarnation(node, start) + 1, held.filter(|_| !adds))
            } else {
                let by = map.nodes.get(&NodeId(node)).map_or(0, |known| known.incarnation.0);
                let new = members.iter().find(|node| !map.shards[0].members.contains(&NodeId(**node)));
                let added = new.filter(|_| adds).and_then(|node| {
                    map.nodes.get(&NodeId(*node)).map(|known| (NodeId(*node), known.incarnation))
                });
                let epoch = Index(map.shards[0].epoch.0.saturating_sub(back / 2));
                let members = members.iter().copied().map(NodeId).collect();
                let change = Change { shard: 0, epoch, primary: NodeId(primary), members, added };
                Proposal::Change { by: Incarnation(by), shards: vec![change] }
            };
            if !map.apply(Index(index), &proposal, Bugs::none()) {
                prop_assert_eq!(&map, &before, "what is ignored changes nothing");
                continue;
            }
            prop_assert_eq!(map.version, Index(index));
            let (old, new) = (&before.shards[0], &map.shards[0]);
            prop_assert!(new.members.contains(&new.primary.unwrap()));
            prop_assert!(new.members.iter().all(|node| map.nodes.contains_key(node)));
            // Unless the data was lost, at least one of the old members remains.
            prop_assert!(new.generation == Index(index) || !old.members.is_disjoint(&new.members));
            prop_assert!(map.losses >= before.losses);
        }
    }
}
