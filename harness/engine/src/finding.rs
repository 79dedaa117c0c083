//! What one run has shown, in the same terms for all engines.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::coverage::Coverage;
use crate::verdict::Verdict;

/// Why a run is not valid.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// What sort of trouble it is.
    pub kind: Kind,
    /// A few words without any detail of the run, such as `history: G1c`. Findings with one signature form a group.
    pub signature: String,
    /// What happened, for people.
    pub sentence: String,
    /// The ops and faults that show it, as text. It may be empty.
    pub evidence: String,
}

/// The sort of a [`Finding`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Kind {
    /// Clients got answers that no correct system gives.
    History,
    /// A rule about the nodes or their data was broken.
    Invariant,
    /// A node crashed.
    Crash,
    /// The system made too little progress.
    Liveness,
    /// The run or its check did not come to an end, so it may hide a violation.
    Undecided,
    /// All checks passed, but they could not have failed.
    Inconclusive,
}

impl Finding {
    /// A finding without evidence.
    pub fn new(kind: Kind, signature: impl Into<String>, sentence: impl Into<String>) -> Finding {
        Finding { kind, signature: signature.into(), sentence: sentence.into(), evidence: String::new() }
    }

    /// The verdict on a run with this finding.
    pub fn verdict(&self) -> Verdict {
        match self.kind {
            Kind::History | Kind::Invariant | Kind::Crash | Kind::Liveness => Verdict::Invalid,
            Kind::Undecided | Kind::Inconclusive => Verdict::Unknown,
        }
    }
}

/// The result of one run. An engine fills in what it knows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outcome {
    /// The seed of the run.
    pub seed: u64,
    /// None if the run is valid.
    pub finding: Option<Finding>,
    /// The number of ops of its clients.
    pub ops: u64,
    /// The number of faults that were injected.
    pub faults: u64,
    /// The kinds of fault that were requested. The coverage also has those that were only possible.
    pub requested_faults: BTreeSet<String>,
    /// What the run has tried.
    pub coverage: Coverage,
    /// Further counts that a series adds up, and that are no part of its coverage.
    pub situations: BTreeMap<String, u64>,
    /// What users must hear of even if the series is valid: a sentence for each signature.
    pub notes: BTreeMap<String, String>,
    /// A checksum of all that happened, if the run repeats exactly.
    pub checksum: u32,
    /// The command that repeats the run. Only a run with a finding needs it.
    pub repeat: String,
    /// The folder with the files of the run, if it has one.
    pub folder: Option<PathBuf>,
}
