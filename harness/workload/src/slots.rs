//! Manages a run's client processes: their availability, node assignment, backoff and replacement.
//!
//! A generator chooses the ops and a driver sends them. The driver is either the runner, for real nodes, or
//! the simulator. Both follow the same rules for client processes, so that their runs are comparable.
//!
//! * There is one *client slot* per concurrent op. A slot holds one process at a time, with at most one open
//!   op.
//! * After an op with an unknown outcome (`info`), its process is *retired*. The op may still take effect,
//!   and a later op of the same process would have to be ordered after it. The next process in the slot has
//!   the old number plus the number of slots, or a multiple of that.
//! * Process p talks to node p mod n, of the n nodes that clients talk to.
//! * After `fail` or `info`, a slot *backs off* exponentially before its next op. Otherwise a dead node,
//!   which fails thousands of ops a second, would flood the history. A replacement process backs off too,
//!   because its node may be the same or just as unhealthy.
//! * By default, an op times out after [`OP_TIMEOUT`], however many calls it takes. It may still take effect
//!   afterwards.
//! * With real nodes, clients [stay with a node that times out](ClientSlots::persistent).
//!
//! Like a generator, [`ClientSlots`] is a pure state machine. It receives the time and the history lines, and
//! returns the next action. It learns outcomes from those lines, so its view matches the history. In each
//! phase, a driver runs this loop:
//!
//! ```text
//! loop   next(now)   Ask    record the invocation, observe it, send the op
//!                    Wait   until then, or until an op has ended; record its outcome, observe it
//!                    Done   the phase is over: nothing more to invoke, no op open
//! ```
//!
//! The driver decides when a client opens a new connection.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use history::{Key, Kind, NodeId, Observation, Process};

use crate::generator::{Generator, Next, Now};

/// The default time that a client waits for the outcome of an op.
pub const OP_TIMEOUT: Duration = Duration::from_secs(1);
/// The backoff after the first `fail` or `info`. It doubles with each consecutive failure.
pub const FIRST_BACKOFF: Duration = Duration::from_millis(50);
/// The maximum backoff.
pub(crate) const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// The next action for the runner or the simulator, as returned by `ClientSlots::next`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Turn<Op> {
    /// Invoke this op now.
    Ask {
        /// The client process. It is busy until the op ends.
        process: Process,
        /// The node to send the op to.
        node: NodeId,
        /// The key or object that the op acts on.
        key: Option<Key>,
        /// The operation to invoke.
        op: Op,
    },
    /// No op is ready. Call again when an op completes, or at `until` if it is set, whichever comes first.
    Wait {
        /// The time at which to call again, in nanoseconds since the start of the run.
        until: Option<u64>,
    },
    /// The phase is over: there is nothing more to invoke, and no op is open.
    Done,
}

/// A client slot, which holds one process at a time.
#[derive(Clone, Debug)]
struct Slot {
    process: Process,
    /// True while the process has an op in flight.
    busy: bool,
    /// How many ops in a row were not `ok`.
    failures: u32,
    backoff_until: u64,
    /// The start time of the latest op.
    began: u64,
    /// True if the slot asked the generator to make its current or next op a read. Only persistent clients do
    /// this, after an `info` outcome.
    reads: bool,
}

/// The client slots of a run, without the types of its ops.
///
/// A process gets an op only if it is idle and not backing off, and never after an op with an unknown
/// outcome. Process `p` always lives in slot `p % count`.
#[derive(Clone, Debug)]
pub struct Slots {
    nodes: Vec<NodeId>,
    all: Vec<Slot>,
    /// True once the current phase is closed, so that no more ops are invoked.
    closed: bool,
    is_persistent: bool,
    /// The only node whose processes get ops, and the time at which that ends.
    head_start: Option<(NodeId, u64)>,
}

impl Slots {
    /// The processes that can get an op now, in ascending order.
    fn free(&self, now: u64) -> Vec<Process> {
        let free = self.all.iter().filter(|slot| !slot.busy && slot.backoff_until <= now);
        let mut free: Vec<Process> = free.map(|slot| slot.process).collect();
        free.sort_unstable();
        free
    }

    /// Returns the next wake-up time, which is `until` or the end of a backoff, whichever is earliest.
    fn wake(&self, now: u64, until: Option<u64>) -> Option<u64> {
        let backing_off = self.all.iter().filter(|slot| !slot.busy && slot.backoff_until > now);
        backing_off.map(|slot| slot.backoff_until).chain(until).min()
    }

