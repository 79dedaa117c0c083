//! Chooses keys, and replaces them after a number of ops.
//!
//! A checker's work grows with the number of concurrent ops on a key, and a write with an unknown outcome is
//! concurrent with all later ops. A key is therefore replaced once it reaches a limit on either ops or such
//! writes. A *read* with an unknown outcome costs nothing, so it doesn't count towards the second limit.
//!
//! Keys are not chosen uniformly. Many bugs appear only when processes contend for a key. Contention hides
//! other bugs, because a lost write looks as if the next write had overwritten it. [`Spread::Halves`] gives
//! each case half of the ops. [`Spread::Zipf`] models many real workloads: the second key gets half as many
//! ops as the first, the third key a third as many, and so on.

use history::Key;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// How ops are spread over the keys in use.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Spread {
    /// Half of the ops go to a few hot keys, the other half to many quiet ones; evenly within each half.
    Halves {
        /// How many hot keys are in use at a time; at least one.
        hot: usize,
        /// The number of quiet keys. If it is 0, the hot keys get all ops.
        quiet: usize,
    },
    /// The key at rank r gets a share in proportion to 1/r^s.
    Zipf {
        /// How many keys are in use at a time; at least one.
        live: usize,
        /// The exponent `s`. 0 gives a uniform distribution, and 1 gives Zipf's law.
        exponent: f64,
    },
}

/// The op limits at which a key is retired and replaced by a new key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Share {
    /// The maximum number of ops.
    pub ops: u32,
    /// The maximum number of writes with an unknown outcome.
    pub unanswered: u32,
}

/// The active keys of a run, and a record of every key used so far.
///
/// A key is never chosen again once it reaches either limit in [`Share`]. A new key replaces it, and is
/// chosen with the same probability.
#[derive(Clone, Debug)]
pub struct Keys {
    spread: Spread,
    share: Share,
    live: Vec<Live>,
    /// The cumulative weight at each rank, for [`Spread::Zipf`].
    sums: Vec<f64>,
    /// All keys used so far, in order of first use.
    used: Vec<Key>,
    /// The number of keys created, including unused ones.
    made: u64,
}

/// A key in use.
#[derive(Clone, Debug)]
struct Live {
    key: Key,
    used: bool,
    drawn: u32,
    unanswered: u32,
}

impl Keys {
    /// Creates the keys `k0`, `k1`, …, with this distribution and these limits per key.
    pub fn new(spread: Spread, share: Share) -> Keys {
        let (live, sums) = match spread {
            Spread::Halves { hot, quiet } => (hot.max(1) + quiet, Vec::new()),
            Spread::Zipf { live, exponent } => (live.max(1), sums(live.max(1), exponent)),
        };
        let mut keys = Keys { spread, share, live: Vec::new(), sums, used: Vec::new(), made: 0 };
        for _ in 0..live {
            let fresh = keys.fresh();
            keys.live.push(fresh);
        }
        keys
    }

    /// Chooses a key, and counts the op towards the key's limit.
    pub fn draw(&mut self, rng: &mut ChaCha8Rng) -> Key {
        let place = self.place(rng);
        self.live[place].drawn += 1;
        let key = self.use_at(place);
        self.rotate(place);
        key
    }

    /// Chooses a key without counting the op. Use this for ops that cost the checker nothing.
    pub(crate) fn choose_uncounted(&mut self, rng: &mut ChaCha8Rng) -> Key {
        let place = self.place(rng);
        self.use_at(place)
    }

    /// Records that a write to this key has an unknown outcome.
    pub fn unanswered(&mut self, key: &Key) {
        if let Some(place) = self.live.iter().position(|live| live.key == *key) {
            self.live[place].unanswered += 1;
            self.rotate(place);
        }
    }

    /// All keys used so far, in order of first use.
    pub fn used(&self) -> &[Key] {
        &self.used
    }

    fn fresh(&mut self) -> Live {
        let key = Key::new(format!("k{}", self.made));
        self.made += 1;
        Live { key, used: false, drawn: 0, unanswered: 0 }
    }

    fn use_at(&mut self, place: usize) -> Key {
        let live = &mut self.live[place];
        if !live.used {
            live.used = true;
            self.used.push(live.key.clone());
        }
        live.key.clone()
    }

    /// Replaces the key at this position if it has reached a limit.
    fn rotate(&mut self, place: usize) {
        let Live { drawn, unanswered, .. } = self.live[place];
        if drawn >= self.share.ops || unanswered >= self.share.unanswered {
            self.live[place] = self.fresh();
        }
    }

    fn place(&self, rng: &mut ChaCha8Rng) -> usize {
        match self.spread {
            Spread::Halves { hot, .. } => {
                let hot = hot.max(1);
                if self.live.len() == hot || rng.random_bool(0.5) {
                    rng.random_range(0..hot)
                } else {
                    rng.random_range(hot..self.live.len())
                }
            }
            Spread::Zipf { .. } => {
                let all = self.sums.last().copied().unwrap_or_default();
                let drawn = all * rng.random::<f64>();
                // Clamp to the last key in case of a rounding error.
                self.sums.partition_point(|&sum| sum <= drawn).min(self.live.len() - 1)
            }
        }
    }
}

/// Returns the cumulative sum of 1/r^s at each rank r.
fn sums(live: usize, exponent: f64) -> Vec<f64> {
    let ranks = (1_u32..).map(f64::from).take(live);
    let shares = ranks.map(|rank| rank.powf(-exponent));
    shares
        .scan(0.0, |sum, share| {
            *sum += share;
            Some(*sum)
        })
        .collect()
}
