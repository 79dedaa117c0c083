//! Random walks, which go much deeper than an exhaustive search but prove nothing.
//!
//! Copying a shard and then replacing its primary takes more than twenty steps, and some bugs need that to
//! happen twice. Each walk samples its own budget and step weights, so an event that is common in one walk is
//! rare in another, and some nodes receive messages late. A failing path is reduced by removing steps for as
//! long as it still fails.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft::Bugs;
use stateright::Model as _;

use super::profile::{Budget, Profile};
use super::state::State;
use super::step::Step;
use super::{CacheModel, CacheViolation};
use crate::search::Limits;

/// The combined result of many random walks through the model.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Walks {
    /// The number of random walks that were run.
    pub paths: u64,
    /// The total number of steps in all paths.
    pub(crate) steps: u64,
    /// The total duration of the walks.
    pub(crate) took: Duration,
    /// The failure, if one was found.
    pub found: Option<Finding>,
}

/// A path that ends in a failure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The profile in which the path was found.
    pub(crate) profile: Profile,
    /// The steps that lead to the failure.
    pub(crate) path: Vec<Step>,
    /// The property violation.
    pub(crate) failure: CacheViolation,
}

/// The base profile for all walks. Each walk samples its own budget.
const START: Profile = Profile {
    name: "walks",
    description: "random paths",
    shards: 2,
    expires: false,
    ends_any_time: false,
    forces: false,
    setup: "",
    budget: Budget {
        passes: 0,
        writes: 0,
        changes: 0,
        copies: 0,
        handovers: 0,
        restarts: 0,
        beats: 0,
        expiries: 0,
        repeats: 0,
    },
    must_reach: &[],
};

/// Runs random walks, generated from `seed`. Each thread continues until it finds a failure or reaches a
/// limit.
pub fn walk(bugs: Bugs, seed: u64, limits: Limits<'_>) -> Walks {
    let started = Instant::now();
    let threads = u64::try_from(limits.threads.max(1)).unwrap_or(1);
    let work = |first: u64| {
        let (mut paths, mut steps, mut found) = (0, 0, None);
        let mut number = first;
        while found.is_none()
            && !limits.stop.load(Ordering::Relaxed)
            && limits.time.is_none_or(|time| started.elapsed() < time)
            && limits.states.is_none_or(|max| steps * threads < max)
        {
            let (length, finding) = one(bugs, seed, number);
            paths += 1;
            steps += length;
            found = finding.map(|finding| (number, finding));
            number += threads;
        }
        (paths, steps, found)
    };
    let all: Vec<_> = std::thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> = (0..threads).map(|first| scope.spawn(move || work(first))).collect();
        threads.into_iter().map(|thread| thread.join().expect("panics of the core are caught")).collect()
    });
    let found = all.iter().filter_map(|(_, _, found)| found.clone()).min_by_key(|(number, _)| *number);
    Walks {
        paths: all.iter().map(|(paths, _, _)| paths).sum(),
        steps: all.iter().map(|(_, steps, _)| steps).sum(),
        took: started.elapsed(),
        found: found.map(|(_, finding)| shorten(bugs, finding)),
    }
}

/// Replays `path`, skipping steps that aren't enabled. Returns the steps taken, and any failure from those
/// steps or from the liveness check that follows.
pub fn replay(profile: Profile, bugs: Bugs, path: &[Step]) -> (Vec<Step>, Option<CacheViolation>) {
    let model = CacheModel::new(profile, bugs);
    let mut state = model.init_states().remove(0);
    let mut taken = Vec::new();
    for step in path {
        let mut possible = Vec::new();
        model.actions(&state, &mut possible);
        if possible.contains(step) {
            state = model.next_state(&state, *step).expect("a possible step leads somewhere");
            taken.push(*step);
        }
    }
    (taken, failure(&model, state))
}

fn failure(model: &CacheModel, mut state: State) -> Option<CacheViolation> {
    if state.failure.is_none() {
        model.calm_phase(&mut state);
    }
    state.failure.map(|failure| (*failure).clone())
}

fn shorten(bugs: Bugs, finding: Finding) -> Finding {
    let mut best = finding;
    let mut size = best.path.len().div_ceil(2);
    while size > 0 {
        let mut from = 0;
        while from < best.path.len() {
            let mut path = best.path.clone();
            path.drain(from..(from + size).min(path.len()));
            match replay(best.profile, bugs, &path) {
                (path, Some(failure)) if path.len() < best.path.len() => {
                    best = Finding { path, failure, ..best }
                }
                _ => from += size,
            }
        }
        size /= 2;
    }
    best
}

