//! The result of a check: valid with a proof, invalid with evidence, or unknown with a reason.

use std::borrow::Cow;
use std::fmt;

use history::{Key, NodeId, Process, printable};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Whether a history is linearizable.
///
/// Combining verdicts with [`Verdict::and`] keeps the worst: *invalid*, then *unknown*, then *valid*.
/// *Invalid* outranks *unknown* because no further information can undo a violation.
///
/// To fail a test with the evidence, use `checker::testkit::assert_linearizable`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "verdict", rename_all = "lowercase")]
pub enum Verdict {
    /// The history is linearizable.
    Valid {
        /// An order of each key's ops that explains every result, or `None` if the checker doesn't produce
        /// one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        linearization: Option<Linearization>,
    },
    /// The check stopped before reaching a decision.
    Unknown {
        /// The limit that the check reached: time or memory.
        why: Why,
    },
    /// The history is not linearizable.
    Invalid {
        /// The ops that contradict each other, with an explanation.
        witness: Box<Witness>,
    },
}

impl Verdict {
    /// Returns the verdict's name: `valid`, `unknown` or `invalid`.
    pub fn word(&self) -> &'static str {
        match self {
            Verdict::Valid { .. } => "valid",
            Verdict::Unknown { .. } => "unknown",
            Verdict::Invalid { .. } => "invalid",
        }
    }

    /// Returns the worse of two verdicts, or the first if they are equally bad.
    #[must_use]
    pub fn and(self, other: Verdict) -> Verdict {
        match (self, other) {
            (Verdict::Valid { linearization: one }, Verdict::Valid { linearization: two }) => {
                Verdict::Valid { linearization: one.or(two) }
            }
            (one, two) => {
                if two.weight() > one.weight() {
                    two
                } else {
                    one
                }
            }
        }
    }

    fn weight(&self) -> u8 {
        match self {
            Verdict::Valid { .. } => 0,
            Verdict::Unknown { .. } => 1,
            Verdict::Invalid { .. } => 2,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Valid { .. } => f.write_str("valid"),
            Verdict::Unknown { why: Why::OutOfTime } => f.write_str("unknown: the check ran out of time"),
            Verdict::Unknown { why: Why::OutOfMemory } => f.write_str("unknown: the check ran out of memory"),
            Verdict::Invalid { witness } => write!(f, "invalid: {}", printable(&witness.sentence)),
        }
    }
}

/// Why a check had to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Why {
    /// The check exceeded its time or step budget.
    OutOfTime,
    /// The check exceeded its memory budget.
    OutOfMemory,
}

/// The proof of a *valid* verdict: for each key, an order of its ops that explains every result.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Linearization {
    /// One order for each key, sorted by key.
    pub keys: Vec<KeyOrder>,
}

/// The algorithm that reached a verdict, and the reason why it applied.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct By {
    /// The name of the rule or engine.
    pub engine: Cow<'static, str>,
    /// Why the engine applies, as a clause that follows "since", such as "every value is written once".
    pub since: Cow<'static, str>,
}

impl By {
    /// The engine name for violations of user-defined invariants. The witness's ops need not contradict each
    /// other.
    pub const INVARIANT: &str = "invariant";
    /// The engine that checks isolation levels. Its witnesses [name their transactions](Witness::name_of).
    pub const TRANSACTIONS: &str = "the dependencies of transactions";
    /// The engine that checks queues and topics.
    pub const MESSAGES: &str = "the rules for messages";
    /// The engine that checks sets with asynchronous replication.
    pub const LAST_READS: &str = "last reads";

    /// True for the engines of models that allow some stale reads, such as caches and sessions.
    pub fn allows_stale_reads(&self) -> bool {
        ["order", By::LAST_READS, "sessions", "the rules of eventual consistency", "the time of leases"]
            .contains(&&*self.engine)
    }
}

/// The order of one key's ops.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyOrder {
    /// The key; `None` in workloads without keys.
    pub key: Option<Key>,
    /// Which rule or engine found the order.
    pub by: By,
    /// The indexes of the lines that invoke the ops, in the order in which the ops took effect. An op without
    /// a known outcome may be missing: then it never took effect.
    pub order: Vec<u64>,
}

