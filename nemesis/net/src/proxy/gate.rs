//! The state, toxics and traffic counters of a link.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use nemesis::{LinkCounts, Sever};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::chain::{Item, PERMANENT, Passing, Sampling};
use super::connection::{Connection, reset};
use super::toxic::{Direction, Effect, Toxic};
use super::ways::Ways;

/// The maximum number of open or held connections per link. Peers need only a few.
pub(super) const MAX_CONNECTIONS: u64 = 256;

/// A link's toxics (Toxiproxy-style faults, such as latency), each with a unique ID.
pub(super) type Toxics = Arc<[(u64, Toxic)]>;

/// Whether bytes may pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    Open,
    Partitioned(Sever),
}

/// The state of a link, and the number of times it has been cut. The count lets a connection detect a cut
/// even if the link was healed before the connection noticed.
#[derive(Clone, Copy, Debug)]
pub(super) struct GateState {
    pub(super) state: State,
    pub(super) cuts: u64,
}

/// A link's traffic counters and shared settings. `rejected`, `held` and `bytes` count blocked traffic, and
/// restart each time the link is cut.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) rejected: AtomicU64,
    pub(super) held: AtomicU64,
    pub(super) bytes: AtomicU64,
    /// The number of open connections.
    pub(super) alive: AtomicU64,
    /// The total number of connections admitted.
    pub(super) entered: AtomicU64,
    /// Bytes that were read and written so far, by direction.
    pub(super) received: [AtomicU64; 2],
    pub(super) sent: [AtomicU64; 2],
    /// The number of chunks that toxics have delayed or sliced. `disturbed_bytes` is their total size, and
    /// `ended` counts the connections that toxics have closed or reset.
    pub(super) disturbed: AtomicU64,
    pub(super) disturbed_bytes: AtomicU64,
    pub(super) ended: AtomicU64,
    /// How many bytes toxics hold back now, on open connections.
    pub(super) waiting: AtomicU64,
    /// How often toxics have delayed the end of a stream.
    pub(super) ended_late: AtomicU64,
    /// True if one random sample per connection decides which toxics affect it, instead of one sample per
    /// toxic.
    pub(super) samples_once: AtomicBool,
    /// The random seed for toxics.
    pub(super) seed: AtomicU64,
    pub(super) ways: Ways,
}

/// The total traffic of a link in one direction, summed over all connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Traffic {
    /// Bytes that the proxy has read.
    pub received: u64,
    /// Bytes that the proxy has written.
    pub sent: u64,
}

/// Counts of the effects of a link's toxics. All except `held` are cumulative.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Disturbed {
    /// The number of data chunks that were delayed or sliced.
    pub(crate) pieces: u64,
    /// The total size of the delayed or sliced chunks, in bytes.
    pub(crate) bytes: u64,
    /// Connections that were closed or reset.
    pub(crate) connections: u64,
    /// Bytes that are held back now, on open connections.
    pub(crate) held: u64,
    /// The number of times that a toxic delayed the end of a stream (EOF).
    pub(crate) ended_late: u64,
}

/// Tracks the bytes that toxics are holding in one direction of a connection.
pub(super) struct HeldBytes {
    counters: Arc<Counters>,
    counted: u64,
}

impl HeldBytes {
    pub(super) fn new(counters: Arc<Counters>) -> HeldBytes {
        HeldBytes { counters, counted: 0 }
    }

    pub(super) fn set(&mut self, now: usize) {
        let now = now as u64;
        if now > self.counted {
            self.counters.waiting.fetch_add(now - self.counted, Ordering::Relaxed);
        } else if now < self.counted {
            self.counters.waiting.fetch_sub(self.counted - now, Ordering::Relaxed);
        }
        self.counted = now;
    }
}

impl Drop for HeldBytes {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Counters {
    fn read(&self) -> LinkCounts {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let (rejected, held, bytes) = (get(&self.rejected), get(&self.held), get(&self.bytes));
        LinkCounts { rejected, held, bytes, strangers: 0 }
    }

    pub(super) fn count_disturbed(&self, passing: &Passing) {
        match &passing.item {
            _ if !passing.disturbed => {}
            Item::Bytes(bytes) => {
                count(&self.disturbed, 1);
                count(&self.disturbed_bytes, bytes.len());
            }
            Item::End => count(&self.ended_late, 1),
            Item::Close | Item::Reset => count(&self.ended, 1),
        }
    }
}

pub(super) fn count(counter: &AtomicU64, more: usize) {
    counter.fetch_add(more as u64, Ordering::Relaxed);
}

/// Controls whether a link carries traffic. Dropping it breaks all connections of the link.
#[derive(Debug)]
pub struct LinkGate {
    gate: watch::Sender<GateState>,
    toxics: watch::Sender<Toxics>,
    counters: Arc<Counters>,
}

impl LinkGate {
    /// Creates a gate that lets all traffic through.
    pub fn open() -> LinkGate {
        let (gate, _) = watch::channel(GateState { state: State::Open, cuts: 0 });
        let (toxics, _) = watch::channel(Arc::from([]));
        LinkGate { gate, toxics, counters: Arc::default() }
    }

    /// The handle with which a listener admits connections.
    pub fn entry(&self) -> LinkEntry {
        LinkEntry {
            gate: self.gate.subscribe(),
            toxics: self.toxics.subscribe(),
            counters: Arc::clone(&self.counters),
        }
    }

