//! Observes how nodes use their faulty disks, to tell whether they keep their data there.

use std::collections::BTreeMap;

use nemesis::{NodeId, Nodes};

use super::mounted::{MountedDisks, NodeDisk};

/// The evidence that a node keeps its data on its faulty disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskUse {
    /// True if the node has synced while it was serving, as opposed to starting.
    pub(crate) has_synced: bool,
    /// True if the node, after a restart, has read what it had written since the clients started. `None` if
    /// it never restarted after such a write, or in virtual time, where reads aren't observed.
    pub(crate) has_read_back: Option<bool>,
}

/// The counters from which a node's [`DiskUse`] follows.
#[derive(Default)]
pub(super) struct UsageCounts {
    /// The number of bytes that were written before the node had any data, or `None` during startup.
    pub(super) bytes_without_data: Option<u64>,
    /// True if the node has restarted with something to read back.
    has_restarted: bool,
    /// The sync count when the node's current process became ready, or `None` while it is starting.
    pub(super) syncs_when_ready: Option<u64>,
    /// True if an earlier process of the node has synced after it became ready.
    has_synced: bool,
}

impl MountedDisks {
    pub(crate) fn uses(&self) -> BTreeMap<NodeId, DiskUse> {
        self.nodes.iter().map(|(node, own)| (*node, own.disk_use())).collect()
    }

    /// Records that these nodes have finished restarting.
    pub(crate) fn note_ready(&mut self, nodes: &Nodes) {
        for (_, own) in self.nodes.iter_mut().filter(|(node, _)| nodes.contains(node)) {
            own.usage.syncs_when_ready.get_or_insert_with(|| own.disk.counts().syncs);
        }
    }
}

impl NodeDisk {
    /// Records that a new process of the node is starting.
    pub(super) fn note_start(&mut self) {
        let usage = &mut self.usage;
        usage.has_synced |= usage.syncs_when_ready.take().is_some_and(|syncs| self.at_start.syncs > syncs);
        if let Some(disk) = self.disk.mounted()
            && usage.bytes_without_data.is_some_and(|bytes| self.at_start.written > bytes)
        {
            disk.mark_changed_files();
            usage.has_restarted = true;
        }
    }

    fn disk_use(&self) -> DiskUse {
        let counts = self.disk.counts();
        let usage = &self.usage;
        DiskUse {
            has_synced: usage.has_synced || usage.syncs_when_ready.is_some_and(|syncs| counts.syncs > syncs),
            has_read_back: usage.has_restarted.then_some(counts.marked_reads > 0),
        }
    }
}