/// The evidence that a history is not linearizable.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Witness {
    /// The contradiction in one sentence.
    pub sentence: String,
    /// The key with the contradiction.
    pub key: Option<Key>,
    /// The rule or engine that found the contradiction.
    pub by: By,
    /// The last line of a non-linearizable prefix. This line has the invalid response, unless the budget ran
    /// out before that response was located. In that case, the sentence names no op.
    pub prefix_ends: u64,
    /// True if it is known that no shorter prefix is invalid. False if the checker didn't look for a shorter
    /// prefix, or ran out of budget while looking.
    pub shortest: bool,
    /// The ops that contradict each other ([`WitnessOp::needed`]) and the ops that `sentence` mentions, in
    /// invocation order. If the contradiction couldn't be reduced to a few ops, this holds the last ops of
    /// the prefix instead, and none is marked as needed.
    pub ops: Vec<WitnessOp>,
    /// True if the needed ops are minimal: ignoring the result of any one of them removes the contradiction.
    /// False if the checker didn't reduce them, or ran out of budget during reduction.
    #[serde(default)]
    pub minimal: bool,
    /// The line before which the history is irrelevant to the contradiction, if any. Ops that completed
    /// earlier are ignored, and ops in flight at this line are treated as indeterminate. The key may start in
    /// any state that earlier ops could have produced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// The number of other ops on this key in the prefix. If any op is marked as needed, the results of these
    /// other ops don't affect the contradiction.
    pub others: usize,
    /// The possible states of the key at the point where the search got stuck. A long list is truncated.
    pub states: Vec<String>,
}

impl Witness {
    /// True if the budget ran out before any op could be blamed.
    pub fn lacks_culprit(&self) -> bool {
        !self.shortest && !self.minimal && !self.ops.iter().any(|op| op.named)
    }

    /// The op whose response can't be explained, if it is known and ends the prefix.
    pub fn culprit(&self) -> Option<&WitnessOp> {
        if self.lacks_culprit() {
            return None;
        }
        let ends_prefix =
            |op: &&WitnessOp| op.standing == Standing::Acknowledged && op.completed == Some(self.prefix_ends);
        let last = self.ops.iter().find(ends_prefix)?;
        let is_reduced = self.ops.iter().any(|op| op.needed);
        let is_involved = if is_reduced { last.needed } else { last.named || self.shortest };
        is_involved.then_some(last)
    }

    /// Returns a trailing clause that names the ops and state that don't affect the contradiction, or an
    /// empty string if there are none.
    pub fn irrelevant(&self) -> String {
        let key = self.key.as_ref().map_or_else(String::new, |key| format!(" of key {key}"));
        let others = match self.others {
            0 => None,
            1 => Some(format!("the other op{key} before them")),
            others => Some(format!("the other {others} ops{key} before them")),
        };
        let value = self.since.map(|line| format!("the value at index {line} (┆)"));
        match (others, value) {
            (None, None) => String::new(),
            (Some(others), Some(value)) => format!("; {others} and {value} make no difference"),
            (Some(others), None) if self.others > 1 => format!("; {others} make no difference"),
            (Some(one), None) | (None, Some(one)) => format!("; {one} makes no difference"),
        }
    }
}

/// An op of a witness, with its lines in the history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WitnessOp {
    /// The client process that invoked the op.
    pub process: Process,
    /// The node that the request was sent to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The op's name.
    pub f: String,
    /// The op's argument, or the value that it read.
    pub value: Value,
    /// The op's result, if that is separate from `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<Value>,
    /// The index of the history line that invokes the op.
    pub invoked: u64,
    /// The op's completion line, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed: Option<u64>,
    /// The op's status at the end of the prefix.
    pub standing: Standing,
    /// True if the op belongs to the reduced set of ops that contradict each other.
    #[serde(default)]
    pub needed: bool,
    /// True if the witness's sentence mentions the op.
    #[serde(default)]
    pub named: bool,
}

/// The status of an op at the end of a prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// The op took effect.
    Acknowledged,
    /// The op may have taken effect.
    Open,
    /// The op did not take effect.
    Failed,
}
