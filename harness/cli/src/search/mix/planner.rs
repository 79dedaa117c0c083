//! Plans the runs of a search so that they cover many combinations of choices.
//!
//! A run makes a choice in each of several *dimensions*, such as the workload or the number of nodes. The
//! first runs work through a list of *goals*, each of which fixes a few choices. All other choices are
//! weighted samples that prefer a value that is untried, or that forms untried pairs with the run's earlier
//! choices. For example, once `set` has run with kills, the next run with kills is more likely to get another
//! workload.
//!
//! The caller offers only the values that fit the earlier choices, so the planner needs no knowledge of
//! systems.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Display;

use itertools::iproduct;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

/// The weight multiplier for a value that no run has tried. Such a value is preferred but not forced, because
/// the system may reject it.
const UNTRIED_VALUE_FACTOR: usize = 12;
/// The maximum extra weight, as a multiple of the base weight, for a value that hasn't been tried together
/// with the run's other choices.
const UNTRIED_PAIRS_BONUS: usize = 3;

/// One decision about a run, such as the value `set` in the dimension `workload`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Choice {
    dimension: String,
    value: String,
}

/// The choices that one run must have.
pub(super) type Goal = Vec<Choice>;

/// The remaining goals of a search, and the choices of its earlier runs.
#[derive(Default)]
pub(super) struct Planner {
    goals: VecDeque<Goal>,
    /// The pairs of choices that have occurred in the same run, in both orders. `(a, a)` records that `a` was
    /// tried at all.
    tried: BTreeSet<(Choice, Choice)>,
}

/// The choices of a run that is being planned. They count as tried only once they are
/// [recorded](Planner::record).
pub(super) struct Draft<'a> {
    planner: &'a Planner,
    goal: &'a [Choice],
    rng: &'a mut ChaCha8Rng,
    choices: Vec<Choice>,
}

impl Choice {
    pub(super) fn new(dimension: &str, value: impl Display) -> Choice {
        Choice { dimension: dimension.to_owned(), value: value.to_string() }
    }
}

impl Planner {
    /// Creates a planner that takes a goal from each list in turn, so that even a short search gets to every
    /// list. It skips the first `earlier_runs` goals, which have already been used.
    pub(super) fn new(lists: &[Vec<Goal>], earlier_runs: usize) -> Planner {
        let rounds = lists.iter().map(Vec::len).max().unwrap_or_default();
        let goals = iproduct!(0..rounds, lists).filter_map(|(round, list)| list.get(round).cloned());
        Planner { goals: goals.skip(earlier_runs).collect(), tried: BTreeSet::new() }
    }

    /// Removes and returns the goal of the next run. It is empty if no goals are left.
    pub(super) fn next_goal(&mut self) -> Goal {
        self.goals.pop_front().unwrap_or_default()
    }

    pub(super) fn draft<'a>(&'a self, goal: &'a [Choice], rng: &'a mut ChaCha8Rng) -> Draft<'a> {
        Draft { planner: self, goal, rng, choices: Vec::new() }
    }

    pub(super) fn record(&mut self, choices: &[Choice]) {
        self.tried.extend(iproduct!(choices.iter().cloned(), choices.iter().cloned()));
    }
}

impl Draft<'_> {
    /// Chooses the value that the goal requires, or else samples by weight with a preference for untried
    /// values. Returns `None` if no value can be chosen.
    pub(super) fn choose<T: Clone + Display>(&mut self, dimension: &str, options: &[(T, u32)]) -> Option<T> {
        let required = options.iter().find(|(value, _)| self.requires(dimension, value));
        let value = if let Some((value, _)) = required {
            value
        } else {
            let mut weighted = Vec::new();
            for (value, weight) in options {
                let novelty = self.novelty(&Choice::new(dimension, value));
                weighted.push((value, u64::from(*weight) * novelty as u64));
            }
            weighted.choose_weighted(self.rng, |(_, weight)| *weight).ok()?.0
        };
        self.choices.push(Choice::new(dimension, value));
        Some(value.clone())
    }

    /// Makes a yes-or-no choice with these weights.
    pub(super) fn decide(&mut self, dimension: &str, yes: u32, no: u32) -> bool {
        self.choose(dimension, &[(true, yes), (false, no)]) == Some(true)
    }

    /// True if this run's goal fixes `value` in `dimension`.
    pub(super) fn requires(&self, dimension: &str, value: impl Display) -> bool {
        self.goal.contains(&Choice::new(dimension, value))
    }

    /// Returns the number of values that this run's goal fixes in `dimension`. For example, a goal can
    /// require several faults.
    pub(super) fn required_count(&self, dimension: &str) -> usize {
        self.goal.iter().filter(|choice| choice.dimension == dimension).count()
    }

    pub(super) fn has_goal(&self) -> bool {
        !self.goal.is_empty()
    }

    pub(super) fn into_choices(self) -> Vec<Choice> {
        self.choices
    }

    /// Returns a weight multiplier, which is higher if `choice` is untried or forms untried pairs with the
    /// run's earlier choices.
    fn novelty(&self, choice: &Choice) -> usize {
        let is_untried_with = |other: &Choice| !self.planner.tried.contains(&(choice.clone(), other.clone()));
        let pairs = self.choices.len().max(1);
        if is_untried_with(choice) {
            return UNTRIED_VALUE_FACTOR * pairs;
        }
        pairs + UNTRIED_PAIRS_BONUS * self.choices.iter().filter(|other| is_untried_with(other)).count()
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    /// Plans runs with two dimensions of five values each. If `records` is false, the planner doesn't
    /// remember earlier runs, and samples uniformly.
    fn plan(lists: &[Vec<Goal>], runs: usize, seed: u64, records: bool) -> Vec<[u8; 2]> {
        let mut planner = Planner::new(lists, 0);
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let options = [0, 1, 2, 3, 4].map(|value| (value, 1));
        let mut planned = Vec::new();
        for _ in 0..runs {
            let goal = planner.next_goal();
            let mut draft = planner.draft(&goal, &mut rng);
            planned.push(["a", "b"].map(|dimension| draft.choose(dimension, &options).unwrap()));
            let choices = draft.into_choices();
            if records {
                planner.record(&choices);
            }
        }
        planned
    }

    #[test]
    fn lists_of_goals_take_turns() {
        let goal = |value: u8| vec![Choice::new("a", value)];
        let runs = plan(&[vec![goal(0), goal(1), goal(2)], vec![], vec![goal(4)]], 4, 0, true);
        assert_eq!(runs.iter().map(|run| run[0]).collect::<Vec<_>>(), [0, 4, 1, 2]);
    }

    #[test]
    fn goal_cannot_force_a_value_that_is_not_offered() {
        assert!(plan(&[vec![vec![Choice::new("a", 9)]]], 1, 0, true)[0][0] < 5);
    }

    #[test]
    fn planning_covers_more_pairs_than_blind_sampling() {
        let pairs = |records| -> usize {
            (0..40).map(|seed| plan(&[], 25, seed, records).into_iter().collect::<BTreeSet<_>>().len()).sum()
        };
        assert!(10 * pairs(true) > 12 * pairs(false), "{} and {}", pairs(true), pairs(false));
    }
}
