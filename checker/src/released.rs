//! What a [`Witness`] has only in its sentence, since it is released without a field for it.

use crate::verdict::{Witness, WitnessOp};

/// The engine that writes the name of the anomaly as a label before its sentence.
const TRANSACTIONS: &str = "the dependencies of transactions";

impl Witness {
    /// The name that the sentence gives to this op, if it has several with names: such as `T1`.
    pub fn name_of(&self, op: &WitnessOp) -> Option<&str> {
        let line = format!(" (index {})", op.completed.unwrap_or(op.invoked));
        let (before, _) = self.sentence.split_once(&line)?;
        before.rsplit(' ').next().filter(|name| op.f == "txn" && name.starts_with('T'))
    }

    /// The name of an anomaly of transactions, such as `G1c`.
    pub(crate) fn label(&self) -> Option<&str> {
        let (name, _) = self.sentence.split_once(": ").filter(|_| self.by.engine == TRANSACTIONS)?;
        Some(name)
    }
}
