//! The usual case: one order of the transactions explains every read, and none comes before one that had ended when it began.
//!
//! Reads of a list show which version they saw, by their length, and which element each version added. So a transaction can come
//! next if the lists are as long as it has read them, if its own elements come next in them, and if no other transaction has yet
//! to read what it changes. Any transaction of which that is true may come next, since none of these conditions goes away.
//! Clients wait for an answer, so only few transactions are possible at a time, and no graph is needed. Where many are, a
//! budget of steps keeps the time linear.
//!
//! If this finds no order, there may still be one that the other modules find.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use crate::graph::Node;
use crate::meter::Meter;
use crate::packed::{End, Entry, Packed, Step};

/// How many steps may be tried for each step of the history, and how many beyond that.
const TRIES_PER_STEP: usize = 20;
const MIN_TRIES: usize = 1_000;

/// A list while the transactions are repeated.
struct List<'a> {
    /// The longest read of it.
    order: &'a [i64],
    /// How many elements it has now.
    length: usize,
    /// Where its versions begin among those of all lists.
    versions: usize,
}

/// The state while the transactions are repeated.
struct Replay<'a> {
    packed: &'a Packed,
    lists: Vec<List<'a>>,
    /// How many reads are left of each version of each list.
    readers: Vec<u32>,
    /// The appends whose outcome is unknown, by list and element, and whether a read shows each.
    in_doubt: FxHashMap<(u32, i64), bool>,
    /// How many steps may still be tried.
    budget: usize,
}

/// The order, if this finds one.
pub(crate) fn order(packed: &Packed, meter: &mut Meter) -> Option<Vec<Node>> {
    let mut replay = Replay::new(packed)?;
    // Transactions that have begun, by the lines on which they end. Those without an answer can take effect at any time.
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
    /// All lists are empty. `None` if there are registers, or if two reads of a list contradict each other.
    fn new(packed: &'a Packed) -> Option<Replay<'a>> {
        let (mut lists, mut versions) = (Vec::with_capacity(packed.longest.len()), 0);
        for order in &packed.longest {
            lists.push(List { order, length: 0, versions });
            versions += order.len() + 1;
        }

        let (mut readers, mut in_doubt) = (vec![0; versions], FxHashMap::default());
        for entry in &packed.entries {
            for step in packed.steps(entry) {
                match *step {
                    Step::Write(..) | Step::Value(..) | Step::Other(..) => return None,
                    Step::Append(list, element) if matches!(entry.end, End::Open | End::Info(_)) => {
                        in_doubt.insert((list, element), false);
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
                in_doubt.entry((list, *element)).and_modify(|is_shown| *is_shown = true);
            }
        }
        Some(Replay { packed, lists, readers, in_doubt, budget: MIN_TRIES + TRIES_PER_STEP * packed.size() })
    }

    /// Whether a read shows that a transaction without an answer took effect.
    fn took_effect(&self, entry: &Entry) -> bool {
        let is_shown =
            |step: &Step| matches!(*step, Step::Append(list, element) if self.in_doubt[&(list, element)]);
        self.packed.steps(entry).iter().any(is_shown)
    }

    /// Runs a transaction if it can come next.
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

    /// Carries out a step if that is possible now.
    fn step(&mut self, step: Step) -> bool {
        if self.budget == 0 {
            return false;
        }
        self.budget -= 1;
        if let Step::Append(list, element) = step {
            let list = &mut self.lists[list as usize];
            // After the last element that a read shows, any may come.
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

/// The list that a step has read, and how many elements it had.
fn read_length(step: Step) -> Option<(usize, usize)> {
    match step {
        Step::Absent(list) => Some((list as usize, 0)),
        Step::Prefix(list, length) => Some((list as usize, length)),
        _ => None,
    }
}
