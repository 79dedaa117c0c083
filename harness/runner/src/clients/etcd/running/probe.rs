//! Probes the status and readiness of a node in an external etcd cluster.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tonic::transport::Channel;
use wire::etcdserverpb::{RangeRequest, StatusRequest};

use super::Namespace;
use crate::clients::grpc::{RANGE, STATUS};
use crate::cluster::interface::protocol::{self, NodeStatus};

pub(super) struct Probe {
    pub(super) node: Channel,
    pub(super) namespace: Arc<Namespace>,
}

impl protocol::Probe for Probe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        self.namespace
            .call(&STATUS, &self.node, StatusRequest {})
            .map(|answer| Some(answer.ok()?.into()))
            .boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        self.rejection().map(|rejection| rejection.is_none()).boxed()
    }

    /// Tries a linearizable read, and returns the error if it fails. The read needs a valid login, access to
    /// the run's key prefix, a leader and a quorum.
    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        let request = RangeRequest { key: self.namespace.prefix.clone(), ..RangeRequest::default() };
        self.namespace.call(&RANGE, &self.node, request).map(Result::err).boxed()
    }
}
