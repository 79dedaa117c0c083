//! Chooses the states to check: all distinct ones if they are few enough, and otherwise a sample.
//!
//! A power failure makes one pick for each unsynced sector, length and name, so the combinations grow exponentially. A
//! sample is spread evenly over the moments. At each, it begins with the extremes; then losses of a single sector or
//! name, which leave the holes that recovery code tends to miss, alternate with random losses.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};

use faulty_disk::model::{Crash, Pattern};
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::check::{Checker, Fingerprint};
use crate::recording::{Moment, Recording};

/// How many combinations are built for each state that may be checked, in the hope that most are equal.
const COMBINATIONS_PER_STATE: usize = 32;
/// The same for a sample.
const DRAWS_PER_STATE: usize = 8;
/// A sample leaves out moments rather than giving each fewer states than this.
const MIN_STATES_PER_MOMENT: usize = 8;

/// The states to check, in the order of their moments. No two look alike to the check.
pub(crate) struct Selection {
    pub(crate) states: Vec<State>,
    /// Whether there are no others.
    pub(crate) is_complete: bool,
}

/// A state that a power failure can leave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct State {
    /// The number of ops before the power fails.
    pub(crate) ops: usize,
    pub(crate) loss: Loss,
}

/// Stands for the picks of a power failure, of which there can be too many to keep for each state.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    /// The combination with this number. Number 0 loses nothing.
    Combination(usize),
    /// One choice has this pick, and the others lose nothing.
    Single { choice: usize, pick: usize },
    /// Drawn with this seed.
    Drawn(Pattern, u64),
}

impl Loss {
    pub(crate) fn picks(self, crash: &Crash<'_>) -> Vec<usize> {
        let mut picks = crash.greatest_picks();
        match self {
            Loss::Combination(mut number) => {
                for pick in &mut picks {
                    let versions = *pick + 1;
                    *pick -= number % versions;
                    number /= versions;
                }
            }
            Loss::Single { choice, pick } => picks[choice] = pick,
            Loss::Drawn(pattern, seed) => picks = crash.draw(pattern, &mut ChaCha8Rng::seed_from_u64(seed)),
        }
        picks
    }
}

pub(crate) fn select(
    recording: &Recording,
    checker: &Checker<'_>,
    max_states: usize,
    seed: u64,
) -> Selection {
    if let Some(states) = all(recording, checker, max_states) {
        return Selection { states, is_complete: true };
    }
    let states = sample(recording, checker, max_states, &mut ChaCha8Rng::seed_from_u64(seed));
    Selection { states, is_complete: false }
}

/// Collects states without duplicates. Of several ways to the same state, it keeps the one that loses the fewest ops.
struct Distinct<'a> {
    checker: &'a Checker<'a>,
    /// The position of each state, and the number of its lost ops.
    seen: HashMap<Fingerprint, (usize, usize)>,
    states: Vec<State>,
}

impl<'a> Distinct<'a> {
    fn new(checker: &'a Checker<'a>) -> Distinct<'a> {
        Distinct { checker, seen: HashMap::new(), states: Vec::new() }
    }

    /// Adds states of one moment until there are `total` states.
    fn fill(&mut self, moment: &Moment, losses: impl IntoIterator<Item = Loss>, total: usize) {
        let crash = moment.files.crash();
        for loss in losses {
            if self.states.len() >= total || self.checker.is_stopped() {
                return;
            }
            let outcome = crash.outcome(&loss.picks(&crash));
            let (state, lost_ops) = (State { ops: moment.ops, loss }, outcome.lost_ops.len());
            match self.seen.entry(self.checker.fingerprint(&outcome.image, moment.printed)) {
                Entry::Vacant(unseen) => {
                    unseen.insert((self.states.len(), lost_ops));
                    self.states.push(state);
                }
                Entry::Occupied(seen) => {
                    let (position, fewest) = seen.into_mut();
                    if lost_ops < *fewest && self.states[*position].ops == moment.ops {
                        (self.states[*position], *fewest) = (state, lost_ops);
                    }
                }
            }
        }
    }
}

