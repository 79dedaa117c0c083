//! The table of the kinds of fault.
//!
//! The first rows are in the order of [`Kind`](crate::Kind). A kind without a variant in that enum is
//! a row at the end. It targets nodes, and reaches the engine as an
//! [`AnyFault`](crate::AnyFault).
//!
//! The search weights favor faults that change the leader, because those find the most bugs. Member
//! replacements and flipped bits come next, because they reach code that no other fault does.

use super::at_request::RequestFault;
use super::effect::{self, Effect};
use super::spec::Capability::{Admin, Clocks, DiskErrors, Disks, Erasure, Links, Processes, TrafficShaping};
use super::spec::{KindSpec, MAINTENANCE, Outage};
use super::{Harm, Pace, Skew};
use crate::span::Shift;

const DEFAULTS: KindSpec = KindSpec {
    name: "",
    description: "",
    needs: &[],
    search_weight: 1,
    may_need_repair: false,
    min_nodes: 1,
    outage: Outage::None,
    harm: None,
    millis: (300, 3_000),
    evidence: |_| Effect::NotObserved("this kind of fault collects no evidence".to_owned()),
    noun: ["", ""],
    inject: ["", ""],
    heal: None,
    diagnosis: None,
};

/// The defaults for faults that terminate a process and restart it at the heal.
const RESTARTS: KindSpec =
    KindSpec { outage: Outage::Restarted, millis: (50, 3_000), heal: Some("Restart {them}"), ..DEFAULTS };

