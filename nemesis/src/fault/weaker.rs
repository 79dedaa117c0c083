//! Weaker variants of a fault, for reducing a failing case.
//!
//! Only a few of a failed run's faults matter, and perhaps only on one link. The reducer finds them by trial
//! and error, and this module lists the candidates. Each variant has fewer nodes, fewer links or a smaller
//! effect than the original, so repeated weakening always terminates.

use std::collections::BTreeSet;
use std::hash::Hash;

use itertools::Itertools as _;

use crate::fault::{Fault, Grudge, LinkConditions, NodeFault, Pace, Skew};
use crate::ids::Nodes;
use crate::span::{Shift, Span};

/// The minimum duration that halving can produce, in nanoseconds.
const MILLISECOND: u64 = 1_000_000;

impl Fault {
    /// Returns weaker variants of this fault, starting with those that have fewer nodes or links. Every
    /// variant still breaks something.
    pub fn weaker(&self) -> Vec<Fault> {
        match self {
            Fault::Partition { grudge, sever } => {
                grudge.weaker().into_iter().map(|grudge| Fault::Partition { grudge, sever: *sever }).collect()
            }
            Fault::Packets { links, conditions } => {
                let fewer =
                    fewer(links).into_iter().map(|links| Fault::Packets { links, conditions: *conditions });
                let links = || links.clone();
                let milder = conditions.milder().into_iter();
                fewer.chain(milder.map(|conditions| Fault::Packets { links: links(), conditions })).collect()
            }
            // Weaken a member replacement to a kill, which also stops the process but keeps the membership
            // unchanged.
            Fault::Membership { node } => vec![Fault::Kill { nodes: [*node].into() }],
            _ => {
                self.node_fault().map_or_default(|(node_fault, nodes)| weaker_node_fault(&node_fault, nodes))
            }
        }
    }
}

fn weaker_node_fault(node_fault: &NodeFault, nodes: &Nodes) -> Vec<Fault> {
    let fewer = fewer(nodes).into_iter().map(|nodes| node_fault.on(nodes));
    fewer.chain(node_fault.milder().into_iter().map(|milder| milder.on(nodes.clone()))).collect()
}

/// Returns both halves of the set and every subset with one element removed, smallest first. Returns nothing
/// for a set with fewer than two elements.
fn fewer<T: Ord + Clone + Hash>(all: &BTreeSet<T>) -> Vec<BTreeSet<T>> {
    if all.len() < 2 {
        return Vec::new();
    }
    let half = all.len() / 2;
    let halves = [all.iter().take(half).cloned().collect(), all.iter().skip(half).cloned().collect()];
    let but_one = all.iter().map(|one| all.iter().filter(|other| *other != one).cloned().collect());
    halves.into_iter().chain(but_one).sorted_by_key(BTreeSet::len).unique().collect()
}

impl Grudge {
    /// Returns partitions that cut fewer links. A node that is removed from its block can reach every node
    /// again. Once only two nodes remain, the variants cut just one direction.
    fn weaker(&self) -> Vec<Grudge> {
        let blocks = match self {
            Grudge::Links(links) => return fewer(links).into_iter().map(Grudge::Links).collect(),
            Grudge::Blocks(blocks) => blocks,
        };
        let instead = |turn: usize, smaller: Nodes| {
            let mut blocks = blocks.clone();
            blocks[turn] = smaller;
            Grudge::Blocks(blocks)
        };
        let smaller = blocks.iter().enumerate();
        let smaller =
            smaller.flat_map(|(turn, block)| fewer(block).into_iter().map(move |fewer| (turn, fewer)));
        let mut weaker: Vec<Grudge> = smaller.map(|(turn, fewer)| instead(turn, fewer)).collect();
        if blocks.len() > 2 {
            weaker.extend((0..blocks.len()).map(|turn| {
                let others = blocks.iter().enumerate().filter(|(other, _)| *other != turn);
                Grudge::Blocks(others.map(|(_, block)| block.clone()).collect())
            }));
        }
        if weaker.is_empty() {
            weaker = fewer(&self.links()).into_iter().map(Grudge::Links).collect();
        }
        weaker.retain(|grudge| !grudge.links().is_empty());
        weaker.sort_by_key(|grudge| grudge.links().len());
        weaker
    }
}

impl LinkConditions {
    /// Returns milder variants: each condition alone, then one condition removed, then one condition halved.
    fn milder(&self) -> Vec<LinkConditions> {
        // Keep the share of affected connections, because the default is all of them.
        let fine = LinkConditions { connections: self.connections, ..LinkConditions::default() };
        let alone = [
            LinkConditions { delay: self.delay, ..fine },
            LinkConditions { jitter: self.jitter, ..fine },
            LinkConditions { loss: self.loss, ..fine },
            LinkConditions { duplicate: self.duplicate, ..fine },
            LinkConditions { reorder: self.reorder, ..fine },
            LinkConditions { rate: self.rate, ..fine },
            LinkConditions { slice: self.slice, ..fine },
            LinkConditions { reset: self.reset, ..fine },
            LinkConditions { close: self.close, ..fine },
        ];
        let without = [
            LinkConditions { delay: Span::default(), ..*self },
            LinkConditions { jitter: Span::default(), ..*self },
            LinkConditions { loss: 0, ..*self },
            LinkConditions { duplicate: 0, ..*self },
            LinkConditions { reorder: 0, ..*self },
            LinkConditions { rate: None, ..*self },
            LinkConditions { slice: 0, ..*self },
            LinkConditions { reset: None, ..*self },
            LinkConditions { close: Span::default(), ..*self },
        ];
        let half = [
            LinkConditions { delay: halved(self.delay).unwrap_or(self.delay), ..*self },
            LinkConditions { jitter: halved(self.jitter).unwrap_or(self.jitter), ..*self },
            LinkConditions { loss: self.loss.div_ceil(2), ..*self },
            LinkConditions { duplicate: self.duplicate.div_ceil(2), ..*self },
            LinkConditions { reorder: self.reorder.div_ceil(2), ..*self },
        ];
        let all = alone.into_iter().chain(without).chain(half);
        all.filter(|conditions| conditions != self && !conditions.is_fine()).unique().collect()
    }
}

