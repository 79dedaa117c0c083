//! Node slots whose member was removed or replaced during a run.
//!
//! A node such as `n2` is a slot that consists of a name, ports and proxies. When its member is removed from
//! the cluster, a new member takes over the slot, with the same address, an empty data directory and a new
//! member ID. The set of nodes therefore never changes for clients, links and roles, and a schedule that
//! replaces a member can be replayed. The [protocol](super::interface::protocol::Protocol) implements the
//! membership changes.

use std::collections::BTreeSet;

use nemesis::NodeId;

/// The slots with an unfinished or failed membership change.
#[derive(Debug, Default)]
pub(crate) struct NodeSlots {
    /// The nodes whose cluster member has been removed and not yet replaced.
    pub(crate) empty: BTreeSet<NodeId>,
    /// Slots whose member may have been removed. The request failed or got no response, but may still take
    /// effect.
    pub(crate) doubtful: BTreeSet<NodeId>,
    /// Messages about failed membership changes, which make the verdict *unknown*.
    pub(crate) doubts: Vec<String>,
}

impl NodeSlots {
    /// True if the node's cluster member was removed and not yet replaced, so its process must not be
    /// started.
    pub(crate) fn is_empty(&self, node: NodeId) -> bool {
        self.empty.contains(&node)
    }

    /// True if the member may have been removed, in which case it is allowed to exit.
    pub(crate) fn is_doubtful(&self, node: NodeId) -> bool {
        self.doubtful.contains(&node)
    }

    /// Describes the failed membership changes, such as a slot that stayed empty or a member that never
    /// became a voter.
    pub(crate) fn doubts(&self) -> &[String] {
        &self.doubts
    }
}
