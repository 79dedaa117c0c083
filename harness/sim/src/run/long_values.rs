//! Background writes of values with random lengths, which don't appear in the workload's history.
//!
//! Workloads write short values of similar length. Without extra writes, byte limits would rarely be reached,
//! and a log entry would always fit in the space of the entry that it replaces. For the cache, these writes
//! add keys that expire, which no workload does.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use replica::CallId;

use crate::clients::Alarm;
use crate::cluster::SimCluster;
use crate::random::RandomStream;
use crate::system::Machine;

/// The start of the call ID range for the extra writes. Their replies are ignored.
const FIRST_CALL: u64 = 1 << 53;
/// The longest pause between two writes, in nanoseconds.
const PAUSE: u64 = 400_000_000;

/// A background client that writes values of random length.
pub(super) struct LongValues {
    max: usize,
    rng: ChaCha8Rng,
    calls: u64,
}

impl LongValues {
    /// Creates a writer for values of up to `max` bytes.
    pub(super) fn new(max: usize, seed: u64) -> LongValues {
        LongValues { max, rng: RandomStream::LongValues.rng(seed), calls: FIRST_CALL }
    }

    /// Writes a value through a random node, and schedules the next write.
    pub(super) fn write<M: Machine>(&mut self, cluster: &mut SimCluster<M>) {
        self.calls += 1;
        let at = self.rng.random_range(0..cluster.nodes.len());
        cluster.call(at, CallId(self.calls), M::other_write(self.rng.random_range(0..=self.max)));
        cluster.wake_at(cluster.now + self.rng.random_range(0..PAUSE), Alarm::Value);
    }
}
