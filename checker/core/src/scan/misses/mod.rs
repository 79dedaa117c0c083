//! Finds every read that misses a write, and determines whether that write was lost.
//!
//! A read *misses* a write that had taken effect before the read began: it was acknowledged, or another read
//! had shown it. The miss alone doesn't say whether the write was lost or the read was stale. The rest of the
//! history decides:
//!
//! - The write is *lost* if the [final reads](final_reads_start) miss it at every node that they ask.
//! - It *survived* if a later read or compare-and-set shows it. An earlier read proves nothing, because the
//!   write may have been lost since. In a split brain, the losing side keeps showing writes that are about to
//!   be discarded. So if the node that missed the write was accepting writes during a fault, a later read
//!   counts only if it went to that same node or is a final read.
//! - Otherwise its fate is unknown.
//!
//! Two concurrent writes to a register may take effect in either order. If one read returns the first and a
//! later read returns the second, then either the earlier read was stale or the first write was lost. The
//! history can't tell.
//!
//! This module groups the ops by key and decides the fate. `data_types` knows what a read of a register,
//! collection or counter shows. Ops are recognized by their JSON fields, so imported histories work too.

mod data_types;

use history::{Attempt, History, NodeId, Operation, Untyped};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;

use super::bad_results::replaced;
use super::{
    Change, MAX_UNNAMED_FINAL_READS, Place, changes, contents_read, final_reads_start, places_read, succeeded,
};
use crate::proof::windows;

/// The maximum number of subsequent reads to scan for evidence that a missed write survived. The key's final
/// reads and its last read are always checked as well.
const MAX_LATER_READS: usize = 256;

/// A read that misses a write. Ops are positions in [`History::attempts`].
#[derive(Clone, Debug)]
pub struct Miss {
    /// The location that was written and read.
    pub place: Place,
    /// The read that misses the write.
    pub read: usize,
    /// The write that was missed.
    pub write: usize,
    /// The value that the write assigns or adds.
    pub value: Value,
    /// The op which proves that the write had taken effect: the write itself, or a read that showed it.
    pub proof: usize,
    /// The eventual outcome of the write.
    pub fate: Fate,
}

/// The eventual outcome of a write that a read missed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The final reads miss the write too.
    Lost,
    /// A later op shows the write.
    Survived,
    /// A later write replaced the value, and no fault began between the missed write and the read that missed
    /// it.
    Overwritten,
    /// A final read returned the write, but didn't begin after the read that missed it had completed. So the
    /// write may have been lost afterwards.
    ShownEarlier,
    /// Reads disagree on the order of this write and a concurrent one. The write may have been lost, but the
    /// read that showed it may also have been stale.
    Disputed {
        /// True if a fault began between the write and the read that missed it, or if the read that showed
        /// the write may come from a split brain.
        spans_fault: bool,
    },
    /// The rest of the history proves nothing about the write.
    Unknown,
}

/// A successful read of one key.
#[derive(Clone, Copy)]
struct Read {
    op: usize,
    /// The line of the read's invocation. `ended` is the line of its completion.
    invoked: u64,
    ended: u64,
    node: Option<NodeId>,
    /// True for a successful compare-and-set, which acts as a read of the value that it replaced. It can
    /// prove that a write survived, but is never reported as missing a write.
    is_cas: bool,
}

/// A write to one key that took effect, or may have.
struct Write {
    op: usize,
    invoked: u64,
    acknowledged: Option<u64>,
    value: Value,
}

/// The evidence that a read gives about a particular write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Visibility {
    Shows,
    Misses,
    /// The read neither confirms nor rules out the write, for example because it returned a newer value.
    Unclear,
}

/// A fault, from the line at which it took effect to the line that asked to heal it.
struct FaultWindow {
    from: u64,
    to: u64,
    /// The nodes that accepted a write during the fault.
    writable: FxHashSet<NodeId>,
}

