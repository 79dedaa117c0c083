//! Tests the placement goals under random joins and removals, and against an exhaustive search.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::strategy::Strategy;

use super::*;

type Nodes = BTreeMap<NodeId, NodeSpec>;

const SHARDS: usize = 256;

/// Returns nodes 1, 2, … with the given `(weight, zone)` pairs. Zone 0 means no zone.
fn nodes(specs: &[(u32, u8)]) -> Nodes {
    let zone = |zone: u8| (zone > 0).then(|| format!("zone {zone}"));
    let spec = |(weight, number): &(u32, u8)| NodeSpec { weight: *weight, zone: zone(*number) };
    (1..).map(NodeId).zip(specs.iter().map(spec)).collect()
}

fn equal_nodes(count: usize) -> Nodes {
    nodes(&vec![(1, 0); count])
}

/// Returns the assignment after `count` nodes of equal weight have joined one at a time.
fn grown(count: usize) -> Assignment {
    let start = vec![Vec::new(); SHARDS];
    (1..=count).fold(start, |current, count| place(&equal_nodes(count), &current, 3))
}

fn copies_moved(current: &[Vec<NodeId>], next: &[Vec<NodeId>]) -> usize {
    moves(current, next).iter().filter(|step| matches!(step, Move::Copy { .. })).count()
}

/// Counts the copies beyond the first that a shard has in any zone.
fn copies_in_same_zone(nodes: &Nodes, shards: &[Vec<NodeId>]) -> usize {
    let surplus = |members: &Vec<NodeId>| {
        let zones: Vec<&String> = members.iter().filter_map(|id| nodes[id].zone.as_ref()).collect();
        zones.len() - zones.iter().collect::<BTreeSet<_>>().len()
    };
    shards.iter().map(surplus).sum()
}

/// Computes the maximum number of copies for each node, independently of the code under test. Copies are
/// divided by weight, but no node gets more than one copy of each shard.
fn quotas(nodes: &Nodes, shards: usize, copies: usize) -> BTreeMap<NodeId, usize> {
    let mut quotas = BTreeMap::new();
    let mut by_weight: Vec<(usize, NodeId)> =
        nodes.iter().map(|(id, spec)| (spec.weight as usize, *id)).collect();
    by_weight.sort_unstable();
    let mut rest = shards * copies;
    while let Some((weight, id)) = by_weight.pop() {
        let others: usize = by_weight.iter().map(|(weight, _)| weight).sum();
        if rest * weight < shards * (weight + others) {
            // The heaviest remaining node is below the cap, so divide all remaining copies by weight.
            by_weight.push((weight, id));
            let all = weight + others;
            quotas.extend(by_weight.iter().map(|(weight, id)| (*id, (rest * weight).div_ceil(all))));
            break;
        }
        quotas.insert(id, shards);
        rest -= shards;
    }
    quotas
}

/// Finds the fewest moves within the quotas, breaking ties by the fewest same-zone copies. Tries every member
/// set for every shard, and keeps the best result for each load distribution.
fn best_by_search(nodes: &Nodes, current: &[Vec<NodeId>], copies: usize) -> Option<(usize, usize)> {
    let quotas: Vec<usize> = quotas(nodes, current.len(), copies).into_values().collect();
    let ids: Vec<NodeId> = nodes.keys().copied().collect();
    let choices = (0..1_u32 << ids.len()).filter(|set| set.count_ones() as usize == copies);
    let choices: Vec<Vec<usize>> =
        choices.map(|set| (0..ids.len()).filter(|node| set >> node & 1 == 1).collect()).collect();
    let mut best = BTreeMap::from([(vec![0; ids.len()], (0, 0))]);
    for held in current {
        let mut next: BTreeMap<Vec<usize>, (usize, usize)> = BTreeMap::new();
        for choice in &choices {
            let members: Vec<NodeId> = choice.iter().map(|node| ids[*node]).collect();
            let moved = members.iter().filter(|id| !held.contains(id)).count();
            let same_zone = copies_in_same_zone(nodes, &[members]);
            for (loads, cost) in &best {
                let mut loads = loads.clone();
                for node in choice {
                    loads[*node] += 1;
                }
                if loads.iter().zip(&quotas).all(|(load, quota)| load <= quota) {
                    let cost = (cost.0 + moved, cost.1 + same_zone);
                    next.entry(loads).and_modify(|known| *known = cost.min(*known)).or_insert(cost);
                }
            }
        }
        best = next;
    }
    best.into_values().min()
}

