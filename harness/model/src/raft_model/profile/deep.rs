//! The `deep` profiles, for occasional longer searches.

use super::super::milestone::Milestone;
use super::setups::{CLOCKS, ESTABLISHED, OFFERED, SWAP, UNREPLICATED_WRITE};
use super::{Budget, NONE, PLAIN, Profile};

/// Scenarios like those of `ci`, with larger budgets. They need about 15 minutes and 5 GB of memory.
pub const DEEP: &[Profile] = &[
    Profile {
        name: "three-candidates",
        description: "three elections from empty disks; links keep the order",
        in_order: true,
        budget: Budget { elections: 3, ..NONE },
        must_reach: &[Milestone::Leader, Milestone::TwoLeaders, Milestone::Deposed, Milestone::Overwritten],
        ..PLAIN
    },
    Profile {
        name: "two-crashes",
        description: "candidates compete, and two nodes crash, or one twice",
        in_order: true,
        instant_writes: false,
        observe_messages: true,
        budget: Budget { elections: 2, crashes: 2, ..NONE },
        must_reach: &[Milestone::Leader, Milestone::WriteLost, Milestone::WriteTorn, Milestone::Restarted],
        ..PLAIN
    },
    Profile {
        name: "busy-takeover",
        description: "a leader takes two writes while another node takes over; messages overtake each other",
        setup: ESTABLISHED,
        budget: Budget { elections: 1, writes: 2, ..NONE },
        must_reach: &[Milestone::WriteAnswered, Milestone::TwoLeaders, Milestone::Overwritten],
        ..PLAIN
    },
    Profile {
        name: "two-takeovers",
        description: "a leader takes a write while two other nodes take over, one after the other",
        setup: ESTABLISHED,
        in_order: true,
        budget: Budget { elections: 2, writes: 1, ..NONE },
        must_reach: &[Milestone::WriteAnswered, Milestone::TwoLeaders, Milestone::Overwritten],
        ..PLAIN
    },
    Profile {
        name: "crashing-takeover",
        description: "a leader takes two writes while another node takes over and a node crashes",
        setup: ESTABLISHED,
        in_order: true,
        instant_writes: false,
        observe_messages: true,
        budget: Budget { elections: 1, writes: 2, crashes: 1, ..NONE },
        must_reach: &[Milestone::WriteAnswered, Milestone::WriteLost, Milestone::Restarted],
        ..PLAIN
    },
    Profile {
        name: "busy-register",
        description: "clients write and read while another node takes over, and leaders send heartbeats",
        setup: ESTABLISHED,
        in_order: true,
        budget: Budget { elections: 1, writes: 1, reads: 2, heartbeats: 1, ..NONE },
        must_reach: &[Milestone::ReadAnswered, Milestone::WriteAnswered, Milestone::TwoLeaders],
        ..PLAIN
    },
    Profile {
        name: "three-rivals",
        description: "an old leader with entries of its own returns, and three leaders follow each other",
        setup: UNREPLICATED_WRITE,
        in_order: true,
        small_appends: true,
        budget: Budget { elections: 3, ..NONE },
        must_reach: &[Milestone::TwoLeaders, Milestone::Overwritten, Milestone::OldEntryCommitted],
        ..PLAIN
    },
    Profile {
        name: "five",
        description: "another node takes over from a leader of five nodes",
        nodes: 5,
        voters: 5,
        setup: ESTABLISHED,
        in_order: true,
        budget: Budget { elections: 1, ..NONE },
        must_reach: &[Milestone::TwoLeaders, Milestone::Deposed],
        ..PLAIN
    },
    Profile {
        name: "three-changes",
        description: "a leader changes one voter after another while another node takes over",
        setup: ESTABLISHED,
        in_order: true,
        nodes: 4,
        changes: &["+voter", "-1", "-3"],
        disconnected: &[(3, 4)],
        budget: Budget { elections: 1, changes: 2, ..NONE },
        must_reach: &[Milestone::Added, Milestone::Removed, Milestone::TwoLeaders, Milestone::Overwritten],
        ..PLAIN
    },
    Profile {
        name: "joint-anywhere",
        description: "a voter is replaced by a new one while another node takes over; all nodes are connected",
        setup: SWAP,
        in_order: true,
        nodes: 4,
        candidates: &[2],
        budget: Budget { elections: 1, ..NONE },
        must_reach: &[Milestone::Added, Milestone::Removed, Milestone::JointLeft, Milestone::Overwritten],
        ..PLAIN
    },
    Profile {
        name: "busy-install",
        description: "a node is offered a snapshot while another node takes over and takes a write, and a node crashes",
        setup: OFFERED,
        in_order: true,
        instant_writes: false,
        tail: Some(0),
        budget: Budget { elections: 1, snapshots: 1, writes: 1, crashes: 1, ..NONE },
        must_reach: &[
            Milestone::SnapshotInstalled,
            Milestone::Compacted,
            Milestone::WriteLost,
            Milestone::TwoLeaders,
        ],
        ..PLAIN
    },
    Profile {
        name: "busy-transfer",
        description: "a leader is asked to transfer leadership and takes a write, a third node starts an election, and a message is lost",
        setup: ESTABLISHED,
        in_order: true,
        budget: Budget { elections: 1, transfers: 1, writes: 1, losses: 1, ..NONE },
        must_reach: &[
            Milestone::Transferred,
            Milestone::TransferFailed,
            Milestone::TwoLeaders,
            Milestone::WriteAnswered,
        ],
        ..PLAIN
    },
    Profile {
        name: "busy-leases",
        description: "clients read by lease while time passes and another node takes over and takes a write",
        setup: ESTABLISHED,
        in_order: true,
        clocks: Some(CLOCKS),
        budget: Budget { elections: 1, writes: 1, reads: 1, heartbeats: 1, time: 2, ..NONE },
        must_reach: &[
            Milestone::LeaseRead,
            Milestone::ReadAnswered,
            Milestone::WriteAnswered,
            Milestone::TwoLeaders,
        ],
        ..PLAIN
    },
    Profile {
        name: "lease-and-transfer",
        description: "a leader that reads by lease is asked to transfer leadership while time passes",
        setup: ESTABLISHED,
        in_order: true,
        clocks: Some(CLOCKS),
        budget: Budget { transfers: 1, reads: 1, heartbeats: 1, time: 1, ..NONE },
        must_reach: &[
            Milestone::LeaseRead,
            Milestone::Transferred,
            Milestone::TransferFailed,
            Milestone::TwoLeaders,
        ],
        ..PLAIN
    },
];
