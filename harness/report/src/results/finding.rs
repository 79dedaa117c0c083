//! The result of a single run, in a form that all engines share.
//!
//! Every run produces a [`RunOutcome`]. A run that is not valid has at least one [`Finding`], which
//! describes a violation or explains why the verdict is unknown. Findings from different runs are grouped by
//! a short name, their *signature*, so a bug that appears in a hundred runs is reported once.

mod names;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::path::PathBuf;

use checker::{Story, Synopsis};
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

pub use self::stored::Naming;
use crate::results::coverage::Coverage;
use crate::results::verdict::RunVerdict;

/// One reason why a run is not valid. The code that detects a problem creates its finding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The kind of problem.
    pub kind: Kind,
    /// The part of a real run that produced the evidence.
    #[serde(default, skip_serializing_if = "Source::is_other")]
    pub source: Source,
    /// The index of the run's check whose witness shows this finding. It isn't stored.
    #[serde(skip)]
    pub check: Option<usize>,
    /// True if the evidence is a cycle of transactions. It isn't stored.
    #[serde(skip)]
    pub is_cycle: bool,
    /// A lower severity than the kind implies. For example, a timeout on an overloaded machine is only
    /// undecided.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downgraded_to: Option<Severity>,
    /// A short name without run-specific details, such as `history: G1c`. Findings are grouped by signature.
    pub signature: String,
    /// A human-readable description of what happened.
    pub sentence: String,
    /// The operations and faults that demonstrate the problem, as text. May be empty.
    pub evidence: String,
    /// The signatures that earlier releases gave this finding. `--ignore` and saved findings still match
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_signatures: Vec<String>,
    /// The checker that rejected the history, such as `set`. An unclassified anomaly gets the checker's name
    /// as its signature, as in `history: set`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker: Option<String>,
    /// The time at which the problem was detected, in milliseconds on the history's clock.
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
    /// The indexes in [`RunRecord::faults`](crate::RunRecord::faults) of the faults that may have caused the
    /// problem.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fault_ids: Vec<usize>,
    /// True if the only evidence is a missed deadline, which an overloaded machine could also cause.
    #[serde(default)]
    pub is_timeout: bool,
    /// Earlier damage that many systems don't promise to survive, such as `after a flipped bit`. If set, this
    /// phrase is also part of `signature`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub precondition: Option<String>,
    /// A custom description for summaries. Without it, [`Finding::synopsis`] builds one from the other
    /// fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub synopsis: Option<Synopsis>,
    /// A timeline of the events for one ID, such as an order, that violates an invariant. It only guesses
    /// which faults were responsible, so use it for display only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story: Option<Box<Story>>,
}

/// The category of a [`Finding`], which determines its [`Severity`] unless the finding is downgraded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Clients saw results that a correct system could not have returned.
    History,
    /// An invariant of the nodes or their data was violated.
    Invariant,
    /// A node crashed.
    Crash,
    /// A node did not start again after a fault.
    Restart,
    /// The system made too little progress.
    Liveness,
    /// The checks could neither confirm nor rule out a violation, for example because a checker didn't
    /// finish.
    Undecided,
    /// All checks passed, but the run exercised too little to reveal a bug.
    Inconclusive,
}

/// The part of a real run that produced a finding's evidence.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    /// A checker, whose witness shows an anomaly in the history.
    Checker,
    /// An invariant that the system file defines.
    Invariant,
    /// A line of a node's output.
    Log,
    /// Any other observation, such as a crash or an invalid response.
    #[default]
    Other,
}

impl Source {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference to the field")]
    fn is_other(&self) -> bool {
        *self == Source::Other
    }
}

/// How much a [`Finding`] counts against its run, the most serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// The system has a bug, so the run is invalid.
    Violation,
    /// The system may have a bug, so the verdict is unknown.
    Undecided,
    /// Nothing suggests a bug, but the run proves too little to be valid.
    Inconclusive,
}

impl Finding {
    /// Creates a finding that has no evidence yet.
    pub fn new(kind: Kind, signature: impl Into<String>, sentence: impl Into<String>) -> Finding {
        Finding {
            kind,
            source: Source::Other,
            check: None,
            is_cycle: false,
            downgraded_to: None,
            signature: signature.into(),
            sentence: sentence.into(),
            evidence: String::new(),
            former_signatures: Vec::new(),
            checker: None,
            at_millis: None,
            nodes: Vec::new(),
            ops: Vec::new(),
            faults: Vec::new(),
            fault_ids: Vec::new(),
            is_timeout: kind == Kind::Liveness,
            precondition: None,
            synopsis: None,
            story: None,
        }
    }

