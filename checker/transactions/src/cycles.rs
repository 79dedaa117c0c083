//! Finds dependency cycles, with a short example of each kind.
//!
//! Strongly connected components show in linear time whether a cycle exists. To classify the anomalies, a
//! breadth-first search then looks for short cycles within a fixed budget.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::Transaction;
use crate::anomaly::{Anomaly, Evidence, Kind, Step};
use crate::graph::{Edge, Graph, Node, Paths, State, Why};

/// The maximum number of edges to visit when searching for one kind of cycle.
const BUDGET: usize = 5_000_000;

/// A search for one kind of cycle. It starts with an edge of type `first` and looks for a path back to that
/// edge's source. A small state machine, whose states are called layers, restricts the edge types on the
/// path.
struct Search {
    first: Why,
    /// The initial layer and the accepting layer.
    layers: [u8; 2],
    /// Returns the layer after an edge, or `None` if the edge is not allowed.
    step: fn(u8, Why) -> Option<u8>,
}

/// For each isolation level, weakest first: the paths that must not form a cycle, and the searches for such
/// cycles.
const CLASSES: [(Paths, &[Search]); 5] = [
    (Paths::Upto(Why::Read), &[G0, G1C]),
    (Paths::Apart(Why::Replaced), &[G_SINGLE, G_NONADJACENT]),
    (Paths::Upto(Why::Replaced), &[G2_ITEM]),
    (Paths::Upto(Why::Session), &[IN_SESSION]),
    (Paths::Upto(Why::Time), &[IN_TIME]),
];

const G0: Search = Search { first: Why::Write, layers: [0; 2], step: |_, why| upto(Why::Write, why) };
const G1C: Search = Search { first: Why::Read, layers: [0; 2], step: |_, why| upto(Why::Read, why) };
const G_SINGLE: Search = Search { first: Why::Replaced, layers: [0; 2], step: |_, why| upto(Why::Read, why) };
/// Finds a cycle with at least two anti-dependencies (`Replaced`), none of them adjacent. Bit 0 of the layer
/// is set if the last edge was an anti-dependency. Bit 1 is set once the path has a second one.
const G_NONADJACENT: Search = Search {
    first: Why::Replaced,
    layers: [1, 2],
    step: |layer, why| match why {
        Why::Replaced => (layer & 1 == 0).then_some(3),
        why => upto(Why::Read, why).map(|_| layer & 2),
    },
};
/// Finds a cycle that starts with two consecutive anti-dependencies (`Replaced`).
const G2_ITEM: Search = Search {
    first: Why::Replaced,
    layers: [0, 1],
    step: |layer, why| {
        if layer == 0 { (why == Why::Replaced).then_some(1) } else { upto(Why::Replaced, why).map(|_| 1) }
    },
};
/// Finds a cycle with at least one session edge and no real-time edges.
const IN_SESSION: Search =
    Search { first: Why::Session, layers: [0; 2], step: |_, why| upto(Why::Session, why) };
const IN_TIME: Search = Search { first: Why::Time, layers: [0; 2], step: |_, why| upto(Why::Time, why) };

fn upto(last: Why, why: Why) -> Option<u8> {
    (why <= last).then_some(0)
}

/// Returns a short example of each kind of dependency cycle found in `graph`.
pub(crate) fn find(graph: &Graph, transactions: &[&Transaction]) -> Vec<Anomaly> {
    let everywhere = vec![true; graph.nodes() as usize];
    let (all, _) = graph.components(Paths::Upto(Why::Time), &everywhere);
    if all.is_empty() {
        return Vec::new();
    }
    // Restrict the searches below to these components. They were computed over all edge types, so they
    // contain every cycle.
    let mut within = vec![false; everywhere.len()];
    all.into_iter().flatten().for_each(|node| within[node as usize] = true);
    let mut found: Vec<Anomaly> = Vec::new();
    for (paths, searches) in CLASSES {
        let (components, _) = graph.components(paths, &within);
        if components.is_empty() {
            continue;
        }
        let mut cycles: Vec<Vec<Step>> =
            searches.iter().filter_map(|search| search.shortest(graph, &components, paths)).collect();
        // A cycle exists, but the bounded searches may have missed it. Take an arbitrary cycle, unless a
        // weaker level already has an anomaly.
        if found.is_empty() && cycles.is_empty() {
            cycles.push(any(graph, &components[0], paths));
        }
        for cycle in cycles {
            let kind = Kind::from_cycle(&cycle, |node| transactions[node as usize].process);
            let like = kind.without_time();
            // Skip a process or real-time cycle if a cycle of the same or a worse class is already known.
            if like == kind || found.iter().all(|known| like < known.kind.without_time()) {
                found.push(Anomaly { kind, evidence: Evidence::Cycle(cycle) });
            }
        }
    }
    found
}

