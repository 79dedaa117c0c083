//! Random numbers: one stream per purpose, all from the seed of the run.
//!
//! Because the streams are independent, one more message on a link does not change what a disk does.

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

/// The purpose of a random stream.
#[derive(Clone, Copy)]
pub(crate) enum RandomStream {
    Settings,
    Network,
    Sessions,
    Schedule,
    Nemesis,
    Ops,
    Wall,
    /// Which in-flight messages still arrive when a process exits.
    ProcessExits,
    /// Infrequent choices, such as a resumed node's event order, repeated power cuts, and which disk call
    /// fails.
    Misc,
    /// The choice and timing of the operator's requests.
    Operator,
    /// How long a message between a client and its node takes.
    Clients,
    /// Which nodes and links are slower than the others.
    Uneven,
    /// When a node's event loop stalls, and for how long.
    Stalls,
    /// The length, timing and target node of the extra writes that vary the size of log entries.
    LongValues,
    /// The number of disk changes before a power cut.
    PowerCuts,
    /// The timing of background work.
    Work,
    /// The latency of the cache's replication messages.
    Frames,
    /// Which of the cache's replication messages still arrive when a process exits.
    FrameExits,
    /// The seeds, stalls and notification delays of the cache's data plane.
    SecondCores,
    /// Settings that are specific to the cache.
    Cache,
    /// Settings that are specific to the event store.
    EventStore,
    Disk(u16),
    SecondDisk(u16),
    Timers(u16),
}

impl RandomStream {
    /// Returns the random number generator for this purpose, derived from the run's seed.
    pub(crate) fn rng(self, seed: u64) -> ChaCha8Rng {
        let stream = match self {
            RandomStream::Settings => 1,
            RandomStream::Network => 2,
            RandomStream::Sessions => 3,
            RandomStream::Schedule => 4,
            RandomStream::Nemesis => 5,
            RandomStream::Ops => 6,
            RandomStream::Wall => 7,
            RandomStream::ProcessExits => 8,
            RandomStream::Misc => 9,
            RandomStream::Operator => 10,
            RandomStream::Clients => 11,
            RandomStream::Uneven => 12,
            RandomStream::Stalls => 13,
            RandomStream::LongValues => 14,
            RandomStream::PowerCuts => 15,
            RandomStream::Work => 16,
            RandomStream::Frames => 17,
            RandomStream::FrameExits => 18,
            RandomStream::SecondCores => 19,
            RandomStream::Cache => 20,
            RandomStream::EventStore => 21,
            RandomStream::Disk(node) => 1_000 + u64::from(node),
            RandomStream::SecondDisk(node) => 200_000 + u64::from(node),
            RandomStream::Timers(node) => 100_000 + u64::from(node),
        };
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(stream);
        rng
    }
}
