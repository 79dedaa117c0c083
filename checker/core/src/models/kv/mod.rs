//! A key-value store of strings, with get, put and append.
//!
//! A missing key reads as the empty string. A key's value shows the order of all appends since the last put,
//! so these histories reveal more than register histories. For example, a get of `ab` identifies two writes
//! and their order, while a register read identifies only the last write.
//!
//! As JSON:
//!
//! | op | invocation | completion |
//! |---|---|---|
//! | get | `"f":"get","value":null` | `"value":"ab"`, or `"value":""` if the key is missing |
//! | put | `"f":"put","value":"a"` | `"value":"a"` |
//! | append | `"f":"append","value":"b"` | `"value":"b"` |
//!
//! If the appended strings are unique, a get gives the order of the appends before it, and a rule decides
//! without a search. If strings repeat, [`Kv`] uses the results of gets to speed up the general search.

mod explain;

use std::sync::{Arc, OnceLock};

use history::{Attempt, Completion, History, Invocation, Line, Operation, Unreadable};
use serde_json::{Value, json};

use crate::assessment::Assessment;
use crate::engine::rules;
use crate::engine::setup::Setup;
use crate::evidence::explain::{Explanation, Refuted};
use crate::interface::{Budget, Checker, Interval, Model, NextStates};
use crate::linearizable::Linearizable;
use crate::models::{bad_value, fields};
use crate::span::Span;
use crate::verdict::Verdict;

/// An op on a key.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Returns the key's string, which is empty if the key is missing.
    Get,
    /// Replaces the value.
    Put(Arc<str>),
    /// Appends a string to the value.
    Append(Arc<str>),
}

/// The result of an op on a key.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The string that a get returned.
    Value(Arc<str>),
    /// A put or an append was applied.
    Done,
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, value) = match self {
            Op::Get => ("get", Value::Null),
            Op::Put(text) => ("put", json!(**text)),
            Op::Append(text) => ("append", json!(**text)),
        };
        Invocation { f: f.to_owned(), value }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        let text = || match invocation.value.as_str() {
            Some(text) => Ok(text.into()),
            None => Err(bad_value(&invocation.f, "a text", &invocation.value)),
        };
        match invocation.f.as_str() {
            "get" if invocation.value.is_null() => Ok(Op::Get),
            "get" => Err(bad_value("get", "null in its invocation", &invocation.value)),
            "put" => Ok(Op::Put(text()?)),
            "append" => Ok(Op::Append(text()?)),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "get, put, append" }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        let value = match ret {
            Ret::Value(text) => json!(**text),
            Ret::Done => self.invocation().value,
        };
        Completion { value, result: None }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let value = &completion.value;
        match self {
            Op::Get => match value.as_str() {
                Some(text) => fields::result_in_value("get", completion).map(|()| Ret::Value(text.into())),
                None => Err(bad_value("get", "a text", value)),
            },
            _ if !value.is_null() && *value != self.invocation().value => {
                Err(bad_value(&self.invocation().f, "the same as in its invocation, or null", value))
            }
            Op::Put(_) => fields::no_result(self, completion).map(|()| Ret::Done),
            Op::Append(_) => fields::no_result(self, completion).map(|()| Ret::Done),
        }
    }

    fn is_write(&self) -> bool {
        match self {
            Op::Get => false,
            Op::Put(_) => true,
            Op::Append(text) => !text.is_empty(),
        }
    }

    fn is_read(&self) -> bool {
        *self == Op::Get
    }
}

/// The content of a key.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Text {
    /// An exact value.
    Known(Arc<String>),
    /// Any string that is not a prefix of a get's result. All such strings are equivalent.
    Unseen,
}

/// The model of a key.
///
/// Ten concurrent appends have 3,628,800 orders, and each order produces a different string. Almost all of
/// these strings are irrelevant: if a string is not a prefix of any get's result, no get can be linearized
/// until the next put. The model merges all such strings into one state, [`Text::Unseen`], so the search
/// doesn't have to distinguish their orders.
///
/// This doesn't affect the verdict. An unseen string stays unseen after an append, a put replaces it
/// regardless of its content, and no get returned it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kv {
    /// The results of all gets, or `None` to distinguish all strings.
    pub(crate) got: Option<Vec<Arc<str>>>,
    /// A sorted copy of `got`, built on first use.
    sorted: OnceLock<Vec<Arc<str>>>,
}

impl Kv {
    /// Creates a model that distinguishes all strings. It must give the same verdicts as
    /// [`Kv::from_history`].
    pub fn plain() -> Kv {
        Kv { got: None, sorted: OnceLock::new() }
    }

    /// Creates a model that distinguishes only the strings that matter in this history.
    pub fn from_history(history: &History<Op, Ret>) -> Kv {
        let answers = history.attempts.iter().filter_map(Attempt::ret);
        let got = answers.filter_map(|ret| match ret {
            Ret::Value(text) => Some(Arc::clone(text)),
            Ret::Done => None,
        });
        Kv { got: Some(got.collect()), sorted: OnceLock::new() }
    }

