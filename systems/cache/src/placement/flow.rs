//! Finds the cheapest assignment of shards to nodes that overloads no node, by solving a min-cost flow
//! problem.
//!
//! First, each shard gets its cheapest nodes, regardless of load. Overloaded nodes then shed their excess
//! shards one at a time. A *step* replaces one of a shard's nodes, and each excess shard takes the cheapest
//! chain of steps that ends at a node with spare capacity (successive shortest paths). The partial flow has
//! minimum cost after each chain, so the final flow does too.
//!
//! A shard's first node in each zone is free, and every additional node in that zone has a fixed penalty.
//! This is still a flow problem, with an extra vertex per shard and zone. The shortest of the cheapest chains
//! visits no vertex twice, so its cost is the sum of its steps' costs.

/// The cost of an assignment. Each unit below exceeds any sum of the smaller units, so costs compare
/// lexicographically.
pub(super) type Cost = i128;

/// The cost of each step in a chain of reassignments. It breaks ties in favor of the shorter chain.
const STEP: Cost = 1;
/// The unit for the caller's low-priority preferences, such as keeping a node's shards adjacent.
pub(super) const DETAIL: Cost = 1 << 16;
/// The penalty for a shard that takes a node above its `Limits::share`.
const UNEVEN: Cost = 1 << 56;
/// The penalty for an additional copy of a shard in the same zone.
const SAME_ZONE: Cost = 1 << 76;
/// The penalty for placing a copy on a node that didn't hold it before.
pub(super) const MOVED: Cost = 1 << 96;
/// The penalty for a shard that takes a node above its `Limits::quota`.
const ABOVE_QUOTA: Cost = 1 << 116;

/// How many shards a node should have, and its zone.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The node's fair number of shards, rounded down.
    pub(crate) share: usize,
    /// The node's fair number of shards, rounded up.
    pub(crate) quota: usize,
    /// The zone's ID.
    pub(crate) zone: usize,
}

/// Assigns `copies` nodes to each shard. `options` lists each shard's candidate nodes and their costs. Nodes
/// are indexes into `limits`.
pub(super) fn assign(limits: &[Limits], options: &[Vec<(usize, Cost)>], copies: usize) -> Vec<Vec<usize>> {
    let shards = options.iter().map(|options| cheapest(limits, options, copies)).collect();
    let mut flow = Flow { limits, options, shards, steps: vec![vec![None; limits.len()]; limits.len()] };
    let mut loads = vec![0; limits.len()];
    for node in flow.shards.iter().flatten() {
        loads[*node] += 1;
    }
    for node in 0..limits.len() {
        flow.update_steps(node, &vec![true; options.len()]);
    }
    let mut accepted: Vec<usize> =
        loads.iter().zip(limits).map(|(load, node)| *load.min(&node.share)).collect();
    let excess: Vec<usize> = loads.iter().zip(&accepted).map(|(load, accepted)| load - accepted).collect();
    for (node, excess) in excess.into_iter().enumerate() {
        for _ in 0..excess {
            flow.pass_on(node, &mut accepted);
        }
    }
    flow.shards
}

/// Returns the cheapest nodes for one shard, ignoring their load.
fn cheapest(limits: &[Limits], options: &[(usize, Cost)], copies: usize) -> Vec<usize> {
    let mut chosen = Vec::with_capacity(copies);
    for _ in 0..copies {
        let free = options.iter().filter(|(node, _)| !chosen.contains(node));
        let next = free.min_by_key(|(node, cost)| cost + zone_cost(limits, *node, &chosen, None));
        chosen.extend(next.map(|(node, _)| *node));
    }
    chosen
}

/// Returns the penalty for `node` sharing a zone with any of `others`, ignoring `except`.
fn zone_cost(limits: &[Limits], node: usize, others: &[usize], except: Option<usize>) -> Cost {
    let is_same = |other: &usize| limits[*other].zone == limits[node].zone && Some(*other) != except;
    if others.iter().any(is_same) { SAME_ZONE } else { 0 }
}

