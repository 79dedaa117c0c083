//! Generates histories of any length, linearizable by construction or with one deliberate error.
//!
//! Testing a checker takes histories that are hard to record, such as ten million ops with a hundred timeouts
//! and one wrong read near the end. This module simulates them. A client invokes an op, the op later takes
//! effect atomically, and the client then receives the result. Every op thus has a linearization point. An
//! indeterminate op takes effect at any time after its invocation, possibly long after the client gave up, or
//! never. A failed op never takes effect.
//!
//! [`Planted`] selects the error, if any: a wrong result, or an acknowledged write that has no effect.
//!
//! The same plan gives the same history on every machine.

mod simulation;
mod subjects;

use history::History;

use crate::{kv, log, register};
use simulation::play;
use subjects::{Logs, Registers, Strings};

/// The settings for generating a history.
#[derive(Clone, PartialEq, Debug)]
pub struct Plan {
    /// The number of ops.
    pub ops: usize,
    /// The number of concurrent clients.
    pub clients: usize,
    /// The number of keys, `k0`, `k1`, …
    pub keys: usize,
    /// Whether writes use unique values or reuse a few.
    pub values: Values,
    /// The percentage of ops that end with `info`.
    pub info: f64,
    /// The percentage of ops that fail.
    pub fail: f64,
    /// The random seed.
    pub seed: u64,
    /// The error to plant in the history, if any.
    pub planted: Planted,
}

/// The values that clients write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Values {
    /// Every write uses a new value.
    Unique,
    /// Writes choose from this many distinct values.
    Few(u64),
}

/// The error to plant in a history. It occurs after the fraction `at` of all ops, so 0.9 is near the end.
///
/// With unique values, the error makes the history non-linearizable, provided that a suitable op comes after
/// `at`. A reasonably long history usually has one, except for `WrongValue::Old` in a log. With few values,
/// the corrupted result may happen to be valid.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Planted {
    /// No error.
    Nothing,
    /// One read returns a wrong value.
    WrongRead {
        /// The fraction of all ops that precede the error, from 0 to 1.
        at: f64,
        /// The value that the read returns.
        value: WrongValue,
    },
    /// Some writes are acknowledged but dropped, until a read exposes the loss.
    LostWrite {
        /// The fraction of all ops that precede the error, from 0 to 1.
        at: f64,
    },
    /// One read returns the content from before the last acknowledged write.
    StaleRead {
        /// The fraction of all ops that precede the error, from 0 to 1.
        at: f64,
    },
}

/// The value of a wrong read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WrongValue {
    /// A value that was never written.
    NeverWritten,
    /// The value of the first acknowledged write, which has since been overwritten.
    Old,
    /// An arbitrary value that an earlier op may have written. It may happen to be correct.
    Any,
}

impl Default for Plan {
    /// 1,000 ops by ten clients on one key, with unique values and no timeouts, failures or planted error.
    fn default() -> Plan {
        Plan {
            ops: 1000,
            clients: 10,
            keys: 1,
            values: Values::Unique,
            info: 0.0,
            fail: 0.0,
            seed: 0,
            planted: Planted::Nothing,
        }
    }
}

impl Plan {
    /// Generates a history of reads and writes on registers.
    pub fn register(&self) -> History<register::Op, register::Ret> {
        play(self, &Registers { cas: false, values: self.values })
    }

    /// Generates a register history with compare-and-set. A mismatch returns `false` with `Values::Few`, and
    /// is recorded as `fail` with `Values::Unique`.
    pub fn cas_register(&self) -> History<register::Op, register::Ret> {
        play(self, &Registers { cas: true, values: self.values })
    }

    /// Generates a key-value history. Puts are frequent enough to keep the strings short.
    pub fn kv(&self) -> History<kv::Op, kv::Ret> {
        play(self, &Strings { values: self.values })
    }

    /// Generates a history of appends and reads on logs. Each read starts at an offset near the end of its
    /// log.
    pub fn log(&self) -> History<log::Op, log::Ret> {
        play(self, &Logs { values: self.values })
    }
}
