//! A parallel breadth-first search of a model's states. Each *level* holds the states at one distance from
//! the initial state.
//!
//! `stateright` has its own searches, and the explorer uses one of them. This search adds three things that
//! version 0.31 lacks:
//!
//! - *A deterministic shortest path.* In `stateright`, some threads can run ahead, so the first violation
//!   found may not be the nearest. Here, all threads finish a level before the next begins, and each state
//!   keeps the parent with the smallest fingerprint.
//! - *Low memory use.* `stateright` stores a path with each queued state. Here, a visited state costs 16
//!   bytes: its fingerprint and most of its parent's, which is enough to reconstruct the path.
//! - *Reported limits.* A search that stops early says why, and doesn't count as valid.
//!
//! It accepts any `stateright::Model`, and a test compares the two searches.
//!
//! States with the same 64-bit fingerprint are treated as equal. With a hundred million states, about one
//! search in four thousand has a collision.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use stateright::{Expectation, Model};

use crate::intern::Mixer;

/// The thread count for a search, and the conditions that stop it early.
#[derive(Clone, Copy, Debug)]
pub struct Limits<'a> {
    /// The number of threads.
    pub threads: usize,
    /// The time limit.
    pub time: Option<Duration>,
    /// The maximum number of distinct states.
    pub states: Option<u64>,
    /// Set to true to end the search.
    pub stop: &'a AtomicBool,
}

/// A flag that is never set: the search is not interrupted.
pub(crate) static NEVER_STOP: AtomicBool = AtomicBool::new(false);

impl Default for Limits<'_> {
    fn default() -> Self {
        Limits { threads: 1, time: None, states: None, stop: &NEVER_STOP }
    }
}

/// The progress of a search.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Figures {
    /// The number of distinct states.
    pub unique: u64,
    /// The number of transitions taken, including those that led to already visited states.
    pub generated: u64,
    /// The greatest distance from the initial state reached so far, in steps.
    pub depth: usize,
    /// The greatest number of states at any one search depth.
    pub(crate) widest: usize,
}

/// Why a search ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SearchOutcome<A> {
    /// All states were visited.
    Exhausted,
    /// A property is violated after these steps, which form a shortest counterexample.
    Broken(Vec<A>),
    /// A limit was reached.
    Stopped(Limit),
}

/// The reason that a search stopped early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Limit {
    /// The time limit was reached.
    Time,
    /// The state limit was reached.
    States,
    /// The stop flag was set.
    Interrupted,
}

/// A hasher for keys that are already fingerprints.
#[derive(Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("fingerprints are numbers");
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = number;
    }
}

fn fingerprint(state: &impl Hash) -> u64 {
    let mut mixer = Mixer::default();
    state.hash(&mut mixer);
    mixer.finish()
}

/// The mask for the low bits of a [`Parent`], which hold the child state's search depth.
const LEVEL: u64 = 0xff;

/// A link from a state to its predecessor. It holds the predecessor's fingerprint, with the low 8 bits
/// replaced by the state's own search depth.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Parent(u64);

impl Parent {
    fn new(before: u64, level: usize) -> Parent {
        assert!(level as u64 <= LEVEL, "budgets limit the length of paths");
        Parent(before & !LEVEL | level as u64)
    }

    fn level(self) -> u64 {
        self.0 & LEVEL
    }
}

const SHARDS: usize = 256;

/// All states that were visited.
struct Visited(Vec<Mutex<HashMap<u64, Parent, BuildHasherDefault<IdentityHasher>>>>);

impl Visited {
    fn new() -> Visited {
        Visited((0..SHARDS).map(|_| Mutex::default()).collect())
    }

    fn shard(&self, state: u64) -> &Mutex<HashMap<u64, Parent, BuildHasherDefault<IdentityHasher>>> {
        &self.0[(state >> 32) as usize % SHARDS]
    }

