//! Finds a linearization when each written value is unique and may be derived from the previous value.
//!
//! A successful compare-and-set replaces the value that it expected, and an append extends the previous
//! string. So the *cluster* of the new value (the op that wrote it and the reads that saw it) directly
//! follows the cluster of the old value. Clusters linked like this form a *block*, whose internal order is
//! fixed. With `F` for the first completion and `S` for the last invocation, two conditions must hold:
//!
//! 1. Within a block, no op of a later cluster may complete before an op of an earlier cluster is invoked.
//!    That is, no cluster's `F` precedes an earlier cluster's `S`. Also, no read may complete before the
//!    write of its value is invoked.
//! 2. A block occupies one contiguous interval, so blocks can be ordered by their `F` and `S` like single
//!    clusters ([`super::zone`]).
//!
//! These conditions are sufficient. A block that satisfies 1 can take effect anywhere between its `F` and
//! `S`, op by op in its inner order; and an order of blocks that satisfies 2 respects real time between them.
//!
//! The evidence for a contradiction consists of the conflicting ops and the chain of writes that links each
//! of them to the start of its block. Those writes need not be acknowledged, as long as some result shows
//! their effect.

use history::Operation;

use super::NONE;
use super::zone::{NEVER, Zone, arrange, by_last_start, line};
use crate::engine::rules::{Clash, Ruling};
use crate::evidence::certificate::small;
use crate::span::Span;
use crate::testing::Mutant;

/// One key's ops, grouped into one [`Cluster`] per value. Cluster 0 belongs to the initial value.
#[derive(Default)]
pub(super) struct Chain {
    /// The cluster ID of each op, or [`NONE`] if the op is in no cluster.
    pub(crate) of: Vec<u32>,
    /// The clusters, indexed by ID.
    pub(crate) clusters: Vec<Cluster>,
}

/// The op that wrote a value, together with the ops that read that value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cluster {
    /// The index of the op that wrote the value. [`NONE`] for the initial value and for a value that was
    /// never written.
    pub(crate) writer: u32,
    /// The line on which `writer` was invoked.
    pub(crate) made: u32,
    /// The first completion and last invocation among the cluster's ops, including the write.
    pub(crate) zone: Zone,
    /// The cluster that this value was derived from, or [`NONE`].
    pub(crate) before: u32,
    /// The cluster that was derived from this value, or [`NONE`].
    pub(crate) after: u32,
    /// The index of an acknowledged op whose result proves that the key held this value or a value derived
    /// from it. If this is [`NONE`], the write may never have taken effect.
    pub(crate) shown_by: u32,
    /// The number of ops in the cluster.
    pub(crate) size: u32,
}

impl Cluster {
    pub(super) const EMPTY: Cluster = Cluster {
        writer: NONE,
        made: 0,
        zone: Zone::EMPTY,
        before: NONE,
        after: NONE,
        shown_by: NONE,
        size: 0,
    };

    /// The cluster of the initial value.
    pub(super) const BEGINNING: Cluster =
        Cluster { zone: Zone { first_end: 0, ..Zone::EMPTY }, ..Cluster::EMPTY };

    /// Adds the op with index `span`, which was invoked on line `from` and completed on line `to`.
    pub(super) fn add(&mut self, span: u32, from: u32, to: u32) {
        self.zone.add(span, from, to);
        self.size += 1;
        if to != NEVER && self.shown_by == NONE {
            self.shown_by = span;
        }
    }

    fn was_present(&self) -> bool {
        self.shown_by != NONE
    }
}

impl Chain {
    /// The memory needed per op in bytes, in the worst case in which every op writes a value.
    pub(super) const BYTES: usize = 4 + 2 * size_of::<Cluster>() + (4 + 4 + 12 + 8) + 8;

