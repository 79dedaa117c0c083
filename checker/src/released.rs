//! Adapters for programs written against earlier releases.

use history::{History, Operation};

use crate::assessment::{Assessment, Fates};
use crate::evidence::diagnosis::{Diagnosis, Leadership};
use crate::evidence::isolation::IsolationAnomaly;
use crate::verdict::{By, Verdict, Witness};

impl Diagnosis {
    /// Diagnoses a witness without its [`Assessment`]. Use [`Diagnosis::from_assessment`] instead.
    #[doc(hidden)]
    pub fn of<O: Operation>(
        history: &History<O, O::Ret>,
        witness: &Witness,
        fates: Option<&Fates>,
        leadership: Option<&Leadership>,
    ) -> Diagnosis {
        let mut assessment =
            Assessment::new(Verdict::Invalid { witness: Box::new(witness.clone()) }, Vec::new());
        assessment.fates = fates.cloned();
        assessment.isolation_anomaly = isolation_anomaly(witness);
        Diagnosis::new(history, witness, &assessment, leadership)
    }
}

/// Extracts the anomaly label, such as `G1c`, from a witness of the transaction checker. Returns `None` for
/// other witnesses. The label precedes the first `: ` of the sentence, so keys and values can't be mistaken
/// for it.
pub(crate) fn isolation_anomaly(witness: &Witness) -> Option<IsolationAnomaly> {
    if witness.by.engine != By::TRANSACTIONS {
        return None;
    }
    let (label, _) = witness.sentence.split_once(": ")?;
    Some(IsolationAnomaly::new(label))
}