/// A xorshift pseudorandom number generator.
struct Random(u64);

impl Random {
    fn for_walk(seed: u64, number: u64) -> Random {
        // The lowest bit is always set, because xorshift needs a nonzero state. Scramble even seeds, which
        // would otherwise repeat the walks of the next odd seed.
        let scramble = if seed.is_multiple_of(2) { 0x9e37_79b9_7f4a_7c15 } else { 0 };
        Random((seed ^ scramble ^ number.wrapping_mul(0xd134_2543_de82_ef95)) | 1)
    }

    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        let number = self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33;
        usize::try_from(number).unwrap_or(0) % limit
    }

    fn up_to(&mut self, max: usize) -> u8 {
        u8::try_from(self.below(max + 1)).unwrap_or(u8::MAX)
    }
}

/// The relative probability of each kind of step, indexed by [`kind`].
const WEIGHTS: [usize; 8] = [16, 34, 16, 14, 4, 6, 6, 5];

fn kind(step: &Step) -> usize {
    match step {
        Step::Learn(_) | Step::LearnNewest(_) => 0,
        Step::Arrive(..) => 1,
        Step::Ask(..) => 2,
        Step::Copy(..) | Step::Add(..) | Step::ProposeHandover(..) | Step::Repeat(_) => 3,
        Step::HandOver(..) | Step::GiveUp(..) | Step::Beat(_) | Step::Expire(_) => 4,
        Step::Commit(_) => 5,
        Step::Change(..) | Step::CommitTwice(_) | Step::Lose(_) => 6,
        Step::Restart(_) | Step::Register(_) | Step::Rest | Step::RestExcept(..) => 7,
    }
}

fn one(bugs: Bugs, seed: u64, number: u64) -> (u64, Option<Finding>) {
    let mut random = Random::for_walk(seed, number);
    random.below(2);
    let budget = Budget {
        passes: 3 + random.up_to(10),
        writes: 2 + random.up_to(8),
        changes: 1 + random.up_to(7),
        copies: random.up_to(5),
        handovers: random.up_to(3),
        restarts: random.up_to(3),
        beats: random.up_to(6),
        expiries: random.up_to(3),
        repeats: random.up_to(3),
    };
    let forces = number.is_multiple_of(4);
    let profile =
        Profile { shards: 1 + random.below(2), expires: random.below(3) == 0, forces, budget, ..START };
    let weights = WEIGHTS.map(|weight| weight * [1, 2, 4, 12][random.below(4)]);
    // Pick two bitmasks of slow nodes: those that receive messages late, and those that receive shard maps
    // late.
    let slow = [0, 1].map(|_| random.below(8) & random.below(8));
    let model = CacheModel::new(profile, bugs);
    let mut state = model.init_states().remove(0);
    let (mut path, mut possible) = (Vec::new(), Vec::new());
    let length = 20 + random.below(160);
    let mut idle = 0;
    while path.len() < length && state.failure.is_none() {
        possible.clear();
        model.actions(&state, &mut possible);
        let open: Vec<usize> =
            (0..WEIGHTS.len()).filter(|other| possible.iter().any(|step| kind(step) == *other)).collect();
        let total: usize = open.iter().map(|kind| weights[*kind]).sum();
        if total == 0 {
            break;
        }
        let mut at = random.below(total);
        let chosen = open.into_iter().find(|kind| {
            let is_here = at < weights[*kind];
            at = at.saturating_sub(weights[*kind]);
            is_here
        });
        let of_kind: Vec<Step> = possible.iter().copied().filter(|step| Some(kind(step)) == chosen).collect();
        let step = of_kind[random.below(of_kind.len())];
        let is_delayed = match step {
            Step::Arrive(_, to) => slow[0] >> (to.0 - 1) & 1 == 1,
            Step::Learn(node) | Step::LearnNewest(node) => slow[1] >> (node.0 - 1) & 1 == 1,
            _ => false,
        };
        if is_delayed && random.below(12) > 0 && idle < 200 {
            idle += 1;
            continue;
        }
        idle = 0;
        state = model.next_state(&state, step).expect("a possible step leads somewhere");
        path.push(step);
    }
    let steps = path.len() as u64;
    let found = failure(&model, state).map(|failure| Finding { profile, path, failure });
    (steps, found)
}

#[cfg(test)]
mod tests {
    use super::Random;

    #[test]
    fn adjacent_seeds_give_different_walks() {
        for seed in 0..4 {
            assert_ne!(Random::for_walk(seed, 0).0, Random::for_walk(seed + 1, 0).0);
        }
    }
}
