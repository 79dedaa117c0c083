//! Probes the role and readiness of an external Redis node.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;
use workload::redis::moved;

use super::session::Session;
use crate::cluster::claims::Claims;
use crate::cluster::interface::protocol::{self, NodeStatus};
use crate::connection::Login;

/// A probe of one node. The Sentinels' addresses are unknown, so the node that most recently became a primary
/// counts as the leader.
pub(super) struct Probe {
    pub(super) node: NodeId,
    pub(super) address: SocketAddr,
    pub(super) login: Login,
    /// A nonexistent key with the run's prefix, which the readiness check reads.
    pub(super) key: Bytes,
    pub(super) claims: Arc<Mutex<Claims>>,
}

impl Probe {
    async fn read_status(&self) -> Result<NodeStatus, String> {
        let info = Session::open(self.address, &self.login).await?.info().await?;
        let version = info.get("valkey_version").or(info.get("redis_version")).unwrap_or_default().to_owned();
        let is_primary = info.get("role") == Some("master");
        let term = self.claims.lock().unwrap_or_else(PoisonError::into_inner).update(self.node, is_primary);
        let member = self.node.0.into();
        Ok(NodeStatus { member, term: term.unwrap_or(0), leader: term.map_or(0, |_| member), version })
    }

    async fn check(&self) -> Result<(), String> {
        let mut session = Session::open(self.address, &self.login).await?;
        match session.call(&["GET".into(), self.key.clone()]).await {
            Err(why) if moved(&why).is_none() => return Err(why),
            _ => {}
        }
        match session.info().await?.get("master_link_status") {
            Some("down") => Err("it is a replica without a connection to its primary".to_owned()),
            _ => Ok(()),
        }
    }
}

impl protocol::Probe for Probe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        self.read_status().map(Result::ok).boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        self.check().map(|checked| checked.is_ok()).boxed()
    }

    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        self.check().map(Result::err).boxed()
    }
}
