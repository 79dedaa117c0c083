//! Starts and stops a node, and serves the client API.

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ::projections::{Codes, Options, Registry};
use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::map_request;
use axum::response::Response;
use axum::routing::get;
use events::access::{AuthStore, Caller};
use events::{Limits, Store};
use node::cluster::{JoinError, join};
use node::operators::{Ids, Operators};
use node::tls::{Protocols, warn_of_open_port};
use node::{Accept, End, Handle, Hooks, Http, MetricsPage, OpenPeerPortError, Share};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use wire::backup::backup_server::BackupServer;
use wire::etcdserverpb::cluster_server::ClusterServer;
use wire::etcdserverpb::maintenance_server::MaintenanceServer;
use wire::event_store::client::appends::streams_service_server::StreamsServiceServer;
use wire::event_store::client::gossip::gossip_server::GossipServer;
use wire::event_store::client::groups::persistent_subscriptions_server::PersistentSubscriptionsServer;
use wire::event_store::client::projections::projections_server::ProjectionsServer as SystemProjectionsServer;
use wire::event_store::client::server_features::server_features_server::ServerFeaturesServer;
use wire::event_store::client::streams::streams_server::StreamsServer;
use wire::read_models::projections_server::ProjectionsServer;
use wire::read_models::queries_server::QueriesServer;

use crate::ahead::Ahead;
use crate::args::Plan;
use crate::auth::{self, Auth, LocalAccess};
use crate::backup;
use crate::extension::Extension;
use crate::features::Features;
use crate::file_size::FileSize;
use crate::files::EventFiles;
use crate::gossip::Members;
use crate::groups::{self, Groups};
use crate::incomplete::Incomplete;
use crate::indexing;
use crate::metrics::Figures;
use crate::notifier::Notifier;
use crate::operations;
use crate::projections;
use crate::reading::Reader;
use crate::receiving;
use crate::redirect::Redirect;
use crate::streams::Service;
use crate::system_projections::SystemProjections;
use crate::writing::Writer;

/// How long open requests may take after the node is asked to stop.
const GRACE: Duration = Duration::from_secs(1);

/// The text served at `/`, for users who open the node's address in a browser.
const ABOUT: &str = "\
This is event-store, a database for events. It has no web pages.

Clients of KurrentDB (EventStoreDB) connect to this address with kurrentdb:// or esdb:// instead of http://,
and with ?tls=false at its end unless it begins with https://.
";

/// Why the program could not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    #[error("--bind {} --port {}: {source}", address.ip(), address.port())]
    Listen { address: SocketAddr, source: std::io::Error },
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error(transparent)]
    System(#[from] std::io::Error),
    #[error("the client port: {0}")]
    Clients(#[from] tonic::transport::Error),
    #[error("this node cannot run while authentication is on: {0}")]
    PeerPort(#[from] OpenPeerPortError),
}

impl ServeError {
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            ServeError::Listen { .. } | ServeError::PeerPort(_) => crate::WRONG,
            ServeError::Join(why) => why.exit_code(),
            ServeError::System(_) | ServeError::Clients(_) => 1,
        }
    }
}

/// Applies the event store's settings to the node configuration.
fn tune(config: &mut node::Config, plan: &Plan) {
    config.replica.snapshots.entries = plan.snapshot_count;
    config.replica.bugs = plan.bugs;
    config.replica.leads_alone = true;
    config.disk = plan.disk;
    config.ignores_jumps = true;
}

fn empty_store(plan: &Plan) -> AuthStore {
    // These fallback limits on event files apply to log entries from older releases, which don't specify a
    // file size.
    let usual = Limits::default();
    let limits = Limits { bytes: plan.event_file_size.unwrap_or(usual.bytes), ..usual };
    Store::with(limits).with_bugs(plan.bugs).into()
}

/// Warns about ports that are open to unauthenticated clients, unencrypted passwords, and an unusable
/// advertised address.
fn warn_of_addresses(plan: &Plan, has_auth: bool) {
    let is_exposed = !plan.clients.ip().to_canonical().is_loopback();
    match &plan.tls {
        None if has_auth && is_exposed => {
            tracing::warn!(address = %plan.clients, "there is no TLS, so passwords and events are sent unencrypted");
        }
        _ if has_auth => {}
        Some(tls) if tls.admits_anonymous() => {
            warn_of_open_port(&format!("--port {}", plan.clients.port()), "remove --client-cert-auth=false");
        }
        Some(_) => {}
        None if plan.is_protected => {
            if is_exposed {
                tracing::warn!(address = %plan.clients, "{}", auth::REMOTE_CLIENTS_REJECTED);
            }
        }
        None => [plan.clients, plan.cluster.listen].into_iter().for_each(node::warn_if_exposed),
    }
    if plan.clients.ip().is_unspecified() && plan.client_url.ends_with(&format!("//{}", plan.clients)) {
        let url = &plan.client_url;
        tracing::warn!(url, "clients on other hosts cannot use this address; set --advertise-client-url");
    }
}

