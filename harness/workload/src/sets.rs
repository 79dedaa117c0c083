//! Grow-only sets: ops add a value or read the whole set.
//!
//! Nothing can overwrite a lost add, so every later read reveals the loss, including the final reads. Values
//! are unique, which keeps checking cheap. Each read returns the whole set, so the history grows
//! quadratically with the set's size. Keys are therefore replaced before their sets get large.

use checker::Checker;
use checker::set::{self, Op, Ret};
use history::Key;
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Workload};
use crate::keys::{Keys, Share, Spread};
use crate::per_key::{Subject, per_key};
use crate::registry::{DataType, Definition};
use crate::sql::Table;

/// A workload over sets.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Sets {
    /// How ops are spread over keys.
    pub(crate) spread: Spread,
    /// The op limits at which a key is retired and replaced by a new key.
    pub(crate) share: Share,
}

impl Default for Sets {
    fn default() -> Sets {
        Sets { spread: Spread::Halves { hot: 2, quiet: 16 }, share: Share { ops: 128, unanswered: 8 } }
    }
}

pub(crate) fn definition() -> Definition<Sets> {
    let description = "additions of unique values to rotating sets, and reads of whole sets; checks linearizability per \
         set";
    let data_type = DataType {
        help: "Additions to a set, and reads of the whole set",
        description: "clients add elements, and a read returns all of them; initially empty",
    };
    Definition::new("set", description, |_| Sets::default())
        .for_programs()
        .for_stores()
        .for_redis()
        .for_sql(|_| Table::Sets)
        .with_data_type(data_type)
}

impl Workload for Sets {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        Box::new(per_key(SetOps { last: 0 }, Keys::new(self.spread, self.share), seed))
    }

    fn read_of(&self, key: &Key) -> Option<(Option<Key>, Op)> {
        Some((Some(key.clone()), Op::Read))
    }

    fn retires_keys(&self) -> bool {
        true
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![set::set().into()]
    }
}

#[derive(Clone, Debug)]
struct SetOps {
    /// The last value that was added.
    last: u64,
}

impl Subject for SetOps {
    type Op = Op;
    type Ret = Ret;

    fn change(&mut self, _: &mut ChaCha8Rng) -> Op {
        self.last += 1;
        Op::Add(self.last)
    }

    fn read() -> Op {
        Op::Read
    }
}
