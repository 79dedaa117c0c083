//! The storage behind a server: a local store or a cluster.

use cache::store::{DATABASES, Limit};
use cache::{Store, request};

use crate::cluster::Cluster;

/// The backend that executes commands on keys.
#[derive(Debug)]
pub(crate) enum Engine {
    /// A standalone server.
    Alone(Box<Store>),
    /// A cluster node.
    Cluster(Box<Cluster>),
}

impl Engine {
    pub(crate) fn cluster(&mut self) -> Option<&mut Cluster> {
        if let Engine::Cluster(cluster) = self { Some(cluster) } else { None }
    }

    /// True if clients see a Redis Cluster, and not a standalone Redis.
    pub(crate) fn is_sharded(&self) -> bool {
        matches!(self, Engine::Cluster(cluster) if !cluster.requires_unsharded && !cluster.node.map().is_unsharded())
    }

    pub(crate) fn databases(&self) -> usize {
        if self.is_sharded() { 1 } else { DATABASES }
    }

    /// Returns the maximum length of a key or value, in bytes.
    pub(crate) fn longest(&self) -> usize {
        if let Engine::Alone(_) = self { request::MAX_STRING_SIZE } else { request::MAX_CLUSTER_STRING_SIZE }
    }

    pub(crate) fn limit(&self) -> Limit {
        match self {
            Engine::Alone(store) => store.limit(),
            Engine::Cluster(cluster) => cluster.node.limit(),
        }
    }

    /// Prefetches data for upcoming requests.
    pub(crate) fn read_ahead(&self, database: usize, bytes: &[u8]) -> usize {
        match self {
            Engine::Alone(store) => store.read_ahead(database, bytes),
            Engine::Cluster(cluster) if self.is_sharded() => cluster.node.read_ahead(bytes),
            Engine::Cluster(cluster) => {
                cluster.node.store(0).map_or(0, |store| store.read_ahead(database, bytes))
            }
        }
    }
}
