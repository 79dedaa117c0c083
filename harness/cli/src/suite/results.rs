//! The results of a suite. All search methods produce these types, which are also the format of `--json` and
//! of the files that `--table` saves.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use history::text::count;
use report::bugs::KnownBug;
use serde::{Deserialize, Serialize};

/// The results of one search method.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Results {
    pub(super) bugs: Vec<Row>,
    pub(super) undetectable: Vec<Undetectable>,
    /// The search with no bug enabled. Anything that it finds is a false alarm.
    pub(super) control: Search,
    /// Why the results are incomplete, apart from missed bugs.
    #[serde(skip)]
    pub(super) doubts: Vec<String>,
    /// The limit of each bug's search, if the method has one.
    #[serde(skip)]
    pub(super) budget: Option<Duration>,
}

impl Results {
    pub(super) fn row(&self, bug: &str) -> Option<&Row> {
        self.bugs.iter().find(|row| row.bug == bug)
    }

    pub(super) fn found(&self) -> impl Iterator<Item = &Row> {
        self.bugs.iter().filter(|row| row.search.found.is_some())
    }

    pub(super) fn missed(&self) -> impl Iterator<Item = &Row> {
        self.bugs.iter().filter(|row| row.search.found.is_none())
    }
}

/// The search for one bug.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Row {
    /// The bug's number in `harness list bugs`, if it has one.
    pub(super) number: Option<String>,
    pub(super) bug: String,
    #[serde(flatten)]
    pub(super) search: Search,
}

impl Row {
    pub(super) fn new(bug: &KnownBug, search: Search) -> Row {
        Row { number: bug.number.map(str::to_owned), bug: bug.name.to_owned(), search }
    }
}

/// A bug that the method cannot find.
#[derive(Serialize, Deserialize)]
pub(super) struct Undetectable {
    pub(super) number: Option<String>,
    pub(super) bug: String,
    pub(super) why: String,
}

impl Undetectable {
    pub(super) fn new(bug: &KnownBug, why: impl Into<String>) -> Undetectable {
        Undetectable { number: bug.number.map(str::to_owned), bug: bug.name.to_owned(), why: why.into() }
    }
}

/// The outcome and the cost of one search. Each method sets only the measurements that apply to it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Search {
    pub(super) found: Option<Detection>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) runs: Option<u64>,
    /// The number of profiles that passed the model checker's control test.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) profiles: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) states: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) virtual_seconds: Option<f64>,
    pub(super) seconds: f64,
    /// True if a signal interrupted the search.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) stopped: bool,
    /// A hash of all simulated runs of the control test, which is the same on every machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) digest: Option<String>,
    /// The result of `--shrink`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) shrunk: Option<Reduction>,
}

impl Search {
    /// Creates a search that took this long and found nothing. The time is rounded down to milliseconds.
    pub(super) fn lasting(took: Duration) -> Search {
        Search { seconds: (took.as_secs_f64() * 1e3).floor() / 1e3, ..Search::default() }
    }

    /// Returns the amount of testing, such as `20 runs`, or `None` if nothing was tested.
    pub(super) fn size(&self) -> Option<String> {
        let sizes = [(self.runs, "run"), (self.profiles, "profile"), (self.states, "state")];
        sizes.into_iter().find_map(|(number, noun)| Some(count(number.filter(|number| *number > 0)?, noun)))
    }
}

/// Describes the outcome in a few words, such as `found (invariant) after 2 runs`.
impl fmt::Display for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = self.size().unwrap_or_else(|| format!("{:.1} s", self.seconds));
        match &self.found {
            Some(found) => write!(f, "found ({}) after {size}", found.kind),
            None if self.stopped => write!(f, "stopped after {size}"),
            None => write!(f, "not found in {size}"),
        }
    }
}

/// A failure that a search found.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Detection {
    /// The kind of check that failed, such as `invariant` or `history`.
    #[serde(rename = "as")]
    pub(super) kind: String,
    pub(super) sentence: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) seed: Option<u64>,
    /// The model checker's profile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) profile: Option<String>,
    /// The length of the model checker's counterexample.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) steps: Option<usize>,
    /// The command that reproduces the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) repeat: Option<String>,
    /// The run directory of a real run. It isn't saved, because it exists only on this machine.
    #[serde(skip)]
    pub(super) directory: Option<PathBuf>,
}

impl fmt::Display for Detection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(seed) = self.seed {
            write!(f, "seed {seed}: ")?;
        }
        f.write_str(&self.sentence)
    }
}

/// The result of reducing a failure.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Reduction {
    Reduced {
        ops: usize,
        faults: usize,
        /// True if replaying the case's file produces the same kind of failure.
        repeats: bool,
    },
    Failed {
        why_not: String,
    },
}

impl fmt::Display for Reduction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reduction::Reduced { ops, faults, repeats } => {
                let warning = if *repeats { "" } else { ", but its file does not repeat the failure" };
                write!(f, "{}, {}{warning}", count(ops, "op"), count(faults, "fault"))
            }
            Reduction::Failed { why_not } => f.write_str(why_not),
        }
    }
}
