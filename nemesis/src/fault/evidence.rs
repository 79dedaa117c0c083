//! The evidence that a fault had an effect.
//!
//! A test can pass because the system is correct, or because the fault never happened: a rule didn't match,
//! the process was already dead, or the cut link carried no traffic. To tell these cases apart, the code that
//! injects a fault also collects evidence, and [`effect_of`](crate::fault::effect::effect_of) evaluates it.
//! If faults were requested and none had an effect, the verdict is `unknown`, not `valid`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{Link, NodeId};
use crate::span::Span;

/// The traffic that a link has blocked since it was cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkCounts {
    /// The number of connections that were reset or rejected.
    #[serde(rename = "refused")]
    pub rejected: u64,
    /// The number of connections that were open at some point while the link was holding traffic.
    pub held: u64,
    /// The number of bytes that the link held back.
    pub bytes: u64,
    /// The number of connections that unidentified processes opened to the link's receiving node. These
    /// connections weren't blocked, so traffic may have bypassed the partition.
    #[serde(default, skip_serializing_if = "is_none")]
    pub strangers: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_none(count: &u64) -> bool {
    *count == 0
}

impl LinkCounts {
    /// True if the cut blocked any traffic. Idle connections don't count.
    pub fn had_effect(&self) -> bool {
        self.rejected > 0 || self.bytes > 0
    }
}

/// The exit of a process, as observed by its parent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProcessExit {
    /// The node.
    pub node: NodeId,
    /// The process id.
    pub pid: u32,
    /// The wait status: `signal 9`, or `exit 3` if it had ended before the signal came.
    pub status: String,
    /// True if this fault terminated the process as intended. False for a process that had to be killed after
    /// a graceful shutdown timed out.
    pub killed: bool,
}

/// The new process of a restarted node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProcessStart {
    /// The node.
    pub node: NodeId,
    /// The new process id.
    pub pid: u32,
}

/// The state of a process, according to the kernel.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProcessState {
    /// The node.
    pub node: NodeId,
    /// The process id.
    pub pid: u32,
    /// The letter of the state: `T` if stopped, `S` or `R` if running.
    pub state: char,
}

impl ProcessState {
    /// The state of a process that was stopped by a signal.
    pub const STOPPED: char = 'T';

    /// True if the process is stopped by a signal.
    pub fn still(&self) -> bool {
        self.state == ProcessState::STOPPED
    }
}

/// A node that exited during startup because of the state of its disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StartupError {
    /// The node.
    pub node: NodeId,
    /// The error message that the node reported.
    pub words: String,
}

/// The result of a request to remove a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Removal {
    /// The id of the member in the system's notation; empty if unknown.
    pub member: String,
    /// True if the member was the leader when its removal was requested.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub led: bool,
    /// How long it took until the member was removed, or the removal failed.
    pub took: Span,
    /// Why the member was not removed.
    #[serde(rename = "refused", default, skip_serializing_if = "Option::is_none")]
    pub rejected: Option<String>,
}

/// The result of adding a new cluster member to replace a removed member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Joining {
    /// The id of the new member in the system's notation.
    pub member: String,
    /// The time from the request until the member had joined.
    pub took: Span,
    /// The time that the member then spent as a learner. `None` if it joined as a voter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub learned: Option<Span>,
    /// True if the member is now a voter.
    pub votes: bool,
}

/// Data that a disk lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Loss {
    /// The number of written bytes that are missing or have reverted to their old value.
    pub bytes: u64,
    /// The number of file names whose creation, renaming or removal was undone.
    pub names: u64,
}

/// A flipped bit on a disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FlippedBit {
    /// The file.
    pub file: String,
    /// The position of the byte, from 0.
    pub byte: u64,
    /// The bit in that byte, from 0 for the lowest.
    pub bit: u8,
}

/// The messages on a link that the fault affected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PacketCounts {
    /// Messages that never arrived.
    pub lost: u64,
    /// Messages that arrived twice.
    pub duplicated: u64,
    /// Messages that took longer than usual.
    pub delayed: u64,
    /// Messages that arrived after a later one.
    pub overtaken: u64,
}

