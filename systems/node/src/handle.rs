//! The handle through which a server uses its node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use raft::{
    Change, ChangeError, Command, Envelope, Membership, NodeId, RequestError, RequestId, StateMachine,
    Unchanged,
};
use replica::{Call, CallOutcome, Failed, Reclaim, Unknown};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::peer::About;

use crate::admin::{self, Figure};
use crate::clock::Clock;
use crate::extension::Extension;
use crate::levels;
use crate::security::OpenPeerPortError;
use crate::shared::{Shared, Status};
use crate::shutdown::End;

/// A state machine that a node can run. Implemented automatically if the state machine, its queries and its
/// replies are all `Send + 'static`.
pub trait Machine: StateMachine<Query: Send + 'static, Reply: Send + 'static> + Send + 'static {}

impl<M> Machine for M where M: StateMachine<Query: Send + 'static, Reply: Send + 'static> + Send + 'static {}

/// An input to the event loop: a Raft message from a peer, or a request from a `Handle`.
pub(crate) enum Request<M: StateMachine> {
    Peer(Envelope),
    Call(Call<M::Query>, oneshot::Sender<CallOutcome<M::Reply>>),
    Inspect(Box<dyn FnOnce(&M) + Send>),
    Reclaim(Reclaim, Reclaimed),
}

/// The channel for the result of [`Handle::reclaim`].
pub(crate) type Reclaimed = oneshot::Sender<Result<(), wal::DiskError>>;

/// The error from `Handle::reclaim`, which frees disk space by taking a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum ReclaimError {
    /// The new snapshot could not be written. The node keeps running with its old files.
    #[error("cannot write a snapshot: {0}")]
    Disk(wal::DiskError),
    /// The node stopped before the space was freed.
    #[error("the node has stopped")]
    Stopped,
}

/// The sending side of a replica's queue.
pub(crate) type Queue<M> = mpsc::Sender<Request<M>>;

/// How long to retry a membership change that is temporarily rejected.
const RETRY_FOR: Duration = Duration::from_secs(5);
/// The delay between attempts at a membership change.
const RETRY_WAIT: Duration = Duration::from_millis(20);

/// Returns true if a membership change was rejected for a temporary reason. The leader did not append it to
/// the log, so it is safe to retry.
fn is_retryable_change<R>(outcome: &CallOutcome<R>) -> bool {
    let (CallOutcome::Failed(Failed::Refused(RequestError::Change(why)))
    | CallOutcome::Unknown(Unknown::Refused(RequestError::Change(why)))) = outcome
    else {
        return false;
    };
    matches!(
        why,
        Unchanged::Early | Unchanged::Pending | Unchanged::Outdated | Unchanged::Unfit(ChangeError::Joint)
    )
}

/// A handle to a node. Clones refer to the same node.
pub struct Handle<M: StateMachine> {
    pub(crate) queue: Queue<M>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) stop: CancellationToken,
    pub(crate) end: watch::Receiver<Option<End>>,
    /// An error if this node's own peer port would accept remote callers that aren't cluster members.
    pub(crate) peer_port: Result<(), OpenPeerPortError>,
}

impl<M: StateMachine> Clone for Handle<M> {
    fn clone(&self) -> Handle<M> {
        Handle {
            queue: self.queue.clone(),
            shared: Arc::clone(&self.shared),
            stop: self.stop.clone(),
            end: self.end.clone(),
            peer_port: self.peer_port.clone(),
        }
    }
}

impl<M: StateMachine> Handle<M> {
    /// Executes a command. A client with a session can retry safely by passing the same request ID.
    ///
    /// A command that some member's version cannot execute is rejected. See
    /// [`needs_upgrade`](Handle::needs_upgrade).
    pub async fn write(&self, command: Command, request: Option<RequestId>) -> CallOutcome<M::Reply> {
        self.shared.counters.writes.add(1);
        let outcome =
            self.call(Call::Write { request, command }, CallOutcome::Unknown(Unknown::Halted)).await;
        if !matches!(outcome, CallOutcome::Done(_)) {
            self.shared.counters.failed_writes.add(1);
        }
        outcome
    }

    /// Returns an error message for the client if a write was rejected because a member cannot execute it.
    /// The message names the member and the fix.
    pub fn needs_upgrade(&self, written: &CallOutcome<M::Reply>) -> Option<String> {
        let member = levels::outdated_member(written)?;
        Some(levels::advice(&self.known_members(), member))
    }

