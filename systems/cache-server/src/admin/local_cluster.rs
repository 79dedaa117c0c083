//! Adapts the generic local cluster launcher in `node::local` for `cache-server cluster`.

use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use node::local::{Change, Clients, Node, Observation, Server};

use super::client::{Client, ClientError};
use super::locate;
use super::snapshot::{Fields, Registration, last_rebalance};
use super::status::describe;
use crate::args::DEFAULT_SENTINEL_NAME;

const KEY: &str = "greeting";
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for removing a node. It exceeds the server's own timeout, which gives a more specific error.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct CacheServer {
    pub(crate) unsharded: bool,
}

impl Server for CacheServer {
    fn name(&self) -> &'static str {
        "cache-server"
    }

    fn default_port(&self) -> u16 {
        crate::args::DEFAULT_PORT
    }

    fn address_flags(&self, node: &Node) -> Vec<String> {
        let address = node.client_address();
        let mut flags = vec![format!("--bind={}", address.ip()), format!("--port={}", address.port())];
        flags.extend(node.extra_address().map(|address| format!("--sentinel={address}")));
        // Pass `--unsharded` even without a Sentinel port. If `--data-dir` holds a sharded cluster, its nodes
        // then report the conflict.
        if self.unsharded {
            flags.push("--unsharded".to_owned());
        }
        flags
    }

    fn needs_extra_port(&self) -> bool {
        self.unsharded
    }

    fn examples(&self, clients: &Clients) -> Vec<String> {
        let sentinels = &clients.extra_addresses;
        let client = if sentinels.is_empty() {
            format!("redis-cli -c -p {}", clients.running.port())
        } else {
            format!("redis-cli -u redis://{}", clients.running)
        };
        let mut lines = vec![format!("{client} set {KEY} hello"), format!("{client} get {KEY}")];
        if !sentinels.is_empty() {
            lines.push(format!("# Sentinels for {DEFAULT_SENTINEL_NAME}: {sentinels}"));
        }
        lines
    }

    fn example_key(&self) -> Option<&'static str> {
        Some(KEY)
    }

    fn columns(&self) -> &'static [&'static str] {
        &["SHARDS SERVED", "COPIES HELD", "KEYS"]
    }

    fn observe(
        &self,
        node: &Node,
        running: Vec<SocketAddr>,
    ) -> Pin<Box<dyn Future<Output = Option<Observation>>>> {
        let address = node.client_address();
        let task = tokio::task::spawn_blocking(move || observe(address, &running));
        Box::pin(async { task.await.ok()?.ok() })
    }

    /// Does nothing, because a new node adds itself to the cluster when it starts.
    fn add(&self, _via: &Node, _node: &Node) -> Change {
        Box::pin(async { Ok(()) })
    }

    fn remove(&self, via: &Node, node: &Node) -> Change {
        let address = via.client_address();
        let name = node.name();
        let forget =
            move || Client::connect_plain(address, CHANGE_TIMEOUT)?.call(&["CLUSTER", "FORGET", &name]);
        let task = tokio::task::spawn_blocking(forget);
        Box::pin(async { Ok(task.await?.map(drop)?) })
    }
}

/// Queries a node's local view of the cluster, which works even without a Raft leader.
fn observe(address: SocketAddr, running: &[SocketAddr]) -> Result<Observation, ClientError> {
    let mut client = Client::connect_plain(address, POLL_TIMEOUT)?;
    let info = Fields::fetch(&mut client, &["INFO"])?;
    let status = Fields::fetch(&mut client, &["CACHE", "STATUS", "LOCAL"])?;
    let number: u16 = info.get("cache_node").ok_or(ClientError::Protocol)?;
    let nodes: Vec<Registration<'_>> = status.all("node").filter_map(Registration::parse).collect();

    let mut observation = Observation {
        term: status.get("term").unwrap_or_default(),
        is_leader: status.get("leader") == Some(number),
        ..Observation::default()
    };
    if let Some(rebalance) = last_rebalance(&status) {
        observation.note = format!("rebalancing moved {}", describe(&rebalance));
    }

    // Report no shard counts until the node's current process has registered. After a restart, the cluster
    // map still describes the previous process.
    let incarnation = info.all("cache_incarnation").next();
    let Some(own) = nodes.iter().find(|node| node.number == number && Some(node.incarnation) == incarnation)
    else {
        return Ok(observation);
    };
    let copies = status.of_node("copies", number).and_then(|line| line.split(',').next()).unwrap_or("-");
    observation.cells = vec![own.shards_served.to_string(), copies.to_owned(), info.keys().to_string()];
    observation.summary = match (own.shards_served, status.shards()) {
        (0, 1) => "relays its clients to the primary".to_owned(),
        (_, 1) => "serves all keys".to_owned(),
        (served, shards) => format!("serves {served} of {shards} shards"),
    };
    observation.is_primary = locate::primary(&mut client, KEY)?.is_some_and(|primary| primary == own.address);
    observation.is_ready = is_ready(&status, &nodes, running);
    Ok(observation)
}

/// True if there is a Raft leader and the running nodes serve all shards. If no node is down, every shard
/// must also be on its assigned nodes, so that killing a node loses no data.
fn is_ready(status: &Fields, nodes: &[Registration<'_>], running: &[SocketAddr]) -> bool {
    let is_running =
        |node: &Registration<'_>| node.address.parse().is_ok_and(|address| running.contains(&address));
    let served: u64 = nodes.iter().filter(|node| is_running(node)).map(|node| node.shards_served).sum();
    let has_leader = status.get::<u16>("leader").is_some_and(|leader| leader != 0);
    let is_placed = status.get::<u64>("unplaced") == Some(0);
    has_leader && served == status.shards() && (is_placed || !nodes.iter().all(is_running))
}
