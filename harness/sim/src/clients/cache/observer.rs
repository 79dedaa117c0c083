//! Checks the cache after every event loop iteration (pass) of a process, and at the end of a run.
//!
//! * Once the primary of a later term has responded, no earlier primary responds to a command that it
//!   executes afterwards.
//! * When a response is sent, every member of the shard has all the records that the response depends on, in
//!   its table or in its tail.
//! * No shard loses its last copy. Faults only kill a process if its data is also on other processes.
//! * No client still caches a value long after another node has taken over its shard.
//! * At the end of the run, all members of a shard have the same data.
//!
//! The first two invariants don't hold in async mode. In that mode, the workload compares the lost writes
//! with the losses that the cluster reports.

use std::sync::Arc;

use cache::map::{Incarnation, Map, Shard};
use litemap::LiteMap;
use raft::{Index, NodeId};

use super::SHARDS;
use super::machine::Cluster;
use super::process::{CacheProcess, ResponseState};
use crate::cluster::node::Node;

/// How long a client may cache a value after another node takes over its shard, in nanoseconds. The limit
/// allows for clock errors.
const MAX_STALENESS: u64 = 2_000_000_000;

/// The state that the invariant checks keep across passes and processes.
#[derive(Default)]
pub(crate) struct Observer {
    /// The time of the first response for each shard and primary term. Only recorded in sync mode.
    first: LiteMap<(usize, Index), u64>,
    /// The start time of every event loop iteration, by process.
    passes: LiteMap<(NodeId, Incarnation), Vec<u64>>,
}

impl Observer {
    pub(super) fn after_pass(
        &mut self,
        nodes: &[Node<Cluster>],
        index: usize,
        now: u64,
    ) -> Result<(), String> {
        let Some(process) = process(&nodes[index]) else { return Ok(()) };
        let own = (process.node.id(), process.node.incarnation());
        let began = self.passes.entry(own).or_default();
        began.push(now);
        if let Some(keeper) = &process.keeper {
            for (shard, since) in keeper.kept() {
                let is_later = |(other, term): (usize, Index)| other == shard && term > since;
                if self.first.iter().any(|(of, first)| is_later(*of) && first + MAX_STALENESS < now) {
                    return Err(format!(
                        "a client still caches a value of shard {shard}, long after another node took that shard over"
                    ));
                }
            }
        }
        if process.answered.is_empty() {
            return Ok(());
        }
        let map = newest(nodes);
        let is_sync = map.async_mode.window.is_none();
        for response in process.answered.iter().filter(|_| is_sync) {
            let ResponseState { shard, since, pass, .. } = *response;
            let executed = began[usize::try_from(pass).unwrap_or(usize::MAX) - 1];
            let is_later = |(other, term): (usize, Index)| other == shard && term > since;
            let later = self.first.iter().find(|(of, first)| is_later(**of) && **first < executed);
            if let Some(((_, term), _)) = later {
                return Err(format!(
                    "it responded for shard {shard} as the primary of term {since}, after the primary of term {term} had responded"
                ));
            }
            self.first.entry((shard, since)).or_insert(now);
            check_replicated(nodes, &map, response)?;
        }
        if map.losses > 0 {
            return Err("a shard has lost its last copy".to_owned());
        }
        Ok(())
    }
}

/// Checks that all members of a shard have the records that a response depends on.
fn check_replicated(nodes: &[Node<Cluster>], map: &Map, completion: &ResponseState) -> Result<(), String> {
    let ResponseState { shard, record, .. } = *completion;
    for node in nodes.iter().filter(|node| map.shards[shard].members.contains(&node.id)) {
        // Skip a process that has restarted. It is no longer a member, even if the map still lists its node.
        let Some(process) = process(node).filter(|process| is_registered(process, map)) else { continue };
        let held = process.node.held(shard);
        if held.is_none_or(|held| held < record) {
            let held = held.map_or_else(|| "no data".to_owned(), |held| format!("records up to {held}"));
            return Err(format!(
                "its response depends on record {record} of shard {shard}, but {} has {held}",
                node.id
            ));
        }
    }
    Ok(())
}

fn process(node: &Node<Cluster>) -> Option<&CacheProcess> {
    node.second.as_ref().map(|second| &second.core)
}

