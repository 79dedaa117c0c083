//! A map of texts: a key is got, put and appended to.
//!
//! A key that is not there reads as the empty text. An append adds to the end of the text, so the text shows
//! the order of all appends since the last put. That is why such histories say more than those of registers:
//! a get of `ab` tells more than a read of 2.
//!
//! As JSON:
//!
//! | op | asked | answered |
//! |---|---|---|
//! | get | `"f":"get","value":null` | `"value":"ab"`, or `"value":""` when not there |
//! | put | `"f":"put","value":"a"` | `"value":"a"` |
//! | append | `"f":"append","value":"b"` | `"value":"b"` |
//!
//! Where each append has a text of its own, one get shows the order of all appends before it, and a rule
//! decides without a search. For histories in which texts repeat, [`Kv`] makes the general search faster in a
//! similar way.

mod explain;

use std::sync::{Arc, OnceLock};

use history::{Answered, Asked, Attempt, History, Line, Operation, Unreadable};
use serde_json::{Value, json};
use smallvec::SmallVec;

use crate::engine::rules;
use crate::engine::setup::Setup;
use crate::evidence::explain::{Explanation, Refuted};
use crate::interface::{Budget, Checker, Interval, Model};
use crate::linearizable::Linearizable;
use crate::models::{bad_value, fields};
use crate::span::Span;
use crate::verdict::Verdict;

/// An op on a key.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Returns the text.
    Get,
    /// Replaces the text.
    Put(Arc<str>),
    /// Adds to the end of the text.
    Append(Arc<str>),
}

/// An answer of a key.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The text that was got.
    Value(Arc<str>),
    /// A put or an append was carried out.
    Done,
}

impl Operation for Op {
    type Ret = Ret;

    fn ask(&self) -> Asked {
        let (f, value) = match self {
            Op::Get => ("get", Value::Null),
            Op::Put(text) => ("put", json!(**text)),
            Op::Append(text) => ("append", json!(**text)),
        };
        Asked { f: f.to_owned(), value }
    }

    fn read_ask(asked: &Asked) -> Result<Op, Unreadable> {
        let text = || match asked.value.as_str() {
            Some(text) => Ok(text.into()),
            None => Err(bad_value(&asked.f, "a text", &asked.value)),
        };
        match asked.f.as_str() {
            "get" if asked.value.is_null() => Ok(Op::Get),
            "get" => Err(bad_value("get", "null in its invocation", &asked.value)),
            "put" => Ok(Op::Put(text()?)),
            "append" => Ok(Op::Append(text()?)),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "get, put, append" }),
        }
    }

    fn answer(&self, ret: &Ret) -> Answered {
        let value = match ret {
            Ret::Value(text) => json!(**text),
            Ret::Done => self.ask().value,
        };
        Answered { value, result: None }
    }

    fn read_answer(&self, answered: &Answered) -> Result<Ret, Unreadable> {
        let value = &answered.value;
        match self {
            Op::Get => match value.as_str() {
                Some(text) => fields::answer_in_value("get", answered).map(|()| Ret::Value(text.into())),
                None => Err(bad_value("get", "a text", value)),
            },
            _ if !value.is_null() && *value != self.ask().value => {
                Err(bad_value(&self.ask().f, "the same as in its invocation, or null", value))
            }
            Op::Put(_) => fields::no_result(self, answered).map(|()| Ret::Done),
            Op::Append(_) => fields::no_result(self, answered).map(|()| Ret::Done),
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
    /// This text.
    Known(Arc<String>),
    /// A text that no get's answer begins with. It makes no difference which one.
    Unseen,
}

/// The model of a key.
///
/// With 10 appends open there are 3 628 800 orders of them, each of which leaves another text. Almost all of
/// these texts are irrelevant: if no get's answer begins with a text, no get can follow before the next put,
/// whatever is appended. So all such texts are one state, [`Text::Unseen`], and the search need not
/// distinguish their orders. This loses nothing. Appending to such a text leaves such a text, a put replaces
/// it whatever it was, and no answered get returned it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kv {
    /// All texts that were got; `None` to distinguish all texts.
    pub(crate) got: Option<Vec<Arc<str>>>,
    /// The same texts, sorted when they are first needed.
    sorted: OnceLock<Vec<Arc<str>>>,
}

impl Kv {
    /// The model that distinguishes all texts. Both models must give the same verdicts.
    pub fn plain() -> Kv {
        Kv { got: None, sorted: OnceLock::new() }
    }

    /// The model that distinguishes only the texts that matter in this history.
    pub fn of(history: &History<Op, Ret>) -> Kv {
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
            // Sorted, the texts that begin with it are neighbours, and it would come directly before them.
            let place = sorted.partition_point(|other| **other < *text);
            sorted.get(place).is_some_and(|other| other.starts_with(&*text))
        });
        if matters { Text::Known(Arc::new(text)) } else { Text::Unseen }
    }
}

/// An unanswered text is compared with the texts that were got only if these are no more than this.
const FEW_GOT: usize = 16;

impl Model for Kv {
    type Op = Op;
    type State = Text;

    fn init(&self) -> Text {
        // Every text begins with the empty one.
        Text::Known(Arc::default())
    }

    fn step(&self, state: &Text, op: &Op, ret: Option<&Ret>, _: Interval, next: &mut SmallVec<[Text; 1]>) {
        let after = match (op, ret, state) {
            (Op::Get, Some(Ret::Value(given)), Text::Known(text)) if **given == **text => state.clone(),
            (Op::Get, Some(Ret::Value(_)), _) => return,
            (Op::Get, _, _) | (Op::Append(_), _, Text::Unseen) => state.clone(),
            (Op::Put(text), ..) => self.text(text.as_ref().to_owned()),
            (Op::Append(part), _, Text::Known(text)) => self.text([&**text, &**part].concat()),
        };
        next.push(after);
    }

    /// Along a single order, all texts can be kept.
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

    /// An unanswered text is of no use if no get's answer contains it: until the next put, every get would
    /// return it. Where there are many gets, this is not worth the comparisons.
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
            Op::Put(text) => got.len() > FEW_GOT || got.iter().any(|got| got.starts_with(&**text)),
            Op::Append(text) => got.len() > FEW_GOT || got.iter().any(|got| got.contains(&**text)),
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

/// The checker for maps of texts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KvChecker {
    setup: Setup,
}

/// Checks maps of texts.
pub fn kv() -> KvChecker {
    KvChecker::default()
}

impl KvChecker {
    /// The same checker with another engine or other reductions.
    #[must_use]
    pub fn with(self, setup: Setup) -> KvChecker {
        KvChecker { setup }
    }
}

impl Checker<Op, Ret> for KvChecker {
    fn name(&self) -> &'static str {
        "kv"
    }

    /// Distinguishes all texts, since it is not known yet which ones will be got.
    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<Op, Ret>>,
        budget: &Budget,
        verdict_of: &mut dyn FnMut(u64),
    ) -> Verdict {
        Linearizable::new(self.name(), Kv::plain()).watch(lines, budget, verdict_of)
    }

    fn check_by_time(&self, history: &History<Op, Ret>, budget: &Budget) -> Option<Verdict> {
        Linearizable::new(self.name(), Kv::plain()).check_by_time(history, budget)
    }

    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict {
        let checker = Linearizable::new(self.name(), Kv::of(history)).ruled_by(&rules::KV);
        checker.with(self.setup).check(history, budget)
    }
}
