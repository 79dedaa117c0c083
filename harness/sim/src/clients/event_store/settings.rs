//! Optional client behavior in event store simulations.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use workload::registry::Entry;

/// Simulation settings that are specific to the event store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventStoreSettings {
    /// True if the run includes a projection with `on_error = 'skip'`, which skips transfers without
    /// metadata.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips: bool,
    /// Whether clients delete streams, set stream metadata and repeat earlier appends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletes: bool,
}

impl EventStoreSettings {
    /// Random settings for this workload.
    pub(crate) fn draw(workload: &Entry, rng: &mut ChaCha8Rng) -> EventStoreSettings {
        let is_special = rng.random_bool(0.5);
        EventStoreSettings {
            skips: is_special && workload.name() == "projection",
            deletes: is_special && matches!(workload.name(), "events" | "subscription"),
        }
    }
}
