//! Finds the final reads of a history. Only they can prove that a write is lost, because any earlier read may
//! be stale.
//!
//! A final read begins after the last write has ended and after the cluster has recovered. Our runs record
//! the recovery as a line `await-health`. A run that didn't recover, or that was interrupted, has no final
//! reads.
//!
//! An imported history has no such line, and one that merely stops after a read must not count as proof. It
//! has final reads only if it ends by reading every key that was written, and one of these holds:
//!
//! - The nemesis has ended every fault that it started. If the history names several nodes, at least two of
//!   them were read.
//! - The history names several nodes, and every key was read at each of them.

use history::{History, Operation};
use rustc_hash::FxHashSet;

use super::accesses::{changes, places_read};
use super::faults::are_all_healed;
use super::succeeded;
use crate::proof::{CALLS, CLOCK_RATE, COMMAND_OPS, INTERRUPTED, INVARIANTS, ROLES};

/// The nemesis line with which a run records whether the healed cluster has recovered.
const AWAIT_HEALTH: &str = "await-health";

/// The number of final reads to consider per key if the history doesn't name its nodes. The last read alone
/// isn't enough, because each read may have gone to a different node.
pub(super) const MAX_UNNAMED_FINAL_READS: usize = 64;

/// The line after which every read is a final read. `None` if the history has no such phase.
pub(super) fn final_reads_start<O: Operation>(history: &History<O, O::Ret>) -> Option<u64> {
    let writes = history.attempts.iter().filter(|op| op.op.is_write());
    let last_write = writes.map(|op| op.completed.unwrap_or(op.invoked).index).max().unwrap_or_default();
    let last_action = history
        .nemesis
        .iter()
        .rfind(|line| ![ROLES, CALLS, CLOCK_RATE, COMMAND_OPS, INVARIANTS].contains(&line.f.as_str()));
    let start = last_write.max(last_action.map_or(0, |line| line.index));

    let has_final_reads = match last_action {
        Some(line) if line.f == INTERRUPTED => false,
        Some(line) if line.f == AWAIT_HEALTH => line.value["healthy"] == true,
        _ => ends_with_final_reads(history, start, are_all_healed(&history.nemesis)),
    };
    has_final_reads.then_some(start)
}

/// True if the reads after the line `start` of an imported history are thorough enough to be its final reads.
fn ends_with_final_reads<O: Operation>(history: &History<O, O::Ret>, start: u64, is_healed: bool) -> bool {
    let nodes: FxHashSet<_> = history.attempts.iter().filter_map(|op| op.node).collect();
    if !is_healed && nodes.len() < 2 {
        return false;
    }

    let mut places = FxHashSet::default();
    let mut places_at_nodes = FxHashSet::default();
    let late = history.attempts.iter().filter(|op| op.invoked.index > start && succeeded(op).is_some());
    for read in late {
        for place in places_read(read) {
            places_at_nodes.extend(read.node.map(|node| (place.clone(), node)));
            places.insert(place);
        }
    }

    let acknowledged = history.attempts.iter().filter(|op| op.op.is_write() && succeeded(op).is_some());
    let is_complete = acknowledged.flat_map(changes).all(|(place, _)| places.contains(&place));
    if !is_complete {
        return false;
    }
    if is_healed {
        let nodes_read: FxHashSet<_> = places_at_nodes.iter().map(|(_, node)| node).collect();
        return nodes_read.len() >= nodes.len().min(2);
    }
    places_at_nodes.len() == places.len() * nodes.len()
}
