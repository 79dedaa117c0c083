//! Runs a node: binds its ports, determines its cluster identity, starts the node and the API, and shuts them
//! down in order.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, TryStreamExt as _};
use kv::Store;
use kv::auth::{Access, AuthStore};
use node::operators::Ids;
use node::tls::Protocols;
use node::{About, Accept, DiskKind, End, Extension, Hooks, Listeners, Names, Share, StartError};
use raft::SessionId;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use wire::etcdserverpb::auth_server::AuthServer;
use wire::etcdserverpb::cluster_server::ClusterServer;
use wire::etcdserverpb::kv_server::KvServer;
use wire::etcdserverpb::lease_server::LeaseServer;
use wire::etcdserverpb::maintenance_server::MaintenanceServer;
use wire::etcdserverpb::watch_server::WatchServer;
use wire::v3electionpb::election_server::ElectionServer;
use wire::v3lockpb::lock_server::LockServer;

use crate::api::Api;
use crate::args::{Disk, Listen, Plan};
use crate::auth::{self, AuthSettings, Authenticator, Client, Gate};
use crate::calls::Counted;
use crate::connection::Connection;
use crate::direct::Direct;
use crate::gateway::Gateway;
use crate::leader::Led;
use crate::metrics::Latest;
use crate::outgoing::{self, MAX_RESPONSE_SIZE};
use crate::place::{self, Misplaced, Place};
use crate::rejection;
use crate::services::Services;
use crate::space::{self, Shrinkage};
use crate::tls::Ports;
use crate::upkeep;
use crate::watches::Watches;

/// The maximum number of concurrent requests per connection. The client queues any others.
pub(crate) const MAX_STREAMS: u32 = 1024;
/// The maximum number of requests per connection that may be cancelled before the node accepts them, for
/// example while it is paused. Exceeding this closes the connection and fails its other calls.
const MAX_CANCELLED: usize = 16 * MAX_STREAMS as usize;
/// A client that sends nothing for this long is pinged, and must answer within the same time.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// How long requests may take to finish after the node was asked to stop.
const GRACE: Duration = Duration::from_secs(1);

