//! Accepts connections from peers, checks their identity, and passes their Raft messages to the event loop.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::Stream;
use prost::Message as _;
use raft::{Membership, NodeId, StateMachine, codec};
use replica::{Call, CallOutcome};
use tokio::sync::{mpsc, oneshot};
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::service::interceptor::InterceptedService;
use tonic::service::{Interceptor, Routes};
use tonic::{Request, Response, Status, Streaming};
use wire::etcdserverpb::cluster_server::ClusterServer;
use wire::peer::peer_server::{Peer, PeerServer};
use wire::peer::{About, Frames, Nothing, RosterMember, RosterRequest, RosterResponse};

use super::link::{FOREIGN, REMOVED};
use super::questions::Questions;
use crate::accept::{Accept, Other, Sorted};
use crate::cluster_id::{Claim, Trust};
use crate::config::Config;
use crate::handle::{self, Machine, Queue};
use crate::http::{Connections, Http};
use crate::operators::Operators;
use crate::security::Generation;
use crate::shared::Shared;
use crate::start::Tasks;

/// The largest frame that is accepted. One entry can be as large as the largest command.
const MAX_FRAME: usize = 64 << 20;
/// How often to check whether the peer of an idle link has been removed.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The HTTP/2 flow-control window for incoming peer connections, in bytes.
const WINDOW: u32 = 4 << 20;
/// The HTTP settings of the peer port.
const PEERS: Http = Http { name: "the peer port", accepts_http1: false, window: Some(WINDOW) };

/// The number of rejection reasons that are remembered, so that each is logged only once.
const MAX_REASONS: usize = 16;
/// The length, in characters, to which a remembered rejection reason is truncated.
const MAX_LENGTH: usize = 300;

/// Receives messages from peers.
pub(crate) struct Incoming<M: StateMachine> {
    gate: Gate,
    rejections: Mutex<RecentReasons>,
    queue: Queue<M>,
    shared: Arc<Shared>,
    tasks: Tasks,
}

/// Checks that an incoming peer connection is from this cluster and is meant for this node.
#[derive(Clone, Debug)]
struct Gate {
    identity: wal::Identity,
}

impl Gate {
    /// Checks that the link is addressed to this node. A different node may have had this address before.
    fn check_receiver(&self, first: &Frames) -> Result<(), Status> {
        let id = self.identity.node;
        if first.to == u32::from(id.0) {
            return Ok(());
        }
        Err(Status::permission_denied(format!("this link is for n{}, but this node is {id}", first.to)))
    }

    /// Checks that the peer has not been removed.
    fn check_not_removed(&self, peer: NodeId, members: &Membership) -> Result<(), Status> {
        if !members.removed(peer) {
            return Ok(());
        }
        let wal::Identity { node, cluster, .. } = &self.identity;
        let why = format!("{peer} was removed from cluster {cluster:?}; rejected by {node}");
        Err(Status::new(REMOVED, why))
    }

    /// Returns the trust level for a peer's cluster ID claim. Fails if the peer belongs to a different
    /// cluster.
    fn trust(&self, own: Claim, peer: NodeId, claim: Option<Claim>) -> Result<Trust, Status> {
        match own.trusts(claim) {
            Trust::None => {
                let id = self.identity.node;
                let why = format!("the data of {peer} and {id} is from different clusters of the same name");
                Err(Status::new(FOREIGN, why))
            }
            trust => Ok(trust),
        }
    }

    /// Returns the sender of these frames if it belongs to this cluster.
    fn admit(&self, frames: &Frames, members: &Membership) -> Result<NodeId, Status> {
        let id = self.identity.node;
        let cluster = &self.identity.cluster;
        let sender = u16::try_from(frames.from).map(NodeId);
        let name = sender.map_or_else(|_| frames.from.to_string(), |sender| sender.to_string());
        if frames.cluster != *cluster {
            let mut why = format!(
                "{name} of cluster {:?} tried to connect to {id} of cluster {cluster:?}",
                frames.cluster
            );
            let sender = wal::Identity { cluster: frames.cluster.clone(), ..self.identity.clone() };
            if sender.token() == self.identity.token() {
                why += ": the nodes were not restored to the same state. Restore every node from the same \
                        backup, with the same options";
            }
            return Err(Status::permission_denied(why));
        }
        match sender {
            Ok(sender) if sender != id && sender != NodeId(0) => {
                self.check_not_removed(sender, members).map(|()| sender)
            }
            _ => {
                let why = format!("{name} cannot be a peer of {id} in cluster {cluster:?}");
                Err(Status::permission_denied(why))
            }
        }
    }
}

