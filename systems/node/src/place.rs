//! Determines which member of which cluster this node is.
//!
//! An existing data directory records the identity, and a member keeps its ID regardless of the current
//! flags. A node with an empty directory uses `--initial-cluster`. In a new cluster, all nodes derive the
//! same IDs from that list, which becomes the log's initial membership. In an existing cluster, the list only
//! says which nodes to contact: the cluster assigned the ID when the member was added, and the node looks it
//! up by address.
//!
//! **A node with an empty directory must not take the ID of a member that has run before.** That member's
//! votes and acknowledgements were lost with its disk, and a new node with the same ID could contradict them.
//! So the node first asks all listed nodes whether the member has published client addresses, which proves
//! that it has run. A node that cannot reach a leader responds from its own log. One such proof is enough,
//! whatever the other nodes report. Without proof, a cluster that is configured as new is assumed to be new.
//!
//! One case goes undetected: a member that loses its disk before any responding node has learned that it
//! started.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message;
use raft::{Membership, NodeId};
use tonic::transport::Uri;
use wal::Identity;
use wire::peer::About;

use crate::founding;
use crate::members::{BadMembers, Members};
use crate::roster::{Roster, RosterError, ask_all, ask_until, check_admitted};
use crate::security::Security;

/// How long a joining node keeps asking for the member list.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

/// The settings that determine a node's identity and cluster.
#[derive(Clone, Debug)]
pub struct Start {
    /// This node's ID according to `--initial-cluster`. A node that joins a running cluster gets its real ID
    /// from that cluster.
    pub node: NodeId,
    /// This node's name.
    pub name: String,
    /// True if this node bootstraps a new cluster, and false if it joins a running cluster.
    pub is_new: bool,
    /// The nodes in `--initial-cluster`. For a new cluster, they are the initial members. When joining, they
    /// are the nodes to ask for the member list.
    pub members: Members,
    /// Where the other members connect to this node.
    pub peer_urls: Vec<String>,
    /// Maps a member's address to the one to dial instead.
    pub detours: BTreeMap<String, Uri>,
    /// This node's data directory.
    pub data_dir: PathBuf,
}

/// A node's identity and its initial view of the cluster.
#[derive(Debug)]
pub struct Place {
    /// The node's ID and name, and the name of its cluster.
    pub identity: Identity,
    /// The members at the beginning of the log.
    pub membership: Membership,
    /// Addresses of the other members, used until the log provides them.
    pub told: BTreeMap<NodeId, String>,
}

/// An error in determining a node's identity.
#[derive(Debug, thiserror::Error)]
pub enum Misplaced {
    /// The identity in the data directory cannot be read.
    #[error("{directory}: {source}")]
    Directory {
        /// The data directory.
        directory: String,
        /// The I/O error.
        source: io::Error,
    },
    /// The member list that was saved at the first start is invalid.
    #[error("{directory}: invalid member list from its first start: {source}")]
    Members {
        /// The data directory.
        directory: String,
        /// The parse error.
        source: BadMembers,
    },
    /// This member has run before, but its data directory is empty or freshly restored, so its votes and log
    /// are lost.
    #[error(
        "according to --initial-cluster, this node is {node} at {url}, a member that has already run in \
         this cluster, but {directory} holds none of its data: the votes and entries that it acknowledged \
         are lost. Remove that member and add a new one. If this node was just added, start it with \
         --initial-cluster-state existing"
    )]
    Blank {
        /// The node ID of the member whose data is lost.
        node: NodeId,
        /// The member's peer URL.
        url: String,
        /// The data directory.
        directory: String,
    },
    /// The cluster exists, and this node is not a member of it.
    #[error(
        "cluster {cluster:?} already exists, and {node} at {url} (this node, according to \
         --initial-cluster) is not, or is no longer, a member of it. Add a new member at this address \
         (`etcdctl member add`) if you have not done so, and start it with --initial-cluster-state existing"
    )]
    NotNew {
        /// The cluster's name.
        cluster: String,
        /// This node's ID according to `--initial-cluster`.
        node: NodeId,
        /// The member's peer URL.
        url: String,
    },
    /// No member has this node's address.
    #[error(
        "no member of the cluster has the address {url}: add it first (`etcdctl member add`); the members are {members}"
    )]
    NotAdded {
        /// This node's address.
        url: String,
        /// The current members and their addresses, formatted for the message.
        members: String,
    },
    /// No node returned an up-to-date member list.
    #[error("cannot join: {0}")]
    NoRoster(#[from] RosterError),
}

