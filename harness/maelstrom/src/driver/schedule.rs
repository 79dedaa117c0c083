//! Generates the fault schedule of a run from its seed.
//!
//! Message faults (loss, delay and duplication) stay active for the whole fault period. The other faults
//! happen one at a time, usually with a quiet period in between. If they overlapped, a working majority would
//! rarely remain, and a cluster that makes no progress reveals no bugs. With only `partition`, `Script::draw`
//! generates Maelstrom's schedule.

use history::NodeId;
use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand_chacha::ChaCha8Rng;

use crate::driver::random::Stream;
use crate::driver::script::{Fault, PlannedFault, Script};
use crate::driver::settings::{DriverSettings, FaultKind};
use crate::driver::{MILLISECOND, SECOND};

/// The kinds and intensity of the faults in a schedule.
#[expect(clippy::struct_excessive_bools, reason = "the flags are sampled independently")]
struct Mix {
    kinds: Vec<FaultKind>,
    interval: u64,
    /// The percentage of messages that each message fault affects.
    percent: u32,
    max_delay: u64,
    /// Whether the nodes get time to recover between two faults.
    has_calm: bool,
    /// When the last fault ends.
    end: u64,
    /// Three flags for harsher fault variants:
    ///
    /// - `chases`: `isolate` cuts off one leader after another.
    /// - `holds`: `late` holds messages until a later election.
    /// - `hits_all`: `partition` and `pause` may hit all nodes.
    chases: bool,
    holds: bool,
    hits_all: bool,
}

/// The maximum length of the fault-free period before the time limit. It lets clients detect lost data.
const CALM_END: u64 = 2 * SECOND;

impl Script {
    /// Generates a schedule from all configured fault kinds, at their default intensity. The workload
    /// generates the ops.
    pub(crate) fn draw(settings: &DriverSettings) -> Script {
        let kinds = settings.nemesis.clone();
        let mix = Mix {
            kinds,
            interval: settings.nemesis_interval,
            percent: 10,
            max_delay: SECOND,
            has_calm: true,
            end: settings.time_limit,
            chases: false,
            holds: false,
            hits_all: false,
        };
        mix.script(settings, &mut Stream::Faults.of(settings.seed))
    }

    /// Generates a schedule from a random subset of the fault kinds, with random intensity and variants. One
    /// fault can mask a bug that another would reveal, so this finds more bugs over many seeds.
    pub(crate) fn draw_mixed(settings: &DriverSettings) -> Script {
        let rng = &mut Stream::Faults.of(settings.seed);
        let mut kinds = settings.nemesis.clone();
        kinds.shuffle(rng);
        kinds.truncate(rng.random_range(1..=kinds.len().max(1)));

        // If `isolate` is enabled, repeatedly isolate the current leader in two thirds of the cases, because
        // most consensus bugs need several leader changes.
        let chases = rng.random_ratio(2, 3) && settings.nemesis.contains(&FaultKind::Isolate);
        if chases {
            kinds.retain(|kind| matches!(kind, FaultKind::Loss | FaultKind::Late | FaultKind::Duplicates));
            kinds.push(FaultKind::Isolate);
            // Usually add `late` too, because held messages are likeliest to expose bugs during elections.
            if settings.nemesis.contains(&FaultKind::Late)
                && !kinds.contains(&FaultKind::Late)
                && rng.random_ratio(2, 3)
            {
                kinds.push(FaultKind::Late);
            }
        }
        let mix = Mix {
            kinds,
            interval: settings.nemesis_interval,
            percent: [2, 10, 25][rng.random_range(0..3)],
            max_delay: [50 * MILLISECOND, 500 * MILLISECOND, 2 * SECOND][rng.random_range(0..3)],
            // Sometimes skip the quiet periods, because some bugs need a fault while a node is still catching
            // up.
            has_calm: rng.random_ratio(2, 3),
            end: settings.time_limit - CALM_END.min(settings.time_limit / 5),
            chases,
            holds: rng.random_ratio(3, 4),
            hits_all: rng.random(),
        };
        mix.script(settings, rng)
    }
}