/// Returns the function that runs whenever the node has applied entries.
fn on_applied(
    news: Notifier,
    figures: Figures,
    file_size: FileSize,
    access: LocalAccess,
    mut ahead: Ahead,
) -> impl FnMut(&AuthStore) + Send {
    let mut last = 0;
    move |machine| {
        let store = machine.store();
        let before = std::mem::replace(&mut last, store.position());
        if before != last {
            ahead.update(store);
            news.spread(store, before);
        }
        // Wake all subscriptions when access control changes, because an idle subscription wouldn't notice a
        // revoked permission.
        if access.update(store) {
            news.wake_all();
        }
        figures.update(store);
        file_size.update(store);
    }
}

/// Initializes `access` from the node's recovered state, and returns true if authentication is on.
///
/// # Errors
/// Stops the node and fails if authentication is on but the peer port is unprotected.
async fn load_access(
    handle: &Handle<AuthStore>,
    access: &LocalAccess,
    plan: &Plan,
) -> Result<bool, ServeError> {
    // Update `access` now, because `on_applied` may not have run yet. In its initial state authentication is
    // off, so every request would be allowed.
    let local = access.clone();
    handle.inspect(move |machine| local.update(machine.store())).await;
    let has_auth = access.is_enabled();
    if has_auth && let Err(why) = plan.peer_port.clone() {
        handle.stop().await;
        return Err(why.into());
    }
    Ok(has_auth)
}

/// Adds middleware that authenticates and authorizes each request, and then limits the memory used to buffer
/// its messages.
fn with_gate(router: Router, auth: Arc<Auth>, incomplete: Incomplete, largest: usize) -> Router {
    router.layer(map_request(move |request: Request| {
        let auth = Arc::clone(&auth);
        let share = incomplete.share();
        async move {
            let request = auth.admit(request).await?;
            Ok::<_, Response>(request.map(|body| receiving::whole_messages(body, share, largest)))
        }
    }))
}

/// Adds the client port's plain HTTP routes, and the admin RPCs for consumer groups and projections.
fn with_pages(router: Router, extension: Arc<Extension>) -> Router {
    let router = extension.groups.add_routes(router);
    let router = extension.projections.add_routes(router);
    let for_health = Arc::clone(&extension);
    let health = move || {
        let (status, body) = for_health.health();
        ready((status, [(CONTENT_TYPE, "application/json")], body))
    };
    let metrics = move |request: Request| {
        let caller: Caller = request.extensions().get().cloned().unwrap_or_default();
        async move { ([(CONTENT_TYPE, MetricsPage::CONTENT_TYPE)], extension.metrics_for(&caller).await) }
    };
    router
        .route("/health/live", get(|| async { StatusCode::NO_CONTENT }))
        .route("/health", get(health))
        .route("/metrics", get(metrics))
        .route("/", get(|| async { ABOUT }))
}

/// Wraps the bound client socket in an acceptor that handles TLS and limits the number of connections.
fn accept(bound: std::net::TcpListener, plan: &Plan) -> std::io::Result<Accept> {
    Accept::new(bound, Share::of_clients(plan.security.descriptors()), plan.tls.as_ref(), Protocols::Http)
}

/// Starts the thread that computes projections, and returns their service.
fn start_projections(
    node: projections::Node,
    reader: Reader,
    plan: &Plan,
    codes: Codes,
) -> std::io::Result<projections::Service> {
    let files = projections::StateFiles::new(&plan.data_dir);
    let options = Options { codes: codes.clone(), process: rand::random(), ..Options::default() };
    Ok(projections::Service {
        handle: node.handle.clone(),
        writer: node.writer.clone(),
        figures: node.figures.clone(),
        projections: projections::start(node, files.clone(), options, plan.max_projection_state)?,
        files,
        listings: projections::Listings::new(plan.max_projection_state),
        registry: Registry::new(codes).with_max_memory(plan.max_projection_state),
        reader,
    })
}

