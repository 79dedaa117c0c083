//! Stores a counter as one key per distinct delta. A key's version counts how often that delta was added. The
//! counter's value is the sum of each delta times the number of times it was added, so an add that the store
//! executed twice shows up in the sum.

use super::growing::Growing;
use crate::Counters;
use checker::counter::{Op, Ret};

impl Growing for Counters {
    type Number = i64;

    fn added(op: &Op) -> Option<i64> {
        match *op {
            Op::Add(number) => Some(number),
            Op::Read => None,
        }
    }

    fn acknowledged() -> Ret {
        Ret::Added
    }

    /// Sums the `(delta, times added)` pairs. The sum wraps on overflow, as it does in the checker's model.
    fn found(numbers: Vec<(i64, i64)>) -> Ret {
        let sum = |sum: i64, (number, times): (i64, i64)| sum.wrapping_add(number.wrapping_mul(times));
        Ret::Value(numbers.into_iter().fold(0, sum))
    }
}
