//! Provokes races by running many short scenarios on real threads, like Lincheck's stress mode.
//!
//! A *scenario* says which operations each thread executes. A *round* runs it once on a new object, and a
//! *batch* repeats it with different timing. Short scenarios are quick to check and easy to read.
//!
//! We don't control the scheduler, so correct results mean little unless the threads really ran in parallel.
//! A test therefore passes after a number of overlaps, not after a period of time. A busy machine makes it
//! slower or inconclusive, but doesn't lower that number. See `rounds.rs` for what counts as an overlap.

mod barrier;
mod failure;
mod panics;
mod pool;
mod rounds;
mod scenario;
mod worker;

use std::fmt::{self, Debug};
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use self::pool::Pool;
use self::scenario::Scenario;
use self::worker::Subject;
use super::Model;

/// The minimum number of scenarios that a test runs, time permitting, even if it reaches `min_overlaps`
/// sooner.
const MIN_SCENARIOS: u64 = 100;
const MAX_THREADS: usize = 8;

/// A test that looks for races in a concurrent type, and reduces a failure to a few operations.
///
/// ```
/// use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
///
/// use checker::testkit::{Model, Stress};
///
/// #[derive(Clone, Debug, PartialEq, Eq, Hash)]
/// enum Op {
///     Swap(u32),
///     Load,
/// }
///
/// let model = Model::new(0, |state, op| match *op {
///     Op::Swap(value) => std::mem::replace(state, value),
///     Op::Load => *state,
/// });
/// let operations = |value| [Op::Swap(value), Op::Load];
/// Stress::new(AtomicU32::default, operations, |cell, op| match *op {
///     Op::Swap(value) => cell.swap(value, SeqCst),
///     Op::Load => cell.load(SeqCst),
/// })
/// # .min_overlaps(0).time_limit(std::time::Duration::from_millis(100))
/// .run(&model);
/// ```
///
/// Each scenario has up to four sequential operations, then two to five on each thread, and then up to two
/// more sequential ones. To test a larger state, fill both the new object and the model's initial state.
///
/// Recording synchronizes the threads between operations, which can hide a memory ordering that is too weak.
#[must_use = "call `run` to start the test"]
pub struct Stress<T, Op, Ret> {
    subject: Subject<T, Op, Ret>,
    operations: Box<dyn Fn(u32) -> Vec<Op>>,
    threads: usize,
    seed: u64,
    min_overlaps: u64,
    time_limit: Duration,
    hang_timeout: Duration,
}

