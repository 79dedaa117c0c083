//! The types that describe a run's results in its report, such as checker verdicts.

use std::fmt;
use std::path::PathBuf;

use checker::{Verdict, Witness, WitnessOp};
use serde::{Deserialize, Serialize};

/// The program under test.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Program {
    /// The name of the system on the command line.
    pub system: String,
    /// The version that the first node reported.
    pub version: Option<String>,
    /// The path of the program.
    pub(crate) path: Option<PathBuf>,
}

impl fmt::Display for Program {
    /// Formats the program like `etcd 3.5.1 (/usr/bin/etcd)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.system)?;
        self.version.iter().try_for_each(|version| write!(f, " {version}"))?;
        self.path.iter().try_for_each(|path| write!(f, " ({})", path.display()))
    }
}

/// Node failures that were detected outside the history. A `disagreement` makes the verdict `invalid`. By
/// default, the other fields make it `unknown`, unless it is already `invalid`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Failings {
    /// The nodes that exited unexpectedly, each with a line of its output.
    pub(crate) ended: Vec<String>,
    /// The failures to recover after all faults were healed. Slow final reads aren't included, because a slow
    /// machine can cause them.
    pub(crate) stuck: Vec<String>,
    /// A description of how two nodes' data differ, if they differ at the same revision or never converged.
    pub(crate) disagreement: Option<String>,
}

/// The verdict of one checker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Check {
    /// The model that the history was checked against.
    pub name: String,
    /// Whether the history satisfies the model.
    #[serde(flatten)]
    pub verdict: Verdict,
    /// The checker's additional observations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
}

impl Check {
    /// The name of the check for lost commits. It appears in the results only if it found a lost commit.
    pub const DURABILITY: &str = "durability";
}

/// The requests that a client sent for an op, such as SQL statements.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sent {
    /// A label for the op, with its process and its history indexes.
    pub op: String,
    /// The requests, in the order in which they were sent.
    pub requests: Vec<String>,
}

impl Sent {
    /// Labels `requests` with the op's name, process and history indexes.
    pub(crate) fn new(witness: &Witness, op: &WitnessOp, requests: Vec<String>) -> Sent {
        let name = witness.name_of(op).map_or_else(String::new, |name| format!("{name}, "));
        let last = op.completed.map_or_else(String::new, |line| format!(" to {line}"));
        Sent { op: format!("{name}process {}, index {}{last}", op.process, op.invoked), requests }
    }
}

/// A kind of fault that was requested but not tested, so the verdict doesn't cover it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Untested {
    /// The kind of fault.
    pub fault: String,
    /// The reason that the fault wasn't tested, such as "had no effect".
    pub why: String,
}

impl Untested {
    /// Returns the reason, if any, why a kind of fault is untested. `effects` has one entry per injection,
    /// which is true if it had an effect.
    pub(crate) fn why(
        missed_moment: bool,
        effects: impl Iterator<Item = bool>,
        was_skipped: bool,
    ) -> Option<&'static str> {
        match effects.max() {
            _ if missed_moment => Some("was not injected by a step whose moment never came"),
            Some(true) => None,
            Some(false) => Some("had no effect"),
            None if was_skipped => Some("could not be injected"),
            None => Some("was not injected: the run was too short"),
        }
    }
}

impl fmt::Display for Untested {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.fault, self.why)
    }
}
