//! The interface through which faults are carried out.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::fault::evidence::{
    ClockReading, ConnectionCounts, DiskCounts, Joining, LinkCounts, Loss, PacketCounts, ProcessExit,
    ProcessStart, ProcessState, Refusal, Removal, Rot,
};
use crate::fault::{LinkConditions, Pace, Sever, Skew};
use crate::ids::{Link, NodeId, Nodes};

/// A disk that does not work properly, and continues to do so in the meantime.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Trouble {
    /// It is slow.
    Slow(Pace),
    /// It is full: writes that need space fail.
    Full,
    /// The next sync fails, once, and the data that it should have made durable is lost.
    FailedSync,
}

/// A cluster on which faults can be carried out.
///
/// Each call has taken effect when it returns. An error means that the target could not be brought into the
/// requested state: the harness failed, and the run ends. A target without simulated disks, clocks or links
/// keeps the default methods, which return an error; [`Kinds::parse`](crate::Kinds::parse) refuses such
/// faults beforehand.
pub trait Target {
    /// Cuts these links. No other fault has cut any of them.
    fn sever(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()>;
    /// Restores these links, and returns what the cut kept from arriving.
    fn mend(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>>;
    /// Kills these nodes; all of them before it waits for any. A node that had already ended is reported as
    /// it ended.
    fn kill(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessExit>>;
    /// Starts each given node that is not running, with the data on their disks.
    fn restart(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessStart>>;
    /// Stops these nodes by a signal; all of them before it waits for any. Nodes that have ended are skipped.
    fn pause(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>>;
    /// The current states of these nodes. Nodes that have ended are skipped.
    fn states(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>>;
    /// Continues these nodes. Nodes that have ended are skipped.
    fn resume(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>>;

    /// Those of these nodes that refused to start the last time, with the reason.
    fn refusals(&mut self, _nodes: &Nodes) -> io::Result<Vec<Refusal>> {
        Ok(Vec::new())
    }
    /// Asks these nodes to shut down; all of them before it waits for any. A node that does not in time is
    /// killed, and then does not count as ended by this fault. A node that had already ended is reported as
    /// it ended.
    fn stop(&mut self, _nodes: &Nodes) -> io::Result<Vec<ProcessExit>> {
        unsupported("restart")
    }
    /// Asks the other members to remove the member on this node. If they do, its process is ended and its
    /// disk emptied. If they refuse, or cannot be asked within a bounded time, nothing is done to it, and the
    /// removal has the reason. If the outcome is unknown, the list of members decides.
    fn remove(&mut self, _node: NodeId) -> io::Result<(Removal, Vec<ProcessExit>)> {
        unsupported("membership")
    }
    /// Adds a new member on this node, with an empty disk and the same address, and makes it a voter. Does
    /// nothing, and returns none, if no member was removed.
    fn join(&mut self, _node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)> {
        unsupported("membership")
    }
    /// Asks those of these nodes that lead to transfer their leadership. It may happen after this returns.
    fn transfer(&mut self, _nodes: &Nodes) -> io::Result<()> {
        unsupported("transfer")
    }
    /// The new leader, for each of these nodes that transferred its leadership.
    fn successors(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, String>> {
        unsupported("transfer")
    }
    /// Cuts the power of these nodes: they end, and any part of the data that was not synced is lost. A node
    /// that had already ended loses nothing.
    fn cut_power(&mut self, _nodes: &Nodes) -> io::Result<(Vec<ProcessExit>, BTreeMap<NodeId, Loss>)> {
        unsupported("power")
    }
    /// Flips one bit on the disk of each of these nodes, which are not running. Empty disks are skipped.
    fn rot(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, Rot>> {
        unsupported("bit-flip")
    }
    /// The flipped bits of these nodes that have been read since.
    fn rot_read(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, Rot>> {
        unsupported("bit-flip")
    }
    /// Empties the disks of these nodes, which are not running.
    fn wipe(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, Loss>> {
        unsupported("wipe")
    }
    /// Applies these conditions to these links. No other fault has changed their conditions.
    fn weather(&mut self, _links: &BTreeSet<Link>, _weather: LinkConditions) -> io::Result<()> {
        unsupported("packets")
    }
    /// Restores the usual conditions, and returns what happened to messages in the meantime.
    fn clear_up(&mut self, _links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, PacketCounts>> {
        unsupported("packets")
    }
    /// Like [`clear_up`](Target::clear_up), for targets whose messages travel on connections. It is called just
    /// after that, and returns what happened to the data on them.
    fn disturbed(&mut self, _links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        Ok(BTreeMap::new())
    }
    /// Makes the clocks of these nodes wrong, and reads them before and after. No other fault works on them.
    /// The change outlasts a restart of the process.
    fn skew(&mut self, _nodes: &Nodes, _skew: Skew) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        unsupported("clock")
    }
    /// Corrects the wall clocks of these nodes, makes all their clocks run at normal speed, and reads them
    /// before and after. A monotonic clock keeps its offset, since it never jumps.
    fn set_right(&mut self, _nodes: &Nodes) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        unsupported("clock")
    }
    /// Makes the disks of these nodes misbehave. This outlasts a restart of the process. A disk may have
    /// several kinds of trouble at once, but each only once.
    fn trouble(&mut self, _nodes: &Nodes, _trouble: Trouble) -> io::Result<()> {
        unsupported("disk faults")
    }
    /// Ends this trouble, and returns its effects.
    fn relieve(&mut self, _nodes: &Nodes, _trouble: Trouble) -> io::Result<BTreeMap<NodeId, DiskCounts>> {
        unsupported("disk faults")
    }
}

fn unsupported<T>(what: &str) -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::Unsupported, format!("this target does not support `{what}`")))
}
