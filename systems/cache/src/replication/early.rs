//! Async mode: replies early, before the replicas have acknowledged a batch, and counts the writes that are
//! lost.
//!
//! A reply may be sent early if the oldest batch that it would wait for is younger than the cluster's
//! *window*. Otherwise, rule D3 applies. A partitioned primary therefore stops replying on its own, and loses
//! at most one window of writes. The caller reads the clock after reading a pass's requests, so that a
//! request that arrives after a process pause counts as late.
//!
//! * **E1** Batches are confirmed and records are applied as in a synchronous cluster. A new primary
//!   therefore has all records up to some number, and no member has applied any others.
//! * **E2** A new primary executes nothing until all members have its takeover (D5) and the map has recorded
//!   that. Otherwise, a later primary could have extra records from the old primary and none from the new
//!   one, which would make record numbers ambiguous. A planned handover is exempt, because all records are
//!   already confirmed.
//! * **E3** A primary counts its early replies per record, until all members have that record. After a
//!   failover, it reports the writes beyond its successor's last record as lost. The
//!   [map](crate::map::AsyncMode) ensures that they are counted only once.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::{Index, NodeId};

use super::primary::{Progress, Wait};
use super::{Node, Peer};
use crate::bug::Bug;
use crate::map::TermCount;

/// Batches sent within this interval share the first batch's timestamp.
const TIMESTAMP_RESOLUTION: Duration = Duration::from_millis(1);

/// The writes that were acknowledged to clients before they were fully replicated. The keys are
/// `(shard, primary term)` and then the record number.
pub(super) type AcknowledgedWrites = BTreeMap<(usize, Index), BTreeMap<u64, Writes>>;

/// The acknowledged writes in one record.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Writes {
    /// The number of the batch that carries the record.
    batch: u64,
    count: u64,
}

/// Writes whose reply hasn't been sent yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Pending {
    pub(super) shard: usize,
    pub(super) record: u64,
    pub(super) count: u64,
}

/// The last batch of each shard that a client's replies depend on, so that the client can wait for
/// replication.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AwaitedBatches(BTreeMap<usize, u64>);

impl AwaitedBatches {
    /// Records the batch that a reply depends on, for each of the reply's shards.
    pub fn add(&mut self, wait: &Wait) {
        self.0.extend(wait.shards().map(|shard| (shard, wait.batch())));
    }
}

impl Node {
    /// Returns the number of replicas that have all batches in `invocation`. Returns `None` if this process
    /// was replaced as primary before those batches were fully replicated, so waiting longer can't help.
    pub fn replicas_with(&self, invocation: &AwaitedBatches) -> Option<usize> {
        let mut fewest = self.replicas();
        for (&shard, &batch) in &invocation.0 {
            let holding = &self.shards[shard];
            if batch <= holding.ended {
                if batch > holding.ended_with || batch <= holding.unsure {
                    return None;
                }
                continue;
            }
            let has = |node: &NodeId| self.peers.get(node).is_some_and(|peer| batch <= peer.acked);
            fewest = fewest.min(self.members(shard).filter(has).count());
        }
        Some(fewest)
    }

    /// Decides whether a reply may be sent now. In async mode, this can be earlier than
    /// [`progress`](Node::progress) allows, in which case the reply's writes are recorded as acknowledged.
    pub fn release(&mut self, wait: &Wait, now: Duration) -> Progress {
        let progress = self.progress(wait);
        let Some(window) = self.map.async_mode.window else { return progress };
        if progress != Progress::Waiting || !self.may_answer_early(wait, window, now) {
            return progress;
        }
        for Pending { shard, record, count } in &wait.pending {
            let confirmed = self.acked_by(self.required(*shard));
            let Some(since) = self.term(*shard) else { continue };
            let answered = self.answered.entry((*shard, since)).or_default();
            while answered.first_entry().is_some_and(|first| first.get().batch <= confirmed) {
                answered.pop_first();
            }
            answered.entry(*record).or_insert(Writes { batch: wait.batch(), count: 0 }).count += count;
        }
        Progress::Free
    }

    fn may_answer_early(&self, wait: &Wait, window: Duration, now: Duration) -> bool {
        let ignores = self.has(Bug::IgnoreWindow);
        let is_young = |peer: &Peer| {
            let is_late = |(_, since): &(_, Duration)| now.saturating_sub(*since) >= window;
            peer.acked >= self.trusted && !peer.unacked.front().is_some_and(is_late) || ignores
        };
        wait.shards().all(|shard| {
            self.has_enough_members(shard, wait)
                && self.required(shard).all(|node| self.peers.get(&node).is_some_and(is_young))
        })
    }

    /// Disables early replies until the peers acknowledge this pass's batch. Call this after a stall, during
    /// which this process may have been replaced as primary.
    pub(crate) fn distrust(&mut self) {
        self.trusted = self.number + 1;
    }

    /// Returns the last record number of each shard that this process has taken over and must still report to
    /// the map. A shard is only included once all of its members have acknowledged the takeover (E2).
    pub(crate) fn reports(&self) -> Vec<TermCount> {
        let unreported = self.map.async_mode.unreported.iter().copied();
        let report = |shard: usize| {
            let holding = &self.shards[shard];
            let (data, lead) = (holding.data.as_ref()?, holding.lead.as_ref()?);
            let is_sent = lead.takeover.is_none() && !self.touched.contains(&shard);
            let is_confirmed = is_sent && self.acked_by(self.required(shard)) >= lead.last;
            is_confirmed.then_some(TermCount { shard, since: lead.since, count: data.seq })
        };
        unreported.filter_map(report).collect()
    }

    /// Returns the number of acknowledged writes that this process lost in each primary term that ended in a
    /// failover (E3). Skips terms whose losses are still unknown or already counted.
    pub(crate) fn lost_writes(&self) -> Vec<TermCount> {
        let replaced = self.map.async_mode.replaced.iter();
        let own = replaced.filter(|(_, replaced)| replaced.process == self.incarnation);
        let lost = own.filter_map(|(&(shard, since), replaced)| {
            let after = replaced.last? + 1;
            let answered = self.answered.get(&(shard, since)).into_iter();
            let count = answered.flat_map(|answered| answered.range(after..)).map(|(_, writes)| writes.count);
            Some(TermCount { shard, since, count: count.sum() })
        });
        lost.collect()
    }

    /// Discards the counts of writes that were acknowledged before being replicated, for primary terms that
    /// have ended and have no losses left to report.
    pub(super) fn forget_answered(&mut self) {
        let (shards, replaced) = (&self.shards, &self.map.async_mode.replaced);
        let leads = |shard: usize, since| shards[shard].lead.as_ref().is_some_and(|lead| lead.since == since);
        self.answered.retain(|term, _| leads(term.0, term.1) || replaced.contains_key(term));
    }
}

impl Peer {
    /// Records that a batch was sent to this peer.
    pub(super) fn wait_for(&mut self, number: u64, now: Duration) {
        match self.unacked.back_mut() {
            Some((last, since)) if now.saturating_sub(*since) < TIMESTAMP_RESOLUTION => *last = number,
            _ => self.unacked.push_back((number, now)),
        }
    }
}
