//! Consumer groups: the service `PersistentSubscriptions`.
//!
//! The rules are in [`events::group`]. Only the leader serves groups, and the other nodes redirect to it.
//! From its first consumer on, a group has a task (`task`) that runs its dispatcher, until the leader or the
//! group changes. `service` takes the calls, `requests` decodes them, `consumer` serves one consumer, and
//! `parked` replays or discards parked events.
//!
//! `report` describes the state of a group. It is rendered for clients (`info`), for `/subscriptions`
//! (`http`), for Prometheus (`metrics`), and for `event-store group` (`admin`).

mod admin;
mod consumer;
mod http;
mod info;
mod metrics;
mod parked;
mod rate;
mod report;
mod requests;
mod service;
mod task;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use events::View;
use events::access::{AuthStore, Caller, Role};
use events::group::{BacklogMeter, Dispatcher, Group, GroupId};
use node::Handle;
use raft::Term;
use tonic::{Code, Status};

pub(crate) use self::admin::{ChangeParked, ListGroups};
pub(crate) use self::parked::ParkedAction;
pub(crate) use self::report::{GroupReport, GroupStatus};
use self::task::Running;
use crate::errors::{Error, exception, not_leader};
use crate::figures::Figures;
use crate::gossip::member_end_point;
use crate::news::News;
use crate::streams::Service;

/// What groups need of their node.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) handle: Handle<AuthStore>,
    pub(crate) streams: Service,
    pub(crate) news: News,
    pub(crate) figures: Figures,
}

impl Node {
    /// The term in which this node leads.
    ///
    /// # Errors
    /// It does not lead. The error names the leader, if one is known.
    fn leadership(&self) -> Result<Term, Status> {
        let status = self.handle.replica_status();
        if status.leader == Some(status.id) {
            return Ok(status.term);
        }
        let leader = status.leader.and_then(|leader| member_end_point(&self.handle.known_members(), leader));
        Err(leader.map_or_else(|| Status::unavailable("no leader"), |leader| not_leader(&leader)))
    }

    /// The latest state, and the term in which this node leads. The caller must have the role in that state.
    async fn lead(&self, caller: &Caller, role: Role) -> Result<(View, Term), Status> {
        // Without a leader, the read waits for an election.
        if self.handle.replica_status().leader.is_some() {
            self.leadership()?;
        }
        match self.streams.reader.view(true).await {
            Ok(view) => {
                view.access().require(caller, role).map_err(Error::from)?;
                Ok((view, self.leadership()?))
            }
            Err(why) => Err(self.streams.redirect.apply(why.into()).await),
        }
    }
}

/// The groups of one node.
pub(crate) struct Groups {
    node: Node,
    running: Mutex<BTreeMap<GroupId, Arc<Running>>>,
    /// The meters that are not in use.
    meters: Mutex<BTreeMap<GroupId, BacklogMeter>>,
}

impl Groups {
    pub(crate) fn new(node: Node) -> Groups {
        Groups { node, running: Mutex::default(), meters: Mutex::default() }
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<GroupId, Arc<Running>>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The task of this version of a group in this term, if it has one.
    fn task(&self, group: &Group, term: Term) -> Option<Arc<Running>> {
        self.running().get(&group.definition().id).filter(|task| task.serves(group, term)).cloned()
    }

    /// Makes the task of a group take a step, if it has one.
    fn wake(&self, id: &GroupId) {
        if let Some(task) = self.running().get(id) {
            task.wake.notify_one();
        }
    }

    /// The task of a group. It is started if need be, and then replaces an earlier one.
    fn start(&self, view: &View, group: &Group, term: Term) -> Result<Arc<Running>, Status> {
        if let Some(task) = self.task(group, term) {
            return Ok(task);
        }
        let id = &group.definition().id;
        let dispatcher = Dispatcher::new(view, group, rand::random()).map_err(|why| failed(id, &why))?;
        let task = Arc::new(Running::start(self.node.clone(), group, term, dispatcher));
        let mut running = self.running();
        running.retain(|_, task| !task.has_ended());
        running.insert(id.clone(), Arc::clone(&task));
        Ok(task)
    }
}

/// An error about a group, in the words by which clients recognize it.
fn refusal(code: Code, name: &'static str, id: &GroupId, what: &str) -> Status {
    let message = format!("Subscription group {} on stream {} {what}.", id.name, id.source);
    exception(code, name, message, [("stream-name", id.source.clone()), ("group-name", id.name.clone())])
}

fn missing(id: &GroupId) -> Status {
    refusal(Code::NotFound, "persistent-subscription-does-not-exist", id, "does not exist")
}

fn dropped(id: &GroupId) -> Status {
    refusal(Code::Cancelled, "persistent-subscription-dropped", id, "was dropped")
}

fn failed(id: &GroupId, why: &dyn std::fmt::Display) -> Status {
    refusal(Code::Internal, "persistent-subscription-failed", id, &format!("failed: {why}"))
}
