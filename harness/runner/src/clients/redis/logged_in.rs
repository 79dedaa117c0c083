//! The Redis protocol with optional authentication, for servers that a system file defines.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;
use workload::redis::Dialect;
use workload::registry::Entry;

use super::{Client, PORTS, Redis, obstacle, probe, replicas};
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::protocol::{self, NoAgreement, Protocol};
use crate::connection::Login;
use crate::settings::layout::Ports;
use crate::settings::plan::{Plan, Reads};

const REDIS: Redis = Redis(Dialect::Redis);

/// The [`Redis`] protocol with credentials. Clients skip `AUTH` if the credentials are empty.
pub(super) struct LoggedIn(pub(super) Login);

impl Protocol for LoggedIn {
    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        Box::new(Client { login: self.0.clone(), ..Client::new(endpoints.client, Dialect::Redis, reads) })
    }

    fn serves(&self, workload: &Entry) -> bool {
        REDIS.serves(workload)
    }

    fn requests(&self, workload: &Entry) -> Option<&'static str> {
        REDIS.requests(workload)
    }

    fn ports(&self) -> Ports {
        PORTS
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(probe::Probe::new(node, endpoints.client, endpoints.metrics, self.0.clone()))
    }

    fn obstacle<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        plan: &'a Plan,
    ) -> BoxFuture<'a, Option<String>> {
        obstacle(nodes, plan, &self.0).boxed()
    }

    fn agreement<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Result<(), NoAgreement>> {
        async { replicas::agreement(nodes, &self.0, &replicas::TargetOffsets::default()).await }.boxed()
    }
}
