//! Restarts nodes after disk faults, and checks that they recover.
//!
//! A node may exit after a disk error, or fail to start after a bit flip. The harness then restores any
//! flipped bit and restarts the node, so that the run can continue.
//!
//! After a power failure, however, a node must start. The first attempt may fail for another reason, such as
//! a peer that is still down, so only a second failure in the healed cluster is a finding. A node that runs
//! but doesn't serve may just be slow, so the report shows its output without counting it as a finding.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use nemesis::{FlippedBit, NodeId, Nodes, StartupError, Target as _};
use nemesis_net::process::describe;
use tokio_util::task::AbortOnDropHandle;

use super::mounted::NodeDisk;
use crate::cluster::Cluster;
use crate::cluster::failures::NodeFailure;

/// The interval between readiness checks. Each check may start a program.
const POLL: Duration = Duration::from_millis(250);
/// The number of output lines that the report shows for a node that doesn't start.
const LAST_LINES: usize = 6;

/// Tracks a node's start attempts after a power failure, and whether it has served clients since.
#[derive(Default)]
pub(super) struct Recovery {
    attempts: u32,
    has_served: Arc<AtomicBool>,
    watch: Option<AbortOnDropHandle<()>>,
}

/// A node that does not start after a power failure.
pub(crate) struct FailedRecovery {
    pub(crate) failure: NodeFailure,
    /// The last lines of the node's output.
    pub(crate) output: Vec<String>,
}

/// An unscheduled restart of a node that exited or stopped writing after a disk fault.
pub(crate) struct Repair {
    pub(crate) at: Instant,
    pub(crate) node: NodeId,
    /// How the node's process had ended. `None` if it was still running.
    pub(crate) exit: Option<String>,
}

impl Cluster {
    /// Counts a start attempt after a power failure, and polls the node in the background until it serves.
    pub(in crate::cluster) fn watch_recovery(&mut self, node: NodeId) {
        let Some(recovery) = self.mounted.nodes.get_mut(&node).and_then(|own| own.recovery.as_mut()) else {
            return;
        };
        recovery.attempts += 1;
        let probes = self.probes.clone();
        let has_served = Arc::clone(&recovery.has_served);
        recovery.watch = Some(AbortOnDropHandle::new(self.runtime.spawn(async move {
            while !probes.of(node).serves().await {
                tokio::time::sleep(POLL).await;
            }
            has_served.store(true, Ordering::Relaxed);
        })));
    }

    /// The number of start attempts since the node's last power failure. `None` if it had no power failure,
    /// or has served since.
    fn failed_attempts(&self, node: NodeId) -> Option<u32> {
        let recovery = self.mounted.get(node)?.recovery.as_ref()?;
        (!recovery.has_served.load(Ordering::Relaxed)).then_some(recovery.attempts)
    }

    /// True if the node was restarted after a power failure, and has not served since.
    pub(in crate::cluster) fn is_recovering_from_power_failure(&self, node: NodeId) -> bool {
        self.failed_attempts(node) > Some(0)
    }

    /// Returns the given nodes that have a faulty disk and have exited, each with a line of its output.
    pub(in crate::cluster) fn failed_starts(&mut self, nodes: &Nodes) -> Vec<StartupError> {
        let ended = self.ended().into_iter().map(|(node, _)| node);
        let rejected = ended.filter(|node| nodes.contains(node) && self.mounted.get(*node).is_some());
        rejected.map(|node| StartupError { node, words: self.last_words(node).line }).collect()
    }

    /// Returns the given nodes that exited after a disk error or with corrupt data.
    pub(crate) fn exits_caused_by_disks(&mut self, nodes: &Nodes) -> Vec<StartupError> {
        let mut exits = self.failed_starts(nodes);
        exits.retain(|exit| self.mounted.get(exit.node).is_some_and(NodeDisk::explains_exit));
        exits
    }

    /// The flipped bits that the current processes of these nodes have read.
    pub(crate) fn flips_that_were_read(&self, nodes: &Nodes) -> BTreeMap<NodeId, FlippedBit> {
        nodes
            .iter()
            .filter_map(|node| Some((*node, self.mounted.get(*node)?.flip_that_was_read()?)))
            .collect()
    }

    /// Returns the flipped bits that these nodes have read. If a node failed to start, restores its bits and
    /// restarts it.
    pub(in crate::cluster) fn end_bit_flips(
        &mut self,
        nodes: &Nodes,
    ) -> io::Result<BTreeMap<NodeId, FlippedBit>> {
        let rejected =
            self.failed_starts(nodes).into_iter().map(|startup_error| startup_error.node).collect();
        let read = self.flips_that_were_read(nodes);
        self.repair(&rejected)?;
        Ok(read)
    }