    /// Returns the description of this finding that summaries show.
    pub fn synopsis(&self) -> Synopsis {
        if let Some(synopsis) = &self.synopsis {
            return synopsis.clone();
        }
        let mut synopsis = Synopsis::new(self.signature.strip_prefix("history: ").unwrap_or(&self.signature));
        synopsis.add_sentence(&self.sentence);
        synopsis.figure.clone_from(&self.evidence);
        synopsis
    }

    /// True if the current signature or any former signature contains `pattern`. This is how `--ignore`
    /// selects findings.
    pub fn matches(&self, pattern: &str) -> bool {
        iter::once(&self.signature).chain(&self.former_signatures).any(|name| name.contains(pattern))
    }

    /// Returns how much this finding counts against its run.
    pub fn severity(&self) -> Severity {
        self.downgraded_to.unwrap_or(match self.kind {
            Kind::History | Kind::Invariant | Kind::Crash | Kind::Restart | Kind::Liveness => {
                Severity::Violation
            }
            Kind::Undecided => Severity::Undecided,
            Kind::Inconclusive => Severity::Inconclusive,
        })
    }

    /// Returns the verdict that this finding implies for its run.
    pub fn verdict(&self) -> RunVerdict {
        match self.severity() {
            Severity::Violation => RunVerdict::Invalid,
            Severity::Undecided | Severity::Inconclusive => RunVerdict::Unknown,
        }
    }
}

/// The result of one run. An engine leaves the fields that don't apply to it at their defaults.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunOutcome {
    /// The seed of the run.
    pub seed: u64,
    /// The most serious finding, which decides the verdict. `None` if the run is valid.
    pub finding: Option<Finding>,
    /// All findings except the most serious one. Use [`RunOutcome::set_findings`] to set this field together
    /// with `finding`.
    #[serde(default)]
    pub other_findings: Vec<Finding>,
    /// The saved findings that the user listed with `--known`, keyed by directory. If this run reproduces a
    /// known finding, the run's seed is recorded here, and the finding is left out of `finding` and
    /// `other_findings`.
    #[serde(default)]
    pub known: BTreeMap<String, Known>,
    /// The number of client operations.
    pub ops: u64,
    /// The number of faults that were injected.
    pub faults: u64,
    /// The kinds of fault that the user asked for. `coverage` may list more kinds, because it includes every
    /// kind that the run could have injected.
    pub requested_faults: BTreeSet<String>,
    /// The faults and situations that the run exercised.
    pub coverage: Coverage,
    /// Additional counters, which are summed over all runs of a series but don't count as coverage.
    pub situations: BTreeMap<String, u64>,
    /// Messages to show even if all runs are valid, keyed by a short name that identifies each message.
    pub notes: BTreeMap<String, String>,
    /// A checksum of the run's events. Only meaningful for a deterministic run.
    pub checksum: u32,
    /// The command that reproduces the run. It is only needed if the run has a finding.
    pub repeat: String,
    /// The directory that holds the run's files, if there is one.
    #[serde(rename = "folder", serialize_with = "crate::run_directory::lossy_path")]
    pub directory: Option<PathBuf>,
}

/// A finding that the user already knows about, and the runs in which it occurred.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Known {
    /// The signature of the finding.
    pub name: String,
    /// The seeds of the runs in which the finding occurred.
    pub seeds: BTreeSet<u64>,
}

impl RunOutcome {
    /// True if the run failed, but only with findings that the user listed with `--known`.
    pub fn has_only_known_findings(&self) -> bool {
        self.finding.is_none() && self.known.values().any(|known| !known.seeds.is_empty())
    }

    /// Returns all findings of the run, the most serious first.
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.finding.iter().chain(&self.other_findings)
    }

    /// Removes and returns all findings, the most serious first.
    pub fn take_findings(&mut self) -> Vec<Finding> {
        self.finding.take().into_iter().chain(self.other_findings.drain(..)).collect()
    }

    /// Replaces the findings, and sorts them by severity. If several have the same signature, only the first
    /// is kept.
    pub fn set_findings(&mut self, findings: impl IntoIterator<Item = Finding>) {
        let mut findings = findings.into_iter().unique_by(|finding| finding.signature.clone()).collect_vec();
        // The sort is stable, so findings that are equally serious stay in the engine's order.
        findings.sort_by_key(Finding::severity);
        let mut findings = findings.into_iter();
        self.finding = findings.next();
        self.other_findings = findings.collect();
    }
}
