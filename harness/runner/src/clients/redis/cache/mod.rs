//! Launches `cache-server`, a replicated in-memory cache. A node loses its data when it exits.

mod copies;
pub(crate) mod membership;
mod probe;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::{Kind, NodeId};
use nemesis_net::Launch;
use workload::redis::Dialect;

use super::Client;
use crate::clients::bundled;
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::cluster::interface::protocol::{self, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::interface::system::System;
use crate::cluster::interface::system_spec::SystemSpec;
use crate::cluster::membership::Membership;
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::settings::layout::Layout;
use crate::settings::options::{Disk, Reads};

/// The `cache-server` system. Runs the bundled server unless the plan names another binary.
pub(crate) struct Cache(SystemSpec);

impl Cache {
    pub(crate) fn new() -> Cache {
        let description = "cache-server: a replicated in-memory cache that speaks the Redis protocol";
        Cache(SystemSpec {
            needs_full_build: true,
            // The old node must hand off all its shards before it leaves, and it remains their primary for a
            // few seconds.
            replacement_time: Duration::from_secs(15),
            ..bundled::spec("cache", description)
        })
    }
}

impl System for Cache {
    fn spec(&self) -> &SystemSpec {
        &self.0
    }

    fn protocol(&self) -> &dyn Protocol {
        &Nodes { is_unsharded: false }
    }

    fn layout(&self, nodes: Option<u16>, _: &BTreeMap<String, String>) -> Result<Layout, Error> {
        Ok(Layout { loses_data: true, ..bundled::layout(self.protocol(), nodes) })
    }

    fn check(&self, plan: &Plan) -> Result<(), Error> {
        let faults = plan.faults.kinds();
        let ends = faults.iter().find(|kind| matches!(kind, Kind::Kill | Kind::Restart));
        if let (1, Some(kind)) = (plan.node_count(), ends) {
            let why = format!("a single cache node has the only copy of the data: `{kind}` needs --nodes 3");
            return Err(Error::Plan(why));
        }
        let of_disks = |kind: &&Kind| matches!(kind, Kind::SlowDisk | Kind::FullDisk | Kind::FailedSync);
        if let (1, Some(kind)) = (plan.node_count(), faults.iter().find(of_disks)) {
            let why = format!("a single cache node writes no files: `{kind}` needs --nodes 3");
            return Err(Error::Plan(why));
        }
        if plan.node_count() == 1 && plan.workload.name() == "async-set" {
            let why = "a single cache node does not replicate: `async-set` needs --nodes 3";
            return Err(Error::Plan(why.to_owned()));
        }
        if plan.node_count() == 1 && is_unsharded(plan) {
            let why = "a single cache node is not a cluster: `unsharded` needs --nodes 3";
            return Err(Error::Plan(why.to_owned()));
        }
        if plan.disks.kind == Disk::Lossy {
            let why = "cache keeps its data in memory, so it has no lossy disk";
            return Err(Error::Plan(why.to_owned()));
        }
        Ok(())
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        let endpoints = &map.nodes[&node];
        let mut flags: Vec<bundled::Flag> = vec![
            ("bind".into(), endpoints.client.ip().to_string().into()),
            ("port".into(), endpoints.client.port().to_string().into()),
        ];
        // In a private network, clients and peers connect from other addresses, and have no password.
        if !endpoints.client.ip().is_loopback() {
            flags.push(("protected-mode".into(), "no".into()));
        }
        if map.nodes.len() > 1 {
            flags.extend(bundled::of_cluster(node, map, plan));
            if plan.workload.name() == "async-set"
                && !plan.nodes.settings_of(node).contains_key("replication")
            {
                flags.push(("replication".into(), "async".into()));
            }
        } else {
            flags.extend(bundled::fault_dir(endpoints, plan));
        }
        bundled::launch("cache-server", flags, node, plan)
    }

    fn client(&self, node: NodeId, endpoints: &Endpoints, plan: &Plan) -> Box<dyn protocol::Client> {
        Nodes { is_unsharded: is_unsharded(plan) }.client(node, endpoints, plan.load.reads)
    }
}

/// True if the plan turns on `--unsharded`, in any spelling that the server accepts.
fn is_unsharded(plan: &Plan) -> bool {
    let value = plan.nodes.settings.get("unsharded").map(|value| value.to_lowercase());
    matches!(value.as_deref(), Some("true" | "t" | "yes" | "y" | "on" | "1"))
}

/// Returns the client addresses of the primaries, or `None` while a shard has yet to reach its assigned
/// nodes.
pub async fn settled_primaries(address: SocketAddr) -> Option<Vec<SocketAddr>> {
    let status = probe::status(address).await?;
    if status.get("unplaced")? != "0" {
        return None;
    }
    let primary = status.get("primary");
    let primaries = status.members().filter(|(id, _)| primary.is_none_or(|primary| primary == *id));
    primaries.map(|(_, address)| address.parse().ok()).collect()
}

/// Returns the number of copies of the least replicated shard, or `None` if the node doesn't report it.
pub async fn fewest_copies(address: SocketAddr) -> Option<u64> {
    probe::status(address).await?.get("smallest_set")?.parse().ok()
}

/// The protocol of `cache-server`: Redis commands for clients, and `CACHE` commands for cluster status.
pub(crate) struct Nodes {
    pub(crate) is_unsharded: bool,
}

impl Protocol for Nodes {
    fn spec(&self) -> ProtocolSpec {
        ProtocolSpec::new(super::PORTS, |workload| Dialect::Cache.supports(workload))
    }

    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        Box::new(Client {
            is_standalone: self.is_unsharded,
            ..Client::new(endpoints.client, Dialect::Cache, reads)
        })
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(probe::Probe { node, address: endpoints.client })
    }

    fn disagreement<'a>(
        &'a self,
        addresses: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Option<String>> {
        copies::disagreement(addresses).boxed()
    }

    fn membership(&self) -> Option<&dyn Membership> {
        Some(&membership::Members)
    }
}