impl Start {
    /// The addresses of the other listed nodes.
    fn others(&self) -> Vec<String> {
        let others = self.members.iter().filter(|member| member.node != self.node);
        others.map(|member| member.peer_urls[0].clone()).collect()
    }
}

/// Determines this node's identity, initial membership and peer addresses.
///
/// # Errors
/// The identity cannot be determined, or is unsafe to use. See [`Misplaced`].
pub fn find<'a>(plan: &'a Start, security: &'a Security) -> BoxFuture<'a, Result<Place, Misplaced>> {
    Box::pin(search(plan, security))
}

async fn search(plan: &Start, security: &Security) -> Result<Place, Misplaced> {
    let directory = plan.data_dir.display().to_string();
    let found = Identity::in_directory(&plan.data_dir);
    match found.map_err(|source| Misplaced::Directory { directory: directory.clone(), source })? {
        Some(found) => {
            if founding::is_unstarted(&plan.data_dir) {
                admit_restored(plan, security, &found, &directory).await?;
            }
            let mut place =
                saved_place(plan, found).map_err(|source| Misplaced::Members { directory, source })?;
            if place.identity.members.is_empty() {
                place.told = others(plan, security, place.identity.node).await;
            }
            Ok(place)
        }
        None if !plan.is_new => place_in_running_cluster(plan, security, directory).await,
        None => place_in_new_cluster(plan, security, directory).await,
    }
}

/// Rejects a freshly restored directory if its member has already run in the restored cluster. Like an empty
/// directory, it would lack the votes and entries that the member has acknowledged since.
async fn admit_restored(
    plan: &Start,
    security: &Security,
    found: &Identity,
    directory: &str,
) -> Result<(), Misplaced> {
    let (rosters, _) = ask_all(plan.members.token(), &plan.others(), &plan.detours, security).await;
    for roster in rosters.iter().filter(|roster| roster.cluster == found.cluster) {
        reject_if_started_before(roster, found.node, plan.peer_urls[0].clone(), directory.to_owned())?;
    }
    founding::mark_started(&plan.data_dir)
        .map_err(|source| Misplaced::Directory { directory: directory.to_owned(), source })
}

/// Loads the node's identity and initial membership from an existing data directory. Opening the log later
/// verifies that the directory belongs to this node.
fn saved_place(plan: &Start, found: Identity) -> Result<Place, BadMembers> {
    let token = plan.members.token();
    let cluster = if found.token() == token { found.cluster.clone() } else { token.to_owned() };
    let members = Members::parse(token, &found.members.join(","))?;
    if !found.members.is_empty() && found.members != lines(&plan.members) {
        tracing::info!("--initial-cluster only matters at the first start; the members are those in the log");
    }
    let identity = Identity { cluster, name: plan.name.clone(), node: found.node, members: found.members };
    Ok(Place { told: urls(&members, found.node), membership: first_membership(&members), identity })
}

async fn place_in_running_cluster(
    plan: &Start,
    security: &Security,
    directory: String,
) -> Result<Place, Misplaced> {
    let token = plan.members.token();
    let roster = ask_until(token, &plan.others(), &plan.detours, security, JOIN_TIMEOUT).await?;
    let url = plan.peer_urls[0].clone();
    let Some(node) = roster.at(&url) else {
        let shown =
            roster.members.iter().map(|(node, about)| format!("{node} at {}", about.peer_urls.join(" ")));
        let members = shown.collect::<Vec<_>>().join(", ");
        return Err(Misplaced::NotAdded { url, members });
    };
    reject_if_started_before(&roster, node, url, directory)?;
    let told = urls_from_roster(&roster, node);
    let identity = Identity { cluster: roster.cluster, name: plan.name.clone(), node, members: Vec::new() };
    tracing::info!(%identity, "joining the cluster");
    Ok(Place { identity, membership: Membership::default(), told })
}

