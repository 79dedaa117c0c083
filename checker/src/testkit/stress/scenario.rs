//! Generates stress test scenarios (the operations that each thread runs), and the simpler variants used to
//! reduce a failing scenario.

use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;

/// The part of a scenario that an operation belongs to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    /// Runs before the threads start, to prepare a state such as a full queue.
    Prefix,
    Thread(usize),
    /// Runs after the threads finish, to reveal damage such as a lost item.
    Suffix,
}

impl Part {
    pub(super) fn thread(self) -> usize {
        match self {
            Part::Thread(thread) => thread,
            Part::Prefix | Part::Suffix => 0,
        }
    }
}

#[derive(Clone)]
pub(super) struct Scenario<Op> {
    /// The operations, sorted by part.
    pub ops: Vec<(Part, Op)>,
}

impl<Op: Clone> Scenario<Op> {
    pub(super) fn generate(
        operations: &dyn Fn(u32) -> Vec<Op>,
        threads: usize,
        rng: &mut ChaCha8Rng,
    ) -> Self {
        let mut parts = vec![Part::Prefix; rng.random_range(0..=4)];
        // The cost of a check grows exponentially with the concurrent operations, so more threads get fewer
        // each.
        let max_ops = (12 / threads).clamp(2, 5);
        for thread in 0..threads {
            parts.extend(vec![Part::Thread(thread); rng.random_range(2..=max_ops)]);
        }
        parts.extend(vec![Part::Suffix; rng.random_range(0..=2)]);

        let mut values: Vec<u32> = (1..100).collect();
        values.shuffle(rng);
        // Use repeating values in half of the scenarios. Unique values show which write a read saw, but races
        // in a map or a set need repeated keys.
        if rng.random() {
            values.fill_with(|| rng.random_range(1..=3));
        }
        let ops = values.into_iter().map(|value| {
            let mut choices = operations(value);
            assert!(!choices.is_empty(), "the stress test's list of operations is empty");
            choices.swap_remove(rng.random_range(0..choices.len()))
        });
        Scenario { ops: parts.into_iter().zip(ops).collect() }
    }

    /// Returns the variants that lack one operation.
    pub(super) fn without_one(&self) -> Vec<Self> {
        (0..self.ops.len()).map(|index| self.without(index)).collect()
    }

    /// Returns the variants that lack two operations. A push and its pop can often only be removed together.
    pub(super) fn without_two(&self) -> Vec<Self> {
        let pairs = (0..self.ops.len()).flat_map(|second| (0..second).map(move |first| (first, second)));
        pairs.map(|(first, second)| self.without(second).without(first)).collect()
    }

    /// Returns the variants in which a thread's first operation has moved to the end of the prefix.
    pub(super) fn less_concurrent(&self) -> Vec<Self> {
        let mut variants = Vec::new();
        for (index, &(part, _)) in self.ops.iter().enumerate() {
            let is_first = index == 0 || self.ops[index - 1].0 != part;
            if is_first && matches!(part, Part::Thread(_)) {
                let mut variant = self.clone();
                variant.ops[index].0 = Part::Prefix;
                variant.ops.sort_by_key(|&(part, _)| part);
                variants.push(variant);
            }
        }
        variants
    }

    fn without(&self, index: usize) -> Self {
        let mut variant = self.clone();
        variant.ops.remove(index);
        variant
    }
}
