//! The HTTP admin port: `/health` in etcd's format, and `/metrics` in the Prometheus format.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::future::BoxFuture;
use raft::Role;
use tokio_util::sync::CancellationToken;

use crate::accept::{Accept, Share, raise_descriptor_limit};
use crate::metrics::MetricsPage;
use crate::security::handshakes;
use crate::shared::{Shared, Status};
use crate::tls::{Protocols, Tls};

/// Server-specific health and metrics, which are reported together with the node's own.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct More {
    /// Why the server is unhealthy, if it is.
    pub health_error: Option<String>,
    /// The server's metrics.
    pub figures: Vec<Figure>,
}

/// A Prometheus counter or gauge without labels.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Figure {
    /// The metric's name. A name that ends in `_total` is exported as a counter, and any other as a gauge.
    pub name: &'static str,
    /// The description for the `# HELP` line.
    pub help: &'static str,
    /// The current value.
    pub value: u64,
}

/// A callback that returns the server's health and metrics.
pub(crate) type MoreFn = Arc<dyn Fn() -> More + Send + Sync>;

/// Serves `/health` and `/metrics` until the node stops.
pub(crate) fn listen(
    accept: Accept,
    shared: Arc<Shared>,
    owner: MoreFn,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(serve(accept, shared, owner, stop))
}

async fn serve(accept: Accept, shared: Arc<Shared>, owner: MoreFn, stop: CancellationToken) {
    let router = Router::new()
        .route("/health", get(health))
        .route("/metrics", get(metrics))
        .layer(axum::middleware::from_fn_with_state(Arc::clone(&shared), extended))
        .with_state((shared, owner));
    serve_router(accept, router, stop).await;
}

/// Wraps the admin listener with its connection limit and optional TLS.
pub(crate) fn accept(bound: TcpListener, tls: Option<&Tls>) -> io::Result<Accept> {
    let descriptors = raise_descriptor_limit();
    let share = Share::of_admin(descriptors, handshakes(tls, descriptors));
    Accept::new(bound, share, tls, Protocols::Http1)
}

/// Serves `/health` and `/metrics` for a standalone server that doesn't run Raft. `/health` always reports
/// success.
///
/// # Errors
/// The runtime cannot use the listener.
pub fn serve_figures(
    bound: TcpListener,
    tls: Option<&Tls>,
    figures: Arc<dyn Fn() -> Vec<Figure> + Send + Sync>,
) -> io::Result<BoxFuture<'static, ()>> {
    let health = async || ([(header::CONTENT_TYPE, "application/json")], r#"{"health":"true"}"#);
    let metrics = move || {
        let mut page = MetricsPage::default();
        page.figures(&figures());
        std::future::ready(([(header::CONTENT_TYPE, MetricsPage::CONTENT_TYPE)], page.into_text()))
    };
    let router = Router::new().route("/health", get(health)).route("/metrics", get(metrics));
    Ok(Box::pin(serve_router(accept(bound, tls)?, router, CancellationToken::new())))
}

async fn serve_router(accept: Accept, router: Router, stop: CancellationToken) {
    // Few descriptors are reserved for this listener, so connections are not kept open.
    let router = router.layer(axum::middleware::map_response(close));
    let served = axum::serve(accept, router).with_graceful_shutdown(stop.cancelled_owned()).await;
    if let Err(error) = served {
        tracing::error!(%error, "the listener for health checks and metrics failed");
    }
}

/// Middleware that lets the server's extension handle a `GET` request before the built-in routes.
async fn extended(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    let uri = request.uri().clone();
    if request.method() == Method::GET
        && let Some(extension) = shared.extension()
        && let Some((code, kind, body)) = extension.page(&uri).await
    {
        return (code, [(header::CONTENT_TYPE, kind)], body).into_response();
    }
    next.run(request).await
}

async fn close(mut response: Response) -> Response {
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Why the node is unhealthy, if it is: it has halted, or knows no leader.
fn unhealthy_reason(status: &Status) -> Option<String> {
    match (&status.halted, status.replica.leader) {
        (Some(halt), _) => Some(format!("HALTED: {halt}")),
        (None, None) => Some("RAFT NO LEADER".to_owned()),
        (None, Some(_)) => None,
    }
}

/// Returns whether the node is healthy, and the JSON body of `/health`. `of_server` is the server's own
/// health error, if any.
pub(crate) fn health_of(shared: &Shared, of_server: Option<String>) -> (bool, String) {
    match unhealthy_reason(&shared.status()).or(of_server) {
        None => (true, serde_json::json!({ "health": "true" }).to_string()),
        Some(reason) => (false, serde_json::json!({ "health": "false", "reason": reason }).to_string()),
    }
}

async fn health(State((shared, owner)): State<(Arc<Shared>, MoreFn)>) -> impl IntoResponse {
    let (is_healthy, body) = health_of(&shared, owner().health_error);
    let code = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, [(header::CONTENT_TYPE, "application/json")], body)
}

