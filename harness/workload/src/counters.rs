//! Counters: ops add a number or read the sum.
//!
//! A duplicated or lost add shows up in every later sum. Adds use only a few distinct amounts to keep
//! checking fast: the checker treats adds with the same amount and an unknown outcome as interchangeable.

use checker::Checker;
use checker::counter::{self, Op, Ret};
use history::Key;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Workload};
use crate::keys::{Keys, Share, Spread};
use crate::per_key::{Subject, per_key};
use crate::registry::{DataType, Definition};
use crate::sql::Table;

/// A workload over counters.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Counters {
    /// The maximum amount of an add. The minimum is 1.
    pub(crate) greatest: u8,
    /// How ops are spread over keys.
    pub(crate) spread: Spread,
    /// The op limits at which a key is retired and replaced by a new key.
    pub(crate) share: Share,
}

impl Default for Counters {
    fn default() -> Counters {
        let share = Share { ops: 128, unanswered: 8 };
        Counters { greatest: 5, spread: Spread::Halves { hot: 2, quiet: 16 }, share }
    }
}

pub(crate) fn definition() -> Definition<Counters> {
    let description = "additions of small numbers to rotating counters, and reads of the sum; checks linearizability per \
         counter";
    let data_type = DataType {
        help: "Additions to a counter, and reads of its value",
        description: "clients add numbers, and a read returns the sum; initially 0",
    };
    Definition::new("counter", description, |_| Counters::default())
        .for_programs()
        .for_stores()
        .for_redis()
        .for_sql(|_| Table::Counters)
        .with_data_type(data_type)
}

impl Workload for Counters {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        let ops = CounterOps { greatest: i64::from(self.greatest.max(1)) };
        Box::new(per_key(ops, Keys::new(self.spread, self.share), seed))
    }

    fn read_of(&self, key: &Key) -> Option<(Option<Key>, Op)> {
        Some((Some(key.clone()), Op::Read))
    }

    fn retires_keys(&self) -> bool {
        true
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![counter::counter().into()]
    }
}

#[derive(Clone, Debug)]
struct CounterOps {
    greatest: i64,
}

impl Subject for CounterOps {
    type Op = Op;
    type Ret = Ret;

    fn change(&mut self, rng: &mut ChaCha8Rng) -> Op {
        Op::Add(rng.random_range(1..=self.greatest))
    }

    fn read() -> Op {
        Op::Read
    }
}
