//! The values for `/health` and `/metrics`. The event loop updates them, and the Raft thread reads them.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use cache::map::Map;
use cache::replication::Node;
use cache::reply::Counts;
use node::{Figure, More};
use raft::NodeId;

/// The names and the meanings of the metrics, in the order of [`Figures`].
const NAMES: [(&str, &str); 15] = [
    ("cache_registered", "Whether the cluster knows this process"),
    ("cache_shards_missing", "Shards that this node should hold, and does not hold in sync"),
    ("cache_shards_unserved", "Shards that no node serves, as far as this one can tell"),
    ("cache_shards_led", "Shards that it is the primary of"),
    ("cache_smallest_set", "The fewest nodes that hold any shard in sync, as far as this node knows"),
    ("cache_losses_total", "How often a shard lost every copy"),
    ("cache_map_version", "The newest map that this node knows"),
    ("cache_keys", "Its keys; in a cluster, those of the shards that it leads"),
    ("cache_clients", "Connections of clients"),
    ("cache_commands_total", "Commands that it executed or refused"),
    ("cache_keyspace_hits_total", "Keys that commands read and that existed"),
    ("cache_keyspace_misses_total", "Keys that commands read and that did not exist"),
    ("cache_unacknowledged_bytes", "What other nodes have yet to acknowledge"),
    ("cache_lost_writes_total", "In async mode, answered writes that were lost"),
    (
        "cache_unknown_losses",
        "In async mode, processes that did not say how many of their answered writes were lost",
    ),
];

/// Where those of [`NAMES`] stand that also have a meaning without a cluster.
const WITHOUT_CLUSTER: Range<usize> = 7..12;

/// The current values of the metrics.
#[derive(Debug, Default)]
pub(crate) struct Figures([AtomicU64; NAMES.len()]);

impl Figures {
    /// Updates all values.
    pub(crate) fn update(
        &self,
        node: &Node,
        unserved: usize,
        clients: usize,
        counts: Counts,
        unacknowledged: usize,
    ) {
        let map = node.map();
        let led = (0..map.shards.len()).filter(|shard| node.leads(*shard)).count();
        let smallest = map.shards.iter().map(|shard| shard.members.len()).min().unwrap_or(0);
        let number = |count: usize| count.try_into().unwrap_or(u64::MAX);
        let now = [
            node.is_registered().into(),
            number(missing(map, node.id())),
            number(unserved),
            number(led),
            number(smallest),
            map.losses,
            map.version.0,
            number(node.keys()),
            number(clients),
            counts.commands,
            counts.hits,
            counts.misses,
            number(unacknowledged),
            map.async_mode.lost_writes,
            map.async_mode.unknown_losses(),
        ];
        for (figure, now) in self.0.iter().zip(now) {
            figure.store(now, Ordering::Relaxed);
        }
    }

    /// Updates the values of a process without a cluster.
    pub(crate) fn update_without_cluster(&self, keys: usize, clients: usize, counts: Counts) {
        let now = [keys as u64, clients as u64, counts.commands, counts.hits, counts.misses];
        for (figure, now) in self.0[WITHOUT_CLUSTER].iter().zip(now) {
            figure.store(now, Ordering::Relaxed);
        }
    }

    /// The metrics of a process without a cluster.
    pub(crate) fn without_cluster(&self) -> Vec<Figure> {
        self.read().figures[WITHOUT_CLUSTER].to_vec()
    }

    /// The health and the metrics, for the HTTP endpoints.
    pub(crate) fn read(&self) -> More {
        let values = self.0.each_ref().map(|figure| figure.load(Ordering::Relaxed));
        let illness = match values {
            [0, ..] => Some("the cluster does not know this process yet".to_owned()),
            [_, 0, 0, ..] => None,
            [_, 0, unserved, ..] => Some(format!("{unserved} shards are served by no node")),
            [_, missing, ..] => Some(format!("{missing} shards have no copy here yet")),
        };
        let figures = NAMES.iter().zip(values).map(|((name, help), value)| Figure { name, help, value });
        More { illness, figures: figures.collect() }
    }
}

/// How many shards a node should hold, and does not hold in sync.
pub(crate) fn missing(map: &Map, own: NodeId) -> usize {
    let should = |shard: usize| map.homes(shard).any(|home| home == own);
    let lacks = |shard: usize| !map.shards[shard].members.contains(&own);
    // Before the first shards are assigned, no node holds any.
    if map.copies == 0 {
        map.shards.len()
    } else {
        (0..map.shards.len()).filter(|shard| should(*shard) && lacks(*shard)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cache::map::{Incarnation, Proposal};
    use raft::Index;

    fn map(founders: usize) -> Map {
        let mut map = Map::new(10);
        for node in 1..=founders {
            let (number, index) = (u16::try_from(node).unwrap_or(0), node as u64);
            let register = Proposal::Register {
                node: NodeId(number),
                incarnation: Incarnation(index),
                replaces: None,
                address: String::new(),
                founders,
            };
            map.apply(Index(index), &register);
        }
        map
    }

    #[test]
    fn missing_shards_are_counted() {
        for founders in 1..=5 {
            let mut map = map(founders);
            for node in 1..=founders {
                assert_eq!(missing(&map, NodeId(u16::try_from(node).unwrap_or(0))), 0, "{founders} nodes");
            }
            map.shards[0].members.remove(&NodeId(1));
            assert_eq!(missing(&map, NodeId(1)), 1);
        }
        assert_eq!(missing(&Map::new(10), NodeId(1)), 10, "it is not there yet");
    }

    #[test]
    fn process_is_healthy_when_it_holds_its_shards() {
        let figures = Figures::default();
        assert!(figures.read().illness.is_some());
        figures.0[0].store(1, Ordering::Relaxed);
        assert_eq!(figures.read().illness, None);
        figures.0[1].store(7, Ordering::Relaxed);
        assert_eq!(figures.read().illness.as_deref(), Some("7 shards have no copy here yet"));
        assert_eq!(figures.read().figures[1].value, 7);
        figures.0[1].store(0, Ordering::Relaxed);
        figures.0[2].store(3, Ordering::Relaxed);
        assert_eq!(figures.read().illness.as_deref(), Some("3 shards are served by no node"));
    }
}
