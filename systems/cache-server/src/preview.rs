//! The reply to `CACHE PLAN`, which `cache-server plan` prints: which data would move if nodes were added or
//! removed.

use std::fmt::Write as _;

use cache::command::Preview;
use cache::map::{Map, Traits};
use cache::placement::{self, Rebalance};
use raft::NodeId;

use crate::topology;

/// Describes the data that would move. Fails if a node is unknown, or if no node would remain.
pub(crate) fn describe(map: &Map, asked: &Preview) -> Result<String, String> {
    let unknown = |id: &[u8]| format!("ERR Unknown node {}", String::from_utf8_lossy(id));
    let find = |id: &bytes::Bytes| topology::node_of(id, map).ok_or_else(|| unknown(id));
    let remove = asked.remove.iter().map(find).collect::<Result<Vec<NodeId>, String>>()?;
    let add: Vec<Traits> =
        asked.add.iter().map(|(weight, zone)| Traits { weight: *weight, zone: zone.clone() }).collect();
    let next = map.with_nodes(&add, &remove);
    if next.staying().next().is_none() {
        return Err("ERR no node would be left".to_owned());
    }
    let (before, after) = (held(map), next.next_homes());
    let Rebalance { shards, copies, primaries, .. } = Rebalance::between(&before, &after);
    let mut text = String::from("node   copies before, after   primaries before, after\n");
    for (node, [old, new]) in placement::loads(&before, &after) {
        let is_new = if map.nodes.contains_key(&node) { "" } else { "  (new)" };
        let _ = writeln!(
            text,
            "{:<6} {:>13}, {:<5}   {:>16}, {:<5}{is_new}",
            node.to_string(),
            old.copies,
            new.copies,
            old.primaries,
            new.primaries
        );
    }
    let _ = writeln!(
        text,
        "{copies} of {} copies move, and {primaries} primaries",
        before.iter().map(Vec::len).sum::<usize>()
    );
    let strategy = map.strategy().name();
    let _ = writeln!(text, "{shards} of {} shards move, with the {strategy} placement", before.len());
    for step in placement::moves(&before, &after) {
        let _ = writeln!(text, "{step}");
    }
    Ok(text)
}

/// The nodes that hold each shard now, the primary first.
fn held(map: &Map) -> Vec<Vec<NodeId>> {
    let nodes = map.shards.iter().map(|shard| {
        let others = shard.members.iter().copied().filter(|member| Some(*member) != shard.primary);
        shard.primary.into_iter().chain(others).collect()
    });
    nodes.collect()
}
