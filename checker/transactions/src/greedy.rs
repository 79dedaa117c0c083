//! The fast path: greedily builds a strict serializable order for a list-append history.
//!
//! The length of a read identifies the version that it saw, and the longest read gives the order of the
//! appends. A transaction can run next if its reads match the current list lengths, its appends are the next
//! elements, and no other transaction still has to read a version that it would replace. Any such transaction
//! is a safe choice, because running it doesn't disable the others.
//!
//! Clients wait for their responses, so there are usually few candidates at a time and no graph is needed. If
//! there are many, a step budget keeps the running time linear.
//!
//! The algorithm is incomplete: if it fails, the full check may still find an order.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use crate::graph::Node;
use crate::meter::Meter;
use crate::packed::{End, Entry, Packed, Step};

/// The number of micro-op executions that the greedy pass may attempt, per micro-op in the history.
/// `MIN_TRIES` is added to the total.
const TRIES_PER_STEP: usize = 20;
const MIN_TRIES: usize = 1_000;

/// The state of one list during the replay.
struct List<'a> {
    /// The longest read of the list.
    order: &'a [i64],
    /// The list's current length.
    length: usize,
    /// The offset of this list's versions in `Replay::readers`.
    versions: usize,
}

/// The state of the database during the replay.
struct Replay<'a> {
    packed: &'a Packed,
    lists: Vec<List<'a>>,
    /// For each version (length) of each list, the number of reads of it that have yet to be replayed.
    readers: Vec<u32>,
    /// Maps the (list, element) of each indeterminate append to whether any read observed it.
    indeterminate: FxHashMap<(u32, i64), bool>,
    /// The number of micro-op executions that may still be attempted before the greedy pass gives up.
    budget: usize,
}

/// Returns a strict serializable order, or `None` if the greedy algorithm doesn't find one.
pub(crate) fn order(packed: &Packed, meter: &mut Meter) -> Option<Vec<Node>> {
    let mut replay = Replay::new(packed)?;
    // Invoked transactions that aren't ordered yet, sorted by completion line. Indeterminate ones have no
    // deadline.
    let mut begun: BTreeSet<(u64, Node)> = BTreeSet::new();
    let mut order = Vec::with_capacity(packed.entries.len());
    let begins = packed.entries.iter().map(|entry| entry.invoked.index).chain([u64::MAX]);
    for (next, now) in (0..).zip(begins) {
        while begun.first().is_some_and(|(end, _)| *end < now) {
            meter.tick(1).ok()?;
            let (end, node) = *begun.iter().find(|(_, node)| replay.run(&packed.entries[*node as usize]))?;
            begun.remove(&(end, node));
            order.push(node);
        }
        let Some(entry) = packed.entries.get(next as usize) else { break };
        let end = match entry.end {
            End::Ok => entry.completed.index,
            End::Open | End::Info(_) if replay.took_effect(entry) => u64::MAX,
            _ => continue,
        };
        begun.insert((end, next));
    }
    Some(order)
}

impl<'a> Replay<'a> {
    /// Starts with empty lists. Returns `None` if the history has registers or incompatible reads of a list.
    fn new(packed: &'a Packed) -> Option<Replay<'a>> {
        let mut lists = Vec::with_capacity(packed.longest.len());
        let mut versions = 0;
        for order in &packed.longest {
            lists.push(List { order, length: 0, versions });
            versions += order.len() + 1;
        }

        let mut readers = vec![0; versions];
        let mut indeterminate = FxHashMap::default();
        for entry in &packed.entries {
            for step in packed.steps(entry) {
                match *step {
                    Step::Write(..) | Step::Value(..) | Step::Other(..) => return None,
                    Step::Append(list, element) if matches!(entry.end, End::Open | End::Info(_)) => {
                        indeterminate.insert((list, element), false);
                    }
                    _ => {}
                }
                if let Some((list, length)) = read_length(*step) {
                    readers[lists[list].versions + length] += 1;
                }
            }
        }

        for (list, order) in (0..).zip(&packed.longest) {
            for element in order {
                indeterminate.entry((list, *element)).and_modify(|is_shown| *is_shown = true);
            }
        }
        Some(Replay {
            packed,
            lists,
            readers,
            indeterminate,
            budget: MIN_TRIES + TRIES_PER_STEP * packed.size(),
        })
    }

    /// True if a read observed an append of this indeterminate transaction.
    fn took_effect(&self, entry: &Entry) -> bool {
        let is_shown = |step: &Step| matches!(*step, Step::Append(list, element) if self.indeterminate[&(list, element)]);
        self.packed.steps(entry).iter().any(is_shown)
    }

    /// Runs a transaction if it can come next. Otherwise rolls it back and returns false.
    fn run(&mut self, entry: &Entry) -> bool {
        let steps = self.packed.steps(entry);
        let possible = steps.iter().take_while(|step| self.step(**step)).count();
        if possible == steps.len() {
            return true;
        }
        for step in &steps[..possible] {
            if let Step::Append(list, _) = *step {
                self.lists[list as usize].length -= 1;
            } else if let Some((list, length)) = read_length(*step) {
                self.readers[self.lists[list].versions + length] += 1;
            }
        }
        false
    }

    /// Executes a step. Returns false if it can't run yet, or if the budget is exhausted.
    fn step(&mut self, step: Step) -> bool {
        if self.budget == 0 {
            return false;
        }
        self.budget -= 1;
        if let Step::Append(list, element) = step {
            let list = &mut self.lists[list as usize];
            // Past the end of the longest read, any element may come next.
            let is_next = list.order.get(list.length).is_none_or(|next| *next == element);
            let is_read = list.length <= list.order.len() && self.readers[list.versions + list.length] > 0;
            let is_possible = is_next && !is_read;
            list.length += usize::from(is_possible);
            return is_possible;
        }
        let Some((list, length)) = read_length(step) else { return true };
        let list = &self.lists[list];
        let is_current = length == list.length;
        if is_current {
            self.readers[list.versions + length] -= 1;
        }
        is_current
    }
}

/// If the step is a list read, returns the list's index and the length that was read.
fn read_length(step: Step) -> Option<(usize, usize)> {
    match step {
        Step::Absent(list) => Some((list as usize, 0)),
        Step::Prefix(list, length) => Some((list as usize, length)),
        _ => None,
    }
}
