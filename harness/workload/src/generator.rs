//! The interface between a generator, which decides the next op, and the driver, which sends it.
//!
//! A generator is a pure state machine. The driver passes it the time and the free processes, and it returns
//! the next op. It never blocks, does I/O or reads a clock, so it works in both the runner (real time) and
//! the simulator (virtual time). The same seed and observations always produce the same ops.
//!
//! A driver follows these steps, most of which [`ClientSlots`](crate::ClientSlots) implements:
//! 1. While clients and faults are active, call [`next`](Generator::next) whenever a process becomes free, an
//!    observation arrives or the last [`Next::Wait`] expires. Record and send the op. Pass every history line
//!    to [`observe`](Generator::observe), including invocations.
//! 2. On [`Next::Done`], let open ops complete, heal all faults, and wait until the system serves requests.
//! 3. Call [`conclude`](Generator::conclude) and repeat step 1 until the next `Done`. Set a deadline, because
//!    a system that doesn't recover never responds to the final reads.
//! 4. If the workload [asks for it](Workload::outlives_all_nodes), kill and restart all nodes, and repeat
//!    step 3.
//! 5. Check how many final reads were [abandoned](Generator::given_up), because a key that was not read was
//!    not checked.

use std::fmt::Debug;
use std::time::Duration;

use checker::{Checker, Witness};
use history::{History, Key, NodeId, Observation, Operation, Outcome, Process};
use transactions::Isolation;

/// The input of a generator: the time and the free processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Now<'a> {
    /// Nanoseconds since the start of the run.
    pub time: u64,
    /// The idle processes, in ascending order. Excludes processes that are backing off after a failure or
    /// have been retired.
    pub free: &'a [Process],
}

/// A generator's instruction to its driver, which is the runner or the simulator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next<Op> {
    /// Invoke this op now.
    Invoke {
        /// One of the free processes.
        process: Process,
        /// The key or object that the op acts on.
        key: Option<Key>,
        /// The operation to invoke.
        op: Op,
    },
    /// No op is ready. Call again after an observation, when a process becomes free, or at `until` if it is
    /// set, whichever comes first.
    Wait {
        /// The time at which to call again, in nanoseconds since the start of the run.
        until: Option<u64>,
    },
    /// The generator has no more ops for the current phase, which is either the main workload or the final
    /// reads.
    Done,
}

/// A state machine that decides which op the clients invoke next, and when.
pub trait Generator: Send {
    /// The type of the ops.
    type Op;
    /// The type of an op's result.
    type Ret;

    /// Returns the driver's next action.
    fn next(&mut self, now: Now<'_>) -> Next<Self::Op>;

    /// Receives the invocations and completions of this generator's ops, in history order.
    fn observe(&mut self, _seen: &Observation<Self::Op, Self::Ret>) {}

    /// Switches to the final reads. Called once all faults are healed and no op is open. If the workload's
    /// `outlives_all_nodes` is true, a second call must restart the final reads.
    fn conclude(&mut self);

    /// Like `conclude`, but also passes the nodes that clients now connect to. Process `p` uses `nodes[p %
    /// nodes.len()]`.
    fn conclude_at(&mut self, _nodes: &[NodeId]) {
        self.conclude();
    }

    /// The number of final reads for which no attempt succeeded.
    fn given_up(&self) -> usize {
        0
    }

    /// Returns the due time, in nanoseconds, of the next op that must bypass the [rate
    /// limit](crate::stagger).
    fn urgent(&self) -> Option<u64> {
        None
    }

    /// True if this client should be paused until its next op, to simulate a long garbage collection.
    fn stands_still(&self, _process: Process) -> bool {
        false
    }

    /// Requests that this process's next op be a read. A generator whose clients follow a script ignores the
    /// request.
    fn read_next(&mut self, _process: Process) {}

    /// Notifies the generator that this process's login is no longer valid.
    fn end_login(&mut self, _process: Process) {}

    /// Asks the generator to invoke the named ops soon, replacing any earlier list. The runner uses this to
    /// try rare ops after the last fault. A generator without rare ops can ignore it.
    fn prefer(&mut self, _ops: &[String]) {}
}

impl<G: Generator + ?Sized> Generator for Box<G> {
    type Op = G::Op;
    type Ret = G::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<G::Op> {
        (**self).next(now)
    }

