//! Maintains a topological order of points (transactions, or their starts and commits) while the search adds
//! dependency edges.
//!
//! When a new edge points backwards, its source and any ancestors after the target are *pulled* to just
//! before the target. All other points keep their relative order (Marchetti-Spaccamela, Nanni and Rohnert,
//! 1996). Removing an edge doesn't change the order.

use std::ops::Range;

use super::facts::{FactId, Facts};
use crate::graph::{Graph, Paths, State, Why};
use crate::inferred::number;

/// A transaction or an auxiliary node. Under snapshot isolation each has two points: its start and its
/// commit.
pub(super) type Point = State;

/// An edge, as seen from its target.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Link {
    pub(super) from: Point,
    pub(super) why: Why,
    pub(super) key: u32,
}

/// The edges of a path, each with the fact that added it, or `None` for an edge of the original graph.
pub(super) type Path = Vec<(Link, Option<FactId>)>;

#[derive(Clone)]
pub(super) struct Order {
    /// The edges of the original graph, grouped by target. `first` holds the offset of each group.
    fixed: Vec<Link>,
    first: Vec<u32>,
    /// The edges that the search has added, indexed by target. An edge is void once its fact is retracted.
    added: Vec<Vec<(Link, FactId)>>,
    points: Vec<Point>,
    places: Vec<u32>,
    /// For each point, the last `pulled_by` search that visited it, and the index of the edge that led to it.
    reached: Vec<(u64, u32)>,
    searches: u64,
}

impl Order {
    /// The bytes that an order needs for this graph.
    pub(super) fn size(graph: &Graph, paths: Paths) -> usize {
        graph.states(paths) as usize * 80 + graph.edge_count() * 2 * size_of::<Link>()
    }

    /// Sorts the points topologically by the edges that `is_kept` accepts, keeping each point close to its
    /// `due` time. A point without a due time comes as early as possible. Returns `None` if the edges form a
    /// cycle.
    pub(super) fn new(
        graph: &Graph,
        paths: Paths,
        is_kept: impl Fn(Link, Point) -> bool,
        due: impl Fn(Point) -> Option<u64>,
    ) -> Option<Order> {
        let count = graph.states(paths) as usize;
        let mut first = vec![0_u32; count + 1];
        for_each_edge(graph, paths, &is_kept, |_, to| first[to as usize] += 1);
        for point in 1..=count {
            first[point] += first[point - 1];
        }
        // `first[p]` now holds the end of point `p`'s edge range. Filling the range backwards turns it into
        // the start.
        let mut fixed = vec![Link { from: 0, why: Why::Same, key: 0 }; first[count] as usize];
        for_each_edge(graph, paths, &is_kept, |link, to| {
            first[to as usize] -= 1;
            fixed[first[to as usize] as usize] = link;
        });
        let mut order = Order {
            fixed,
            first,
            added: vec![Vec::new(); count],
            points: Vec::new(),
            places: vec![0; count],
            reached: vec![(0, 0); count],
            searches: 0,
        };

        let mut roots: Vec<Point> = (0..number(count)).collect();
        roots.sort_by_cached_key(|point| due(*point).unwrap_or(u64::MAX));
        let mut points = order.sorted(&roots)?;
        let mut ranks = vec![0; count];
        for (rank, point) in (1..).zip(&points) {
            let earliest = || order.incoming(*point).iter().map(|link| ranks[link.from as usize]).max();
            ranks[*point as usize] = if due(*point).is_some() { rank } else { earliest().unwrap_or(0_u32) };
        }
        // Move each point without a due time up to its latest predecessor. The two have the same rank, and
        // the stable sort keeps the predecessor first.
        points.sort_by_key(|point| ranks[*point as usize]);
        order.points = points;
        order.renumber(0..count);
        Some(order)
    }

    /// Sorts topologically by depth-first search, visiting `roots` in order. Returns `None` if there is a
    /// cycle.
    fn sorted(&self, roots: &[Point]) -> Option<Vec<Point>> {
        #[derive(Clone, Copy, PartialEq)]
        enum Mark {
            New,
            Open,
            Done,
        }
        let mut marks = vec![Mark::New; roots.len()];
        let mut sorted = Vec::with_capacity(roots.len());
        let mut stack = Vec::new();
        for root in roots.iter().copied() {
            if marks[root as usize] == Mark::New {
                marks[root as usize] = Mark::Open;
                stack.push((root, self.incoming(root).iter()));
            }
            while let Some((point, links)) = stack.last_mut() {
                let Some(link) = links.next() else {
                    marks[*point as usize] = Mark::Done;
                    sorted.push(*point);
                    stack.pop();
                    continue;
                };
                match marks[link.from as usize] {
                    Mark::New => {
                        marks[link.from as usize] = Mark::Open;
                        stack.push((link.from, self.incoming(link.from).iter()));
                    }
                    Mark::Open => return None,
                    Mark::Done => {}
                }
            }
        }
        Some(sorted)
    }

