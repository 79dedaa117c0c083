//! Finds cycles in the graph, and among them short ones of each kind.
//!
//! Whether there is a cycle is decided for all transactions together, in linear time. To name its kind, short ones are
//! searched for, as long as the budget lasts.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::Transaction;
use crate::anomaly::{Anomaly, Evidence, Kind, Step};
use crate::graph::{Edge, Graph, Node, Paths, State, Why};

/// How many edges the search for short cycles of one kind follows.
const BUDGET: usize = 5_000_000;

/// A search for cycles of one kind: a path from the end of its first edge back to its beginning.
struct Search {
    first: Why,
    /// The layer in which the path begins, and the one in which it may end.
    layers: [u8; 2],
    /// The layer after an edge, if it may be used.
    step: fn(u8, Why) -> Option<u8>,
}

/// The paths of which a cycle refutes an isolation level, the weakest first; and the searches for these cycles.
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
/// In layers 1 and 3, the last edge was a `Replaced`. In layers 2 and 3, there was another one.
const G_NONADJACENT: Search = Search {
    first: Why::Replaced,
    layers: [1, 2],
    step: |layer, why| match why {
        Why::Replaced => (layer & 1 == 0).then_some(3),
        why => upto(Why::Read, why).map(|_| layer & 2),
    },
};
/// The second edge has to be a `Replaced` as well.
const G2_ITEM: Search = Search {
    first: Why::Replaced,
    layers: [0, 1],
    step: |layer, why| {
        if layer == 0 { (why == Why::Replaced).then_some(1) } else { upto(Why::Replaced, why).map(|_| 1) }
    },
};
/// Any kind that needs the order within a process, and any that needs the order in real time.
const IN_SESSION: Search =
    Search { first: Why::Session, layers: [0; 2], step: |_, why| upto(Why::Session, why) };
const IN_TIME: Search = Search { first: Why::Time, layers: [0; 2], step: |_, why| upto(Why::Time, why) };

fn upto(last: Why, why: Why) -> Option<u8> {
    (why <= last).then_some(0)
}

/// A short cycle of each kind.
pub(crate) fn find(graph: &Graph, transactions: &[&Transaction]) -> Vec<Anomaly> {
    let everywhere = vec![true; graph.nodes() as usize];
    let (all, _) = graph.components(Paths::Upto(Why::Time), &everywhere);
    if all.is_empty() {
        return Vec::new();
    }
    // All other cycles are in these components, too.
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
        // What refutes a weaker level refutes this one, too.
        if found.is_empty() && cycles.is_empty() {
            cycles.push(any(graph, &components[0], paths));
        }
        for cycle in cycles {
            let kind = Kind::of(&cycle, |node| transactions[node as usize].process);
            let like = kind.without_time();
            // The order in time adds nothing if there is a cycle as bad without it.
            if like == kind || found.iter().all(|known| like < known.kind.without_time()) {
                found.push(Anomaly { kind, evidence: Evidence::Cycle(cycle) });
            }
        }
    }
    found
}

/// A cycle among these paths. There must be one.
pub(crate) fn among(paths: Paths, graph: &Graph, transactions: &[&Transaction]) -> Anomaly {
    let (components, _) = graph.components(paths, &vec![true; graph.nodes() as usize]);
    let smallest = components.iter().min_by_key(|component| component.len()).expect("there is a cycle");
    let cycle = any(graph, smallest, paths);
    let kind = Kind::of(&cycle, |node| transactions[node as usize].process);
    Anomaly { kind, evidence: Evidence::Cycle(cycle) }
}

impl Search {
    /// The shortest cycle of this kind that the budget allows to find.
    fn shortest(&self, graph: &Graph, components: &[Vec<State>], paths: Paths) -> Option<Vec<Step>> {
        let (mut best, mut budget) = (None::<Vec<Step>>, BUDGET);
        for component in components {
            let members: FxHashSet<Node> =
                component.iter().map(|state| Graph::node_of(*state, paths)).collect();
            for from in members.iter().copied().filter(|node| *node < graph.transactions) {
                for edge in graph.edges(from).iter().filter(|edge| edge.why == self.first) {
                    if !members.contains(&edge.to) {
                        continue;
                    }
                    let most = best.as_ref().map_or(usize::MAX, Vec::len);
                    if let Some(cycle) = self.cycle(graph, &members, (from, edge), most, &mut budget) {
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

    /// The shortest cycle that begins with this edge, if it has fewer transactions than `most`.
    fn cycle(
        &self,
        graph: &Graph,
        members: &FxHashSet<Node>,
        (from, first): (Node, &Edge),
        most: usize,
        budget: &mut usize,
    ) -> Option<Vec<Step>> {
        let [begin, end] = self.layers;
        let begin = (first.to, begin);
        // How each state was reached, and by how many transactions.
        let mut reached = FxHashMap::from_iter([(begin, (begin, *first, 1))]);
        let mut next = VecDeque::from([begin]);
        while let Some(state) = next.pop_front() {
            let (node, layer) = state;
            let length = reached[&state].2 + usize::from(node < graph.transactions);
            if length > most {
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
                    if is_simple(&cycle) && cycle.len() < most {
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

/// Without the auxiliary nodes.
fn steps(graph: &Graph, path: &[(Node, Edge)]) -> Vec<Step> {
    let path = path.iter().filter(|(node, _)| *node < graph.transactions);
    path.map(|(node, edge)| Step { transaction: *node, why: edge.why, key: edge.key }).collect()
}

fn is_simple(cycle: &[Step]) -> bool {
    let mut nodes: Vec<Node> = cycle.iter().map(|step| step.transaction).collect();
    nodes.sort_unstable();
    nodes.windows(2).all(|pair| pair[0] != pair[1])
}

/// Some cycle in a component. The states of a component reach each other, so there is one.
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
