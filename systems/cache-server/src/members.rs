//! Read-only access to the Raft membership, for both the event loop and the Raft thread.

use std::fmt;

use cache::map::{Machine, Map};
use raft::NodeId;

/// The members of the Raft cluster, as far as this node has applied the log.
#[derive(Clone)]
pub(crate) struct Members(pub(crate) node::Handle<Machine>);

impl Members {
    /// Returns a node's `--name`, or its number, such as `n4`, if it has not published a name.
    pub(crate) fn name(&self, node: NodeId) -> String {
        self.0.name(node).unwrap_or_else(|| node.to_string())
    }

    /// Returns the members that have never registered in the map. Such a node is starting, or it exited while
    /// joining.
    pub(crate) fn unregistered(&self, map: &Map) -> Vec<NodeId> {
        let is_in_map = |node: &NodeId| map.nodes.contains_key(node) || map.forgotten.contains(node);
        self.0.known_members().nodes().into_iter().filter(|node| !is_in_map(node)).collect()
    }
}

impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Members").finish_non_exhaustive()
    }
}
