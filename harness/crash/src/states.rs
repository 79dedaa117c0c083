//! Chooses the states to check: all distinct ones if they are few enough, and otherwise a sample.
//!
//! A power failure picks a version of each unsynced sector, length and name, so the combinations grow
//! exponentially. A sample is spread evenly over the groups of similar crash points (see `crash_points.rs`),
//! and then over some points in each group. At each point, it starts with the extremes of losing everything
//! and nothing. It then alternates random losses with losses of a single sector or name, which leave the
//! holes that recovery code tends to miss.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};

use faulty_disk::model::{Crash, Pattern};
use itertools::Itertools as _;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::Serialize;

use crate::check::{Checker, Fingerprint};
use crate::crash_points::{self, interleave};
use crate::recording::{CrashPoint, Recording};

/// Exhaustive enumeration builds at most this many times `--max-states` combinations. Many combinations give
/// the same state, so they may still fit the limit.
const COMBINATIONS_PER_STATE: usize = 32;
/// When sampling, the number of candidate losses to generate per wanted state. Several losses may give the
/// same state.
const CANDIDATES_PER_STATE: usize = 8;
/// The target minimum of states per sampled crash point. A sample skips some crash points of a group rather
/// than spreading its states more thinly.
const MIN_STATES_PER_POINT: usize = 8;

/// The states to check, in crash point order and without duplicates.
pub(crate) struct Selection {
    pub(crate) states: Vec<State>,
    /// True if these are all the possible states.
    pub(crate) is_complete: bool,
    pub(crate) moments: CrashPointCounts,
}

/// The numbers of crash points and of their groups, and how many of each the sample skipped.
#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct CrashPointCounts {
    pub(crate) total: usize,
    pub(crate) skipped: usize,
    pub(crate) groups: usize,
    /// The number of groups that were skipped entirely.
    pub(crate) skipped_groups: usize,
}

/// A state that a power failure can leave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct State {
    /// The number of ops before the power fails.
    pub(crate) ops: usize,
    pub(crate) loss: Loss,
}

/// A compact encoding of which version (*pick*) of each unsynced item survives a power failure. The full list
/// can be too long to store for every state.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    /// An index into all combinations of picks. Index 0 loses nothing.
    Combination(usize),
    /// The item at index `choice` survives in version `pick`, and nothing else is lost.
    Single { choice: usize, pick: usize },
    /// Picks generated from this pattern and seed.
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
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let groups = crash_points::of(recording, &mut rng);
    let mut moments = CrashPointCounts {
        total: groups.iter().map(Vec::len).sum(),
        groups: groups.len(),
        ..CrashPointCounts::default()
    };
    if let Some(states) = all(recording, checker, max_states) {
        return Selection { states, is_complete: true, moments };
    }

    let shares = states_per_point(recording, &groups, max_states);
    moments.skipped = moments.total - shares.len();
    moments.skipped_groups = groups.iter().filter(|group| !shares.contains_key(&group[0])).count();
    Selection { states: sample(recording, checker, shares, &mut rng), is_complete: false, moments }
}

/// Deduplicates states. If several losses at one crash point produce the same state, keeps the loss with the
/// fewest lost ops.
struct Distinct<'a> {
    checker: &'a Checker<'a>,
    /// Maps each state's fingerprint to its index in `states` and its number of lost ops.
    seen: HashMap<Fingerprint, (usize, usize)>,
    states: Vec<State>,
}

impl<'a> Distinct<'a> {
    fn new(checker: &'a Checker<'a>) -> Distinct<'a> {
        Distinct { checker, seen: HashMap::new(), states: Vec::new() }
    }

    /// Adds the distinct states that `losses` produce at this crash point, until there are `total` states
    /// overall.
    fn fill(&mut self, point: &CrashPoint, losses: impl IntoIterator<Item = Loss>, total: usize) {
        let crash = point.files.crash();
        for loss in losses {
            if self.states.len() >= total || self.checker.is_stopped() {
                return;
            }
            let outcome = crash.outcome(&loss.picks(&crash));
            let state = State { ops: point.ops, loss };
            let lost_ops = outcome.lost_ops.len();
            match self.seen.entry(self.checker.fingerprint(&outcome.image, point.printed)) {
                Entry::Vacant(unseen) => {
                    unseen.insert((self.states.len(), lost_ops));
                    self.states.push(state);
                }
                Entry::Occupied(seen) => {
                    let (position, fewest) = seen.into_mut();
                    if lost_ops < *fewest && self.states[*position].ops == point.ops {
                        self.states[*position] = state;
                        *fewest = lost_ops;
                    }
                }
            }
        }
    }
}

