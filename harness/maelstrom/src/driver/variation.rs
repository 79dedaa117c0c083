//! Generates a run's settings, other than its faults, from its seed.
//!
//! Many bugs need a certain load or timing. For example, competing candidates need latency, and a long
//! backlog needs many clients. No fixed settings expose all such bugs.

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use crate::driver::random::Stream;
use crate::driver::settings::{Distribution, DriverSettings, FaultKind};
use crate::driver::workloads::Workload;
use crate::driver::{MILLISECOND, SECOND};

/// A setting that can be generated from the seed if no flag sets it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Choice {
    /// The number of nodes in the cluster.
    NodeCount,
    /// [`DriverSettings::concurrency`].
    Concurrency,
    /// [`DriverSettings::rate`].
    Rate,
    /// [`DriverSettings::time_limit`].
    TimeLimit,
    /// [`DriverSettings::latency`].
    Latency,
    /// [`DriverSettings::distribution`].
    Distribution,
    /// [`DriverSettings::nemesis_interval`].
    Interval,
    /// [`DriverSettings::reads_back`], [`DriverSettings::min_timeout`] and [`DriverSettings::init_delay`].
    Clients,
}

/// The generated settings that are needed to replay a [`Script`](crate::driver::Script). They are stored with
/// a saved case.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Variation {
    node_count: u8,
    concurrency: u16,
    rate: u16,
    latency_ms: u16,
    distribution: Distribution,
    timeout_ms: Option<u32>,
    init_delay_ms: u16,
}

impl Variation {
    /// Samples every setting from the seed, even those that a flag fixes, so that such a flag doesn't shift
    /// the other random choices.
    pub(crate) fn draw(settings: &DriverSettings) -> Variation {
        let rng = &mut Stream::Settings.of(settings.seed);
        let drawn_count = one_of(rng, [3, 3, 3, 5]);
        let is_open = settings.choices.contains(&Choice::NodeCount);
        let node_count =
            if is_open { drawn_count } else { u8::try_from(settings.nodes.len()).unwrap_or(u8::MAX) };

        // Only `lin-kv` gets a high load, because ops in the other workloads are much more expensive.
        let is_register = settings.workload == Workload::LinKv;
        let loads = if is_register {
            [(4, 20), (4, 30), (30, 30), (30, 60)]
        } else {
            [(1, 5), (1, 10), (2, 10), (2, 20)]
        };
        let (clients_per_node, rate) = one_of(rng, loads);
        let delays_messages = settings.nemesis.contains(&FaultKind::Late);
        Variation {
            node_count,
            concurrency: u16::from(node_count) * clients_per_node,
            rate,
            latency_ms: one_of(rng, [0, 3, 10, 30]),
            distribution: one_of(
                rng,
                [Distribution::Constant, Distribution::Uniform, Distribution::Exponential],
            ),
            timeout_ms: one_of(rng, [None, Some(4000)]),
            init_delay_ms: if rng.random_ratio(1, 8) && delays_messages { 1500 } else { 0 },
        }
    }

    /// Applies the generated values to the settings that are listed in [`DriverSettings::choices`].
    pub(crate) fn apply(&self, settings: &mut DriverSettings) {
        for choice in settings.choices.clone() {
            match choice {
                Choice::NodeCount => settings.nodes.truncate(self.node_count.max(1).into()),
                Choice::Concurrency => settings.concurrency = self.concurrency.max(1).into(),
                Choice::Rate => settings.rate = self.rate.into(),
                Choice::Latency => settings.latency = u64::from(self.latency_ms) * MILLISECOND,
                Choice::Distribution => settings.distribution = self.distribution,
                Choice::Clients => {
                    settings.reads_back = true;
                    // Use the long timeout only with many clients. A few clients could all be blocked,
                    // leaving a short run without ops.
                    let timeout =
                        if settings.concurrency >= 4 * settings.nodes.len() { self.timeout_ms } else { None };
                    settings.min_timeout = timeout.map_or(0, u64::from) * MILLISECOND;
                    settings.init_delay = u64::from(self.init_delay_ms) * MILLISECOND;
                }
                // A `Variation` doesn't store these two settings. `DriverSettings::varied` samples them.
                Choice::TimeLimit | Choice::Interval => {}
            }
        }
    }
}

impl DriverSettings {
    /// Returns a copy in which each setting in [`DriverSettings::choices`] is generated from the seed.
    #[must_use]
    pub(crate) fn varied(&self) -> DriverSettings {
        let mut varied = self.clone();
        Variation::draw(self).apply(&mut varied);

        // Prefer short runs. Most bugs appear within seconds, and more runs try more combinations of faults.
        let rng = &mut Stream::Length.of(self.seed);
        let time_limit = one_of(rng, [10, 10, 10, 25]) * SECOND;
        let halvings = one_of(rng, [2, 1, 0]);
        if self.choices.contains(&Choice::TimeLimit) {
            varied.time_limit = time_limit;
        }
        if self.choices.contains(&Choice::Interval) {
            // Cap the fault interval, so that even a short run has several faults.
            let longest = if self.choices.contains(&Choice::TimeLimit) { 2 * SECOND } else { u64::MAX };
            varied.nemesis_interval = self.nemesis_interval.min(longest) >> halvings;
        }
        varied
    }
}

fn one_of<T: Copy, const N: usize>(rng: &mut ChaCha8Rng, values: [T; N]) -> T {
    *values.choose(rng).expect("there is a value")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn only_listed_settings_vary() {
        let mut settings = DriverSettings::new(Workload::LinKv, 5);
        assert_eq!(settings.varied(), settings);

        settings.choices = vec![Choice::Latency];
        let mut latencies = BTreeSet::new();
        for seed in 0..50 {
            settings.seed = seed;
            let varied = settings.varied();
            latencies.insert(varied.latency);
            assert_eq!(DriverSettings { latency: 0, ..varied }, settings);
        }
        assert_eq!(latencies.len(), 4);
    }
}
