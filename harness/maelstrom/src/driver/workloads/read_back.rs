//! Generates `lin-kv` ops that make lost writes visible.
//!
//! Maelstrom reuses five values on one key, so the next write hides a loss, and a stale value often looks
//! current. Here, every written value is unique. At least half of the ops go to one busy key, which exposes
//! ordering bugs. Each other key is written once and read back after the next fault heals, with retries until
//! a read succeeds.

use std::collections::VecDeque;

use history::Key;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::Op;

/// The number of ops after which the busy key is replaced, because each timed-out op makes a key harder to
/// check.
const OPS_PER_KEY: u32 = 30;

#[derive(Default)]
pub(crate) struct ReadBack {
    last_key: u64,
    last_value: u64,
    /// The key that most ops use. `busy_ops` counts its ops, and `busy_value` is the last value that an op
    /// tried to write to it.
    busy_key: u64,
    busy_ops: u32,
    busy_value: u64,
    /// The keys that were written since the last fault ended.
    written: Vec<u64>,
    /// The keys that were written before the last fault ended, and haven't been read back yet.
    unread: VecDeque<u64>,
}

impl ReadBack {
    pub(crate) fn next(&mut self, rng: &mut ChaCha8Rng) -> Op {
        match rng.random_range(0..10) {
            0..2 => self.write_once(),
            2..5 if !self.unread.is_empty() => {
                // Keep the key in the queue until `on_served` removes it, because this read may fail.
                let key = self.unread[0];
                self.unread.rotate_left(1);
                read(key)
            }
            // Occasionally read any old key, because a later fault can still lose a write that was already
            // read back.
            2 => read(rng.random_range(0..=self.last_key)),
            _ => self.use_busy_key(rng),
        }
    }

    pub(crate) fn read_busy_key(&self) -> Op {
        read(self.busy_key)
    }

    pub(crate) fn on_heal(&mut self) {
        self.unread.extend(self.written.drain(..));
    }

    pub(crate) fn on_served(&mut self, op: &Op) {
        if op.asked.f == "read" {
            self.unread.retain(|key| op.key != Some(Key::new(key.to_string())));
        }
    }

    pub(crate) fn write_once(&mut self) -> Op {
        self.last_key += 1;
        self.last_value += 1;
        self.written.push(self.last_key);
        at(self.last_key, Op::new("write", self.last_value))
    }

    fn use_busy_key(&mut self, rng: &mut ChaCha8Rng) -> Op {
        if self.busy_ops == OPS_PER_KEY {
            self.written.push(self.busy_key);
            self.last_key += 1;
            self.busy_key = self.last_key;
            self.busy_ops = 0;
        }
        self.busy_ops += 1;

        let value = self.last_value + 1;
        let op = match rng.random_range(0..4) {
            kind if kind == 0 || self.busy_ops == 1 => Op::new("write", value),
            1 => Op::new("cas", [self.busy_value, value]),
            _ => return read(self.busy_key),
        };
        self.last_value = value;
        self.busy_value = value;
        at(self.busy_key, op)
    }
}

fn at(key: u64, op: Op) -> Op {
    Op { key: Some(Key::new(key.to_string())), ..op }
}

fn read(key: u64) -> Op {
    at(key, Op::new("read", ()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::driver::random::Stream;

    #[test]
    fn written_keys_are_read_after_a_fault_until_they_are_served() {
        let mut ops = ReadBack::default();
        let rng = &mut Stream::Ops.of(0);
        let before: Vec<Op> = (0..50).map(|_| ops.next(rng)).collect();
        ops.on_heal();
        // Simulate an outage: none of these ops is served, so their keys must be read again.
        let during: Vec<Op> = (0..100).map(|_| ops.next(rng)).collect();
        let mut read = BTreeSet::new();
        for _ in 0..100 {
            let op = ops.next(rng);
            ops.on_served(&op);
            read.extend(op.key.filter(|_| op.asked.f == "read"));
        }
        assert!(ops.unread.is_empty());

        let is_write = |op: &&Op| op.asked.f == "write";
        let written_once = before.iter().filter(is_write).filter(|op| {
            before
                .iter()
                .chain(&during)
                .filter(|other| other.key == op.key && other.asked.f != "read")
                .count()
                == 1
        });
        let keys: BTreeSet<Key> = written_once.filter_map(|op| op.key.clone()).collect();
        assert!(keys.len() > 3 && keys.is_subset(&read), "{keys:?} {read:?}");
    }
}
