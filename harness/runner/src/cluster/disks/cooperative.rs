//! Disk faults that the bundled servers simulate themselves, driven by control files in each node's
//! directory.
//!
//! A node halts when its disk is full or a sync fails. Such an exit is expected only if the exit code matches
//! an error that the disk returned to that same process.

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::time::{Duration, Instant};
use std::{io, thread};

use hooks::disk::{Control, Counts};
use nemesis::{DiskCounts, DiskFault, NodeId, Nodes, Pace};

use super::mounted::NodeDisk;
use crate::cluster::{Cluster, POLL, RESTART};

/// The exit code of a node whose disk is full.
const EXIT_DISK_FULL: i32 = 4;
/// The exit codes for a disk failure while running (3) and during startup (1).
const FAILED: [i32; 2] = [3, 1];

/// Earlier values of each node's disk counters, for computing what happened during a fault or a process's
/// lifetime.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Disks {
    /// The counters at the start of each active fault.
    before: Vec<(NodeId, DiskFault, Counts)>,
    /// The counters at the start of each node's current process.
    at_start: BTreeMap<NodeId, Counts>,
}

impl Cluster {
    /// Opens the node's disk control files. Returns `None` if it has no fault directory.
    fn disk(&self, node: NodeId) -> Option<Control> {
        let directory = self.members.get(&node)?.endpoints.faults();
        directory.exists().then(|| Control::open(&directory).ok())?
    }

    /// Returns the node's disk fault counters, counted from the start of its current process.
    fn disk_counts(&self, node: NodeId) -> Counts {
        let now = self.disk(node).and_then(|disk| disk.counts().ok()).unwrap_or_default();
        now.since(self.disks.at_start.get(&node).copied().unwrap_or_default())
    }

    /// Records the node's current disk counters before a new process starts, so that earlier disk errors
    /// can't explain that process's exit.
    pub(in crate::cluster) fn forget_disk_errors(&mut self, node: NodeId) {
        let now = self.disk(node).and_then(|disk| disk.counts().ok());
        self.disks.at_start.insert(node, now.unwrap_or_default());
    }

    /// Whether the process that ended with this status halted because of its disk.
    pub(in crate::cluster) fn halted_by_disk(&self, node: NodeId, status: ExitStatus) -> bool {
        explains(self.disk_counts(node), status)
    }

    /// True if no active disk fault would keep the node from starting.
    pub(in crate::cluster) fn has_usable_disk(&self, node: NodeId) -> bool {
        let faults = self.disk(node).and_then(|disk| disk.faults().ok()).unwrap_or_default();
        !faults.is_stuck && !faults.is_full && self.mounted.get(node).is_none_or(NodeDisk::is_usable)
    }

    pub(super) fn begin_cooperative_disk_fault(
        &mut self,
        nodes: &Nodes,
        disk_fault: DiskFault,
    ) -> io::Result<()> {
        for node in nodes {
            let disk = Control::open(&self.member(*node)?.endpoints.faults())?;
            self.disks.before.push((*node, disk_fault, disk.counts()?));
            set(&disk, disk_fault, true)?;
        }
        if let Some(members) = self.system.protocol().membership() {
            members.use_disks(self);
        }
        Ok(())
    }

    /// Heals a disk fault, and returns how many disk operations it affected on each node. Also waits for any
    /// node that the fault halted to exit.
    pub(super) fn end_cooperative_disk_fault(
        &mut self,
        nodes: &Nodes,
        disk_fault: DiskFault,
    ) -> io::Result<BTreeMap<NodeId, DiskCounts>> {
        for node in nodes {
            set(&Control::open(&self.member(*node)?.endpoints.faults())?, disk_fault, false)?;
        }
        let mut effects = BTreeMap::new();
        for node in nodes {
            let is_meant = |(on, begun, _): &mut (NodeId, DiskFault, _)| on == node && *begun == disk_fault;
            let before = self.disks.before.extract_if(.., is_meant).last().map(|(.., counts)| counts);
            let now = Control::open(&self.member(*node)?.endpoints.faults())?.counts()?;
            let Counts { slowed, rejected_writes, failed_syncs, lost, .. } =
                now.since(before.unwrap_or_default());
            let effect = match disk_fault {
                DiskFault::Slow(_) => DiskCounts { slowed, ..DiskCounts::default() },
                DiskFault::Full => DiskCounts { errors: rejected_writes, ..DiskCounts::default() },
                DiskFault::FailedSync => DiskCounts { errors: failed_syncs, lost, ..DiskCounts::default() },
            };
            effects.insert(*node, effect);
            if !matches!(disk_fault, DiskFault::Slow(_)) {
                self.await_halt(*node)?;
            }
        }
        Ok(effects)
    }

    /// Waits for a node to exit after a fatal disk error, so that it can be restarted.
    fn await_halt(&mut self, node: NodeId) -> io::Result<()> {
        let is_halting = self.disk_counts(node).fatal > 0;
        let deadline = Instant::now() + RESTART;
        while let Some(process) = &mut self.member(node)?.process {
            if let Some(status) = process.ended()? {
                self.member(node)?.process = None;
                if !self.halted_by_disk(node, status) {
                    self.unexpected_exits.push(self.exit_failure(node, status));
                }
                break;
            }
            if !is_halting || Instant::now() >= deadline {
                break;
            }
            thread::sleep(POLL);
        }
        Ok(())
    }
}

/// True if the disk errors in `counts` explain this exit status.
fn explains(counts: Counts, status: ExitStatus) -> bool {
    let fits = |code| match code {
        EXIT_DISK_FULL => counts.rejected_writes > 0,
        code => FAILED.contains(&code) && counts.failed_syncs > 0,
    };
    counts.fatal > 0 && status.code().is_some_and(fits)
}

fn set(disk: &Control, disk_fault: DiskFault, begins: bool) -> io::Result<()> {
    let mut faults = disk.faults()?;
    match disk_fault {
        DiskFault::Slow(Pace::Sync(span)) => {
            faults.sync_delay = if begins { span.duration() } else { Duration::ZERO };
        }
        DiskFault::Slow(Pace::Stuck) => faults.is_stuck = begins,
        DiskFault::Full => faults.is_full = begins,
        DiskFault::FailedSync => {
            faults.failing_syncs = if begins { disk.counts()?.failed_syncs + 1 } else { 0 };
        }
    }
    disk.set(faults)
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    #[test]
    fn exit_is_expected_only_if_the_disk_explains_it() {
        let full = Counts { rejected_writes: 1, fatal: 1, ..Counts::default() };
        let failed = Counts { failed_syncs: 1, fatal: 1, ..Counts::default() };
        let draft = Counts { rejected_writes: 1, ..Counts::default() };
        let expected = |counts, code: i32| explains(counts, ExitStatus::from_raw(code << 8));
        assert!(expected(full, 4) && expected(failed, 3) && expected(failed, 1));
        assert!(!expected(full, 3), "the data is damaged");
        assert!(!expected(full, 101) && !expected(failed, 101), "it has panicked");
        assert!(!expected(draft, 4), "nothing depends on a draft");
        assert!(!expected(Counts::default(), 4), "the disk of the machine itself is full");
        assert!(!explains(full, ExitStatus::from_raw(9)), "it was killed");
    }
}
