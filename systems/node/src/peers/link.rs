//! An outgoing connection to one peer, which sends queued Raft messages and reconnects after failures.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use raft::{Envelope, NodeId, SessionId, codec};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};
use wal::Histogram;
use wire::peer::peer_client::PeerClient;
use wire::peer::{Frames, Nothing};

use super::questions;
use super::queue::Queue;
use crate::cluster_id::{Claim, Claims};
use crate::config::{Config, Retry};
use crate::security::{ADMITTED_HEADER, Generation, PeerCredentials, REJECTED, Security};
use crate::tls::Route;

/// How long a peer may take to accept a connection, or to answer a ping.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between HTTP/2 pings to a peer. A dead connection is detected after about `PING_INTERVAL`
/// plus `TIMEOUT`.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// The gRPC status code that tells a connecting peer that it was removed from the cluster. The `Link` RPC
/// must not use it for other errors.
pub(super) const REMOVED: Code = Code::FailedPrecondition;
/// The gRPC status code that tells a connecting peer that it has a different cluster ID. The `Link` RPC must
/// not use it for other errors.
pub(super) const FOREIGN: Code = Code::AlreadyExists;
/// How often the round trip to a peer is measured.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);
/// How often a link that uses the previous credentials tries the current ones.
const UPGRADE_INTERVAL: Duration = Duration::from_secs(5);
/// The HTTP/2 flow-control window for outgoing peer connections, in bytes.
const WINDOW: u32 = 4 << 20;

/// The identity and credentials that this node presents when it opens a link.
#[derive(Clone, Debug)]
pub(crate) struct Introduction {
    cluster: String,
    pub(crate) from: NodeId,
    boot: u64,
    /// This node's addresses, in case the peer's log does not contain them yet.
    peer_urls: Vec<String>,
    pub(crate) security: Security,
    /// Tracks this node's cluster ID, which is sent in a request header so that the peer can detect a
    /// different cluster.
    pub(crate) claims: Arc<Claims>,
}

impl Introduction {
    pub(crate) fn new(config: &Config, security: &Security) -> Introduction {
        let SessionId(boot) = config.replica.boot;
        let cluster = config.replica.identity.cluster.clone();
        Introduction {
            cluster,
            from: config.id(),
            boot,
            peer_urls: config.about.peer_urls.clone(),
            security: security.clone(),
            claims: Arc::new(Claims::open(&config.directory)),
        }
    }
}

/// The link from this node to one peer.
#[derive(Debug)]
pub(crate) struct Link {
    introduction: Introduction,
    peer: NodeId,
    /// The peer's addresses. If one does not answer, the next is dialled.
    routes: Vec<Route>,
    state: Mutex<LinkState>,
    dials: AtomicU64,
    failed_dials: AtomicU64,
    sent: AtomicU64,
    sent_bytes: AtomicU64,
    pub(crate) round_trips: Histogram,
    waiting: Mutex<Waiting>,
}

/// The result of a link's latest connection attempt.
#[derive(Clone, Debug)]
pub(crate) enum LinkState {
    /// The first attempt is in progress.
    New,
    /// The peer has accepted the link, and the connection is still open.
    Up(Connection),
    /// The peer is running, and has rejected this node's credentials.
    Rejected {
        reason: String,
        /// True if the peer is known to have the right credentials, because its cluster has admitted it.
        is_by_admitted_peer: bool,
    },
    /// The connection has closed, or failed for another reason.
    Down,
}

/// A gRPC channel to a peer, and the credentials that the peer has accepted on it.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    channel: Channel,
    credentials: PeerCredentials,
}

/// A running `Link` RPC: the cluster ID claim that was sent, and the response stream.
type Call = (Claim, Streaming<Nothing>);

#[derive(Debug, Default)]
struct Waiting {
    queue: Queue,
    /// The number of the current connection. Older connections that are still open must not take from the
    /// queue.
    connection: u64,
    waker: Option<Waker>,
}

impl Link {
    pub(crate) fn new(introduction: Introduction, peer: NodeId, routes: Vec<Route>) -> Link {
        Link {
            introduction,
            peer,
            routes,
            state: Mutex::new(LinkState::New),
            dials: AtomicU64::new(0),
            failed_dials: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
            round_trips: Histogram::default(),
            waiting: Mutex::new(Waiting::default()),
        }
    }

    /// Queues a Raft message for the peer without blocking. If the queue is full, its oldest messages are
    /// dropped.
    pub(crate) fn send(&self, envelope: &Envelope) {
        self.sent.fetch_add(1, Ordering::Relaxed);
        let mut waiting = self.waiting();
        waiting.queue.push(codec::encode_envelope(envelope));
        if let Some(waker) = waiting.waker.take() {
            waker.wake();
        }
    }

