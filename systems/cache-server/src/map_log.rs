//! Logs the changes of the cluster map that an operator needs to know about: failovers and rebalancing.

use std::collections::{BTreeMap, BTreeSet};

use cache::map::Map;
use cache::placement::Rebalance;
use raft::NodeId;

use crate::members::Members;
use crate::status::unplaced;

/// The log of one process.
#[derive(Debug, Default)]
pub(crate) struct MapLog {
    /// The rebalancing that is in progress.
    rebalance: Option<Rebalance>,
}

impl MapLog {
    /// Logs the differences between two maps. `down` are the peers that this process doesn't hear.
    pub(crate) fn record(&mut self, old: &Map, new: &Map, members: &Members, down: &BTreeSet<NodeId>) {
        let name = |node| members.name(node).escape_debug().to_string();
        for (failed, successors) in failovers(old, new, down) {
            let has_restarted =
                new.incarnation(failed).is_some_and(|now| old.incarnation(failed) != Some(now));
            let cause = if has_restarted { "restarted" } else { "failed" };
            let takeovers: Vec<String> = successors
                .into_iter()
                .map(|(node, count)| format!("{} took over {}", name(node), shards(count)))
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

/// Returns each primary that was replaced without a handover, with the number of shards that each successor took.
fn failovers(old: &Map, new: &Map, down: &BTreeSet<NodeId>) -> BTreeMap<NodeId, BTreeMap<NodeId, usize>> {
    let mut failovers: BTreeMap<NodeId, BTreeMap<NodeId, usize>> = BTreeMap::new();
    for (before, after) in old.shards.iter().zip(&new.shards) {
        let (Some(from), Some(to)) = (before.primary, after.primary) else { continue };
        // A failover removes the primary in the log entry that replaces it (rule C4). A stopping node needs two entries:
        // it hands the shard over, and then leaves. If this process has skipped a map, only the node's silence tells.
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

fn shards(count: usize) -> String {
    if count == 1 { "1 shard".to_owned() } else { format!("{count} shards") }
}
