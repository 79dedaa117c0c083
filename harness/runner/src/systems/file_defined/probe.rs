//! Probes a node with the system file's `ready` and `leader` checks, falling back to the protocol's own
//! probe.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use nemesis::NodeId;
use tokio_util::task::AbortOnDropHandle;

use super::node_check::NodeCheck;
use crate::cluster::claims::Claims;
use crate::cluster::interface::protocol::{NodeStatus, Probe};

/// The minimum pause between two leader checks of a node.
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a leader check, as a multiple of the check's duration. A check may start an interpreter,
/// and must not starve the nodes of CPU time.
const PAUSE_FACTOR: u32 = 3;
/// The maximum pause between two leader checks. A failover is detected within this time plus the duration of
/// one check.
const MAX_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct FileProbe {
    pub(super) protocol: Arc<dyn Probe>,
    pub(super) ready: Option<NodeCheck>,
    pub(super) leader: Option<LeaderCheck>,
}

impl Probe for FileProbe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        match &self.leader {
            Some(leader) => leader.status(&self.protocol).boxed(),
            None => self.protocol.status(),
        }
    }

    /// Checks whether the node is up with the protocol's probe. The `leader` check is no use here, because it
    /// returns a result even for a node that is down.
    fn responds(&self) -> BoxFuture<'_, bool> {
        self.protocol.responds()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        match &self.ready {
            Some(ready) => ready.ask().map(|response| response == Some(true)).boxed(),
            None => self.protocol.serves(),
        }
    }

    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        self.protocol.rejection()
    }
}

/// The probe for a node that accepts no connections. The cluster still detects if its process exits.
pub(super) struct WithoutPort(pub(super) NodeId);

impl Probe for WithoutPort {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        ready(Some(NodeStatus { member: self.0.0.into(), term: 0, leader: 0, version: String::new() }))
            .boxed()
    }

    /// Always false, because a node without a port can't respond. Only a `ready` check can show that it has
    /// started.
    fn responds(&self) -> BoxFuture<'_, bool> {
        ready(false).boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        ready(true).boxed()
    }
}

/// Runs the `leader` check for one node, and caches the result.
pub(super) struct LeaderCheck {
    node: NodeId,
    question: Arc<NodeCheck>,
    /// The leadership claims of all nodes in this node's role.
    claims: Arc<Mutex<Claims>>,
    state: tokio::sync::Mutex<State>,
}

#[derive(Default)]
struct State {
    last: Option<LeaderResult>,
    /// The check that is in progress.
    next: Option<AbortOnDropHandle<LeaderResult>>,
}

struct LeaderResult {
    /// Whether the node is the leader, or `None` if the check timed out.
    leads: Option<bool>,
    /// The server's version, or `None` until the node has responded to the protocol's probe.
    version: Option<String>,
    expires: Instant,
}

impl LeaderCheck {
    pub(super) fn new(node: NodeId, question: NodeCheck, claims: Arc<Mutex<Claims>>) -> LeaderCheck {
        LeaderCheck { node, question: Arc::new(question), claims, state: tokio::sync::Mutex::default() }
    }

    /// Returns the node's status from the last finished check, and starts a new check when one is due. Only
    /// the first check is awaited, because waiting for a paused node could hide a failover for seconds.
    async fn status(&self, protocol: &Arc<dyn Probe>) -> Option<NodeStatus> {
        let State { last, next } = &mut *self.state.lock().await;
        if next.is_none() && last.as_ref().is_none_or(|last| Instant::now() >= last.expires) {
            let version = last.as_ref().and_then(|last| last.version.clone());
            let asked = ask(Arc::clone(&self.question), Arc::clone(protocol), version);
            *next = Some(AbortOnDropHandle::new(tokio::spawn(asked)));
        }
        if let Some(asked) = next.as_mut().filter(|asked| asked.is_finished() || last.is_none()) {
            *last = asked.await.ok();
            *next = None;
        }
        let response = last.as_ref()?;

        let term =
            self.claims.lock().unwrap_or_else(PoisonError::into_inner).update(self.node, response.leads?);
        let member = self.node.0.into();
        Some(NodeStatus {
            member,
            term: term.unwrap_or(0),
            leader: if term.is_some() { member } else { 0 },
            version: response.version.clone().unwrap_or_default(),
        })
    }
}

async fn ask(
    question: Arc<NodeCheck>,
    protocol: Arc<dyn Probe>,
    mut version: Option<String>,
) -> LeaderResult {
    if version.is_none() {
        version = protocol.status().await.map(|status| status.version);
    }
    let began = Instant::now();
    let leads = question.ask().await;
    let pause = (began.elapsed() * PAUSE_FACTOR).clamp(MIN_INTERVAL, MAX_INTERVAL);
    LeaderResult { leads, version, expires: Instant::now() + pause }
}
