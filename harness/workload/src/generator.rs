//! The interface between a generator, which decides the next op, and the driver, which sends it.
//!
//! A generator is a value. The driver tells it the time and the free processes, and it returns the next op. It
//! never waits, sends or reads a clock, so the runner (real time) and the simulator (virtual time) drive the
//! same one. With the same seed and the same observations it returns the same ops.
//!
//! What a driver does; [`ClientSlots`](crate::ClientSlots) implement most of it:
//! 1. While clients and faults are active: call [`next`](Generator::next) whenever a process becomes free, an
//!    observation arrives or the time of the last [`Next::Wait`] has come. Record and send the op. Pass every
//!    line of the history to [`observe`](Generator::observe), invocations too.
//! 2. At [`Next::Done`]: let open ops end, heal all faults, and wait until the system serves.
//! 3. Call [`conclude`](Generator::conclude) and repeat step 1 until the next `Done` or until a deadline: a
//!    system that does not recover answers no final read.
//! 4. If the workload [asks for it](Workload::outlives_all_nodes): kill all nodes, start them again, and repeat
//!    step 3.
//! 5. Read how many final reads were [given up](Generator::given_up): a key that was not read was not checked.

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
    /// The processes without an open op, in ascending order, without those that back off after a refusal and
    /// those that were retired.
    pub free: &'a [Process],
}

/// What the driver does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next<Op> {
    /// Invoke this op now.
    Invoke {
        /// One of the free processes.
        process: Process,
        /// The key or object that the op is about.
        key: Option<Key>,
        /// The op.
        op: Op,
    },
    /// Nothing yet. Call again at that time, when something was observed or when a process became free,
    /// whichever comes first; without a time, only then.
    Wait {
        /// Nanoseconds since the start of the run.
        until: Option<u64>,
    },
    /// This phase is over.
    Done,
}

/// Decides the next op.
pub trait Generator: Send {
    /// The ops.
    type Op;
    /// Their results.
    type Ret;

    /// What the driver does next.
    fn next(&mut self, now: Now<'_>) -> Next<Self::Op>;

    /// A line of the history, in order: an invocation that this generator returned, or how one ended.
    fn observe(&mut self, _seen: &Observation<Self::Op, Self::Ret>) {}

    /// The faults are healed and no op is open: from now on, return only the final reads. Called again, return
    /// all of them again.
    fn conclude(&mut self);

    /// As `conclude`, with the nodes that clients talk to from now on: process p talks to node p mod n of
    /// these.
    fn conclude_at(&mut self, _nodes: &[NodeId]) {
        self.conclude();
    }

    /// How many final reads were never answered, in all of their attempts.
    fn given_up(&self) -> usize {
        0
    }

    /// When the next op is due that must not wait for a [rate](crate::stagger), in nanoseconds.
    fn urgent(&self) -> Option<u64> {
        None
    }

    /// Whether this client stands still until its next op, as in a long garbage collection.
    fn stands_still(&self, _process: Process) -> bool {
        false
    }

    /// The next op of this process should be a read. A generator whose clients follow a script ignores that.
    fn read_next(&mut self, _process: Process) {}

    /// The system no longer accepts the login of this process.
    fn end_login(&mut self, _process: Process) {}

    /// Asks for ops with these names soon, in place of an earlier request. A run uses it to try rare ops after the last
    /// fault. A generator that chooses all of its ops often can ignore it.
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

/// What a workload says about a run.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Remark {
    /// It only informs the reader.
    Note(String),
    /// Why a history without a violation proves nothing.
    Doubt(String),
}

/// What clients do, and which checkers check it.
pub trait Workload: Send + Sync + 'static {
    /// The ops.
    type Op: Operation<Ret = Self::Ret> + Debug + Send + Sync + 'static;
    /// Their results.
    type Ret: Clone + Debug + Send + 'static;

    /// Decides the ops. The seed fixes all of its choices.
    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Self::Op, Ret = Self::Ret>>;

    /// What a careful client takes this outcome for, if the op took so long.
    ///
    /// # Errors
    /// The workload needs an answer that the client program of a user does not give.
    fn taken(
        &self,
        _op: &Self::Op,
        outcome: Outcome<Self::Ret>,
        _took: Duration,
    ) -> Result<Outcome<Self::Ret>, String> {
        Ok(outcome)
    }

    /// Whether this op is not sent. Instead, its client ends without warning, and the process gets a new one.
    fn ends_client(&self, _op: &Self::Op) -> bool {
        false
    }

    /// How many messages were delivered again. None if the workload has no such thing.
    fn redeliveries(&self, _history: &History<Self::Op, Self::Ret>) -> Option<u64> {
        None
    }

    /// The same workload with clients that stand still now and then, if that can show something.
    #[must_use]
    fn with_pauses(self) -> Self
    where
        Self: Sized,
    {
        self
    }

    /// What the report says if clients [were paused](Generator::stands_still) this many times.
    fn remark_on_pauses(&self, _times: usize) -> Option<Remark> {
        None
    }

    /// For programs of earlier releases. A workload declares its [flags](crate::registry::Flag) itself.
    #[doc(hidden)]
    #[must_use]
    fn with_fencing(self) -> Self
    where
        Self: Sized,
    {
        self
    }

    /// For programs of earlier releases, too.
    #[doc(hidden)]
    #[must_use]
    fn without_progress_requests(self) -> Self
    where
        Self: Sized,
    {
        self
    }

    /// The same with transactions that should have this isolation level. Some of them stay open until others have committed,
    /// at most `stay_open`.
    #[must_use]
    fn with_isolation(self, _level: Isolation, _stay_open: u32) -> Self
    where
        Self: Sized,
    {
        self
    }

    /// An acknowledged op that the final reads do not show, if the checkers allow for old reads. The final reads begin at
    /// the line `from`, when all nodes agreed.
    fn lost(&self, _history: &History<Self::Op, Self::Ret>, _from: u64) -> Option<Witness> {
        None
    }

    /// An op that reads everything under this key and changes nothing, with the key for its history line. A run uses it
    /// to tell a lost write from a stale read. `None` if the workload has no such op.
    fn read_of(&self, _key: &Key) -> Option<(Option<Key>, Self::Op)> {
        None
    }

    /// How many others commit before this transaction ends.
    fn stays_open(&self, _op: &Self::Op) -> u32 {
        0
    }

    /// Whether the final reads are repeated after all nodes were killed and started again.
    fn outlives_all_nodes(&self) -> bool {
        false
    }

    /// True if the generator uses each key for a bounded number of ops, and the only checker looks at each key separately.
    /// A long run then doesn't need to keep its history in memory.
    fn retires_keys(&self) -> bool {
        false
    }

    /// The checkers for the history.
    fn checkers(&self) -> Vec<Box<dyn Checker<Self::Op, Self::Ret>>>;
}