    /// Checks that the peer ports of all members are [protected](crate::Security::check_peer_port). For the
    /// other members, this relies on what they published when they last ran.
    pub fn check_peer_ports(&self) -> Result<(), OpenPeerPortError> {
        self.peer_port.clone()?;
        let members = self.known_members();
        let is_open = |node: &NodeId| levels::published(&members, *node).has_open_peer_port;
        match members.nodes().into_iter().find(is_open) {
            Some(member) => Err(OpenPeerPortError::for_member(&levels::display_name(&members, member))),
            None => Ok(()),
        }
    }

    /// Performs a linearizable read.
    pub async fn read(&self, query: M::Query) -> CallOutcome<M::Reply> {
        self.shared.counters.reads.add(1);
        self.call(Call::Read(query), CallOutcome::Failed(Failed::Halted)).await
    }

    /// Returns true if this node has applied everything that was committed when it started. Until then, a
    /// server must not show its local data or trust its local access rules.
    ///
    /// Once true, this stays true, even if the node loses its leader. Cheap enough to be called for each
    /// request.
    pub fn has_caught_up(&self) -> bool {
        self.shared.caught_up.initialized()
    }

    /// Waits until this node [has caught up](Handle::has_caught_up). That never happens without a quorum, or
    /// after the node has stopped, so the caller must apply its own timeout.
    pub async fn caught_up(&self) {
        self.shared.caught_up.wait().await;
    }

    /// Reads this node's local state, which may be stale.
    pub async fn stale(&self, query: M::Query) -> CallOutcome<M::Reply> {
        self.shared.counters.stale_reads.add(1);
        self.call(Call::Stale(query), CallOutcome::Failed(Failed::Halted)).await
    }