/// The number of combinations of picks, or `usize::MAX` if there are more.
fn combinations(moment: &Moment) -> usize {
    let greatest = moment.files.crash().greatest_picks();
    greatest.iter().fold(1, |product: usize, pick| product.saturating_mul(pick + 1))
}

/// All states; none if there are too many.
fn all(recording: &Recording, checker: &Checker<'_>, max_states: usize) -> Option<Vec<State>> {
    let mut distinct = Distinct::new(checker);
    let mut budget = max_states * COMBINATIONS_PER_STATE;
    let mut replay = recording.replay();
    for ops in recording.critical_moments() {
        let moment = replay.until(ops);
        let count = combinations(&moment);
        budget = budget.checked_sub(count)?;
        distinct.fill(&moment, (0..count).map(Loss::Combination), max_states + 1);
        if distinct.states.len() > max_states || checker.is_stopped() {
            return None;
        }
    }
    Some(distinct.states)
}

fn sample(
    recording: &Recording,
    checker: &Checker<'_>,
    max_states: usize,
    rng: &mut ChaCha8Rng,
) -> Vec<State> {
    let (moments, sizes) = sample_moments(recording, max_states, rng);

    // What a moment leaves of its share, because its states are equal, goes to the next one.
    let mut distinct = Distinct::new(checker);
    let mut replay = recording.replay();
    let mut total = 0;
    for (ops, share) in moments.into_iter().zip(shares(&sizes, max_states)) {
        let moment = replay.until(ops);
        total += share;
        let wanted = total - distinct.states.len();
        distinct.fill(&moment, candidates(&moment, wanted * DRAWS_PER_STATE, rng), total);
    }
    distinct.states
}

/// Random moments with enough states for a sample, in order, and the number of combinations of each.
fn sample_moments(
    recording: &Recording,
    max_states: usize,
    rng: &mut ChaCha8Rng,
) -> (Vec<usize>, Vec<usize>) {
    // The end comes first, since everything has been acknowledged by then.
    let mut shuffled = recording.critical_moments();
    shuffled.reverse();
    shuffled[1..].shuffle(rng);
    shuffled.truncate(max_states);

    let mut sizes: BTreeMap<usize, usize> = shuffled.iter().map(|ops| (*ops, 0)).collect();
    let mut replay = recording.replay();
    for (ops, size) in &mut sizes {
        *size = combinations(&replay.until(*ops));
    }

    let mut states = 0;
    for ops in shuffled {
        if states < max_states {
            states += sizes[&ops].min(MIN_STATES_PER_MOMENT);
        } else {
            sizes.remove(&ops);
        }
    }
    sizes.into_iter().unzip()
}

/// Divides `total` evenly, but no share is greater than its size.
fn shares(sizes: &[usize], mut total: usize) -> Vec<usize> {
    let mut smallest_first: Vec<usize> = (0..sizes.len()).collect();
    smallest_first.sort_by_key(|index| sizes[*index]);
    let mut shares = vec![0; sizes.len()];
    for (served, index) in smallest_first.into_iter().enumerate() {
        shares[index] = sizes[index].min(total / (sizes.len() - served));
        total -= shares[index];
    }
    shares
}

/// About `count` losses at this moment, the most promising ones first.
fn candidates(moment: &Moment, count: usize, rng: &mut ChaCha8Rng) -> Vec<Loss> {
    let mut singles = Vec::new();
    for (choice, greatest) in moment.files.crash().greatest_picks().into_iter().enumerate() {
        singles.push(Loss::Single { choice, pick: 0 });
        if greatest > 1 {
            singles.push(Loss::Single { choice, pick: greatest - 1 });
        }
    }
    singles.shuffle(rng);

    // If there are few combinations, all of them follow the single losses.
    let mut losses = vec![Loss::Drawn(Pattern::Everything, 0), Loss::Drawn(Pattern::Nothing, 0)];
    let combinations = combinations(moment);
    if combinations <= count {
        let mut all: Vec<Loss> = (0..combinations).map(Loss::Combination).collect();
        all.shuffle(rng);
        return [losses, singles, all].concat();
    }
    while losses.len() < count {
        for pattern in [Pattern::Suffixes, Pattern::Mix] {
            losses.extend(singles.pop());
            losses.push(Loss::Drawn(pattern, rng.random()));
        }
    }
    losses
}
