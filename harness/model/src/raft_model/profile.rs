//! Profiles: the bounds of a search.
//!
//! A cluster has infinitely many executions. A profile limits the number of elections, crashes, ops and other
//! events. The remaining budget is part of the state, so the state space is finite, and the search visits
//! *all* of it. Events may happen at any moment and in any order. Only the budget limits the length of an
//! execution.
//!
//! A profile may have a *setup*: commands that run at the start of every execution. Many Raft bugs need an
//! established leader, and without a setup most of the budget would be spent on electing one in every
//! possible way. A setup adds no assumptions, because it is a prefix of a real execution.

mod ci;
mod deep;
mod setups;

use raft::NodeId;

use super::milestone::Milestone;
pub use ci::CI;
pub use deep::DEEP;

/// The remaining number of times that each kind of event may happen in an execution.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Budget {
    /// Election timeouts on any node. On a leader, this timeout triggers a check that a quorum still
    /// responds.
    pub elections: u8,
    /// Heartbeat timeouts.
    pub heartbeats: u8,
    /// Client writes.
    pub writes: u8,
    /// Client reads.
    pub reads: u8,
    /// Crashes, each with a restart.
    pub crashes: u8,
    /// Messages that are delivered twice.
    pub duplicates: u8,
    /// Lost messages. Only FIFO links need this, because a link that reorders messages can simply delay one
    /// forever.
    pub losses: u8,
    /// Membership change requests.
    pub changes: u8,
    /// Leadership transfer requests.
    pub transfers: u8,
    /// Snapshots that nodes take.
    pub snapshots: u8,
    /// Clock ticks, in profiles with [`Clocks`].
    pub time: u8,
}

/// The clock settings of a profile that models time, as lease reads require.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Clocks {
    /// The shortest election timeout, in milliseconds.
    pub(crate) election_min: u64,
    /// The maximum assumed clock drift, in thousandths.
    pub(crate) drift: u32,
    /// The milliseconds that one tick adds to a clock, as (n1, every other node).
    pub(crate) rates: (u64, u64),
}

impl Clocks {
    /// Returns the milliseconds that one tick adds to this node's clock.
    pub(super) fn rate(self, node: NodeId) -> u64 {
        if node == NodeId(1) { self.rates.0 } else { self.rates.1 }
    }
}

/// The bounds of a search: the initial state, and the events that may follow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct Profile {
    /// The profile's name on the command line.
    pub name: &'static str,
    /// A one-sentence description of the scenario.
    pub description: &'static str,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of initial voters, which have the lowest node IDs. The remaining nodes wait to be added.
    pub voters: u16,
    /// The membership changes that the search may request, in the syntax of [`raft::script`], such as
    /// `+voter`.
    pub changes: &'static [&'static str],
    /// The number of log entries to retain before a snapshot. Up to twice as many may be kept. `None` uses
    /// the default.
    pub tail: Option<u64>,
    /// The clock settings, or `None` if time doesn't advance.
    pub clocks: Option<Clocks>,
    /// True if links are FIFO. Otherwise, messages may be reordered arbitrarily.
    pub in_order: bool,
    /// True if disk writes finish immediately. Otherwise, they can take any time, and a crash loses pending
    /// writes.
    pub instant_writes: bool,
    /// True if clients may send ops to any node, which forwards them. Otherwise, they send ops only to
    /// leaders.
    pub ask_any_node: bool,
    /// True if each append message carries one entry, so that logs grow in small steps.
    pub small_appends: bool,
    /// True if the invariant checker also sees every message sent, so that it can verify acknowledgements and
    /// elections. This enlarges the state space.
    pub observe_messages: bool,
    /// True if the liveness check also covers a leader that can send but not receive, provided that the other
    /// nodes have a quorum without it.
    pub with_deaf_leader: bool,
    /// Pairs of nodes that can't exchange messages between the setup and the liveness check. Removing links
    /// keeps the state space manageable with four or five nodes.
    pub disconnected: &'static [(u16, u16)],
    /// The nodes whose election timers may fire; empty for all.
    pub candidates: &'static [u16],
    /// The commands that build the search's initial state, one per line. See `setup.rs` for the syntax.
    pub setup: &'static str,
    /// The limits on events after the setup.
    pub budget: Budget,
    /// The situations that must occur, or the verdict is unknown.
    pub must_reach: &'static [Milestone],
}

impl Profile {
    /// True if the profile drops all messages between these two nodes during the search.
    pub(super) fn are_disconnected(&self, one: NodeId, other: NodeId) -> bool {
        self.disconnected.contains(&(one.0, other.0)) || self.disconnected.contains(&(other.0, one.0))
    }

    /// Returns the membership changes that the search may request, followed by the changes in the setup.
    pub(super) fn all_changes(&self) -> Vec<&'static str> {
        let setup = self.setup.lines().filter(|line| line.starts_with("change "));
        let setup = setup.filter_map(|line| line.splitn(3, ' ').nth(2));
        self.changes.iter().copied().chain(setup).collect()
    }
}

/// The default field values for profiles.
const PLAIN: Profile = Profile {
    name: "",
    description: "",
    nodes: 3,
    voters: 3,
    changes: &[],
    tail: None,
    clocks: None,
    in_order: false,
    instant_writes: true,
    ask_any_node: false,
    small_appends: false,
    observe_messages: false,
    with_deaf_leader: false,
    candidates: &[],
    disconnected: &[],
    setup: "",
    budget: Budget {
        elections: 0,
        heartbeats: 0,
        writes: 0,
        reads: 0,
        crashes: 0,
        duplicates: 0,
        losses: 0,
        changes: 0,
        transfers: 0,
        snapshots: 0,
        time: 0,
    },
    must_reach: &[Milestone::Leader],
};

/// An empty budget.
const NONE: Budget = PLAIN.budget;

/// A named set of profiles.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// The set's name, as passed to `--bounds`.
    pub name: &'static str,
    /// A short description of the time and memory that the search needs.
    pub(crate) description: &'static str,
    /// The profiles, in the order in which they are searched.
    pub profiles: &'static [Profile],
}

impl Bounds {
    /// All profile sets.
    pub const ALL: [Bounds; 2] = [
        Bounds { name: "ci", description: "less than a minute on two cores", profiles: CI },
        Bounds {
            name: "deep",
            description: "about a quarter of an hour, and 5 GB of memory",
            profiles: DEEP,
        },
    ];

    /// Looks up a set by name.
    pub fn named(name: &str) -> Option<Bounds> {
        Bounds::ALL.into_iter().find(|bounds| bounds.name == name)
    }
}
