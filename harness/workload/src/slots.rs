//! The client processes of a run: which is free, which node it talks to, how long it backs off, and which
//! replaces it.
//!
//! A generator decides the ops and a driver sends them: the runner to real nodes, the simulator to simulated
//! ones. The rules for client processes are the same for both, so that what one finds can be searched for in
//! the other.
//!
//! * There is one *client slot* for each op that may be open at once. A slot holds one process at a time, with
//!   at most one open op.
//! * After an op with an unknown outcome (`info`), its process is *retired*. The op may still take effect, and
//!   a later op of the same process would have to be ordered after it. The next process in the slot has the old
//!   number plus the number of slots, or a multiple of that.
//! * Process p talks to node p mod n, of the n nodes that clients talk to.
//! * After `fail` or `info`, a client slot *backs off* before its next op, longer each time in a row. Otherwise
//!   a dead node, which refuses thousands of ops a second, would fill the history. The process that replaces a
//!   retired one backs off too: its node may be the same, or no better.
//! * A client waits [`PATIENCE`] for the end of an op, however many calls the op takes. Then the op has ended
//!   for the client, whether or not it still takes effect.
//! * Real ops take real time, so real clients are [persistent](ClientSlots::persistent).
//!
//! [`ClientSlots`] are a value, as generators are: they are told the time and the lines of the history, and return
//! what to do. They read the outcome of an op from its line, so they know nothing that is not in the history. A
//! driver does this in each phase:
//!
//! ```text
//! loop   next(now)   Ask    record the invocation, observe it, send the op
//!                    Wait   until then, or until an op has ended; record its outcome, observe it
//!                    Done   the phase is over: nothing more to invoke, no op open
//! ```
//!
//! Left out: when a client opens a new connection. That is the driver's decision.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use history::{Key, Kind, NodeId, Observation, Process};

use crate::generator::{Generator, Next, Now};

/// How long a client waits for the outcome of an op.
pub const PATIENCE: Duration = Duration::from_secs(1);
/// The backoff after the first op that failed or had an unknown outcome; it doubles with each further one in a
/// row.
pub const FIRST_REST: Duration = Duration::from_millis(50);
/// The longest backoff.
pub const LONGEST_REST: Duration = Duration::from_millis(500);

/// What the driver does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Turn<Op> {
    /// Invoke this op now.
    Ask {
        /// The client process. It is busy until the op ends.
        process: Process,
        /// The node that it talks to.
        node: NodeId,
        /// The key or object that the op is about.
        key: Option<Key>,
        /// The op.
        op: Op,
    },
    /// Nothing yet. Call again at that time, or when an op has ended, whichever is sooner; without a time, only
    /// then.
    Wait {
        /// Nanoseconds since the start of the run.
        until: Option<u64>,
    },
    /// The phase is over: there is nothing more to invoke, and no op is open.
    Done,
}

/// A client slot: one process after another.
#[derive(Clone, Debug)]
struct Slot {
    process: Process,
    /// Whether its op is open.
    busy: bool,
    /// How many ops in a row were not `ok`.
    failures: u32,
    backoff_until: u64,
    /// When its latest op began.
    began: u64,
    /// Whether that op was asked for as a read, or the next one is.
    reads: bool,
}

/// The client slots of a run, without the types of its ops.
///
/// Guarantees: a process that gets an op is free and does not back off; a process gets no op after one with an
/// unknown outcome; and slot s only holds processes whose number is s modulo the number of slots.
#[derive(Clone, Debug)]
pub struct Slots {
    nodes: Vec<NodeId>,
    all: Vec<Slot>,
    /// Whether no more ops are invoked in this phase.
    closed: bool,
    is_persistent: bool,
}

impl Slots {
    /// The processes that can get an op now, in ascending order.
    fn free(&self, now: u64) -> Vec<Process> {
        let free = self.all.iter().filter(|slot| !slot.busy && slot.backoff_until <= now);
        let mut free: Vec<Process> = free.map(|slot| slot.process).collect();
        free.sort_unstable();
        free
    }

    /// The first of this time and those at which a process stops backing off.
    fn wake(&self, now: u64, until: Option<u64>) -> Option<u64> {
        let backing_off = self.all.iter().filter(|slot| !slot.busy && slot.backoff_until > now);
        backing_off.map(|slot| slot.backoff_until).chain(until).min()
    }

    /// The op of a process has ended: with an answer, certainly without effect, or with an unknown outcome.
    fn ended(&mut self, process: Process, time: u64, answered: bool, unknown: bool) {
        let stride = self.stride();
        let is_persistent = self.is_persistent;
        let slot = self.slot(process);
        assert!(slot.busy, "{process:?} has no open op that could end");
        slot.busy = false;
        slot.failures = if answered { 0 } else { slot.failures + 1 };
        slot.backoff_until = if is_persistent {
            // The shortest backoff remains, so that another client gets an op that must be repeated.
            let shortest = time.saturating_add(backoff(slot.failures.min(1)));
            shortest.max(slot.began.saturating_add(backoff(slot.failures)))
        } else {
            time.saturating_add(backoff(slot.failures))
        };
        slot.reads = is_persistent && unknown && !slot.reads;
        if unknown {
            slot.process = Process(process.0 + stride);
        }
    }

    /// How much higher the number of the next process in a slot is.
    fn stride(&self) -> u64 {
        let slots = self.all.len();
        let nodes = self.nodes.len();
        // With fewer slots than nodes, only moving on reaches them all.
        let keeps_node = self.is_persistent && slots >= nodes;
        let stride = (1..=nodes).map(|times| times * slots).find(|stride| !keeps_node || stride % nodes == 0);
        stride.expect("the last multiple fits") as u64
    }

