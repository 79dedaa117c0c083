//! Run coverage: which situations occurred, and which faults had an effect.
//!
//! A passing run proves little if the cluster never had to handle a failure.
//!
//! These situations have names that aren't self-explanatory:
//!
//! - `log cut back`: A node truncated uncommitted entries from its log.
//! - `log shortened`: A node compacted its log.
//! - `torn tail`: A node discarded a partly written record at startup.
//! - `damage found`: A node found its data corrupted and didn't start.
//! - `node fenced`: A node halted itself, for example after a disk error.
//! - `lead handed over`: Leadership was transferred on request.
//! - `asked again`: A client retried a request whose outcome was unknown, and got the result.
//! - `fetch cut short`: A node stopped while it was fetching a snapshot.
//! - `compacted at deletion`: A watch started at the compacted revision, and received a deletion from that
//!   revision.
//! - `inherited lease ended`: A lease was last renewed in one term and expired in a later term.
//! - `renewal beat expiry`: The leader decided to expire a lease, but a renewal reached the log first.
//! - `expiry of older term`: One leader decided to expire a lease, and the decision reached the log in a
//!   later term.
//! - `old append repeated`: A client retried an append after its stream had been deleted.
//! - `late addition`: A proposal to add a cache node to a shard arrived after the shard had changed or the
//!   node had restarted.
//! - `kept value expired`: A key expired while a client had it cached.
//! - `replaced twice`: In async mode, a shard failed over again before the writes lost in the first failover
//!   had been counted.

use std::collections::BTreeMap;

use nemesis::Kind;
use raft::Membership;
use serde::Serialize;

/// Counts of the situations and faults in one run.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Coverage {
    /// The number of simulation events processed.
    pub events: u64,
    /// Terms that had a leader.
    pub elections: u64,
    /// The number of times that a node truncated the end of its log.
    pub truncations: u64,
    /// Torn writes that a node found and truncated at startup.
    pub torn_tails: u64,
    /// The number of times that a node failed to start because it detected disk corruption.
    #[serde(rename = "refusals")]
    pub startup_errors: u64,
    /// Nodes that halted themselves.
    pub(crate) halts: u64,
    /// Node restarts.
    pub restarts: u64,
    /// Power cuts that hit a node while it was recovering from an earlier power cut.
    #[serde(rename = "relapses")]
    pub repeated_power_cuts: u64,
    /// Changes of the leader.
    pub(crate) leader_changes: u64,
    /// Writes that got a response after being retried with the same request ID.
    pub answered_again: u64,
    /// Snapshots that a node stored, whether it created or received them.
    pub snapshots: u64,
    /// The number of times that a node installed a snapshot from another node.
    pub installs: u64,
    /// Nodes that went down while fetching a snapshot.
    #[serde(rename = "cut_fetches")]
    pub(crate) interrupted_fetches: u64,
    /// The number of times that a node compacted its log.
    pub compactions: u64,
    /// Reads that a leader served under its lease, without contacting other nodes.
    pub(crate) lease_reads: u64,
    /// Removed members.
    pub removed: u64,
    /// Added members, learners or voters.
    pub added: u64,
    /// Learners that became voters.
    pub promoted: u64,
    /// Membership changes that used joint consensus.
    pub joint: u64,
    /// Leadership transfers.
    pub transfers: u64,
    /// Members that joined later, and began with a received snapshot.
    pub joined_by_snapshot: u64,
    /// The number of event files that event store nodes wrote to disk themselves.
    pub(crate) files_stored: u64,
    /// Event files that a node fetched from a peer.
    pub(crate) files_fetched: u64,
    /// By kind: how many faults were injected, and how many of them had an effect.
    #[serde(skip)]
    pub faults: BTreeMap<Kind, (u64, u64)>,
    /// Counts of notable events that are specific to the system under test, such as `lease expired`, by name.
    #[serde(skip)]
    pub special: BTreeMap<&'static str, u64>,
}