pub(super) static TABLE: &[KindSpec] = &[
    KindSpec {
        name: "partition",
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
    KindSpec {
        name: "kill",
        description: "processes are killed (SIGKILL), and restarted with their data",
        needs: &[Processes],
        search_weight: 6,
        harm: Some(Harm::Kill),
        evidence: effect::kill,
        noun: ["kill", "kills"],
        inject: ["kill {target}", "killed {target}"],
        diagnosis: Some("{target} {were} killed {when}{restart}"),
        ..RESTARTS
    },
    KindSpec {
        name: "pause",
        description: "processes are suspended (SIGSTOP), and later resume as if no time had passed",
        needs: &[Processes],
        search_weight: 2,
        outage: Outage::Suspended,
        harm: Some(Harm::Pause),
        millis: (120, 3_000),
        evidence: effect::pause,
        noun: ["pause", "pauses"],
        inject: ["pause {target}", "paused {target}"],
        heal: Some("Resume {them}"),
        diagnosis: Some("{target} {were} paused {span}"),
        ..DEFAULTS
    },
    KindSpec {
        name: "power",
        description: "nodes lose power, and with it all unsynced data",
        needs: &[Processes, Disks],
        search_weight: 4,
        harm: Some(Harm::Power),
        evidence: effect::power,
        noun: ["power failure", "power failures"],
        inject: ["cut the power to {target}", "cut the power to {target}"],
        diagnosis: Some("{target} lost power at {confirmed}{restart}"),
        ..RESTARTS
    },
    KindSpec {
        name: "packets",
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
    KindSpec {
        name: "clock",
        description: "clocks jump, drift, or jump back and forth",
        needs: &[Clocks],
        harm: Some(Harm::Clock(Skew::Jump { by: Shift::millis(10_000) })),
        millis: (500, 8_000),
        evidence: effect::clock,
        noun: ["wrong clock", "wrong clocks"],
        inject: ["skew the clock of {target}", "skewed the clock of {target}"],
        heal: Some("Reset the clock"),
        diagnosis: Some("{target} had a wrong clock {span}"),
        ..DEFAULTS
    },
    KindSpec {
        name: "slow-disk",
        description: "disk syncs are slow, or hang",
        needs: &[Disks, DiskErrors],
        harm: Some(Harm::SlowDisk(Pace::Stuck)),
        millis: (200, 5_000),
        evidence: effect::slow_disk,
        noun: ["slow disk", "slow disks"],
        inject: ["slow down the disk of {target}", "slowed down the disk of {target}"],
        heal: Some("Restore its speed"),
        diagnosis: Some("{target} had a slow disk {span}"),
        ..DEFAULTS
    },
    KindSpec {
        name: "full-disk",
        description: "disks fill up, so nodes must halt",
        needs: &[Disks, DiskErrors],
        may_need_repair: true,
        outage: Outage::MayExit,
        harm: Some(Harm::FullDisk),
        evidence: effect::full_disk,
        noun: ["full disk", "full disks"],
        inject: ["fill the disk of {target}", "filled the disk of {target}"],
        heal: Some("Free the space"),
        diagnosis: Some("{target} had a full disk {span}"),
        ..DEFAULTS
    },
    KindSpec {
        name: "failed-sync",
        description: "one disk sync fails and its data is lost, so nodes must halt",
        needs: &[Disks, DiskErrors],
        may_need_repair: true,
        outage: Outage::MayExit,
        harm: Some(Harm::FailedSync),
        evidence: effect::failed_sync,
        noun: ["failed sync", "failed syncs"],
        inject: ["make fsync fail on {target}", "made fsync fail on {target}"],
        heal: Some("Repair the disk"),
        diagnosis: Some("{span}, syncs were made to fail on {target}"),
        ..DEFAULTS
    },
    KindSpec {
        name: "bit-flip",
        description: "nodes are killed and one bit on their disks is flipped; a node may then fail to \
                      start, but must not serve wrong data",
        needs: &[Processes, Disks, DiskErrors],
        search_weight: 3,
        may_need_repair: true,
        min_nodes: 3,
        harm: Some(Harm::BitFlip),
        evidence: effect::bit_flip,
        noun: ["flipped bit", "flipped bits"],
        inject: ["flip a bit on the disk of {target}", "flipped a bit on the disk of {target}"],
        heal: Some("Restart the {nodes}"),
        diagnosis: Some("{target} {were} killed {when}{restart} with a flipped bit on disk"),
        ..RESTARTS
    },
    KindSpec {
        name: "wipe",
        description: "nodes are killed and restarted with empty disks; Raft does not tolerate that, so \
                      `all` omits it",
        needs: &[Processes, Erasure],
        may_need_repair: true,
        harm: Some(Harm::Wipe),
        evidence: effect::wipe,
        noun: ["wiped disk", "wiped disks"],
        inject: ["wipe the disk of {target}", "wiped the disk of {target}"],
        heal: Some("Restart the {nodes}"),
        diagnosis: Some("{target} {were} killed and wiped {when}{restart}"),
        ..RESTARTS
    },
    KindSpec {
        name: "restart",
        description: "processes are shut down gracefully (SIGTERM), and restarted",
        needs: &[Processes],
        harm: Some(Harm::Restart),
        evidence: effect::restart,
        noun: ["orderly restart", "orderly restarts"],
        inject: ["stop {target} cleanly", "stopped {target} cleanly"],
        diagnosis: Some("{target} {were} shut down {when}{restart}"),
        ..RESTARTS
    },
    KindSpec {
        name: "membership",
        description: "a member is removed from the cluster, and replaced by a new one with an empty disk",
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
    KindSpec {
        name: "transfer",
        description: "the leader is asked to transfer leadership to another member",
        needs: &[Admin],
        min_nodes: 2,
        harm: Some(Harm::Transfer),
        evidence: effect::transfer,
        noun: ["leadership transfer", "leadership transfers"],
        inject: ["ask {target} to hand over the leadership", "asked {target} to hand over the leadership"],
        diagnosis: Some("{target} {were} asked to transfer the leadership at {began}"),
        ..DEFAULTS
    },
    KindSpec {
        name: MAINTENANCE,
        description: "nodes run one of the system's maintenance commands, such as a compaction; `all` omits it",
        needs: &[Admin],
        search_weight: 4,
        noun: ["maintenance command", "maintenance commands"],
        inject: ["run maintenance on {target}", "ran maintenance on {target}"],
        diagnosis: Some("maintenance began on {target} at {began}"),
        ..DEFAULTS
    },
    KindSpec {
        name: RequestFault::LoseResponse.name(),
        description: "a request to another role is executed, but its response is lost; `all` omits it",
        needs: &[Links],
        noun: ["lost response", "lost responses"],
        inject: ["lose the response to {target}", "lost a response to {target}"],
        ..DEFAULTS
    },
    KindSpec {
        name: RequestFault::LoseRequest.name(),
        description: "a request to another role is lost; `all` omits it",
        needs: &[Links],
        noun: ["lost request", "lost requests"],
        inject: ["lose the request from {target}", "lost a request from {target}"],
        ..DEFAULTS
    },
    KindSpec {
        name: RequestFault::DelayRequest.name(),
        description: "a request to another role arrives late; `all` omits it",
        needs: &[Links],
        noun: ["delayed request", "delayed requests"],
        inject: ["delay the request from {target}", "delayed a request from {target}"],
        heal: Some("Deliver it"),
        ..DEFAULTS
    },
    #[cfg(test)]
    tests::READ_ONLY,
];

#[cfg(test)]
mod tests;
