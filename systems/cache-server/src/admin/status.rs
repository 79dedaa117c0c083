//! Renders the output of `cache-server status`: a table of the nodes, and a summary below it.

use super::snapshot::{Cluster, Node, Rebalance, Snapshot, State};

const HEADINGS: [&str; 7] = ["NODE", "ADDRESS", "STATE", "SHARDS SERVED", "COPIES HELD", "KEYS", "MEMORY"];

/// Returns the table and the summary, without a final newline.
pub(super) fn render(snapshot: &Snapshot) -> String {
    let rows: Vec<Vec<String>> = snapshot.nodes.iter().map(row).collect();
    let mut lines = vec![node::table(&HEADINGS, &rows), String::new()];

    for node in snapshot.nodes.iter().filter(|node| node.state == State::Unreachable) {
        if let (Some(name), Some(error)) = (&node.name, &node.error) {
            lines.push(format!("cannot query {}: {error}", name.escape_debug()));
        }
    }
    match &snapshot.cluster {
        Some(cluster) => lines.extend(summary(cluster)),
        None => lines.push("This is a standalone server, so its keys are not replicated.".to_owned()),
    }
    lines.extend(snapshot.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.join("\n")
}

fn row(node: &Node) -> Vec<String> {
    let state = match node.state {
        State::Up => "up",
        State::Syncing => "syncing",
        State::Starting => "starting",
        State::Joining => "joining",
        State::Leaving => "leaving",
        State::Down => "down",
        State::Unreachable => "unreachable",
    };
    let count = |count: Option<u64>| count.map(|count| count.to_string());
    let cells = [
        node.name.clone(),
        node.address.clone(),
        Some(state.to_owned()),
        count(node.shards_served),
        count(node.copies_held),
        count(node.keys),
        node.used_memory.map(size),
    ];
    cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect()
}

/// Formats a number of bytes with one decimal.
fn size(bytes: u64) -> String {
    for (unit, name) in [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")] {
        if bytes >= unit {
            return format!("{}.{} {name}", bytes / unit, bytes % unit * 10 / unit);
        }
    }
    format!("{bytes} B")
}

fn summary(cluster: &Cluster) -> Vec<String> {
    let mut lines = Vec::new();
    lines.push(match &cluster.leader {
        Some(leader) => format!("Raft leader: {} (term {})", leader.escape_debug(), cluster.term),
        None => {
            "Raft leader: none, so this view may be outdated. Is a majority of the nodes running?".to_owned()
        }
    });
    if !cluster.is_founded {
        lines.push("No shards are assigned yet: the cluster is waiting for its initial nodes.".to_owned());
        return lines;
    }

    let paused = if cluster.moves_paused { " (moves are paused)" } else { "" };
    let placement = if cluster.shards == 1 { "unsharded" } else { cluster.placement.as_str() };
    lines.push(format!("placement:   {}{paused}", placement.escape_debug()));
    if let Some(rebalance) = &cluster.last_rebalance {
        let verb = if cluster.unplaced_shards == 0 { "moved" } else { "reassigned" };
        lines.push(format!("last change: {verb} {}", describe(rebalance)));
    }
    let copies = if cluster.min_copies == 1 { "copy" } else { "copies" };
    lines.push(format!(
        "replication: {}, at least {} {copies} of every shard",
        cluster.replication.escape_debug(),
        cluster.min_copies
    ));
    lines.push(match (cluster.unplaced_shards, cluster.shards) {
        (0, 1) => "shards:      the only shard is on its assigned nodes".to_owned(),
        (_, 1) => "shards:      the only shard is moving, or one of its nodes is down".to_owned(),
        (0, shards) => format!("shards:      all {shards} are on their assigned nodes"),
        (unplaced, shards) => format!("shards:      {unplaced} of {shards} are not on their assigned nodes"),
    });
    if cluster.lost_shards > 0 {
        lines.push(format!("lost shards: {} restarted empty after losing all copies", cluster.lost_shards));
    }
    if cluster.lost_writes > 0 {
        lines
            .push(format!("lost writes: {} acknowledged writes were lost in failovers", cluster.lost_writes));
    }
    lines
}

/// Describes how much data a rebalancing moved. The share of shard copies comes first, because it reflects
/// the amount of data transferred.
pub(super) fn describe(rebalance: &Rebalance) -> String {
    let Rebalance { shards, copies, total_copies, primaries } = rebalance;
    let percent = copies.saturating_mul(100).checked_div(*total_copies).unwrap_or(0);
    format!("{copies} of {total_copies} copies ({percent}%) in {shards} shards, and {primaries} primaries")
}
