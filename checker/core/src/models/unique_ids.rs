//! Checks that generated IDs are unique.
//!
//! Uniqueness is the only requirement. IDs don't have to be increasing or contiguous, and an ID whose
//! response was lost is never used. Timing is therefore irrelevant: if the IDs are unique, any order of the
//! ops works.
//!
//! In JSON, the invocation is `"f":"generate","value":null` and the completion has `"value":7`.
//!
//! IDs are numbers or strings. An [`Id`] holds the interned value (see `interned`).

use std::collections::BTreeSet;
use std::sync::Arc;

use history::{Completion, History, Invocation, Kind, Line, Operation, Pairing, Unreadable};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;

use crate::assessment::Assessment;
use crate::engine::meter::{Meter, Reserved, Stop};
use crate::engine::rules::{Clash, Rule, Ruling};
use crate::evidence::explain::{Explanation, Refuted, in_general, index, place};
use crate::interface::{Budget, Checker, Interval, Model};
use crate::linearizable::Linearizable;
use crate::models::interned::{self, Shown};
use crate::models::{bad_value, fields};
use crate::span::Span;
use crate::testing::Mutant;
use crate::verdict::Verdict;

/// Requests a new ID. This is the only op.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Generate;

/// A generated ID, as an interned value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Id(pub u64);

impl Operation for Generate {
    type Ret = Id;

    fn invocation(&self) -> Invocation {
        Invocation { f: "generate".to_owned(), value: Value::Null }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Generate, Unreadable> {
        match invocation.f.as_str() {
            "generate" if invocation.value.is_null() => Ok(Generate),
            "generate" => Err(bad_value("generate", "null in its invocation", &invocation.value)),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "generate" }),
        }
    }

    fn completion(&self, id: &Id) -> Completion {
        Completion { value: interned::value(id.0), result: None }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Id, Unreadable> {
        fields::result_in_value("generate", completion)?;
        let id = interned::number(&completion.value).map(Id);
        id.ok_or_else(|| bad_value("generate", "a number or a string", &completion.value))
    }

    fn is_impossible(&self, completion: &Completion) -> bool {
        completion.value.is_null() && fields::result_in_value("generate", completion).is_ok()
    }
}

/// The model of an ID generator. Its state is the set of issued IDs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct UniqueIds;

impl Model for UniqueIds {
    type Op = Generate;
    type State = Arc<BTreeSet<u64>>;

    fn init(&self) -> Arc<BTreeSet<u64>> {
        Arc::default()
    }

    fn advance(
        &self,
        given: &mut Arc<BTreeSet<u64>>,
        _: &Generate,
        id: Option<&Id>,
        _: Interval,
    ) -> Option<bool> {
        Some(id.is_none_or(|id| Arc::make_mut(given).insert(id.0)))
    }

    /// An op without a response has no known ID, so it doesn't change the state.
    fn only_looks(&self, _: &Generate, id: Option<&Id>) -> bool {
        id.is_none()
    }

    fn heap(&self, given: &Arc<BTreeSet<u64>>) -> usize {
        2 * size_of::<Id>() * given.len()
    }

    fn show(&self, given: &Arc<BTreeSet<u64>>) -> String {
        format!("{} ids given out", given.len())
    }

    fn explain(&self, refuted: &Refuted<'_, UniqueIds>) -> Explanation {
        given_twice(refuted).unwrap_or_else(|| in_general(refuted))
    }
}

/// Creates a checker which verifies that no ID was issued twice for the same key.
pub fn unique_ids() -> Once {
    Once(linearizable())
}

fn linearizable() -> Linearizable<UniqueIds> {
    Linearizable::new("unique-ids", UniqueIds).ruled_by(&RULES)
}

/// The checker for unique IDs.
///
/// `check` delegates to the wrapped linearizability checker. `watch` (online checking) avoids that checker's
/// search, which would copy the set of IDs for every state. It looks up each ID as it arrives, and stops at
/// the first duplicate.
#[derive(Debug)]
pub struct Once(Linearizable<UniqueIds>);

impl Checker<Generate, Id> for Once {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn check(&self, history: &History<Generate, Id>, budget: &Budget) -> Verdict {
        self.0.check(history, budget)
    }

    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<Generate, Id>>,
        budget: &Budget,
        verdict_of: &mut dyn FnMut(u64),
    ) -> Assessment {
        let mut pairing = Pairing::default();
        let mut given = FxHashSet::default();
        for line in lines {
            // IDs only have to be unique per key.
            let (index, is_repeated) = match &line {
                Line::Client(seen) => {
                    (seen.index, matches!(seen.kind, Kind::Ok(id) if !given.insert((seen.key.clone(), id))))
                }
                Line::Nemesis(op) => (op.index, false),
            };
            pairing.push(line);
            verdict_of(index);
            if is_repeated {
                break;
            }
        }
        Assessment::new(self.check(&pairing.finish(), budget), Vec::new())
    }
}