    /// Records an op's completion and starts any backoff. `answered` means `ok`, `unknown` means `info`, and
    /// neither means `fail`.
    fn ended(&mut self, process: Process, time: u64, answered: bool, unknown: bool) {
        let stride = self.stride();
        let is_persistent = self.is_persistent;
        let slot = self.slot(process);
        assert!(slot.busy, "{process:?} has no open op that could end");
        slot.busy = false;
        slot.failures = if answered { 0 } else { slot.failures + 1 };
        slot.backoff_until = if is_persistent {
            // Measure the backoff from the op's start. After a failure, still wait the minimum backoff from
            // its end, so that a retry goes to a different client.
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

    /// Returns the amount to add to a retired process's number to get its replacement.
    fn stride(&self) -> u64 {
        let slots = self.all.len();
        let nodes = self.nodes.len();
        // A process number modulo the node count selects the node, so a stride that is a multiple of `nodes`
        // keeps the slot on its node. With fewer slots than nodes, slots must rotate instead to reach every
        // node.
        let keeps_node = self.is_persistent && slots >= nodes;
        let stride = (1..=nodes).map(|times| times * slots).find(|stride| !keeps_node || stride % nodes == 0);
        stride.expect("the last multiple fits") as u64
    }

    /// Ends the phase. No more ops are invoked, but open ops may still complete.
    pub fn close(&mut self) {
        self.closed = true;
    }

    /// Resumes invoking ops after [`close`](Slots::close).
    pub fn reopen(&mut self) {
        self.closed = false;
    }

    /// Replaces the list of nodes that clients connect to.
    pub fn talk_to(&mut self, nodes: Vec<NodeId>) {
        assert!(!nodes.is_empty(), "clients need a node");
        self.nodes = nodes;
    }

    /// The number of slots.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Cancels this process's backoff. Call this if its op failed only because of a conflict with concurrent
    /// ops.
    pub fn conflicted(&mut self, process: Process) {
        let slot = self.slot(process);
        slot.failures = 0;
        slot.backoff_until = 0;
    }

    /// Gives ops only to the processes of `node` until the given time, in nanoseconds.
    /// [Urgent](Generator::urgent) ops are exempt, so that no client holds a lock past its expiry.
    pub fn give_head_start(&mut self, node: NodeId, until: u64) {
        self.head_start = Some((node, until));
    }

    /// Returns the index of a process's slot. This also works for retired processes.
    pub fn place(&self, process: Process) -> usize {
        let place = process.0 % self.all.len() as u64;
        usize::try_from(place).expect("a slot number fits into usize")
    }

    /// The node that a process talks to.
    pub fn node_of(&self, process: Process) -> NodeId {
        let turn = process.0 % self.nodes.len() as u64;
        self.nodes[usize::try_from(turn).expect("a node number fits into usize")]
    }

    /// True if no op is open.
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

/// The clients of a run: a generator, and the [`Slots`] that execute its ops.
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
    /// Creates `concurrency` slots whose processes connect to these nodes. There must be at least one slot
    /// and one node.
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
        let slots = Slots { nodes, all, closed: false, is_persistent: false, head_start: None };
        ClientSlots { generator, slots }
    }

    /// Makes clients stay with a node whose ops time out, because a partitioned node is the most likely to
    /// return wrong results.
    ///
    /// A replacement process uses the same node, provided that there are at least as many slots as nodes. Its
    /// first op is forced to be a read, unless the op that timed out was itself a forced read. An op's
    /// duration counts towards the backoff.
    #[must_use]
    pub fn persistent(mut self) -> ClientSlots<G> {
        self.slots.is_persistent = true;
        self
    }

    /// Returns the driver's next action. `now` is in nanoseconds since the start of the run.
    pub fn next(&mut self, now: u64) -> Turn<G::Op> {
        if !self.closed {
            let mut free = self.free(now);
            let head_start = self.current_head_start(now);
            if let Some((node, _)) = head_start {
                free.retain(|process| self.node_of(*process) == node);
            }
            match self.generator.next(Now { time: now, free: &free }) {
                Next::Invoke { process, key, op } => {
                    assert!(free.contains(&process), "a generator gives ops only to free processes");
                    let slot = self.slot(process);
                    slot.busy = true;
                    slot.began = now;
                    return Turn::Ask { process, node: self.node_of(process), key, op };
                }
                Next::Wait { until } => {
                    let until = until.into_iter().chain(head_start.map(|(_, end)| end)).min();
                    return Turn::Wait { until: self.wake(now, until) };
                }
                Next::Done => self.close(),
            }
        }
        if self.idle() { Turn::Done } else { Turn::Wait { until: None } }
    }

    /// Returns the node that has a head start now, and the time until which the other nodes must wait.
    fn current_head_start(&self, now: u64) -> Option<(NodeId, u64)> {
        let (node, until) = self.head_start?;
        let until = self.generator.urgent().map_or(until, |due| due.min(until));
        (now < until).then_some((node, until))
    }

    /// Processes the invocation or completion of an op that `next` returned.
    pub fn observe(&mut self, seen: &Observation<G::Op, G::Ret>) {
        if !matches!(seen.kind, Kind::Invoke(_)) {
            let answered = matches!(seen.kind, Kind::Ok(_));
            let unknown = matches!(seen.kind, Kind::Info(_));
            self.ended(seen.process, seen.time, answered, unknown);
            let slot = &self.slots.all[self.place(seen.process)];
            if slot.reads {
                self.generator.read_next(slot.process);
            }
        }
        self.generator.observe(seen);
    }

    /// Notifies the generator that this process's login is no longer valid.
    pub fn end_login(&mut self, process: Process) {
        self.generator.end_login(process);
    }

    /// Asks the generator to [invoke these kinds of op soon](Generator::prefer).
    pub fn prefer(&mut self, ops: &[String]) {
        self.generator.prefer(ops);
    }

    /// Switches to the final reads. Call this once all faults are healed and no op is open.
    pub fn conclude(&mut self) {
        assert!(self.idle(), "all ops end before the final reads");
        self.slots.closed = false;
        self.generator.conclude_at(&self.slots.nodes);
    }

    /// Returns the generator that chooses the clients' ops.
    pub fn generator(&self) -> &G {
        &self.generator
    }

    /// Replaces the generator, and returns the old generator. Panics if an op is in flight.
    pub fn replace_generator(&mut self, generator: G) -> G {
        assert!(self.idle(), "an op ends with the generator that invoked it");
        std::mem::replace(&mut self.generator, generator)
    }
}

/// Returns the exponential backoff in nanoseconds for this many consecutive failures, or 0 if there were
/// none.
fn backoff(failures: u32) -> u64 {
    let backoff = match failures {
        0 => Duration::ZERO,
        some => FIRST_BACKOFF.saturating_mul(1 << (some - 1).min(8)).min(MAX_BACKOFF),
    };
    u64::try_from(backoff.as_nanos()).expect("a backoff is short")
}
