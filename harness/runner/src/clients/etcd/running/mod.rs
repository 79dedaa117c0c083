//! A client for an external etcd cluster, which may hold other users' data.
//!
//! Every key gets the run's prefix, and every lease ID gets the run's offset. The client sends no request
//! that affects the whole store, such as a compaction, a membership change or a hash comparison.

mod cleanup;
mod identity;
mod namespace;
mod probe;
mod survey;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use itertools::Itertools as _;
use nemesis::NodeId;
use wire::etcdserverpb::StatusRequest;

pub(super) use self::identity::{identify, marker};
pub(super) use self::namespace::Namespace;
use self::probe::Probe;
pub(super) use self::survey::survey;
use super::{Client, STORE};
use crate::clients::grpc::STATUS;
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::protocol::{self, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::plan::Plan;
use crate::connection::Login;
use crate::settings::options::Reads;

pub(super) struct RunningEtcd(Arc<Namespace>);

impl RunningEtcd {
    pub(super) fn new(login: Login, prefix: &str) -> RunningEtcd {
        RunningEtcd(Arc::new(Namespace::new(login, prefix)))
    }

    /// Returns an error message if two nodes have different cluster IDs. Two separate clusters would look
    /// like a single cluster that loses writes.
    async fn find_cluster_mismatch(&self, nodes: &BTreeMap<NodeId, SocketAddr>) -> Option<String> {
        let ids = nodes.values().map(async |address| {
            let status = self.0.call(&STATUS, &self.0.channel(*address), StatusRequest {}).await.ok()?;
            Some((self.0.login.transport.host(*address), status.header?.cluster_id))
        });
        let mut pairs = join_all(ids).await.into_iter().flatten().tuple_windows();
        let ((one, _), (other, _)) = pairs.find(|((_, one), (_, other))| one != other)?;
        Some(format!("{one} and {other} belong to different clusters"))
    }
}

impl Protocol for RunningEtcd {
    fn spec(&self) -> ProtocolSpec {
        ProtocolSpec {
            forbidden_workloads: &[("watch", "it compacts the history of the whole store")],
            ..STORE
        }
    }

    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        let node = self.0.channel(endpoints.client);
        Box::new(Client { node, reads, watches: Vec::new(), namespace: Some(Arc::clone(&self.0)) })
    }

    fn probe(&self, _: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(Probe { node: self.0.channel(endpoints.client), namespace: Arc::clone(&self.0) })
    }

    fn obstacle<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _: &'a Plan,
    ) -> BoxFuture<'a, Option<String>> {
        self.find_cluster_mismatch(nodes).boxed()
    }

    fn clean_up<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        cleanup::delete_keys(&self.0, nodes).boxed()
    }
}
