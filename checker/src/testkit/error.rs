//! The ways in which a check can fail.

use std::fmt;

use checker_core::{Assessment, Why, Witness};
use history::{History, Operation, printable};

use crate::draw::{html, text};

/// The reason why a history didn't pass. Only [`NotLinearizable`](CheckError::NotLinearizable) proves a
/// violation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CheckError {
    /// No order of the operations explains their results.
    #[error("{0}")]
    NotLinearizable(Violation),
    /// The history is empty, or all of its operations failed or have an unknown outcome.
    #[error(
        "nothing to check: no operation succeeded\n  hint: make sure that the system is running, and that the test waits for its calls"
    )]
    NothingSucceeded,
    /// The history has no contradiction, but tested too little. For example, every read timed out.
    #[error("the history is inconclusive: {0}")]
    Inconclusive(String),
    /// Some operations have a key and others don't, so the keys may not be independent.
    #[error("only some operations have a key\n  hint: use `for_key` for all operations, or for none")]
    MixedKeys,
    /// The history is malformed, or breaks an assumption of a built-in checker, for example that values are
    /// unique.
    #[error("the checker doesn't support this history: {0}")]
    Unsupported(String),
    /// The search reached its time limit.
    #[error(
        "the check ran out of time\n  hint: {SIMPLIFY}, or raise `Model::time_limit`\n  hint: {USE_RUNNER}"
    )]
    OutOfTime,
    /// The search reached its memory limit.
    #[error(
        "the check ran out of memory\n  hint: {SIMPLIFY}, or raise `Model::memory_limit`\n  hint: {USE_RUNNER}"
    )]
    OutOfMemory,
}

const SIMPLIFY: &str = "check several short histories with fewer clients and timeouts";
const USE_RUNNER: &str =
    "for a queue or a stack, use `checker::testkit::Stress`, which runs many short scenarios";

impl CheckError {
    pub(super) fn gave_up(why: Why) -> CheckError {
        match why {
            Why::OutOfTime => CheckError::OutOfTime,
            Why::OutOfMemory => CheckError::OutOfMemory,
        }
    }
}

/// The evidence that a history isn't linearizable. It displays as an explanation and a timeline.
pub struct Violation {
    lines: Vec<String>,
    html: String,
    invocations: Vec<u64>,
}

impl Violation {
    pub(super) fn new<O: Operation>(
        history: &History<O, O::Ret>,
        assessment: &Assessment,
        sentences: &[String],
    ) -> Violation {
        let witness: &Witness = assessment.witness().expect("only an invalid history has a violation");
        let of_key = witness.key.as_ref().map_or_else(String::new, |key| format!(" of key {key}"));
        let mut lines = vec![format!("the history{of_key} is not linearizable")];
        lines.extend(sentences.iter().map(|sentence| printable(&text::abridged(sentence)).into_owned()));
        lines.extend(text::draw(witness).lines().map(str::to_owned));
        Violation {
            lines,
            html: html::report("linearizability check", &history.untyped(), assessment),
            invocations: witness.ops.iter().filter(|op| op.needed).map(|op| op.invoked).collect(),
        }
    }

    /// Returns the HTML report, as a self-contained document.
    pub fn html(&self) -> &str {
        &self.html
    }

    /// Returns the `invoked.index` of each operation whose result is part of the contradiction, in ascending
    /// order. The list is empty if the checker couldn't identify them.
    pub fn invocations(&self) -> &[u64] {
        &self.invocations
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines.join("\n  "))
    }
}

// Delegates to `Display`, because a derived `Debug` would make `unwrap` print the whole HTML report.
impl fmt::Debug for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
