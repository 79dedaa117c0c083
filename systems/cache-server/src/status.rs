//! The reply to `CACHE STATUS`: the cluster map as `name:value` lines.
//!
//! Scripts read these lines, so a released line never changes, and new lines go at the end.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use cache::map::{AsyncMode, Incarnation, Map, Shard};
use raft::NodeId;

use crate::members::Members;
use crate::metrics::missing;

/// The queried node's identity and its view of its peers, which the cluster map doesn't contain.
#[derive(Debug)]
pub(crate) struct Observer {
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    /// The peers that don't acknowledge this process's messages.
    pub(crate) down: BTreeSet<NodeId>,
}

/// Renders the reply to `CACHE STATUS`.
pub(crate) fn lines(map: &Map, members: &Members, observer: &Observer) -> String {
    let mut out = cluster_lines(map, members, observer);
    for node in &map.leaving {
        let _ = write!(out, "leaving:{}\r\n", node.0);
    }
    for node in map.nodes.keys() {
        if let Some(name) = members.0.name(*node) {
            let _ = write!(out, "name:{},{name}\r\n", node.0);
        }
    }
    for (node, known) in &map.nodes {
        let leads = map.shards.iter().filter(|shard| shard.primary == Some(*node)).count();
        let _ = write!(out, "node:{},{},{},{leads}\r\n", node.0, known.incarnation, known.address);
    }

    for node in map.nodes.keys() {
        let held = map.shards.iter().filter(|shard| shard.members.contains(node)).count();
        let _ = write!(out, "copies:{},{held},{}\r\n", node.0, missing(map, *node));
    }
    for node in &observer.down {
        let _ = write!(out, "down:{}\r\n", node.0);
    }
    for node in members.unregistered(map) {
        let _ = write!(out, "unregistered:{},{}\r\n", node.0, members.name(node));
    }
    let _ = write!(out, "placement:{}\r\n", map.strategy().name());
    if map.is_unsharded() {
        let shard = &map.shards[0];
        let primary = shard.primary.map_or(0, |primary| primary.0);
        let _ = write!(out, "primary:{primary}\r\nprimary_term:{}\r\n", shard.since.0);
    }
    if let Some(moved) = map.last_rebalance() {
        let _ = write!(
            out,
            "moved_shards:{}\r\nmoved_copies:{}\r\ntotal_copies:{}\r\nmoved_primaries:{}\r\n",
            moved.shards, moved.copies, moved.total_copies, moved.primaries
        );
    }
    let _ = write!(out, "shards:{}\r\n", map.shards.len());
    out
}

/// Renders the cluster-wide lines at the start of `CACHE STATUS`.
fn cluster_lines(map: &Map, members: &Members, observer: &Observer) -> String {
    // Don't count this node's copies if the map still lists its previous process, because the restart lost
    // them.
    let has_restarted = map.incarnation(observer.node) != Some(observer.incarnation);
    let copies = |shard: &Shard| {
        shard.members.len() - usize::from(has_restarted && shard.members.contains(&observer.node))
    };
    let smallest = map.shards.iter().map(copies).min().unwrap_or(0);

    let status = members.0.status().replica;
    let mut out = format!(
        "leader:{}\r\nterm:{}\r\nversion:{}\r\nlosses:{}\r\nsmallest_set:{smallest}\r\n\
         forced:{}\r\nunplaced:{}\r\nmoves:{}\r\nreplication:{}\r\nlost_writes:{}\r\n\
         unknown_losses:{}\r\n",
        status.leader.map_or(0, |leader| leader.0),
        status.term.0,
        map.version.0,
        map.losses,
        map.forced,
        unplaced(map),
        if map.placement.is_paused { "paused" } else { "on" },
        replication(&map.async_mode),
        map.async_mode.lost_writes,
        map.async_mode.unknown_losses(),
    );
    if let Some(window) = map.async_mode.window {
        let _ = write!(out, "async_window:{}\r\n", window.as_millis());
    }
    let voters: Vec<String> =
        members.0.known_members().voters().iter().map(|node| node.0.to_string()).collect();
    let _ = write!(out, "voters:{}\r\n", voters.join(","));
    out
}

/// Returns the name of the replication mode.
pub(crate) fn replication(mode: &AsyncMode) -> &'static str {
    if mode.window.is_some() { "async" } else { "sync" }
}

/// Counts the shards whose members or primary differ from their assignment.
pub(crate) fn unplaced(map: &Map) -> usize {
    // Right after a membership change, the map's assignment is outdated, so compute the upcoming assignment
    // instead.
    let is_new = map.is_founded() && map.placement.changed != map.placement.of;
    let all = if is_new { map.next_homes() } else { map.placement.homes.clone() };
    let is_home = |(number, shard): &(usize, &Shard)| {
        let homes = all.get(*number).map_or(&[][..], Vec::as_slice);
        homes.iter().copied().collect::<BTreeSet<NodeId>>() == shard.members
            && homes.first().copied() == shard.primary
    };
    map.shards.iter().enumerate().filter(|shard| !is_home(shard)).count()
}
