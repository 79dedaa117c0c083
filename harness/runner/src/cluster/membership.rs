//! The interface for systems whose members can be replaced while they run.

use std::io;
use std::time::Instant;

use nemesis::{Joining, NodeId, ProcessExit, ProcessStart, Removal, Span};

use crate::cluster::Cluster;

/// Replaces members. These calls block, as those of [`Target`](nemesis::Target).
pub(crate) trait Membership: Send + Sync {
    /// As [`Target::remove`](nemesis::Target::remove), while all nodes have a member. `leader` is the current one, if known.
    fn remove(&self, cluster: &mut Cluster, node: NodeId, leader: Option<NodeId>) -> io::Result<Removed>;

    /// As [`Target::join`](nemesis::Target::join).
    fn join(&self, cluster: &mut Cluster, node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)>;

    /// Makes all nodes write to their disks, without an effect on clients. Only for systems that may not do so for
    /// minutes: a fault of their disks would have no effect.
    fn use_disks(&self, _cluster: &Cluster) {}
}

/// The [`Membership`] for a protocol that has none of its own. Protocols of earlier releases rely on one that is chosen by
/// the name of the system. That choice names clients, so `released.rs` implements this trait for [`Cluster`].
pub(crate) trait DefaultMembership {
    fn default_membership(&self) -> Option<&'static dyn Membership>;
}

impl Cluster {
    /// As [`Target::remove`](nemesis::Target::remove): the steps that all protocols share, around those of `members`.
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
        let (member, refused, exits) = match removed {
            Removed::Yes { member } => (member, None, self.clear_slot(node)?),
            Removed::No { member, why } => (member, Some(why), Vec::new()),
        };
        Ok((Removal { member, led: leader == Some(node), took, refused }, exits))
    }
}

/// Whether a member was removed. Its name may be unknown, and then it is empty.
pub(crate) enum Removed {
    Yes { member: String },
    No { member: String, why: String },
}

impl Removed {
    /// There was no member to remove.
    pub(crate) fn none(why: &str) -> Removed {
        Removed::No { member: String::new(), why: why.to_owned() }
    }
}

/// The time since then.
pub(crate) fn since(moment: Instant) -> Span {
    Span::millis(u64::try_from(moment.elapsed().as_millis()).unwrap_or(u64::MAX))
}