    /// Marks a state as visited, and returns true if it is new. If the state was already reached at the same
    /// depth, keeps the parent with the smaller fingerprint, so that paths don't depend on thread timing.
    fn enter(&self, state: u64, from: Parent) -> bool {
        let mut shard = self.shard(state).lock().unwrap_or_else(PoisonError::into_inner);
        match shard.entry(state) {
            Entry::Vacant(free) => {
                free.insert(from);
                true
            }
            Entry::Occupied(mut known) => {
                if known.get().level() == from.level() && from < *known.get() {
                    known.insert(from);
                }
                false
            }
        }
    }

    fn from(&self, state: u64) -> Option<Parent> {
        self.shard(state).lock().unwrap_or_else(PoisonError::into_inner).get(&state).copied()
    }
}

/// A search in progress.
struct Search<'a, M: Model> {
    model: &'a M,
    limits: Limits<'a>,
    started: Instant,
    visited: Visited,
    unique: AtomicU64,
    generated: AtomicU64,
    depth: AtomicUsize,
    widest: AtomicUsize,
}

/// One thread's results from expanding its share of the current frontier.
struct LevelPart<S> {
    next: Vec<S>,
    /// Fingerprints of the states in which a property does not hold.
    broken: Vec<u64>,
}

/// How many states a thread takes at a time.
const CHUNK: usize = 256;

/// Visits every state of `model`, and reports progress periodically.
pub fn search<M>(
    model: &M,
    limits: Limits<'_>,
    progress: &(dyn Fn(Figures) + Sync),
) -> (SearchOutcome<M::Action>, Figures)
where
    M: Model + Sync,
    M::State: Clone + Hash + Send + Sync,
    M::Action: Clone,
{
    let search = Search {
        model,
        limits,
        started: Instant::now(),
        visited: Visited::new(),
        unique: AtomicU64::new(0),
        generated: AtomicU64::new(0),
        depth: AtomicUsize::new(0),
        widest: AtomicUsize::new(0),
    };
    let outcome = search.run(progress);
    (outcome, search.figures())
}

