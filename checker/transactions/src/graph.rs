//! The dependency graph: which transactions must precede which, and why.

use std::ops::Range;

/// The index of a transaction or of an [auxiliary node](Graph).
pub(crate) type Node = u32;

/// Why one transaction comes before another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Why {
    /// Both wrote the same key, in this order (`ww`).
    Write,
    /// The second read what the first wrote (`wr`).
    Read,
    /// The first read a version that the second replaced (`rw`).
    Replaced,
    /// The same process ran the first before the second.
    Session,
    /// The first ended before the second began.
    Time,
    /// An edge out of an auxiliary node. It inherits the type of the edge that entered the node.
    Same,
}

/// A dependency: `from` must precede `to`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Edge {
    pub(crate) from: Node,
    pub(crate) to: Node,
    pub(crate) why: Why,
    /// The index of the key that causes the dependency.
    pub(crate) key: u32,
}

/// A dependency graph, stored as a list of edges sorted by source.
///
/// When many transactions all precede many others, an auxiliary node between the two groups avoids a
/// quadratic number of edges. Transactions enter it by edges of one type, and its outgoing edges are
/// [`Why::Same`].
#[derive(Debug)]
pub(crate) struct Graph {
    /// How many of the nodes are transactions. They come first.
    pub(crate) transactions: u32,
    /// The offset of each node's first edge in `edges`.
    first: Vec<u32>,
    edges: Vec<Edge>,
}

/// A builder for a [`Graph`].
#[derive(Debug, Default)]
pub(crate) struct Edges {
    transactions: u32,
    nodes: u32,
    all: Vec<Edge>,
}

impl Edges {
    pub(crate) fn new(transactions: u32) -> Edges {
        Edges { transactions, nodes: transactions, all: Vec::new() }
    }

    /// Allocates an auxiliary node, which represents no transaction.
    pub(crate) fn auxiliary(&mut self) -> Node {
        self.nodes += 1;
        self.nodes - 1
    }

    pub(crate) fn add(&mut self, from: Node, to: Node, why: Why, key: u32) {
        if from != to {
            self.all.push(Edge { from, to, why, key });
        }
    }

    /// Builds auxiliary nodes that let [`BeforeEach::put`] order a transaction before all of `others` with at
    /// most two edges.
    pub(crate) fn before_each(&mut self, others: &[Node]) -> BeforeEach {
        let mut chain = |order: &mut dyn Iterator<Item = &Node>| {
            let mut chain: Vec<Node> = Vec::new();
            for other in order {
                let node = self.auxiliary();
                self.add(node, *other, Why::Same, 0);
                if let Some(before) = chain.last() {
                    self.add(node, *before, Why::Same, 0);
                }
                chain.push(node);
            }
            chain
        };
        BeforeEach {
            upto: chain(&mut others.iter()),
            from: chain(&mut others.iter().rev()),
            others: others.to_vec(),
        }
    }

    pub(crate) fn graph(self) -> Graph {
        let mut edges = self.all;
        edges.sort_unstable_by_key(|edge| edge.from);
        let mut first = vec![0_u32; self.nodes as usize + 1];
        for edge in &edges {
            first[edge.from as usize + 1] += 1;
        }
        for node in 1..first.len() {
            first[node] += first[node - 1];
        }
        Graph { transactions: self.transactions, first, edges }
    }
}

/// Two chains of auxiliary graph nodes that can order a transaction before all of `others` with at most two
/// edges, instead of one edge each.
#[derive(Debug, Default)]
pub(crate) struct BeforeEach {
    /// The transactions, in ascending order.
    others: Vec<Node>,
    /// `upto[i]` precedes the first `i + 1` transactions.
    upto: Vec<Node>,
    /// `from[i]` precedes the last `i + 1` transactions.
    from: Vec<Node>,
}

impl BeforeEach {
    /// Adds edges that order `transaction` before every transaction in `self.others`, except itself.
    pub(crate) fn put(&self, edges: &mut Edges, transaction: Node, why: Why, key: u32) {
        let all = self.others.len();
        let (before, behind) = match self.others.binary_search(&transaction) {
            Ok(own) => (own, all - own - 1),
            Err(_) => (all, 0),
        };
        for (chain, length) in [(&self.upto, before), (&self.from, behind)] {
            if let Some(last) = length.checked_sub(1) {
                edges.add(transaction, chain[last], why, key);
            }
        }
    }
}