/// Recent reasons for rejecting links. A rejected node may retry for hours, so each reason is logged only
/// once. Reasons include the node's name.
#[derive(Debug, Default)]
struct RecentReasons(VecDeque<String>);

impl RecentReasons {
    /// Records a reason. Returns whether it is new.
    fn is_new(&mut self, why: &str) -> bool {
        // Truncate the reason, because it contains strings that the rejected node supplied.
        let why: String = why.chars().take(MAX_LENGTH).collect();
        let known = self.0.contains(&why);
        if !known {
            self.0.truncate(MAX_REASONS - 1);
            self.0.push_front(why);
        }
        !known
    }
}

impl<M: StateMachine> Incoming<M> {
    pub(crate) fn new(config: &Config, queue: Queue<M>, shared: Arc<Shared>, tasks: Tasks) -> Incoming<M> {
        let gate = Gate { identity: config.replica.identity.clone() };
        Incoming { gate, rejections: Mutex::default(), queue, shared, tasks }
    }

    /// Counts a rejected link, and logs the reason if it is new.
    fn reject(&self, address: Option<SocketAddr>, why: &str) {
        self.shared.counters.rejected_links.add(1);
        if self.rejections.lock().unwrap_or_else(PoisonError::into_inner).is_new(why) {
            tracing::warn!(
                ?address,
                why,
                "peer connection rejected; further rejections for the same reason are only counted"
            );
        }
    }
}

#[tonic::async_trait]
impl<M: Machine> Peer for Incoming<M> {
    type LinkStream = Pin<Box<dyn Stream<Item = Result<Nothing, Status>> + Send>>;

