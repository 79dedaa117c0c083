//! The state of a whole cluster, and the steps that can follow.

use std::hash::Hash;

use raft::{Envelope, NodeId};
use smallvec::SmallVec;

use super::node::{ClusterConfig, Node};
use super::profile::Budget;
use crate::intern::Handle;
use crate::ops::Ops;

/// The state of a cluster. Large values are interned.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct State {
    /// The nodes, n1 first.
    pub(super) nodes: SmallVec<Handle, 3>,
    /// The messages in flight. They are sorted by link if links are FIFO, and by handle otherwise.
    pub(super) in_flight: Box<[Handle]>,
    /// The state of the invariant checker.
    pub(super) invariants: Handle,
    /// The client history.
    pub(super) ops: Ops,
    /// The remaining budget.
    pub(super) budget: Budget,
    /// The number of nodes that have taken a step. As a symmetry reduction, n1 must take its first step
    /// before n2, and so on.
    pub(super) active: u8,
    /// The property violation, if any. A failed state has no successors.
    pub(super) failure: Option<Handle>,
}

/// A transition of the Raft model.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Move {
    /// A message arrives.
    Deliver(MessageId),
    /// A message arrives, and stays in flight to arrive again.
    Duplicate(MessageId),
    /// A message is lost.
    Lose(MessageId),
    /// An election timer fires.
    ElectionTimeout(NodeId),
    /// A heartbeat timer fires.
    HeartbeatTimeout(NodeId),
    /// A node's oldest pending disk write finishes.
    WriteDone(NodeId),
    /// A node crashes and restarts.
    Crash(NodeId),
    /// A node crashes in the middle of a write, and restarts.
    TornCrash(NodeId),
    /// A client sends a write to a node.
    Write(NodeId),
    /// A client sends a read to a node.
    Read(NodeId),
    /// A node receives a request for the membership change at this index in the profile's list.
    Change(NodeId, u8),
    /// The first node is asked to transfer leadership to the second.
    Transfer(NodeId, NodeId),
    /// A leadership transfer times out.
    AbandonTransfer(NodeId),
    /// A node takes a snapshot.
    Snapshot(NodeId),
    /// A node fetches the snapshot that it was offered.
    Fetch(NodeId),
    /// All nodes' clocks advance by one tick.
    Tick,
}

/// Identifies an in-flight message by its interned handle. The handle's low byte encodes the sender and the
/// receiver.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct MessageId(pub(super) Handle);

impl MessageId {
    pub(super) fn tag(envelope: &Envelope) -> u8 {
        let small = |node: NodeId| u8::try_from(node.0).ok().filter(|number| *number < 16);
        let tag = small(envelope.from).zip(small(envelope.to)).map(|(from, to)| from << 4 | to);
        tag.expect("a cluster under the checker has fewer than 16 nodes")
    }

    pub(super) fn from(self) -> NodeId {
        NodeId(u16::from(self.0.tag() >> 4))
    }

    pub(super) fn to(self) -> NodeId {
        NodeId(u16::from(self.0.tag() & 0xf))
    }
}

/// Flags about a node, such as whether it leads. They are stored in the low byte of its interned handle, so
/// reading them needs no lookup.
#[derive(Clone, Copy)]
pub(super) struct Traits(u8);

impl Traits {
    const LEADS: u8 = 1;
    const WRITES: u8 = 2;
    const CAN_TEAR: u8 = 4;
    const WANTS_SNAPSHOT: u8 = 8;
    const TRANSFERS: u8 = 16;
    const MAY_TIME_OUT: u8 = 32;

    pub(super) fn tag(node: &Node, cluster: &ClusterConfig) -> u8 {
        let bit = |is: bool, bit: u8| if is { bit } else { 0 };
        bit(node.leads(), Traits::LEADS)
            | bit(node.writes(), Traits::WRITES)
            | bit(node.can_tear(), Traits::CAN_TEAR)
            | bit(node.wanted().is_some(), Traits::WANTS_SNAPSHOT)
            | bit(node.core().gives_away(), Traits::TRANSFERS)
            | bit(node.may_time_out(cluster), Traits::MAY_TIME_OUT)
    }

    pub(super) fn from_node(node: Handle) -> Traits {
        Traits(node.tag())
    }

    pub(super) fn leads(self) -> bool {
        self.0 & Traits::LEADS != 0
    }

    pub(super) fn writes(self) -> bool {
        self.0 & Traits::WRITES != 0
    }

    pub(super) fn can_tear(self) -> bool {
        self.0 & Traits::CAN_TEAR != 0
    }

    /// True if the node has a snapshot offer that it has yet to fetch.
    pub(super) fn wants_snapshot(self) -> bool {
        self.0 & Traits::WANTS_SNAPSHOT != 0
    }

    /// True if the node is a leader that is transferring leadership.
    pub(super) fn is_transferring(self) -> bool {
        self.0 & Traits::TRANSFERS != 0
    }

    /// True if the node's election timer may fire.
    pub(super) fn may_time_out(self) -> bool {
        self.0 & Traits::MAY_TIME_OUT != 0
    }
}

/// The index of a node in [`State::nodes`].
pub(super) fn place(node: NodeId) -> usize {
    usize::from(node.0) - 1
}
