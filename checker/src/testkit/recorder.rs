//! Records operations from many threads or tasks.
//!
//! Events are ordered by a counter behind a mutex, never by a clock. An invocation is counted before its call
//! starts, and a completion after its call returns. So if the history says that one operation ended before
//! another began, the first call really happened before the second. A delay only widens an interval, and
//! can't cause a false alarm.

use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Instant;

use history::{Attempt, History, Key, Moment, Outcome, Process};
use rustc_hash::FxHashMap;

/// A thread-safe log of operations and their results. Clones are cheap, and write to the same history.
///
/// No lock is held while the call under test runs.
#[derive(Debug)]
pub struct Recorder<Op, Ret> {
    log: Arc<Mutex<Log<Op, Ret>>>,
    key: Option<Key>,
}

#[derive(Debug)]
struct Log<Op, Ret> {
    history: History<Op, Ret>,
    started: Instant,
    next_process: u64,
    /// The process numbers that each thread can reuse. A thread that runs async tasks needs several.
    idle: FxHashMap<ThreadId, Vec<Process>>,
}

impl<Op, Ret> Log<Op, Ret> {
    fn next_moment(&mut self) -> Moment {
        let index = self.history.lines;
        self.history.lines += 1;
        Moment { index, time: self.started.elapsed().as_nanos().try_into().unwrap_or(u64::MAX) }
    }

    fn take_process(&mut self, thread: ThreadId) -> Process {
        if let Some(process) = self.idle.get_mut(&thread).and_then(Vec::pop) {
            return process;
        }
        self.next_process += 1;
        Process(self.next_process - 1)
    }
}

impl<Op, Ret> Recorder<Op, Ret> {
    /// Creates a recorder with an empty history.
    pub fn new() -> Self {
        let history = History::default();
        let log = Log { history, started: Instant::now(), next_process: 0, idle: FxHashMap::default() };
        Recorder { log: Arc::new(Mutex::new(log)), key: None }
    }

    /// Returns a clone that records its operations under `key`.
    ///
    /// Each key is checked separately against its own copy of the model, which is much faster than one model
    /// of a whole map. Two keys are the same if they display as the same string.
    #[must_use]
    pub fn for_key(&self, key: impl Display) -> Self {
        Recorder { log: Arc::clone(&self.log), key: Some(Key::new(key.to_string())) }
    }

    /// Runs `call`, and records and returns its result. If `call` panics, the outcome is unknown.
    pub fn record(&self, op: Op, call: impl FnOnce() -> Ret) -> Ret
    where
        Ret: Clone,
    {
        let pending = self.invoke(op);
        let result = call();
        pending.ok(result.clone());
        result
    }

    /// Awaits `call`, and records and returns its result. If the future is cancelled or panics, the outcome
    /// is unknown.
    ///
    /// `call` is a closure because some clients send their request as soon as they create a future. That must
    /// happen after the invocation is recorded.
    pub async fn record_async<F: IntoFuture<Output = Ret>>(&self, op: Op, call: impl FnOnce() -> F) -> Ret
    where
        Ret: Clone,
    {
        let pending = self.invoke(op);
        let result = call().await;
        pending.ok(result.clone());
        result
    }

    /// Records the start of an operation that can fail. Call this before you send the request.
    pub fn invoke(&self, op: Op) -> PendingOp<Op, Ret> {
        let thread = thread::current().id();
        let mut log = self.lock();
        let attempt = Attempt {
            process: log.take_process(thread),
            node: None,
            key: self.key.clone(),
            op,
            invoked: log.next_moment(),
            completed: None,
            outcome: Outcome::Info("still running".to_owned()),
        };
        let position = log.history.attempts.len();
        log.history.attempts.push(attempt);
        PendingOp { recorder: self.clone(), position, thread, outcome: None }
    }

    /// Returns a copy of the history so far, for all keys. Operations that are still running have an unknown
    /// outcome.
    pub fn history(&self) -> History<Op, Ret>
    where
        Op: Clone,
        Ret: Clone,
    {
        self.lock().history.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Log<Op, Ret>> {
        // Poisoning is safe to ignore: only a user's `Clone` or `Debug` can panic under the lock, and neither
        // changes the log.
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<Op, Ret> Clone for Recorder<Op, Ret> {
    fn clone(&self) -> Self {
        Recorder { log: Arc::clone(&self.log), key: self.key.clone() }
    }
}

impl<Op, Ret> Default for Recorder<Op, Ret> {
    fn default() -> Self {
        Recorder::new()
    }
}

/// An operation that was [invoked](Recorder::invoke) and has no outcome yet. Dropping it records `info`.
#[derive(Debug)]
#[must_use = "call `ok`, `fail` or `info` when the operation ends"]
pub struct PendingOp<Op, Ret> {
    recorder: Recorder<Op, Ret>,
    position: usize,
    thread: ThreadId,
    /// The outcome that `drop` will record.
    outcome: Option<Outcome<Ret>>,
}

impl<Op, Ret> PendingOp<Op, Ret> {
    /// Records that the operation took effect and returned `result`.
    pub fn ok(mut self, result: Ret) {
        self.outcome = Some(Outcome::Ok(result));
    }

    /// Records that the operation didn't take effect and never will. If in doubt, use
    /// [`info`](PendingOp::info).
    pub fn fail(mut self, error: impl Display) {
        self.outcome = Some(Outcome::Fail(error.to_string()));
    }

    /// Records an unknown outcome: the operation may take effect at any time after its invocation, or never.
    pub fn info(mut self, error: impl Display) {
        self.outcome = Some(Outcome::Info(error.to_string()));
    }
}

impl<Op, Ret> Drop for PendingOp<Op, Ret> {
    fn drop(&mut self) {
        let reason = if thread::panicking() { "panicked" } else { "cancelled" };
        let outcome = self.outcome.take().unwrap_or_else(|| Outcome::Info(reason.to_owned()));
        let log = &mut *self.recorder.lock();
        let completed = log.next_moment();
        let attempt = &mut log.history.attempts[self.position];
        attempt.completed = Some(completed);
        attempt.outcome = outcome;

        // Reuse the process number only after `ok` or `fail`. An `info` operation stays pending forever, and
        // a process can have only one pending operation.
        if !attempt.is_open() {
            log.idle.entry(self.thread).or_default().push(attempt.process);
        }
    }
}
