//! A client for etcd's membership API.
//!
//! A membership request may be rejected or have an unknown outcome. Each change therefore runs in a loop that
//! reads the member list and sends the request unless the list already shows the change. Retrying is safe
//! because a request identifies its member by an ID that is never reused, or by a unique address.
//!
//! Requests rotate through the nodes, since any member may be down, or partitioned with stale data. Members
//! forward changes to the leader.
//!
//! Before listing members, the client sends a linearizable read to the same node. etcd 3.4 returns the
//! locally applied member list, which could otherwise still include a removed member.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};
use wire::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, RangeRequest,
};

use super::channel;
use crate::clients::grpc::{MEMBER_ADD, MEMBER_LIST, MEMBER_PROMOTE, MEMBER_REMOVE, RANGE};

/// The timeout per request. Without a quorum, etcd itself takes seven seconds to reject a change.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between attempts.
const PAUSE: Duration = Duration::from_millis(50);

/// The outcome of a membership change.
pub(crate) enum Changed {
    /// The change took effect for this member.
    Done(Member),
    /// The change had not taken effect by the deadline. Holds the last error.
    Rejected(String),
    /// The member list could not be read, so the outcome is unknown. Holds the last error.
    Unknown(String),
}

/// Sends membership requests to a cluster's nodes in round-robin order.
pub(crate) struct MembershipClient {
    nodes: Vec<Channel>,
    turn: usize,
    /// The message of the most recent failed request.
    last: String,
}

impl MembershipClient {
    /// Creates a client that tries the nodes at these addresses in order.
    pub(crate) fn from_addresses(addresses: impl IntoIterator<Item = SocketAddr>) -> MembershipClient {
        let nodes = addresses.into_iter().map(channel).collect();
        MembershipClient { nodes, turn: 0, last: "no node responded".to_owned() }
    }

    /// Returns the current members, or `None` if no node responds.
    pub(crate) async fn members(&mut self) -> Option<Vec<Member>> {
        for _ in 0..self.nodes.len() {
            let list = async |node: Channel| {
                let read = RangeRequest { key: "health".into(), ..RangeRequest::default() };
                match RANGE.call(&node, read).await {
                    // Continue without the linearizable read on `event-store`. It has no key-value API, but
                    // its member list is always current.
                    Err(status) if status.code() == Code::Unimplemented => {}
                    read => drop(read?),
                }
                MEMBER_LIST.call(&node, MemberListRequest { linearizable: true }).await
            };
            if let Some(answer) = self.ask(list).await {
                return Some(answer.members);
            }
        }
        None
    }

    /// Finds the member with this peer URL. Returns `Some(None)` if there is none, and `None` if no node
    /// responds.
    pub(crate) async fn at(&mut self, url: &str) -> Option<Option<Member>> {
        Some(self.members().await?.into_iter().find(|member| is_at(member, url)))
    }

    /// Removes `member` from the cluster, retrying until `deadline`.
    pub(crate) async fn remove(&mut self, member: &Member, deadline: Instant) -> Changed {
        let id = member.id;
        let wanted = |members: &[Member]| {
            let gone = members.iter().all(|other| other.id != id);
            gone.then(|| member.clone())
        };
        let remove = async |node: Channel| MEMBER_REMOVE.call(&node, MemberRemoveRequest { id }).await;
        self.change(wanted, remove, deadline).await
    }

    /// Adds a learner with this peer URL. Any previous member with the same URL must have been removed first.
    pub(crate) async fn add(&mut self, url: &str, deadline: Instant) -> Changed {
        let wanted = |members: &[Member]| members.iter().find(|member| is_at(member, url)).cloned();
        let add = async |node: Channel| {
            let request = MemberAddRequest { peer_urls: vec![url.to_owned()], is_learner: true };
            MEMBER_ADD.call(&node, request).await
        };
        self.change(wanted, add, deadline).await
    }

    /// Promotes a learner to a voter once it has caught up. Calls `watch` before each attempt, and stops if
    /// it returns an error.
    pub(crate) async fn promote(
        &mut self,
        id: u64,
        deadline: Instant,
        mut watch: impl FnMut() -> std::io::Result<()>,
    ) -> std::io::Result<Changed> {
        let wanted =
            |members: &[Member]| members.iter().find(|member| member.id == id && !member.is_learner).cloned();
        let promote = async |node: Channel| MEMBER_PROMOTE.call(&node, MemberPromoteRequest { id }).await;
        while Instant::now() < deadline {
            watch()?;
            if let Some(member) = self.attempt(wanted, promote).await {
                return Ok(Changed::Done(member));
            }
        }
        Ok(self.outcome(wanted).await)
    }

    /// Repeats `attempt` until the change is in the list of members or the time is up.
    async fn change<T>(
        &mut self,
        wanted: impl Fn(&[Member]) -> Option<Member>,
        request: impl AsyncFn(Channel) -> Result<T, Status>,
        deadline: Instant,
    ) -> Changed {
        while Instant::now() < deadline {
            if let Some(member) = self.attempt(&wanted, &request).await {
                return Changed::Done(member);
            }
        }
        self.outcome(wanted).await
    }

    /// Reads the member list, and returns the member if `wanted` finds that the change has taken effect.
    /// Otherwise, sends `request` once and returns `None`.
    async fn attempt<T>(
        &mut self,
        wanted: impl Fn(&[Member]) -> Option<Member>,
        request: impl AsyncFn(Channel) -> Result<T, Status>,
    ) -> Option<Member> {
        let members = self.members().await;
        let done = members.as_deref().and_then(wanted);
        if done.is_none() && self.ask(request).await.is_none() {
            tokio::time::sleep(PAUSE).await;
        }
        done
    }

    /// Reads the member list a final time after the deadline, to determine whether the change took effect.
    async fn outcome(&mut self, wanted: impl Fn(&[Member]) -> Option<Member>) -> Changed {
        match self.members().await {
            None => Changed::Unknown(self.last.clone()),
            Some(members) => match wanted(&members) {
                Some(member) => Changed::Done(member),
                None => Changed::Rejected(self.last.clone()),
            },
        }
    }

    /// Sends a request to the next node, and remembers the error if it fails.
    async fn ask<T>(&mut self, request: impl AsyncFn(Channel) -> Result<T, Status>) -> Option<T> {
        let node = self.nodes.get(self.turn)?.clone();
        self.turn = (self.turn + 1) % self.nodes.len();
        match timeout(REQUEST_TIMEOUT, request(node)).await {
            Ok(Ok(answer)) => return Some(answer),
            Ok(Err(status)) => status.message().clone_into(&mut self.last),
            Err(_elapsed) => self.last = format!("no response within {REQUEST_TIMEOUT:?}"),
        }
        None
    }
}

/// Formats a member ID in hexadecimal, as etcd does.
pub(crate) fn number(id: u64) -> String {
    format!("{id:x}")
}

fn is_at(member: &Member, url: &str) -> bool {
    member.peer_urls.iter().any(|known| known.trim_end_matches('/') == url)
}
