//! Registers: reads and writes of many keys.
//!
//! [`Keys`] chooses the keys and replaces them, and [`per_key`] reads every one of them at the end.
//!
//! `register` writes unique values, so each read identifies the write that it saw, and a witness can name
//! that write. `cas-register` uses only a few values, so that compare-and-sets often succeed. Repeated values
//! make reads ambiguous and checking harder, so its keys are replaced sooner.

mod sessions;

use checker::Checker;
use checker::register::{self, Op, Ret};
use history::Key;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Workload};
use crate::keys::{Keys, Share, Spread};
use crate::per_key::{Subject, per_key};
use crate::registry::{DataType, Definition};
use crate::sql::Table;

/// A workload over registers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registers {
    /// The number of frequently used keys at any time. Together they receive half of the ops.
    pub hot: usize,
    /// The number of rarely used keys at any time. Together they receive half of the ops.
    pub quiet: usize,
    /// The number of ops after which a key is replaced.
    pub ops_per_key: u32,
    /// The number of writes with an unknown outcome after which a key is replaced.
    pub unanswered_per_key: u32,
    /// The values to write, which also determine whether compare-and-set is used.
    pub values: Values,
}

/// The values that are written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Values {
    /// Every write has a unique value. There are no compare-and-sets.
    Unique,
    /// Random values below this bound. Half of the writes are compare-and-sets.
    Below(u64),
}

impl Registers {
    /// Reads and writes; every value is written once.
    pub fn register() -> Registers {
        Registers { hot: 2, quiet: 32, ops_per_key: 128, unanswered_per_key: 8, values: Values::Unique }
    }

    /// Reads, writes and compare-and-sets over five values.
    pub fn cas_register() -> Registers {
        Registers { hot: 2, quiet: 32, ops_per_key: 64, unanswered_per_key: 4, values: Values::Below(5) }
    }
}

pub(crate) fn register() -> Definition<Registers> {
    let description = "reads and writes of unique values on rotating keys; checks linearizability per key";
    let data_type = DataType {
        help: "Reads and writes",
        description: "one value per key, with reads and writes; initially unset",
    };
    Definition::new("register", description, |_| Registers::register())
        .with_flags(&[sessions::MONOTONIC_READS, sessions::READ_YOUR_WRITES])
        .with_other_checker(sessions::checker)
        .for_programs()
        .for_stores()
        .for_redis()
        .for_sql(|_| Table::Registers)
        .with_data_type(data_type)
}

pub(crate) fn cas_register() -> Definition<Registers> {
    let description =
        "reads, writes and compare-and-sets of a few values on rotating keys; checks linearizability per key";
    let data_type = DataType {
        help: "Reads, writes and compare-and-sets. A compare-and-set that found another value is checked \
            as well",
        description: "a register with compare-and-set; failed compare-and-sets are checked too",
    };
    Definition::new("cas-register", description, |_| Registers::cas_register())
        .for_programs()
        .for_stores()
        .for_redis()
        .for_sql(|_| Table::Registers)
        .with_data_type(data_type)
}

impl Workload for Registers {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        let spread = Spread::Halves { hot: self.hot, quiet: self.quiet };
        let share = Share { ops: self.ops_per_key, unanswered: self.unanswered_per_key };
        let ops = RegisterOps { values: self.values, last: 0 };
        Box::new(per_key(ops, Keys::new(spread, share), seed))
    }

    fn read_of(&self, key: &Key) -> Option<(Option<Key>, Op)> {
        Some((Some(key.clone()), Op::Read))
    }

    fn retires_keys(&self) -> bool {
        true
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        match self.values {
            Values::Unique => vec![register::register().into()],
            Values::Below(_) => vec![register::cas_register().into()],
        }
    }
}

#[derive(Clone, Debug)]
struct RegisterOps {
    values: Values,
    /// The last value that was written with `Values::Unique`.
    last: u64,
}

impl Subject for RegisterOps {
    type Op = Op;
    type Ret = Ret;

    fn change(&mut self, rng: &mut ChaCha8Rng) -> Op {
        match self.values {
            Values::Unique => {
                self.last += 1;
                Op::Write(self.last)
            }
            Values::Below(values) => {
                let to = rng.random_range(0..values.max(1));
                if rng.random_bool(0.5) {
                    Op::Write(to)
                } else {
                    Op::Cas { from: rng.random_range(0..values.max(1)), to }
                }
            }
        }
    }

    fn read() -> Op {
        Op::Read
    }
}