/// Finds the reads that missed a write, and returns them in completion order.
pub fn find_misses(history: &History<Untyped<'_>, ()>, initial: &Value) -> Vec<Miss> {
    let faults = fault_windows(history);
    let final_start = final_reads_start(history);

    // Results can be large, so decode them one key at a time.
    let mut misses = Vec::new();
    for (place, ops) in ops_by_place(history) {
        let Some((writes, is_register)) = writes_to(history, &place, &ops) else { continue };
        let mut contents = ops.iter().flat_map(|&op| reads_of(history, &place, op));
        let key = KeyHistory { place: &place, initial, faults: &faults, final_start, writes: &writes };
        misses.extend(if is_register {
            key.register_misses(&mut contents)
        } else {
            key.add_misses(&mut contents)
        });
    }
    misses.sort_by_key(|miss| (history.attempts[miss.read].completed, miss.write));
    misses
}

/// The ops that read or change each key. Keys with a write that we don't understand, such as a removal, are
/// left out.
fn ops_by_place<O: Operation>(history: &History<O, O::Ret>) -> FxHashMap<Place, Vec<usize>> {
    let mut by_place: FxHashMap<Place, Vec<usize>> = FxHashMap::default();
    let mut opaque_keys = FxHashSet::default();
    for (position, op) in history.attempts.iter().enumerate().filter(|(_, op)| may_have_happened(op)) {
        let changed = changes(op);
        if changed.is_empty() && op.op.is_write() {
            opaque_keys.insert(&op.key);
        }
        for place in changed.into_iter().map(|(place, _)| place).chain(places_read(op)) {
            let ops = by_place.entry(place).or_default();
            if ops.last() != Some(&position) {
                ops.push(position);
            }
        }
    }
    by_place.retain(|(key, _), _| !opaque_keys.contains(key));
    by_place
}

fn may_have_happened<O: Operation>(op: &Attempt<O, O::Ret>) -> bool {
    op.is_open() || succeeded(op).is_some()
}

/// Returns the writes to a key, and true if they assign values (a register) or false if they add values.
/// Returns `None` if there are no writes, or they aren't all of one of these two kinds.
fn writes_to<O: Operation>(
    history: &History<O, O::Ret>,
    place: &Place,
    ops: &[usize],
) -> Option<(Vec<Write>, bool)> {
    let mut writes = Vec::new();
    let mut is_register = None;
    for &op in ops {
        let attempt = &history.attempts[op];
        for (_, change) in changes(attempt).into_iter().filter(|(changed, _)| changed == place) {
            let (value, assigns) = match change {
                Change::Assign(value) => (value, true),
                Change::Add(value) => (value, false),
                Change::Hide => return None,
            };
            if *is_register.get_or_insert(assigns) != assigns {
                return None;
            }
            let acknowledged = succeeded(attempt).map(|at| at.index);
            writes.push(Write { op, invoked: attempt.invoked.index, acknowledged, value });
        }
    }
    Some((writes, is_register?))
}

/// The reads of a key within one op, with their results. A transaction can have several.
fn reads_of<O: Operation>(history: &History<O, O::Ret>, place: &Place, op: usize) -> Vec<(Read, Value)> {
    let attempt = &history.attempts[op];
    let Some(ended) = succeeded(attempt) else { return Vec::new() };
    let read =
        Read { op, invoked: attempt.invoked.index, ended: ended.index, node: attempt.node, is_cas: false };
    if let Some(replaced) = replaced(attempt) {
        return vec![(Read { is_cas: true, ..read }, replaced)];
    }
    let steps = places_read(attempt).into_iter().zip(contents_read(attempt));
    steps.filter(|(other, _)| other == place).map(|(_, content)| (read, content)).collect()
}

fn fault_windows<O: Operation>(history: &History<O, O::Ret>) -> Vec<FaultWindow> {
    let mut faults = Vec::new();
    for window in windows(&history.nemesis, history.lines) {
        let first = history.attempts.partition_point(|op| op.invoked.index < window.from);
        let during = history.attempts[first..].iter().take_while(|op| op.invoked.index < window.to);
        let accepted =
            during.filter(|op| op.op.is_write() && succeeded(op).is_some_and(|at| at.index < window.to));
        let writable = accepted.filter_map(|op| op.node).collect();
        faults.push(FaultWindow { from: window.from, to: window.to, writable });
    }
    faults
}

/// The writes to one key, with the context needed to decide whether a missed write was lost.
struct KeyHistory<'a> {
    place: &'a Place,
    initial: &'a Value,
    faults: &'a [FaultWindow],
    final_start: Option<u64>,
    /// The writes, in invocation order.
    writes: &'a [Write],
}

/// The reads of one key, in the order of their invocations.
struct Reads {
    all: Vec<Read>,
    /// The position of each node's last final read.
    finals: Vec<usize>,
}