    /// The time of the phase is up: no more ops are invoked, and open ones may end.
    pub fn close(&mut self) {
        self.closed = true;
    }

    /// After [`close`](Slots::close): ops are invoked again.
    pub fn reopen(&mut self) {
        self.closed = false;
    }

    /// From now on clients talk to these nodes.
    pub fn talk_to(&mut self, nodes: Vec<NodeId>) {
        assert!(!nodes.is_empty(), "clients need a node");
        self.nodes = nodes;
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// The op of this process has failed only because of others at the same time: the client needs no rest.
    pub fn conflicted(&mut self, process: Process) {
        let slot = self.slot(process);
        (slot.failures, slot.backoff_until) = (0, 0);
    }

    /// The slot that a process is or was in.
    pub fn place(&self, process: Process) -> usize {
        let place = process.0 % self.all.len() as u64;
        usize::try_from(place).expect("a slot number fits into usize")
    }

    /// The node that a process talks to.
    pub fn node_of(&self, process: Process) -> NodeId {
        let turn = process.0 % self.nodes.len() as u64;
        self.nodes[usize::try_from(turn).expect("a node number fits into usize")]
    }

    /// Whether no op is open.
    pub fn idle(&self) -> bool {
        self.all.iter().all(|slot| !slot.busy)
    }

    fn slot(&mut self, process: Process) -> &mut Slot {
        let place = self.place(process);
        let slot = &mut self.all[place];
        assert_eq!(slot.process, process, "a retired process has no more ops");
        slot
    }
}

/// The clients of a run: a generator, and the [`Slots`] that carry out its ops.
#[derive(Clone, Debug)]
pub struct ClientSlots<G> {
    generator: G,
    slots: Slots,
}

impl<G> Deref for ClientSlots<G> {
    type Target = Slots;

    fn deref(&self) -> &Slots {
        &self.slots
    }
}

impl<G> DerefMut for ClientSlots<G> {
    fn deref_mut(&mut self) -> &mut Slots {
        &mut self.slots
    }
}

impl<G: Generator> ClientSlots<G> {
    /// A number of client slots whose processes talk to these nodes: at least one of each.
    pub fn new(concurrency: usize, nodes: Vec<NodeId>, generator: G) -> ClientSlots<G> {
        assert!(concurrency > 0 && !nodes.is_empty(), "a run needs a client and a node");
        let slot = |number| Slot {
            process: Process(number),
            busy: false,
            failures: 0,
            backoff_until: 0,
            began: 0,
            reads: false,
        };
        let all = (0..concurrency as u64).map(slot).collect();
        ClientSlots { generator, slots: Slots { nodes, all, closed: false, is_persistent: false } }
    }

    /// Clients that keep asking a node whose ops time out, since a node that is cut off is the one that may answer wrongly.
    /// The next process in a slot talks to the same node, and begins with a read unless that is what has just timed out.
    /// The time that an op has taken counts towards the backoff.
    #[must_use]
    pub fn persistent(mut self) -> ClientSlots<G> {
        self.slots.is_persistent = true;
        self
    }

    /// What to do now, in nanoseconds since the start of the run.
    pub fn next(&mut self, now: u64) -> Turn<G::Op> {
        if !self.closed {
            let free = self.free(now);
            match self.generator.next(Now { time: now, free: &free }) {
                Next::Invoke { process, key, op } => {
                    assert!(free.contains(&process), "a generator gives ops only to free processes");
                    let slot = self.slot(process);
                    slot.busy = true;
                    slot.began = now;
                    return Turn::Ask { process, node: self.node_of(process), key, op };
                }
                Next::Wait { until } => return Turn::Wait { until: self.wake(now, until) },
                Next::Done => self.close(),
            }
        }
        if self.idle() { Turn::Done } else { Turn::Wait { until: None } }
    }

    /// A line of the history: an invocation that `next` returned, or how one ended.
    pub fn observe(&mut self, seen: &Observation<G::Op, G::Ret>) {
        if !matches!(seen.kind, Kind::Invoke(_)) {
            let (answered, unknown) = (matches!(seen.kind, Kind::Ok(_)), matches!(seen.kind, Kind::Info(_)));
            self.ended(seen.process, seen.time, answered, unknown);
            let slot = &self.slots.all[self.place(seen.process)];
            if slot.reads {
                self.generator.read_next(slot.process);
            }
        }
        self.generator.observe(seen);
    }

    /// The system no longer accepts the login of this process.
    pub fn end_login(&mut self, process: Process) {
        self.generator.end_login(process);
    }

    /// Asks the generator to [invoke these kinds of op soon](Generator::prefer).
    pub fn prefer(&mut self, ops: &[String]) {
        self.generator.prefer(ops);
    }

    /// The faults are healed and no op is open: from now on, only the final reads.
    pub fn conclude(&mut self) {
        assert!(self.idle(), "all ops end before the final reads");
        self.slots.closed = false;
        self.generator.conclude_at(&self.slots.nodes);
    }

    /// The generator.
    pub fn generator(&self) -> &G {
        &self.generator
    }

    /// Lets another generator decide the next ops, and returns the previous one. No op may be open.
    pub fn replace_generator(&mut self, generator: G) -> G {
        assert!(self.idle(), "an op ends with the generator that invoked it");
        std::mem::replace(&mut self.generator, generator)
    }
}

/// The backoff in nanoseconds: none after `ok`, then doubling up to the longest.
fn backoff(failures: u32) -> u64 {
    let backoff = match failures {
        0 => Duration::ZERO,
        some => FIRST_REST.saturating_mul(1 << (some - 1).min(8)).min(LONGEST_REST),
    };
    u64::try_from(backoff.as_nanos()).expect("a backoff is short")
}