    /// Runs `inspect` on this node's local state. `inspect` must not block. Waits while the queue is full,
    /// and returns `None` if the node has stopped.
    pub async fn inspect<T: Send + 'static>(
        &self,
        inspect: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.queue
            .send(Request::Inspect(Box::new(|machine| drop(reply.send(inspect(machine))))))
            .await
            .ok()?;
        response.await.ok()
    }

    /// Takes a snapshot on this node, and removes the files that it makes obsolete. The node keeps serving
    /// meanwhile.
    pub async fn reclaim(&self, amount: Reclaim) -> Result<(), ReclaimError> {
        let (reply, response) = oneshot::channel();
        self.queue.send(Request::Reclaim(amount, reply)).await.map_err(|_| ReclaimError::Stopped)?;
        let result = response.await.map_err(|_| ReclaimError::Stopped)?;
        result.map_err(ReclaimError::Disk)
    }

    /// Returns whether the node is healthy, and the JSON body of `/health`. `of_server` is the server's own
    /// health error, if any.
    pub fn health(&self, of_server: Option<String>) -> (bool, String) {
        admin::health_of(&self.shared, of_server)
    }

    /// Renders the body of `/metrics`, including the server's metrics in `more`.
    pub fn metrics(&self, more: &[Figure]) -> String {
        admin::render(&self.shared, more)
    }

    /// Registers the server's handlers for the peer and metrics ports. The node holds only a weak reference,
    /// so the caller must keep `extension` alive. Only the first call has an effect.
    pub fn extend(&self, extension: &Arc<dyn Extension>) {
        self.shared.extension.get_or_init(|| Arc::downgrade(extension));
    }

    /// Sends a request to the [`Extension`] of another member. The caller must apply its own timeout.
    ///
    /// # Errors
    /// The member returns an error, or the connection fails. The code is `Unimplemented` if the member's
    /// version does not know the topic.
    pub async fn ask_peer(&self, peer: NodeId, topic: &str, question: Bytes) -> Result<Bytes, tonic::Status> {
        let link = self.shared.links.to(peer);
        let link = link.ok_or_else(|| tonic::Status::unavailable(format!("no link to {peer}")))?;
        link.ask(topic, question).await
    }

    /// The node's clocks. Use them for timestamps and expiry instead of the system clock, so that injected
    /// clock faults apply.
    pub fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    /// Returns the node's Raft status, its reachable peers, and whether it has halted.
    pub fn status(&self) -> Status {
        self.shared.status()
    }

    /// The replica's part of the [status](Handle::status). Cheap enough to be called for each request.
    pub fn replica_status(&self) -> replica::Status {
        self.shared.replica_status()
    }

    /// The mean duration of a disk sync since the node started, or `None` if there has been no sync yet.
    pub fn mean_sync_time(&self) -> Option<Duration> {
        let syncs = &self.shared.disk.syncs;
        let nanoseconds = syncs.total().as_nanos().checked_div(syncs.count().into())?;
        Some(Duration::from_nanos_u128(nanoseconds))
    }

    /// Makes the membership change that `decide` computes from the current members. The change takes effect
    /// only if the membership is still the same when the leader appends it, so it cannot be applied twice.
    ///
    /// Only one change can be in progress. If another change is pending, the leader is newly elected, or the
    /// membership has changed, this waits and calls `decide` again, for up to five seconds.
    ///
    /// # Errors
    /// The errors of `decide`.
    pub async fn change<E>(
        &self,
        decide: impl Fn(&Membership) -> Result<Change, E>,
    ) -> Result<CallOutcome<M::Reply>, E> {
        let start = Instant::now();
        loop {
            let members = match self.members().await {
                CallOutcome::Members(members) => members,
                other => return Ok(other),
            };
            let call = Call::Change(vec![Change::Since(members.since), decide(&members)?]);
            let outcome = self.call(call, CallOutcome::Unknown(Unknown::Halted)).await;
            if !is_retryable_change(&outcome) || start.elapsed() > RETRY_FOR {
                return Ok(outcome);
            }
            tokio::time::sleep(RETRY_WAIT).await;
        }
    }

    /// Transfers leadership to `to` or, if that is `None`, to the recently active voter with the most
    /// complete log. Fails unless this node or `to` is the leader.
    pub(crate) async fn transfer(&self, to: Option<NodeId>) -> CallOutcome<M::Reply> {
        self.call(Call::Transfer(to), CallOutcome::Unknown(Unknown::Halted)).await
    }

    /// Reads the membership linearizably.
    pub async fn members(&self) -> CallOutcome<M::Reply> {
        self.call(Call::Members, CallOutcome::Failed(Failed::Halted)).await
    }

    /// Returns the membership that this node has applied, which may be stale.
    pub fn known_members(&self) -> Arc<Membership> {
        self.shared.members()
    }

    /// Returns true if the cluster has a [default quota](crate::default_quota). Cheap enough to be called for
    /// each request.
    pub fn has_default_quota(&self) -> bool {
        self.shared.has_default_quota.load(Ordering::Relaxed)
    }

    /// Returns the credentials with which the server should open its own connections to a member's peer port.
    pub fn credentials_for(&self, node: NodeId) -> crate::PeerCredentials {
        self.shared.links.credentials_for(node)
    }

    /// Returns a member's first peer URL, according to the applied membership.
    pub fn peer_url(&self, node: NodeId) -> Option<String> {
        let about = About::decode(&self.known_members().context(node)?[..]).ok()?;
        about.peer_urls.into_iter().next()
    }

    /// Returns a member's name, according to the applied membership.
    pub fn name(&self, node: NodeId) -> Option<String> {
        let about = About::decode(&self.known_members().context(node)?[..]).ok()?;
        Some(about.name).filter(|name| !name.is_empty())
    }

    /// Stops the node, and waits until it has closed its log.
    pub async fn stop(&self) -> End {
        self.stop.cancel();
        self.ended().await
    }

    /// Waits until the node has ended, for whatever reason.
    pub async fn ended(&self) -> End {
        let mut end = self.end.clone();
        let ended = end.wait_for(Option::is_some).await;
        ended.ok().and_then(|end| (*end).clone()).unwrap_or(End::Broken)
    }

    async fn call(&self, call: Call<M::Query>, gone: CallOutcome<M::Reply>) -> CallOutcome<M::Reply> {
        self.ask(|reply| Request::Call(call, reply), gone).await
    }

    /// Queues a request and waits for its outcome. Fails immediately if the queue is full. Returns `gone` if
    /// the node stops before it responds.
    async fn ask(
        &self,
        request: impl FnOnce(oneshot::Sender<CallOutcome<M::Reply>>) -> Request<M>,
        gone: CallOutcome<M::Reply>,
    ) -> CallOutcome<M::Reply> {
        let (reply, response) = oneshot::channel();
        match self.queue.try_send(request(reply)) {
            Ok(()) => response.await.unwrap_or(gone),
            Err(TrySendError::Full(_)) => {
                self.shared.counters.rejected_calls.add(1);
                CallOutcome::Failed(Failed::Busy)
            }
            Err(TrySendError::Closed(_)) => CallOutcome::Failed(Failed::Halted),
        }
    }
}