impl KeyHistory<'_> {
    fn index_reads(&self, all: Vec<Read>) -> Reads {
        let is_final =
            |position: &usize| self.final_start.is_some_and(|start| all[*position].invoked > start);
        let mut nodes = FxHashSet::default();
        let latest_first = (0..all.len()).rev().take_while(is_final);
        let counts = |&(age, position): &(usize, usize)| match all[position].node {
            Some(node) => nodes.insert(node),
            None => age < MAX_UNNAMED_FINAL_READS,
        };
        let finals = latest_first.enumerate().filter(counts).map(|(_, position)| position).collect();
        Reads { all, finals }
    }

    /// Builds the [`Miss`] for the read at `position`, which missed `write`. Given another read's position,
    /// `visibility` returns whether that read observed the write.
    fn miss(
        &self,
        reads: &Reads,
        position: usize,
        write: &Write,
        proof: usize,
        visibility: &dyn Fn(usize) -> Visibility,
    ) -> Miss {
        let fate = self.fate(reads, position, write, visibility);
        Miss {
            place: self.place.clone(),
            read: reads.all[position].op,
            write: write.op,
            value: write.value.clone(),
            proof,
            fate,
        }
    }

    fn fate(
        &self,
        reads: &Reads,
        position: usize,
        write: &Write,
        visibility: &dyn Fn(usize) -> Visibility,
    ) -> Fate {
        // Check the final reads first. The write is lost only if all of them miss it, because a single node
        // may just be lagging.
        if !reads.finals.is_empty() && reads.finals.iter().all(|&read| visibility(read) == Visibility::Misses)
        {
            return Fate::Lost;
        }
        if self.proof_of_survival(reads, position, write, visibility).is_some() {
            return Fate::Survived;
        }
        if reads.finals.iter().any(|&read| visibility(read) == Visibility::Shows) {
            return Fate::ShownEarlier;
        }
        let is_replaced = visibility(reads.all.len() - 1) == Visibility::Unclear;
        if is_replaced && !self.spans_fault(write, reads.all[position]) {
            Fate::Overwritten
        } else {
            Fate::Unknown
        }
    }

    /// Returns a read that shows `write` after the read at `position` has missed it.
    fn proof_of_survival(
        &self,
        reads: &Reads,
        position: usize,
        write: &Write,
        visibility: &dyn Fn(usize) -> Visibility,
    ) -> Option<usize> {
        let read = reads.all[position];
        let last = reads.all.len() - 1;
        let may_be_split = self.may_be_split_brain(read, write);
        let following = (position + 1..last).take(MAX_LATER_READS).chain([last]);
        let trusted = following.filter(|&other| reads.all[other].node == read.node || !may_be_split);
        let mut candidates = reads.finals.iter().copied().chain(trusted);
        candidates
            .find(|&other| reads.all[other].invoked > read.ended && visibility(other) == Visibility::Shows)
    }

    /// Builds the [`Miss`] for two reads that disagree on the order of concurrent writes: `showing` returned
    /// `write`, but `later` returned the other write.
    fn disputed(&self, write: &Write, showing: Read, later: Read) -> Miss {
        let spans_fault = self.spans_fault(write, later) || self.may_be_split_brain(showing, write);
        Miss {
            place: self.place.clone(),
            read: later.op,
            write: write.op,
            value: write.value.clone(),
            proof: showing.op,
            fate: Fate::Disputed { spans_fault },
        }
    }

    /// True if a fault began between a write and the read that missed it.
    fn spans_fault(&self, write: &Write, read: Read) -> bool {
        self.faults.iter().any(|fault| (write.invoked..read.invoked).contains(&fault.from))
    }

    /// True if the node that missed a write may have been the other half of a split brain.
    fn may_be_split_brain(&self, read: Read, write: &Write) -> bool {
        let Some(node) = read.node else { return false };
        // Consider the faults between the write and the read. Always include the latest fault, because a
        // split brain can persist after healing.
        let latest_first = self.faults.iter().rev().filter(|fault| fault.from < read.ended);
        let mut relevant =
            latest_first.enumerate().filter(|(age, fault)| *age == 0 || fault.to > write.invoked);
        relevant.any(|(_, fault)| fault.writable.contains(&node))
    }
}
