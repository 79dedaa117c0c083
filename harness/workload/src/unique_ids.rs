//! Unique IDs: each op requests a new ID.
//!
//! There are no keys, because IDs must be globally unique. There are no final reads, because the checker
//! needs only the responses.

use checker::Checker;
use checker::unique_ids::{self, Generate, Id};
use history::Observation;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Next, Now, Workload};
use crate::registry::{DataType, Definition};
use crate::sql::Table;

/// A workload that requests unique IDs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct UniqueIds;

pub(crate) fn definition() -> Definition<UniqueIds> {
    let description = "requests for new IDs; checks that no ID is issued twice";
    let data_type = DataType { help: "Requests for new IDs", description: "every generated ID is unique" };
    Definition::new("unique-ids", description, |_| UniqueIds)
        .for_programs()
        .for_stores()
        .for_redis()
        .for_sql(|_| Table::Ids)
        .with_data_type(data_type)
}

impl Workload for UniqueIds {
    type Op = Generate;
    type Ret = Id;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Generate, Ret = Id>> {
        Box::new(Ids { rng: ChaCha8Rng::seed_from_u64(seed), concluded: false })
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Generate, Id>>> {
        vec![Box::new(unique_ids::unique_ids())]
    }
}

#[derive(Clone, Debug)]
struct Ids {
    rng: ChaCha8Rng,
    concluded: bool,
}

impl Generator for Ids {
    type Op = Generate;
    type Ret = Id;

    fn next(&mut self, now: Now<'_>) -> Next<Generate> {
        if self.concluded {
            return Next::Done;
        }
        if now.free.is_empty() {
            return Next::Wait { until: None };
        }
        let process = now.free[self.rng.random_range(0..now.free.len())];
        Next::Invoke { process, key: None, op: Generate }
    }

    fn observe(&mut self, _: &Observation<Generate, Id>) {}

    fn conclude(&mut self) {
        self.concluded = true;
    }
}
