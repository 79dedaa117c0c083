//! A client of each process that keeps the values which it has read, until the process says that they are outdated.
//!
//! Its connection has no delay, so after each pass, what it keeps is what the process holds.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use cache::replication::{Node, Outcome, Progress, Wait};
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
/// How many keys that others have used last it knows.
const KNOWN: usize = 16;

/// The client, and what the process knows of it.
pub(super) struct Keeper {
    rng: ChaCha8Rng,
    next: Duration,
    known: VecDeque<Bytes>,
    tracking: Tracking,
    /// The answers that may not be sent yet, in order.
    held: VecDeque<(Bytes, Kept, Wait)>,
    /// How many were released so far.
    released: u64,
    repeats: Repeats,
    kept: LiteMap<Bytes, Kept>,
}

struct Kept {
    answer: Vec<u8>,
    shard: usize,
    /// The primary term in which it was read.
    since: Index,
}

impl Keeper {
    pub(super) fn new(seed: u64, shards: usize) -> Keeper {
        let mut tracking = Tracking::with_fixed_seed(shards);
        let on = cache::command::TrackingOptions { is_on: true, ..Default::default() };
        tracking.set(CLIENT, on).expect("these options are valid");
        Keeper {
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

    /// Other nodes may have replaced this process.
    pub(super) fn doubts(&mut self) {
        self.tracking.clear();
        self.tell();
    }

    /// This process does not serve a shard any more, or not in the same primary term.
    pub(super) fn move_away(&mut self, shard: usize) {
        self.tracking.move_away(shard);
        self.tell();
    }

    /// Tells the client at once what is outdated, and again behind each answer that waits.
    fn tell(&mut self) {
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

    /// Another client uses a key.
    pub(super) fn knows(&mut self, key: &Bytes) {
        self.known.push_back(key.clone());
        if self.known.len() > KNOWN {
            self.known.pop_front();
        }
    }

    /// Reads a key, if it is time.
    pub(super) fn read(&mut self, node: &mut Node, now: (Duration, Millis)) {
        if now.0 < self.next {
            return;
        }
        self.next = now.0 + Duration::from_millis(self.rng.random_range(PAUSE));
        let Some(key) = self.known.iter().choose(&mut self.rng).cloned() else { return };
        let Ok(command) = Command::parse(&[Bytes::from_static(b"GET"), key.clone()], now.1) else { return };
        let (shard, mut answer) = (node.shard_of(&key), Vec::new());
        let outcome = node.execute(command.clone(), now.1, &mut answer);
        let (Outcome::Replied(Some(wait)), Some(since)) = (outcome, node.term(shard)) else { return };
        self.changed(node);
        self.tracking.executes(CLIENT, &command);
        if answer.starts_with(b"$") && !answer.starts_with(b"$-") {
            self.held.push_back((key, Kept { answer, shard, since }, wait));
        }
    }

    /// Takes note of what commands have changed, and time. Returns whether a kept value has expired by itself.
    pub(super) fn changed(&mut self, node: &mut Node) -> bool {
        let changes = node.take_changes();
        let has_expired = changes.gone.iter().any(|key| self.kept.contains_key(key));
        self.tracking.changed_all(&changes, None);
        self.tell();
        has_expired
    }

    /// Sends what may be sent, and checks what the client keeps.
    ///
    /// # Errors
    /// It keeps a value that the process does not have.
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

    /// The shards of which the client keeps values, and the primary terms from which these are.
    pub(super) fn kept(&self) -> impl Iterator<Item = (usize, Index)> {
        self.kept.iter().map(|(_, kept)| (kept.shard, kept.since))
    }
}
