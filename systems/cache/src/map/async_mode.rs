//! The map's state for async mode, in which a primary may acknowledge writes before its replicas have them.
//!
//! A failover can lose acknowledged writes. The map counts each lost write exactly once, in three steps:
//!
//! 1. When the primary is replaced, the map records its process. The shard isn't served yet.
//! 2. Once all members have caught up with the new primary, it reports its last record number and starts
//!    serving. Later primaries have those records too, so the number stays valid after another failover.
//! 3. The old process reads the number, and reports how many later writes it had acknowledged. This removes
//!    the entry from step 1, so a duplicate proposal has no effect.
//!
//! If the old process exits before step 3, the map counts a loss of unknown size. A planned handover loses
//! nothing, because the old primary stops serving first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::{Bugs, Index, NodeId};
use serde::{Deserialize, Serialize};

use super::{Incarnation, Map, Proposal};
use crate::bug::Bug;

/// The state of async mode. All fields stay empty in a synchronous cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct AsyncMode {
    /// Replies don't wait for the replicas while the replication lag is below this limit. `None` if replies
    /// always wait.
    pub window: Option<Duration>,
    /// The replication lag limit that each node has requested. Only used until shards are assigned.
    wanted: BTreeMap<NodeId, Duration>,
    /// The shards that are paused after a failover, until their new primary reports the last replication
    /// record that it received.
    pub(crate) unreported: BTreeSet<usize>,
    /// The replaced primaries whose lost writes haven't been counted yet. The key is the shard number and the
    /// log index at which the process had become its primary.
    pub replaced: BTreeMap<(usize, Index), Replaced>,
    /// The number of acknowledged writes that were lost.
    pub lost_writes: u64,
    /// The number of processes that exited before they could report their lost writes.
    unknown_losses: u64,
}

/// A process that was replaced as the primary of a shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Replaced {
    /// The replaced primary's incarnation, which identifies its process.
    pub(crate) process: Incarnation,
    /// The number of the last replication record that the new primary received from this process. `None`
    /// until the new primary reports it.
    pub(crate) last: Option<u64>,
}

/// A per-shard value that a node reports after a failover, to count lost writes. It applies to one *primary
/// term*, a period in which one process is the shard's primary.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct TermCount {
    /// The shard.
    pub(crate) shard: usize,
    /// The index of the log entry that started the primary term.
    pub(crate) since: Index,
    /// The last record's number in a [`Proposal::Report`], or the number of lost writes in a
    /// [`Proposal::Lost`].
    pub(crate) count: u64,
}

impl AsyncMode {
    /// Returns the replication lag limit that a node has requested, or `None` if it hasn't requested async
    /// mode.
    pub(crate) fn wanted_by(&self, node: NodeId) -> Option<Duration> {
        self.wanted.get(&node).copied()
    }

    /// Returns the number of processes that haven't reported their lost writes, because they have exited or
    /// don't know yet that they were replaced.
    pub fn unknown_losses(&self) -> u64 {
        let open: BTreeSet<Incarnation> = self.replaced.values().map(|replaced| replaced.process).collect();
        self.unknown_losses + open.len() as u64
    }

    /// Chooses the replication mode when shards are first assigned. Async mode can lose writes, so it is only
    /// enabled if all of `nodes` requested it. The smallest requested lag limit applies.
    pub(super) fn found(&mut self, nodes: &[NodeId]) {
        let wanted: Option<Vec<Duration>> = nodes.iter().map(|node| self.wanted_by(*node)).collect();
        self.window = wanted.and_then(|windows| windows.into_iter().min());
        self.wanted.clear();
    }

    /// In async mode, pauses a shard after a failover until its new primary reports its last record.
    ///
    /// Returns true if the old primary may have lost acknowledged writes. That is impossible if the shard was
    /// still paused from an earlier failover.
    pub(super) fn replace(&mut self, shard: usize) -> bool {
        self.window.is_some() && self.unreported.insert(shard)
    }

    /// Records that a shard was reset to empty, which loses all of its earlier writes.
    pub(super) fn empty(&mut self, shard: usize) {
        self.unreported.remove(&shard);
        self.survives(shard, 0, Bugs::none());
    }

    /// Records that a shard's replication records up to `last` survived a failover. Each replaced primary
    /// keeps the first such value, and uses it to count its lost writes.
    fn survives(&mut self, shard: usize, last: u64, bugs: Bugs) {
        for (_, replaced) in self.replaced.range_mut((shard, Index(0))..=(shard, Index(u64::MAX))) {
            let known = replaced.last.filter(|_| !bugs.has(Bug::ReportAgain));
            replaced.last = known.or(Some(last));
        }
    }

    /// Records that a process has exited. If it had lost writes left to report, counts one loss of unknown
    /// size. `may_lose` is true if the exit itself caused a failover that may have lost acknowledged writes.
    pub(super) fn end(&mut self, process: Incarnation, may_lose: bool) {
        let open = self.replaced.len();
        self.replaced.retain(|_, replaced| replaced.process != process);
        self.unknown_losses += u64::from(may_lose || self.replaced.len() < open);
    }
}

impl Map {
    /// Applies the proposals of async mode.
    pub(super) fn change_async(&mut self, proposal: &Proposal, bugs: Bugs) -> bool {
        match proposal {
            Proposal::WantAsync { node, window } => {
                let is_founded = self.is_founded();
                let wanted = &mut self.async_mode.wanted;
                !is_founded
                    && match window {
                        Some(window) => wanted.insert(*node, *window) != Some(*window),
                        None => wanted.remove(node).is_some(),
                    }
            }
            Proposal::Report { by, shards } => {
                let reports = shards.iter().filter(|report| self.report(*by, report, bugs));
                reports.count() > 0
            }
            Proposal::Lost { by, shards } => {
                let counts = shards.iter().filter(|lost| self.async_mode.count(*by, lost));
                counts.count() > 0
            }
            _ => false,
        }
    }

    fn report(&mut self, by: Incarnation, report: &TermCount, bugs: Bugs) -> bool {
        let TermCount { shard, since, count } = *report;
        let known = self.shards.get(shard).filter(|known| known.since == since);
        let is_primary = known.and_then(|known| self.incarnation(known.primary?)) == Some(by);
        let is_new = is_primary && self.async_mode.unreported.remove(&shard);
        if is_new {
            self.async_mode.survives(shard, count, bugs);
        }
        is_new
    }
}

impl AsyncMode {
    fn count(&mut self, by: Incarnation, lost: &TermCount) -> bool {
        let term = (lost.shard, lost.since);
        let is_known = self
            .replaced
            .get(&term)
            .is_some_and(|replaced| replaced.process == by && replaced.last.is_some());
        if is_known {
            self.replaced.remove(&term);
            self.lost_writes += lost.count;
        }
        is_known
    }
}