static RULES: [Rule<UniqueIds>; 1] =
    [Rule { name: "once", assumes: "the order of ids does not matter", decide }];

/// The memory that `decide` reserves per op, in bytes.
const BYTES: usize = 48;

/// Finds the first duplicate ID. If all IDs are unique, returns a linearization.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "a rule is given a model, however small")]
fn decide(_: &UniqueIds, spans: &[Span<'_, Generate>], meter: &Meter, _: Mutant) -> Result<Ruling, Stop> {
    meter.check(0)?;
    let _reserved = Reserved::new(meter, spans.len(), BYTES)?;
    let mut order = Vec::with_capacity(spans.len());
    let mut answers: Vec<(u64, u32, Id)> = Vec::with_capacity(spans.len());
    for (number, span) in (0..).zip(spans) {
        if let (Some(to), Some(id)) = (span.to(), span.ret()) {
            order.push(number);
            answers.push((to, number, *id));
        }
    }
    // Sort by completion, so that the first duplicate ends the shortest invalid prefix.
    answers.sort_unstable();
    let mut given: FxHashMap<Id, u32> = FxHashMap::default();
    let repeated = answers.into_iter().find_map(|(bad, number, id)| {
        given.insert(id, number).map(|first| Clash { ops: vec![first, number], bad, earliest: true })
    });
    Ok(repeated.map_or(Ruling::Order(order), |mut clash| {
        clash.ops.sort_unstable();
        Ruling::Contradiction(clash)
    }))
}

fn given_twice(refuted: &Refuted<'_, UniqueIds>) -> Option<Explanation> {
    let culprit = refuted.culprit();
    let other = refuted.last_before(|span| span.ret() == culprit.ret())?;
    let first = &refuted.spans[other];
    let process = first.attempt.process;
    Some(Explanation {
        sentence: format!(
            "process {} was given {}{} {}, but process {process} was given the same{} {}, and no id is given out twice",
            culprit.attempt.process,
            Shown(culprit.ret()?.0),
            place("by", culprit),
            index(culprit),
            place("by", first),
            index(first),
        ),
        named: vec![refuted.culprit, other],
    })
}

#[cfg(test)]
mod tests {
    use history::{Observation, Process};
    use proptest::prelude::*;

    use super::*;
    use crate::testing::random::{Subject, agrees_with_plain_search, history, steps, verdict_of};

    struct Reference;

    impl Subject for Reference {
        type Op = Generate;
        type State = u64;

        fn effect(&self, last: &mut u64, _: &Generate) -> Id {
            *last += 1;
            Id(*last)
        }

        fn lie(&self, _: Id, number: u64) -> Id {
            Id(number)
        }
    }

    #[test]
    fn rule_agrees_with_plain_search() {
        agrees_with_plain_search(&linearizable, &Reference, steps(Just(Generate)));
    }

    #[test]
    fn repeated_id_is_found() {
        let check_lines = |lines| verdict_of(&linearizable(), &history::<Generate>(lines));
        assert_eq!(check_lines("0 generate\n1 generate\n0 ! 4\n1 ! 5"), "valid");
        assert_eq!(check_lines("0 generate\n0 ?\n1 generate\n1 ! 5"), "valid");
        assert_eq!(
            check_lines("0 generate\n1 generate\n0 ! 4\n1 ! 5\n2 generate\n2 ! 4"),
            "process 2 was given 4 (index 5), but process 0 was given the same (index 2), and no id is given \
             out twice"
        );
    }

    #[test]
    fn watch_ends_at_first_repeated_id() {
        let line = |index, kind| {
            let seen = Observation { index, time: index, process: Process(0), node: None, key: None, kind };
            Line::Client(seen)
        };
        let ids = |ids: &[u64]| -> Vec<Line<Generate, Id>> {
            let pair = |(at, &id): (u64, &u64)| {
                [line(2 * at, Kind::Invoke(Generate)), line(2 * at + 1, Kind::Ok(Id(id)))]
            };
            (0..).zip(ids).flat_map(pair).collect()
        };
        let watched = |lines: Vec<Line<Generate, Id>>| {
            let mut last = 0;
            let verdict = unique_ids()
                .watch(&mut lines.into_iter(), &Budget::default(), &mut |line| last = line)
                .verdict;
            (verdict.word(), last)
        };
        assert_eq!(watched(ids(&[4, 2, 9])), ("valid", 5));
        assert_eq!(watched(ids(&[4, 2, 4, 7, 8])), ("invalid", 5));
    }
}