    fn incoming(&self, point: Point) -> &[Link] {
        &self.fixed[self.first[point as usize] as usize..self.first[point as usize + 1] as usize]
    }

    /// The sources of all edges into a point, including those of facts that were retracted.
    pub(super) fn predecessors(&self, point: Point) -> impl Iterator<Item = Point> {
        let added = self.added[point as usize].iter().map(|(link, _)| link);
        self.incoming(point).iter().chain(added).map(|link| link.from)
    }

    fn renumber(&mut self, places: Range<usize>) {
        for place in places {
            self.places[self.points[place] as usize] = number(place);
        }
    }

    pub(super) fn points(&self) -> &[Point] {
        &self.points
    }

    pub(super) fn place(&self, point: Point) -> usize {
        self.places[point as usize] as usize
    }

    /// Returns the points that a new edge would move. If the edge would close a cycle, returns the path from
    /// `to` to `from` as the error. Adds the work done to `steps`.
    pub(super) fn pulled_by(
        &mut self,
        from: Point,
        to: Point,
        facts: &Facts,
        steps: &mut usize,
    ) -> Result<Vec<Point>, Path> {
        let bound = self.places[to as usize];
        if self.places[from as usize] < bound {
            return Ok(Vec::new());
        }
        // Walk backwards from `from`, breadth first so that a reported cycle is short. `edges` records how
        // each point was reached, for rebuilding that cycle.
        self.searches += 1;
        let mut pulled = vec![from];
        let mut edges: Vec<(Link, Option<FactId>, Point)> = Vec::new();
        self.reached[from as usize] = (self.searches, 0);
        let mut next = 0;
        while let Some(point) = pulled.get(next).copied() {
            next += 1;
            self.added[point as usize].retain(|(_, fact)| facts.holds(*fact));
            let fixed =
                &self.fixed[self.first[point as usize] as usize..self.first[point as usize + 1] as usize];
            let added = self.added[point as usize].iter().map(|(link, fact)| (*link, Some(*fact)));
            for (link, fact) in fixed.iter().map(|link| (*link, None)).chain(added) {
                *steps += 1;
                let source = link.from as usize;
                if self.places[source] < bound || self.reached[source].0 == self.searches {
                    continue;
                }
                self.reached[source] = (self.searches, number(edges.len()));
                edges.push((link, fact, point));
                pulled.push(link.from);
            }
            if self.reached[to as usize].0 == self.searches {
                let mut path = Path::new();
                let mut at = to;
                while at != from {
                    let (link, fact, target) = edges[self.reached[at as usize].1 as usize];
                    path.push((link, fact));
                    at = target;
                }
                return Err(path);
            }
        }
        Ok(pulled)
    }

    /// Adds an edge, and moves `pulled` to just before its target. Returns the range of positions that
    /// changed.
    pub(super) fn add(
        &mut self,
        link: Link,
        to: Point,
        fact: FactId,
        mut pulled: Vec<Point>,
    ) -> Range<usize> {
        self.added[to as usize].push((link, fact));
        if pulled.is_empty() {
            return self.points.len()..self.points.len();
        }
        let window = self.place(to)..self.place(link.from) + 1;
        pulled.sort_unstable_by_key(|point| self.place(*point));
        // Shift each remaining point in the window right by the number of pulled points after it.
        let mut end = window.end;
        for (passed, point) in (1..).zip(pulled.iter().rev()) {
            let place = self.place(*point);
            self.points.copy_within(place + 1..end, place + passed);
            end = place;
        }
        self.points.copy_within(window.start..end, window.start + pulled.len());
        self.points[window.start..][..pulled.len()].copy_from_slice(&pulled);
        self.renumber(window.clone());
        window
    }
}

/// Calls `visit` with each kept edge between points, and its target.
fn for_each_edge(
    graph: &Graph,
    paths: Paths,
    is_kept: impl Fn(Link, Point) -> bool,
    mut visit: impl FnMut(Link, Point),
) {
    let mut visit = |link, to| {
        if is_kept(link, to) {
            visit(link, to);
        }
    };
    for from in 0..graph.states(paths) {
        let node = Graph::node_of(from, paths);
        // Only anti-dependencies leave from a transaction's start. Its other edges leave from its commit.
        let is_start =
            matches!(paths, Paths::Apart(_)) && node < graph.transactions && from.is_multiple_of(2);
        if is_start {
            visit(Link { from, why: Why::Same, key: 0 }, from + 1);
        }
        for edge in graph.edges(node).iter().filter(|edge| !is_start || edge.why == Why::Replaced) {
            if let Some(to) = Graph::follow(from, edge, paths) {
                visit(Link { from, why: edge.why, key: edge.key }, to);
            }
        }
    }
}