impl<T, Op, Ret> Stress<T, Op, Ret>
where
    T: Send + Sync + 'static,
    Op: Clone + Debug + Send + Sync + 'static,
    Ret: Clone + Debug + Eq + Hash + Send + 'static,
{
    /// Creates a test from three functions.
    ///
    /// - `constructor` creates an object in the model's initial state. Only one object exists at a time.
    /// - `operations` lists the operations to choose from. Its argument is a random number from 1 to 99, for
    ///   use as a key or a value. Half of the scenarios have unique numbers, and the others repeat 1, 2
    ///   and 3.
    /// - `execute` calls the object. It must not wait for a later operation, so use `try_recv` instead of
    ///   `recv`.
    ///
    /// The bounds include `'static` because a thread that hangs outlives the test.
    pub fn new<Ops: IntoIterator<Item = Op>>(
        constructor: impl Fn() -> T + Send + Sync + 'static,
        operations: impl Fn(u32) -> Ops + 'static,
        execute: impl Fn(&T, &Op) -> Ret + Send + Sync + 'static,
    ) -> Self {
        Stress {
            subject: Subject { constructor: Box::new(constructor), execute: Box::new(execute) },
            operations: Box::new(move |value| operations(value).into_iter().collect()),
            threads: 2,
            seed: RandomState::new().hash_one(()),
            min_overlaps: 100_000,
            time_limit: Duration::from_secs(30),
            hang_timeout: Duration::from_secs(10),
        }
    }

    /// Sets the number of threads, from 2 to 8. The default is 2. With more threads than cores, overlaps are
    /// rare.
    #[track_caller]
    pub fn threads(mut self, threads: usize) -> Self {
        assert!((2..=MAX_THREADS).contains(&threads), "a stress test needs 2 to {MAX_THREADS} threads");
        self.threads = threads;
        self
    }

    /// Sets the seed, which is random by default. A seed repeats the scenarios, but not the timing of the
    /// threads.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Sets how many overlaps the test needs to pass. The default is 100,000, and a higher number finds rarer
    /// races.
    ///
    /// An overlap is a run of a scenario in which two threads started their calls at almost the same instant,
    /// on different cores. With 0, the test can pass without any concurrency.
    ///
    /// The count is a total, so a particular pair of operations may never overlap. Raise it if you list many
    /// operations.
    pub fn min_overlaps(mut self, overlaps: u64) -> Self {
        self.min_overlaps = overlaps;
        self
    }

    /// Sets how long to look for a failure. The default is 30 seconds. Reducing a failure may take as long
    /// again.
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Sets how long the threads may make no progress before the test reports a hang. The default is 10
    /// seconds.
    pub fn hang_timeout(mut self, timeout: Duration) -> Self {
        self.hang_timeout = timeout;
        self
    }

    /// Runs the test. The stress tests of a process run one at a time.
    ///
    /// This wraps the process's panic hook, so that the test's threads print only their first panic.
    ///
    /// # Panics
    ///
    /// Panics if the results aren't linearizable, or if a call panics or hangs. The message has the scenario
    /// and the seed. Also panics if the test is inconclusive, because it had too few overlaps within the time
    /// limit. A scenario that hangs isn't reduced.
    #[track_caller]
    #[expect(clippy::print_stderr, reason = "the test runner captures the summary")]
    pub fn run(self, model: &Model<Op, Ret>) {
        // Run one stress test at a time. Cargo runs tests in parallel, and they would compete for the cores.
        static RUNNING: Mutex<()> = Mutex::new(());
        let _guard = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);

        let Stress { seed, min_overlaps, time_limit, .. } = self;
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut pool = Pool::new(self.subject, self.threads, seed, self.hang_timeout);
        let seed_hint = format!("To generate the same scenarios again, add `.seed({seed})`.");

        let started = Instant::now();
        let mut overlaps = 0;
        let mut scenarios = 0;
        while overlaps < min_overlaps || scenarios < MIN_SCENARIOS {
            let scenario = Arc::new(Scenario::generate(&self.operations, self.threads, &mut rng));
            match pool.test(&scenario, model) {
                Ok(count) => overlaps += count,
                Err(cause) => {
                    let (scenario, cause) = failure::reduce(scenario, cause, time_limit, |candidate| {
                        (!pool.is_stuck()).then(|| pool.test(candidate, model))
                    });
                    panic!("{}\n{seed_hint}", cause.describe(&scenario, model));
                }
            }
            scenarios += 1;
            if started.elapsed() >= time_limit {
                break;
            }
        }
        // If some scenarios were inconclusive, say why. The hint about idle cores doesn't help in that case.
        let model_hint = match &pool.inconclusive_reason {
            Some(reason) => format!("  hint: some scenarios didn't count: {reason}\n"),
            None => String::new(),
        };
        assert!(
            overlaps >= min_overlaps,
            "the stress test is inconclusive: it had {overlaps} of {min_overlaps} overlaps after {time_limit:?}\n  \
             hint: give each thread an idle core (try `--test-threads=1`), or raise `Stress::time_limit`\n  \
             hint: if the operations are slow, lower `Stress::min_overlaps`\n{model_hint}{seed_hint}"
        );
        eprintln!("the stress test passed: {scenarios} scenarios, {overlaps} overlaps, seed {seed}");
    }
}

impl<T, Op, Ret> Debug for Stress<T, Op, Ret> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stress").field("seed", &self.seed).finish_non_exhaustive()
    }
}