/// Returns the newest cluster map that any running node has applied.
fn newest(nodes: &[Node<Cluster>]) -> Arc<Map> {
    let maps = nodes.iter().filter_map(|node| node.replica.as_ref()).map(|replica| replica.machine().map());
    maps.max_by_key(|map| map.version).map_or_else(|| Arc::new(Map::new(SHARDS)), Arc::clone)
}

fn is_registered(process: &CacheProcess, map: &Map) -> bool {
    map.incarnation(process.node.id()) == Some(process.node.incarnation())
}

/// True if the node has a registered process that isn't about to halt or be removed.
fn is_safe(node: &Node<Cluster>, map: &Map) -> bool {
    // After a disk request fails, the process is about to halt.
    let will_halt = node.has_disk_fault || node.disk.rejected() > node.rejected_at_start;
    // A node that is being removed may drop its shard copies at any time.
    let leaves = node.is_leaving || map.leaving.contains(&node.id);
    !will_halt && !leaves && process(node).is_some_and(|process| is_registered(process, map))
}

/// True if this node's process can be killed without losing data. As in real runs, all other processes must
/// be registered, and every shard must have at least two members.
pub(super) fn can_end(nodes: &[Node<Cluster>], index: usize) -> bool {
    let map = newest(nodes);
    let is_safe = |id: &NodeId| {
        *id == nodes[index].id || nodes.iter().any(|node| node.id == *id && is_safe(node, &map))
    };
    let has_copies = |shard: &Shard| shard.members.len() >= 2 && shard.members.iter().all(is_safe);
    // Check every node, not only current shard members, because a change that adds a node to a shard may be
    // in flight.
    nodes.iter().all(|node| is_safe(&node.id)) && map.shards.iter().all(has_copies)
}

/// Explains why the cluster hasn't converged. Returns `None` once every shard is served and has all its
/// copies on the assigned nodes. Until then, a client can be redirected several times.
pub(super) fn missing(nodes: &[Node<Cluster>]) -> Option<String> {
    let map = newest(nodes);
    let running: Vec<&CacheProcess> = nodes.iter().filter_map(process).collect();
    for process in &running {
        let (id, version) = (process.node.id(), process.node.map().version);
        if version < map.version {
            return Some(format!("{id} has map version {version}, but the newest is {}", map.version));
        }
        if !process.node.is_registered() {
            return Some(format!("the map doesn't list the current process of {id}"));
        }
    }
    let copies = map.copies.min(running.len());
    map.shards.iter().enumerate().find_map(|(shard, known)| {
        let held: Vec<_> = running
            .iter()
            .filter(|process| known.members.contains(&process.node.id()))
            .map(|process| process.node.digest(shard).map(|(record, _)| record))
            .collect();
        let homes: Vec<NodeId> = map.homes(shard).collect();
        let runs = |home: &NodeId| running.iter().any(|process| process.node.id() == *home);
        let is_home =
            known.primary == homes.first().copied() && known.members.iter().all(|node| homes.contains(node));
        let is_led = running.iter().any(|process| process.node.serves(shard, true));
        if !is_led {
            Some(format!("no node serves shard {shard}"))
        } else if held.len() != copies || known.members.len() != copies {
            Some(format!("shard {shard} has {} of {copies} copies", held.len()))
        } else if held.windows(2).any(|pair| pair[0] != pair[1]) {
            Some(format!("the copies of shard {shard} end at different records"))
        } else if !is_home && homes.iter().all(runs) {
            Some(format!("shard {shard} hasn't moved to its assigned nodes"))
        } else {
            None
        }
    })
}

/// Checks that no shard was lost, and that all members of each shard have the same data.
pub(super) fn compare(nodes: &[Node<Cluster>]) -> Result<(), String> {
    let map = newest(nodes);
    if map.losses > 0 {
        return Err("a shard has lost its last copy".to_owned());
    }
    for (shard, known) in map.shards.iter().enumerate() {
        let members = nodes.iter().filter(|node| known.members.contains(&node.id)).filter_map(process);
        let mut copies = members.map(|process| (process.node.id(), process.node.digest(shard)));
        let Some((one, first)) = copies.next() else { continue };
        if let Some((other, _)) = copies.find(|(_, copy)| *copy != first) {
            return Err(format!("{other} and {one} have different data in shard {shard}"));
        }
    }
    Ok(())
}
