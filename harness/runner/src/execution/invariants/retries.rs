//! Merges retried ops in the history that an invariant's program reads, and adds the retries to the evidence
//! of a violation.
//!
//! A program that counts or sums the `ok` lines would count a retried operation twice. So its copy of the
//! history has only the operation's first invocation, and the completion that decides its outcome.

use std::collections::HashMap;

use history::Attempt;
use itertools::Itertools as _;
use serde_json::Value;
use workload::application::{Call, RETRY_OF, merge_retries};

/// Maps the index of each client line that remains after merging retries to the process that it should show.
pub(super) struct MergedLines(HashMap<u64, u64>);

impl MergedLines {
    pub(super) fn new(attempts: Vec<Attempt<Call, Value>>) -> MergedLines {
        let own_ends: HashMap<_, _> =
            attempts.iter().map(|attempt| (attempt.invoked, attempt.completed)).collect();
        let mut last_process = attempts.iter().map(|attempt| attempt.process.0).max().unwrap_or_default();
        let mut lines = HashMap::new();
        for op in merge_retries(attempts) {
            // If a retry completed the op, assign a new process ID. The original process may have started
            // another op by then, and a process can't have two ops in flight.
            let process = if own_ends[&op.invoked] == op.completed {
                op.process.0
            } else {
                last_process += 1;
                last_process
            };
            lines.extend(indexes(&op).into_iter().map(|index| (index, process)));
        }
        MergedLines(lines)
    }

    /// Rewrites a history line so that a retried op appears as a single op. Returns `None` if the line should
    /// be omitted.
    pub(super) fn rewrite(&self, mut line: Value) -> Option<Value> {
        // Rewrite only client lines, whose `process` is a number. Nemesis lines pass through.
        if line["process"].is_u64() {
            let process = *self.0.get(&line["index"].as_u64()?)?;
            line["process"] = process.into();
            if let Some(arguments) = line["value"].as_object_mut() {
                arguments.shift_remove(RETRY_OF);
            }
        }
        Some(line)
    }
}

/// Returns the index at which the operation of this attempt was first invoked.
pub(super) fn first_invocation(attempt: &Attempt<Call, Value>) -> u64 {
    attempt.op.retry_of().unwrap_or(attempt.invoked.index)
}

/// Given the history indexes of some attempts in `evidence`, returns the invocation indexes of all other
/// attempts at the same operations.
pub(super) fn other_attempts(attempts: &[Attempt<Call, Value>], evidence: &[u64]) -> Vec<u64> {
    let (named, others): (Vec<_>, Vec<_>) =
        attempts.iter().partition(|attempt| indexes(attempt).iter().any(|index| evidence.contains(index)));
    let ops = named.into_iter().map(first_invocation).collect_vec();
    let related = others.into_iter().filter(|attempt| ops.contains(&first_invocation(attempt)));
    related.map(|attempt| attempt.invoked.index).collect()
}

fn indexes(attempt: &Attempt<Call, Value>) -> Vec<u64> {
    [Some(attempt.invoked), attempt.completed].into_iter().flatten().map(|line| line.index).collect()
}

#[cfg(test)]
mod tests {
    use history::Reader;

    use super::*;

    /// A history in which the first attempt to add 1 fails, while a concurrent retry succeeds.
    const HISTORY: &str = r#"{"index":0,"process":0,"type":"invoke","f":"add","value":{"id":1}}
{"index":1,"process":1,"type":"invoke","f":"add","value":{"id":1,"@retry-of":0}}
{"index":2,"process":0,"type":"fail","f":"add","value":{"id":1}}
{"index":3,"process":0,"type":"invoke","f":"add","value":{"id":2}}
{"index":4,"process":1,"type":"ok","f":"add","value":{"id":1,"@retry-of":0},"result":7}
{"index":5,"process":0,"type":"ok","f":"add","value":{"id":2}}
{"index":6,"process":"nemesis","type":"info","f":"kill","value":null}
"#;

    fn attempts() -> Vec<Attempt<Call, Value>> {
        Reader::<_, Call>::new(HISTORY.as_bytes()).read_all().unwrap().attempts
    }

    #[test]
    fn program_sees_one_operation() {
        let merged = MergedLines::new(attempts());
        let mut lines =
            HISTORY.lines().filter_map(|line| merged.rewrite(serde_json::from_str(line).unwrap()));
        let expected = r#"{"index":0,"process":2,"type":"invoke","f":"add","value":{"id":1}}
{"index":3,"process":0,"type":"invoke","f":"add","value":{"id":2}}
{"index":4,"process":2,"type":"ok","f":"add","value":{"id":1},"result":7}
{"index":5,"process":0,"type":"ok","f":"add","value":{"id":2}}
{"index":6,"process":"nemesis","type":"info","f":"kill","value":null}"#;
        assert_eq!(lines.join("\n"), expected);
    }

    #[test]
    fn evidence_gains_the_other_attempts() {
        assert_eq!(other_attempts(&attempts(), &[0]), [1]);
        assert_eq!(other_attempts(&attempts(), &[4, 5]), [0]);
    }
}
