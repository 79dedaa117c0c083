//! Collects invalid responses, such as a value that no client wrote. They are violations regardless of the
//! rest of the history.

use history::{Key, Process};
use itertools::Itertools as _;
use nemesis::NodeId;
use report::{Finding, Kind};
use serde::{Deserialize, Serialize};
use workload::store::InvalidResponse;

use super::recorder::PlainLine;

/// How many violations and how many findings are kept for the report. The history has them all.
pub(super) const MAX_KEPT: usize = 20;
/// The maximum number of words from an invalid response's description that go into its finding's signature.
const SIGNATURE_WORDS: usize = 12;

/// A response with data that the workload can't have produced. It is wrong regardless of the rest of the
/// history. The workload's types can't represent it, so the history records `info` and checkers never see the
/// data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Violation {
    /// The violation in one sentence.
    pub sentence: String,
    /// The index of the history line that ends the op.
    pub index: u64,
    /// The client process that received the response.
    pub(crate) process: Process,
    /// The node that responded.
    pub(crate) node: Option<history::NodeId>,
    /// The key or object of the op.
    pub(crate) key: Option<Key>,
}

/// The invalid responses of a run.
#[derive(Default)]
pub(super) struct Violations {
    first: Vec<Violation>,
    /// One finding per signature, so that a wrong value that is read many times can't crowd out other bugs.
    findings: Vec<Finding>,
}

impl Violations {
    /// Records the response of `node` to the op `f`, which was invoked at the index `invoked` and ends with
    /// `line`.
    pub(super) fn add(
        &mut self,
        response: &InvalidResponse,
        invoked: u64,
        f: &str,
        node: NodeId,
        line: &PlainLine,
    ) {
        let of_key = line.key.as_ref().map_or_else(String::new, |key| format!(" of {key}"));
        let process = line.process.0;
        let sentence =
            format!("{node} answered the {f}{of_key} by process {process} (index {invoked}) with {response}");

        let signature = signature(response);
        let is_new = self.findings.iter().all(|known| known.signature != signature);
        if is_new && self.findings.len() < MAX_KEPT {
            let mut finding = Finding::new(Kind::History, signature, &sentence);
            finding.at_millis = Some(line.time / 1_000_000);
            finding.nodes.push(node.to_string());
            finding.ops.push(invoked);
            self.findings.push(finding);
        }
        if self.first.len() < MAX_KEPT {
            let key = line.key.clone();
            self.first.push(Violation {
                sentence,
                index: line.index,
                process: line.process,
                node: line.node,
                key,
            });
        }
    }

    pub(super) fn first(&self) -> &[Violation] {
        &self.first
    }

    pub(super) fn findings(&self) -> &[Finding] {
        &self.findings
    }
}

/// Builds a signature from the plain words of a response's description. Omits quoted text, data structures
/// and words with digits, because they differ between runs.
fn signature(InvalidResponse(description): &InvalidResponse) -> String {
    let prose = description.split(['`', '"', '{', '[']).next().unwrap_or_default();
    let words =
        prose.split_whitespace().filter(|word| !word.contains(|letter: char| letter.is_ascii_digit()));
    let name = format!("invalid response: {:.100}", words.take(SIGNATURE_WORDS).join(" "));
    name.trim_end_matches([':', ',', ' ']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_ignores_data() {
        let of = |description: &str| signature(&InvalidResponse(description.to_owned()));
        assert_eq!(
            of("a value that no client wrote: `a, b`"),
            "invalid response: a value that no client wrote"
        );
        assert_eq!(of("account 3 is negative"), of("account 17 is negative"));
        assert_ne!(of("account 3 is negative"), of("account 3 is missing"));
        assert_eq!(of(r#"{"rows":[1]}"#), "invalid response");
    }
}