/// An error that prevents the server from starting, or stops it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    /// A port can't be bound, or the peer port is unprotected while authentication is enabled.
    #[error("cannot listen on {url}: {source}")]
    Listen {
        /// The listen URL.
        url: String,
        /// The system's error.
        source: io::Error,
    },
    /// The node's cluster and member identity can't be determined.
    #[error(transparent)]
    Place(#[from] Misplaced),
    /// The data directory can't be opened.
    #[error(transparent)]
    Directory(wal::DataDirectoryError),
    /// The running cluster doesn't accept this node's credentials.
    #[error(transparent)]
    Rejected(node::RejectedError),
    /// The node cannot start.
    #[error("{directory}: {source}")]
    Start {
        /// The node's data directory.
        directory: String,
        /// The error that prevented the start.
        source: StartError,
    },
    /// The system failed to create a runtime, signal handler or listener.
    #[error(transparent)]
    System(#[from] io::Error),
    /// The API server exited unexpectedly.
    #[error("the client listener failed: {0}")]
    Api(#[from] tonic::transport::Error),
}

/// Runs a node until it is asked to stop or exits.
pub(crate) async fn serve(
    plan: Plan,
    ports: Ports,
    auth_settings: AuthSettings,
    log: wal::Options,
) -> Result<End, ServeError> {
    let clients: Vec<TcpListener> = plan.client_listen.iter().map(bind).collect::<Result<_, _>>()?;
    let admin = plan.metrics_listen.as_ref().map(bind).transpose()?;
    let directory = plan.data_dir.display().to_string();
    let place = place::find(&plan, &ports.node).await?;
    // Bind the peer port only after this node has determined its identity. Until then, the closed port makes
    // member list requests from other starting nodes fail fast.
    let listeners = Listeners { peers: bind(&plan.peer_listen)?, admin };
    let own = place.identity.node;
    let ids = Ids::for_cluster(&place.identity.cluster[..]);

    // Start the node. Its hooks share this state with the services, which can only be created once it is
    // running.
    let watches = Arc::<Watches>::default();
    let latest = Arc::<Latest>::default();
    let shrinkage = Arc::<Shrinkage>::default();
    let authenticator = Arc::<Authenticator>::default();
    let store = AuthStore::new(Store::new().with_bugs(plan.bugs));
    let hooks = hooks(&watches, &latest, &shrinkage, &authenticator);
    let started = node::start(config(&plan, place, log), &ports.node, listeners, store, hooks).await;
    let handle = started.map_err(|why| match why {
        StartError::Directory(why) => ServeError::Directory(why),
        StartError::Rejected(why) => ServeError::Rejected(why),
        source => ServeError::Start { directory, source },
    })?;

    // Wait until the authenticator has loaded the users from the snapshot before serving clients. The event
    // loop runs its hooks before it handles any request, so an empty request is enough.
    handle.inspect(|_| ()).await;
    let mut exposed = Box::pin(peer_port_exposed(&plan, &ports, &authenticator));
    if let Some(error) = (&mut exposed).now_or_never() {
        handle.stop().await;
        return Err(error);
    }
    tracing::info!(node = %own, name = plan.name, clients = ?plan.client_urls, "ready");
    ports.warn_of_open(&plan, authenticator.is_enabled());

    // Serve clients until the node is asked to stop or exits.
    let closing = CancellationToken::new();
    let services = Services {
        api: Api::new(handle.clone(), own, ids, plan.limits, latest, Arc::clone(&authenticator)),
        watches,
        timers: Arc::default(),
        calls: Arc::default(),
        election: plan.election.1,
        progress_every: plan.progress_every,
        has_gateway: plan.has_gateway,
        closing: closing.clone(),
    };
    let extension: Arc<dyn Extension> = Arc::new(services.clone());
    handle.extend(&extension);
    tokio::spawn(upkeep::run(services.clone(), plan.retention));
    tokio::spawn(space::run(handle.clone(), shrinkage));
    auth::spawn_tasks(&services, auth_settings);
    let mut open = open(accept(clients, &plan, &ports)?, &services, ports.certificates_name_users);
    node::notify_ready();
    let end = tokio::select! {
        asked = node::asked_to_stop() => asked.map(|()| None)?,
        end = handle.ended() => Some(end),
        error = exposed => {
            closing.cancel();
            handle.stop().await;
            return Err(error);
        }
        closed = first_closed(&mut open) => return closed.map(|()| End::Broken),
    };
    closing.cancel();
    // Give open requests a short time to finish. Stopping the node then fails any that are still waiting.
    let _ = tokio::time::timeout(GRACE, async {
        while first_closed(&mut open).await.is_ok() && !open.is_empty() {}
    })
    .await;
    Ok(match end {
        Some(end) => end,
        None => handle.stop().await,
    })
}

/// Returns an error once authentication is enabled while the peer port is unprotected, since anyone could
/// bypass authentication through that port.
async fn peer_port_exposed(plan: &Plan, ports: &Ports, authenticator: &Authenticator) -> ServeError {
    let Err(error) = ports.node.check_peer_port(plan.peer_listen.address) else {
        return std::future::pending().await;
    };
    // Wait until authentication is enabled. The wait can't fail, because the authenticator that owns the
    // channel outlives this call.
    let _ = authenticator.subscribe().wait_for(Access::is_enabled).await;
    ServeError::Listen { url: plan.peer_listen.url.clone(), source: io::Error::other(error) }
}

/// Returns the hooks that update the watches, metrics, space tracking and authenticator after the node
/// applies entries.
fn hooks(
    watches: &Arc<Watches>,
    latest: &Arc<Latest>,
    shrinkage: &Arc<Shrinkage>,
    authenticator: &Arc<Authenticator>,
) -> Hooks<AuthStore> {
    let watches = Arc::clone(watches);
    let latest = Arc::clone(latest);
    let shrinkage = Arc::clone(shrinkage);
    let authenticator = Arc::clone(authenticator);
    Hooks {
        applied: Box::new(move |state: &AuthStore| {
            let store = state.store();
            latest.note(store);
            shrinkage.note(store.bytes());
            watches.applied(store);
            authenticator.update(state.access());
        }),
        ..Hooks::default()
    }
}

fn bind(listen: &Listen) -> Result<TcpListener, ServeError> {
    let bound = node::listen(listen.address).and_then(|bound| {
        bound.set_nonblocking(true)?;
        Ok(bound)
    });
    bound.map_err(|source| ServeError::Listen { url: listen.url.clone(), source })
}

fn config(plan: &Plan, place: Place, log: wal::Options) -> node::Config {
    let Place { identity, membership, told } = place;
    let mut replica = replica::Config::new(identity, membership, SessionId(rand::random()));
    replica.heartbeat = plan.heartbeat;
    replica.election = plan.election;
    replica.lease = plan.lease;
    replica.snapshots.entries = plan.snapshot_every;
    replica.snapshots.piece = plan.snapshot_piece;
    replica.tail.usual = plan.tail;
    replica.tail.max = replica.tail.max.max(plan.tail);
    replica.log = log;
    replica.bugs = plan.bugs;
    let mut config = node::Config::new(replica, plan.data_dir.clone(), told);
    config.detours.clone_from(&plan.detours);
    config.sync_delay = plan.sync_delay;
    config.fault_dir.clone_from(&plan.fault_dir);
    config.disk = match plan.disk {
        Disk::Real => DiskKind::Real,
        Disk::Lossy => DiskKind::Lossy,
    };
    config.about = About {
        name: plan.name.clone(),
        peer_urls: plan.peer_urls.clone(),
        client_urls: plan.client_urls.clone(),
        ..About::default()
    };
    config
}

type Open = JoinSet<Result<(), tonic::transport::Error>>;

/// Wraps the client listeners, enabling TLS on those whose URL requires it.
fn accept(clients: Vec<TcpListener>, plan: &Plan, ports: &Ports) -> io::Result<Vec<Accept>> {
    let share = Share::of_clients(ports.node.descriptors());
    let accept =
        |(bound, listen)| Accept::new(bound, share.clone(), ports.of_clients(listen), Protocols::Http);
    clients.into_iter().zip(&plan.client_listen).map(accept).collect()
}

/// Starts an API server on each of these listeners.
fn open(clients: Vec<Accept>, services: &Services, certificates_name_users: bool) -> Open {
    let Services { api, calls, closing, .. } = services;
    // Wrap the services in an `Arc`, because the layers are cloned for each request.
    let shared = Arc::new(services.clone());
    let max_message = api.limits().message_bytes();
    let mut open = JoinSet::new();
    for listener in clients {
        let (_, health) = tonic_health::server::health_reporter();
        let server = Server::builder()
            .accept_http1(true)
            .http2_max_pending_accept_reset_streams(Some(MAX_CANCELLED))
            .max_concurrent_streams(MAX_STREAMS)
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE))
            .layer(tower::util::MapResponseLayer::new(outgoing::hold))
            .layer(layer_with(Arc::clone(&shared), Gateway))
            .layer(layer_with(Arc::clone(calls), Counted))
            .layer(tower::util::MapResponseLayer::new(rejection::too_long))
            .layer(Names("raft-node"))
            .layer(layer_with(Arc::clone(&shared), Led))
            .layer(layer_with(Arc::clone(&shared), |services, shared| Gate { services, shared }))
            .layer(layer_with(Arc::new(api.clone()), |library, api| Direct { library, api }))
            .add_service(health)
            .add_service(bounded_kv(api))
            .add_service(WatchServer::new(services.clone()).max_decoding_message_size(max_message))
            .add_service(LeaseServer::new(services.clone()).max_decoding_message_size(max_message))
            .add_service(LockServer::new(services.clone()).max_decoding_message_size(max_message))
            .add_service(ElectionServer::new(services.clone()).max_decoding_message_size(max_message))
            .add_service(ClusterServer::new(api.operators().clone()).max_decoding_message_size(max_message))
            .add_service(MaintenanceServer::new(api.clone()).max_decoding_message_size(max_message))
            .add_service(AuthServer::new(api.clone()).max_decoding_message_size(auth::MAX_MESSAGE));
        let calls = Arc::clone(calls);
        let incoming = listener.into_stream().map_ok(move |socket| {
            let client = Client::new(&socket, certificates_name_users);
            Connection::new(socket, client, Arc::clone(&calls))
        });
        open.spawn(server.serve_with_incoming_shutdown(incoming, closing.clone().cancelled_owned()));
    }
    open
}

/// Returns a layer that calls `wrap` with the inner service and the shared `state`.
fn layer_with<S, T, W>(state: Arc<T>, wrap: fn(S, Arc<T>) -> W) -> impl tower::Layer<S, Service = W> + Clone {
    tower::layer::layer_fn(move |inner| wrap(inner, Arc::clone(&state)))
}

fn bounded_kv(api: &Api) -> KvServer<Api> {
    KvServer::new(api.clone())
        .max_decoding_message_size(api.limits().message_bytes())
        .max_encoding_message_size(MAX_RESPONSE_SIZE)
}

/// Waits until the first API server ends.
async fn first_closed(open: &mut Open) -> Result<(), ServeError> {
    match open.join_next().await {
        Some(Ok(closed)) => Ok(closed?),
        Some(Err(broken)) => Err(ServeError::System(io::Error::other(broken))),
        None => Ok(()),
    }
}
