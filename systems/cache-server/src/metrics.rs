//! The values for `/health` and `/metrics`. The event loop updates them, and the thread that serves HTTP
//! reads them.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use cache::map::Map;
use cache::replication::Node;
use cache::reply::Counts;
use node::{Figure, More};
use raft::NodeId;

/// The name and help string of each metric, in the same order as the values in [`Metrics`].
const NAMES: [(&str, &str); 15] = [
    ("cache_registered", "Whether the cluster knows this process"),
    ("cache_shards_missing", "Shards assigned to this node that are not in sync here"),
    ("cache_shards_unserved", "Shards that no node serves, as seen by this node"),
    ("cache_shards_led", "Shards for which this node is the primary"),
    ("cache_smallest_set", "Smallest number of in-sync copies of any shard, as seen by this node"),
    ("cache_losses_total", "Times that a shard lost every copy"),
    ("cache_map_version", "Version of the newest cluster map on this node"),
    ("cache_keys", "Keys on this node; in a cluster, only in the shards for which it is the primary"),
    ("cache_clients", "Client connections"),
    ("cache_commands_total", "Commands executed or rejected"),
    ("cache_keyspace_hits_total", "Reads of keys that existed"),
    ("cache_keyspace_misses_total", "Reads of keys that did not exist"),
    ("cache_unacknowledged_bytes", "Replicated data that other nodes have not acknowledged yet"),
    ("cache_lost_writes_total", "Acknowledged writes that were lost, in async mode"),
    (
        "cache_unknown_losses",
        "Processes that did not report how many acknowledged writes they lost, in async mode",
    ),
];

/// The range of [`NAMES`] that also applies to a standalone server.
const WITHOUT_CLUSTER: Range<usize> = 7..12;

/// The current values of the metrics.
#[derive(Debug, Default)]
pub(crate) struct Metrics([AtomicU64; NAMES.len()]);

impl Metrics {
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

    /// True if the cluster map lists this process.
    pub(crate) fn is_registered(&self) -> bool {
        self.0[0].load(Ordering::Relaxed) != 0
    }

    /// Updates the metrics of a standalone server.
    pub(crate) fn update_without_cluster(&self, keys: usize, clients: usize, counts: Counts) {
        let now = [keys as u64, clients as u64, counts.commands, counts.hits, counts.misses];
        for (figure, now) in self.0[WITHOUT_CLUSTER].iter().zip(now) {
            figure.store(now, Ordering::Relaxed);
        }
    }

    /// Returns the metrics that apply to a standalone server.
    pub(crate) fn without_cluster(&self) -> Vec<Figure> {
        self.read().figures[WITHOUT_CLUSTER].to_vec()
    }

    /// The health and the metrics, for the HTTP endpoints.
    pub(crate) fn read(&self) -> More {
        let values = self.0.each_ref().map(|figure| figure.load(Ordering::Relaxed));
        let health_error = match values {
            [0, ..] => Some("the cluster does not know this process yet".to_owned()),
            [_, 0, 0, ..] => None,
            [_, 0, unserved, ..] => Some(format!("no node serves {unserved} shards")),
            [_, missing, ..] => Some(format!("{missing} shards have no copy here yet")),
        };
        let figures = NAMES.iter().zip(values).map(|((name, help), value)| Figure { name, help, value });
        More { health_error, figures: figures.collect() }
    }
}

/// Counts the shards that are assigned to a node but aren't in sync on it.
pub(crate) fn missing(map: &Map, own: NodeId) -> usize {
    let should = |shard: usize| map.homes(shard).any(|home| home == own);
    let lacks = |shard: usize| !map.shards[shard].members.contains(&own);
    // Until the cluster has assigned its shards, count them all as missing.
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
    use raft::{Bugs, Index};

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
            map.apply(Index(index), &register, Bugs::none());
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
        let figures = Metrics::default();
        assert!(figures.read().health_error.is_some());
        figures.0[0].store(1, Ordering::Relaxed);
        assert_eq!(figures.read().health_error, None);
        figures.0[1].store(7, Ordering::Relaxed);
        assert_eq!(figures.read().health_error.as_deref(), Some("7 shards have no copy here yet"));
        assert_eq!(figures.read().figures[1].value, 7);
        figures.0[1].store(0, Ordering::Relaxed);
        figures.0[2].store(3, Ordering::Relaxed);
        assert_eq!(figures.read().health_error.as_deref(), Some("no node serves 3 shards"));
    }
}
