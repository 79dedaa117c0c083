//! Searches for a subset of transfers that changes each account by a target amount.
//!
//! If an account is still below its target, every solution includes another transfer to it, and likewise in
//! the other direction. The search picks the account with the least slack and branches on its transfers,
//! starting with the one that gets closest to the targets. Later branches exclude the transfers that were
//! already tried, so no subset is visited twice, and a search that finishes is exhaustive.
//!
//! This module ignores the order of the transfers, and therefore overdrafts.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;

use crate::engine::meter::{Meter, STRIDE, Stop};

/// A group of identical transfers, with the same accounts and amount. `from` and `to` differ, and `amount` is
/// not 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Class {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) amount: i128,
}

impl Class {
    /// Returns the class of a transfer, or `None` if the op moves no money.
    pub(super) fn from_op(op: super::Op) -> Option<Class> {
        let super::Op::Transfer { from, to, amount } = op else { return None };
        (from != to && amount > 0).then_some(Class {
            from: from.into(),
            to: to.into(),
            amount: amount.into(),
        })
    }
}

/// The inclusive target range for an account's net gain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub(super) min: i128,
    pub(super) max: i128,
}

impl Target {
    /// A bound that exceeds any balance, but is small enough that sums don't overflow.
    const FAR: i128 = 1 << 100;
    pub(super) const ANY: Target = Target { min: -Target::FAR, max: Target::FAR };

    pub(super) fn exactly(gain: i128) -> Target {
        Target { min: gain, max: gain }
    }

    /// Returns the remaining target after this gain.
    pub(super) fn after(self, gain: i128) -> Target {
        Target { min: self.min - gain, max: self.max - gain }
    }

    /// Returns the minimum amount that must still move into or out of the account.
    fn gap(self) -> i128 {
        self.min.max(-self.max).max(0)
    }
}

/// Counts the steps of a search.
pub(super) struct Steps<'m> {
    meter: &'m Meter,
    pub(super) taken: u64,
}

impl<'m> Steps<'m> {
    pub(super) fn new(meter: &'m Meter) -> Steps<'m> {
        Steps { meter, taken: 0 }
    }

    pub(super) fn take(&mut self) -> Result<(), Stop> {
        self.taken += 1;
        if self.taken.is_multiple_of(STRIDE.into()) { self.meter.check(0) } else { Ok(()) }
    }
}

/// Why a search has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    /// The search has reported every solution within the size limit.
    Exhausted,
    /// The caller needs no more solutions.
    Satisfied,
    /// The search reached its step limit or its depth limit.
    GaveUp,
}

/// The maximum number of transfers in a solution. This bounds the recursion depth.
pub(super) const MAX_TRANSFERS: usize = 1000;

/// A callback that receives each solution as class indexes, and returns true to stop the search.
pub(super) type Accept<'a> = &'a mut dyn FnMut(&[usize]) -> bool;

/// Array indexes for an account's incoming and outgoing transfers.
const IN: usize = 0;
const OUT: usize = 1;

/// The state of the search for a subset of transfers that brings every account to its target.
pub(super) struct Choice<'a> {
    /// The classes of identical transfers. If two classes get equally close to the targets, the earlier one
    /// is tried first.
    classes: &'a [Class],
    /// How many transfers of each class can still be chosen.
    left: Vec<u32>,
    /// The net gain that each account still needs.
    ///
    /// The next two fields are indexed by account and then by `IN` or `OUT`. `passing` lists the classes of
    /// the account's transfers, and `supply` sums the transfers that can still be chosen.
    wanted: Vec<Target>,
    passing: Vec<[Vec<usize>; 2]>,
    supply: Vec<[i128; 2]>,
    chosen: Vec<usize>,
}

