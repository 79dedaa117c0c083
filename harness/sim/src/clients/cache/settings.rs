//! Settings for a simulated cache, in addition to the settings of its Raft cluster.

use nemesis::Span;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use workload::registry::Entry;

/// Simulation settings that are specific to the cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CacheSettings {
    /// The chunk size for copying a shard, in bytes. With a size of 1, each chunk has one key, so clients
    /// write between chunks.
    pub(crate) piece: usize,
    /// Whether proposals for the map are randomly delayed and duplicated.
    #[serde(default)]
    pub(crate) late_proposals: bool,
    /// Whether each process has a client that uses client-side caching.
    #[serde(default)]
    pub(crate) keeps_values: bool,
    /// The maximum replication lag at which a response may be sent. Only set in async mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) window: Option<Span>,
}

impl CacheSettings {
    /// The defaults for replay files that have no cache settings.
    pub(crate) const DEFAULT: CacheSettings =
        CacheSettings { piece: 60, late_proposals: false, keeps_values: false, window: None };

    /// Random settings for this workload.
    pub(crate) fn draw(workload: &Entry, rng: &mut ChaCha8Rng) -> CacheSettings {
        let piece = if rng.random_bool(0.7) { 1 } else { 60 };
        let late_proposals = rng.random_bool(0.5);
        let window = Span::millis([20, 100, 250][rng.random_range(0..3)]);
        let is_async = workload.name() == "async-set";
        let keeps_values = rng.random_bool(0.5) && !is_async;
        CacheSettings { piece, late_proposals, keeps_values, window: is_async.then_some(window) }
    }
}
