//! Decides how long clients continue after the time limit.
//!
//! The time limit can expire while clients still wait for a killed node. The restarted node would then get no
//! requests, and nothing would show that it has lost its state. So after faults, clients continue until each
//! kind of op that worked has worked again, and each node that was killed or paused has replied.

use std::collections::BTreeSet;

use history::NodeId;

#[derive(Default)]
pub(super) struct Recovery {
    /// The number of nodes that have a client. Clients are assigned to the nodes with the lowest indexes.
    nodes_with_clients: usize,
    /// The kinds of op that were served at some time.
    served_kinds: BTreeSet<String>,
    /// The nodes that have replied to an op at some time.
    responsive_nodes: BTreeSet<usize>,
    /// True if every node with a client replied before the first heal, which shows that followers reply too.
    did_all_reply_at_first: bool,
    /// The index of the first history line after the latest heal.
    healed_at: u64,
    /// The kinds of op that worked earlier, but haven't been served since the latest heal.
    unproven_kinds: BTreeSet<String>,
    /// The nodes that were killed or paused, and have not replied since.
    unproven_nodes: BTreeSet<usize>,
    /// The kinds of op that were invoked before the time limit, and haven't been served since. Only filled if
    /// `needs_progress` is set.
    pending_kinds: BTreeSet<String>,
}

impl Recovery {
    pub(super) fn new(nodes_with_clients: usize) -> Recovery {
        Recovery { nodes_with_clients, ..Recovery::default() }
    }

    pub(super) fn require(&mut self, kind: Option<String>) {
        self.pending_kinds.extend(kind);
    }

    /// Records a heal. `node` is the node that the fault had killed or paused.
    pub(super) fn on_heal(&mut self, next_line: u64, node: Option<usize>) {
        self.healed_at = next_line;
        self.unproven_kinds.clone_from(&self.served_kinds);
        self.unproven_nodes.extend(node.filter(|node| *node < self.nodes_with_clients));
    }

    /// Records a reply from `node`, even an error. `invoked` is the history index of the op's invocation.
    pub(super) fn on_reply(&mut self, invoked: u64, node: usize) {
        self.responsive_nodes.insert(node);
        if self.healed_at == 0 {
            self.did_all_reply_at_first = self.responsive_nodes.len() >= self.nodes_with_clients;
        }
        if invoked >= self.healed_at {
            self.unproven_nodes.remove(&node);
        }
    }

    pub(super) fn on_served(&mut self, invoked: u64, kind: String) {
        self.pending_kinds.remove(&kind);
        if invoked >= self.healed_at {
            self.unproven_kinds.remove(&kind);
        } else if !self.served_kinds.contains(&kind) {
            self.unproven_kinds.insert(kind.clone());
        }
        self.served_kinds.insert(kind);
    }

    /// True if nothing is left to wait for.
    pub(super) fn is_complete(&self) -> bool {
        self.pending_kinds.is_empty() && self.unproven_kinds.is_empty() && self.silent_node().is_none()
    }

    /// Describes what has not worked since the last fault, if anything.
    pub(super) fn outage(&self, nodes: &[NodeId]) -> Option<String> {
        if let Some(kind) = self.unproven_kinds.first() {
            return Some(format!("no {kind} was served after the last fault"));
        }
        if !self.did_all_reply_at_first {
            return None;
        }
        Some(format!("{} did not reply to any op after it was killed or paused", nodes[self.silent_node()?]))
    }

    fn silent_node(&self) -> Option<usize> {
        // If some node has never replied, followers may ignore clients by design. Then don't wait for a
        // restarted node, which may now be a follower.
        if self.responsive_nodes.len() < self.nodes_with_clients {
            return None;
        }
        self.unproven_nodes.first().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 2] = [NodeId(0), NodeId(1)];

    fn serve(recovery: &mut Recovery, invoked: u64, node: usize, kind: &str) {
        recovery.on_reply(invoked, node);
        recovery.on_served(invoked, kind.to_owned());
    }

    #[test]
    fn each_kind_and_the_restarted_node_must_work_after_the_heal() {
        let mut recovery = Recovery::new(2);
        serve(&mut recovery, 0, 0, "`read`");
        serve(&mut recovery, 2, 1, "`write`");
        assert!(recovery.is_complete());

        recovery.on_heal(10, Some(1));
        serve(&mut recovery, 11, 0, "`read`");
        serve(&mut recovery, 9, 1, "`write`");
        assert_eq!(recovery.outage(&NODES).unwrap(), "no `write` was served after the last fault");

        serve(&mut recovery, 14, 0, "`write`");
        assert_eq!(
            recovery.outage(&NODES).unwrap(),
            "n1 did not reply to any op after it was killed or paused"
        );
        recovery.on_reply(16, 1);
        assert!(recovery.is_complete());
    }

    #[test]
    fn silent_node_is_not_awaited_if_followers_never_reply() {
        let mut recovery = Recovery::new(3);
        serve(&mut recovery, 0, 0, "`write`");
        recovery.on_heal(10, Some(0));
        serve(&mut recovery, 11, 1, "`write`");
        assert!(recovery.is_complete());

        // Every node replies at some point, but only while it leads. A silent follower is still not an
        // outage.
        recovery.on_heal(20, Some(1));
        serve(&mut recovery, 21, 2, "`write`");
        assert_eq!(recovery.outage(&NODES), None);
    }
}
