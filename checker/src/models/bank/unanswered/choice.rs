//! Chooses transfers that together change each account by a wanted amount.
//!
//! If an account still lacks money, every solution has another transfer to it. So the search takes the account with
//! the least to spare, and tries each of its transfers, first the one that comes closest. A transfer that was tried is
//! excluded from the branches after it. So each choice is met once, and a search that ends has seen all.
//!
//! Left out: the order of the transfers, and whether an account has the money at that moment.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;

use crate::engine::meter::{Meter, STRIDE, Stop};

/// Transfers with the same accounts and amount. The accounts differ, and the amount is not 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Class {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) amount: i128,
}

impl Class {
    /// `None` for ops that move nothing.
    pub(super) fn of(op: super::Op) -> Option<Class> {
        let super::Op::Transfer { from, to, amount } = op else { return None };
        (from != to && amount > 0).then_some(Class {
            from: from.into(),
            to: to.into(),
            amount: amount.into(),
        })
    }
}

/// The least and the most that an account must gain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    pub(super) least: i128,
    pub(super) most: i128,
}

impl Wanted {
    /// Far beyond any balance, and still safe to add up.
    const FAR: i128 = 1 << 100;
    pub(super) const ANY: Wanted = Wanted { least: -Wanted::FAR, most: Wanted::FAR };

    pub(super) fn exactly(gain: i128) -> Wanted {
        Wanted { least: gain, most: gain }
    }

    /// What is still wanted after this gain.
    pub(super) fn after(self, gain: i128) -> Wanted {
        Wanted { least: self.least - gain, most: self.most - gain }
    }

    /// How much must at least come in or go out.
    fn gap(self) -> i128 {
        self.least.max(-self.most).max(0)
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
    /// It has offered every solution within the size.
    Exhausted,
    /// The caller needs no more solutions.
    Satisfied,
    /// Its steps ran out.
    GaveUp,
}

/// The most transfers of a solution. Each takes a frame of the stack.
pub(super) const MOST: usize = 1000;

/// Is offered a solution, as indexes of classes. Returns whether that is enough.
pub(super) type Accept<'a> = &'a mut dyn FnMut(&[usize]) -> bool;

/// Indexes for the two directions in which money passes an account.
const IN: usize = 0;
const OUT: usize = 1;

/// The state of the search.
pub(super) struct Choice<'a> {
    /// Of equally good classes, the first is preferred.
    classes: &'a [Class],
    /// How many transfers of each class can still be chosen.
    left: Vec<u32>,
    /// For each account: what it still needs, its classes, and the sums of the transfers that are left.
    wanted: Vec<Wanted>,
    passing: Vec<[Vec<usize>; 2]>,
    supply: Vec<[i128; 2]>,
    chosen: Vec<usize>,
}

impl<'a> Choice<'a> {
    /// There are `counts[n]` transfers of class `n`. `wanted` has every account that they name.
    pub(super) fn new(classes: &'a [Class], counts: Vec<u32>, wanted: Vec<Wanted>) -> Choice<'a> {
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

    /// Offers solutions of at most `size` transfers, in at most `effort` steps.
    pub(super) fn search(
        mut self,
        size: usize,
        effort: u64,
        steps: &mut Steps<'_>,
        accept: Accept<'_>,
    ) -> Result<End, Stop> {
        if self.wanted.iter().any(|wanted| wanted.least > wanted.most) {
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
        if steps.taken > last_step || self.chosen.len() > MOST {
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
        // A transfer settles two accounts at most.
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
        if self.wanted[account].least > 0 { IN } else { OUT }
    }

    /// By how much the transfers that are left exceed what an account needs.
    fn spare(&self, account: usize) -> i128 {
        self.supply[account][self.direction(account)] - self.wanted[account].gap()
    }

    /// How much a transfer of this class adds to the gaps of its accounts.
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

    /// Counts a transfer of this class so many times.
    fn shift(&mut self, class: usize, times: i128) {
        let Class { from, to, amount } = self.classes[class];
        self.wanted[to] = self.wanted[to].after(times * amount);
        self.wanted[from] = self.wanted[from].after(-times * amount);
    }
}

/// Two quick reasons why no choice gives exactly these gains, which the search would take long to find: a gain is no
/// multiple of what its transfers have in common, or the money cannot get there even if transfers are split.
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

/// Whether all accounts can gain what they lack, with at most `capacities[from][to]` between two. This is a maximum flow
/// by shortest augmenting paths.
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

/// The accounts from one with too much to one with too little.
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
