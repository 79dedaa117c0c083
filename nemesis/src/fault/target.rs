//! The interface for injecting faults into a cluster and healing them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::fault::evidence::{
    ClockReading, ConnectionCounts, DiskCounts, FlippedBit, Joining, LinkCounts, Loss, PacketCounts,
    ProcessExit, ProcessStart, ProcessState, Removal, StartupError,
};
use crate::fault::{LinkConditions, Pace, Sever, Skew};
use crate::ids::{Link, NodeId, Nodes};

/// A disk fault that stays in place until it is healed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DiskFault {
    /// The disk is slow.
    Slow(Pace),
    /// The disk is full, so writes that need space fail.
    Full,
    /// The next sync fails, once, and the data that it should have made durable is lost.
    FailedSync,
}

/// A cluster that faults can be injected into.
///
/// Each call except `transfer` has taken effect by the time it returns. An error means that the requested
/// state couldn't be reached, which is a harness failure and ends the run. A target without simulated disks,
/// clocks or links keeps the default methods, which return an error. [`Faults::parse`](crate::Faults::parse)
/// rejects such faults before the run.
pub trait Target {
    /// Cuts these links. The caller guarantees that none of them is already cut.
    fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()>;
    /// Restores these links, and returns the amount of traffic that was blocked on each.
    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>>;
    /// Kills all of these nodes, and then waits for them to exit. A node that had already exited is reported
    /// with its original exit status.
    fn kill(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessExit>>;
    /// Starts each of these nodes that isn't running, keeping the data on its disk.
    fn restart(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessStart>>;
    /// Signals all of these nodes to pause, and then waits until they have. Skips nodes that have exited.
    fn pause(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>>;
    /// Returns the process state of each of these nodes. Skips nodes that have exited.
    fn states(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>>;
    /// Resumes these paused nodes. Skips nodes that have exited.
    fn resume(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>>;

    /// Returns which of these nodes failed to start on their latest attempt, and why.
    fn startup_errors(&mut self, _nodes: &Nodes) -> io::Result<Vec<StartupError>> {
        Ok(Vec::new())
    }
    /// Asks all of these nodes to shut down, and then waits for them to exit. A node that takes too long is
    /// killed, and doesn't count as stopped by this fault. A node that had already exited is reported with
    /// its original exit status.
    fn stop(&mut self, _nodes: &Nodes) -> io::Result<Vec<ProcessExit>> {
        unsupported("restart")
    }
    /// Asks the other members to remove this node from the cluster. On success, stops its process and wipes
    /// its disk. If the request is rejected or can't be sent in time, the node is left alone and the
    /// `Removal` records why. If the outcome is unknown, checks the member list to find out.
    fn remove(&mut self, _node: NodeId) -> io::Result<(Removal, Vec<ProcessExit>)> {
        unsupported("membership")
    }
    /// Adds this node back as a new voting member, with an empty disk and the same address. Does nothing and
    /// returns `None` if the node wasn't removed.
    fn join(&mut self, _node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)> {
        unsupported("membership")
    }
    /// Asks each leader among these nodes to transfer leadership. The transfer may finish after this returns.
    fn transfer(&mut self, _nodes: &Nodes) -> io::Result<()> {
        unsupported("transfer")
    }
    /// The new leader, for each of these nodes that transferred its leadership.
    fn successors(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, String>> {
        unsupported("transfer")
    }
    /// Simulates a power failure. These nodes stop, and may lose any of their unsynced data. A node that had
    /// already exited loses nothing.
    fn cut_power(&mut self, _nodes: &Nodes) -> io::Result<(Vec<ProcessExit>, BTreeMap<NodeId, Loss>)> {
        unsupported("power")
    }
    /// Flips one bit on the disk of each of these nodes, which are not running. Empty disks are skipped.
    fn flip_bit(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, FlippedBit>> {
        unsupported("bit-flip")
    }
    /// Returns the flipped bits that these nodes have read since the flip.
    fn flipped_bits_read(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, FlippedBit>> {
        unsupported("bit-flip")
    }
    /// Empties the disks of these nodes, which are not running.
    fn wipe(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, Loss>> {
        unsupported("wipe")
    }
    /// Applies the conditions to these links. The caller guarantees that no other conditions are active on
    /// them.
    fn degrade(&mut self, _links: &BTreeSet<Link>, _conditions: LinkConditions) -> io::Result<()> {
        unsupported("packets")
    }
    /// Restores normal link conditions, and returns counts of the messages that the fault affected.
    fn restore_links(&mut self, _links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, PacketCounts>> {
        unsupported("packets")
    }
    /// Returns how a `packets` fault affected the TCP connections on these links, if the target uses TCP.
    /// Called immediately after [`restore_links`](Target::restore_links).
    fn disturbed(&mut self, _links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        Ok(BTreeMap::new())
    }
    /// Skews the clocks of these nodes, and returns readings from before and after. No other fault is active
    /// on these clocks. The skew survives a process restart.
    fn skew(&mut self, _nodes: &Nodes, _skew: Skew) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        unsupported("clock")
    }
    /// Corrects the wall clocks of these nodes, makes all their clocks run at normal speed, and reads them
    /// before and after. A monotonic clock keeps its offset, since it never jumps.
    fn reset_clock(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        unsupported("clock")
    }
    /// Injects a disk fault into these nodes. The fault survives a process restart. A disk can have several
    /// concurrent faults, but only one of each kind.
    fn fail_disk(&mut self, _nodes: &Nodes, _disk_fault: DiskFault) -> io::Result<()> {
        unsupported("disk faults")
    }
    /// Heals this disk fault, and returns counts of the disk operations that it affected on each node.
    fn restore_disk(
        &mut self,
        _nodes: &Nodes,
        _disk_fault: DiskFault,
    ) -> io::Result<BTreeMap<NodeId, DiskCounts>> {
        unsupported("disk faults")
    }
}

pub(super) fn unsupported<T>(what: &str) -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::Unsupported, format!("this target does not support `{what}`")))
}
