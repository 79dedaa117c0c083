//! Sends scenarios to the workers, and watches for hangs.

use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::{Duration, Instant};
use std::{mem, thread};

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::barrier::lock;
use super::failure::Cause;
use super::panics;
use super::rounds::{self, Log};
use super::scenario::Scenario;
use super::worker::{Activity, IDLE, Shared, Subject, Worker};
use crate::testkit::Model;

/// The shortest interval between checks on the workers. It is deliberately tiny: if no core is spare, each
/// wakeup preempts a worker at a random instruction. That exposes races in which one thread must stall while
/// another completes several operations.
const MIN_POLL: Duration = Duration::from_micros(1);
/// The longest polling interval. Also caps how much one poll counts toward the hang timeout, so that a
/// suspended or starved process isn't reported as hung.
const MAX_POLL: Duration = Duration::from_millis(20);

/// The worker threads of one stress test. They are never joined, because a worker may hang. Workers that
/// aren't hung exit when the pool is dropped.
pub(super) struct Pool<T, Op, Ret> {
    shared: Arc<Shared<T, Op, Ret>>,
    jobs: Vec<SyncSender<Arc<Scenario<Op>>>>,
    logs: Receiver<Log<Ret>>,
    hang_timeout: Duration,
    is_stuck: bool,
    /// The latest reason why the model found a round inconclusive.
    pub inconclusive_reason: Option<String>,
}

impl<T, Op, Ret> Pool<T, Op, Ret>
where
    T: Send + Sync + 'static,
    Op: Clone + Send + Sync + 'static,
    Ret: Clone + Eq + Hash + Send + 'static,
{
    pub(super) fn new(
        subject: Subject<T, Op, Ret>,
        threads: usize,
        seed: u64,
        hang_timeout: Duration,
    ) -> Self {
        let shared = Arc::new(Shared::new(subject, threads));
        let panic_counter = Arc::default();
        let (log_sender, logs) = mpsc::sync_channel(threads);
        let mut jobs = Vec::new();
        for thread in 0..threads {
            let (job_sender, scenarios) = mpsc::sync_channel::<Arc<Scenario<Op>>>(1);
            jobs.push(job_sender);
            let worker = Worker { shared: Arc::clone(&shared), thread };
            let panic_counter = Arc::clone(&panic_counter);
            let log_sender = log_sender.clone();
            thread::spawn(move || {
                panics::register_worker(panic_counter);
                let mut rng = ChaCha8Rng::seed_from_u64(seed ^ thread as u64);
                scenarios
                    .iter()
                    .try_for_each(|scenario| log_sender.send(worker.run_batch(&scenario, &mut rng)?).ok());
            });
        }
        Pool { shared, jobs, logs, hang_timeout, is_stuck: false, inconclusive_reason: None }
    }

    /// True if a worker hangs. The pool can't run another batch then.
    pub(super) fn is_stuck(&self) -> bool {
        self.is_stuck
    }

    /// Runs `scenario` repeatedly and checks the results. Returns the number of runs in which threads really
    /// ran in parallel.
    pub(super) fn test(
        &mut self,
        scenario: &Arc<Scenario<Op>>,
        model: &Model<Op, Ret>,
    ) -> Result<u64, Cause<Ret>> {
        for sender in &self.jobs {
            sender.send(Arc::clone(scenario)).expect("workers outlive the pool");
        }
        let logs = self.collect_logs();
        if logs.is_err() {
            self.is_stuck = true;
            self.shared.barrier.close();
        }

        // A panic can make other threads panic or hang, so the first panic is the cause.
        let panics = mem::take(&mut *lock(&self.shared.panics));
        if let Some((activity, panic)) = panics.into_iter().min_by_key(|(_, panic)| panic.number) {
            return Err(Cause::Panic(activity, panic.message));
        }
        rounds::check(scenario, &logs?, model, &mut self.inconclusive_reason)
    }

    fn collect_logs(&self) -> Result<Vec<Log<Ret>>, Cause<Ret>> {
        let mut logs = Vec::new();
        let mut last_progress = (0, Vec::new());
        let mut stalled = Duration::ZERO;
        while logs.len() < self.jobs.len() {
            let started = Instant::now();
            match self.logs.recv_timeout(stalled.clamp(MIN_POLL, MAX_POLL)) {
                Ok(log) => logs.push(log),
                Err(error) => assert_eq!(error, RecvTimeoutError::Timeout, "workers outlive the pool"),
            }

            // Count time toward a hang only while a worker is inside the code under test and nothing
            // progresses. A worker that is slow anywhere else is just waiting for a core.
            let activities = self.shared.activities.iter().map(|activity| activity.0.load(Relaxed));
            let running: Vec<Activity> = activities.filter(|&activity| activity != IDLE).collect();
            let arrivals = self.shared.barrier.arrivals();
            if running.is_empty() || arrivals != last_progress.0 || running != last_progress.1 {
                last_progress = (arrivals, running);
                stalled = Duration::ZERO;
                continue;
            }
            stalled += started.elapsed().min(MAX_POLL);
            if stalled >= self.hang_timeout {
                return Err(Cause::Hang(running, self.hang_timeout));
            }
        }
        Ok(logs)
    }
}
