//! Probes a `cache-server` node for its status and readiness.

use std::net::SocketAddr;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;
use workload::redis::Reply;

use crate::clients::redis::probe::{call, text};
use crate::cluster::interface::protocol::{self, NodeStatus};

/// Checks the status and readiness of one `cache-server` node.
pub(super) struct Probe {
    pub(super) node: NodeId,
    pub(super) address: SocketAddr,
}

impl protocol::Probe for Probe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        self.read_status().boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        self.can_be_spared().map(|found| found.unwrap_or(false)).boxed()
    }
}

impl Probe {
    async fn read_status(&self) -> Option<NodeStatus> {
        let info = Lines(text(&call(self.address, &["INFO"]).await?)?);
        let version = info.get("cache_version")?.to_owned();
        let Some(member) = info.get("cache_node") else {
            // A standalone server has no cluster status, so report it as its own leader.
            let member = self.node.0.into();
            return Some(NodeStatus { member, term: 0, leader: member, version });
        };
        let member = member.parse().ok()?;
        let status = status(self.address).await?;
        let number = |name| status.get(name)?.parse().ok();
        // An unsharded cluster has a single primary. Report it as the leader, because clients depend on it
        // rather than on the Raft leader.
        let (leader, term) = match number("primary") {
            Some(primary) => (primary, number("primary_term")?),
            None => (number("leader")?, number("term")?),
        };
        Some(NodeStatus { member, term, leader, version })
    }

    /// True if the cluster knows this node's current incarnation, and every shard has at least two copies.
    /// Once this holds for all nodes, any one of them can crash without losing data.
    async fn can_be_spared(&self) -> Option<bool> {
        let info = Lines(text(&call(self.address, &["INFO"]).await?)?);
        let Some(incarnation) = info.get("cache_incarnation") else {
            return Some(matches!(
                call(self.address, &["GET", "health"]).await?,
                Reply::Nil | Reply::Text(_)
            ));
        };
        let status = status(self.address).await?;
        let is_known = status.0.lines().any(|line| line.starts_with("node:") && line.contains(incarnation));
        Some(is_known && status.get("smallest_set")?.parse::<u64>().ok()? >= 2)
    }
}

/// Reads the replicated cluster state with `CACHE STATUS`.
pub(super) async fn status(address: SocketAddr) -> Option<Lines> {
    text(&call(address, &["CACHE", "STATUS"]).await?).map(Lines)
}

/// A response that consists of `name:value` lines.
pub(super) struct Lines(String);

impl Lines {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    /// The ID and client address of each member.
    pub(super) fn members(&self) -> impl Iterator<Item = (&str, &str)> {
        let nodes = self.0.lines().filter_map(|line| line.strip_prefix("node:"));
        nodes.filter_map(|line| {
            let mut fields = line.split(',');
            Some((fields.next()?, fields.nth(1)?))
        })
    }
}