async fn place_in_new_cluster(
    plan: &Start,
    security: &Security,
    directory: String,
) -> Result<Place, Misplaced> {
    let members = &plan.members;
    let cluster = members.token().to_owned();
    let responses = ask_all(&cluster, &plan.others(), &plan.detours, security).await;
    // Fail if no peer responded and one rejected our password or certificate. That peer might know that this
    // member has run before and lost its data, which is only checked on the first start.
    check_admitted(&responses)?;
    let (rosters, _) = responses;
    for roster in rosters {
        let node = plan.node;
        let url = plan.peer_urls[0].clone();
        let was_removed = roster.last >= node && !roster.members.contains_key(&node);
        if was_removed || roster.cluster != cluster {
            return Err(Misplaced::NotNew { cluster: roster.cluster, node, url });
        }
        reject_if_started_before(&roster, node, url, directory.clone())?;
    }
    let identity = first_identity(members, plan.node, &plan.name);
    Ok(Place { told: urls(members, plan.node), membership: first_membership(members), identity })
}

/// Asks the running nodes for the other members' addresses. A node that joined an existing cluster needs this
/// after a restart, because it may not have replicated the membership yet.
async fn others(plan: &Start, security: &Security, own: NodeId) -> BTreeMap<NodeId, String> {
    let (rosters, _) = ask_all(plan.members.token(), &plan.others(), &plan.detours, security).await;
    rosters.iter().flat_map(|roster| urls_from_roster(roster, own)).collect()
}

fn urls_from_roster(roster: &Roster, own: NodeId) -> BTreeMap<NodeId, String> {
    let others = roster.members.iter().filter(|(member, _)| **member != own);
    others.filter_map(|(member, about)| Some((*member, about.peer_urls.first()?.clone()))).collect()
}

fn reject_if_started_before(
    roster: &Roster,
    node: NodeId,
    url: String,
    directory: String,
) -> Result<(), Misplaced> {
    let has_started = roster.members.get(&node).is_some_and(|about| !about.client_urls.is_empty());
    if has_started { Err(Misplaced::Blank { node, url, directory }) } else { Ok(()) }
}

/// Formats the members for the data directory, one string each in `--initial-cluster` syntax.
fn lines(members: &Members) -> Vec<String> {
    let line = |name: &str, urls: &[String]| {
        let items: Vec<String> = urls.iter().map(|url| format!("{name}={url}")).collect();
        items.join(",")
    };
    members.iter().map(|member| line(&member.name, &member.peer_urls)).collect()
}

fn urls(members: &Members, own: NodeId) -> BTreeMap<NodeId, String> {
    let others = members.iter().filter(|member| member.node != own);
    others.map(|member| (member.node, member.peer_urls[0].clone())).collect()
}

/// Returns the identity of an initial member of a new cluster.
pub fn first_identity(members: &Members, node: NodeId, name: &str) -> Identity {
    Identity { cluster: members.token().to_owned(), name: name.to_owned(), node, members: lines(members) }
}

/// Builds a new cluster's initial membership. It depends only on `members`, so it is identical on every node.
pub fn first_membership(members: &Members) -> Membership {
    let membership = Membership::from_voters(members.iter().map(|member| member.node));
    members.iter().fold(membership, |membership, member| {
        let name = member.name.clone();
        let peer_urls = member.peer_urls.clone();
        let about = About { name, peer_urls, ..About::default() };
        membership.described(member.node, Bytes::from(about.encode_to_vec()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_saved_as_they_were_listed() {
        let list = "a=http://h:1,a=http://h:2,b=http://h:3";
        let members = Members::parse("t", list).unwrap();
        assert_eq!(lines(&members), ["a=http://h:1,a=http://h:2", "b=http://h:3"]);
        assert_eq!(Members::parse("t", &lines(&members).join(",")), Ok(members));
    }
}
