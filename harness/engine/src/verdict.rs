//! The three answers that a test can give.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Whether a system has kept its promises. The worse verdict is the greater one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[expect(clippy::exhaustive_enums, reason = "the exit codes allow no other verdict")]
pub enum Verdict {
    /// No violation was found, and one could have been.
    Valid,
    /// No violation was found, but that proves too little.
    Unknown,
    /// A violation was found. No further knowledge can undo that.
    Invalid,
}

impl Verdict {
    /// Its name in all output.
    pub fn word(self) -> &'static str {
        match self {
            Verdict::Valid => "valid",
            Verdict::Unknown => "unknown",
            Verdict::Invalid => "invalid",
        }
    }

    /// Reads a verdict from a stored file or a released type. Any other word proves nothing, so it is `Unknown`.
    pub fn of_word(word: &str) -> Verdict {
        let mut decided = [Verdict::Valid, Verdict::Invalid].into_iter();
        decided.find(|verdict| verdict.word() == word).unwrap_or(Verdict::Unknown)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

impl From<&checker::Verdict> for Verdict {
    fn from(verdict: &checker::Verdict) -> Verdict {
        match verdict {
            checker::Verdict::Valid { .. } => Verdict::Valid,
            checker::Verdict::Unknown { .. } => Verdict::Unknown,
            checker::Verdict::Invalid { .. } => Verdict::Invalid,
        }
    }
}