impl NodeFault {
    /// Returns variants with a smaller effect. For example, a power failure becomes a kill.
    fn milder(&self) -> Vec<NodeFault> {
        match *self {
            NodeFault::Power | NodeFault::BitFlip => vec![NodeFault::Kill],
            NodeFault::Wipe => vec![NodeFault::Kill, NodeFault::Power],
            NodeFault::SlowDisk(Pace::Stuck) => vec![NodeFault::SlowDisk(Pace::Sync(Span::seconds(1)))],
            NodeFault::SlowDisk(Pace::Sync(span)) => {
                halved(span).map(|span| NodeFault::SlowDisk(Pace::Sync(span))).into_iter().collect()
            }
            NodeFault::Clock(skew) => skew.milder().into_iter().map(NodeFault::Clock).collect(),
            _ => Vec::new(),
        }
    }
}

impl Skew {
    fn milder(self) -> Vec<Skew> {
        let half = |by: Shift| halved(by.size()).map(|_| Shift(by.0 / 2));
        match self {
            Skew::Jump { by } => half(by).map(|by| Skew::Jump { by }).into_iter().collect(),
            Skew::Drift { percent } => Some(percent / 2)
                .filter(|half| *half != 0)
                .map(|percent| Skew::Drift { percent })
                .into_iter()
                .collect(),
            Skew::Strobe { by, every } => {
                let less = half(by).map(|by| Skew::Strobe { by, every });
                [Skew::Jump { by }].into_iter().chain(less).collect()
            }
        }
    }
}

/// Half of the duration, if that is at least a millisecond.
fn halved(span: Span) -> Option<Span> {
    Some(Span(span.0 / 2)).filter(|half| half.0 >= MILLISECOND)
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::aim::Aim;
    use crate::fault::Sever;
    use crate::fault::kind::Kind;
    use crate::ids::{Link, NodeId, cluster};

    fn weaker_variants(fault: &Fault) -> Vec<String> {
        fault.weaker().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn weaker_has_fewer_nodes_before_milder_forms() {
        let power = Fault::Power { nodes: cluster(3) };
        let expected =
            ["power n1", "power n2 n3", "power n1 n3", "power n1 n2", "kill n1 n2 n3"].map(str::to_owned);
        assert_eq!(weaker_variants(&power), expected);
        assert_eq!(weaker_variants(&Fault::Kill { nodes: cluster(1) }), [""; 0]);
        let jump = Fault::Clock { nodes: cluster(1), skew: Skew::Jump { by: Shift::millis(-300) } };
        assert_eq!(weaker_variants(&jump), ["clock n1 (jump -150ms)"]);
    }

    #[test]
    fn partition_reduces_to_one_direction_of_one_link() {
        let grudge = Grudge::apart(NodeId(1), &cluster(3));
        let partition = Fault::Partition { grudge, sever: Sever::Hold };
        assert_eq!(weaker_variants(&partition), ["partition n1 | n2 (hold)", "partition n1 | n3 (hold)"]);
        let two = &partition.weaker()[0];
        assert_eq!(weaker_variants(two), ["partition n1→n2 (hold)", "partition n2→n1 (hold)"]);
        assert_eq!(weaker_variants(&two.weaker()[0]), [""; 0]);
    }

    #[test]
    fn conditions_are_separated_before_they_are_halved() {
        let links = [Link::new(NodeId(1), NodeId(2))].into();
        let conditions = LinkConditions { delay: Span::millis(40), loss: 5, ..LinkConditions::default() };
        let expected = [
            "packets n1→n2 (delay 40ms)",
            "packets n1→n2 (loss 5%)",
            "packets n1→n2 (delay 20ms, loss 5%)",
            "packets n1→n2 (delay 40ms, loss 3%)",
        ];
        assert_eq!(weaker_variants(&Fault::Packets { links, conditions }), expected);
    }

    /// Repeated weakening terminates, and never produces a fault that breaks nothing.
    #[test]
    fn repeated_weakening_ends() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for kind in Kind::GENERIC {
            for turn in 0..60 {
                let aim = Aim::random(kind, 5, &mut rng);
                let mut fault = aim.resolve(&cluster(5), Some(NodeId(2)), &mut rng).unwrap();
                let mut steps = 0;
                loop {
                    assert!(!fault.claims().is_empty(), "{fault} breaks nothing");
                    let weaker = fault.weaker();
                    assert!(!weaker.contains(&fault), "{fault} is not weaker than itself");
                    let Some(next) = weaker.iter().cycle().nth(turn).filter(|_| !weaker.is_empty()) else {
                        break;
                    };
                    fault = next.clone();
                    steps += 1;
                    assert!(steps < 200, "weakening {aim} does not end");
                }
            }
        }
    }

    #[test]
    fn milder_conditions_affect_no_more_connections() {
        let conditions = LinkConditions { loss: 8, connections: 30, ..LinkConditions::default() };
        assert_eq!(conditions.milder(), [LinkConditions { loss: 4, ..conditions }]);
    }
}
