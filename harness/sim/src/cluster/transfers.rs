//! Tracks the leadership transfers that the nemesis requests.
//!
//! Only the response proves that a transfer took effect. A change of leader isn't enough, because the old
//! leader may have been partitioned in the meantime.

use std::collections::BTreeMap;

use litemap::LiteMap;
use nemesis::{NodeId, Nodes};
use replica::{Call, CallId, CallOutcome};

use crate::cluster::{SimCluster, index_of};
use crate::system::Machine;

/// The start of the call ID range for leadership transfer requests.
const FIRST_CALL: u64 = 1 << 50;

/// Transfers that the nemesis has requested.
#[derive(Default)]
pub(crate) struct LeaderTransfers {
    calls: u64,
    /// The node that each unanswered transfer request was sent to.
    asked: LiteMap<CallId, NodeId>,
    successors: LiteMap<NodeId, raft::NodeId>,
}

impl LeaderTransfers {
    /// True if the call is a transfer request.
    pub(crate) fn is_transfer(call: CallId) -> bool {
        call.0 >= FIRST_CALL
    }

    /// Stops tracking transfers from these nodes, and returns the new leader for each transfer that
    /// succeeded. Later responses are ignored.
    pub(crate) fn end(&mut self, nodes: &Nodes) -> BTreeMap<NodeId, String> {
        self.asked.retain(|_, node| !nodes.contains(node));
        let ended = nodes.iter().filter_map(|node| Some((*node, self.successors.remove(node)?.to_string())));
        ended.collect()
    }
}

impl<M: Machine> SimCluster<M> {
    /// Asks a node, if it leads, to transfer leadership to the member with the longest log.
    pub(crate) fn ask_for_transfer(&mut self, node: NodeId) {
        if self.leader() == Some(index_of(node)) {
            let call = CallId(FIRST_CALL + self.leader_transfers.calls);
            self.leader_transfers.calls += 1;
            self.leader_transfers.asked.insert(call, node);
            self.call(index_of(node), call, Call::Transfer(None));
        }
    }

    /// Handles the response to a transfer request.
    pub(crate) fn on_transfer_answer(&mut self, call: CallId, outcome: &CallOutcome<M::Reply>) {
        if let Some(node) = self.leader_transfers.asked.remove(&call)
            && let CallOutcome::Leads(successor) = outcome
        {
            self.coverage.transfers += 1;
            self.leader_transfers.successors.insert(node, *successor);
        }
    }
}