    fn observe(&mut self, seen: &Observation<G::Op, G::Ret>) {
        (**self).observe(seen);
    }

    fn conclude(&mut self) {
        (**self).conclude();
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        (**self).conclude_at(nodes);
    }

    fn given_up(&self) -> usize {
        (**self).given_up()
    }

    fn urgent(&self) -> Option<u64> {
        (**self).urgent()
    }

    fn stands_still(&self, process: Process) -> bool {
        (**self).stands_still(process)
    }

    fn read_next(&mut self, process: Process) {
        (**self).read_next(process);
    }

    fn end_login(&mut self, process: Process) {
        (**self).end_login(process);
    }

    fn prefer(&mut self, ops: &[String]) {
        (**self).prefer(ops);
    }
}

/// A workload's comment on a run, for the report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Remark {
    /// An informational note that doesn't affect the verdict.
    Note(String),
    /// A reason why the run is inconclusive even if no violation was found.
    Doubt(String),
}

/// Defines the ops that clients perform, and the checkers that verify the history.
pub trait Workload: Send + Sync + 'static {
    /// The type of the ops.
    type Op: Operation<Ret = Self::Ret> + Debug + Send + Sync + 'static;
    /// The type of an op's result.
    type Ret: Clone + Debug + Send + 'static;

    /// Creates the generator. The seed determines all of its random choices.
    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Self::Op, Ret = Self::Ret>>;

    /// Adjusts an op's outcome before it is recorded, given how long the op took. For example, a lock that
    /// was granted so late that it may have expired is recorded as `info`.
    ///
    /// # Errors
    /// Fails if the user's client program omits a result that the workload needs.
    fn taken(
        &self,
        _op: &Self::Op,
        outcome: Outcome<Self::Ret>,
        _took: Duration,
    ) -> Result<Outcome<Self::Ret>, String> {
        Ok(outcome)
    }

    /// True if this op simulates a client crash. The op isn't sent. Instead, the client is terminated
    /// abruptly and the process gets a new client.
    fn ends_client(&self, _op: &Self::Op) -> bool {
        false
    }

    /// Returns the number of redelivered messages, or `None` if that doesn't apply to this workload.
    fn redeliveries(&self, _history: &History<Self::Op, Self::Ret>) -> Option<u64> {
        None
    }

    /// Makes clients pause occasionally, if that can expose bugs in this workload.
    #[must_use]
    fn with_pauses(self) -> Self
    where
        Self: Sized,
    {
        self
    }

    /// Returns a remark for the report, given the number of times that clients [were
    /// paused](Generator::stands_still).
    fn remark_on_pauses(&self, _times: usize) -> Option<Remark> {
        None
    }

    /// Sets the isolation level to check. `stay_open` is the maximum number of other commits that a long
    /// transaction stays open for, and 0 disables long transactions.
    #[must_use]
    fn with_isolation(self, _level: Isolation, _stay_open: u32) -> Self
    where
        Self: Sized,
    {
        self
    }

    /// Finds an acknowledged write that is missing from the final reads, for workloads whose checkers allow
    /// stale reads. `from` is the history index at which the final reads began, after all nodes had
    /// converged.
    fn lost(&self, _history: &History<Self::Op, Self::Ret>, _from: u64) -> Option<Witness> {
        None
    }

    /// Returns an op that reads all data under `key`, together with the key to record on its history line.
    /// The runner uses the op to distinguish a lost write from a stale read. Returns `None` if the workload
    /// has no such op.
    fn read_of(&self, _key: &Key) -> Option<(Option<Key>, Self::Op)> {
        None
    }

    /// Returns the number of other transactions that should commit while the transaction `_op` stays open.
    fn stays_open(&self, _op: &Self::Op) -> u32 {
        0
    }

    /// Whether the final reads are repeated after all nodes were killed and started again.
    fn outlives_all_nodes(&self) -> bool {
        false
    }

    /// True if the generator uses each key for a bounded number of ops, and the only checker looks at each
    /// key separately. A long run then doesn't need to keep its history in memory.
    fn retires_keys(&self) -> bool {
        false
    }

    /// The checkers for the history.
    fn checkers(&self) -> Vec<Box<dyn Checker<Self::Op, Self::Ret>>>;
}
