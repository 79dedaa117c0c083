//! The interface for systems whose members can be replaced while they run.

#[cfg(test)]
mod tests;

use std::io;
use std::time::Instant;

use nemesis::{Joining, NodeId, ProcessExit, ProcessStart, Removal, Span};

use crate::cluster::Cluster;

/// Replaces cluster members. Like the methods of [`Target`](nemesis::Target), these methods block.
pub trait Membership: Send + Sync {
    /// Implements [`Target::remove`](nemesis::Target::remove). Not called while an earlier removed member has
    /// yet to be replaced. `leader` is the current leader, if known.
    fn remove(&self, cluster: &mut Cluster, node: NodeId, leader: Option<NodeId>) -> io::Result<Removed>;

    /// Implements [`Target::join`](nemesis::Target::join).
    fn join(&self, cluster: &mut Cluster, node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)>;

    /// Makes every node write to its disk, without affecting clients. Needed only for systems that can go
    /// minutes without writing, because a disk fault would otherwise have no effect.
    fn use_disks(&self, _cluster: &Cluster) {}
}

impl Cluster {
    /// Implements the protocol-independent part of [`Target::remove`](nemesis::Target::remove), and delegates
    /// the rest to `members`.
    pub(crate) fn remove_member(
        &mut self,
        members: &dyn Membership,
        node: NodeId,
    ) -> io::Result<(Removal, Vec<ProcessExit>)> {
        let began = Instant::now();
        let leader = self.wait_for(self.probes().current_leader()).map(|seen| seen.leader);
        let removed = match self.slots.empty.first() {
            Some(other) => Removed::none(&format!("{other} is not a member at the moment")),
            None => members.remove(self, node, leader)?,
        };
        let took = since(began);
        let (member, rejected, exits) = match removed {
            Removed::Yes { member } => (member, None, self.clear_slot(node)?),
            Removed::No { member, why } => (member, Some(why), Vec::new()),
        };
        Ok((Removal { member, led: leader == Some(node), took, rejected }, exits))
    }
}

/// The result of removing a member. `member` is empty if its name is unknown.
pub enum Removed {
    /// The member has left the cluster.
    Yes { member: String },
    /// The member is still in the cluster.
    No { member: String, why: String },
}

impl Removed {
    /// Returns the result of a removal that failed before a member was identified.
    pub(crate) fn none(why: &str) -> Removed {
        Removed::No { member: String::new(), why: why.to_owned() }
    }
}

/// Returns the time elapsed since `moment`.
pub(crate) fn since(moment: Instant) -> Span {
    Span::millis(u64::try_from(moment.elapsed().as_millis()).unwrap_or(u64::MAX))
}
