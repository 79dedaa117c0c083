//! What one run has shown, in the same terms for all engines.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::path::PathBuf;

use checker::Synopsis;
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use crate::coverage::Coverage;
use crate::verdict::Verdict;

/// One reason why a run is not valid. The code that detects a problem creates its finding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// The kind of problem.
    pub kind: Kind,
    /// A few words without any detail of the run, such as `history: G1c`. Findings with one signature form a group.
    pub signature: String,
    /// What happened, for people.
    pub sentence: String,
    /// The ops and faults that show it, as text. It may be empty.
    pub evidence: String,
    /// The signatures that earlier releases gave this finding. `--ignore` still accepts them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_signatures: Vec<String>,
    /// When the problem was noticed, in milliseconds on the clock of the history.
    #[serde(default)]
    pub at_millis: Option<u64>,
    /// The nodes involved.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// The operations involved. Each is the index of its invocation in the history.
    #[serde(default)]
    pub ops: Vec<u64>,
    /// The faults that may have caused the problem, such as `kill n1`.
    #[serde(default)]
    pub faults: Vec<String>,
    /// True if only a missed deadline shows the problem, so that an overloaded machine could explain it.
    #[serde(default)]
    pub is_timeout: bool,
    /// The account for summaries, if it differs from the signature and the sentence. See [`Finding::synopsis`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub synopsis: Option<Synopsis>,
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
    /// A node did not start again after a fault.
    Restart,
    /// The system made too little progress.
    Liveness,
    /// The run saw something suspicious that it couldn't prove, or its check didn't finish. It may hide a violation.
    Undecided,
    /// The run tested nothing: all checks passed, but they could not have failed.
    Inconclusive,
}

impl Finding {
    /// A finding without evidence.
    pub fn new(kind: Kind, signature: impl Into<String>, sentence: impl Into<String>) -> Finding {
        Finding {
            kind,
            signature: signature.into(),
            sentence: sentence.into(),
            evidence: String::new(),
            former_signatures: Vec::new(),
            at_millis: None,
            nodes: Vec::new(),
            ops: Vec::new(),
            faults: Vec::new(),
            is_timeout: kind == Kind::Liveness,
            synopsis: None,
        }
    }

    /// Returns the account that a summary gives of this finding.
    pub fn synopsis(&self) -> Synopsis {
        if let Some(synopsis) = &self.synopsis {
            return synopsis.clone();
        }
        let mut synopsis = Synopsis::new(self.signature.strip_prefix("history: ").unwrap_or(&self.signature));
        synopsis.add_sentence(&self.sentence);
        synopsis.figure.clone_from(&self.evidence);
        synopsis
    }

    /// True if the signature, or a former one, contains this string. This is how `--ignore` selects findings.
    pub fn matches(&self, pattern: &str) -> bool {
        iter::once(&self.signature).chain(&self.former_signatures).any(|name| name.contains(pattern))
    }

    /// The verdict on a run with this finding.
    pub fn verdict(&self) -> Verdict {
        match self.kind {
            Kind::History | Kind::Invariant | Kind::Crash | Kind::Restart | Kind::Liveness => {
                Verdict::Invalid
            }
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
    /// The most serious finding, which decides the verdict. None if the run is valid.
    pub finding: Option<Finding>,
    /// The remaining findings. [`Outcome::set_findings`] fills both fields.
    #[serde(default)]
    pub other_findings: Vec<Finding>,
    /// The known findings that the run was compared with, by their directory. They are not among its findings.
    #[serde(default)]
    pub known: BTreeMap<String, Known>,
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

/// A finding that the user knows already, and the runs that had it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Known {
    /// Its signature.
    pub name: String,
    /// The seeds of the runs that had it.
    pub seeds: BTreeSet<u64>,
}

impl Outcome {
    /// True if the run has failed, but only with known findings.
    pub fn has_only_known_findings(&self) -> bool {
        self.finding.is_none() && self.known.values().any(|known| !known.seeds.is_empty())
    }

    /// Returns all findings of the run, the most serious first.
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.finding.iter().chain(&self.other_findings)
    }

    /// Replaces the findings. Of several with the same signature, only the first is kept.
    pub fn set_findings(&mut self, findings: impl IntoIterator<Item = Finding>) {
        let mut findings = findings.into_iter().unique_by(|finding| finding.signature.clone()).collect_vec();
        // The sort is stable, so findings that are equally serious stay in the engine's order.
        findings.sort_by_key(|finding| {
            (finding.verdict() != Verdict::Invalid, finding.kind == Kind::Inconclusive)
        });
        let mut findings = findings.into_iter();
        self.finding = findings.next();
        self.other_findings = findings.collect();
    }
}
