//! Extends the generic Raft node for the event store: handles admin RPCs on the peer port, and adds consumer
//! group metrics to the metrics port.

use std::sync::Arc;

use axum::http::{StatusCode, Uri};
use bytes::Bytes;
use events::access::AuthStore;
use futures_util::future::BoxFuture;
use node::{Handle, MetricsPage, More};
use tonic::Status;

use crate::groups::Groups;
use crate::projections;

pub(crate) struct Extension {
    pub(crate) handle: Handle<AuthStore>,
    pub(crate) more: Arc<dyn Fn() -> More + Send + Sync>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) projections: Arc<projections::Service>,
}

impl Extension {
    /// Registers this extension with the node. It stays active until the returned `Arc` is dropped.
    pub(crate) fn install(self) -> Arc<Extension> {
        let extension = Arc::new(self);
        let shared: Arc<dyn node::Extension> = extension.clone();
        extension.handle.extend(&shared);
        extension
    }

    /// The body of `/metrics`.
    pub(crate) async fn metrics(&self) -> String {
        self.handle.metrics(&(self.more)().figures) + &self.groups.metrics().await
    }
}

impl node::Extension for Extension {
    fn answer<'a>(&'a self, topic: &'a str, question: Bytes) -> BoxFuture<'a, Result<Bytes, Status>> {
        Box::pin(async move {
            if let Some(response) = self.groups.answer_peer(topic, &question).await {
                return response;
            }
            let response = self.projections.answer_peer(topic, &question).await;
            response.unwrap_or_else(|| Err(Status::unimplemented(format!("unknown topic {topic:?}"))))
        })
    }

    fn page<'a>(&'a self, uri: &'a Uri) -> BoxFuture<'a, Option<(StatusCode, &'static str, String)>> {
        Box::pin(async move {
            if uri.path() != "/metrics" {
                return None;
            }
            Some((StatusCode::OK, MetricsPage::CONTENT_TYPE, self.metrics().await))
        })
    }
}
