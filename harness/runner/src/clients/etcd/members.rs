//! A client for changes of membership, through etcd's API.
//!
//! A request to change members can be refused, and then be repeated; or its outcome is unknown, and then the
//! list of members tells it. So each change is a loop that first reads the list, and sends the request only if
//! the change is not there yet. Repeating is safe, because each request names its member by an id that is never
//! used again, or by an address that only one member can have.
//!
//! Each attempt asks another node. Any member may be down, or cut off with old data; each member forwards the
//! request to the leader.
//!
//! Before the list of members, the client sends a linearizable read to the same member: etcd 3.4 answers with
//! the list that this member has applied so far, which may still contain a removed member.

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

/// How long one request may take. etcd itself takes seven seconds to refuse a change without a quorum.
const ANSWER: Duration = Duration::from_secs(2);
/// The pause between attempts.
const PAUSE: Duration = Duration::from_millis(50);

/// The outcome of a change.
pub(crate) enum Changed {
    /// It took effect, for this member.
    Done(Member),
    /// It did not take effect; with the last error.
    Refused(String),
    /// The list of members could not be read, so the outcome is unknown; with the last error.
    Unknown(String),
}

/// Asks the nodes of a cluster in turn.
pub(crate) struct MembershipClient {
    nodes: Vec<Channel>,
    turn: usize,
    /// The last error.
    last: String,
}

impl MembershipClient {
    /// A client for the nodes with these client addresses, in this order.
    pub(crate) fn of(addresses: impl IntoIterator<Item = SocketAddr>) -> MembershipClient {
        let nodes = addresses.into_iter().map(channel).collect();
        MembershipClient { nodes, turn: 0, last: "no node responded".to_owned() }
    }

    /// The current members, if a node answers.
    pub(crate) async fn members(&mut self) -> Option<Vec<Member>> {
        for _ in 0..self.nodes.len() {
            let list = async |node: Channel| {
                let read = RangeRequest { key: "health".into(), ..RangeRequest::default() };
                match RANGE.call(&node, read).await {
                    // An event store has no keys. It is `event-store`, whose list of members is always current.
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

    /// The member with this peer URL, if there is one. The outer option is none if no node answers.
    pub(crate) async fn at(&mut self, url: &str) -> Option<Option<Member>> {
        Some(self.members().await?.into_iter().find(|member| is_at(member, url)))
    }

    /// Removes this member.
    pub(crate) async fn remove(&mut self, member: &Member, deadline: Instant) -> Changed {
        let id = member.id;
        let wanted = |members: &[Member]| {
            let gone = members.iter().all(|other| other.id != id);
            gone.then(|| member.clone())
        };
        let remove = async |node: Channel| MEMBER_REMOVE.call(&node, MemberRemoveRequest { id }).await;
        self.change(wanted, remove, deadline).await
    }

    /// Adds a member with this peer URL as a learner. The previous member there must have been removed.
    pub(crate) async fn add(&mut self, url: &str, deadline: Instant) -> Changed {
        let wanted = |members: &[Member]| members.iter().find(|member| is_at(member, url)).cloned();
        let add = async |node: Channel| {
            let request = MemberAddRequest { peer_urls: vec![url.to_owned()], is_learner: true };
            MEMBER_ADD.call(&node, request).await
        };
        self.change(wanted, add, deadline).await
    }

    /// Promotes this learner to a voter, as soon as it has caught up. `watch` is called before each attempt;
    /// its error ends them.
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

    /// Reads the list of members, however long that takes, and sends the request if the change is not in it.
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

    /// Reads the list of members once more for the outcome.
    async fn outcome(&mut self, wanted: impl Fn(&[Member]) -> Option<Member>) -> Changed {
        match self.members().await {
            None => Changed::Unknown(self.last.clone()),
            Some(members) => match wanted(&members) {
                Some(member) => Changed::Done(member),
                None => Changed::Refused(self.last.clone()),
            },
        }
    }

    /// Asks the next node in turn, and keeps its error.
    async fn ask<T>(&mut self, request: impl AsyncFn(Channel) -> Result<T, Status>) -> Option<T> {
        let node = self.nodes.get(self.turn)?.clone();
        self.turn = (self.turn + 1) % self.nodes.len();
        match timeout(ANSWER, request(node)).await {
            Ok(Ok(answer)) => return Some(answer),
            Ok(Err(status)) => status.message().clone_into(&mut self.last),
            Err(_elapsed) => self.last = format!("no response within {ANSWER:?}"),
        }
        None
    }
}

/// A member id in etcd's notation.
pub(crate) fn number(id: u64) -> String {
    format!("{id:x}")
}

fn is_at(member: &Member, url: &str) -> bool {
    member.peer_urls.iter().any(|known| known.trim_end_matches('/') == url)
}
