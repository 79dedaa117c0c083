//! The workload for a user's own application, whose ops and invariants are defined in the system file.
//!
//! [`Ops`] describes the ops that clients invoke. Invariants are queries and programs, so the runner
//! evaluates them and records each [`Finding`] in the history. The checker reads only those lines, so the
//! verdict and its evidence can be reproduced after the cluster is gone. [`UserModel`] checks linearizability
//! against a model that the user supplies.

mod call;
mod findings;
mod generator;
mod model;
mod ops;
mod retries;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use checker::Checker;
use serde_json::Value;

pub use self::call::{Call, RETRY_OF, calls_of, text_of};
pub use self::findings::{Anomaly, Finding, Ruling, Survival};
pub use self::model::{Steps, UserModel};
pub use self::ops::{Argument, Idempotency, OpSpec, Ops, part_of};
pub use self::retries::merge_retries;
use crate::generator::{Generator, Workload};
use crate::registry::{Choice, Definition};

/// The name of the workload.
pub const NAME: &str = "application";

pub(crate) fn definition() -> Definition<Application> {
    let description = "the operations that a system file defines; checks the invariants in that file";
    Definition::new(NAME, description, |choice: &Choice| Application(Arc::clone(choice.ops()))).with_any_ops()
}

/// A workload that runs the ops defined in a system file.
pub(crate) struct Application(Arc<Ops>);

impl Workload for Application {
    type Op = Call;
    type Ret = Value;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Call, Ret = Value>> {
        Box::new(generator::Clients::new(Arc::clone(&self.0), seed))
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Call, Value>>> {
        vec![Box::new(findings::Recorded)]
    }
}