async fn metrics(State((shared, owner)): State<(Arc<Shared>, MoreFn)>) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, MetricsPage::CONTENT_TYPE)], render(&shared, &owner().figures))
}

pub(crate) fn render(shared: &Shared, more: &[Figure]) -> String {
    let status = shared.status();
    let counters = &shared.counters;
    let mut page = MetricsPage::default();
    page.gauge("raft_term", "Current Raft term", status.replica.term.0);
    page.gauge(
        "raft_is_leader",
        "Whether this node is the leader",
        u64::from(status.replica.role == Role::Leader),
    );
    let leader = status.replica.leader.map_or(0, |leader| u64::from(leader.0));
    page.gauge("raft_leader", "Number of the leader, or 0 if it is unknown", leader);
    page.gauge("raft_last_index", "Index of the last log entry", status.replica.last.index.0);
    page.gauge("raft_commit_index", "Commit index", status.replica.commit.0);
    page.gauge("raft_applied_index", "Index of the last applied entry", status.replica.applied.0);
    page.gauge(
        "raft_snapshot_index",
        "Index of the last entry in the latest snapshot",
        status.replica.snapshot.0,
    );
    page.gauge(
        "raft_base_index",
        "Index of the last entry that was removed from the log",
        status.replica.base.0,
    );
    let members = shared.members();
    page.gauge("raft_voters", "Voting members", members.voters().len() as u64);
    page.gauge("raft_learners", "Non-voting members", members.learners().len() as u64);
    page.gauge(
        "raft_heard",
        "Other members that this leader heard from recently",
        status.replica.heard as u64,
    );
    page.gauge("node_waiting_calls", "Pending requests", status.replica.waiting as u64);
    page.gauge("node_reachable_peers", "Connected peers", status.reachable.len() as u64);
    page.counter("node_writes_total", "Writes requested from this node", counters.writes.get());
    page.counter("node_reads_total", "Linearizable reads requested from this node", counters.reads.get());
    page.counter("node_stale_reads_total", "Local reads, which may be stale", counters.stale_reads.get());
    page.counter(
        "node_refused_calls_total",
        "Requests rejected because the queue was full",
        counters.rejected_calls.get(),
    );
    page.head("node_outcomes_total", "Requests by outcome", "counter");
    for (kind, count) in
        [("done", &counters.done), ("failed", &counters.failed), ("unknown", &counters.unknown)]
    {
        page.line(&format!("node_outcomes_total{{kind=\"{kind}\"}}"), count.get());
    }
    page.counter("node_turns_total", "Iterations of the event loop", counters.turns.get());
    page.counter("node_events_total", "Events handled by the event loop", counters.events.get());
    page.counter("peer_received_total", "Messages received from peers", counters.received.get());
    page.counter(
        "peer_refused_links_total",
        "Connections rejected from other clusters or removed members",
        counters.rejected_links.get(),
    );
    page.head("peer_dropped_total", "Messages dropped because the queue to the peer was full", "counter");
    let links = shared.links.all();
    for (peer, link) in &links {
        page.line(&format!("peer_dropped_total{{peer=\"{peer}\"}}"), link.dropped());
    }
    page.head("peer_dials_total", "Connection attempts to a peer", "counter");
    for (peer, link) in &links {
        page.line(&format!("peer_dials_total{{peer=\"{peer}\"}}"), link.dials());
    }
    page.head("wal_sync_seconds", "Time spent in syncs", "summary");
    page.line("wal_sync_seconds_sum", shared.disk.syncs.total().as_secs_f64());
    page.line("wal_sync_seconds_count", shared.disk.syncs.count());
    if let Some(unsynced) = &shared.disk.unsynced {
        let bytes = unsynced.load(Ordering::Relaxed);
        page.gauge(
            "wal_unsynced_bytes",
            "Unsynced bytes that would be lost if this process were killed",
            bytes,
        );
    }
    page.figures(more);
    page.into_text()
}