    async fn link(&self, request: Request<Streaming<Frames>>) -> Result<Response<Self::LinkStream>, Status> {
        let address = request.remote_addr();
        let generation = *request.extensions().get::<Generation>().expect("the interceptor has added it");
        let header = request.metadata().get(Claim::HEADER);
        let claim = header.and_then(|text| Claim::parse(text.to_str().ok()?));
        let claims = self.shared.links.claims();
        let mut frames = request.into_inner();
        let first = frames
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("the connection closed before its first frame"))?;
        let admitted = self
            .gate
            .admit(&first, &self.shared.members())
            .and_then(|peer| self.gate.check_receiver(&first).map(|()| peer))
            .and_then(|peer| self.gate.trust(claims.own(), peer, claim).map(|_| peer));
        let peer = admitted.inspect_err(|why| self.reject(address, why.message()))?;
        tracing::info!(node = %self.gate.identity.node, %peer, boot = first.boot, "peer connected");
        claims.note_peer(peer, claim);
        self.shared.links.introduce(peer, generation, &first.peer_urls);
        let (response, responses) = mpsc::channel(1);
        let gate = self.gate.clone();
        let queue = self.queue.clone();
        let shared = Arc::clone(&self.shared);
        self.tasks.spawn(async move {
            let end = receive::<M>(&gate, Sender { peer, claim, generation }, first, &mut frames, &queue, &shared).await;
            if let Err(status) = end {
                tracing::info!(node = %gate.identity.node, %peer, reason = status.message(), "peer disconnected");
                // Send the error to the peer. Ignore a failure, because the connection may already be closed.
                let _ = response.send(Err(status)).await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }

    async fn roster(&self, request: Request<RosterRequest>) -> Result<Response<RosterResponse>, Status> {
        let identity = &self.gate.identity;
        let asked = request.into_inner().cluster;
        if asked != identity.token() {
            let why =
                format!("{} belongs to cluster {:?}, not to {asked:?}", identity.node, identity.token());
            return Err(Status::permission_denied(why));
        }
        let (reply, response) = oneshot::channel();
        let full = |_| Status::unavailable(format!("the queue of {} is full", identity.node));
        self.queue.try_send(handle::Request::Call(Call::Members, reply)).map_err(full)?;
        match response.await {
            Ok(CallOutcome::Members(members)) => {
                Ok(Response::new(roster(&identity.cluster, &members, false)))
            }
            Ok(CallOutcome::Failed(_)) => {
                Ok(Response::new(roster(&identity.cluster, &self.shared.latest_members(), true)))
            }
            _ => Err(Status::unavailable(format!("{} has stopped", identity.node))),
        }
    }
}

fn roster(cluster: &str, members: &Membership, stale: bool) -> RosterResponse {
    let member = |node: NodeId| RosterMember {
        node: u32::from(node.0),
        learner: members.learners().contains(&node),
        about: members.context(node).and_then(|context| About::decode(&context[..]).ok()),
    };
    let cluster = cluster.to_owned();
    let last = u32::from(members.last_id().0);
    RosterResponse { cluster, members: members.nodes().into_iter().map(member).collect(), stale, last }
}

/// The identity that the sender of a link has presented.
struct Sender {
    peer: NodeId,
    claim: Option<Claim>,
    generation: Generation,
}

/// Reads frames until the link ends, or a frame is invalid.
async fn receive<M: StateMachine>(
    gate: &Gate,
    Sender { peer, claim, generation }: Sender,
    first: Frames,
    frames: &mut Streaming<Frames>,
    queue: &Queue<M>,
    shared: &Shared,
) -> Result<(), Status> {
    let mut next = Some(first);
    let mut checks = tokio::time::interval(CHECK_EVERY);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while let Some(frame) = next {
        if gate.admit(&frame, &shared.members())? != peer {
            return Err(Status::permission_denied(format!(
                "a link of {peer} carries frames of another node"
            )));
        }
        shared.links.security().check_generation(generation)?;
        shared.counters.received.add(frame.envelope.len());
        let trust = gate.trust(shared.links.claims().own(), peer, claim)?;
        for bytes in frame.envelope {
            shared.counters.received_bytes.add(bytes.len());
            let envelope = codec::decode_envelope(bytes)
                .map_err(|error| Status::invalid_argument(format!("invalid message from {peer}: {error}")))?;
            if envelope.from != peer || envelope.to != gate.identity.node {
                return Err(Status::invalid_argument(format!(
                    "a link from {peer} to {} carries {envelope}",
                    gate.identity.node
                )));
            }
            if !trust.admits(&envelope.message) {
                continue;
            }
            if queue.send(handle::Request::Peer(envelope)).await.is_err() {
                return Ok(());
            }
        }
        // While waiting for the next frame, check periodically whether the peer was removed, so that an idle
        // peer also gets the error.
        next = loop {
            tokio::select! {
                biased;
                frame = frames.message() => break frame?,
                _ = checks.tick() => gate.check_not_removed(peer, &shared.members())?,
            }
        };
    }
    Ok(())
}

/// Called with connections that do not speak HTTP/2.
type Connected = Arc<dyn Fn(Other) + Send + Sync>;

/// Returns the connections that speak HTTP/2, and passes the others to `connected`. A silent connection does
/// not delay the others.
fn http2_only(mut accept: Accept, connected: Connected, tasks: Tasks) -> Connections {
    let (sender, receiver) = mpsc::channel(1);
    tasks.clone().spawn(async move {
        loop {
            let (accepted, _) = accept.next().await;
            let sender = sender.clone();
            let connected = Arc::clone(&connected);
            tasks.spawn(async move {
                match accepted.sort().await {
                    Ok(Sorted::Http2(accepted)) => {
                        // Ignore a send error, which only means that the node is stopping.
                        let _ = sender.send(Ok(accepted)).await;
                    }
                    Ok(Sorted::Other(other)) => connected(other),
                    // The client hung up, or timed out before its first byte. Drop the connection.
                    Err(_) => {}
                }
            });
        }
    });
    Box::pin(ReceiverStream::new(receiver))
}

/// Returns an interceptor that rejects calls with the wrong credentials before reading their messages.
/// Rejections are logged once per host.
fn require_credentials(shared: Arc<Shared>) -> impl Interceptor + Clone {
    let hosts = Arc::new(Mutex::new(RecentReasons::default()));
    move |mut request: Request<()>| {
        let rejection = match shared.links.security().admit_request(&request) {
            Ok(generation) => {
                request.extensions_mut().insert(generation);
                return Ok(request);
            }
            Err(error) => shared.links.security().rejection(error),
        };
        shared.counters.rejected_links.add(1);
        let host = request.remote_addr().map_or_default(|address| address.ip().to_string());
        if hosts.lock().unwrap_or_else(PoisonError::into_inner).is_new(&host) {
            let why = rejection.message();
            tracing::warn!(
                host,
                why,
                "connection rejected; further rejections of this host are only counted"
            );
        }
        Err(rejection)
    }
}

/// Serves peers until the node stops.
pub(crate) async fn listen<M: Machine>(
    accept: Accept,
    connected: Option<Connected>,
    tasks: Tasks,
    (incoming, operators): (Incoming<M>, Option<Operators<M>>),
    stop: CancellationToken,
) {
    let connections = match connected {
        Some(connected) => http2_only(accept, connected, tasks),
        None => accept.into_stream(),
    };
    let check = require_credentials(Arc::clone(&incoming.shared));
    let questions = InterceptedService::new(Questions(Arc::clone(&incoming.shared)), check.clone());
    let service = PeerServer::new(incoming).max_decoding_message_size(MAX_FRAME);
    let mut routes = Routes::new(InterceptedService::new(service, check.clone())).add_service(questions);
    if let Some(operators) = operators {
        routes = routes.add_service(ClusterServer::with_interceptor(operators, check));
    }
    if let Err(error) = PEERS.serve(routes, connections, stop).await {
        tracing::error!(%error, "the peer listener failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(cluster: &str, from: u32) -> Frames {
        Frames { cluster: cluster.into(), from, boot: 1, ..Frames::default() }
    }

    #[test]
    fn rejection_reason_is_logged_once() {
        let mut reasons = RecentReasons::default();
        assert!(reasons.is_new("n2 of another cluster"));
        assert!(!reasons.is_new("n2 of another cluster"));
        assert!(reasons.is_new("n3 of another cluster"));
        assert!(!reasons.is_new("n2 of another cluster"), "other reasons may come in between");
        for node in 0..MAX_REASONS {
            assert!(reasons.is_new(&format!("node {node}")));
        }
        assert_eq!(reasons.0.len(), MAX_REASONS, "no more are remembered");
        assert!(reasons.is_new("n2 of another cluster"), "so an old one is logged again");
        assert!(reasons.is_new(&"long ".repeat(1000)));
        assert_eq!(reasons.0[0].len(), MAX_LENGTH);
    }

    #[test]
    fn link_from_another_cluster_is_rejected_with_both_names() {
        let gate = gate();
        let members = Membership::from_voters([1, 2, 3].map(NodeId));
        assert_eq!(gate.admit(&frames("ours", 2), &members).unwrap(), NodeId(2));
        let other = gate.admit(&frames("theirs", 2), &members).unwrap_err();
        assert!(other.message().contains("ours") && other.message().contains("theirs"), "{other}");
        for invalid in [0, 1, 70_000] {
            let rejection = gate.admit(&frames("ours", invalid), &members).unwrap_err();
            assert!(rejection.message().contains("cannot be a peer"), "{rejection}");
        }
    }

    #[test]
    fn removed_node_is_rejected_and_unknown_node_accepted() {
        let two = Membership::from_voters([1, 2, 3].map(NodeId))
            .change(&[raft::Change::Remove(NodeId(3))])
            .unwrap();
        let left = gate().admit(&frames("ours", 3), &two).unwrap_err();
        assert!(left.code() == REMOVED && left.message().contains("n3"), "{left}");
        assert_eq!(gate().admit(&frames("ours", 4), &two).unwrap(), NodeId(4));
        let other = gate().admit(&frames("theirs", 3), &two).unwrap_err();
        assert_ne!(other.code(), REMOVED, "its n3 is not ours");
    }

    fn gate() -> Gate {
        let cluster = "ours".into();
        let name = "n1".into();
        Gate { identity: wal::Identity { cluster, name, node: NodeId(1), members: Vec::new() } }
    }
}
