//! The admin RPCs behind `event-store group`. Any node accepts them, and a follower forwards them to the
//! leader.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use events::access::{Caller, Role};
use events::group::{Group, GroupId};
use raft::Term;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::parked::{Extent, TRUNCATE_PARKED};
use super::report::scan_deadline;
use super::{GroupReport, Groups, ParkedAction, http};
use crate::admin::{self, Call};

/// The soft limit on a page of groups, in bytes of JSON. The last group may overshoot, so leave plenty of
/// room below the 4 MiB limit on messages between nodes.
const PAGE_SIZE: usize = 1 << 20;
/// The time that a follower waits for the leader's response.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(8);
/// The maximum time that a call waits for a new leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
const ELECTION_POLL: Duration = Duration::from_millis(20);

/// An admin RPC that lists one page of consumer groups, optionally filtered by stream and group name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ListGroups {
    pub(crate) stream: Option<String>,
    pub(crate) group: Option<String>,
    /// The value of `next` in the previous page.
    pub(crate) after: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct GroupPage {
    groups: Vec<GroupReport>,
    /// The cursor to pass as `after` for the next page, or `None` if this is the last page.
    next: Option<String>,
}

impl Call for ListGroups {
    const NAME: &'static str = "ListGroups";
    type Response = GroupPage;
}

impl ListGroups {
    /// Requests one page after the other, and returns all groups.
    pub(crate) async fn collect<F>(
        mut self,
        send: impl Fn(ListGroups) -> F,
    ) -> Result<Vec<GroupReport>, Status>
    where
        F: Future<Output = Result<GroupPage, Status>>,
    {
        let mut groups = Vec::new();
        loop {
            let page = send(self.clone()).await?;
            groups.extend(page.groups);
            self.after = page.next;
            if self.after.is_none() {
                return Ok(groups);
            }
        }
    }

    fn matches(&self, id: &GroupId) -> bool {
        self.stream.as_ref().is_none_or(|stream| *stream == id.source)
            && self.group.as_ref().is_none_or(|group| *group == id.name)
            // Skip the groups of earlier pages. The store sorts groups by the string form of their ID.
            && self.after.as_ref().is_none_or(|after| id.to_string() > *after)
    }
}

/// A request to replay or discard parked events. The response is the number of affected events.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ChangeParked {
    pub(crate) id: GroupId,
    pub(crate) action: ParkedAction,
    /// The maximum number of events, starting with the oldest.
    pub(crate) limit: Option<u64>,
}

impl Call for ChangeParked {
    const NAME: &'static str = "ChangeParked";
    type Response = u64;
}

/// A call and its caller, as a follower forwards them to the leader. Only the peer port decodes this type, so
/// a client can't choose its own identity.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct WithCaller<C> {
    #[serde(flatten)]
    pub(super) call: C,
    /// The client's identity. It is anonymous if an older release, which lacks this field, forwarded the
    /// call.
    #[serde(default)]
    pub(super) caller: Caller,
}

impl<C: Call> Call for WithCaller<C> {
    const NAME: &'static str = C::NAME;
    type Response = C::Response;
}

impl Groups {
    /// Adds the routes that the generated gRPC service doesn't have.
    pub(crate) fn add_routes(self: &Arc<Self>, router: Router) -> Router {
        let router = admin::route(router, self, |groups, caller, call| async move {
            groups.list_groups(WithCaller { call, caller }).await
        });
        let router = admin::route(router, self, |groups, caller, call: ChangeParked| async move {
            let call = WithCaller { call, caller };
            match groups.forward(&call).await? {
                Some(count) => Ok(count),
                None => groups.change_parked_here(call).await,
            }
        });
        let router = admin::grpc_route(router, TRUNCATE_PARKED, self, |groups, caller, request| async move {
            groups.serve_parked(&caller, ParkedAction::Truncate, request).await
        });
        router.merge(http::routes(Arc::clone(self)))
    }

