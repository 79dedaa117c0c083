//! etcd's `Cluster` gRPC service, which lists and changes the members of the Raft cluster.
//!
//! The membership is part of the log, with a description of each member ([`About`]). A member is added by its
//! peer address alone, as in etcd; it publishes its name and client addresses itself once it has started.
//!
//! Any member accepts a request. The leader makes the change, and the response is sent once it is committed.
//! Concurrent changes run one at a time. Like etcd, the leader rejects a change that would leave too few
//! reachable voters, and does not promote a learner that has not caught up. Unlike etcd, it allows several
//! learners at a time.
//!
//! In etcd, a new voter counts towards the quorum as soon as it is added, so a single-node cluster that adds
//! a second member commits nothing until that member starts. Here every new member starts as a learner, and
//! is listed as such. A member that was added as a voter requests its own promotion once it has caught up.

use bytes::Bytes;
use prost::Message;
use raft::{Change, Membership, NodeId};
use replica::CallOutcome;
use tonic::{Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::cluster_server::Cluster;
use wire::peer::About;

use super::Operators;
use super::rejection::{self, Rejected};
use crate::handle::Machine;
use crate::peers::{URL, URLS};
use crate::{levels, urls};

impl<M: Machine> Operators<M> {
    /// Makes the change that `decide` returns for the current members, and returns the new members.
    async fn change(
        &self,
        decide: impl Fn(&Membership) -> Result<Change, Rejected>,
    ) -> Result<Members, Status> {
        match self.handle.change(decide).await? {
            // This node has applied the change by now, so its local membership includes it.
            CallOutcome::Done(_) => Ok(self.described(&self.handle.known_members())),
            CallOutcome::Failed(why) => Err(rejection::failed(why)),
            CallOutcome::Unknown(why) => Err(rejection::unknown(why)),
            CallOutcome::Leads(_) | CallOutcome::Members(_) => Err(wrong_outcome()),
        }
    }

    /// Reads the membership linearizably.
    async fn members_now(&self) -> Result<replica::Members, Status> {
        match self.handle.members().await {
            CallOutcome::Members(members) => Ok(members),
            CallOutcome::Failed(why) => Err(rejection::failed(why)),
            CallOutcome::Unknown(why) => Err(rejection::unknown(why)),
            CallOutcome::Done(_) | CallOutcome::Leads(_) => Err(wrong_outcome()),
        }
    }

    fn described(&self, members: &Membership) -> Members {
        let mut list: Vec<pb::Member> =
            members.nodes().into_iter().map(|node| self.member(node, members)).collect();
        list.sort_unstable_by_key(|member| member.id); // as etcd
        // Report revision 0, as etcd does, because the membership is not part of the key-value store.
        Members { header: self.header(0), list }
    }

    fn member(&self, node: NodeId, members: &Membership) -> pb::Member {
        let About { name, peer_urls, client_urls, .. } = about(node, members);
        let is_learner = members.learners().contains(&node);
        pb::Member { id: self.ids.member(node), name, peer_urls, client_urls, is_learner }
    }
}

/// The member list of a response.
struct Members {
    header: pb::ResponseHeader,
    list: Vec<pb::Member>,
}

fn wrong_outcome() -> Status {
    Status::internal("the replica returned an unexpected outcome")
}

fn about(node: NodeId, members: &Membership) -> About {
    members.context(node).and_then(|context| About::decode(&context[..]).ok()).unwrap_or_default()
}

/// Validates and normalizes a member's peer URLs. Rejects a URL that is malformed, uses `https` without TLS,
/// or belongs to another member.
fn peer_urls(
    given: &[String],
    node: Option<NodeId>,
    members: &Membership,
    has_tls: bool,
) -> Result<Vec<String>, Rejected> {
    let bad = |url: &String| url.len() > URL || urls::uri(url).is_err() || urls::is_https(url) && !has_tls;
    if given.is_empty() || given.len() > URLS || given.iter().any(bad) {
        return Err(Rejected::BadUrls);
    }
    let urls: Vec<String> = given.iter().map(|url| url.trim_end_matches('/').to_owned()).collect();
    let taken = |other: &NodeId| {
        Some(*other) != node && about(*other, members).peer_urls.iter().any(|url| urls.contains(url))
    };
    if members.nodes().iter().any(taken) { Err(Rejected::UrlTaken) } else { Ok(urls) }
}

#[tonic::async_trait]
impl<M: Machine> Cluster for Operators<M> {
    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let members = if request.into_inner().linearizable {
            self.members_now().await?.now
        } else {
            self.handle.known_members()
        };
        let Members { header, list: members } = self.described(&members);
        Ok(Response::new(pb::MemberListResponse { header: Some(header), members }))
    }

    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        let request = request.into_inner();
        let add = |members: &Membership| {
            let peer_urls =
                peer_urls(&request.peer_urls, None, members, self.handle.shared.links.have_tls())?;
            let about = About { peer_urls, to_vote: !request.is_learner, ..About::default() };
            Ok(Change::AddLearner { context: Bytes::from(about.encode_to_vec()) })
        };
        let Members { header, list: members } = self.change(add).await?;
        // Find the new member by its first peer URL, which no other member can have.
        let first = request.peer_urls.first().map(|url| url.trim_end_matches('/'));
        let is_it = |url: &String| Some(&url[..]) == first;
        let member = members.iter().find(|member| member.peer_urls.iter().any(is_it)).cloned();
        Ok(Response::new(pb::MemberAddResponse { header: Some(header), member, members }))
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        let id = request.into_inner().id;
        let remove = |members: &Membership| Ok(Change::Remove(self.node(id, members)?));
        let Members { header, list: members } = self.change(remove).await?;
        Ok(Response::new(pb::MemberRemoveResponse { header: Some(header), members }))
    }

    async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        let request = request.into_inner();
        let update = |members: &Membership| {
            let node = self.node(request.id, members)?;
            let peer_urls =
                peer_urls(&request.peer_urls, Some(node), members, self.handle.shared.links.have_tls())?;
            let moved = About { peer_urls, ..about(node, members) };
            let context = levels::describe(&moved, &levels::published(members, node));
            Ok(Change::Describe { node, context })
        };
        let Members { header, list: members } = self.change(update).await?;
        Ok(Response::new(pb::MemberUpdateResponse { header: Some(header), members }))
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        let id = request.into_inner().id;
        let promote = |members: &Membership| Ok(Change::Promote(self.node(id, members)?));
        let Members { header, list: members } = self.change(promote).await?;
        Ok(Response::new(pb::MemberPromoteResponse { header: Some(header), members }))
    }
}

impl<M: Machine> Operators<M> {
    /// Maps an etcd member ID to a node ID.
    fn node(&self, id: u64, members: &Membership) -> Result<NodeId, Rejected> {
        self.ids.node(id, members).ok_or(Rejected::NoMember)
    }
}