/// Returns a cycle that `paths` allows. Panics if there is none.
pub(crate) fn among(paths: Paths, graph: &Graph, transactions: &[&Transaction]) -> Anomaly {
    let (components, _) = graph.components(paths, &vec![true; graph.nodes() as usize]);
    let smallest = components.iter().min_by_key(|component| component.len()).expect("there is a cycle");
    let cycle = any(graph, smallest, paths);
    let kind = Kind::from_cycle(&cycle, |node| transactions[node as usize].process);
    Anomaly { kind, evidence: Evidence::Cycle(cycle) }
}

impl Search {
    /// Returns the shortest cycle of this kind that is found within the budget.
    fn shortest(&self, graph: &Graph, components: &[Vec<State>], paths: Paths) -> Option<Vec<Step>> {
        let mut best = None::<Vec<Step>>;
        let mut budget = BUDGET;
        for component in components {
            let members: FxHashSet<Node> =
                component.iter().map(|state| Graph::node_of(*state, paths)).collect();
            for from in members.iter().copied().filter(|node| *node < graph.transactions) {
                for edge in graph.edges(from).iter().filter(|edge| edge.why == self.first) {
                    if !members.contains(&edge.to) {
                        continue;
                    }
                    let length_limit = best.as_ref().map_or(usize::MAX, Vec::len);
                    if let Some(cycle) = self.cycle(graph, &members, (from, edge), length_limit, &mut budget)
                    {
                        best = Some(cycle);
                    }
                    if budget == 0 || best.as_ref().is_some_and(|best| best.len() == 2) {
                        return best;
                    }
                }
            }
        }
        best
    }

    /// Returns the shortest cycle that begins with the edge `first`, if it has fewer than `length_limit`
    /// transactions.
    fn cycle(
        &self,
        graph: &Graph,
        members: &FxHashSet<Node>,
        (from, first): (Node, &Edge),
        length_limit: usize,
        budget: &mut usize,
    ) -> Option<Vec<Step>> {
        let [begin, end] = self.layers;
        let begin = (first.to, begin);
        // For each visited state: its predecessor, the edge taken, and the path length in transactions.
        let mut reached = FxHashMap::from_iter([(begin, (begin, *first, 1))]);
        let mut next = VecDeque::from([begin]);
        while let Some(state) = next.pop_front() {
            let (node, layer) = state;
            let length = reached[&state].2 + usize::from(node < graph.transactions);
            if length > length_limit {
                return None;
            }
            for edge in graph.edges(node) {
                *budget = budget.checked_sub(1)?;
                let layer = if edge.why == Why::Same { Some(layer) } else { (self.step)(layer, edge.why) };
                let Some(to) = layer.map(|layer| (edge.to, layer)).filter(|(to, _)| members.contains(to))
                else {
                    continue;
                };
                if edge.to == from {
                    if to.1 != end {
                        continue;
                    }
                    let mut path = vec![(node, *edge)];
                    let mut at = state;
                    while at != begin {
                        let (before, edge, _) = reached[&at];
                        path.push((before.0, edge));
                        at = before;
                    }
                    path.push((from, *first));
                    path.reverse();
                    let cycle = steps(graph, &path);
                    if is_simple(&cycle) && cycle.len() < length_limit {
                        return Some(cycle);
                    }
                } else if let Entry::Vacant(new) = reached.entry(to) {
                    new.insert((state, *edge, length));
                    next.push_back(to);
                }
            }
        }
        None
    }
}

/// Converts a path to steps, skipping auxiliary nodes.
fn steps(graph: &Graph, path: &[(Node, Edge)]) -> Vec<Step> {
    let path = path.iter().filter(|(node, _)| *node < graph.transactions);
    path.map(|(node, edge)| Step { transaction: *node, why: edge.why, key: edge.key }).collect()
}

fn is_simple(cycle: &[Step]) -> bool {
    let mut nodes: Vec<Node> = cycle.iter().map(|step| step.transaction).collect();
    nodes.sort_unstable();
    nodes.windows(2).all(|pair| pair[0] != pair[1])
}

/// Returns an arbitrary cycle in a strongly connected component.
fn any(graph: &Graph, component: &[State], paths: Paths) -> Vec<Step> {
    let begin = component[0];
    let mut reached: FxHashMap<State, (State, Edge)> = FxHashMap::default();
    let mut next = VecDeque::from([begin]);
    while let Some(state) = next.pop_front() {
        for edge in graph.edges(Graph::node_of(state, paths)) {
            let Some(to) = Graph::follow(state, edge, paths).filter(|to| !reached.contains_key(to)) else {
                continue;
            };
            reached.insert(to, (state, *edge));
            if to == begin {
                let mut path = Vec::new();
                let mut at = begin;
                while path.is_empty() || at != begin {
                    let (before, edge) = reached[&at];
                    path.push((Graph::node_of(before, paths), edge));
                    at = before;
                }
                path.reverse();
                return steps(graph, &path);
            }
            next.push_back(to);
        }
    }
    unreachable!("the states of a component reach each other")
}