/// The TCP traffic on a link that the fault affected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConnectionCounts {
    /// The number of data chunks that were delayed or sliced.
    #[serde(skip_serializing_if = "is_none")]
    pub pieces: u64,
    /// The total size of the delayed or sliced chunks, in bytes.
    #[serde(skip_serializing_if = "is_none")]
    pub bytes: u64,
    /// Bytes that had not arrived when the fault was healed.
    #[serde(skip_serializing_if = "is_none")]
    pub held: u64,
    /// Connections that were reset.
    #[serde(skip_serializing_if = "is_none")]
    pub reset: u64,
    /// The number of delayed stream closes. Each direction of a connection counts separately.
    #[serde(skip_serializing_if = "is_none")]
    pub ended_late: u64,
}

/// The offsets of a node's clocks from the true time, in nanoseconds: positive if ahead.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Offsets {
    /// The wall clock.
    pub wall: i64,
    /// The monotonic clock.
    pub mono: i64,
}

/// A node's clock offsets just before and after the injection or heal of a clock fault, and how often the
/// node used its clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockReading {
    /// The offsets before the change.
    pub before: Offsets,
    /// The offsets after the change.
    pub after: Offsets,
    /// How often the wall clock has jumped since the fault began.
    #[serde(default, skip_serializing_if = "is_none")]
    pub jumps: u64,
    /// How often the node has used its wall clock since the fault began.
    #[serde(default, skip_serializing_if = "is_none")]
    pub stamps: u64,
    /// How many timers on the monotonic clock have expired since the fault began.
    #[serde(default, skip_serializing_if = "is_none")]
    pub timers: u64,
}

/// The disk operations that the fault affected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DiskCounts {
    /// Syncs that took longer than usual, or were not done before the heal.
    #[serde(skip_serializing_if = "is_none")]
    pub slowed: u64,
    /// Errors that the disk returned.
    #[serde(skip_serializing_if = "is_none")]
    pub errors: u64,
    /// Bytes that a failed sync should have made durable, and that are lost.
    #[serde(skip_serializing_if = "is_none")]
    pub lost: u64,
}

/// The evidence from either the injection or the heal of a fault. It is written to the history.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Evidence {
    /// The blocked traffic, by link.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<Link, LinkCounts>,
    /// Processes that exited.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deaths: Vec<ProcessExit>,
    /// Processes that were started again.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub births: Vec<ProcessStart>,
    /// The states of processes just before they were resumed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub found: Vec<ProcessState>,
    /// The states of processes after they were paused or resumed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub states: Vec<ProcessState>,
    /// The nodes that failed to restart.
    #[serde(rename = "refusals", skip_serializing_if = "Vec::is_empty")]
    pub startup_errors: Vec<StartupError>,
    /// The removal of members, by node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub removals: BTreeMap<NodeId, Removal>,
    /// New members, by node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub joinings: BTreeMap<NodeId, Joining>,
    /// Maps each node that transferred its leadership to the new leader.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub successors: BTreeMap<NodeId, String>,
    /// The data lost in a power failure or a wipe, by node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lost: BTreeMap<NodeId, Loss>,
    /// The flipped bit on each node. In the evidence of a heal, this only includes the bits that were read
    /// after the flip.
    #[serde(rename = "rotten", skip_serializing_if = "BTreeMap::is_empty")]
    pub flipped_bits: BTreeMap<NodeId, FlippedBit>,
    /// The affected messages, by link.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub packets: BTreeMap<Link, PacketCounts>,
    /// The affected TCP traffic, by link.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub connections: BTreeMap<Link, ConnectionCounts>,
    /// The clocks of affected nodes, before and after.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub clocks: BTreeMap<NodeId, ClockReading>,
    /// The affected disk operations, by node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<NodeId, DiskCounts>,
}
