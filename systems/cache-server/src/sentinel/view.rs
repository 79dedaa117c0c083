//! Describes the nodes of the cluster as Sentinel describes masters, replicas and other Sentinels.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use node::About;
use prost::Message as _;
use raft::NodeId;

use super::events::{Instance, Role};
use crate::cluster::Cluster;
use crate::topology::{host_and_port, id};

const URL_PREFIX: &str = "redis-sentinel://";

/// The description of one node. Sentinel sends all values as strings, even in RESP3.
pub(super) type Fields = Vec<(&'static str, String)>;

/// Encodes a node's Sentinel address as a URL. The node publishes this URL in the Raft membership, so that
/// its peers can list it.
pub(crate) fn url(address: SocketAddr) -> String {
    format!("{URL_PREFIX}{address}")
}

fn sentinel_port(cluster: &Cluster, node: NodeId) -> Option<u16> {
    let members = cluster.members.0.known_members();
    let about = About::decode(&members.context(node)?[..]).ok()?;
    let address = about.client_urls.iter().find_map(|url| url.strip_prefix(URL_PREFIX))?;
    Some(address.parse::<SocketAddr>().ok()?.port())
}

/// Returns the primary of an unsharded cluster, according to this node's map.
pub(super) fn primary(cluster: &Cluster) -> Option<NodeId> {
    let map = cluster.node.map();
    // Trust the map only once this process has registered. Before that, it may be replaying old maps from its
    // Raft log.
    if map.is_unsharded() && cluster.node.is_registered() { map.shards[0].primary } else { None }
}

fn is_reachable(cluster: &Cluster, node: NodeId) -> bool {
    node == cluster.node.id() || cluster.hears(node)
}

/// True if this node can reach the primary, and enough other nodes to be sure that no failover has happened
/// without it.
pub(crate) fn is_primary_up(cluster: &Cluster) -> bool {
    let Some(primary) = primary(cluster) else { return false };
    let map = cluster.node.map();
    // Rule out a new primary on the other side of a partition. A failover needs both a majority and a copy of
    // the data, so it is enough to reach a majority or all copies.
    let reachable = map.nodes.keys().filter(|node| is_reachable(cluster, **node)).count();
    let reaches_all_copies = map.shards[0].members.iter().all(|node| is_reachable(cluster, *node));
    is_reachable(cluster, primary) && (2 * reachable > map.nodes.len() || reaches_all_copies)
}

/// Describes the primary, if this node knows one.
pub(super) fn master(cluster: &Cluster, name: &str) -> Option<Fields> {
    let map = cluster.node.map();
    let node = primary(cluster)?;
    let mut fields =
        describe(name.to_owned(), node, host_and_port(map, node), "master", is_primary_up(cluster));
    fields.extend([
        ("num-slaves", replicas(cluster).len().to_string()),
        ("num-other-sentinels", sentinels(cluster).len().to_string()),
        ("quorum", (map.nodes.len() / 2 + 1).to_string()),
    ]);
    Some(fields)
}

/// Describes all nodes except the primary as replicas. This includes nodes without a copy of the data,
/// because they can relay clients to the primary.
pub(super) fn replicas(cluster: &Cluster) -> Vec<Fields> {
    let Some(primary) = primary(cluster) else { return Vec::new() };
    let map = cluster.node.map();
    let (primary_host, primary_port) = host_and_port(map, primary);
    let replica = |node: NodeId| {
        let (host, port) = host_and_port(map, node);
        let is_up = is_reachable(cluster, node) && is_primary_up(cluster);
        let mut fields = describe(format!("{host}:{port}"), node, (host, port), "slave", is_up);
        fields.extend([
            ("master-link-status", if is_up { "ok" } else { "err" }.to_owned()),
            ("master-host", primary_host.clone()),
            ("master-port", primary_port.to_string()),
        ]);
        fields
    };
    map.nodes.keys().copied().filter(|node| *node != primary).map(replica).collect()
}

/// Describes the other nodes that have a Sentinel port.
pub(super) fn sentinels(cluster: &Cluster) -> Vec<Fields> {
    let map = cluster.node.map();
    let sentinel = |node: NodeId| {
        // The listen address may be 0.0.0.0, so use the host that the node announces to clients.
        let (host, _) = host_and_port(map, node);
        let port = sentinel_port(cluster, node)?;
        Some(describe(id(node), node, (host, port.into()), "sentinel", cluster.hears(node)))
    };
    map.nodes.keys().copied().filter(|node| *node != cluster.node.id()).filter_map(sentinel).collect()
}

/// Returns a node's client address as `host port`, the format in events.
pub(super) fn address(cluster: &Cluster, node: NodeId) -> String {
    let (host, port) = host_and_port(cluster.node.map(), node);
    format!("{host} {port}")
}

/// Returns the replicas and the other Sentinels, each with a flag that is true if it is reachable.
pub(super) fn instances(cluster: &Cluster) -> BTreeMap<Instance, bool> {
    let map = cluster.node.map();
    let mut instances = BTreeMap::new();
    for node in map.nodes.keys().copied() {
        let (host, port) = host_and_port(map, node);
        let mut add = |role, name, port: i64| {
            instances.insert(
                Instance { role, name, address: format!("{host} {port}") },
                is_reachable(cluster, node),
            );
        };
        if Some(node) != primary(cluster) {
            add(Role::Replica, format!("{host}:{port}"), port);
        }
        if node != cluster.node.id()
            && let Some(port) = sentinel_port(cluster, node)
        {
            add(Role::Sentinel, id(node), port.into());
        }
    }
    instances
}

fn describe(name: String, node: NodeId, (host, port): (String, i64), role: &str, is_up: bool) -> Fields {
    // Set both flags for a node that is down, because some clients only check `s_down` and others only
    // `disconnected`.
    let flags = if is_up { role.to_owned() } else { format!("s_down,{role},disconnected") };
    vec![("name", name), ("ip", host), ("port", port.to_string()), ("runid", id(node)), ("flags", flags)]
}

/// Returns the fields of `INFO sentinel`.
pub(super) fn info(cluster: &Cluster, name: &str) -> String {
    let Some(primary) = primary(cluster) else { return "sentinel_masters:0\r\n".to_owned() };
    let (host, port) = host_and_port(cluster.node.map(), primary);
    let status = if is_primary_up(cluster) { "ok" } else { "sdown" };
    format!(
        "sentinel_masters:1\r\nmaster0:name={name},status={status},address={host}:{port},slaves={},sentinels={}\r\n",
        replicas(cluster).len(),
        sentinels(cluster).len() + 1
    )
}