    /// Returns the nodes that haven't synced anything since a full disk or a failed sync. They need a
    /// restart, because many servers stay read-only by design after such errors. Nodes that resumed writing
    /// are left out, because a restart could hide a bug.
    pub(crate) fn nodes_stalled_by_disk_errors(&self) -> Nodes {
        let affected = self.mounted.nodes.iter().filter(|(_, own)| own.has_stopped_writing());
        affected.map(|(node, _)| *node).collect()
    }

    /// Restarts the nodes that are down because of disk faults and aren't in `tried`, and adds them to
    /// `tried`. Returns true if there were any.
    pub(crate) fn revive(&mut self, tried: &mut Nodes) -> io::Result<bool> {
        let ended = self.ended().into_iter().map(|(node, _)| node).filter(|node| !tried.contains(node));
        let is_explained = |node: &NodeId| self.mounted.get(*node).is_some_and(NodeDisk::explains_exit);
        let down: Nodes =
            ended.filter(|node| is_explained(node) || self.failed_attempts(*node).is_some()).collect();
        self.repair(&down)?;
        tried.extend(&down);
        Ok(!down.is_empty())
    }

    /// Returns the nodes that had a bit flipped on disk and now report corruption. Skips the nodes in
    /// `tried`.
    pub(crate) async fn damaged_by_flips(&self, tried: &Nodes) -> Nodes {
        let mut damaged = Nodes::new();
        for (node, address) in self.addresses() {
            let is_suspect = !tried.contains(&node) && self.mounted.get(node).is_some_and(NodeDisk::had_flip);
            if is_suspect && self.system.protocol().reports_damage(address).await {
                damaged.insert(node);
            }
        }
        damaged
    }

    /// Does what an operator would do: stops the nodes if they are running, restores their flipped bits and
    /// starts them. Any other damage stays. It doesn't wait for the nodes to respond.
    pub(crate) fn repair(&mut self, nodes: &Nodes) -> io::Result<()> {
        if nodes.is_empty() {
            return Ok(());
        }
        let ended: BTreeMap<_, _> = self.ended().into_iter().collect();
        for node in nodes {
            let exit = ended.get(node).copied().map(describe);
            self.mounted.repairs.push(Repair { at: Instant::now(), node: *node, exit });
        }

        let running = nodes.iter().copied().filter(|node| !ended.contains_key(node)).collect();
        self.kill(&running)?;
        for node in nodes {
            if let Some(disk) = self.mounted.of(*node)?.disk.mounted() {
                disk.repair_bits();
            }
        }
        self.begin_restart(nodes).map(drop)
    }

    /// Finds a node that has failed to start twice since a power failure. Ignores nodes whose disk had other
    /// faults too.
    pub(crate) fn failed_recovery(&mut self) -> Option<FailedRecovery> {
        let (node, status) = self.ended().into_iter().find(|(node, _)| {
            let is_intact = self.mounted.get(*node).is_some_and(|own| !own.is_damaged());
            is_intact && self.failed_attempts(*node) >= Some(2)
        })?;
        let sentence = format!(
            "{node} does not start after a power failure ({}); {}",
            describe(status),
            self.last_words(node)
        );
        let mut failure = self.identified_failure(node, status, true, sentence);
        failure.finding.former_signatures.push("nodes differ".to_owned());
        Some(FailedRecovery { failure, output: self.end_of_output(node) })
    }

    /// Returns report lines for each given node that is running but hasn't served since a power failure,
    /// including the end of its output.
    pub(crate) fn unfinished_recoveries(&mut self, nodes: &[NodeId]) -> Vec<String> {
        let ended: Nodes = self.ended().into_iter().map(|(node, _)| node).collect();
        let mut lines = Vec::new();
        for node in
            nodes.iter().filter(|node| !ended.contains(node) && self.failed_attempts(**node).is_some())
        {
            lines.push(format!(
                "{node} is running, but has not served since a power failure: its recovery hangs or is slow"
            ));
            lines.extend(self.end_of_output(*node));
        }
        lines
    }

    fn end_of_output(&self, node: NodeId) -> Vec<String> {
        let output = self.excerpt(self.members[&node].log().path());
        let earlier = output.lines().count().saturating_sub(LAST_LINES);
        output.lines().skip(earlier).map(|line| format!("output of {node}: {line}")).collect()
    }
}