    /// Sends a request on `topic` over the link's connection, and waits for the response.
    pub(crate) async fn ask(&self, topic: &str, question: Bytes) -> Result<Bytes, Status> {
        let LinkState::Up(Connection { channel, credentials }) = self.state().clone() else {
            return Err(Status::unavailable(format!("no connection to {}", self.peer)));
        };
        questions::ask(channel, topic, self.introduction.security.request(&credentials, question)).await
    }

    pub(super) fn state(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the peer has accepted the link, and the connection is still open.
    pub(crate) fn is_up(&self) -> bool {
        matches!(*self.state(), LinkState::Up(_))
    }

    /// Returns the credentials that the peer has accepted, or `None` while the link is down.
    pub(super) fn credentials(&self) -> Option<PeerCredentials> {
        match &*self.state() {
            LinkState::Up(connection) => Some(connection.credentials.clone()),
            _ => None,
        }
    }

    /// How many messages were dropped because the queue was full.
    pub(crate) fn dropped(&self) -> u64 {
        self.waiting().queue.dropped()
    }

    /// How many messages were queued.
    pub(crate) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// How many bytes of messages were passed to a connection.
    pub(crate) fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    /// The number of failed connection attempts plus dropped messages.
    pub(crate) fn failures(&self) -> u64 {
        self.failed_dials.load(Ordering::Relaxed) + self.dropped()
    }

    /// The number of connection attempts.
    pub(crate) fn dials(&self) -> u64 {
        self.dials.load(Ordering::Relaxed)
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates the outgoing frame stream for a new RPC, and makes earlier streams end. The first frame only
    /// identifies the sender.
    fn frames(self: &Arc<Link>, claim: Claim) -> FrameStream {
        let mut waiting = self.waiting();
        waiting.connection += 1;
        FrameStream { link: Arc::clone(self), connection: waiting.connection, claim, introduced: false }
    }

    fn frame(&self, envelope: Vec<Bytes>) -> Frames {
        let Introduction { cluster, from, boot, .. } = &self.introduction;
        let cluster = cluster.clone();
        let from = u32::from(from.0);
        let boot = *boot;
        Frames { cluster, from, boot, envelope, ..Frames::default() }
    }

    /// Connects to the peer, and sends messages until the connection closes. Returns an error only if the
    /// connection was never accepted.
    async fn connect(self: &Arc<Link>, route: &Route) -> Result<(), Status> {
        self.dials.fetch_add(1, Ordering::Relaxed);
        let opening = self.introduction.security.dial(route, |credentials| self.open(route, credentials));
        let (connection, call) = opening.await?;
        *self.state() = LinkState::Up(connection.clone());
        self.introduction.claims.record_rejection(self.peer, false);
        tracing::info!(from = %self.introduction.from, peer = %self.peer, uri = %route.uri, "link is up");
        let end = tokio::select! {
            end = self.hold(&connection, call) => end,
            never = self.measure_round_trips() => match never {},
            () = self.until_current_credentials_work(route), if connection.credentials.generation == Generation::Previous => {
                Err(Status::aborted("the peer now accepts the new credentials"))
            }
        };
        let reason = end.as_ref().err().map_or("the peer closed it", Status::message);
        tracing::info!(from = %self.introduction.from, peer = %self.peer, reason, "link is down");
        Ok(())
    }

    /// Opens a connection with these credentials, and waits until the peer has accepted the link.
    async fn open(
        self: &Arc<Link>,
        route: &Route,
        credentials: PeerCredentials,
    ) -> Result<(Connection, Call), Status> {
        let tune = |endpoint: Endpoint| {
            endpoint
                .tcp_nodelay(true)
                .connect_timeout(TIMEOUT)
                .http2_keep_alive_interval(PING_INTERVAL)
                .keep_alive_timeout(TIMEOUT)
                .keep_alive_while_idle(true)
                .initial_stream_window_size(WINDOW)
                .initial_connection_window_size(WINDOW)
        };
        let channel = route.connect(&credentials, tune).await.map_err(Status::unavailable)?;
        let connection = Connection { channel, credentials };
        let call = self.call(&connection).await?;
        Ok((connection, call))
    }

    /// Starts the streaming RPC that carries the frames.
    async fn call(self: &Arc<Link>, connection: &Connection) -> Result<Call, Status> {
        let claim = self.introduction.claims.own();
        let mut request = self.introduction.security.request(&connection.credentials, self.frames(claim));
        request.metadata_mut().insert(Claim::HEADER, claim.to_string().parse().expect("a claim is ASCII"));
        let responses =
            PeerClient::new(connection.channel.clone()).link(request).await.map_err(with_causes)?;
        Ok((claim, responses.into_inner()))
    }

    /// Waits until the link closes. This node's cluster ID claim is in the RPC's headers, so when the claim
    /// changes, the RPC ends and this function starts another on the same connection.
    async fn hold(
        self: &Arc<Link>,
        connection: &Connection,
        (mut claim, mut responses): Call,
    ) -> Result<(), Status> {
        loop {
            while responses.message().await?.is_some() {}
            if claim == self.introduction.claims.own() {
                return Ok(());
            }
            (claim, responses) = self.call(connection).await?;
        }
    }

    /// Waits until the peer accepts this node's current credentials. That needs no restart of the peer if an
    /// operator replaces a wrong certificate, so the link wouldn't be dialled again otherwise.
    async fn until_current_credentials_work(&self, route: &Route) {
        let security = &self.introduction.security;
        let ping = || async {
            let credentials = security.current();
            let channel = route.connect(&credentials, |endpoint| endpoint).await.ok()?;
            questions::ask(channel, questions::PING, security.request(&credentials, Bytes::new())).await.ok()
        };
        loop {
            tokio::time::sleep(UPGRADE_INTERVAL).await;
            if let Ok(Some(_)) = tokio::time::timeout(UPGRADE_INTERVAL, ping()).await {
                return;
            }
        }
    }

    async fn measure_round_trips(&self) -> Infallible {
        loop {
            tokio::time::sleep(MEASURE_INTERVAL).await;
            let began = Instant::now();
            let response = self.ask(questions::PING, Bytes::new()).await;
            // Earlier releases respond with `Unimplemented`, which still measures a round trip.
            if response.err().is_none_or(|status| status.code() == Code::Unimplemented) {
                self.round_trips.add(began.elapsed());
            }
        }
    }
}

/// Keeps a link up until the node stops. Sets `removed` if the peer says that this node was removed from the
/// cluster.
pub(crate) async fn keep(link: Arc<Link>, retry: Retry, removed: CancellationToken) {
    let from = link.introduction.from;
    let mut wait = retry.first;
    let mut last = String::new();
    for route in link.routes.iter().cycle() {
        let begun = Instant::now();
        let ended = link.connect(route).await;
        *link.state() = match &ended {
            Err(status) if status.code() == REJECTED => LinkState::Rejected {
                reason: status.message().to_owned(),
                is_by_admitted_peer: status.metadata().contains_key(ADMITTED_HEADER),
            },
            _ => LinkState::Down,
        };
        if let Err(status) = &ended {
            link.failed_dials.fetch_add(1, Ordering::Relaxed);
            // Any other error clears an earlier rejection. The peer may have been stopped to replace its
            // data, and this node must not halt on outdated evidence.
            link.introduction.claims.record_rejection(link.peer, status.code() == FOREIGN);
        }
        match ended {
            Ok(()) if begun.elapsed() > retry.longest => {
                wait = retry.first;
                last.clear();
            }
            Err(status) if status.code() == REMOVED => {
                tracing::error!(%from, peer = %link.peer, reason = status.message(), "this node was removed from the cluster");
                removed.cancel();
            }
            // Log a connection error only when it changes. Otherwise, a peer that is down would cause two log
            // lines per second.
            Err(status) if status.message() != last => {
                tracing::warn!(%from, peer = %link.peer, uri = %route.uri, reason = status.message(), "cannot connect to peer; retrying");
                status.message().clone_into(&mut last);
            }
            // Keep backing off after a repeated error or a short-lived connection, which the peer may have
            // dropped on purpose.
            Ok(()) | Err(_) => {}
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(retry.longest);
    }
}

/// Replaces the message of a failed call with its chain of causes, if any. In TLS 1.3, a rejected client
/// certificate shows up only when the first call fails.
pub(crate) fn with_causes(status: Status) -> Status {
    match std::error::Error::source(&status) {
        Some(cause) => Status::new(status.code(), chain(cause)),
        None => status,
    }
}

/// Formats an error with all its causes, because the outermost transport error is rarely informative.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        // Skip a cause whose message the outer error already ends with.
        if !text.ends_with(&cause.to_string()) {
            text = format!("{text}: {cause}");
        }
        source = cause.source();
    }
    text
}

/// Takes frames from a link's queue whenever the connection can send one.
struct FrameStream {
    link: Arc<Link>,
    connection: u64,
    /// The cluster ID claim in this RPC's headers. The stream ends when it is outdated, so that a new RPC can
    /// send the new claim.
    claim: Claim,
    introduced: bool,
}

impl Stream for FrameStream {
    type Item = Frames;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Frames>> {
        if !self.introduced {
            self.introduced = true;
            let peer_urls = self.link.introduction.peer_urls.clone();
            let to = u32::from(self.link.peer.0);
            return Poll::Ready(Some(Frames { peer_urls, to, ..self.link.frame(Vec::new()) }));
        }
        let is_outdated = self.claim != self.link.introduction.claims.own();
        let mut waiting = self.link.waiting();
        if is_outdated || waiting.connection != self.connection {
            return Poll::Ready(None);
        }
        let envelopes = waiting.queue.take_frame();
        if envelopes.is_empty() {
            waiting.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        drop(waiting);
        let bytes: usize = envelopes.iter().map(Bytes::len).sum();
        self.link.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        Poll::Ready(Some(self.link.frame(envelopes)))
    }
}
