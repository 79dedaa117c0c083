//! Node slots whose member was removed or replaced during a run.
//!
//! A node of a run, such as `n2`, is a slot: a name, ports and proxies. Its member can be removed from the
//! cluster, and a new one takes the slot, at the same address, with an empty data folder and a new member id.
//! So clients, links and roles know all nodes from the start, and a schedule that replaced a member can be
//! repeated. The [protocol](super::interface::protocol::Protocol) says how members are changed.

use std::collections::BTreeSet;

use nemesis::NodeId;

/// The slots that are not as at the start.
#[derive(Debug, Default)]
pub(crate) struct NodeSlots {
    /// Slots without a member.
    pub(crate) empty: BTreeSet<NodeId>,
    /// Slots whose member may have been removed: the request was refused or lost, and may still take effect.
    pub(crate) doubtful: BTreeSet<NodeId>,
    /// Reasons for the verdict *unknown*.
    pub(crate) doubts: Vec<String>,
}

impl NodeSlots {
    /// Whether the slot has no member, so that no process can be started.
    pub(crate) fn is_empty(&self, node: NodeId) -> bool {
        self.empty.contains(&node)
    }

    /// Whether the member may have been removed, and may end because of that.
    pub(crate) fn is_doubtful(&self, node: NodeId) -> bool {
        self.doubtful.contains(&node)
    }

    /// Slots that stayed empty and members that got no vote, each with the reason.
    pub(crate) fn doubts(&self) -> &[String] {
        &self.doubts
    }
}