struct Flow<'a> {
    limits: &'a [Limits],
    options: &'a [Vec<(usize, Cost)>],
    /// The nodes of each shard.
    shards: Vec<Vec<usize>>,
    /// `steps[from][to]` holds the cost and the shard of the cheapest step that replaces node `from` with
    /// node `to`.
    steps: Vec<Vec<Option<(Cost, usize)>>>,
}

impl Flow<'_> {
    /// Places one excess shard of node `from`, using the cheapest chain of reassignments. For example, `from`
    /// passes a shard to a full node, which passes another shard to a node with room. `accepted` counts the
    /// shards that each node has been allotted so far.
    fn pass_on(&mut self, from: usize, accepted: &mut [usize]) {
        // Run Bellman-Ford. `chains[node]` holds the cost of the cheapest chain to `node`, and the previous
        // node in that chain.
        let mut chains: Vec<Option<(Cost, usize)>> = vec![None; self.limits.len()];
        chains[from] = Some((0, from));
        let mut open = vec![from];
        while let Some(at) = open.pop() {
            let Some((cost, _)) = chains[at] else { continue };
            for (to, step) in self.steps[at].iter().enumerate() {
                let Some((step, _)) = step else { continue };
                let cost = cost + step + STEP;
                if chains[to].is_none_or(|(known, _)| cost < known) {
                    chains[to] = Some((cost, at));
                    if !open.contains(&to) {
                        open.insert(0, to);
                    }
                }
            }
        }
        let ends = self.limits.iter().zip(&*accepted).zip(&chains).enumerate();
        let ends = ends.filter_map(|(node, ((limits, accepted), chain))| {
            let cost = match accepted {
                load if *load < limits.share => 0,
                load if *load < limits.quota => UNEVEN,
                _ => ABOVE_QUOTA,
            };
            chain.map(|(chain, _)| (chain + cost, node))
        });
        let mut at = ends.min().map_or(from, |(_, node)| node);
        accepted[at] += 1;

        let mut touched = Vec::new();
        let mut is_changed = vec![false; self.shards.len()];
        while at != from
            && let Some((_, before)) = chains[at]
            && let Some((_, shard)) = self.steps[before][at]
        {
            touched.extend_from_slice(&self.shards[shard]);
            touched.push(at);
            is_changed[shard] = true;
            self.shards[shard].retain(|node| *node != before);
            self.shards[shard].push(at);
            at = before;
        }
        touched.sort_unstable();
        touched.dedup();
        for node in touched {
            self.update_steps(node, &is_changed);
        }
    }

    /// Recomputes the cheapest way to move a shard from node `from` to each other node. `is_changed` marks
    /// the shards whose nodes have changed.
    fn update_steps(&mut self, from: usize, is_changed: &[bool]) {
        let steps = &mut self.steps[from];
        // Discard the cached steps that move a changed shard, because they may no longer be valid. The loop
        // below searches all shards for their replacements.
        let is_lost: Vec<bool> =
            steps.iter().map(|step| step.is_some_and(|(_, shard)| is_changed[shard])).collect();
        for (step, _) in steps.iter_mut().zip(&is_lost).filter(|(_, is_lost)| **is_lost) {
            *step = None;
        }
        for (shard, (nodes, options)) in self.shards.iter().zip(self.options).enumerate() {
            if !nodes.contains(&from) {
                continue;
            }
            let own = options.iter().find(|(node, _)| *node == from).map_or(0, |(_, cost)| *cost);
            let saved = own + zone_cost(self.limits, from, nodes, Some(from));
            for (to, cost) in options.iter().filter(|(to, _)| is_changed[shard] || is_lost[*to]) {
                let cost = cost - saved;
                // The zone penalty only raises the cost, so most steps can be ruled out without computing it.
                if steps[*to].is_some_and(|(known, _)| known <= cost) || nodes.contains(to) {
                    continue;
                }
                let cost = cost + zone_cost(self.limits, *to, nodes, Some(from));
                if steps[*to].is_none_or(|(known, _)| cost < known) {
                    steps[*to] = Some((cost, shard));
                }
            }
        }
    }
}
