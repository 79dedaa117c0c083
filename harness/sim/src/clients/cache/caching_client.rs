//! A simulated client that uses client-side caching: it caches values until its server invalidates them.
//!
//! The connection has no latency, so after each iteration of the server's event loop, every cached value must
//! match the server's value.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use cache::replication::{CommandOutcome, Node, Progress, Wait};
use cache::tracking::{ClientId, Notice, Repeats, Tracking};
use cache::{Command, Millis};
use litemap::LiteMap;
use raft::Index;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

const CLIENT: ClientId = 1;
/// The time between two reads, in milliseconds.
const PAUSE: std::ops::Range<u64> = 10..200;
/// The number of recently used keys that the client chooses its reads from.
const KNOWN: usize = 16;

/// A caching client, together with the server's tracking state for that client.
pub(super) struct CachingClient {
    rng: ChaCha8Rng,
    next: Duration,
    known: VecDeque<Bytes>,
    tracking: Tracking,
    /// Responses that the server can't send yet, oldest first.
    held: VecDeque<(Bytes, Kept, Wait)>,
    /// The number of responses that have left `held`.
    released: u64,
    repeats: Repeats,
    kept: LiteMap<Bytes, Kept>,
}

struct Kept {
    answer: Vec<u8>,
    shard: usize,
    /// The shard primary's term when the value was read, identified by the log index at which that term
    /// began.
    since: Index,
}

impl CachingClient {
    pub(super) fn new(seed: u64, shards: usize) -> CachingClient {
        let mut tracking = Tracking::with_fixed_seed(shards);
        let on = cache::command::TrackingOptions { is_on: true, ..Default::default() };
        tracking.set(CLIENT, on).expect("these options are valid");
        CachingClient {
            rng: ChaCha8Rng::seed_from_u64(seed),
            next: Duration::ZERO,
            known: VecDeque::new(),
            tracking,
            held: VecDeque::new(),
            released: 0,
            repeats: Repeats::default(),
            kept: LiteMap::default(),
        }
    }

    /// Invalidates the client's whole cache. Called when the server suspects that other nodes have taken over
    /// its shards.
    pub(super) fn doubts(&mut self) {
        self.tracking.clear();
        self.send_invalidations();
    }

    /// Invalidates the values of a shard after this process's term as its primary has ended.
    pub(super) fn move_away(&mut self, shard: usize) {
        self.tracking.move_away(shard);
        self.send_invalidations();
    }

    /// Delivers pending invalidations immediately. If responses are being held, the invalidations are
    /// repeated after them, because those responses may contain stale values.
    fn send_invalidations(&mut self) {
        for notice in self.tracking.take(CLIENT) {
            if !self.held.is_empty() {
                self.repeats.add(&notice, self.released + self.held.len() as u64);
            }
            self.discard(&notice);
        }
    }

    fn discard(&mut self, notice: &Notice) {
        match notice {
            Notice::Key(key) => drop(self.kept.remove(key)),
            Notice::Everything => self.kept.clear(),
        }
    }

    /// Records a key that another client used, as a candidate for later reads.
    pub(super) fn knows(&mut self, key: &Bytes) {
        self.known.push_back(key.clone());
        if self.known.len() > KNOWN {
            self.known.pop_front();
        }
    }

    /// Reads a random known key if the next read is due.
    pub(super) fn read(&mut self, node: &mut Node, now: (Duration, Millis)) {
        if now.0 < self.next {
            return;
        }
        self.next = now.0 + Duration::from_millis(self.rng.random_range(PAUSE));
        let Some(key) = self.known.iter().choose(&mut self.rng).cloned() else { return };
        let Ok(command) = Command::parse(&[Bytes::from_static(b"GET"), key.clone()], now.1) else { return };
        let shard = node.shard_of(&key);
        let mut answer = Vec::new();
        let outcome = node.execute(command.clone(), now.1, &mut answer);
        let (CommandOutcome::Replied(Some(wait)), Some(since)) = (outcome, node.term(shard)) else { return };
        self.changed(node);
        self.tracking.executes(CLIENT, &command);
        if answer.starts_with(b"$") && !answer.starts_with(b"$-") {
            self.held.push_back((key, Kept { answer, shard, since }, wait));
        }
    }

    /// Invalidates the keys that have changed or expired. Returns true if a cached value expired.
    pub(super) fn changed(&mut self, node: &mut Node) -> bool {
        let changes = node.take_changes();
        let has_expired = changes.gone.iter().any(|key| self.kept.contains_key(key));
        self.tracking.changed_all(&changes, None);
        self.send_invalidations();
        has_expired
    }

    /// Delivers the responses that are ready, and checks the client's cache.
    ///
    /// # Errors
    /// Fails if a cached value differs from the server's value.
    pub(super) fn release(&mut self, node: &mut Node, now: Duration) -> Result<(), String> {
        let before = self.released;
        while let Some((key, value, wait)) = self.held.pop_front() {
            match node.release(&wait, now) {
                Progress::Free => drop(self.kept.insert(key, value)),
                Progress::Waiting => {
                    self.held.push_front((key, value, wait));
                    break;
                }
                Progress::Void => {}
            }
            self.released += 1;
        }
        if self.released > before {
            self.repeats.after(self.released).iter().for_each(|notice| self.discard(notice));
        }
        let outdated = self.kept.iter().find(|(key, kept)| {
            let held = node
                .value(key)
                .map(|value| [b"$", value.len().to_string().as_bytes(), b"\r\n", value, b"\r\n"].concat());
            held.as_ref() != Some(&kept.answer)
        });
        outdated.map_or(Ok(()), |(key, _)| {
            Err(format!("a client keeps the value of {}, which has changed", String::from_utf8_lossy(key)))
        })
    }

    /// Returns the shard of each cached value, and the primary term in which the value was read.
    pub(super) fn kept(&self) -> impl Iterator<Item = (usize, Index)> {
        self.kept.iter().map(|(_, kept)| (kept.shard, kept.since))
    }
}
