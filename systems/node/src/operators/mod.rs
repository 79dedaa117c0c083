//! Cluster administration with etcd's protocol, for all servers: listing and changing members, and
//! transferring leadership. So `etcdctl member list` works with each of them.

mod cluster;
mod ids;
mod maintenance;
pub mod rejection;

use raft::{NodeId, StateMachine};
use wire::etcdserverpb as pb;

use crate::handle::Handle;
use crate::metrics::MetricsPage;

pub use ids::Ids;

/// Serves etcd's `Cluster` service, and the part of its `Maintenance` service that concerns the cluster.
pub struct Operators<M: StateMachine> {
    handle: Handle<M>,
    own: NodeId,
    ids: Ids,
    version: &'static str,
}

impl<M: StateMachine> Clone for Operators<M> {
    fn clone(&self) -> Operators<M> {
        let Operators { handle, own, ids, version } = self;
        Operators { handle: handle.clone(), own: *own, ids: ids.clone(), version }
    }
}

impl<M: StateMachine> Operators<M> {
    /// Creates the service for the node behind `handle`, whose node ID is `own`. `ids` provides the cluster
    /// and member IDs, and `etcdctl endpoint status` shows `version`.
    pub fn new(handle: Handle<M>, own: NodeId, ids: Ids, version: &'static str) -> Operators<M> {
        Operators { handle, own, ids, version }
    }

    /// The ids of the cluster and its members.
    pub fn ids(&self) -> &Ids {
        &self.ids
    }

    /// Adds the node's disk and peer metrics to `page`, under etcd's metric names.
    pub fn add_metrics(&self, page: &mut MetricsPage) {
        crate::etcd_metrics::add(page, &self.handle.shared, &|node| self.ids.member(node));
    }

    /// Builds an etcd response header with this node's IDs, its Raft term, and the given store `revision`.
    pub(crate) fn header(&self, revision: i64) -> pb::ResponseHeader {
        pb::ResponseHeader {
            cluster_id: self.ids.cluster(),
            member_id: self.ids.member(self.own),
            revision,
            raft_term: self.handle.status().replica.term.0,
        }
    }
}