/// The names of the coverage counters that all systems share, in the order of [`Coverage::situations`].
pub const SITUATIONS: [&str; 21] = [
    "leader change",
    "log cut back",
    "torn tail",
    "damage found",
    "node fenced",
    "restart",
    "power cut in recovery",
    "asked again",
    "snapshot taken",
    "snapshot installed",
    "fetch cut short",
    "log shortened",
    "read by lease",
    "member removed",
    "member added",
    "learner promoted",
    "joint membership",
    "lead handed over",
    "joined by snapshot",
    "event file stored",
    "event file fetched",
];

impl Coverage {
    /// Returns each name in [`SITUATIONS`] with its count in this run.
    pub fn situations(&self) -> [(&'static str, u64); SITUATIONS.len()] {
        let met = [
            self.leader_changes,
            self.truncations,
            self.torn_tails,
            self.startup_errors,
            self.halts,
            self.restarts,
            self.repeated_power_cuts,
            self.answered_again,
            self.snapshots,
            self.installs,
            self.interrupted_fetches,
            self.compactions,
            self.lease_reads,
            self.removed,
            self.added,
            self.promoted,
            self.joint,
            self.transfers,
            self.joined_by_snapshot,
            self.files_stored,
            self.files_fetched,
        ];
        std::array::from_fn(|index| (SITUATIONS[index], met[index]))
    }

    /// Updates the counters for added, removed and promoted members after a Raft membership change.
    pub(crate) fn members_changed(&mut self, before: &Membership, now: &Membership) {
        let (old, new) = (before.nodes(), now.nodes());
        self.removed += old.difference(&new).count() as u64;
        self.added += new.difference(&old).count() as u64;
        let promoted = before.learners().iter().filter(|node| now.voters().contains(**node));
        self.promoted += promoted.count() as u64;
        self.joint += u64::from(now.is_joint());
    }

    /// Adds one to the count of each named system-specific event.
    pub(crate) fn occurred(&mut self, situations: &[&'static str]) {
        for situation in situations {
            *self.special.entry(situation).or_default() += 1;
        }
    }

    /// Counts an injected fault. `effective` is true if it had an effect.
    pub(crate) fn fault(&mut self, kind: Kind, effective: bool) {
        let entry = self.faults.entry(kind).or_default();
        entry.0 += 1;
        entry.1 += u64::from(effective);
    }
}

/// The combined coverage of several runs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CoverageTable {
    /// The number of runs.
    pub runs: u64,
    /// The total number of simulation events.
    pub events: u64,
    /// For each fault kind: (runs in which it had an effect, injections, injections that had an effect).
    pub faults: BTreeMap<Kind, (u64, u64, u64)>,
    /// For each situation, the number of runs in which it occurred, and its total count.
    pub situations: BTreeMap<&'static str, (u64, u64)>,
}

impl CoverageTable {
    /// Adds one run's coverage to the totals.
    pub(crate) fn add(&mut self, coverage: &Coverage) {
        self.runs += 1;
        self.events += coverage.events;
        for (kind, (injected, effective)) in &coverage.faults {
            let entry = self.faults.entry(*kind).or_default();
            entry.0 += u64::from(*effective > 0);
            entry.1 += injected;
            entry.2 += effective;
        }
        let special = coverage.special.iter().map(|(situation, times)| (*situation, *times));
        for (situation, times) in coverage.situations().into_iter().chain(special) {
            let entry = self.situations.entry(situation).or_default();
            entry.0 += u64::from(times > 0);
            entry.1 += times;
        }
    }

    /// Returns the names of the fault kinds in `asked` that never had an effect, and of the situations that
    /// never occurred.
    pub fn never_met(&self, asked: &[Kind]) -> Vec<String> {
        let faults = asked.iter().filter(|kind| self.faults.get(kind).is_none_or(|met| met.0 == 0));
        let situations = self.situations.iter().filter(|(_, met)| met.0 == 0);
        faults
            .map(ToString::to_string)
            .chain(situations.map(|(situation, _)| (*situation).to_owned()))
            .collect()
    }
}
