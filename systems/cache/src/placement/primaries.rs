//! Chooses each shard's primary from its members.
//!
//! Each node must lead its share of the shards. Subject to that, we want few slot ranges and few primary
//! changes. This is hard to solve exactly, but without the shares, dynamic programming finds the optimum (as
//! in the Viterbi algorithm). The first step therefore replaces the shares with a *price* that each node pays
//! per shard that it leads. The price rises while the node leads too many shards, and falls while it leads
//! too few (Lagrangian relaxation). In the second step, the [flow](super::flow) corrects any remaining
//! imbalance.
//!
//! Primaries that are already balanced don't change, so placement is idempotent.

use super::flow::{self, Cost, DETAIL, Limits};

/// The cost of one more slot range (`RANGE`), and of changing one shard's primary (`CHANGED`).
const RANGE: i64 = 128;
const CHANGED: i64 = 64;
/// The number of rounds in which `choose` adjusts each node's price per shard, to even out the primaries.
const ROUNDS: i64 = 20;
/// The first round's price increase for a node that leads twice its fair share of the shards.
const FIRST_STEP: i64 = 64;

/// Chooses the primary of each shard from its members. `limits` says how many shards a node should lead.
pub(super) fn choose(limits: &[Limits], members: &[Vec<usize>], current: &[Option<usize>]) -> Vec<usize> {
    let shards = Shards { members, current };
    let mut best = shards.balance(limits, |shard, node| shards.change(shard, node));
    if best.iter().zip(current).all(|(next, current)| Some(*next) == *current) {
        return best;
    }
    let mut prices = vec![0; limits.len()];
    let mut least_off = usize::MAX;
    for round in 0..ROUNDS {
        let draft = shards.cheapest(&prices);
        let mut loads = vec![0; limits.len()];
        for node in &draft {
            loads[*node] += 1;
        }
        let mut off = 0;
        for ((price, load), limits) in prices.iter_mut().zip(loads).zip(limits) {
            let target = load.clamp(limits.share, limits.quota);
            off += load.abs_diff(target);
            let difference = signed(load) - signed(target);
            *price += difference * FIRST_STEP * 4 / (signed(limits.share).max(1) * (round + 4));
        }
        if off < least_off {
            least_off = off;
            let next = shards.balance(limits, |shard, node| shards.deviation(&draft, shard, node));
            if shards.cost(&next) < shards.cost(&best) {
                best = next;
            }
        }
    }
    best
}

struct Shards<'a> {
    members: &'a [Vec<usize>],
    /// The current primaries.
    current: &'a [Option<usize>],
}

impl Shards<'_> {
    fn change(&self, shard: usize, node: usize) -> i64 {
        if self.current[shard] == Some(node) { 0 } else { CHANGED }
    }

    fn cost(&self, primaries: &[usize]) -> i64 {
        let changes: i64 = primaries.iter().enumerate().map(|(shard, node)| self.change(shard, *node)).sum();
        let ends = primaries.windows(2).filter(|pair| pair[0] != pair[1]).count();
        changes + signed(ends) * RANGE
    }

    /// Returns the extra cost of making `node` the primary of `shard`, compared with the tentative primaries
    /// in `draft`.
    fn deviation(&self, draft: &[usize], shard: usize, node: usize) -> i64 {
        if node == draft[shard] {
            return 0;
        }
        let before = shard.checked_sub(1).map(|before| draft[before]);
        let neighbours = [before, draft.get(shard + 1).copied()];
        let ends = |node: usize| signed(neighbours.iter().flatten().filter(|next| **next != node).count());
        let ranges = ends(node) - ends(draft[shard]);
        // Add 1 to break ties in favour of the draft.
        ranges * RANGE + self.change(shard, node) - self.change(shard, draft[shard]) + 1
    }

    /// Returns the cheapest choice of primaries in which each node leads its share.
    fn balance(&self, limits: &[Limits], cost: impl Fn(usize, usize) -> i64) -> Vec<usize> {
        let option = |shard, node: &usize| (*node, Cost::from(cost(shard, *node)) * DETAIL);
        let options = self.members.iter().enumerate();
        let options: Vec<Vec<_>> = options
            .map(|(shard, members)| members.iter().map(|node| option(shard, node)).collect())
            .collect();
        flow::assign(limits, &options, 1).into_iter().flatten().collect()
    }

    /// Returns the cheapest choice of primaries, given each node's price per shard.
    fn cheapest(&self, prices: &[i64]) -> Vec<usize> {
        // For each shard and member: the minimum cost so far with that member as primary, the member, and the
        // previous shard's primary.
        let mut table: Vec<Vec<(i64, usize, usize)>> = Vec::with_capacity(self.members.len());
        for (shard, members) in self.members.iter().enumerate() {
            let row = members.iter().map(|node| {
                let before = table
                    .last()
                    .into_iter()
                    .flatten()
                    .map(|(cost, before, _)| (cost + if before == node { 0 } else { RANGE }, *before));
                let (cost, before) = before.min().unwrap_or((0, *node));
                (cost + self.change(shard, *node) + prices[*node], *node, before)
            });
            let row = row.collect();
            table.push(row);
        }
        let mut next = table.last().into_iter().flatten().min().map_or(0, |(_, node, _)| *node);
        let mut primaries: Vec<usize> = Vec::with_capacity(table.len());
        for row in table.iter().rev() {
            primaries.push(next);
            next = row.iter().find(|(_, node, _)| *node == next).map_or(next, |(_, _, before)| *before);
        }
        primaries.reverse();
        primaries
    }
}

fn signed(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