impl Mix {
    fn script(&self, settings: &DriverSettings, rng: &mut ChaCha8Rng) -> Script {
        let Mix { percent, max_delay, end, .. } = *self;
        let mut faults = Vec::new();
        let mut sequential = Vec::new();
        for kind in &self.kinds {
            let mut throughout = |fault| faults.push(PlannedFault::new(0, end, fault));
            match kind {
                FaultKind::Loss => throughout(Fault::Loss { percent }),
                FaultKind::Late if self.holds => throughout(Fault::Hold { percent }),
                FaultKind::Late => throughout(Fault::Late { percent, max_delay }),
                FaultKind::Duplicates => throughout(Fault::Duplicates { percent, max_delay }),
                other => sequential.push(*other),
            }
        }

        // If `partition` is the only node fault, start it at time 0, as Maelstrom does. Otherwise, give the
        // cluster time to start working first.
        let gap = |rng: &mut ChaCha8Rng| rng.random_range(1..=(2 * self.interval).max(1));
        let mut from = if sequential == [FaultKind::Partition] { 0 } else { self.interval.min(end / 4) };
        sequential.shuffle(rng);
        for kind in sequential.iter().cycle() {
            if from >= end {
                break;
            }
            let length = if self.chases { 2 * self.interval + 3 * gap(rng) } else { gap(rng) };
            let until = (from + length).min(end);
            let node = *settings.nodes.choose(rng).expect("a run has a node");
            let fault = match kind {
                FaultKind::Isolate if self.chases => Some(Fault::Chase { interval: self.interval }),
                FaultKind::Isolate => Some(Fault::Isolate),
                // Pause all nodes, so that their timers fire simultaneously when they resume.
                FaultKind::Pause if self.hits_all && rng.random_ratio(2, 3) => {
                    let others = settings.nodes.iter().filter(|other| **other != node);
                    faults.extend(others.map(|&node| PlannedFault::new(from, until, Fault::Pause { node })));
                    Some(Fault::Pause { node })
                }
                FaultKind::Pause => Some(Fault::Pause { node }),
                FaultKind::Kill => Some(Fault::Kill { node }),
                // Isolate every node, so that they all request votes at about the same time.
                _ if self.hits_all && rng.random() => {
                    Some(Fault::Partition { blocks: settings.nodes.iter().map(|node| vec![*node]).collect() })
                }
                _ => partition(&settings.nodes, rng),
            };
            faults.extend(fault.map(|fault| PlannedFault::new(from, until, fault)));
            from = until + if self.has_calm { gap(rng) } else { 0 };
        }
        Script { ops: None, faults }
    }
}

/// Picks one of Maelstrom's four partition shapes. Returns `None` if the shape separates no nodes, as with
/// the minority third of a three-node cluster.
fn partition(nodes: &[NodeId], rng: &mut ChaCha8Rng) -> Option<Fault> {
    let mut nodes = nodes.to_vec();
    nodes.shuffle(rng);
    let minority = match rng.random_range(0..4) {
        0 => 1,
        1 => nodes.len() / 2,
        2 => (nodes.len() - 1) / 3,
        _ => return ring(&nodes),
    };
    let (few, many) = nodes.split_at_mut(minority);
    few.sort_unstable();
    many.sort_unstable();
    (!few.is_empty() && !many.is_empty())
        .then(|| Fault::Partition { blocks: vec![few.to_vec(), many.to_vec()] })
}

/// Arranges the nodes in a ring, in which each node receives messages only from the nearest majority.
fn ring(nodes: &[NodeId]) -> Option<Fault> {
    let count = nodes.len();
    let majority = nodes.len() / 2 + 1;
    let mut links = Vec::new();
    for first in 0..count {
        let middle = nodes[(first + majority / 2) % count];
        links.extend((majority..count).map(|distance| (nodes[(first + distance) % count], middle)));
    }
    links.sort_unstable();
    (!links.is_empty()).then_some(Fault::Cut { links })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::Workload;

    #[test]
    fn ring_leaves_each_node_a_majority() {
        for count in 3..9 {
            let nodes: Vec<NodeId> = (0..count).map(NodeId).collect();
            let fault = ring(&nodes).unwrap();
            for to in &nodes {
                let heard = nodes.iter().filter(|from| !fault.cuts(**from, *to)).count();
                assert_eq!(heard, nodes.len() / 2 + 1);
                assert!(!fault.cuts(*to, *to));
            }
        }
    }

    #[test]
    fn node_faults_are_sequential_and_within_the_time_limit() {
        let mut settings = DriverSettings::new(Workload::LinKv, 5);
        settings.nemesis = vec![FaultKind::Partition, FaultKind::Pause, FaultKind::Kill];
        settings.nemesis_interval = SECOND;
        let faults = Script::draw(&settings).faults;
        assert!(faults.windows(2).all(|pair| pair[0].until < pair[1].from));
        assert!(faults.iter().all(|planned| planned.until <= settings.time_limit));
        for name in ["partition", "pause", "kill"] {
            assert!(faults.iter().any(|planned| planned.fault.name() == name), "{name}");
        }
    }
}
