//! The `ci` profiles, which are small enough for every build.

use super::super::milestone::Milestone;
use super::setups::{
    AWAY, CLOCKS, ESTABLISHED, FIGURE_8, OFFERED, RIVAL_CHANGES, SWAP, SWAP_ITSELF, UNREPLICATED_WRITE,
};
use super::{Budget, NONE, PLAIN, Profile};

/// The profiles of `--bounds ci`. Together, they take about a minute on two cores.
pub const CI: &[Profile] = &[
    Profile {
        name: "elections",
        description: "candidates compete from empty disks; the invariants check the votes",
        observe_messages: true,
        budget: Budget { elections: 2, ..NONE },
        must_reach: &[Milestone::Leader, Milestone::TwoLeaders, Milestone::Deposed],
        ..PLAIN
    },
    Profile {
        name: "crashing-elections",
        description: "candidates compete and crash; writes in progress are lost or torn",
        in_order: true,
        instant_writes: false,
        budget: Budget { elections: 2, crashes: 1, ..NONE },
        must_reach: &[Milestone::Leader, Milestone::WriteLost, Milestone::WriteTorn, Milestone::Restarted],
        ..PLAIN
    },
    Profile {
        name: "overtaking",
        description: "a leader takes two writes; messages overtake each other and are duplicated",
        setup: ESTABLISHED,
        budget: Budget { writes: 2, duplicates: 1, ..NONE },
        must_reach: &[Milestone::WriteAnswered, Milestone::Duplicated],
        ..PLAIN
    },
    Profile {
        name: "takeover",
        description: "a leader takes a write while another node takes over; messages overtake each other",
        setup: ESTABLISHED,
        budget: Budget { elections: 1, writes: 1, heartbeats: 1, ..NONE },
        must_reach: &[Milestone::WriteAnswered, Milestone::TwoLeaders, Milestone::Overwritten],
        ..PLAIN
    },
    Profile {
        name: "crashing-writes",
        description: "a leader takes a write while another node takes over, and a node crashes; the invariants check acknowledgements",
        observe_messages: true,
        setup: ESTABLISHED,
        instant_writes: false,
        in_order: true,
        budget: Budget { elections: 1, writes: 1, crashes: 1, ..NONE },
        must_reach: &[Milestone::WriteAnswered, Milestone::WriteLost, Milestone::Restarted],
        ..PLAIN
    },
    Profile {
        name: "reads",
        description: "clients read while another node takes over",
        setup: ESTABLISHED,
        in_order: true,
        budget: Budget { elections: 1, reads: 2, heartbeats: 1, ..NONE },
        must_reach: &[Milestone::ReadAnswered, Milestone::TwoLeaders],
        ..PLAIN
    },
    Profile {
        name: "register",
        description: "a client writes and another reads while another node takes over",
        setup: ESTABLISHED,
        in_order: true,
        budget: Budget { elections: 1, writes: 1, reads: 1, ..NONE },
        must_reach: &[Milestone::ReadAnswered, Milestone::WriteAnswered, Milestone::TwoLeaders],
        ..PLAIN
    },
    Profile {
        name: "sent-on",
        description: "clients send ops to followers, which forward them; a message is lost",
        setup: ESTABLISHED,
        in_order: true,
        ask_any_node: true,
        budget: Budget { writes: 1, reads: 1, heartbeats: 1, losses: 1, ..NONE },
        must_reach: &[
            Milestone::Forwarded,
            Milestone::ReadAnswered,
            Milestone::WriteAnswered,
            Milestone::Lost,
        ],
        ..PLAIN
    },
    Profile {
        name: "rivals",
        description: "an old leader with entries of its own returns while another leads",
        setup: UNREPLICATED_WRITE,
        in_order: true,
        budget: Budget { elections: 2, writes: 1, ..NONE },
        must_reach: &[Milestone::TwoLeaders, Milestone::Overwritten, Milestone::OldEntryCommitted],
        ..PLAIN
    },
    Profile {
        name: "figure-8",
        description: "two old leaders, each with an entry of its own, are elected again in turn (Figure 8 of the Raft paper)",
        setup: FIGURE_8,
        in_order: true,
        small_appends: true,
        budget: Budget { elections: 2, ..NONE },
        must_reach: &[Milestone::TwoLeaders, Milestone::Overwritten, Milestone::OldEntryCommitted],
        ..PLAIN
    },
    Profile {
        name: "one-voter",
        description: "a leader adds or removes one voter, itself or another, while another node takes over",
        setup: ESTABLISHED,
        in_order: true,
        nodes: 4,
        changes: &["+voter", "-1", "-3"],
        budget: Budget { elections: 1, changes: 1, ..NONE },
        must_reach: &[Milestone::Added, Milestone::Removed, Milestone::TwoLeaders, Milestone::Overwritten],
        ..PLAIN
    },
    Profile {
        name: "two-changes",
        description: "a leader is asked for two changes of one voter each, and for its own removal",
        setup: ESTABLISHED,
        in_order: true,
        nodes: 4,
        changes: &["+voter", "-1", "-3"],
        budget: Budget { changes: 2, ..NONE },
        must_reach: &[Milestone::Added, Milestone::Removed],
        ..PLAIN
    },
    Profile {
        name: "rival-changes",
        description: "two leaders each change one voter of the same members, with different results",
        setup: RIVAL_CHANGES,
        in_order: true,
        nodes: 5,
        voters: 4,
        changes: &["-1"],
        disconnected: &[(1, 2), (1, 3), (5, 2), (5, 3)],
        budget: Budget { elections: 1, changes: 1, ..NONE },
        must_reach: &[Milestone::Removed, Milestone::TwoLeaders, Milestone::OldEntryCommitted],
        ..PLAIN
    },
    Profile {
        name: "joint",
        description: "a leader replaces a voter by a new one while another node takes over",
        setup: SWAP,
        in_order: true,
        nodes: 4,
        disconnected: &[(2, 4), (3, 4)],
        budget: Budget { elections: 1, ..NONE },
        must_reach: &[Milestone::Added, Milestone::Removed, Milestone::JointLeft, Milestone::Overwritten],
        ..PLAIN
    },
    Profile {
        name: "joint-leaving",
        description: "a leader replaces itself by a new voter while another node takes over",
        setup: SWAP_ITSELF,
        in_order: true,
        nodes: 4,
        disconnected: &[(2, 4), (3, 4)],
        budget: Budget { elections: 1, ..NONE },
        must_reach: &[Milestone::Added, Milestone::Removed, Milestone::JointLeft, Milestone::Overwritten],
        ..PLAIN
    },
    Profile {
        name: "crashing-joint",
        description: "a voter is replaced by a new one, another node takes over, and a node crashes",
        setup: SWAP,
        in_order: true,
        instant_writes: false,
        nodes: 4,
        disconnected: &[(2, 4), (3, 4)],
        candidates: &[2],
        budget: Budget { elections: 1, crashes: 1, ..NONE },
        must_reach: &[Milestone::JointLeft, Milestone::WriteLost, Milestone::Restarted],
        ..PLAIN
    },
    Profile {
        name: "learner",
        description: "a leader of two voters adds a learner, promotes it and takes a write",
        setup: ESTABLISHED,
        in_order: true,
        voters: 2,
        changes: &["+learner", "promote=3"],
        budget: Budget { elections: 1, changes: 2, writes: 1, ..NONE },
        must_reach: &[Milestone::Added, Milestone::Promoted, Milestone::WriteAnswered, Milestone::Deposed],
        ..PLAIN
    },
    Profile {
        name: "compaction",
        description: "nodes take snapshots while a follower lacks a write, and another node takes over",
        setup: AWAY,
        in_order: true,
        tail: Some(0),
        budget: Budget { elections: 1, snapshots: 2, heartbeats: 1, ..NONE },
        must_reach: &[Milestone::Compacted, Milestone::SnapshotInstalled, Milestone::TwoLeaders],
        ..PLAIN
    },
    Profile {
        name: "install",
        description: "a node is offered a snapshot while another node takes over and takes a write",
        setup: OFFERED,
        in_order: true,
        tail: Some(0),
        budget: Budget { elections: 1, writes: 1, heartbeats: 1, ..NONE },
        must_reach: &[Milestone::SnapshotInstalled, Milestone::TwoLeaders, Milestone::WriteAnswered],
        ..PLAIN
    },
    Profile {
        name: "crashing-install",
        description: "a node fetches a snapshot while the leader takes a write, and a node crashes",
        setup: OFFERED,
        in_order: true,
        instant_writes: false,
        observe_messages: true,
        tail: Some(0),
        budget: Budget { snapshots: 1, writes: 1, heartbeats: 1, crashes: 1, ..NONE },
        must_reach: &[
            Milestone::SnapshotInstalled,
            Milestone::Compacted,
            Milestone::WriteLost,
            Milestone::Restarted,
        ],
        ..PLAIN
    },
    Profile {
        name: "transfer",
        description: "a leader is asked to transfer leadership, and a third node starts an election; a message is lost",
        setup: ESTABLISHED,
        in_order: true,
        budget: Budget { elections: 1, transfers: 1, losses: 1, ..NONE },
        must_reach: &[
            Milestone::Transferred,
            Milestone::TransferFailed,
            Milestone::TwoLeaders,
            Milestone::Lost,
        ],
        ..PLAIN
    },
    Profile {
        name: "transfer-writes",
        description: "a leader is asked for a write and to transfer leadership; a message is lost",
        setup: ESTABLISHED,
        in_order: true,
        budget: Budget { transfers: 1, writes: 1, losses: 1, ..NONE },
        must_reach: &[Milestone::Transferred, Milestone::TransferFailed, Milestone::WriteAnswered],
        ..PLAIN
    },
    Profile {
        name: "deaf-leader",
        description: "a leader takes a write, and another node may take over; then a leader sends, but receives no messages",
        setup: ESTABLISHED,
        in_order: true,
        with_deaf_leader: true,
        budget: Budget { elections: 1, writes: 1, ..NONE },
        must_reach: &[Milestone::WriteAnswered, Milestone::TwoLeaders],
        ..PLAIN
    },
    Profile {
        name: "leases",
        description: "a client reads by lease while time passes and another node takes over",
        setup: ESTABLISHED,
        in_order: true,
        clocks: Some(CLOCKS),
        budget: Budget { elections: 1, reads: 1, heartbeats: 1, time: 2, ..NONE },
        must_reach: &[Milestone::LeaseRead, Milestone::ReadAnswered, Milestone::TwoLeaders],
        ..PLAIN
    },
];
