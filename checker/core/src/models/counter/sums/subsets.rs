//! Finds subsets of adds that have a given sum.
//!
//! This is the subset sum problem, so the effort is capped and a subset may be missed. The depth-first search
//! prefers adds that come earlier in its input. It tries adds that move toward the target sum before adds of
//! the opposite sign.

use smallvec::SmallVec;

/// The number of partial subsets that may be tried for each subset that is wanted.
const TRIES_PER_SUBSET: usize = 200;

/// The greatest number of groups in a subset. This bounds the recursion.
const MAX_GROUPS: usize = 256;

/// A group of `size` interchangeable adds with the same delta.
#[derive(Clone, Copy)]
pub(super) struct Group {
    pub(crate) delta: i64,
    pub(crate) size: u32,
    pub(crate) has_timed_out: bool,
}

/// Pairs of a group's index and the number of its adds that are in the subset.
pub(super) type Subset = SmallVec<(usize, u32), 8>;

/// Finds at most `count` subsets with this sum, each with at most `max_timeouts` adds that timed out.
pub(super) fn subsets(groups: &[Group], sum: i64, max_timeouts: u32, count: usize) -> Vec<Subset> {
    let mut search = Search {
        groups,
        reach: reach(groups),
        chosen: Subset::new(),
        found: Vec::new(),
        count,
        tries: count * TRIES_PER_SUBSET + groups.len(),
    };
    search.extend(0, sum, max_timeouts);
    search.found
}

/// Bounds on how far a set of adds can move the sum in one direction, as absolute values. The search uses
/// them for pruning.
#[derive(Clone, Copy, Default)]
struct Reach {
    in_flight: u64,
    timed_out: u64,
    largest_timed_out: u64,
}

impl Reach {
    fn with_timeouts(self, timeouts: u32) -> u64 {
        self.in_flight + self.timed_out.min(self.largest_timed_out.saturating_mul(timeouts.into()))
    }
}

/// Returns, for each index, how far `groups[index..]` can move the sum, as `[downward, upward]`.
fn reach(groups: &[Group]) -> Vec<[Reach; 2]> {
    let mut all = vec![[Reach::default(); 2]; groups.len()];
    let mut both = [Reach::default(); 2];
    for (index, group) in groups.iter().enumerate().rev() {
        let reach = &mut both[usize::from(group.delta > 0)];
        let each = group.delta.unsigned_abs();
        if !group.has_timed_out {
            reach.in_flight += each * u64::from(group.size);
        } else if group.size > 0 {
            reach.timed_out += each * u64::from(group.size);
            reach.largest_timed_out = reach.largest_timed_out.max(each);
        }
        all[index] = both;
    }
    all
}

struct Search<'a> {
    groups: &'a [Group],
    reach: Vec<[Reach; 2]>,
    chosen: Subset,
    found: Vec<Subset>,
    count: usize,
    /// The number of partial subsets that may still be tried.
    tries: usize,
}

impl Search<'_> {
    /// Searches `groups[start..]` for adds that sum to `missing`, using at most `timeouts` timed-out adds.
    /// Each completed subset is pushed onto `found`.
    fn extend(&mut self, start: usize, missing: i64, timeouts: u32) {
        if missing == 0 {
            self.found.push(self.chosen.clone());
            return;
        }
        if self.chosen.len() == MAX_GROUPS {
            return;
        }
        for direction in [missing.signum(), -missing.signum()] {
            for index in start..self.groups.len() {
                let reach = self.reach[index][usize::from(missing > 0)];
                if self.is_done() || reach.with_timeouts(timeouts) < missing.unsigned_abs() {
                    break;
                }
                if self.groups[index].delta.signum() == direction && !self.has_unused_twin(index) {
                    self.choose(index, missing, timeouts);
                }
            }
        }
    }

    /// Tries each useful number of adds from one group, beginning with as many as fit into the `missing` sum.
    fn choose(&mut self, index: usize, missing: i64, timeouts: u32) {
        let Group { delta, size, has_timed_out } = self.groups[index];
        let available = if has_timed_out { size.min(timeouts) } else { size };
        let fitting = u32::try_from((missing / delta).max(0)).map_or(available, |count| count.min(available));
        // Taking more than `fitting` adds overshoots the target. Try that only as far as later groups with
        // the opposite sign can compensate.
        let back = self.reach.get(index + 1).map_or_default(|reach| reach[usize::from(delta < 0)]);
        let can_return = |&count: &u32| {
            (missing - delta * i64::from(count)).unsigned_abs() <= back.with_timeouts(timeouts)
        };
        for count in (1..=fitting).rev().chain((fitting + 1..=available).take_while(can_return)) {
            if self.is_done() {
                return;
            }
            self.tries -= 1;
            self.chosen.push((index, count));
            let timeouts = if has_timed_out { timeouts - count } else { timeouts };
            self.extend(index + 1, missing - delta * i64::from(count), timeouts);
            self.chosen.pop();
        }
    }

    /// True if an earlier in-flight add has the same delta as group `index` and was not chosen. The earlier
    /// add must take effect sooner, so it is always the better choice.
    fn has_unused_twin(&self, index: usize) -> bool {
        let mut in_flight =
            self.groups[..index].iter().enumerate().take_while(|(_, group)| !group.has_timed_out);
        in_flight.any(|(twin, group)| {
            group.delta == self.groups[index].delta && !self.chosen.iter().any(|&(chosen, _)| chosen == twin)
        })
    }

    fn is_done(&self) -> bool {
        self.tries == 0 || self.found.len() >= self.count
    }
}
