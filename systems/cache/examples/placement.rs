//! Compares the cache's two placement strategies with each other and with jump hashing. Prints how many
//! copies move when a node joins or leaves, and how evenly the copies end up spread.
//!
//! ```sh
//! cargo run --release -p cache --features measure --example placement
//! ```
//!
//! Jump hashing is only here for comparison. It identifies nodes by their position in a list, so removing a
//! node from the middle of the list moves half of all copies.
#![expect(clippy::print_stdout, reason = "the table is the result")]

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cache::placement::{Assignment, NodeSpec, Rebalance, loads, place, ring, slot_ranges};
use raft::NodeId;

const SHARDS: usize = 256;
const COPIES: usize = 3;
/// The number of clusters to average over. Each cluster has different node IDs, because the results of
/// hashing depend on the IDs.
const CLUSTERS: u16 = 100;

#[derive(Clone, Copy)]
enum Method {
    Placement,
    /// The hash ring of `--placement ring`, with this many virtual nodes per node.
    Ring(u32),
    Jump,
}

/// A membership change, given as the node numbers before and after it.
struct Change {
    name: &'static str,
    before: Vec<u16>,
    after: Vec<u16>,
}

fn main() {
    let nodes = |count: u16| (1..=count).collect::<Vec<_>>();
    let without_fifth = nodes(10).into_iter().filter(|node| *node != 5).collect();
    let changes = [
        Change { name: "3 to 4 nodes", before: nodes(3), after: nodes(4) },
        Change { name: "9 to 10 nodes", before: nodes(9), after: nodes(10) },
        Change { name: "10 to 9 nodes, the fifth leaves", before: nodes(10), after: without_fifth },
    ];
    let methods = [
        ("`balanced`", Method::Placement),
        ("ring without virtual nodes", Method::Ring(1)),
        ("`ring`", Method::Ring(ring::VIRTUAL_NODES)),
        ("jump hashing", Method::Jump),
    ];
    println!("| Change | Method | Copies moved | Most copies | Most primaries | Slot ranges |");
    println!("|---|---|--:|--:|--:|--:|");
    for Change { name, before, after } in &changes {
        for (method_name, method) in methods {
            let [moved, copies, primaries, ranges] = means(method, before, after);
            println!("| {name} | {method_name} | {moved} | {copies} | {primaries} | {ranges} |");
        }
    }
    let [join, first] = times();
    println!("\nWith 30 nodes, a join takes {join:.1?} to compute, and a first placement {first:.1?}.");
}

/// Measures a membership change, averaged over all clusters. Returns `[copies moved, most copies on one node,
/// most primaries on one node, slot ranges]`.
fn means(method: Method, before: &[u16], after: &[u16]) -> [usize; 4] {
    let mut sums = [0; 4];
    for cluster in 0..CLUSTERS {
        let ids = |nodes: &[u16]| nodes.iter().map(|node| NodeId(cluster * 16 + node)).collect::<Vec<_>>();
        let old = assign(method, &ids(before), None);
        let new = assign(method, &ids(after), Some(&old));
        let moved = Rebalance::between(&old, &new).copies;
        let loads = loads(&old, &new);
        let copies = loads.values().map(|[_, load]| load.copies).max().unwrap_or(0);
        let primaries = loads.values().map(|[_, load]| load.primaries).max().unwrap_or(0);
        for (sum, value) in sums.iter_mut().zip([moved, copies, primaries, slot_ranges(&new)]) {
            *sum += value;
        }
    }
    let clusters = usize::from(CLUSTERS);
    sums.map(|sum| (sum + clusters / 2) / clusters)
}

fn assign(method: Method, nodes: &[NodeId], current: Option<&Assignment>) -> Assignment {
    match method {
        Method::Placement => current.map_or_else(|| grown(nodes), |current| placed(nodes, current)),
        Method::Ring(virtual_nodes) => ring::place(&specs(nodes), SHARDS, COPIES, virtual_nodes),
        Method::Jump => (0..SHARDS).map(|shard| distinct(|attempt| jump(shard, attempt, nodes))).collect(),
    }
}

fn placed(nodes: &[NodeId], current: &[Vec<NodeId>]) -> Assignment {
    place(&specs(nodes), current, COPIES)
}

fn specs(nodes: &[NodeId]) -> BTreeMap<NodeId, NodeSpec> {
    nodes.iter().map(|id| (*id, NodeSpec::default())).collect()
}

/// The placement after these nodes have joined one at a time.
fn grown(nodes: &[NodeId]) -> Assignment {
    let empty = vec![Vec::new(); SHARDS];
    (1..=nodes.len()).fold(empty, |current, count| placed(&nodes[..count], &current))
}

/// Picks a node for a shard by jump hashing. When the cluster grows to `n` nodes, each shard jumps to the new
/// node with probability `1/n`, so a shard ends up on the last node to which it jumped. Only a node's
/// position in `nodes` matters, not its ID.
fn jump(shard: usize, attempt: u64, nodes: &[NodeId]) -> NodeId {
    let jumps =
        |count: &usize| hash(&[3, shard as u64, attempt, *count as u64]).is_multiple_of(*count as u64);
    let count = (1..=nodes.len()).rev().find(jumps).unwrap_or(1);
    nodes[count - 1]
}

/// Calls `draw` with 0, 1, 2 and so on, until it has produced `COPIES` distinct nodes.
fn distinct(mut draw: impl FnMut(u64) -> NodeId) -> Vec<NodeId> {
    let mut members = Vec::new();
    for attempt in 0.. {
        let node = draw(attempt);
        if !members.contains(&node) {
            members.push(node);
        }
        if members.len() == COPIES {
            break;
        }
    }
    members
}

/// Hashes a list of numbers with the `SplitMix64` finalizer.
fn hash(numbers: &[u64]) -> u64 {
    numbers.iter().fold(0, |hash, number| {
        let mixed = (hash ^ number).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    })
}

/// Returns the median time to compute a placement for 30 nodes: first when the last node joins, and then from
/// scratch.
fn times() -> [Duration; 2] {
    let mut times = [Vec::new(), Vec::new()];
    for cluster in 0..21 {
        let nodes: Vec<NodeId> = (1..=30).map(|node| NodeId(cluster * 32 + node)).collect();
        let before = [grown(&nodes[..29]), vec![Vec::new(); SHARDS]];
        for (times, before) in times.iter_mut().zip(&before) {
            let start = Instant::now();
            placed(&nodes, before);
            times.push(start.elapsed());
        }
    }
    times.map(|mut times| {
        times.sort_unstable();
        times[times.len() / 2]
    })
}
