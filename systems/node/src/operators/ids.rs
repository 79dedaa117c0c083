//! Cluster and member IDs in etcd's protocol.
//!
//! Besides its name and [`NodeId`], a member has a 64-bit ID for etcd clients, which is a hash of the cluster
//! name and the node ID. Recovering from the loss of a quorum changes the cluster name and therefore all IDs,
//! so clients cannot mistake the recovered cluster for the old one. The event store's client port hashes only
//! the cluster token, so a restore with the same flags keeps its IDs, as in etcd.

use raft::{Membership, NodeId};
use sha2::{Digest, Sha256};

/// Derives the 64-bit cluster and member IDs that etcd clients see from the cluster's name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ids {
    cluster: String,
}

impl Ids {
    /// Creates the ID mapping for the cluster with this name.
    pub fn for_cluster(cluster: impl Into<String>) -> Ids {
        Ids { cluster: cluster.into() }
    }

    /// The cluster's name, including any suffix that was added when recovering from a loss of quorum.
    pub fn name(&self) -> &str {
        &self.cluster
    }

    /// Returns the etcd cluster ID.
    pub fn cluster(&self) -> u64 {
        self.hash(b"cluster", 0)
    }

    /// Returns a node's etcd member ID.
    pub fn member(&self, node: NodeId) -> u64 {
        self.hash(b"member", node.0)
    }

    /// Maps an etcd member ID to a node ID. Returns `None` if no current member has that ID.
    pub(crate) fn node(&self, id: u64, members: &Membership) -> Option<NodeId> {
        members.nodes().into_iter().find(|node| self.member(*node) == id)
    }

    fn hash(&self, kind: &[u8], number: u16) -> u64 {
        let digest = Sha256::new()
            .chain_update(kind)
            .chain_update(number.to_be_bytes())
            .chain_update(self.cluster.as_bytes())
            .finalize();
        let mut first = [0; 8];
        first.copy_from_slice(&digest[..8]);
        u64::from_be_bytes(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_differ_between_members_and_between_clusters() {
        let one = Ids::for_cluster("one");
        let other = Ids::for_cluster("other");
        let ids = [
            one.cluster(),
            one.member(NodeId(1)),
            one.member(NodeId(2)),
            other.cluster(),
            other.member(NodeId(1)),
        ];
        let distinct: std::collections::BTreeSet<u64> = ids.into_iter().collect();
        assert_eq!(distinct.len(), ids.len());
        assert!(!distinct.contains(&0), "0 means no member");
        assert_eq!(one.node(ids[2], &Membership::from_voters([1, 2, 3].map(NodeId))), Some(NodeId(2)));
        assert_eq!(one.node(ids[4], &Membership::from_voters([1, 2, 3].map(NodeId))), None);
    }
}
