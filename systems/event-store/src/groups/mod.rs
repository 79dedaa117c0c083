//! Consumer groups: the `PersistentSubscriptions` service.
//!
//! The logic is in [`events::group`]. Only the leader serves groups, and the other nodes redirect to it. When
//! a group's first consumer connects, the leader starts a task (`task`) that runs the group's dispatcher
//! until the leader or the group changes. `service` handles the gRPC calls, `requests` decodes them,
//! `consumer` serves one consumer, and `parked` replays or discards parked events.
//!
//! `report` describes the state of a group. The report is rendered for clients (`info`), for `/subscriptions`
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
pub(crate) use self::metrics::MetricsDetail;
pub(crate) use self::parked::ParkedAction;
pub(crate) use self::report::{GroupReport, GroupStatus};
use self::task::Running;
use crate::errors::{Error, exception, not_leader};
use crate::gossip::member_end_point;
use crate::metrics::Figures;
use crate::notifier::Notifier;
use crate::streams::Service;

/// Handles to the parts of this node that consumer groups use.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) handle: Handle<AuthStore>,
    pub(crate) streams: Service,
    pub(crate) news: Notifier,
    pub(crate) figures: Figures,
}

impl Node {
    /// Returns the current term if this node is the leader.
    ///
    /// # Errors
    /// Fails if this node is not the leader. The error redirects to the leader, if one is known.
    fn leadership(&self) -> Result<Term, Status> {
        let status = self.handle.replica_status();
        if status.leader == Some(status.id) {
            return Ok(status.term);
        }
        let leader = status.leader.and_then(|leader| member_end_point(&self.handle.known_members(), leader));
        Err(leader.map_or_else(|| Status::unavailable("no leader"), |leader| not_leader(&leader)))
    }

    /// Checks that this node is the leader and that `caller` has `role`. Returns a linearizable view of the
    /// store, and the current term.
    async fn lead(&self, caller: &Caller, role: Role) -> Result<(View, Term), Status> {
        // Redirect immediately if another node is the leader. If no leader is known, the read below waits for
        // an election.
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

/// Serves consumer groups on one node, and tracks each group's background task.
pub(crate) struct Groups {
    node: Node,
    running: Mutex<BTreeMap<GroupId, Arc<Running>>>,
    /// Each group's backlog meter, cached between requests. A request removes the meter while using it.
    meters: Mutex<BTreeMap<GroupId, BacklogMeter>>,
}

impl Groups {
    pub(crate) fn new(node: Node) -> Groups {
        Groups { node, running: Mutex::default(), meters: Mutex::default() }
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<GroupId, Arc<Running>>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the group's running task, unless that task is for an older version of the group or an older
    /// term.
    fn task(&self, group: &Group, term: Term) -> Option<Arc<Running>> {
        self.running().get(&group.definition().id).filter(|task| task.serves(group, term)).cloned()
    }

    /// Wakes the group's task, if one is running.
    fn wake(&self, id: &GroupId) {
        if let Some(task) = self.running().get(id) {
            task.wake.notify_one();
        }
    }

    /// Returns the group's task. Starts a new task if there is none, or if the existing task is outdated.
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

/// Builds an error about a group, with the message format and trailers that `KurrentDB` clients recognize.
fn group_error(code: Code, name: &'static str, id: &GroupId, what: &str) -> Status {
    let message = format!("Subscription group {} on stream {} {what}.", id.name, id.source);
    exception(code, name, message, [("stream-name", id.source.clone()), ("group-name", id.name.clone())])
}

fn missing(id: &GroupId) -> Status {
    group_error(Code::NotFound, "persistent-subscription-does-not-exist", id, "does not exist")
}

fn dropped(id: &GroupId) -> Status {
    group_error(Code::Cancelled, "persistent-subscription-dropped", id, "was dropped")
}

fn failed(id: &GroupId, why: &dyn std::fmt::Display) -> Status {
    group_error(Code::Internal, "persistent-subscription-failed", id, &format!("failed: {why}"))
}
