//! Replaces members: removes one from a running cluster, and adds a new one in its place.
//!
//! A node of a run is a slot: a name, ports and proxies. Its member can be removed, and a new one takes the
//! slot, at the same address, with an empty data folder and a new member id. So clients, links and roles know
//! all slots from the start, and a schedule that replaced a member can be repeated.
//!
//! *Removing* can fail for good reasons: there is no quorum, another change is in progress, or the others need
//! this member. Then the node stays as it is. But a request that was refused or lost may still take effect
//! later. So the slot is marked as doubtful: before a member is added there, the list of members is read again,
//! and a node that ends because it learned of its removal does not count as failed.
//!
//! *Joining* follows the steps of an operator: the member is added as a learner, so that the quorum does not
//! depend on a member without data; its process starts; and it is promoted when the leader says that it has
//! caught up. A new member may end while it joins, because it asks nodes that have not learned of it yet. Then
//! it is started again. If it is not promoted in time, the run continues, and the verdict has that as a doubt.

use std::io;
use std::time::{Duration, Instant};

use nemesis::{Joining, NodeId, ProcessStart};

use super::members::{Changed, MembershipClient, number};
use crate::cluster::Cluster;
use crate::cluster::membership::{Membership, Removed, since};

/// How long to try to remove a member. etcd refuses to remove one in the first five seconds after all members
/// were connected.
const REMOVE: Duration = Duration::from_secs(8);
/// How long a new member may take until it can vote.
const JOIN: Duration = Duration::from_secs(30);
/// The pause before a member that ended while it joined is started again.
const PAUSE: Duration = Duration::from_millis(500);

/// Replaces members as told above.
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
            Changed::Refused(why) => why,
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
            Changed::Refused(why) | Changed::Unknown(why) => {
                let doubt = format!("no member could be added on {node} within {} s: {why}", JOIN.as_secs());
                cluster.slots.doubts.push(doubt);
                return Ok((None, Vec::new()));
            }
        };
        let (added, took) = (Instant::now(), since(began));
        cluster.slots.empty.remove(&node);
        let mut births = vec![ProcessStart { node, pid: cluster.start_new_member(node)? }];
        let (runtime, mut may_start) = (cluster.runtime.clone(), Instant::now());
        let watch = || {
            if Instant::now() >= may_start && cluster.has_ended(node)? {
                may_start = Instant::now() + PAUSE;
                births.push(ProcessStart { node, pid: cluster.spawn(node)? });
            }
            Ok(())
        };
        let promoted = runtime.block_on(members.promote(member.id, deadline, watch))?;
        let votes = matches!(promoted, Changed::Done(_));
        if let Changed::Refused(why) | Changed::Unknown(why) = promoted {
            let (named, seconds) = (number(member.id), JOIN.as_secs());
            let doubt = format!("member {named} on {node} did not become a voter within {seconds} s: {why}");
            cluster.slots.doubts.push(doubt);
        }
        let learned = Some(since(added));
        let joining = Joining { member: number(member.id), took, learned, votes };
        Ok((Some(joining), births))
    }
}

/// A client for all other nodes, the leader first.
fn membership_client(cluster: &Cluster, without: NodeId, leader: Option<NodeId>) -> MembershipClient {
    let mut others: Vec<_> = cluster.addresses().into_iter().filter(|(node, _)| *node != without).collect();
    others.sort_by_key(|(node, _)| Some(*node) != leader);
    MembershipClient::of(others.into_iter().map(|(_, address)| address))
}