    /// Returns the total number of connections admitted, and the number that are still open.
    pub(crate) fn connections(&self) -> (u64, u64) {
        // Load `alive` first, so that it can never exceed the total.
        let alive = self.counters.alive.load(Ordering::SeqCst);
        (self.counters.entered.load(Ordering::SeqCst), alive)
    }

    /// Sets the link's base latency in each direction, which `set_toxics` preserves. Removes all other
    /// toxics.
    pub(crate) fn lengthen(&self, delay: Duration) {
        let effect = Effect::Latency { latency: delay, jitter: Duration::ZERO };
        let toxic = |direction| Toxic { direction, toxicity: 1.0, effect };
        let both = [(PERMANENT, toxic(Direction::Upstream)), (PERMANENT + 1, toxic(Direction::Downstream))];
        self.toxics.send_replace(if delay.is_zero() { Arc::from([]) } else { Arc::from(both) });
    }

    /// Returns the link's routing overrides.
    pub(crate) fn ways(&self) -> &Ways {
        &self.counters.ways
    }

    /// Makes each future connection use a single random sample to decide which toxics affect it, in both
    /// directions.
    pub(crate) fn sample_once(&self) {
        self.counters.samples_once.store(true, Ordering::Relaxed);
    }

    /// Seeds the toxics of future connections.
    pub fn seed(&self, seed: u64) {
        self.counters.seed.store(seed, Ordering::Relaxed);
    }

    /// Returns the link's total traffic as `[upstream, downstream]`.
    pub fn traffic(&self) -> [Traffic; 2] {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        [0, 1].map(|at| Traffic {
            received: get(&self.counters.received[at]),
            sent: get(&self.counters.sent[at]),
        })
    }

    /// Returns cumulative counts of the toxics' effects.
    pub(crate) fn disturbed(&self) -> Disturbed {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let Counters { disturbed, disturbed_bytes, ended, ended_late, waiting, .. } = &*self.counters;
        Disturbed {
            pieces: get(disturbed),
            bytes: get(disturbed_bytes),
            connections: get(ended),
            held: get(waiting),
            ended_late: get(ended_late),
        }
    }

    /// Replaces the toxics for both new and existing connections. They apply in the given order. A toxic
    /// whose ID is unchanged keeps its state, such as the number of bytes that have passed.
    pub fn set_toxics(&self, toxics: Vec<(u64, Toxic)>) {
        self.toxics.send_modify(|current| {
            let permanent = current.iter().copied().filter(|(id, _)| *id >= PERMANENT);
            *current = permanent.chain(toxics).collect();
        });
    }

    /// Partitions the link. `how` selects whether its traffic is held back or its connections are reset.
    pub fn partition(&self, how: Sever) {
        self.gate.send_modify(|gate| {
            let alive = self.counters.alive.load(Ordering::Relaxed);
            let (rejected, held) = match how {
                Sever::Hold => (0, alive),
                Sever::Cut => (alive, 0),
            };
            self.counters.rejected.store(rejected, Ordering::Relaxed);
            self.counters.held.store(held, Ordering::Relaxed);
            self.counters.bytes.store(0, Ordering::Relaxed);
            gate.cuts += u64::from(how == Sever::Cut);
            gate.state = State::Partitioned(how);
        });
    }

    /// Heals the link, which releases any held bytes. Returns counts of the traffic that was blocked while it
    /// was cut.
    pub(crate) fn heal_partition(&self) -> LinkCounts {
        let mut counts = LinkCounts::default();
        self.gate.send_modify(|gate| {
            counts = self.counters.read();
            gate.state = State::Open;
        });
        counts
    }
}

/// Counts a connection as open until it is dropped.
pub(super) struct OpenConnection(Arc<Counters>);

impl OpenConnection {
    fn new(counters: Arc<Counters>) -> OpenConnection {
        counters.entered.fetch_add(1, Ordering::SeqCst);
        counters.alive.fetch_add(1, Ordering::SeqCst);
        OpenConnection(counters)
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.alive.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Admits connections to a link.
#[derive(Clone, Debug)]
pub struct LinkEntry {
    gate: watch::Receiver<GateState>,
    toxics: watch::Receiver<Toxics>,
    counters: Arc<Counters>,
}

impl LinkEntry {
    /// Admits a connection. If the link is cut or full, resets it instead.
    pub(super) fn admit(&self, client: &TcpStream) -> Option<(Connection, OpenConnection)> {
        let gate = self.gate.borrow(); // Holding this read lock blocks `partition` and `heal_partition`.
        if gate.state == State::Partitioned(Sever::Cut) {
            count(&self.counters.rejected, 1);
            reset(client);
            return None;
        }
        if self.counters.alive.load(Ordering::Relaxed) >= MAX_CONNECTIONS {
            tracing::warn!("more than {MAX_CONNECTIONS} connections on one link; rejecting a new one");
            reset(client);
            return None;
        }
        if gate.state == State::Partitioned(Sever::Hold) {
            count(&self.counters.held, 1);
        }
        let number = self.counters.entered.load(Ordering::Relaxed);
        let connection = Connection {
            gate: self.gate.clone(),
            toxics: self.toxics.clone(),
            sampling: if self.counters.samples_once.load(Ordering::Relaxed) {
                Sampling::ByConnection
            } else {
                Sampling::ByToxic
            },
            seed: self.counters.seed.load(Ordering::Relaxed).wrapping_add(number),
            cuts_before: gate.cuts,
            counters: Arc::clone(&self.counters),
        };
        Some((connection, OpenConnection::new(Arc::clone(&self.counters))))
    }
}
