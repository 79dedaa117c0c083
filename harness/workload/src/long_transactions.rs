//! Generates transactions that stay open while many others commit. [`ListAppend`](crate::ListAppend) uses
//! them to test SQL databases.
//!
//! A serializable database must notice when two concurrent transactions each miss the other's write. To do
//! so, it remembers what a committed transaction has read until all overlapping transactions have ended.
//! Memory is limited, so the database merges or discards old read records, and a bug can make it discard too
//! many. Two transactions on a pair of keys expose such a bug:
//!
//! ```text
//! long:   reads a ·················· many others commit ·················· appends to b
//! short:           reads b, appends to a
//! ```
//!
//! If both transactions commit, no serial order explains what they read, because each missed the other's
//! append. The two keys are reserved for these transactions, so that conflicts with other clients can't abort
//! the long transaction.
//!
//! A long transaction can be recognized in the history, because the value that it appends is a multiple of
//! [`MARK`].

use std::time::Duration;

use history::{Key, MicroOp, Process, Txn};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// A transaction is long-running if it appends a multiple of this value.
pub(crate) const MARK: i64 = 64;

/// The delay between the start of the long transaction and the start of the short transaction on the same
/// keys.
const SHORT_TXN_DELAY: std::ops::Range<Duration> = Duration::from_millis(2)..Duration::from_millis(20);

/// The number of long transactions that use a pair of keys before the pair is retired. Each pair picks a
/// random count from this range.
const USES_PER_PAIR: std::ops::RangeInclusive<u32> = 1..=32;

/// Returns the number of other transactions that should commit while `txn` is open. The result is 0 for an
/// ordinary transaction. For a long transaction, it is between 1 and `longest`, and usually small.
pub(crate) fn commits(txn: &Txn, longest: u32) -> u32 {
    let marked = txn.0.iter().find_map(|step| match step {
        MicroOp::Append(_, value) if value % MARK == 0 => u32::try_from(value / MARK).ok(),
        _ => None,
    });
    // Derive the count from the appended value, so that no random number generator is needed. The fractional
    // parts of multiples of the golden ratio are spread evenly between 0 and 1. Raising `longest` to such a
    // fraction gives a log-uniform distribution.
    let share = |number: u32| (f64::from(number) * 0.618_033_988_749_895).fract();
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "from 1 to `longest`")]
    marked.filter(|_| longest > 0).map_or(0, |number| f64::from(longest).powf(share(number)).round() as u32)
}

/// The generator state for long transactions and their pairs of keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct LongTransactions {
    pairs: Vec<Pair>,
    /// The number of pairs that have been created so far.
    made: u64,
    /// Every key that has been used so far.
    pub(crate) used: Vec<Key>,
}

#[derive(Clone, Debug)]
struct Pair {
    keys: [Key; 2],
    /// The number of long transactions that can still use this pair before it is retired.
    uses: u32,
    /// The process whose long transaction is currently using this pair.
    open: Option<Process>,
    /// The time at which the short transaction is due, if it hasn't started yet.
    other: Option<u64>,
}

impl LongTransactions {
    /// Returns the steps of the next transaction for this process, or `None` if no transaction is due.
    ///
    /// At most `max_open` long transactions are open at a time. The `value` callback generates the value to
    /// append. Its argument is true for a long transaction. It must return a multiple of [`MARK`] if and only
    /// if the argument is true.
    pub(crate) fn next(
        &mut self,
        (now, process): (u64, Process),
        max_open: usize,
        rng: &mut ChaCha8Rng,
        mut value: impl FnMut(bool) -> i64,
    ) -> Option<Vec<MicroOp>> {
        // Start a short transaction first if one is due, because it has to run while its long transaction is
        // still open.
        let due = |pair: &&mut Pair| pair.other.is_some_and(|at| at <= now);
        if let Some(pair) = self.pairs.iter_mut().find(due) {
            pair.other = None;
            let [a, b] = pair.keys.clone();
            return Some(vec![MicroOp::Read(b), MicroOp::Append(a, value(false))]);
        }

        // No short transaction is due, so start a long transaction if the limit allows. Use an idle pair of
        // keys, or create a new pair.
        if self.pairs.iter().filter(|pair| pair.open.is_some()).count() >= max_open {
            return None;
        }
        let index = self.pairs.iter().position(|pair| pair.open.is_none()).unwrap_or_else(|| {
            self.made += 1;
            let keys = ["a", "b"].map(|name| Key::new(format!("p{}{name}", self.made)));
            self.used.extend(keys.clone());
            self.pairs.push(Pair { keys, uses: rng.random_range(USES_PER_PAIR), open: None, other: None });
            self.pairs.len() - 1
        });

        // Reserve the pair, and schedule its short transaction.
        let pair = &mut self.pairs[index];
        let delay = u64::try_from(rng.random_range(SHORT_TXN_DELAY).as_nanos()).unwrap_or(u64::MAX);
        pair.open = Some(process);
        pair.other = Some(now.saturating_add(delay));
        let [a, b] = pair.keys.clone();
        Some(vec![MicroOp::Read(a), MicroOp::Append(b, value(true))])
    }

    /// Records that this process's transaction has ended. If it was a long transaction, frees or retires its
    /// pair.
    pub(crate) fn ended(&mut self, process: Process) {
        if let Some(index) = self.pairs.iter().position(|pair| pair.open == Some(process)) {
            let pair = &mut self.pairs[index];
            pair.open = None;
            pair.other = None;
            pair.uses -= 1;
            if pair.uses == 0 {
                self.pairs.swap_remove(index);
            }
        }
    }
}
