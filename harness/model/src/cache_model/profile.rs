//! Search profiles for the cache. A profile limits how often each event may happen.

use super::milestone::Milestone;

/// The remaining number of times that each kind of event may happen in an execution.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Budget {
    /// Event loop passes in which a process serves clients.
    pub passes: u8,
    /// Client writes.
    pub writes: u8,
    /// Changes to a shard's primary or members, proposed by a node other than its current primary.
    pub changes: u8,
    /// Transfers of a shard's data to a node that isn't a member yet.
    pub copies: u8,
    /// Handovers of a shard to another primary.
    pub handovers: u8,
    /// Restarts of processes.
    pub restarts: u8,
    /// Empty batches, which serve as heartbeats.
    pub beats: u8,
    /// Clock jumps that take one node to the keys' expiry time.
    pub expiries: u8,
    /// Proposals that are lost, or committed twice.
    pub repeats: u8,
}

/// The bounds of a search: the initial state, and the events that may follow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Profile {
    /// The profile's name on the command line.
    pub name: &'static str,
    /// A one-sentence description of the scenario.
    pub description: &'static str,
    /// The number of shards: one or two.
    pub shards: usize,
    /// Whether written values expire.
    pub expires: bool,
    /// True if processes may crash at any time. Otherwise, they crash only when every shard has another copy.
    pub ends_any_time: bool,
    /// True if a member may take over a shard by force, even though that leaves the shard with fewer than two
    /// members.
    pub forces: bool,
    /// A script of [`Step`](super::Step)s, one per line, that builds the search's initial state.
    pub setup: &'static str,
    /// The limits on events after the setup.
    pub budget: Budget,
    /// The situations that must occur, or the verdict is unknown.
    pub must_reach: &'static [Milestone],
}

const NONE: Budget = Budget {
    passes: 0,
    writes: 0,
    changes: 0,
    copies: 0,
    handovers: 0,
    restarts: 0,
    beats: 0,
    expiries: 0,
    repeats: 0,
};

const PLAIN: Profile = Profile {
    name: "",
    description: "",
    shards: 1,
    expires: false,
    ends_any_time: false,
    forces: false,
    setup: "",
    budget: NONE,
    must_reach: &[Milestone::Answered],
};

