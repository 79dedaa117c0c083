//! The three possible verdicts of a test.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The conclusion of a test. Verdicts are ordered from best to worst, so `max` combines two of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RunVerdict {
    /// No violation was found, and the test exercised the system enough for that result to be meaningful.
    Valid,
    /// No violation was found, but the test was inconclusive.
    Unknown,
    /// A violation was found. Further results can't change this verdict.
    Invalid,
}

impl RunVerdict {
    /// Returns the name of the verdict as it appears in output, such as `valid`.
    pub fn word(self) -> &'static str {
        match self {
            RunVerdict::Valid => "valid",
            RunVerdict::Unknown => "unknown",
            RunVerdict::Invalid => "invalid",
        }
    }
}

impl fmt::Display for RunVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

impl From<&checker::Verdict> for RunVerdict {
    fn from(verdict: &checker::Verdict) -> RunVerdict {
        match verdict {
            checker::Verdict::Valid { .. } => RunVerdict::Valid,
            checker::Verdict::Unknown { .. } => RunVerdict::Unknown,
            checker::Verdict::Invalid { .. } => RunVerdict::Invalid,
        }
    }
}
