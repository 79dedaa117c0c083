//! Extends the generic Raft node for the event store: handles admin RPCs on the peer port, and serves
//! `/metrics` and `/health`.

use std::sync::Arc;

use axum::http::{StatusCode, Uri};
use bytes::Bytes;
use events::access::{AuthStore, Caller};
use futures_util::future::BoxFuture;
use node::{Handle, MetricsPage, More};
use tonic::Status;

use crate::auth::Auth;
use crate::catch_up::NOT_CAUGHT_UP;
use crate::groups::{Groups, MetricsDetail};
use crate::projections;

pub(crate) struct Extension {
    pub(crate) handle: Handle<AuthStore>,
    pub(crate) more: Arc<dyn Fn() -> More + Send + Sync>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) projections: Arc<projections::Service>,
    pub(crate) auth: Arc<Auth>,
    /// True if clients need a certificate, but callers of the metrics port don't.
    pub(crate) metrics_port_skips_certificates: bool,
}

impl Extension {
    /// Registers this extension with the node. It stays active until the returned `Arc` is dropped.
    pub(crate) fn install(self) -> Arc<Extension> {
        let extension = Arc::new(self);
        let shared: Arc<dyn node::Extension> = extension.clone();
        extension.handle.extend(&shared);
        extension
    }

    /// The body of `/metrics` on the client port. `caller` is anonymous unless it may list all groups.
    pub(crate) async fn metrics_for(&self, caller: &Caller) -> String {
        self.metrics(*caller != Caller::Anonymous || self.auth.is_off()).await
    }

    async fn metrics(&self, shows_names: bool) -> String {
        let page = self.handle.metrics(&(self.more)().figures);
        if !self.handle.has_caught_up() {
            return page;
        }
        let detail = if shows_names { MetricsDetail::PerGroup } else { MetricsDetail::Totals };
        page + &self.groups.metrics(detail).await
    }

    /// The status and the JSON body of `/health`.
    pub(crate) fn health(&self) -> (StatusCode, String) {
        let error = (!self.handle.has_caught_up()).then(|| NOT_CAUGHT_UP.to_owned());
        let (is_healthy, body) = self.handle.health(error);
        (if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, body)
    }
}

impl node::Extension for Extension {
    fn answer<'a>(&'a self, topic: &'a str, question: Bytes) -> BoxFuture<'a, Result<Bytes, Status>> {
        Box::pin(async move {
            self.auth.catch_up.wait().await?;
            if let Some(response) = self.groups.answer_peer(topic, &question).await {
                return response;
            }
            let response = self.projections.answer_peer(topic, &question).await;
            response.unwrap_or_else(|| Err(Status::unimplemented(format!("unknown topic {topic:?}"))))
        })
    }

    fn page<'a>(&'a self, uri: &'a Uri) -> BoxFuture<'a, Option<(StatusCode, &'static str, String)>> {
        Box::pin(async move {
            match uri.path() {
                "/metrics" => {
                    let shows_names = self.auth.is_off() && !self.metrics_port_skips_certificates;
                    Some((StatusCode::OK, MetricsPage::CONTENT_TYPE, self.metrics(shows_names).await))
                }
                "/health" => {
                    let (status, body) = self.health();
                    Some((status, "application/json", body))
                }
                _ => None,
            }
        })
    }
}
