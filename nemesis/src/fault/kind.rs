//! The kinds of fault, and the table of their properties.
//!
//! A *generic* kind, such as `kill`, means the same on every system. The harness injects it through a
//! [`Target`](crate::Target), and a system or role says whether it allows the kind. The other kinds run the
//! system's own commands or intercept its requests.
//!
//! The search weights favor faults that change the leader, because those find the most bugs. Member
//! replacements and flipped bits come next, because they reach code that no other fault does.

use strum::{Display, IntoStaticStr, VariantArray};

use super::at_request::RequestFault;
use super::effect::{self, Effect};
use super::properties::Capability::{
    Admin, Clocks, DiskErrors, Disks, Erasure, Links, Processes, TrafficShaping,
};
use super::properties::{Outage, Properties};
use super::{NodeFault, Pace, Skew};
use crate::span::Shift;

/// A kind of fault, as named on the command line and in schedules.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Display, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Kind {
    /// Links between nodes are cut.
    Partition,
    /// Processes are killed.
    Kill,
    /// Processes are stopped for a while.
    Pause,
    /// Nodes lose power, which discards unsynced data.
    Power,
    /// Messages are delayed, lost, duplicated, or reordered.
    Packets,
    /// Clocks are wrong.
    Clock,
    /// Disks are slow.
    SlowDisk,
    /// Disks are full.
    FullDisk,
    /// A sync fails.
    FailedSync,
    /// One bit on a disk is flipped.
    BitFlip,
    /// A disk loses all data.
    Wipe,
    /// Processes are shut down and restarted.
    Restart,
    /// Members are replaced by new ones.
    Membership,
    /// Leaders are asked to transfer their leadership.
    Transfer,

    // The generic kinds end here. The remaining kinds depend on the system under test.
    /// Nodes run one of the system's maintenance commands.
    Maintenance,
    /// The response to one request is lost.
    LoseResponse,
    /// One request is lost.
    LoseRequest,
    /// One request arrives late.
    DelayRequest,
    /// A system file defines the fault. See [`Fault::name`](crate::Fault::name) for its name.
    Custom,
}

const DEFAULTS: Properties = Properties {
    description: "",
    needs: &[],
    search_weight: 1,
    may_need_repair: false,
    min_nodes: 1,
    outage: Outage::None,
    node_fault: None,
    millis: (300, 3_000),
    evidence: |_| Effect::NotObserved("this kind of fault collects no evidence".to_owned()),
    noun: ["", ""],
    inject: ["", ""],
    heal: None,
    diagnosis: None,
};

/// The defaults for faults that terminate a process and restart it at the heal.
const RESTARTS: Properties =
    Properties { outage: Outage::Restarted, millis: (50, 3_000), heal: Some("Restart {them}"), ..DEFAULTS };

