//! Tells the other processes that this process is shutting down, so that they stop relying on its copies.

use std::collections::BTreeMap;

use raft::{Index, NodeId};

use super::{Action, Node, Update};

/// The shard number that marks an update as a stop notice, which announces the sender's shutdown.
///
/// A new [`Action`] variant wouldn't work, because the notice is needed during rolling upgrades, and earlier
/// releases couldn't decode the variant. Every release ignores an update for a shard that doesn't exist.
const STOP_NOTICE: u16 = u16::MAX;

impl Update {
    fn stop_notice() -> Update {
        let what = Action::Record { seq: 0, effects: Vec::new() };
        Update { shard: STOP_NOTICE, since: Index::default(), what }
    }

    /// True if this update only announces that its sender is shutting down. Its fields have no meaning then.
    pub fn is_stop_notice(&self) -> bool {
        self.shard == STOP_NOTICE
    }
}

impl Node {
    /// Marks this process as shutting down, so that later flushes send a stop notice to every peer, including
    /// new peers.
    pub(crate) fn announce_stop(&mut self) {
        self.is_stopping = true;
    }

    /// True if the peer's registered process has announced its shutdown. That process may have exited since.
    pub fn is_stopping(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.is_stopping)
    }

    /// True if the peer has announced its shutdown, and was still running when this process announced its
    /// own.
    pub(crate) fn stops_together_with(&self, peer: NodeId) -> bool {
        self.is_stopping(peer) && self.knows_of_stop(peer)
    }

    /// True if the peer has acknowledged this process's stop notice.
    pub(crate) fn knows_of_stop(&self, peer: NodeId) -> bool {
        let Some(peer) = self.peers.get(&peer) else { return false };
        peer.stop_notice.is_some_and(|batch| batch <= peer.acked)
    }

    /// During a shutdown, adds a stop notice to the next batch of each peer that hasn't been sent a notice
    /// yet.
    pub(super) fn pack_stop_notices(&mut self, parcels: &mut BTreeMap<NodeId, Vec<Update>>) {
        if !self.is_stopping {
            return;
        }
        for (node, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.stop_notice.is_none()) {
            peer.stop_notice = Some(self.number + 1);
            parcels.entry(*node).or_default().push(Update::stop_notice());
        }
    }
}
