//! Executes scenarios. All code under test runs here, so that the test's own thread can report a hang.
//!
//! A worker increments a shared counter before and after each call. If one call's completion has a lower
//! timestamp than another's invocation, it really happened first. Contention for the counter staggers the
//! threads, so each one waits for a random time *after* its first timestamp. That only widens an interval,
//! and can't cause a false alarm.

use std::hint::black_box;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::barrier::{Barrier, lock};
use super::panics::{self, Panic};
use super::rounds::{Call, Log, Start};
use super::scenario::{Part, Scenario};

const BATCH_ROUNDS: usize = 1024;
/// The time after which a batch starts no more rounds, so that slow operations leave time for other
/// scenarios.
const BATCH_TIME: Duration = Duration::from_millis(10);
/// A thread delays its first call by a random number of spin iterations, below `2^MAX_JITTER_BITS`.
const MAX_JITTER_BITS: u32 = 10;

/// The code that a worker is running: the index of an operation, or one of the constants below. It fits in an
/// atomic.
pub(super) type Activity = usize;
pub(super) const IDLE: Activity = usize::MAX;
pub(super) const CONSTRUCTING: Activity = usize::MAX - 1;
pub(super) const DROPPING: Activity = usize::MAX - 2;

type Execute<T, Op, Ret> = dyn Fn(&T, &Op) -> Ret + Send + Sync;

/// The code under test.
pub(super) struct Subject<T, Op, Ret> {
    pub constructor: Box<dyn Fn() -> T + Send + Sync>,
    pub execute: Box<Execute<T, Op, Ret>>,
}

/// A value with its own cache line.
#[repr(align(128))]
pub(super) struct Padded<T>(pub T);

pub(super) struct Shared<T, Op, Ret> {
    subject: Subject<T, Op, Ret>,
    /// The instance of the type under test that the current round uses. `None` tells the workers that the
    /// batch is over.
    object: Mutex<Option<Arc<T>>>,
    clock: Padded<AtomicU64>,
    pub barrier: Barrier,
    pub activities: Vec<Padded<AtomicUsize>>,
    pub panics: Mutex<Vec<(Activity, Panic)>>,
}

impl<T, Op, Ret> Shared<T, Op, Ret> {
    pub(super) fn new(subject: Subject<T, Op, Ret>, threads: usize) -> Self {
        Shared {
            subject,
            object: Mutex::new(None),
            clock: Padded(AtomicU64::new(0)),
            barrier: Barrier::new(threads),
            activities: (0..threads).map(|_| Padded(AtomicUsize::new(IDLE))).collect(),
            panics: Mutex::default(),
        }
    }
}

pub(super) struct Worker<T, Op, Ret> {
    pub shared: Arc<Shared<T, Op, Ret>>,
    pub thread: usize,
}

impl<T, Op, Ret> Worker<T, Op, Ret> {
    /// Runs this thread's share of a batch. Returns `None` if the test has ended because of a hang.
    pub(super) fn run_batch(&self, scenario: &Scenario<Op>, rng: &mut ChaCha8Rng) -> Option<Log<Ret>> {
        let shared = &*self.shared;
        let [prefix, concurrent, suffix] =
            [Part::Prefix, Part::Thread(self.thread), Part::Suffix].map(|part| {
                let ops = scenario.ops.iter().enumerate().filter(|(_, op)| op.0 == part);
                ops.map(|(index, (_, op))| (index, op)).collect::<Vec<_>>()
            });
        let is_leader = self.thread == 0;
        let mut log =
            Log { calls: Vec::with_capacity(BATCH_ROUNDS * scenario.ops.len()), starts: Vec::new() };
        let started = Instant::now();
        loop {
            let rounds = log.starts.len();
            if is_leader && (rounds == 0 || (rounds < BATCH_ROUNDS && started.elapsed() < BATCH_TIME)) {
                let object = self.set_up(&prefix, &mut log);
                *lock(&shared.object) = object;
            }
            shared.barrier.wait()?;
            let Some(object) = lock(&shared.object).clone() else { return Some(log) };

            // Sample the start delay on a log scale, because we don't know how long an operation takes.
            let jitter_bits = rng.random_range(0..=MAX_JITTER_BITS);
            let jitter = rng.random_range(0..1 << jitter_bits);

            // Wait again so that all threads start together. A thread that slept at the first barrier left it
            // late.
            shared.barrier.wait()?;
            let start = self.execute(&object, &concurrent, jitter, &mut log);
            log.starts.push(start);
            drop(object);
            shared.barrier.wait()?;

            if is_leader {
                let object = lock(&shared.object).take().expect("the round has an object");
                if !self.has_panicked() {
                    self.execute(&object, &suffix, 0, &mut log);
                }
                self.guard(DROPPING, || drop(object));
            }
        }
    }

    /// Creates a new object under test, and runs the scenario's sequential prefix on it. Returns `None` if
    /// anything in this batch has panicked.
    fn set_up(&self, prefix: &[(usize, &Op)], log: &mut Log<Ret>) -> Option<Arc<T>> {
        if self.has_panicked() {
            return None;
        }
        self.shared.clock.0.store(0, SeqCst);
        let object = Arc::new(self.guard(CONSTRUCTING, &self.shared.subject.constructor)?);
        self.execute(&object, prefix, 0, log);
        if self.has_panicked() {
            self.guard(DROPPING, || drop(object));
            return None;
        }
        Some(object)
    }

    /// Executes `ops` back to back after `jitter` spin iterations, and returns the timing of the first call.
    /// Returns `None` if `ops` is empty or a call panics.
    fn execute(&self, object: &T, ops: &[(usize, &Op)], jitter: u32, log: &mut Log<Ret>) -> Option<Start> {
        let clock = &self.shared.clock.0;
        let activity = &self.shared.activities[self.thread].0;
        self.guard(ops.first()?.0, || {
            let call = log.calls.len();
            let mut invoked = clock.fetch_add(2, SeqCst);
            for iteration in 0..jitter {
                black_box(iteration);
            }
            let time = Instant::now();
            for &(index, op) in ops {
                activity.store(index, Relaxed);
                let result = (self.shared.subject.execute)(object, op);
                // Reserve two timestamps in one atomic add, for this completion and the next invocation, to
                // shorten the delay between calls.
                let completed = clock.fetch_add(2, SeqCst);
                log.calls.push(Call { index, invoked, completed, result });
                invoked = completed + 1;
            }
            Start { time, interval: log.calls[call].invoked..log.calls[call].completed }
        })
    }

    /// Runs code under test, and records what is needed to report a panic or a hang in it.
    fn guard<R>(&self, first: Activity, call: impl FnOnce() -> R) -> Option<R> {
        let activity = &self.shared.activities[self.thread].0;
        activity.store(first, Relaxed);
        let result = panics::catch(call);
        let last = activity.swap(IDLE, Relaxed);
        result.map_err(|panic| lock(&self.shared.panics).push((last, panic))).ok()
    }

    fn has_panicked(&self) -> bool {
        !lock(&self.shared.panics).is_empty()
    }
}
