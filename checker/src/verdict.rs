//! The result of a check: valid with a proof, invalid with evidence, or unknown with a reason.

use std::borrow::Cow;
use std::fmt;

use history::{Key, NodeId, Process, printable};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Whether a history is linearizable.
///
/// Of several verdicts the worst counts ([`Verdict::and`]): *invalid*, then *unknown*, then *valid*.
/// *Invalid* is the worst, since no further knowledge can make a violation undone.
///
/// To fail a test with the evidence, use [`assert_linearizable`](crate::testkit::assert_linearizable).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "verdict", rename_all = "lowercase")]
pub enum Verdict {
    /// It is.
    Valid {
        /// An order of the ops, key by key, that explains every answer. `None` if the checker has no such
        /// proof.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        linearization: Option<Linearization>,
    },
    /// Undecided: the check had to stop.
    Unknown {
        /// The reason.
        why: Why,
    },
    /// It is not.
    Invalid {
        /// The evidence.
        witness: Box<Witness>,
    },
}

impl Verdict {
    /// `valid`, `unknown` or `invalid`.
    pub fn word(&self) -> &'static str {
        match self {
            Verdict::Valid { .. } => "valid",
            Verdict::Unknown { .. } => "unknown",
            Verdict::Invalid { .. } => "invalid",
        }
    }

    /// The worse of both; of two equally bad ones, the first.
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
    /// Its time or its steps ran out.
    OutOfTime,
    /// Its memory ran out.
    OutOfMemory,
}

/// The proof of a *valid*: for every key, an order of its ops that explains every answer.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Linearization {
    /// One order for each key, sorted by key.
    pub keys: Vec<KeyOrder>,
}

/// Which rule or engine decided, and why it was chosen.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct By {
    /// The name of the rule or engine.
    pub engine: Cow<'static, str>,
    /// The reason, as the end of a sentence: "every value is written once".
    pub since: Cow<'static, str>,
}

impl By {
    /// The engine of a witness that a user's invariant has given. Its ops need not contradict each other.
    pub const INVARIANT: &str = "invariant";
    /// The engine that checks isolation levels. Its witnesses [name their transactions](Witness::name_of).
    pub const TRANSACTIONS: &str = "the dependencies of transactions";
    /// The engine that checks queues and topics.
    pub const MESSAGES: &str = "the rules for messages";
    /// The engine that checks sets with asynchronous replication.
    pub(crate) const LAST_READS: &str = "last reads";

    /// True for the engines of models that allow some stale reads, such as caches and sessions.
    pub(crate) fn allows_stale_reads(&self) -> bool {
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
    /// Which rule or engine found it.
    pub by: By,
    /// The last line of a prefix that is already not linearizable. The answer on it cannot be explained, unless the
    /// budget ran out before the wrong answer was found: then the sentence names no op.
    pub prefix_ends: u64,
    /// Whether that prefix is the shortest, so that everything up to the line before can be explained. If
    /// not, the budget ran out during the search for a shorter one.
    pub shortest: bool,
    /// The ops that contradict each other by themselves ([`WitnessOp::needed`]) and those that the sentence
    /// names, in the order of their invocations. If the budget ended before the contradiction was reduced to
    /// few ops, none is marked as needed, and these are the last ops of the prefix.
    pub ops: Vec<WitnessOp>,
    /// Whether every needed op is necessary: without the answer of any one of them, the others could be
    /// explained. If not, the budget ran out during the search for fewer.
    #[serde(default)]
    pub minimal: bool,
    /// If the contradiction does not depend on anything before some line, that line. Ops that ended before it
    /// are ignored, those in flight there may have happened or not, and the key may have held anything there
    /// that any op could have left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// How many other ops of that key are in the prefix. The needed ops contradict each other whatever those
    /// did.
    pub others: usize,
    /// The states that the key may have had where the search got no further; not all if there are many.
    pub states: Vec<String>,
}

impl Witness {
    /// True if the budget ran out before any op could be blamed.
    pub(crate) fn lacks_culprit(&self) -> bool {
        !self.shortest && !self.minimal && !self.ops.iter().any(|op| op.named)
    }

    /// The op whose response can't be explained, if it is known and ends the prefix.
    pub(crate) fn culprit(&self) -> Option<&WitnessOp> {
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

    /// What the contradiction does not depend on, as the end of a sentence; empty if there is nothing else.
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
    /// The client process that invoked it.
    pub process: Process,
    /// The node that was asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The op's name.
    pub f: String,
    /// Its argument, or what it read.
    pub value: Value,
    /// Its answer, where that is not the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<Value>,
    /// The line of its invocation.
    pub invoked: u64,
    /// The line that ends it; `None` if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed: Option<u64>,
    /// What was known of it at the end of the prefix.
    pub standing: Standing,
    /// Whether it is one of the ops that contradict each other by themselves.
    #[serde(default)]
    pub needed: bool,
    /// Whether the sentence names it.
    #[serde(default)]
    pub named: bool,
}

/// What is known of an op at the end of a prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// It took effect.
    Acknowledged,
    /// It may have taken effect.
    Open,
    /// It did not take effect.
    Failed,
}