/// A restriction on the edges that a path may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Paths {
    /// Allows edge types up to and including this one, in the order of [`Why`].
    Upto(Why),
    /// Like `Upto`, but a path may not have two consecutive [`Why::Replaced`] edges. Snapshot isolation
    /// forbids every cycle that meets this restriction.
    Apart(Why),
}

/// A position in a graph traversal. With `Paths::Upto`, it is just the node.
///
/// With `Paths::Apart`, it is `2 * node` for a transaction's start, or `2 * node + 1` for its commit. An
/// anti-dependency ([`Why::Replaced`]) leads from a start to a commit, because a reader only has to start
/// before the overwriting transaction commits.
pub(crate) type State = u32;

impl Graph {
    pub(crate) fn nodes(&self) -> u32 {
        u32::try_from(self.first.len() - 1).expect("there are fewer than 2^32 nodes")
    }

    pub(crate) fn edges(&self, node: Node) -> &[Edge] {
        &self.edges[self.range(node)]
    }

    fn range(&self, node: Node) -> Range<usize> {
        self.first[node as usize] as usize..self.first[node as usize + 1] as usize
    }

    pub(crate) fn edge_count(&self) -> usize {
        self.edges.len()
    }

    pub(crate) fn states(&self, paths: Paths) -> u32 {
        if let Paths::Apart(_) = paths { 2 * self.nodes() } else { self.nodes() }
    }

    pub(crate) fn node_of(state: State, paths: Paths) -> Node {
        if let Paths::Apart(_) = paths { state / 2 } else { state }
    }

    /// Returns the state after following `edge`, or `None` if `paths` doesn't allow the edge.
    pub(crate) fn follow(state: State, edge: &Edge, paths: Paths) -> Option<State> {
        match paths {
            Paths::Upto(last) => (edge.why <= last || edge.why == Why::Same).then_some(edge.to),
            Paths::Apart(last) => match edge.why {
                Why::Replaced => state.is_multiple_of(2).then_some(2 * edge.to + 1),
                Why::Same => Some(2 * edge.to + state % 2),
                why => (why <= last).then_some(2 * edge.to),
            },
        }
    }

    /// Runs Tarjan's algorithm on the nodes marked in `within`. Returns the strongly connected components
    /// that have more than one state, and all visited states in reverse topological order of their
    /// components.
    pub(crate) fn components(&self, paths: Paths, within: &[bool]) -> (Vec<Vec<State>>, Vec<State>) {
        const NONE: u32 = 0;
        let is_within = |state| within[Graph::node_of(state, paths) as usize];
        let count = self.states(paths) as usize;
        // Each state's discovery time and low-link. The low-link is reset to `NONE` once its component is
        // complete.
        let mut reached = vec![NONE; count];
        let mut earliest = vec![NONE; count];
        let mut stack = Vec::new();
        let mut path = Vec::new();
        let mut components = Vec::new();
        let mut done = Vec::new();
        let mut time = NONE + 1;
        for root in 0..self.states(paths) {
            if reached[root as usize] != NONE || !is_within(root) {
                continue;
            }
            path.push((root, 0_u32));
            while let Some((state, next)) = path.last_mut() {
                let own = *state as usize;
                let edges = self.edges(Graph::node_of(*state, paths));
                if *next == 0 && reached[own] == NONE {
                    reached[own] = time;
                    earliest[own] = time;
                    time += 1;
                    stack.push(*state);
                }
                if let Some(edge) = edges.get(*next as usize) {
                    *next += 1;
                    let to = Graph::follow(*state, edge, paths);
                    let Some(to) = to.filter(|to| is_within(*to)) else { continue };
                    let other = to as usize;
                    if reached[other] == NONE {
                        path.push((to, 0));
                    } else if earliest[other] != NONE {
                        earliest[own] = earliest[own].min(reached[other]);
                    }
                    continue;
                }
                let state = *state;
                path.pop();
                if let Some((before, _)) = path.last() {
                    earliest[*before as usize] = earliest[*before as usize].min(earliest[own]);
                }
                if earliest[own] == reached[own] {
                    let from = stack.iter().rposition(|other| *other == state).unwrap_or(0);
                    for other in &stack[from..] {
                        earliest[*other as usize] = NONE;
                    }
                    done.extend(stack[from..].iter().rev());
                    if stack.len() - from > 1 {
                        components.push(stack[from..].to_vec());
                    }
                    stack.truncate(from);
                }
            }
        }
        (components, done)
    }
}