/// Asserts that each shard has the right number of distinct members, and that copies and primaries are spread
/// evenly. All nodes must have the same weight.
fn check_balance(nodes: &Nodes, shards: &[Vec<NodeId>], copies: usize) {
    let (copies, all) = (copies.min(nodes.len()), shards.len());
    for members in shards {
        assert_eq!(members.iter().collect::<BTreeSet<_>>().len(), copies, "{members:?}");
        assert_eq!(members.len(), copies);
    }
    let quota = (all * copies).div_ceil(nodes.len());
    for (id, [_, load]) in loads(&[], shards) {
        assert!(nodes.contains_key(&id), "{id} is gone");
        assert!(load.copies <= quota, "{id} holds {} of {quota}", load.copies);
        let share = all / nodes.len();
        assert!(load.primaries <= all.div_ceil(nodes.len()), "{id} leads {}", load.primaries);
        assert!(load.primaries >= share.min(load.copies), "{id} leads only {}", load.primaries);
    }
}

/// A membership change: a node joins, or the node at the given index leaves.
#[derive(Clone, Copy, Debug)]
enum Step {
    Join,
    Leave(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![3 => Just(Step::Join), 2 => (0_usize..30).prop_map(Step::Leave)]
}

/// Generates up to 5 nodes, the number of copies per shard, and an arbitrary current assignment of up to 12
/// shards.
fn small_cluster() -> impl Strategy<Value = (Nodes, usize, Assignment)> {
    let members = prop::sample::subsequence((1..=6).map(NodeId).collect::<Vec<_>>(), 0..=3);
    let specs = prop::collection::vec((1_u32..4, 0_u8..3), 1..=5);
    (specs, 1_usize..=3, prop::collection::vec(members.prop_shuffle(), 1..=12))
        .prop_map(|(specs, copies, current)| (nodes(&specs), copies.min(specs.len()), current))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn nodes_stay_balanced_while_nodes_join_and_leave(
        start in 1_usize..30,
        steps in prop::collection::vec(step(), 1..20),
    ) {
        let mut nodes = equal_nodes(start);
        let mut current = place(&nodes, &vec![Vec::new(); SHARDS], 3);
        let mut next_id = 100;
        for step in steps {
            match step {
                Step::Join if nodes.len() < 30 => {
                    nodes.insert(NodeId(next_id), NodeSpec::default());
                    next_id += 1;
                }
                Step::Leave(place) if nodes.len() > 1 => {
                    let id = nodes.keys().copied().nth(place % nodes.len()).unwrap();
                    nodes.remove(&id);
                }
                _ => continue,
            }
            let next = place(&nodes, &current, 3);
            check_balance(&nodes, &next, 3);
            prop_assert_eq!(&place(&nodes, &next, 3), &next, "a second placement changes nothing");
            current = next;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn moves_are_the_fewest_and_zones_the_best((nodes, copies, current) in small_cluster()) {
        let next = place(&nodes, &current, copies);
        let quotas = quotas(&nodes, current.len(), copies);
        for (id, [_, load]) in loads(&[], &next) {
            prop_assert!(load.copies <= quotas[&id], "{} holds {} of {}", id, load.copies, quotas[&id]);
        }
        let found = (copies_moved(&current, &next), copies_in_same_zone(&nodes, &next));
        prop_assert_eq!(Some(found), best_by_search(&nodes, &current, copies));
    }
}

#[test]
fn slot_ranges_stay_few_while_a_cluster_grows() {
    for count in 1..=10 {
        let ranges = slot_ranges(&grown(count));
        assert!(ranges <= 64, "{ranges} slot ranges on {count} nodes");
    }
}

#[test]
fn new_node_gets_no_more_than_its_share() {
    let old = grown(3);
    let new = place(&equal_nodes(4), &old, 3);
    assert_eq!(copies_moved(&old, &new), 192, "a quarter of 768 copies");
    let moves = moves(&old, &new);
    let receives_only = |step: &Move| !matches!(step, Move::Copy { to, .. } if *to != NodeId(4));
    assert!(moves.iter().all(receives_only), "no copy moves between old nodes");
}

#[test]
fn new_node_leads_its_share() {
    // The 16 old nodes lead 16 shards each, which is still within their limit when there are 17 nodes. The
    // new node must get its share anyway.
    let new = place(&equal_nodes(17), &grown(16), 3);
    assert_eq!(loads(&[], &new)[&NodeId(17)][1].primaries, 15);
}

#[test]
fn copies_and_primaries_are_proportional_to_weight() {
    let empty = vec![Vec::new(); SHARDS];
    let held = |specs: &[(u32, u8)]| {
        let loads = loads(&[], &place(&nodes(specs), &empty, 3));
        loads.values().map(|[_, load]| (load.copies, load.primaries)).collect::<Vec<_>>()
    };
    assert_eq!(held(&[(2, 0), (1, 0), (1, 0)]), [(256, 128), (256, 64), (256, 64)], "each holds everything");
    let six = [(1, 0), (1, 0), (1, 0), (1, 0), (2, 0), (2, 0)];
    assert_eq!(held(&six), [(96, 32), (96, 32), (96, 32), (96, 32), (192, 64), (192, 64)]);
    assert_eq!(held(&[(1, 0), (0, 0), (1, 0)]), [(256, 128), (256, 128)], "weight 0 gets nothing");
}

#[test]
fn heavy_nodes_lead_no_more_than_their_quota() {
    for heavy in 1..=12 {
        let nodes = nodes(&[(heavy, 0), (1, 0), (2, 0), (1, 0), (3, 0), (1, 0), (1, 0)]);
        let quotas = quotas(&nodes, SHARDS, 1);
        let shards = place(&nodes, &grown(7), 3);
        for (id, [_, load]) in loads(&[], &shards) {
            assert!(load.primaries <= quotas[&id], "weight {heavy}: {id} leads {}", load.primaries);
        }
    }
}

#[test]
fn order_of_members_does_not_matter() {
    let old = grown(9);
    let mut other = old.clone();
    for members in &mut other {
        members[1..].reverse();
    }
    assert_eq!(place(&equal_nodes(10), &old, 3), place(&equal_nodes(10), &other, 3));
}

#[test]
fn copies_are_in_different_zones() {
    let six = nodes(&[(1, 1), (1, 1), (1, 2), (1, 2), (1, 3), (1, 3)]);
    let shards = place(&six, &vec![Vec::new(); SHARDS], 3);
    assert_eq!(copies_in_same_zone(&six, &shards), 0);
}

#[test]
fn preference_does_not_follow_node_numbers() {
    // Place a single shard on one of three nodes with consecutive IDs. As the IDs vary, the lowest, middle
    // and highest node must each win at least once.
    let first = |start: u16| {
        let nodes: Nodes = (start..start + 3).map(|id| (NodeId(id), NodeSpec::default())).collect();
        place(&nodes, &[Vec::new()], 1)[0][0].0 - start
    };
    let chosen: BTreeSet<u16> = (1..20).map(first).collect();
    assert_eq!(chosen, BTreeSet::from([0, 1, 2]));
}

#[test]
fn placement_handles_zero_nodes_and_zero_shards() {
    assert_eq!(place(&Nodes::new(), &[vec![NodeId(1)]], 3), [vec![]]);
    assert_eq!(place(&equal_nodes(3), &[], 3), Assignment::new());
}

#[test]
fn moves_and_loads_can_be_shown() {
    let shards = |shards: &[&[u16]]| -> Assignment {
        shards.iter().map(|members| members.iter().copied().map(NodeId).collect()).collect()
    };
    let old = shards(&[&[1, 2], &[1, 2], &[1, 2], &[]]);
    let new = shards(&[&[1, 2], &[2, 3], &[2], &[3]]);
    let lines: Vec<String> = moves(&old, &new).iter().map(ToString::to_string).collect();
    assert_eq!(
        lines,
        [
            "shard 1: copy from n1 to n3",
            "shard 1: primary from n1 to n2",
            "shard 2: remove copy from n1",
            "shard 2: primary from n1 to n2",
            "shard 3: new copy on n3",
            "shard 3: first primary n3",
        ]
    );
    let load = |copies, primaries| Load { copies, primaries };
    let expected = [
        (NodeId(1), [load(3, 3), load(1, 1)]),
        (NodeId(2), [load(3, 0), load(3, 2)]),
        (NodeId(3), [load(0, 0), load(2, 1)]),
    ];
    assert_eq!(loads(&old, &new), BTreeMap::from(expected));
}
