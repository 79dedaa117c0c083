//! Replies to `CLUSTER`, which tell clients which node serves each slot.
//!
//! `CLUSTER NODES`, `SLOTS` and `SHARDS` list only primaries, because clients such as redis-py assume that
//! each address has one role.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use cache::command;
use cache::map::Map;
use cache::reply::{self, Sink};
use cache::slots;
use raft::NodeId;

use crate::cluster::Cluster;

/// Formats a node's ID as 40 hexadecimal digits, as in Redis Cluster.
pub(crate) fn id(node: NodeId) -> String {
    format!("{:040x}", node.0)
}

/// Finds a node by its 40-digit ID, or by its number in the form `n4`.
pub(crate) fn node_of(asked: &[u8], map: &Map) -> Option<NodeId> {
    let is_asked = |node: &NodeId| {
        id(*node).as_bytes().eq_ignore_ascii_case(asked) || node.to_string().as_bytes() == asked
    };
    map.nodes.keys().copied().find(is_asked)
}

/// The first slot of a shard.
pub(crate) fn first_slot(shard: usize, shards: usize) -> u16 {
    u16::try_from(shard * usize::from(slots::SLOTS) / shards).unwrap_or(u16::MAX)
}

/// Returns the ranges of adjacent slots with the same primary, as (primary, first slot, last slot).
///
/// Some clients disconnect from a node as soon as it is unlisted, which aborts their in-flight requests. A
/// node in `drained` therefore stays listed with one slot of the last shard that it served. It
/// [redirects](Cluster::redirect) requests for that slot to the primary.
fn ranges(map: &Map, drained: &BTreeMap<usize, NodeId>) -> Vec<(NodeId, u16, u16)> {
    let size = usize::from(slots::SLOTS) / map.shards.len();
    let mut ranges: Vec<(NodeId, u16, u16)> = Vec::new();
    for (shard, known) in map.shards.iter().enumerate() {
        let Some(primary) = known.primary else { continue };
        let first = first_slot(shard, map.shards.len());
        let last = first + u16::try_from(size - 1).unwrap_or(0);
        let first = match drained.get(&shard) {
            Some(node) => {
                ranges.push((*node, first, first));
                first + 1
            }
            None => first,
        };
        match ranges.last_mut() {
            Some((node, _, end)) if *node == primary && *end + 1 == first => *end = last,
            _ => ranges.push((primary, first, last)),
        }
    }
    ranges
}

/// Returns the address at which a node serves clients.
pub(crate) fn host_and_port(map: &Map, node: NodeId) -> (String, i64) {
    let address = map.nodes.get(&node).map_or("", |known| &known.address);
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    (host.trim_matches(['[', ']']).to_owned(), port.parse().unwrap_or(0))
}

/// Writes the reply to `CACHE LOCATE`: the key's slot and shard, and the name, address and role of each of
/// its nodes.
pub(crate) fn locate(key: &[u8], cluster: &Cluster, out: &mut dyn Sink) {
    let map = cluster.node.map();
    let slot = slots::slot(key);
    let number = if map.is_unsharded() { 0 } else { slots::shard(slot) };
    let shard = &map.shards[usize::from(number)];

    let mut nodes: Vec<(NodeId, &str)> = shard.primary.iter().map(|node| (*node, "primary")).collect();
    let replicas = shard.members.iter().copied().filter(|node| Some(*node) != shard.primary);
    nodes.extend(replicas.map(|node| (node, "replica")));
    let pending = map.homes(number.into()).filter(|node| !shard.members.contains(node));
    nodes.extend(pending.filter(|node| map.nodes.contains_key(node)).map(|node| (node, "pending")));

    out.map(3);
    let out = out.bytes();
    for (name, value) in [("slot", slot), ("shard", number)] {
        reply::text(out, name.as_bytes());
        reply::integer(out, value.into());
    }
    reply::text(out, b"nodes");
    reply::list(out, nodes.len());
    for (node, role) in nodes {
        let address = map.nodes.get(&node).map_or("", |known| &known.address);
        reply::strings(out, &[&cluster.members.name(node), address, role]);
    }
}

