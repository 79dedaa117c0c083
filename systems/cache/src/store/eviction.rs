//! A store's memory limit and eviction policies.

use std::fmt;
use std::str::FromStr;

use super::Millis;
use super::entries::{AccessStamp, Place, Use};
use super::table::Table;

/// The number of keys sampled per LRU or LFU eviction. The least recently or least frequently used sample is
/// evicted.
const SAMPLES: usize = 10;

/// A limit for the memory of a store.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Limit {
    /// The memory for keys, values and their indexes, in bytes. 0 is no limit.
    pub bytes: usize,
    /// The policy that applies when the limit is reached.
    pub policy: Policy,
}

/// An eviction policy, named as in Redis.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Policy {
    /// Commands that need memory are rejected.
    #[default]
    NoEviction,
    /// The least recently used keys are removed.
    AllKeysLru,
    /// The least recently used keys with an expiry time are removed.
    VolatileLru,
    /// The keys that expire next are removed.
    VolatileTtl,
    /// Random keys are removed.
    AllKeysRandom,
    /// Random keys with an expiry time are removed.
    VolatileRandom,
    /// The least frequently used keys are removed.
    AllKeysLfu,
    /// The least frequently used keys with an expiry time are removed.
    VolatileLfu,
}

impl Policy {
    /// All policies.
    pub(crate) const ALL: [Policy; 8] = [
        Policy::NoEviction,
        Policy::AllKeysLru,
        Policy::VolatileLru,
        Policy::VolatileTtl,
        Policy::AllKeysRandom,
        Policy::VolatileRandom,
        Policy::AllKeysLfu,
        Policy::VolatileLfu,
    ];

    /// Returns the policy's name in Redis.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Policy::NoEviction => "noeviction",
            Policy::AllKeysLru => "allkeys-lru",
            Policy::VolatileLru => "volatile-lru",
            Policy::VolatileTtl => "volatile-ttl",
            Policy::AllKeysRandom => "allkeys-random",
            Policy::VolatileRandom => "volatile-random",
            Policy::AllKeysLfu => "allkeys-lfu",
            Policy::VolatileLfu => "volatile-lfu",
        }
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error for an unknown eviction policy name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "unknown policy; use noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu, \
     volatile-random or volatile-ttl"
)]
pub struct UnknownPolicy;

impl FromStr for Policy {
    type Err = UnknownPolicy;

    fn from_str(name: &str) -> Result<Policy, UnknownPolicy> {
        Policy::ALL.into_iter().find(|policy| policy.name() == name).ok_or(UnknownPolicy)
    }
}

/// A store's memory limit, and the state for choosing which keys to evict.
#[derive(Clone, Debug, Default)]
pub(super) struct Eviction {
    pub(super) limit: Limit,
    /// The number of keys evicted so far.
    pub(super) count: u64,
    /// The state of the random number generator.
    random: u64,
}

impl Eviction {
    pub(super) fn with_seed(seed: u64) -> Eviction {
        Eviction { random: seed, ..Eviction::default() }
    }

    /// Returns how to record an access at `now` under the current policy.
    pub(super) fn note(&mut self, now: Millis) -> Use {
        if !matches!(self.limit.policy, Policy::AllKeysLfu | Policy::VolatileLfu) {
            return Use::At(AccessStamp::at(now));
        }
        let minute = u16::try_from(now.0 / 60_000 % (1 << 16)).unwrap_or(0);
        Use::Counted { minute, random: u32::try_from(self.number() >> 32).unwrap_or(0) }
    }

    /// Returns the database and location of the next key to evict, or `None` if no key may be evicted.
    pub(super) fn choose<'a>(
        &mut self,
        databases: impl Iterator<Item = &'a Table> + Clone,
        now: Use,
    ) -> Option<(usize, Place)> {
        let (samples, expiring) = match self.limit.policy {
            Policy::NoEviction => return None,
            Policy::VolatileTtl => {
                let due =
                    databases.enumerate().filter_map(|(number, keys)| Some((keys.next_due()?, number, keys)));
                let (_, number, keys) = due.min_by_key(|(at, ..)| *at)?;
                return Some((number, keys.first_due()?));
            }
            Policy::AllKeysRandom => (1, false),
            Policy::VolatileRandom => (1, true),
            Policy::AllKeysLru | Policy::AllKeysLfu => (SAMPLES, false),
            Policy::VolatileLru | Policy::VolatileLfu => (SAMPLES, true),
        };
        let count = |keys: &Table| (if expiring { keys.expiring() } else { keys.len() }) as u64;
        let all: u64 = databases.clone().map(count).sum();
        let sample = |_| {
            let mut index = self.number().checked_rem(all)?;
            for (number, keys) in databases.clone().enumerate() {
                if index < count(keys) {
                    let place = keys.random(index, expiring)?;
                    return Some((now.idleness(keys.get(place).accessed()), (number, place)));
                }
                index -= count(keys);
            }
            None
        };
        (0..samples).filter_map(sample).max_by_key(|(idleness, _)| *idleness).map(|(_, found)| found)
    }

    pub(super) fn number(&mut self) -> u64 {
        random(&mut self.random)
    }
}

/// The next random number (`SplitMix64`, Steele et al. 2014).
pub(super) fn random(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*state ^ *state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}
