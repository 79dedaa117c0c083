//! Detects rare multi-step scenarios in which a replication bug could lose data or serve stale values, so
//! that coverage reports can show whether they occurred.

use cache::map::{Change, Map, Proposal};
use cache::replication::{Action, Frame, Parcel, Update};
use litemap::LiteMap;
use raft::NodeId;

/// A node became primary of a shard that it had received in several chunks, with confirmed writes between the
/// chunks.
const COPIED_DURING_WRITES: &str = "copied during writes";
/// A primary's proposal to add a node arrives after the shard has changed or the node has restarted.
const LATE_ADDITION: &str = "late addition";
/// In async mode, a shard fails over again before the writes lost in the previous failover are counted.
const REPLACED_TWICE: &str = "replaced twice";

/// A key expired while a client was caching its value.
pub(super) const KEPT_VALUE_EXPIRED: &str = "kept value expired";

/// Returns the situations that can occur in the given replication mode.
pub(super) fn all(is_async: bool) -> &'static [&'static str] {
    if is_async {
        &[COPIED_DURING_WRITES, LATE_ADDITION, REPLACED_TWICE]
    } else {
        &[COPIED_DURING_WRITES, LATE_ADDITION, KEPT_VALUE_EXPIRED]
    }
}

/// Detects rare scenarios in one cache process, for coverage reporting.
#[derive(Debug, Default)]
pub(super) struct Situations {
    /// The progress of the latest incoming transfer of each shard.
    copies: LiteMap<usize, Copy>,
    /// The situations that occurred in the current event loop iteration.
    pub(super) occurred: Vec<&'static str>,
}

#[derive(Debug)]
struct Copy {
    from: NodeId,
    /// The batch number of the first write record that arrived after the copy's first chunk.
    record: Option<u64>,
    is_record_confirmed: bool,
    /// True if another chunk arrived after the batch in `record` was confirmed.
    during_writes: bool,
}

impl Situations {
    /// Tracks the progress of incoming shard copies.
    pub(super) fn received(&mut self, from: NodeId, message: &Frame) {
        let Frame::Batch(Parcel { number, confirmed, parts, .. }) = message else { return };
        for Update { shard, what, .. } in parts {
            let shard = usize::from(*shard);
            match (what, self.copies.get_mut(&shard)) {
                (Action::Copy { piece: 0, .. }, _) => {
                    let copy = Copy { from, record: None, is_record_confirmed: false, during_writes: false };
                    self.copies.insert(shard, copy);
                }
                (Action::Copy { .. }, Some(copy)) => copy.during_writes |= copy.is_record_confirmed,
                (Action::Record { .. }, Some(copy)) => _ = copy.record.get_or_insert(*number),
                _ => {}
            }
        }
        for (_, copy) in self.copies.iter_mut().filter(|(_, copy)| copy.from == from) {
            copy.is_record_confirmed |= copy.record.is_some_and(|record| record <= *confirmed);
        }
    }

    /// Records the situations that occur when a new map makes this process a primary.
    pub(super) fn learned(&mut self, own: NodeId, before: &Map, now: &Map) {
        for (shard, (was, is)) in before.shards.iter().zip(&now.shards).enumerate() {
            if is.primary != Some(own) || was.since == is.since {
                continue;
            }
            if self.copies.remove(&shard).is_some_and(|copy| copy.during_writes) {
                self.occurred.push(COPIED_DURING_WRITES);
            }
            let replaced = now.async_mode.replaced.keys().filter(|(other, _)| *other == shard);
            if replaced.count() > 1 {
                self.occurred.push(REPLACED_TWICE);
            }
        }
    }

    /// Counts a `LATE_ADDITION` if this delayed proposal adds a node to a shard, but the shard has since
    /// changed or the node has restarted.
    pub(super) fn arrives_late(&mut self, proposal: &Proposal, now: &Map) {
        let Proposal::Change { shards, .. } = proposal else { return };
        let is_late = |Change { shard, epoch, added, .. }: &Change| {
            added.is_some_and(|(node, process)| {
                *epoch < now.shards[*shard].epoch || now.incarnation(node) != Some(process)
            })
        };
        if shards.iter().any(is_late) {
            self.occurred.push(LATE_ADDITION);
        }
    }
}