impl Kind {
    /// Returns this kind's row in the table of faults.
    #[expect(clippy::too_many_lines, reason = "it is a table")]
    pub(crate) fn properties(self) -> Properties {
        match self {
            Kind::Partition => Properties {
                description: "links between nodes are cut, so traffic is held back or refused",
                needs: &[Links],
                search_weight: 6,
                min_nodes: 2,
                millis: (200, 5_000),
                evidence: effect::partition,
                noun: ["partition", "partitions"],
                inject: ["cut {target}", "cut {target}"],
                heal: Some("Heal the partition"),
                diagnosis: Some("{span}, a partition cut {target}"),
                ..DEFAULTS
            },
            Kind::Kill => Properties {
                description: "processes are killed (SIGKILL), and restarted with their data",
                needs: &[Processes],
                search_weight: 6,
                node_fault: Some(NodeFault::Kill),
                evidence: effect::kill,
                noun: ["kill", "kills"],
                inject: ["kill {target}", "killed {target}"],
                diagnosis: Some("{target} {were} killed {when}{restart}"),
                ..RESTARTS
            },
            Kind::Pause => Properties {
                description: "processes are suspended (SIGSTOP), and later resume as if no time had passed",
                needs: &[Processes],
                search_weight: 2,
                outage: Outage::Suspended,
                node_fault: Some(NodeFault::Pause),
                millis: (120, 3_000),
                evidence: effect::pause,
                noun: ["pause", "pauses"],
                inject: ["pause {target}", "paused {target}"],
                heal: Some("Resume {them}"),
                diagnosis: Some("{target} {were} paused {span}"),
                ..DEFAULTS
            },
            Kind::Power => Properties {
                description: "nodes lose power, and with it all unsynced data",
                needs: &[Processes, Disks],
                search_weight: 4,
                node_fault: Some(NodeFault::Power),
                evidence: effect::power,
                noun: ["power failure", "power failures"],
                inject: ["cut the power to {target}", "cut the power to {target}"],
                diagnosis: Some("{target} lost power at {confirmed}{restart}"),
                ..RESTARTS
            },
            Kind::Packets => Properties {
                description: "messages are delayed, lost, duplicated and reordered",
                needs: &[Links, TrafficShaping],
                min_nodes: 2,
                millis: (500, 8_000),
                evidence: effect::packets,
                noun: ["slow or lossy link", "slow or lossy links"],
                inject: ["degrade {target}", "degraded {target}"],
                heal: Some("Restore the network"),
                diagnosis: Some("{span}, traffic was delayed or disturbed on {target}"),
                ..DEFAULTS
            },
            Kind::Clock => Properties {
                description: "clocks jump, drift, or jump back and forth",
                needs: &[Clocks],
                node_fault: Some(NodeFault::Clock(Skew::Jump { by: Shift::millis(10_000) })),
                millis: (500, 8_000),
                evidence: effect::clock,
                noun: ["wrong clock", "wrong clocks"],
                inject: ["skew the clock of {target}", "skewed the clock of {target}"],
                heal: Some("Reset the clock"),
                diagnosis: Some("{target} had a wrong clock {span}"),
                ..DEFAULTS
            },
            Kind::SlowDisk => Properties {
                description: "disk syncs are slow, or hang",
                needs: &[Disks, DiskErrors],
                node_fault: Some(NodeFault::SlowDisk(Pace::Stuck)),
                millis: (200, 5_000),
                evidence: effect::slow_disk,
                noun: ["slow disk", "slow disks"],
                inject: ["slow down the disk of {target}", "slowed down the disk of {target}"],
                heal: Some("Restore its speed"),
                diagnosis: Some("{target} had a slow disk {span}"),
                ..DEFAULTS
            },
            Kind::FullDisk => Properties {
                description: "disks fill up, so nodes must halt",
                needs: &[Disks, DiskErrors],
                may_need_repair: true,
                outage: Outage::MayExit,
                node_fault: Some(NodeFault::FullDisk),
                evidence: effect::full_disk,
                noun: ["full disk", "full disks"],
                inject: ["fill the disk of {target}", "filled the disk of {target}"],
                heal: Some("Free the space"),
                diagnosis: Some("{target} had a full disk {span}"),
                ..DEFAULTS
            },
            Kind::FailedSync => Properties {
                description: "one disk sync fails and its data is lost, so nodes must halt",
                needs: &[Disks, DiskErrors],
                may_need_repair: true,
                outage: Outage::MayExit,
                node_fault: Some(NodeFault::FailedSync),
                evidence: effect::failed_sync,
                noun: ["failed sync", "failed syncs"],
                inject: ["make fsync fail on {target}", "made fsync fail on {target}"],
                heal: Some("Repair the disk"),
                diagnosis: Some("{span}, syncs were made to fail on {target}"),
                ..DEFAULTS
            },
            Kind::BitFlip => Properties {
                description: "nodes are killed and one bit on their disks is flipped; a node may then fail \
                              to start, but must not serve wrong data",
                needs: &[Processes, Disks, DiskErrors],
                search_weight: 3,
                may_need_repair: true,
                min_nodes: 3,
                node_fault: Some(NodeFault::BitFlip),
                evidence: effect::bit_flip,
                noun: ["flipped bit", "flipped bits"],
                inject: ["flip a bit on the disk of {target}", "flipped a bit on the disk of {target}"],
                heal: Some("Restart the {nodes}"),
                diagnosis: Some("{target} {were} killed {when}{restart} with a flipped bit on disk"),
                ..RESTARTS
            },
            Kind::Wipe => Properties {
                description: "nodes are killed and restarted with empty disks; Raft does not tolerate that, \
                              so `all` omits it",
                needs: &[Processes, Erasure],
                may_need_repair: true,
                node_fault: Some(NodeFault::Wipe),
                evidence: effect::wipe,
                noun: ["wiped disk", "wiped disks"],
                inject: ["wipe the disk of {target}", "wiped the disk of {target}"],
                heal: Some("Restart the {nodes}"),
                diagnosis: Some("{target} {were} killed and wiped {when}{restart}"),
                ..RESTARTS
            },
            Kind::Restart => Properties {
                description: "processes are shut down gracefully (SIGTERM), and restarted",
                needs: &[Processes],
                node_fault: Some(NodeFault::Restart),
                evidence: effect::restart,
                noun: ["orderly restart", "orderly restarts"],
                inject: ["stop {target} cleanly", "stopped {target} cleanly"],
                diagnosis: Some("{target} {were} shut down {when}{restart}"),
                ..RESTARTS
            },
            Kind::Membership => Properties {
                description: "a member is removed from the cluster, and replaced by a new one with an empty \
                              disk",
                needs: &[Processes, Erasure, Admin],
                search_weight: 3,
                min_nodes: 3,
                outage: Outage::Replaced,
                evidence: effect::membership,
                noun: ["change of members", "changes of members"],
                inject: ["remove {target} from the cluster", "removed {target} from the cluster"],
                heal: Some("Add a replacement"),
                ..DEFAULTS
            },
            Kind::Transfer => Properties {
                description: "the leader is asked to transfer leadership to another member",
                needs: &[Admin],
                min_nodes: 2,
                node_fault: Some(NodeFault::Transfer),
                evidence: effect::transfer,
                noun: ["leadership transfer", "leadership transfers"],
                inject: [
                    "ask {target} to hand over the leadership",
                    "asked {target} to hand over the leadership",
                ],
                diagnosis: Some("{target} {were} asked to transfer the leadership at {began}"),
                ..DEFAULTS
            },
            Kind::Maintenance => Properties {
                description: "nodes run one of the system's maintenance commands, such as a compaction; \
                              `all` omits it",
                needs: &[Admin],
                search_weight: 4,
                node_fault: Some(NodeFault::Maintenance(None)),
                noun: ["maintenance command", "maintenance commands"],
                inject: ["run maintenance on {target}", "ran maintenance on {target}"],
                diagnosis: Some("maintenance began on {target} at {began}"),
                ..DEFAULTS
            },
            Kind::LoseResponse => Properties {
                description: "a request to another role is executed, but its response is lost; \
                              `all` omits it",
                needs: &[Links],
                node_fault: Some(NodeFault::Request(RequestFault::LoseResponse)),
                noun: ["lost response", "lost responses"],
                inject: ["lose the response to {target}", "lost a response to {target}"],
                ..DEFAULTS
            },
            Kind::LoseRequest => Properties {
                description: "a request to another role is lost; `all` omits it",
                needs: &[Links],
                node_fault: Some(NodeFault::Request(RequestFault::LoseRequest)),
                noun: ["lost request", "lost requests"],
                inject: ["lose the request from {target}", "lost a request from {target}"],
                ..DEFAULTS
            },
            Kind::DelayRequest => Properties {
                description: "a request to another role arrives late; `all` omits it",
                needs: &[Links],
                node_fault: Some(NodeFault::Request(RequestFault::DelayRequest)),
                noun: ["delayed request", "delayed requests"],
                inject: ["delay the request from {target}", "delayed a request from {target}"],
                heal: Some("Deliver it"),
                ..DEFAULTS
            },
            Kind::Custom => Properties {
                description: "the system file's commands inject and heal the fault",
                search_weight: 2,
                noun: ["custom fault", "custom faults"],
                inject: ["inject a custom fault into {target}", "injected a custom fault into {target}"],
                heal: Some("Heal it"),
                ..DEFAULTS
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_complete() {
        for &kind in Kind::VARIANTS {
            let row = kind.properties();
            assert!(![row.description, row.noun[0], row.noun[1]].contains(&""), "{kind}");
            assert!(row.inject.iter().all(|words| words.contains("{target}")), "{kind}");
            assert!(!row.needs.is_empty() || kind == Kind::Custom, "{kind}");
            assert!(row.node_fault.is_none_or(|node_fault| node_fault.kind() == kind), "{kind}");
        }
    }
}
