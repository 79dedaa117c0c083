//! Helpers for *moves*, the Raft model's transitions. Encodes the event that a move gives to a node as a
//! number, and deducts the move from the budget.

use raft::script::Command;
use raft::{Change, NodeId};

use super::RaftModel;
use super::profile::Budget;
use super::state::{Move, State};
use crate::intern::Handle;

impl RaftModel {
    /// Returns the node that a move affects, and the handle of its input. Panics for [`Move::Tick`], which
    /// affects all nodes.
    pub(super) fn cause(&self, state: &State, step: Move) -> (NodeId, Handle) {
        let next = u64::from(state.ops.len()) + 1;
        match step {
            Move::Deliver(message) | Move::Duplicate(message) | Move::Lose(message) => {
                (message.to(), message.0)
            }
            Move::ElectionTimeout(node) => (node, Handle(ELECTION_TIMEOUT)),
            Move::HeartbeatTimeout(node) => (node, Handle(HEARTBEAT_TIMEOUT)),
            Move::WriteDone(node) => (node, Handle(WRITE_DONE)),
            Move::Crash(node) => (node, Handle(CRASH)),
            Move::TornCrash(node) => (node, Handle(TORN_CRASH)),
            Move::Write(node) => (node, Handle(WRITE | next << 8)),
            Move::Read(node) => (node, Handle(READ | next << 8)),
            Move::Change(node, number) => (node, Handle(CHANGE | u64::from(number) << 8)),
            Move::Transfer(node, to) => (node, Handle(TRANSFER | u64::from(to.0) << 8)),
            Move::AbandonTransfer(node) => (node, Handle(ABANDON_TRANSFER)),
            Move::Snapshot(node) => (node, Handle(SNAPSHOT)),
            Move::Fetch(node) => {
                (node, self.offered(&state.nodes, node).expect("only offered snapshots are fetched"))
            }
            Move::Tick => unreachable!("a tick affects all nodes"),
        }
    }
}

/// A node input is encoded as a [`Handle`]. Values from `FIRST_HANDLE` up identify messages. In a smaller
/// value, the low byte is one of the event codes below, and the second byte is the event's argument.
pub(super) const FIRST_HANDLE: u64 = 1 << 16;
pub(super) const ELECTION_TIMEOUT: u64 = 1;
pub(super) const HEARTBEAT_TIMEOUT: u64 = 2;
pub(super) const WRITE_DONE: u64 = 3;
pub(super) const CRASH: u64 = 4;
pub(super) const TORN_CRASH: u64 = 5;
pub(super) const WRITE: u64 = 6;
pub(super) const READ: u64 = 7;
pub(super) const CHANGE: u64 = 8;
pub(super) const TRANSFER: u64 = 9;
pub(super) const ABANDON_TRANSFER: u64 = 10;
pub(super) const SNAPSHOT: u64 = 11;
pub(super) const FETCH: u64 = 12;
pub(super) const TICK: u64 = 13;

/// Parses a membership change in the syntax of [`raft::script`], such as `+voter -3`.
pub(super) fn changes(words: &str) -> Vec<Change> {
    match format!("change 1 {words}").parse() {
        Ok(Command::Change(_, changes)) => changes,
        other => panic!("`{words}` is not a change: {other:?}"),
    }
}

impl Budget {
    pub(super) fn is_spent(self) -> bool {
        self == Budget::default()
    }

    pub(super) fn spend(&mut self, step: Move) {
        let budget = match step {
            Move::Deliver(_) | Move::WriteDone(_) | Move::AbandonTransfer(_) | Move::Fetch(_) => return,
            Move::Duplicate(_) => &mut self.duplicates,
            Move::Lose(_) => &mut self.losses,
            Move::ElectionTimeout(_) => &mut self.elections,
            Move::HeartbeatTimeout(_) => &mut self.heartbeats,
            Move::Crash(_) | Move::TornCrash(_) => &mut self.crashes,
            Move::Write(_) => &mut self.writes,
            Move::Read(_) => &mut self.reads,
            Move::Change(..) => &mut self.changes,
            Move::Transfer(..) => &mut self.transfers,
            Move::Snapshot(_) => &mut self.snapshots,
            Move::Tick => &mut self.time,
        };
        *budget -= 1;
    }
}