    /// Executes an admin RPC that a follower has forwarded, without forwarding it again. `topic` is the RPC's
    /// name. Returns `None` if it is not a consumer group RPC.
    pub(crate) async fn answer_peer(&self, topic: &str, call: &Bytes) -> Option<Result<Bytes, Status>> {
        match topic {
            ListGroups::NAME => Some(admin::execute(call, |call| self.list_here(call)).await),
            ChangeParked::NAME => Some(admin::execute(call, |call| self.change_parked_here(call)).await),
            _ => None,
        }
    }

    /// Lists a page of groups. If the leader has just failed, this waits for the election and asks the new
    /// leader.
    pub(super) async fn list_groups(&self, call: WithCaller<ListGroups>) -> Result<GroupPage, Status> {
        let term = self.node.handle.replica_status().term;
        let page = self.list_at_leader(call.clone()).await;
        let is_unavailable = page.as_ref().is_err_and(|why| why.code() == Code::Unavailable);
        if is_unavailable && timeout(ELECTION_TIMEOUT, self.leader_after(term)).await.is_ok() {
            return self.list_at_leader(call).await;
        }
        page
    }

    /// Waits until this node knows a leader in a later term.
    async fn leader_after(&self, term: Term) {
        loop {
            let status = self.node.handle.replica_status();
            if status.term > term && status.leader.is_some() {
                return;
            }
            sleep(ELECTION_POLL).await;
        }
    }

    async fn list_at_leader(&self, call: WithCaller<ListGroups>) -> Result<GroupPage, Status> {
        match self.forward(&call).await? {
            Some(page) => Ok(page),
            None => self.list_here(call).await,
        }
    }

    /// Sends a call to the leader, and returns its response. None if this node is the leader.
    async fn forward<C: Call>(&self, call: &C) -> Result<Option<C::Response>, Status> {
        // If no leader is known, do a linearizable read, which blocks until a leader is elected.
        let handle = &self.node.handle;
        if handle.replica_status().leader.is_none() {
            self.node.streams.reader.view(true).await?;
        }
        let status = handle.replica_status();
        let leader = status.leader.ok_or_else(|| Status::unavailable("the cluster has no leader"))?;
        if leader == status.id {
            return Ok(None);
        }
        let name = handle.name(leader).unwrap_or_else(|| leader.to_string());
        match timeout(FORWARD_TIMEOUT, admin::ask_peer(handle, leader, call)).await {
            Ok(Ok(response)) => Ok(Some(response)),
            // Mention both possible causes, because an older release responds to every forwarded call with
            // `Unavailable`.
            Ok(Err(why)) if why.code() == Code::Unavailable => Err(Status::unavailable(format!(
                "the leader, {name}, is unavailable or runs an older version: {}",
                why.message()
            ))),
            Ok(Err(why)) => Err(Status::new(why.code(), format!("the leader, {name}: {}", why.message()))),
            Err(_) => Err(Status::deadline_exceeded(format!("the leader, {name}, did not respond"))),
        }
    }

    async fn list_here(
        &self,
        WithCaller { call, caller }: WithCaller<ListGroups>,
    ) -> Result<GroupPage, Status> {
        let (view, term) = self.node.lead(&caller, Role::Ops).await.map_err(without_redirect)?;
        let groups: Vec<&Group> =
            view.groups().filter(|group| call.matches(&group.definition().id)).collect();
        let deadline = scan_deadline();
        let mut page = GroupPage::default();
        let mut size = 0;
        for group in groups {
            let mut report = self.report(&view, group, term, deadline).await?;
            report.redact(&view, &caller);
            size += admin::encode(&report).len();
            page.groups.push(report);
            if size >= PAGE_SIZE {
                page.next = Some(group.definition().id.to_string());
                break;
            }
        }
        Ok(page)
    }

    async fn change_parked_here(
        &self,
        WithCaller { call, caller }: WithCaller<ChangeParked>,
    ) -> Result<u64, Status> {
        let extent = Extent::Oldest(call.limit.unwrap_or(u64::MAX));
        self.change_parked(&caller, &call.id, call.action, extent).await.map_err(without_redirect)
    }
}

/// Replaces a `not-leader` redirect, which is meant for client libraries, with an error that a CLI user can
/// understand.
fn without_redirect(status: Status) -> Status {
    if status.metadata().get("exception").is_some_and(|name| name == "not-leader") {
        return Status::unavailable("the leader has changed; try again");
    }
    status
}