/// The profiles of `--bounds ci`.
pub const CI: &[Profile] = &[
    Profile {
        name: "takeover",
        description: "the primary is replaced while it serves clients",
        budget: Budget { passes: 2, writes: 2, changes: 1, beats: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Takeover, Milestone::Void],
        ..PLAIN
    },
    Profile {
        name: "two-shards",
        description: "two shards share batches and change their primaries",
        shards: 2,
        budget: Budget { passes: 1, writes: 2, changes: 2, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Takeover, Milestone::Void],
        ..PLAIN
    },
    Profile {
        name: "rival-numbers",
        description: "the new primary has sent more batches than the old one",
        setup: "n3 beats\n\
                  rest\n\
                  n3 beats\n\
                  rest",
        budget: Budget { passes: 1, writes: 1, changes: 1, beats: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Takeover, Milestone::Void],
        ..PLAIN
    },
    Profile {
        name: "restart",
        description: "a process ends, and its successor gets a copy",
        budget: Budget { passes: 1, writes: 1, restarts: 1, copies: 1, repeats: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Restarted, Milestone::Added],
        ..PLAIN
    },
    Profile {
        name: "restarts",
        description: "a process ends twice, or members are removed in between",
        budget: Budget { restarts: 2, changes: 1, repeats: 1, ..NONE },
        must_reach: &[Milestone::Restarted, Milestone::Takeover],
        ..PLAIN
    },
    Profile {
        name: "copy",
        description: "a node gets a copy while clients write to the shard",
        setup: "change 0 n1 011\n\
                  rest",
        budget: Budget { passes: 2, writes: 2, copies: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Added],
        ..PLAIN
    },
    Profile {
        name: "copied",
        description: "a node has a copy and is proposed as a member, and the primary is replaced",
        setup: "change 0 n1 011\n\
                  rest\n\
                  n1 copies 0 n3\n\
                  rest",
        budget: Budget { passes: 2, writes: 1, changes: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Added, Milestone::Takeover],
        ..PLAIN
    },
    Profile {
        name: "failed-proposal",
        description: "the proposal to add a node that has a copy has failed",
        setup: "change 0 n1 011\n\
                  rest\n\
                  n1 copies 0 n3\n\
                  rest\n\
                  n1 adds 0\n\
                  change 0 n1 011\n\
                  n1 learns\n\
                  commit 0",
        budget: Budget { passes: 2, writes: 1, changes: 1, copies: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Added],
        ..PLAIN
    },
    Profile {
        name: "late-addition",
        description: "a node restarts while the proposal to add it is under way",
        setup: "change 0 n1 011\n\
                  rest\n\
                  n1 copies 0 n3\n\
                  rest\n\
                  n1 adds 0",
        budget: Budget { restarts: 1, repeats: 1, ..NONE },
        must_reach: &[Milestone::Restarted, Milestone::Added],
        ..PLAIN
    },
    Profile {
        name: "handover",
        description: "a shard is handed over, and the next primary is replaced",
        setup: "n1 hands-over 0 n2\n\
                  n1 proposes-handover 0\n\
                  commit 0",
        budget: Budget { passes: 2, writes: 2, changes: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Takeover],
        ..PLAIN
    },
    Profile {
        name: "late-record",
        description: "a record arrives when its primary leads for the second time",
        setup: "n1 asked write -\n\
                  change 0 n2 110\n\
                  rest except n1 n3\n\
                  n2 asked write -\n\
                  n2 copies 0 n1\n\
                  rest except n1 n3\n\
                  n2 adds 0\n\
                  rest except n1 n3\n\
                  n2 hands-over 0 n1\n\
                  n2 proposes-handover 0\n\
                  rest except n1 n3",
        budget: Budget { passes: 2, writes: 1, changes: 1, ..NONE },
        must_reach: &[Milestone::Answered],
        ..PLAIN
    },
    Profile {
        name: "expiry",
        description: "keys expire while primaries change",
        expires: true,
        setup: "n1 asked write -\n\
                  rest",
        budget: Budget { passes: 2, changes: 1, expiries: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Expired, Milestone::Takeover],
        ..PLAIN
    },
    Profile {
        name: "expiry-handover",
        description: "keys expire while a shard is handed over",
        expires: true,
        setup: "n1 asked write -\n\
                  rest",
        budget: Budget { passes: 1, handovers: 1, expiries: 1, beats: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Expired, Milestone::HandedOver],
        ..PLAIN
    },
    Profile {
        name: "forced-takeover",
        description: "a member takes over by force, while the others still serve clients",
        forces: true,
        budget: Budget { passes: 2, writes: 1, changes: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Forced, Milestone::Void],
        ..PLAIN
    },
];

/// The profiles of `--bounds deep`.
pub const DEEP: &[Profile] = &[
    Profile {
        name: "long-takeover",
        description: "primaries are replaced while they serve clients",
        budget: Budget { passes: 3, writes: 2, changes: 1, beats: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Takeover, Milestone::Void],
        ..PLAIN
    },
    Profile {
        name: "long-two-shards",
        description: "two shards share batches and change their primaries",
        shards: 2,
        budget: Budget { passes: 2, writes: 2, changes: 2, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Takeover, Milestone::Void],
        ..PLAIN
    },
    Profile {
        name: "long-copy",
        description: "a node gets a copy, and the primary is replaced",
        setup: "change 0 n1 011\n\
                  rest",
        budget: Budget { passes: 2, writes: 1, copies: 1, changes: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Added, Milestone::Takeover],
        ..PLAIN
    },
    Profile {
        name: "long-copied",
        description: "a node has a copy; proposals are late, lost or committed twice",
        setup: "change 0 n1 011\n\
                  rest\n\
                  n1 copies 0 n3\n\
                  rest",
        budget: Budget { passes: 2, writes: 1, changes: 2, repeats: 1, copies: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Added, Milestone::Takeover],
        ..PLAIN
    },
    Profile {
        name: "any-restart",
        description: "processes end at any time, and lost shards are reported",
        ends_any_time: true,
        setup: "n1 asked write -\n\
                  rest",
        budget: Budget { passes: 1, writes: 1, restarts: 2, copies: 1, ..NONE },
        must_reach: &[Milestone::Answered, Milestone::Restarted, Milestone::Lost],
        ..PLAIN
    },
];