/// Writes the reply to a subcommand of `CLUSTER`.
///
/// Replicas are not listed. Clients keep one role per address, so a client that first saw a node as the
/// replica of one shard would leave it out of `SCAN` and `FLUSHALL`, although it is the primary of other
/// shards.
pub(crate) fn topology(asked: &command::Cluster, cluster: &Cluster, out: &mut dyn Sink) {
    let (node, map) = (&cluster.node, cluster.node.map());
    let place = |node: NodeId| host_and_port(map, node);
    let is_down = |other: NodeId| other != node.id() && !cluster.hears(other);
    match asked {
        command::Cluster::KeySlot(key) => reply::integer(out.bytes(), slots::slot(key).into()),
        command::Cluster::MyId => reply::text(out.bytes(), id(node.id()).as_bytes()),
        command::Cluster::Slots => {
            let ranges = ranges(map, &cluster.drained());
            reply::list(out.bytes(), ranges.len());
            for (primary, first, last) in ranges {
                let (host, port) = place(primary);
                reply::list(out.bytes(), 3);
                reply::integer(out.bytes(), first.into());
                reply::integer(out.bytes(), last.into());
                reply::list(out.bytes(), 3);
                reply::text(out.bytes(), host.as_bytes());
                reply::integer(out.bytes(), port);
                reply::text(out.bytes(), id(primary).as_bytes());
            }
        }
        command::Cluster::Shards => {
            let ranges = ranges(map, &cluster.drained());
            reply::list(out.bytes(), map.nodes.len());
            for primary in map.nodes.keys() {
                let own: Vec<_> = ranges.iter().filter(|(node, ..)| node == primary).collect();
                out.map(2);
                reply::text(out.bytes(), b"slots");
                reply::list(out.bytes(), own.len() * 2);
                for (_, first, last) in own {
                    reply::integer(out.bytes(), (*first).into());
                    reply::integer(out.bytes(), (*last).into());
                }
                reply::text(out.bytes(), b"nodes");
                reply::list(out.bytes(), 1);
                let (host, port) = place(*primary);
                out.map(7 + usize::from(cluster.announces_tls));
                let id = id(*primary);
                let strings = [
                    ("id", &id[..]),
                    ("ip", &host),
                    ("endpoint", &host),
                    ("role", "master"),
                    ("health", if is_down(*primary) { "failed" } else { "online" }),
                ];
                for (name, value) in strings {
                    reply::text(out.bytes(), name.as_bytes());
                    reply::text(out.bytes(), value.as_bytes());
                }
                let tls_port = cluster.announces_tls.then_some(("tls-port", port));
                for (name, value) in [("port", port), ("replication-offset", 0)].into_iter().chain(tls_port) {
                    reply::text(out.bytes(), name.as_bytes());
                    reply::integer(out.bytes(), value);
                }
            }
        }
        command::Cluster::Nodes => {
            let ranges = ranges(map, &cluster.drained());
            let mut text = String::new();
            for primary in map.nodes.keys() {
                let (host, port) = place(*primary);
                let (flags, link) = match *primary {
                    own if own == node.id() => ("myself,master", "connected"),
                    other if is_down(other) => ("master,fail", "disconnected"),
                    _ => ("master", "connected"),
                };
                let (id, version) = (id(*primary), map.version.0);
                let _ = write!(text, "{id} {host}:{port}@{port} {flags} - 0 0 {version} {link}");
                for (_, first, last) in ranges.iter().filter(|(node, ..)| node == primary) {
                    let _ = write!(text, " {first}-{last}");
                }
                text.push('\n');
            }
            reply::text(out.bytes(), text.as_bytes());
        }
        command::Cluster::Info => {
            let size = usize::from(slots::SLOTS) / map.shards.len();
            let assigned = size * map.shards.iter().filter(|shard| shard.primary.is_some()).count();
            let unserved = size * cluster.unserved();
            let all = usize::from(slots::SLOTS);
            let (ok, failed) = (all - unserved, unserved - (all - assigned));
            let state = if unserved == 0 { "ok" } else { "fail" };
            let nodes = map.nodes.len();
            let text = format!(
                "cluster_state:{state}\r\ncluster_slots_assigned:{assigned}\r\ncluster_slots_ok:{ok}\r\n\
                 cluster_slots_pfail:0\r\ncluster_slots_fail:{failed}\r\ncluster_known_nodes:{nodes}\r\n\
                 cluster_size:{nodes}\r\ncluster_current_epoch:{}\r\ncluster_my_epoch:{}\r\n",
                map.version.0, map.version.0
            );
            reply::text(out.bytes(), text.as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use cache::map::{Incarnation, Proposal};
    use raft::{Bugs, Index};

    use super::*;

    #[test]
    fn node_that_has_handed_over_everything_is_listed_with_one_slot() {
        let mut map = Map::new(slots::SHARDS.into());
        for number in 1..=2 {
            let (node, incarnation) = (NodeId(number), Incarnation(number.into()));
            let register =
                Proposal::Register { node, incarnation, replaces: None, address: String::new(), founders: 2 };
            map.apply(Index(number.into()), &register, Bugs::none());
        }
        map.shards.iter_mut().for_each(|shard| shard.primary = Some(NodeId(1)));
        let (own, other) = (NodeId(1), NodeId(2));
        assert_eq!(ranges(&map, &BTreeMap::new()), [(own, 0, 16383)]);
        // The drained node keeps slot 192, the first slot of shard 3.
        let listed = ranges(&map, &BTreeMap::from([(3, other)]));
        assert_eq!(listed, [(own, 0, 191), (other, 192, 192), (own, 193, 16383)]);
    }
}