    /// Iterates over this cluster and the clusters that it was derived from. The length is capped at the
    /// number of clusters, so the iterator ends even on a cycle.
    pub(super) fn ancestors(&self, cluster: u32) -> impl Iterator<Item = u32> {
        let before = move |&cluster: &u32| {
            let before = self.clusters[cluster as usize].before;
            (before != NONE).then_some(before)
        };
        std::iter::successors(Some(cluster), before).take(self.clusters.len())
    }

    /// Returns a linearization, or the conflict that makes one impossible.
    pub(super) fn order_all(&self, mutant: Mutant) -> Result<Vec<u32>, Conflict> {
        let mut blocks = Blocks::default();
        for (first, cluster) in (0..).zip(&self.clusters) {
            if cluster.before == NONE && cluster.was_present() {
                blocks.push(first, self.block(first, mutant)?);
            }
        }
        if let Some(cycle) = self.find_cycle(&blocks) {
            return Err(Conflict::Cycle(cycle));
        }
        let sequence = arrange(&blocks.zones, by_last_start(&blocks.zones, self.of.len()), mutant);
        let sequence = sequence
            .map_err(|conflict| Conflict::Zones(conflict.map(|block| blocks.zones[block as usize])))?;
        Ok(self.lay_out(sequence.into_iter().map(|block| blocks.first_clusters[block as usize])))
    }

    fn block_from(&self, first: u32) -> impl Iterator<Item = u32> {
        let after = move |&cluster: &u32| {
            let after = self.clusters[cluster as usize].after;
            (after != NONE).then_some(after)
        };
        std::iter::successors(Some(first), after).take(self.clusters.len())
    }

    /// Merges the zones of cluster `first` and all clusters derived from it, which form a block. Fails if
    /// their order of derivation contradicts real time.
    fn block(&self, first: u32, mutant: Mutant) -> Result<Zone, Conflict> {
        let mut block = Zone::EMPTY;
        for number in self.block_from(first) {
            let Cluster { zone, made, .. } = self.clusters[number as usize];
            if zone.first_end < made {
                return Err(Conflict::BeforeWrite { end: zone.first_end });
            }
            if zone.first_end < block.last_start && !mutant.is(Mutant::TrustsBlockOrder) {
                return Err(Conflict::Reversed { end: zone.first_end, start: block.last });
            }
            block = block.and(zone);
        }
        Ok(block)
    }

    /// Finds an observed value that can't be reached from the start of any block. Such a value is derived
    /// from itself, as with cas 1→2 and cas 2→1.
    fn find_cycle(&self, blocks: &Blocks) -> Option<u32> {
        let mut reached = vec![false; self.clusters.len()];
        for &first in &blocks.first_clusters {
            self.block_from(first).for_each(|cluster| reached[cluster as usize] = true);
        }
        let unreached = (0..)
            .zip(&self.clusters)
            .find(|&(number, cluster)| cluster.was_present() && !reached[number as usize]);
        unreached.map(|(number, _)| number)
    }

    fn lay_out(&self, first_clusters: impl Iterator<Item = u32>) -> Vec<u32> {
        let mut length = 0;
        let mut next = vec![NONE; self.clusters.len()];
        let mut order = Vec::new();
        for first in first_clusters {
            for number in self.block_from(first) {
                let Cluster { writer, size, .. } = self.clusters[number as usize];
                order.resize((length + size) as usize, NONE);
                next[number as usize] = length;
                if writer != NONE {
                    order[length as usize] = writer;
                    next[number as usize] += 1;
                }
                length += size;
            }
        }
        for (span, &cluster) in (0..).zip(&self.of) {
            if cluster == NONE
                || next[cluster as usize] == NONE
                || self.clusters[cluster as usize].writer == span
            {
                continue;
            }
            order[next[cluster as usize] as usize] = span;
            next[cluster as usize] += 1;
        }
        order
    }
}

#[derive(Default)]
struct Blocks {
    first_clusters: Vec<u32>,
    zones: Vec<Zone>,
}

impl Blocks {
    fn push(&mut self, first: u32, zone: Zone) {
        self.first_clusters.push(first);
        self.zones.push(zone);
    }
}