impl<'a> Choice<'a> {
    /// Creates a search over `counts[n]` transfers of each class `n`. `wanted` must cover all their accounts.
    pub(super) fn new(classes: &'a [Class], counts: Vec<u32>, wanted: Vec<Target>) -> Choice<'a> {
        let mut passing = vec![[Vec::new(), Vec::new()]; wanted.len()];
        let mut supply = vec![[0; 2]; wanted.len()];
        for (number, class) in classes.iter().enumerate().filter(|(number, _)| counts[*number] > 0) {
            for (account, direction) in [(class.to, IN), (class.from, OUT)] {
                passing[account][direction].push(number);
                supply[account][direction] += class.amount * i128::from(counts[number]);
            }
        }
        Choice { classes, left: counts, wanted, passing, supply, chosen: Vec::new() }
    }

    /// Passes solutions of at most `size` transfers to `accept`, taking at most `effort` steps.
    pub(super) fn search(
        mut self,
        size: usize,
        effort: u64,
        steps: &mut Steps<'_>,
        accept: Accept<'_>,
    ) -> Result<End, Stop> {
        if self.wanted.iter().any(|wanted| wanted.min > wanted.max) {
            return Ok(End::Exhausted);
        }
        let last_step = steps.taken + effort;
        Ok(self.extend(size, last_step, steps, accept)?.break_value().unwrap_or(End::Exhausted))
    }

    fn extend(
        &mut self,
        size: usize,
        last_step: u64,
        steps: &mut Steps<'_>,
        accept: Accept<'_>,
    ) -> Result<ControlFlow<End>, Stop> {
        steps.take()?;
        if steps.taken > last_step || self.chosen.len() > MAX_TRANSFERS {
            return Ok(ControlFlow::Break(End::GaveUp));
        }
        let unsettled = (0..self.wanted.len()).filter(|&account| self.wanted[account].gap() > 0);
        let Some(account) = unsettled.clone().min_by_key(|&account| self.spare(account)) else {
            let is_enough = accept(&self.chosen);
            return Ok(if is_enough {
                ControlFlow::Break(End::Satisfied)
            } else {
                ControlFlow::Continue(())
            });
        };
        // Backtrack if the account can't reach its target, or if a solution would need more than `size`
        // transfers. One transfer can bring at most two accounts to their targets.
        if self.spare(account) < 0 || self.chosen.len() + unsettled.count().div_ceil(2) > size {
            return Ok(ControlFlow::Continue(()));
        }
        let options =
            self.passing[account][self.direction(account)].iter().filter(|class| self.left[**class] > 0);
        let mut options: Vec<(i128, usize)> = options.map(|&class| (self.widening(class), class)).collect();
        options.sort_unstable();
        let mut excluded = Vec::new();
        for (_, class) in options {
            let left = self.left[class];
            self.set_left(class, left - 1);
            self.shift(class, 1);
            self.chosen.push(class);
            if let ended @ ControlFlow::Break(_) = self.extend(size, last_step, steps, accept)? {
                return Ok(ended);
            }
            self.chosen.pop();
            self.shift(class, -1);
            self.set_left(class, 0);
            excluded.push((class, left));
            if self.spare(account) < 0 {
                break;
            }
        }
        for (class, left) in excluded {
            self.set_left(class, left);
        }
        Ok(ControlFlow::Continue(()))
    }

    fn direction(&self, account: usize) -> usize {
        if self.wanted[account].min > 0 { IN } else { OUT }
    }

    /// Returns an account's slack: the total of its unused transfers in the needed direction, minus its
    /// distance from its target. A negative slack means that the target is unreachable.
    fn spare(&self, account: usize) -> i128 {
        self.supply[account][self.direction(account)] - self.wanted[account].gap()
    }

    /// Returns how much a transfer of this class would change its two accounts' total distance from their
    /// targets. A negative result means that they get closer.
    fn widening(&self, class: usize) -> i128 {
        let Class { from, to, amount } = self.classes[class];
        let (from, to) = (self.wanted[from], self.wanted[to]);
        from.after(-amount).gap() + to.after(amount).gap() - from.gap() - to.gap()
    }

    fn set_left(&mut self, class: usize, left: u32) {
        let Class { from, to, amount } = self.classes[class];
        let change = amount * (i128::from(left) - i128::from(self.left[class]));
        self.supply[to][IN] += change;
        self.supply[from][OUT] += change;
        self.left[class] = left;
    }

    /// Applies a transfer of this class to the targets `times` times. Pass -1 to undo it.
    fn shift(&mut self, class: usize, times: i128) {
        let Class { from, to, amount } = self.classes[class];
        self.wanted[to] = self.wanted[to].after(times * amount);
        self.wanted[from] = self.wanted[from].after(-times * amount);
    }
}

/// Detects two impossible cases that the search would be slow to rule out. Either an account's gain is not a
/// multiple of the GCD of its transfers, or the gains can't be reached even with fractional transfers.
pub(super) fn is_plainly_impossible(counts: &BTreeMap<Class, u32>, gains: &[i128]) -> bool {
    let mut divisors = vec![0; gains.len()];
    let mut capacities = vec![BTreeMap::<usize, i128>::new(); gains.len()];
    for (&Class { from, to, amount }, &count) in counts {
        for account in [from, to] {
            divisors[account] = greatest_common_divisor(divisors[account], amount);
        }
        *capacities[from].entry(to).or_default() += amount * i128::from(count);
    }
    let is_indivisible = gains.iter().zip(divisors).any(|(gain, divisor)| divisor > 0 && gain % divisor != 0);
    is_indivisible || !can_flow(capacities, gains.to_vec())
}

fn greatest_common_divisor(one: i128, two: i128) -> i128 {
    if two == 0 { one } else { greatest_common_divisor(two, one % two) }
}

/// True if some flow within `capacities[from][to]` gives every account its net gain in `lacks`. Computes a
/// maximum flow with shortest augmenting paths (Edmonds-Karp).
fn can_flow(mut capacities: Vec<BTreeMap<usize, i128>>, mut lacks: Vec<i128>) -> bool {
    while let Some(path) = shortest_path(&capacities, &lacks) {
        let (first, last) = (path[0], path[path.len() - 1]);
        let narrowest = path.windows(2).map(|pair| capacities[pair[0]][&pair[1]]);
        let amount = narrowest.fold(lacks[last].min(-lacks[first]), i128::min);
        for pair in path.windows(2) {
            *capacities[pair[0]].entry(pair[1]).or_default() -= amount;
            *capacities[pair[1]].entry(pair[0]).or_default() += amount;
        }
        lacks[first] += amount;
        lacks[last] -= amount;
    }
    lacks.iter().all(|lack| *lack == 0)
}

/// Finds a shortest augmenting path from an account with a surplus to an account with a deficit.
fn shortest_path(capacities: &[BTreeMap<usize, i128>], lacks: &[i128]) -> Option<Vec<usize>> {
    let mut queue: VecDeque<usize> = (0..lacks.len()).filter(|&account| lacks[account] < 0).collect();
    let mut came_from = vec![None; lacks.len()];
    while let Some(account) = queue.pop_front() {
        if lacks[account] > 0 {
            let mut path: Vec<usize> = std::iter::successors(Some(account), |at| came_from[*at]).collect();
            path.reverse();
            return Some(path);
        }
        for (&next, &capacity) in &capacities[account] {
            if capacity > 0 && lacks[next] >= 0 && came_from[next].is_none() {
                came_from[next] = Some(account);
                queue.push_back(next);
            }
        }
    }
    None
}
