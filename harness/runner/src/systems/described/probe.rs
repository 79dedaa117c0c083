//! The probe of a node of a described system: the checks of its file, and a protocol's probe for the rest.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use nemesis::NodeId;
use tokio_util::task::AbortOnDropHandle;

use super::question::Question;
use crate::cluster::claims::Claims;
use crate::cluster::interface::protocol::{NodeStatus, Probe};

/// A node is asked whether it leads at most this often.
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// After an answer, the next question waits this many times as long as it took: a command may start an interpreter, and
/// must not take the processors from the nodes.
const PAUSE_FACTOR: u32 = 3;
/// A failover is noticed after this time at the latest, plus the time of one answer.
const MAX_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct FileProbe {
    pub(super) protocol: Arc<dyn Probe>,
    pub(super) ready: Option<Question>,
    pub(super) leader: Option<LeaderQuestion>,
}

impl Probe for FileProbe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        match &self.leader {
            Some(leader) => leader.status(&self.protocol).boxed(),
            None => self.protocol.status(),
        }
    }

    /// The `leader` check also has a result for a node that is down.
    fn responds(&self) -> BoxFuture<'_, bool> {
        self.protocol.responds()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        match &self.ready {
            Some(ready) => ready.ask().map(|answer| answer == Some(true)).boxed(),
            None => self.protocol.serves(),
        }
    }

    fn refusal(&self) -> BoxFuture<'_, Option<String>> {
        self.protocol.refusal()
    }
}

/// A node that cannot be asked anything. The cluster notices if its process ends.
pub(super) struct WithoutPort(pub(super) NodeId);

impl Probe for WithoutPort {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        ready(Some(NodeStatus { member: self.0.0.into(), term: 0, leader: 0, version: String::new() }))
            .boxed()
    }

    /// Only a `ready` check can tell that such a node has started.
    fn responds(&self) -> BoxFuture<'_, bool> {
        ready(false).boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        ready(true).boxed()
    }
}

/// Asks one node whether it leads.
pub(super) struct LeaderQuestion {
    node: NodeId,
    question: Arc<Question>,
    /// Shared by the nodes of the role.
    claims: Arc<Mutex<Claims>>,
    state: tokio::sync::Mutex<State>,
}

#[derive(Default)]
struct State {
    last: Option<Answer>,
    /// The question that is in flight.
    next: Option<AbortOnDropHandle<Answer>>,
}

struct Answer {
    /// None if the node did not answer in time.
    leads: Option<bool>,
    /// None until the node has answered in its protocol.
    version: Option<String>,
    expires: Instant,
}

impl LeaderQuestion {
    pub(super) fn new(node: NodeId, question: Question, claims: Arc<Mutex<Claims>>) -> LeaderQuestion {
        LeaderQuestion { node, question: Arc::new(question), claims, state: tokio::sync::Mutex::default() }
    }

    /// Returns the last answer while the next one is awaited. A paused node would otherwise hold up the answers of the
    /// others, and hide a failover for seconds.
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
        let answer = last.as_ref()?;

        let term =
            self.claims.lock().unwrap_or_else(PoisonError::into_inner).update(self.node, answer.leads?);
        let member = self.node.0.into();
        Some(NodeStatus {
            member,
            term: term.unwrap_or(0),
            leader: if term.is_some() { member } else { 0 },
            version: answer.version.clone().unwrap_or_default(),
        })
    }
}

async fn ask(question: Arc<Question>, protocol: Arc<dyn Probe>, mut version: Option<String>) -> Answer {
    if version.is_none() {
        version = protocol.status().await.map(|status| status.version);
    }
    let began = Instant::now();
    let leads = question.ask().await;
    let pause = (began.elapsed() * PAUSE_FACTOR).clamp(MIN_INTERVAL, MAX_INTERVAL);
    Answer { leads, version, expires: Instant::now() + pause }
}