/// The reason why there is no linearization.
pub(super) enum Conflict {
    /// Real-time order requires each of these two groups of ops to precede the other.
    Zones([Zone; 2]),
    /// The order in which values were derived contradicts real time. The op that completed on line `end` must
    /// follow the op with index `start`, but completed before that op was invoked.
    Reversed { end: u32, start: u32 },
    /// An op completed on this line, before the write of its value was invoked.
    BeforeWrite { end: u32 },
    /// The value of the cluster with this ID is derived from itself, as with cas 1→2 and cas 2→1.
    Cycle(u32),
}

/// Collects the ops of a contradiction.
pub(super) struct Evidence<'s, 'a, O: Operation> {
    chain: &'s Chain,
    spans: &'s [Span<'a, O>],
    ops: Vec<u32>,
    /// The ops whose results the contradiction depends on.
    answered: Vec<u32>,
}

impl<'s, 'a, O: Operation> Evidence<'s, 'a, O> {
    pub(super) fn from_chain(chain: &'s Chain, spans: &'s [Span<'a, O>]) -> Evidence<'s, 'a, O> {
        Evidence { chain, spans, ops: Vec::new(), answered: Vec::new() }
    }

    pub(super) fn conflict(self, conflict: &Conflict) -> Evidence<'s, 'a, O> {
        match *conflict {
            Conflict::Zones([one, two]) => {
                self.ending(one.first_end).ending(two.first_end).op(one.last).op(two.last)
            }
            Conflict::Reversed { end, start } => self.ending(end).op(start),
            Conflict::BeforeWrite { end } => self.ending(end),
            Conflict::Cycle(cluster) => self.cluster(cluster),
        }
    }

    /// Adds an op, together with the ops that wrote and observed its value.
    #[must_use]
    pub(super) fn op(mut self, span: u32) -> Evidence<'s, 'a, O> {
        if span == NONE {
            return self;
        }
        self.add_answered(span);
        let cluster = self.chain.of[span as usize];
        self.cluster(cluster)
    }

    /// Adds the op that observed this cluster's value, and the writes that the value was derived from.
    #[must_use]
    pub(super) fn cluster(mut self, cluster: u32) -> Evidence<'s, 'a, O> {
        if cluster == NONE {
            return self;
        }
        let shown_by = self.chain.clusters[cluster as usize].shown_by;
        let mut from = vec![cluster];
        if shown_by != NONE {
            self.add_answered(shown_by);
            from.push(self.chain.of[shown_by as usize]);
        }
        for cluster in from.into_iter().filter(|&cluster| cluster != NONE) {
            let writers = self.chain.ancestors(cluster);
            self.ops.extend(writers.map(|cluster| self.chain.clusters[cluster as usize].writer));
        }
        self
    }

    /// Adds the op that wrote this cluster's value, whether or not it was acknowledged.
    #[must_use]
    pub(super) fn made(mut self, cluster: u32) -> Evidence<'s, 'a, O> {
        self.ops.push(self.chain.clusters[cluster as usize].writer);
        self
    }

    fn add_answered(&mut self, span: u32) {
        self.ops.push(span);
        self.answered.push(span);
    }

    /// Adds the op that ended on this line.
    fn ending(self, end: u32) -> Evidence<'s, 'a, O> {
        let ended = self.spans.iter().position(|span| span.to().and_then(line) == Some(end));
        self.op(ended.map_or(NONE, small))
    }

    pub(super) fn ruling(mut self) -> Ruling {
        self.ops.retain(|&op| op != NONE);
        self.ops.sort_unstable();
        self.ops.dedup();
        let ends = self.answered.iter().filter_map(|&span| self.spans[span as usize].to());
        let bad = ends.max().expect("a contradiction needs an acknowledged op");
        Ruling::Contradiction(Clash { ops: self.ops, bad, earliest: false })
    }
}
