//! Replaces a `cache-server` node by removing it from the cluster and adding a new node.
//!
//! A leaving node first hands off all its shards, which takes a few seconds. The new node adds itself to the
//! cluster, and reuses the old node's name and addresses. See [`node_slots`](crate::cluster::node_slots).

use std::io;
use std::time::{Duration, Instant};

use nemesis::{Joining, NodeId, ProcessStart};

use super::probe::{Lines, status};
use crate::clients::redis::probe::ask;
use crate::cluster::Cluster;
use crate::cluster::membership::{Membership, Removed, since};

/// How long a node may take to hand off its shards and leave.
const LEAVE: Duration = Duration::from_secs(40);
/// How long a new node may take to become a voter.
const JOIN: Duration = Duration::from_secs(30);
/// The interval between status checks.
const PAUSE: Duration = Duration::from_millis(100);
/// The minimum time between starts of a node that exits while joining.
const RESTART_DELAY: Duration = Duration::from_millis(500);

/// Removes and adds the nodes of a `cache-server` cluster.
pub(crate) struct Members;

impl Membership for Members {
    fn remove(&self, cluster: &mut Cluster, node: NodeId, _: Option<NodeId>) -> io::Result<Removed> {
        let deadline = Instant::now() + LEAVE;
        let mut named = None;
        let mut is_asked = false;
        let mut last = "no other node responds".to_owned();
        while Instant::now() < deadline {
            for address in others(cluster, node) {
                let Some(members) = cluster.wait_for(status(address)) else { continue };
                let found = member_at(&members, cluster, node);
                match (found, &named) {
                    (None, None) => return Ok(Removed::none("it is not a member")),
                    // The member that we asked to leave is gone.
                    (found, Some(before)) if found.as_ref() != Some(before) => {
                        return Ok(Removed::Yes { member: format!("n{before}") });
                    }
                    (Some(member), _) if !is_asked => {
                        let id = member.parse::<u64>().map_or_default(|id| format!("{id:040x}"));
                        match cluster.wait_for(ask(address, ["CLUSTER", "FORGET", &id])) {
                            Some(Ok(_)) => is_asked = true,
                            Some(Err(why)) => {
                                // Stop retrying if the error shows that an earlier request took effect.
                                is_asked = why.contains("leaving already");
                                last = why;
                            }
                            None => {}
                        }
                        named = Some(member);
                    }
                    _ => "it still holds data".clone_into(&mut last),
                }
                break;
            }
            std::thread::sleep(PAUSE);
        }
        if named.is_some() {
            cluster.slots.doubtful.insert(node);
        }
        let why = format!("it has not left within {} s: {last}", LEAVE.as_secs());
        Ok(Removed::No { member: named.map_or_default(|member| format!("n{member}")), why })
    }

    fn join(&self, cluster: &mut Cluster, node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)> {
        let began = Instant::now();
        let deadline = began + JOIN;
        if cluster.slots.doubtful.contains(&node) {
            // An earlier request to remove this node may still be in progress. It can't be cancelled, so wait
            // for it to finish.
            while Instant::now() < deadline {
                let all = others(cluster, node);
                let seen = all.into_iter().find_map(|address| cluster.wait_for(status(address)));
                if seen.is_some_and(|members| member_at(&members, cluster, node).is_none()) {
                    drop(cluster.clear_slot(node)?);
                    break;
                }
                std::thread::sleep(PAUSE);
            }
            cluster.slots.doubtful.remove(&node);
        }
        if !cluster.slots.is_empty(node) {
            cluster.slots.doubts.push(format!("{node} was asked to leave, but did not leave in time"));
            return Ok((None, Vec::new()));
        }
        cluster.slots.empty.remove(&node);
        let mut starts = vec![ProcessStart { node, pid: cluster.start_new_member(node)? }];
        let mut may_start = Instant::now() + RESTART_DELAY;
        let mut learned = None;
        while Instant::now() < deadline {
            if Instant::now() >= may_start && cluster.has_ended(node)? {
                may_start = Instant::now() + RESTART_DELAY;
                starts.push(ProcessStart { node, pid: cluster.spawn(node)? });
            }
            let all = others(cluster, node);
            let seen = all.into_iter().find_map(|address| cluster.wait_for(status(address)));
            if let Some((members, member)) = seen.and_then(|members| {
                let member = member_at(&members, cluster, node)?;
                Some((members, member))
            }) {
                let learned = *learned.get_or_insert_with(|| since(began));
                let votes =
                    members.get("voters").is_some_and(|voters| voters.split(',').any(|id| id == member));
                if votes {
                    // The next fault may kill a node, so wait until every shard has a second copy.
                    let runtime = cluster.runtime.clone();
                    runtime.block_on(cluster.await_health(JOIN));
                    let joining = Joining {
                        member: format!("n{member}"),
                        took: since(began),
                        learned: Some(learned),
                        votes,
                    };
                    return Ok((Some(joining), starts));
                }
            }
            std::thread::sleep(PAUSE);
        }
        cluster.slots.doubts.push(format!("no new member could join on {node} within {} s", JOIN.as_secs()));
        Ok((None, starts))
    }

    /// Makes the nodes write to their disks. `cache-server` persists only cluster metadata, so this sends
    /// `CACHE MOVES RESUME`, which is harmless because shard moves aren't paused.
    fn use_disks(&self, cluster: &Cluster) {
        let resume = async |address| {
            ask(address, ["CACHE", "MOVES", "RESUME"]).await.is_some_and(|reply| reply.is_ok())
        };
        cluster.wait_for(async {
            for address in cluster.addresses().into_values() {
                if resume(address).await {
                    break;
                }
            }
        });
    }
}

/// The client addresses of all nodes except `node`.
fn others(cluster: &Cluster, node: NodeId) -> Vec<std::net::SocketAddr> {
    cluster.addresses().into_iter().filter(|(other, _)| *other != node).map(|(_, address)| address).collect()
}

/// Returns the ID of the member that has `node`'s client address.
fn member_at(members: &Lines, cluster: &Cluster, node: NodeId) -> Option<String> {
    let address = cluster.addresses().get(&node)?.to_string();
    members.members().find(|(_, at)| *at == address).map(|(id, _)| id.to_owned())
}