/// Runs a node until it is asked to stop, or cannot continue.
pub(crate) async fn serve(plan: &Plan, codes: Codes) -> Result<End, ServeError> {
    let address = plan.clients;
    let clients = node::listen(address).map_err(|source| ServeError::Listen { address, source })?;
    let news = Notifier::new();
    let event_files = EventFiles::new(&plan.data_dir);
    let figures = Figures::default();
    let file_size = FileSize::new(plan.event_file_size);
    let access = LocalAccess::default();
    let ahead = Ahead::new(figures.clone());
    let clock = Arc::clone(&ahead.clock);
    let applied =
        Box::new(on_applied(news.clone(), figures.clone(), file_size.clone(), access.clone(), ahead));
    let (counters, read) = (figures.clone(), event_files.clone());
    let more = Arc::new(move || counters.read(read.damaged()));
    let hooks = Hooks { applied, more: more.clone(), ..Hooks::default() };
    let urls = vec![plan.client_url.clone()];
    let tune = |config: &mut node::Config| tune(config, plan);
    let (own, handle) =
        join(&plan.cluster, &plan.security, &plan.data_dir, urls, empty_store(plan), hooks, tune).await?;
    clock.get_or_init(|| handle.clock().clone());
    let has_auth = load_access(&handle, &access, plan).await?;
    tracing::info!(clients = %address, data = %plan.data_dir.display(), "ready");
    node::notify_ready();
    warn_of_addresses(plan, has_auth || plan.admin_setup.is_some());

    // Set the gRPC message limit well above the append limit. An oversized message fails the whole call,
    // whereas an oversized append fails only that append.
    let largest = plan.max_append_size.saturating_mul(2).max(16 << 20);
    let sizes = (plan.max_append_size, file_size);
    let writer =
        Writer::new(handle.clone(), sizes, event_files.clone(), figures.clone(), plan.bugs, access.clone());
    let incomplete = writer.incomplete.clone();
    let reader = Reader::new(handle.clone(), news.clone(), event_files.clone(), figures.clone());
    tokio::spawn(indexing::extend_index(reader.clone(), figures.clone()));
    let ids = Ids::for_cluster(plan.cluster.members.token());
    let redirect = Redirect::new(handle.clone(), ids.clone(), plan.tls.clone());
    let streams = Service { writer: writer.clone(), reader: reader.clone(), redirect };
    let auth = Auth::start(handle.clone(), streams.clone(), access, plan);
    let groups = Arc::new(Groups::new(groups::Node {
        handle: handle.clone(),
        streams: streams.clone(),
        news: news.clone(),
        figures: figures.clone(),
    }));
    let node = projections::Node { handle: handle.clone(), news, event_files, writer, figures };
    let read_models = start_projections(node, reader.clone(), plan, codes)?;
    let extension = Extension {
        handle: handle.clone(),
        more,
        groups: Arc::clone(&groups),
        projections: Arc::new(read_models.clone()),
        auth: Arc::clone(&auth),
        metrics_port_skips_certificates: plan.metrics_port_skips_certificates(),
    }
    .install();
    let backups = backup::Service::new(handle.clone(), reader, plan.data_dir.clone());
    let operators = Operators::new(handle.clone(), own, ids, env!("CARGO_PKG_VERSION"));
    let routes = Routes::new(StreamsServer::new(streams.clone()).max_decoding_message_size(largest))
        .add_service(StreamsServiceServer::new(streams).max_decoding_message_size(largest))
        .add_service(BackupServer::new(backups))
        .add_service(ClusterServer::new(operators.clone()))
        .add_service(MaintenanceServer::new(operators))
        .add_service(GossipServer::new(Members(handle.clone())))
        .add_service(ServerFeaturesServer::new(Features))
        .add_service(PersistentSubscriptionsServer::from_arc(groups))
        .add_service(SystemProjectionsServer::new(SystemProjections))
        .add_service(ProjectionsServer::new(read_models.clone()))
        .add_service(QueriesServer::new(read_models))
        .add_service(auth.users_service())
        .into_axum_router();
    let routes = auth.add_login_route(routes);
    let routes = operations::add_routes(routes);
    let routes = with_pages(auth.add_routes(routes), extension);
    let routes = with_gate(routes, Arc::clone(&auth), incomplete, largest);
    let closing = CancellationToken::new();
    let incoming = accept(clients, plan)?.into_stream();
    let http = Http { name: "event-store", accepts_http1: true, window: None };
    let mut server = http.serve(routes.into(), incoming, closing.clone());
    let end = tokio::select! {
        asked = node::asked_to_stop() => asked.map(|()| None)?,
        end = handle.ended() => Some(end),
        why = auth.supervise(has_auth) => {
            handle.stop().await;
            return Err(why.into());
        }
        closed = &mut server => return closed.map(|()| End::Broken).map_err(ServeError::from),
    };
    closing.cancel();
    // Give open requests a grace period to finish. Stopping the node then fails any that remain.
    let _ = tokio::time::timeout(GRACE, server).await;
    Ok(match end {
        Some(end) => end,
        None => handle.stop().await,
    })
}