/// Returns the number of ways to lose unsynced data at this crash point, saturating at `usize::MAX`.
fn combinations(point: &CrashPoint) -> usize {
    let greatest = point.files.crash().greatest_picks();
    greatest.iter().fold(1, |product: usize, pick| product.saturating_mul(pick + 1))
}

/// Returns all states, or `None` if there are too many.
fn all(recording: &Recording, checker: &Checker<'_>, max_states: usize) -> Option<Vec<State>> {
    let mut distinct = Distinct::new(checker);
    let mut budget = max_states * COMBINATIONS_PER_STATE;
    let mut replay = recording.replay();
    for ops in recording.crash_points() {
        let point = replay.until(ops);
        let count = combinations(&point);
        budget = budget.checked_sub(count)?;
        distinct.fill(&point, (0..count).map(Loss::Combination), max_states + 1);
        if distinct.states.len() > max_states || checker.is_stopped() {
            return None;
        }
    }
    Some(distinct.states)
}

fn sample(
    recording: &Recording,
    checker: &Checker<'_>,
    shares: BTreeMap<usize, usize>,
    rng: &mut ChaCha8Rng,
) -> Vec<State> {
    // If a crash point has too few distinct states to use its share, the rest goes to the next point.
    let mut distinct = Distinct::new(checker);
    let mut replay = recording.replay();
    let mut total = 0;
    for (ops, share) in shares {
        let point = replay.until(ops);
        total += share;
        let wanted = total - distinct.states.len();
        distinct.fill(&point, candidates(&point, wanted * CANDIDATES_PER_STATE, rng), total);
    }
    distinct.states
}

/// Chooses the crash points to sample, and maps each to its share of `max_states`.
fn states_per_point(
    recording: &Recording,
    groups: &[Vec<usize>],
    max_states: usize,
) -> BTreeMap<usize, usize> {
    // Each crash point gets at least one state, so only the first `max_states` points can be chosen.
    let eligible = interleave(groups.to_vec()).into_iter().take(max_states);
    let mut replay = recording.replay();
    let sizes: HashMap<usize, usize> =
        eligible.sorted().map(|ops| (ops, combinations(&replay.until(ops)).min(max_states))).collect();
    let sizes_in = |group: &[usize]| group.iter().map_while(|ops| sizes.get(ops).copied()).collect_vec();

    let groups = groups.iter().take(max_states).map(|group| (group, sizes_in(group))).collect_vec();
    let sizes_of_groups = groups.iter().map(|(_, sizes)| sizes.iter().sum()).collect_vec();
    let mut result = BTreeMap::new();
    for ((group, mut sizes), share) in groups.into_iter().zip(shares(&sizes_of_groups, max_states)) {
        let mut needed = 0;
        sizes.retain(|size| {
            let has_room = needed < share;
            needed += MIN_STATES_PER_POINT.min(*size);
            has_room
        });
        result.extend(group.iter().copied().zip(shares(&sizes, share)));
    }
    result
}

/// Divides `total` as evenly as possible, capping each share at the corresponding entry of `sizes`.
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

/// Returns about `count` candidate losses for this crash point, those likeliest to expose a bug first.
fn candidates(point: &CrashPoint, count: usize, rng: &mut ChaCha8Rng) -> Vec<Loss> {
    let mut singles = Vec::new();
    for (choice, greatest) in point.files.crash().greatest_picks().into_iter().enumerate() {
        singles.push(Loss::Single { choice, pick: 0 });
        if greatest > 1 {
            singles.push(Loss::Single { choice, pick: greatest - 1 });
        }
    }
    singles.shuffle(rng);

    // Start with the two extremes. If there are few combinations, add the single losses and then every
    // combination, instead of sampling.
    let mut losses = vec![Loss::Drawn(Pattern::Everything, 0), Loss::Drawn(Pattern::Nothing, 0)];
    let combinations = combinations(point);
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
