//! Logs the changes of the cluster map that an operator needs to know about: failovers, lost shards and
//! rebalancing.

use std::collections::{BTreeMap, BTreeSet};

use cache::map::Map;
use cache::placement::Rebalance;
use cache::replication::Node;
use history::text::count;
use raft::NodeId;

use crate::members::Members;
use crate::status::unplaced;

/// Logs changes to the cluster map, and remembers a rebalancing until it finishes.
#[derive(Debug, Default)]
pub(crate) struct MapLog {
    /// The rebalancing that is in progress.
    rebalance: Option<Rebalance>,
}

impl MapLog {
    /// Logs the differences between this node's current map and a new map. `down` lists the unresponsive
    /// peers.
    pub(crate) fn record(&mut self, own: &Node, new: &Map, members: &Members, down: &BTreeSet<NodeId>) {
        let old = own.map();
        let name = |node| members.name(node).escape_debug().to_string();
        // Don't count a node as down if it has announced its shutdown.
        let down = down.iter().copied().filter(|node| !own.is_stopping(*node)).collect();
        for (failed, successors) in failovers(old, new, &down) {
            let has_restarted =
                new.incarnation(failed).is_some_and(|now| old.incarnation(failed) != Some(now));
            let cause = if has_restarted {
                "restarted"
            } else if own.is_stopping(failed) {
                "stopped before its handover was complete"
            } else {
                "failed"
            };
            let takeovers: Vec<String> = successors
                .into_iter()
                .map(|(node, shards)| format!("{} took over {}", name(node), count(shards, "shard")))
                .collect();
            tracing::warn!("failover: {} {cause}; {}", name(failed), takeovers.join(", "));
        }

        if old.is_founded()
            && old.placement.of != new.placement.of
            && let Some(rebalance) = new.last_rebalance()
        {
            tracing::info!("rebalancing started: moving {}", describe(rebalance, new));
            self.rebalance = Some(rebalance);
        }
        let is_current = new.placement.of == new.placement.changed;
        if let Some(rebalance) = self.rebalance.take_if(|_| is_current && unplaced(new) == 0) {
            tracing::info!("rebalancing finished: moved {}", describe(rebalance, new));
        }
    }
}

/// Logs the shards that lost their last copy, and that the new cluster map therefore restarts empty.
pub(crate) fn log_losses(own: &Node, new: &Map) {
    let old = own.map();
    // Ignore maps from before this process registered, whose losses are just being replayed from the Raft
    // log. The map that registers it does count, because a restart can lose a shard.
    let Some(process) = new.nodes.get(&own.id()) else { return };
    if process.incarnation != own.incarnation() || new.losses == old.losses {
        return;
    }
    let is_lost = |shard: &usize| {
        let generation = new.shards[*shard].generation;
        generation != old.shards[*shard].generation && generation >= process.since
    };
    let lost: Vec<usize> = (0..new.shards.len()).filter(is_lost).collect();
    if !lost.is_empty() {
        let shards = shard_numbers(&lost);
        tracing::error!(%shards, "{} lost the last copy and restarted empty", count(lost.len(), "shard"));
    }
}

/// Returns each primary that was replaced without a handover, with the number of shards that each successor
/// took.
fn failovers(old: &Map, new: &Map, down: &BTreeSet<NodeId>) -> BTreeMap<NodeId, BTreeMap<NodeId, usize>> {
    let mut failovers: BTreeMap<NodeId, BTreeMap<NodeId, usize>> = BTreeMap::new();
    for (before, after) in old.shards.iter().zip(&new.shards) {
        let (Some(from), Some(to)) = (before.primary, after.primary) else { continue };
        // Distinguish a failover from a planned handover. A failover replaces and removes the primary in one
        // log entry (`since == epoch`), while a handover takes two. Later entries can hide that difference,
        // so an unresponsive old primary also counts as failed.
        let is_removed =
            !after.members.contains(&from) && (after.since == after.epoch || down.contains(&from));
        let has_restarted = new.nodes.get(&from).is_some_and(|process| process.since == after.since);
        if from != to && (is_removed || has_restarted) {
            *failovers.entry(from).or_default().entry(to).or_default() += 1;
        }
    }
    failovers
}

fn describe(rebalance: Rebalance, map: &Map) -> String {
    let Rebalance { shards, copies, total_copies, primaries, .. } = rebalance;
    format!(
        "{shards} of {} shards ({copies} of {total_copies} copies) and {primaries} primaries",
        map.shards.len()
    )
}

/// Formats sorted shard numbers as ranges, such as "0-3,7".
pub(crate) fn shard_numbers(shards: &[usize]) -> String {
    let ranges = shards.chunk_by(|left, right| left + 1 == *right).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    ranges.collect::<Vec<_>>().join(",")
}
