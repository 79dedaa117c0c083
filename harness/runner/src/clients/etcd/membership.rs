//! Replaces a member of a running cluster through etcd's API, by removing it and adding a new member.
//!
//! Each node in a run is a *slot* with a fixed name, ports and proxies. A replacement member reuses the
//! slot's address, with an empty data directory and a new member ID. Clients, links and roles therefore know
//! all slots from the start, and schedules with replacements can be replayed.
//!
//! *Removal* can legitimately fail if there is no quorum, another change is in progress, or the cluster needs
//! the member. The node is then left alone. A rejected or lost request may still take effect later, so the
//! slot is marked as doubtful. For such a slot, the member list is read again before adding a member, and a
//! node that exits on learning of its removal does not count as crashed.
//!
//! *Joining* follows the usual operator procedure. The member is added as a learner, so that the quorum never
//! depends on an empty node. It is then started, and promoted once it has caught up. A joining member may
//! exit if it contacts nodes that don't know about it yet, in which case it is restarted. If it is not
//! promoted in time, the run continues and the verdict reports the problem.

use std::io;
use std::time::{Duration, Instant};

use nemesis::{Joining, NodeId, ProcessStart};

use super::members::{Changed, MembershipClient, number};
use crate::cluster::Cluster;
use crate::cluster::membership::{Membership, Removed, since};

/// The timeout for removing a member. etcd rejects removals until all members have been connected for five
/// seconds.
const REMOVE: Duration = Duration::from_secs(8);
/// The timeout for adding a new member and promoting it to a voter.
const JOIN: Duration = Duration::from_secs(30);
/// The minimum interval between restarts of a member that exits while joining.
const PAUSE: Duration = Duration::from_millis(500);

/// Replaces members through etcd's membership API.
pub(crate) struct Members;

impl Membership for Members {
    fn remove(&self, cluster: &mut Cluster, node: NodeId, leader: Option<NodeId>) -> io::Result<Removed> {
        let url = cluster.peer_url(node)?;
        let mut members = membership_client(cluster, node, leader);
        let deadline = Instant::now() + REMOVE;
        let found = loop {
            match cluster.wait_for(members.at(&url)) {
                Some(Some(member)) => break member,
                Some(None) => return Ok(Removed::none("it is not a member")),
                None if Instant::now() >= deadline => {
                    return Ok(Removed::none("no node returned the list of members"));
                }
                None => {}
            }
        };
        let member = number(found.id);
        let why = match cluster.wait_for(members.remove(&found, deadline)) {
            Changed::Done(_) => return Ok(Removed::Yes { member }),
            Changed::Rejected(why) => why,
            Changed::Unknown(why) => format!("it is unknown whether it was removed: {why}"),
        };
        cluster.slots.doubtful.insert(node);
        Ok(Removed::No { member, why })
    }

    fn join(&self, cluster: &mut Cluster, node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)> {
        let url = cluster.peer_url(node)?;
        let leader = cluster.wait_for(cluster.probes().current_leader()).map(|seen| seen.leader);
        let mut members = membership_client(cluster, node, leader);
        let began = Instant::now();
        let deadline = began + JOIN;
        while cluster.slots.doubtful.contains(&node) {
            match cluster.wait_for(members.at(&url)) {
                None if Instant::now() < deadline => continue,
                None => cluster.slots.doubts.push(format!("it is unknown whether {node} is a member")),
                Some(Some(_)) => {}
                Some(None) => drop(cluster.clear_slot(node)?),
            }
            cluster.slots.doubtful.remove(&node);
        }
        if !cluster.slots.is_empty(node) {
            return Ok((None, Vec::new()));
        }
        let member = match cluster.wait_for(members.add(&url, deadline)) {
            Changed::Done(member) => member,
            Changed::Rejected(why) | Changed::Unknown(why) => {
                let doubt = format!("no member could be added on {node} within {} s: {why}", JOIN.as_secs());
                cluster.slots.doubts.push(doubt);
                return Ok((None, Vec::new()));
            }
        };
        let added = Instant::now();
        let took = since(began);
        cluster.slots.empty.remove(&node);
        let mut births = vec![ProcessStart { node, pid: cluster.start_new_member(node)? }];
        let runtime = cluster.runtime.clone();
        let mut may_start = Instant::now();
        let watch = || {
            if Instant::now() >= may_start && cluster.has_ended(node)? {
                may_start = Instant::now() + PAUSE;
                births.push(ProcessStart { node, pid: cluster.spawn(node)? });
            }
            Ok(())
        };
        let promoted = runtime.block_on(members.promote(member.id, deadline, watch))?;
        let votes = matches!(promoted, Changed::Done(_));
        if let Changed::Rejected(why) | Changed::Unknown(why) = promoted {
            let named = number(member.id);
            let seconds = JOIN.as_secs();
            let doubt = format!("member {named} on {node} did not become a voter within {seconds} s: {why}");
            cluster.slots.doubts.push(doubt);
        }
        let learned = Some(since(added));
        let joining = Joining { member: number(member.id), took, learned, votes };
        Ok((Some(joining), births))
    }
}

/// Creates a membership client that contacts all nodes except `without`, starting with the leader.
fn membership_client(cluster: &Cluster, without: NodeId, leader: Option<NodeId>) -> MembershipClient {
    let mut others: Vec<_> = cluster.addresses().into_iter().filter(|(node, _)| *node != without).collect();
    others.sort_by_key(|(node, _)| Some(*node) != leader);
    MembershipClient::from_addresses(others.into_iter().map(|(_, address)| address))
}