    fn text(&self, text: String) -> Text {
        let matters = self.got.as_ref().is_none_or(|got| {
            let sorted = self.sorted.get_or_init(|| {
                let mut sorted = got.clone();
                sorted.sort_unstable();
                sorted.dedup();
                sorted
            });
            // In sorted order, the strings with this prefix are contiguous and start at its insertion point.
            let place = sorted.partition_point(|other| **other < *text);
            sorted.get(place).is_some_and(|other| other.starts_with(&*text))
        });
        if matters { Text::Known(Arc::new(text)) } else { Text::Unseen }
    }
}

/// The maximum number of gets for which `thin` searches their results for the strings of indeterminate
/// writes. With more gets, it keeps all writes.
const MAX_GETS_TO_COMPARE: usize = 16;

impl Model for Kv {
    type Op = Op;
    type State = Text;

    fn init(&self) -> Text {
        // Start with `Text::Known`, because the empty string is a prefix of every get's result.
        Text::Known(Arc::default())
    }

    fn step(&self, state: &Text, op: &Op, ret: Option<&Ret>, _: Interval, next: &mut NextStates<Text>) {
        let after = match (op, ret, state) {
            (Op::Get, Some(Ret::Value(given)), Text::Known(text)) if **given == **text => state.clone(),
            (Op::Get, Some(Ret::Value(_)), _) => return,
            (Op::Get, _, _) | (Op::Append(_), _, Text::Unseen) => state.clone(),
            (Op::Put(text), ..) => self.text(text.as_ref().to_owned()),
            (Op::Append(part), _, Text::Known(text)) => self.text([&**text, &**part].concat()),
        };
        next.push(after);
    }

    /// Applies an op in place. Unlike `step`, this never collapses a string to [`Text::Unseen`], because
    /// replaying a single order doesn't need to merge states.
    fn advance(&self, state: &mut Text, op: &Op, ret: Option<&Ret>, _: Interval) -> Option<bool> {
        let Text::Known(text) = state else { return None };
        match (op, ret) {
            (Op::Get, Some(Ret::Value(given))) => return Some(**given == ***text),
            (Op::Get, _) => {}
            (Op::Put(new), _) => new.as_ref().clone_into(Arc::make_mut(text)),
            (Op::Append(part), _) => Arc::make_mut(text).push_str(part),
        }
        Some(true)
    }

    fn only_looks(&self, op: &Op, _: Option<&Ret>) -> bool {
        *op == Op::Get
    }

    /// Drops indeterminate writes whose string appears in no get's result. Had such a write taken effect,
    /// every get until the next put would include it. With more than `MAX_GETS_TO_COMPARE` gets, all writes
    /// are kept, because comparing would cost too much.
    fn thin(&self, ops: &mut Vec<Span<'_, Op>>) {
        let got: Vec<&str> = ops
            .iter()
            .filter_map(|op| match op.ret() {
                Some(Ret::Value(text)) => Some(&**text),
                _ => None,
            })
            .collect();
        ops.retain(|op| match &op.attempt.op {
            _ if !op.is_open() => true,
            Op::Get => false,
            Op::Put(text) => {
                got.len() > MAX_GETS_TO_COMPARE || got.iter().any(|got| got.starts_with(&**text))
            }
            Op::Append(text) => {
                got.len() > MAX_GETS_TO_COMPARE || got.iter().any(|got| got.contains(&**text))
            }
        });
    }

    fn heap(&self, state: &Text) -> usize {
        match state {
            Text::Known(text) => text.len(),
            Text::Unseen => 0,
        }
    }

    fn show(&self, state: &Text) -> String {
        match state {
            Text::Known(text) => explain::shown(text),
            Text::Unseen => "a string that no get returned".to_owned(),
        }
    }

    fn explain(&self, refuted: &Refuted<'_, Kv>) -> Explanation {
        explain::explain(refuted)
    }
}

/// The linearizability checker for key-value stores of strings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KvChecker {
    setup: Setup,
}

/// Returns a checker for key-value stores of strings.
pub fn kv() -> KvChecker {
    KvChecker::default()
}

impl KvChecker {
    /// Selects the search algorithm and its optimizations.
    #[must_use]
    pub fn with(self, setup: Setup) -> KvChecker {
        KvChecker { setup }
    }
}

impl Checker<Op, Ret> for KvChecker {
    fn name(&self) -> &'static str {
        "kv"
    }

    /// Checks a history while it is being written. Uses [`Kv::plain`], because the faster
    /// [`Kv::from_history`] needs the results of all gets in advance.
    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<Op, Ret>>,
        budget: &Budget,
        verdict_of: &mut dyn FnMut(u64),
    ) -> Assessment {
        Linearizable::new(self.name(), Kv::plain()).with(self.setup).watch(lines, budget, verdict_of)
    }

    fn check_by_time(&self, history: &History<Op, Ret>, budget: &Budget) -> Option<Verdict> {
        Linearizable::new(self.name(), Kv::plain()).with(self.setup).check_by_time(history, budget)
    }

    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict {
        let checker = Linearizable::new(self.name(), Kv::from_history(history)).ruled_by(&rules::KV);
        checker.with(self.setup).check(history, budget)
    }
}
