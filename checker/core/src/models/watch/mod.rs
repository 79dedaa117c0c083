//! Checks watches on a store that gives every change a revision, such as etcd.
//!
//! An op's key names a group of keys. A *change* puts a unique value, and may delete another key in the same
//! revision. A watch returns the group's events from a start revision, optionally followed by a progress
//! notification, which must not go backwards. The watch thereby claims that the group has no other events
//! between its start and its last event or notification. `claims` compares each claim with the acknowledged
//! changes and with the other watches.
//!
//! Each `watch` op is a new watch, even within one process. On a lagging node, it may start before the
//! revision of an earlier watch's notification.
//!
//! As JSON:
//!
//! - `"f":"change","value":{"put":"a","value":7,"delete":"b"}` has the `result`
//!   `{"revision":12,"deleted":true}`. `delete` is optional.
//! - `"f":"watch","value":12` watches from revision 12, or from now if the value is null. Its `result` is
//!   `{"from":12,"events":[[12,"a",7],[12,"b",null]],"progress":15}` or `{"compacted":20}`.
//! - `"f":"compact","value":20` has no `result`.
//!
//! The checker doesn't compare revisions with real time, which the `register` workload covers. It also
//! doesn't require a compaction to have been requested, because stores compact automatically.

mod claims;
#[cfg(test)]
mod tests;

use history::{Completion, History, Invocation, Operation, Unreadable};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::claims::{RULES, Rule};
use crate::assessment::Assessment;
use crate::interface::{Audit, Budget, Checker};
use crate::models::{bad, bad_value, fields, ordered, unique_values};
use crate::verdict::Verdict;

/// A put and an optional deletion, applied in one revision.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Change {
    /// The key that is put.
    pub put: String,
    /// The value to put, which must be unique across changes.
    pub value: u64,
    /// The key to delete after the put, if that key exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delete: Option<String>,
}

/// An op on a group of keys.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Puts one key and optionally deletes another, in a single revision.
    Change(Change),
    /// Watches for events from the given revision on, or from the current revision if `None`.
    Watch(Option<u64>),
    /// Compacts the whole store, so that revisions before the given revision can no longer be watched.
    Compact(u64),
}

/// A watch event: the revision, the key, and the new value (`None` for a deletion).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Event(pub u64, pub String, pub Option<u64>);

/// The events and progress that a watch received during one op.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Received {
    /// The watch's start revision.
    pub from: u64,
    /// The events, in the order received.
    pub events: Vec<Event>,
    /// The revision of the progress notification that followed the events, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<u64>,
}

impl Received {
    /// The revision from which the watcher resumes.
    pub fn next(&self) -> u64 {
        let last = self.events.last().map(|event| event.0).max(self.progress);
        last.map_or(self.from, |last| last.saturating_add(1).max(self.from))
    }
}

/// The result of a change, a watch or a compaction.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Ret {
    /// The change was applied.
    Changed {
        /// The revision of the change.
        revision: u64,
        /// True if the change deleted a key.
        #[serde(default)]
        deleted: bool,
    },
    /// The watch succeeded.
    Received(Received),
    /// The watch asked for revisions that have been compacted.
    Compacted {
        /// The oldest revision that can be watched.
        compacted: u64,
    },
    /// The compaction succeeded.
    Done,
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, value) = match self {
            Op::Change(change) => ("change", json!(change)),
            Op::Watch(from) => ("watch", json!(from)),
            Op::Compact(revision) => ("compact", json!(revision)),
        };
        Invocation { f: f.to_owned(), value }
    }

    fn read_invocation(Invocation { f, value }: &Invocation) -> Result<Op, Unreadable> {
        let (op, expected) = match f.as_str() {
            "change" => {
                (Change::deserialize(value).map(Op::Change), "an object with put, value and perhaps delete")
            }
            "watch" => (Option::deserialize(value).map(Op::Watch), "a revision, or null"),
            "compact" => (u64::deserialize(value).map(Op::Compact), "a revision"),
            other => {
                return Err(Unreadable::UnknownF { f: other.to_owned(), known: "change, watch, compact" });
            }
        };
        let op = op.ok().filter(|_| !fields::is_misspelt(value, &["put", "value", "delete"]));
        op.ok_or_else(|| bad_value(f, expected, value))
    }

    fn completion(&self, ret: &Ret) -> Completion {
        Completion { value: self.invocation().value, result: (*ret != Ret::Done).then(|| json!(ret)) }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let result = completion.result.as_ref().unwrap_or(&Value::Null);
        fields::same_argument(self, completion)?;
        let is_unclear = match self {
            Op::Change(_) => fields::is_misspelt(result, &["revision", "deleted"]),
            Op::Watch(_) => {
                let says_both = !result["compacted"].is_null() && !result["events"].is_null();
                says_both || fields::is_misspelt(result, &["from", "events", "progress"])
            }
            Op::Compact(_) => false,
        };
        match (self, Ret::deserialize(result).ok().filter(|_| !is_unclear)) {
            (Op::Compact(_), _) => fields::no_result(self, completion).map(|()| Ret::Done),
            (Op::Change(_), Some(ret @ Ret::Changed { .. }))
            | (Op::Watch(_), Some(ret @ (Ret::Received(_) | Ret::Compacted { .. }))) => Ok(ret),
            (Op::Change(_), _) => Err(bad("result", "change", "an object with revision and deleted", result)),
            (Op::Watch(_), _) => {
                Err(bad("result", "watch", "an object with from and events, or with compacted", result))
            }
        }
    }

    fn is_write(&self) -> bool {
        matches!(self, Op::Change(_))
    }

    fn is_read(&self) -> bool {
        matches!(self, Op::Watch(_))
    }

    fn is_rejected(&self, ret: &Ret) -> bool {
        match ret {
            Ret::Received(received) => received.events.is_empty() && received.progress.is_none(),
            Ret::Compacted { .. } => true,
            Ret::Changed { .. } | Ret::Done => false,
        }
    }
}

/// Checks that each watch gets exactly the changes of its keys, in the order of their revisions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Watch;

impl Checker<Op, Ret> for Watch {
    fn name(&self) -> &'static str {
        "watch"
    }

    fn check(&self, history: &History<Op, Ret>, _: &Budget) -> Verdict {
        check_rule(history, None)
    }

    fn assess(&self, history: &History<Op, Ret>, budget: &Budget) -> Assessment {
        // Check all rules in one pass first. Only an invalid history needs a separate pass per rule.
        let verdict = self.check(history, budget);
        if !matches!(verdict, Verdict::Invalid { .. }) {
            return Assessment::new(verdict, Vec::new());
        }
        let by_rule =
            Assessment::from_rules(RULES.map(|(rule, name)| (name, check_rule(history, Some(rule)))).into());
        // A single-rule pass skips violations that it attributes to another rule. If every pass came back
        // clean, keep the invalid verdict of the combined pass.
        if by_rule.violations.is_empty() { Assessment::new(verdict, Vec::new()) } else { by_rule }
    }

    fn audit(&self) -> Option<Audit<Op, Ret>> {
        Some(|history| {
            unique_values::repeated(history, "a value", |attempt| match &attempt.op {
                Op::Change(change) => Some(change.value),
                Op::Watch(_) | Op::Compact(_) => None,
            })
        })
    }
}

fn check_rule(history: &History<Op, Ret>, only: Option<Rule>) -> Verdict {
    ordered::check(history, "every change has a revision", |spans| claims::check(spans, only).err())
}