impl<M> Search<'_, M>
where
    M: Model + Sync,
    M::State: Clone + Hash + Send + Sync,
    M::Action: Clone,
{
    fn figures(&self) -> Figures {
        Figures {
            unique: self.unique.load(Ordering::Relaxed),
            generated: self.generated.load(Ordering::Relaxed),
            depth: self.depth.load(Ordering::Relaxed),
            widest: self.widest.load(Ordering::Relaxed),
        }
    }

    fn run(&self, progress: &(dyn Fn(Figures) + Sync)) -> SearchOutcome<M::Action> {
        let mut frontier = Vec::new();
        let mut broken = Vec::new();
        for state in self.model.init_states() {
            let print = fingerprint(&state);
            if self.visited.enter(print, Parent::new(0, 0)) {
                self.unique.fetch_add(1, Ordering::Relaxed);
                self.check_properties(&state, print, &mut broken);
                frontier.push(state);
            }
        }
        while broken.is_empty() && !frontier.is_empty() {
            self.widest.fetch_max(frontier.len(), Ordering::Relaxed);
            let shares = self.level(&frontier, progress);
            let enough = self.reached();
            frontier.clear();
            for share in shares {
                frontier.extend(share.next);
                broken.extend(share.broken);
            }
            if !frontier.is_empty() {
                self.depth.fetch_add(1, Ordering::Relaxed);
            }
            // Report the limit only if no violation was found. A violation counts even if the level was cut
            // short.
            if let (Some(limit), true) = (enough, broken.is_empty()) {
                return SearchOutcome::Stopped(limit);
            }
        }
        match broken.into_iter().min() {
            Some(state) => SearchOutcome::Broken(self.path(state)),
            None => SearchOutcome::Exhausted,
        }
    }

    /// Visits all successors of the states in `frontier`.
    fn level(&self, frontier: &[M::State], progress: &(dyn Fn(Figures) + Sync)) -> Vec<LevelPart<M::State>> {
        let next = AtomicUsize::new(0);
        let work = |first: bool| {
            let mut share = LevelPart { next: Vec::new(), broken: Vec::new() };
            loop {
                let from = next.fetch_add(CHUNK, Ordering::Relaxed);
                if from >= frontier.len() || self.reached().is_some() {
                    return share;
                }
                for state in &frontier[from..frontier.len().min(from + CHUNK)] {
                    self.expand(state, &mut share);
                }
                if first {
                    progress(self.figures());
                }
            }
        };
        let threads = self.limits.threads.min(frontier.len().div_ceil(CHUNK));
        if threads <= 1 {
            return vec![work(true)];
        }
        thread::scope(|scope| {
            let others: Vec<_> = (1..threads).map(|_| scope.spawn(|| work(false))).collect();
            let own = work(true);
            let join = |other: thread::ScopedJoinHandle<'_, _>| {
                other.join().unwrap_or_else(|panicked| std::panic::resume_unwind(panicked))
            };
            std::iter::once(own).chain(others.into_iter().map(join)).collect()
        })
    }

    fn expand(&self, state: &M::State, share: &mut LevelPart<M::State>) {
        let before = fingerprint(state);
        let level = self.depth.load(Ordering::Relaxed) + 1;
        let mut actions = Vec::new();
        self.model.actions(state, &mut actions);
        let mut generated = 0;
        for action in actions {
            let Some(next) = self.model.next_state(state, action) else { continue };
            if !self.model.within_boundary(&next) {
                continue;
            }
            generated += 1;
            let print = fingerprint(&next);
            if self.visited.enter(print, Parent::new(before, level)) {
                self.unique.fetch_add(1, Ordering::Relaxed);
                self.check_properties(&next, print, &mut share.broken);
                share.next.push(next);
            }
        }
        self.generated.fetch_add(generated, Ordering::Relaxed);
    }

    /// Adds a state to `broken` if a property does not hold in it.
    fn check_properties(&self, state: &M::State, print: u64, broken: &mut Vec<u64>) {
        let always = |property: &stateright::Property<M>| matches!(property.expectation, Expectation::Always);
        let holds = |property: &stateright::Property<M>| (property.condition)(self.model, state);
        if self.model.properties().iter().filter(|property| always(property)).any(|property| !holds(property))
        {
            broken.push(print);
        }
    }

    fn reached(&self) -> Option<Limit> {
        let Limits { time, states, stop, .. } = self.limits;
        if stop.load(Ordering::Relaxed) {
            return Some(Limit::Interrupted);
        }
        if states.is_some_and(|max| self.unique.load(Ordering::Relaxed) >= max) {
            return Some(Limit::States);
        }
        time.is_some_and(|max| self.started.elapsed() >= max).then_some(Limit::Time)
    }

    /// The steps to a state: follows the parents back to an initial state, then repeats the steps forward.
    fn path(&self, end: u64) -> Vec<M::Action> {
        let mut prints = vec![end];
        while let Some(before) = self.before(prints[prints.len() - 1]) {
            prints.push(before);
        }
        prints.reverse();
        let states = self.model.init_states();
        let first = states.into_iter().find(|state| fingerprint(state) == prints[0]);
        let mut state = first.expect("a path begins with an initial state");
        let mut path = Vec::new();
        for print in &prints[1..] {
            let mut actions = Vec::new();
            self.model.actions(&state, &mut actions);
            let step = actions.into_iter().find_map(|action| {
                let next = self.model.next_state(&state, action.clone())?;
                (fingerprint(&next) == *print).then_some((action, next))
            });
            let (action, next) = step.expect("each state of a path follows from the one before");
            path.push(action);
            state = next;
        }
        path
    }

    /// Returns the fingerprint of a state's parent. Its low bits aren't stored, so this looks for the state
    /// in the previous level that matches the high bits.
    fn before(&self, print: u64) -> Option<u64> {
        let from = self.visited.from(print).expect("only visited states have a path");
        let level = from.level().checked_sub(1)?;
        let candidates = (0..=LEVEL).map(|last| from.0 & !LEVEL | last);
        let of_level =
            |candidate: &u64| self.visited.from(*candidate).is_some_and(|found| found.level() == level);
        candidates.into_iter().find(of_level)
    }
}
