//! A grow-only set: clients add values, and a read returns all of them.
//!
//! The set starts empty. The value of an indeterminate add may appear immediately, an hour later, or never.
//! Once a read has returned it, every later read must return it too.
//!
//! As JSON:
//!
//! | op | invocation | completion |
//! |---|---|---|
//! | add | `"f":"add","value":7` | `"value":7` |
//! | read | `"f":"read","value":null` | `"value":[3,7]`, each value once |
//!
//! Checking each value separately would miss contradictions between reads. For example, while 1 and 2 are
//! being added, one read returns only 1 and another only 2. Each value looks fine by itself, but a grow-only
//! set can't have had both states. The checker therefore compares whole reads.
//!
//! If every value is added once, this is just as fast, because inclusion orders the reads (see [`decide`]).
//! Otherwise the general search decides. Either way, *valid* means linearizable.
//!
//! Removal is not supported, because it would let the set return to an earlier state.

mod explain;
mod precheck;

use std::collections::BTreeSet;
use std::sync::Arc;

use history::{Completion, Invocation, Operation, Unreadable};
use rustc_hash::FxHashMap;
use serde_json::Value;

use crate::engine::meter::{Meter, Reserved, Stop};
use crate::engine::rules::{Clash, Rule, Ruling};
use crate::interface::{Interval, Model};
use crate::linearizable::Linearizable;
use crate::models::{bad_value, fields, interned};
use crate::span::Span;
use crate::testing::Mutant;
use crate::{Explanation, Refuted};

/// An op on a set.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Adds a value.
    Add(u64),
    /// Returns all values.
    Read,
}

/// The result of a set op.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The add was applied.
    Added,
    /// The values that were read.
    Elements(Arc<BTreeSet<u64>>),
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, value) = match *self {
            Op::Add(value) => ("add", interned::value(value)),
            Op::Read => ("read", Value::Null),
        };
        Invocation { f: f.to_owned(), value }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        match invocation.f.as_str() {
            "add" => match interned::number(&invocation.value) {
                Some(value) => Ok(Op::Add(value)),
                None => Err(bad_value("add", "one value, such as 7 or \"a\"", &invocation.value)),
            },
            "read" if invocation.value.is_null() => Ok(Op::Read),
            "read" => Err(bad_value("read", "null in its invocation", &invocation.value)),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "add, read" }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        let value = match ret {
            Ret::Added => self.invocation().value,
            Ret::Elements(elements) => elements.iter().copied().map(listed).map(interned::value).collect(),
        };
        Completion { value, result: None }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let value = &completion.value;
        match self {
            Op::Add(_) => fields::no_result(self, completion)?,
            Op::Read => fields::result_in_value("read", completion)?,
        }
        match self {
            Op::Add(asked) if value.is_null() || interned::number(value) == Some(*asked) => Ok(Ret::Added),
            Op::Add(_) => Err(bad_value("add", "the same as in its invocation, or null", value)),
            Op::Read => match elements(value) {
                Some(elements) => Ok(Ret::Elements(Arc::new(elements))),
                None => Err(bad_value("read", "a list of values, each of them once", value)),
            },
        }
    }

    fn is_impossible(&self, completion: &Completion) -> bool {
        *self == Op::Read && is_list(&completion.value) && fields::result_in_value("read", completion).is_ok()
    }

    /// Represents a duplicate as a distinct element that no op can have added, which makes the read invalid.
    fn read_impossible(&self, completion: &Completion) -> Option<Ret> {
        let mut elements = BTreeSet::new();
        for value in completion.value.as_array().filter(|_| self.is_impossible(completion))? {
            let number = interned::number(value)?;
            if !elements.insert(number) {
                elements.insert(interned::again(number));
            }
        }
        Some(Ret::Elements(Arc::new(elements)))
    }
}

/// Maps the placeholder for a duplicate back to its value. Other elements are unchanged.
fn listed(element: u64) -> u64 {
    interned::repeated(element).unwrap_or(element)
}

/// True if `value` is an array of scalars, which may be null.
pub(super) fn is_list(value: &Value) -> bool {
    value.as_array().is_some_and(|all| !all.iter().any(|one| one.is_array() || one.is_object()))
}

/// Parses a list of values. Returns `None` if it is malformed or has duplicates.
fn elements(value: &Value) -> Option<BTreeSet<u64>> {
    let listed = value.as_array()?;
    let elements: BTreeSet<u64> = listed.iter().map(interned::number).collect::<Option<_>>()?;
    (elements.len() == listed.len()).then_some(elements)
}

/// The model of a set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Set;

impl Model for Set {
    type Op = Op;
    type State = Arc<BTreeSet<u64>>;

    fn init(&self) -> Arc<BTreeSet<u64>> {
        Arc::default()
    }

    fn advance(
        &self,
        state: &mut Arc<BTreeSet<u64>>,
        op: &Op,
        ret: Option<&Ret>,
        _: Interval,
    ) -> Option<bool> {
        Some(match (*op, ret) {
            (Op::Add(value), None | Some(Ret::Added)) => {
                if !state.contains(&value) {
                    Arc::make_mut(state).insert(value);
                }
                true
            }
            (Op::Read, None) => true,
            (Op::Read, Some(Ret::Elements(shown))) => shown == state,
            (Op::Add(_), Some(Ret::Elements(_))) | (Op::Read, Some(Ret::Added)) => false,
        })
    }

    fn only_looks(&self, op: &Op, _: Option<&Ret>) -> bool {
        *op == Op::Read
    }

    fn heap(&self, state: &Arc<BTreeSet<u64>>) -> usize {
        // Count each element twice, because the nodes of a B-tree may be only half full.
        2 * size_of::<u64>() * state.len()
    }

    fn show(&self, state: &Arc<BTreeSet<u64>>) -> String {
        explain::shown(state)
    }

    fn explain(&self, refuted: &Refuted<'_, Set>) -> Explanation {
        explain::explain(refuted)
    }
}

/// Creates a linearizability checker for grow-only sets.
pub fn set() -> Linearizable<Set> {
    Linearizable::new("set", Set)
        .read_as(|state| state.iter().copied().map(interned::value).collect())
        .ruled_by(&RULES)
        .prechecked_by(&precheck::PRECHECK)
}

// --- the rule ---------------------------------------------------------------------------------------

static RULES: [Rule<Set>; 1] = [Rule { name: "inclusion", assumes: "every value is added once", decide }];

/// The estimated memory that [`decide`] uses per op, in bytes.
const BYTES: usize = 64;

/// Orders the reads by inclusion, which also determines where the adds go.
///
/// Each state of a grow-only set includes all earlier states. So for any two reads, one must be a subset of
/// the other, and the smaller read comes first. A value that is only in the larger read was added between
/// them. A value that is in no read was added after the last read, or never if its add is indeterminate.
///
/// Only the order of the adds between two consecutive reads, and of equal reads, remains free, and invocation
/// order works for both. The last step checks that the result respects real-time order.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "all rules have this signature")]
fn decide(_: &Set, spans: &[Span<'_, Op>], meter: &Meter, _: Mutant) -> Result<Ruling, Stop> {
    meter.check(0)?;
    let _reserved = Reserved::new(meter, spans.len(), BYTES)?;
    Ok(Inclusion::new(spans).map_or(Ruling::Declined, |inclusion| match inclusion.order() {
        Ok(order) => Ruling::Order(order),
        Err(culprits) => inclusion.clash(culprits),
    }))
}

/// The indexes of spans whose results contradict each other.
type Culprits = Vec<u32>;

struct Inclusion<'s, 'a> {
    spans: &'s [Span<'a, Op>],
    /// Maps each value to the index of the op that added it.
    adds: FxHashMap<u64, u32>,
    /// The acknowledged reads, sorted by size and then by invocation.
    reads: Vec<(u32, &'a BTreeSet<u64>)>,
}

/// An op in the candidate linearization, and the read that determines its position.
#[derive(Clone, Copy)]
struct Item {
    span: u32,
    /// The read that fixes this op's position: the op itself if it is a read, or the first read that contains
    /// an add's value. `None` for an add that no read observed.
    shown_by: Option<u32>,
}

impl<'s, 'a> Inclusion<'s, 'a> {
    /// Indexes the adds and reads. Returns `None` if a value is added more than once or a result has the
    /// wrong type for its op, in which case the general search must decide.
    fn new(spans: &'s [Span<'a, Op>]) -> Option<Inclusion<'s, 'a>> {
        let mut adds = FxHashMap::default();
        let mut reads: Vec<(u32, &BTreeSet<u64>)> = Vec::new();
        for (number, span) in (0..).zip(spans) {
            match (span.attempt.op, span.ret()) {
                (Op::Add(value), None | Some(Ret::Added)) => {
                    if adds.insert(value, number).is_some() {
                        return None;
                    }
                }
                (Op::Read, None) => {}
                (Op::Read, Some(Ret::Elements(elements))) => reads.push((number, elements)),
                (Op::Add(_), Some(Ret::Elements(_))) | (Op::Read, Some(Ret::Added)) => return None,
            }
        }
        reads.sort_by_key(|(_, elements)| elements.len());
        Some(Inclusion { spans, adds, reads })
    }

    fn order(&self) -> Result<Vec<u32>, Culprits> {
        let order = self.lay_out()?;
        self.check_real_time(&order)?;
        Ok(order.into_iter().map(|item| item.span).collect())
    }

    fn lay_out(&self) -> Result<Vec<Item>, Culprits> {
        let nothing = BTreeSet::new();
        let mut before: (Option<u32>, &BTreeSet<u64>) = (None, &nothing);
        let mut order = Vec::with_capacity(self.spans.len());
        for &(read, elements) in &self.reads {
            if !before.1.is_subset(elements) {
                return Err(before.0.into_iter().chain([read]).collect());
            }
            let fresh = elements.difference(before.1).map(|value| self.adds.get(value).copied());
            let mut fresh = fresh.collect::<Option<Vec<u32>>>().ok_or_else(|| vec![read])?;
            fresh.sort_unstable();
            order.extend(fresh.into_iter().chain([read]).map(|span| Item { span, shown_by: Some(read) }));
            before = (Some(read), elements);
        }
        let unread = self.adds.iter().filter(|(value, _)| !before.1.contains(value)).map(|(_, &add)| add);
        let mut unread: Vec<u32> = unread.filter(|&add| !self.span(add).is_open()).collect();
        unread.sort_unstable();
        order.extend(unread.into_iter().map(|span| Item { span, shown_by: None }));
        Ok(order)
    }

    /// Checks that the order respects real time: no op comes after an op that began after it completed.
    ///
    /// Ops between two reads are in invocation order, so a violation always involves a read. If both
    /// misordered ops are adds, the evidence also includes the first read that contains one value but not the
    /// other.
    fn check_real_time(&self, order: &[Item]) -> Result<(), Culprits> {
        let mut latest: Option<Item> = None;
        for item in order {
            let began = |item: Item| self.span(item.span).from();
            if let Some(before) = latest
                && self.span(item.span).end() < began(before)
            {
                let neither_reads = [before.span, item.span].iter().all(|&span| self.adds_value(span));
                let between = if neither_reads { before.shown_by } else { None };
                return Err([before.span, item.span].into_iter().chain(between).collect());
            }
            if latest.is_none_or(|before| began(before) < began(*item)) {
                latest = Some(*item);
            }
        }
        Ok(())
    }

    fn span(&self, number: u32) -> &Span<'a, Op> {
        &self.spans[number as usize]
    }

    fn adds_value(&self, number: u32) -> bool {
        self.span(number).attempt.op != Op::Read
    }

    fn clash(&self, mut ops: Culprits) -> Ruling {
        ops.sort_unstable();
        let bad = ops.iter().filter_map(|&op| self.span(op).to()).max();
        let bad = bad.expect("a contradiction needs an acknowledged op");
        Ruling::Contradiction(Clash { ops, bad, earliest: false })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::testing::prechecks::assert_is_sound;
    use crate::testing::random::{Subject, agrees_with_plain_search, histories, history, steps, verdict_of};

    struct Reference;

    impl Subject for Reference {
        type Op = Op;
        type State = BTreeSet<u64>;

        fn effect(&self, state: &mut BTreeSet<u64>, op: &Op) -> Ret {
            match *op {
                Op::Add(value) => {
                    state.insert(value);
                    Ret::Added
                }
                Op::Read => Ret::Elements(Arc::new(state.clone())),
            }
        }

        /// Corrupts a read by adding or removing one value.
        fn lie(&self, ret: Ret, number: u64) -> Ret {
            match ret {
                Ret::Added => Ret::Added,
                Ret::Elements(mut shown) => {
                    if !Arc::make_mut(&mut shown).remove(&number) {
                        Arc::make_mut(&mut shown).insert(number);
                    }
                    Ret::Elements(shown)
                }
            }
        }
    }

    /// Generates reads, and adds of values from 0 to 4.
    fn few() -> impl Strategy<Value = Op> {
        prop_oneof![(0_u64..5).prop_map(Op::Add), Just(Op::Read)]
    }

    /// Renumbers the adds so that their values are unique.
    fn once(mut ops: Vec<crate::testing::random::Step<Op>>) -> Vec<crate::testing::random::Step<Op>> {
        let mut next = 0;
        for step in &mut ops {
            if matches!(step.op, Op::Add(_)) {
                step.op = Op::Add(next);
                next += 1;
            }
        }
        ops
    }

    #[test]
    fn search_and_rule_agree_with_plain_search() {
        agrees_with_plain_search(&set, &Reference, steps(few()).prop_map(once));
        agrees_with_plain_search(&set, &Reference, steps(few()));
    }

    #[test]
    fn violations_of_the_precheck_are_contradictions() {
        let initial = [Arc::default(), Arc::new(BTreeSet::from([1]))];
        assert_is_sound(&Set, &precheck::PRECHECK, &initial, histories(Reference, few()));
    }

    /// Checks lines in the format of [`history`]. Returns the explanation if they are invalid, or else the
    /// verdict.
    fn check_lines(lines: &str) -> String {
        verdict_of(&set(), &history::<Op>(lines))
    }

    #[test]
    fn reads_are_compared_as_a_whole() {
        let apart = "0 add 1\n1 add 2\n2 read\n3 read\n2 ! [1]\n3 ! [2]\n0 ! 1\n1 ! 2";
        assert_eq!(
            check_lines(apart),
            "process 3 read {2} (index 5); 1 is missing, but process 2's read (index 4) showed 1 and not 2; \
             since a set only grows, one of two reads must show all that the other shows"
        );
        assert_eq!(check_lines(&apart.replace("! [2]", "! [1,2]")), "valid");
    }

    #[test]
    fn acknowledged_or_shown_values_are_not_lost() {
        assert_eq!(
            check_lines("0 add 1\n0 ! 1\n1 read\n1 ! []"),
            "process 1 read an empty set (index 3); 1 is missing, but process 0's add of 1 (index 1) was \
             acknowledged before that read began, and elements are never removed"
        );
        assert_eq!(
            check_lines("0 add 1\n0 ?\n1 read\n1 ! [1]\n1 read\n1 ! []"),
            "process 1 read an empty set (index 5); 1 is missing, but process 1's read (index 3) showed 1 \
             before that read began, and elements are never removed"
        );
    }

    #[test]
    fn indeterminate_add_may_appear_late_or_never() {
        assert_eq!(check_lines("0 add 1\n0 ?\n1 read\n1 ! []\n1 read\n1 ! [1]"), "valid");
        assert_eq!(check_lines("0 add 1\n0 ?\n1 read\n1 ! []\n1 read\n1 ! []"), "valid");
    }

    #[test]
    fn failed_or_missing_adds_are_not_shown() {
        assert_eq!(
            check_lines("0 add 1\n0 ! 1\n1 read\n1 ! [1,7]"),
            "process 1 read {1, 7} (index 3), but no op had tried to add 7 by then"
        );
        assert_eq!(
            check_lines("0 add 1\n0 x\n1 read\n1 ! [1]"),
            "process 1 read {1} (index 3), but process 0's add of 1 (index 0, failed) certainly did not \
             happen, and no other op had tried to add 1 by then"
        );
    }

    #[test]
    fn values_are_not_shown_without_older_ones() {
        assert_eq!(
            check_lines("2 read\n0 add 1\n0 ! 1\n1 add 2\n1 ! 2\n2 ! [2]"),
            "process 2 read {2} (index 5); 1 is missing, but process 0's add of 1 (index 2) was acknowledged \
             before process 1's add of 2 (index 4) began, and elements are never removed"
        );
    }

    #[test]
    fn value_that_is_listed_twice_is_a_contradiction() {
        let completion = Completion { value: json!([1, 2, 1]), result: None };
        assert!(Op::Read.read_completion(&completion).is_err() && Op::Read.is_impossible(&completion));
        let ret = Op::Read.read_impossible(&completion).unwrap();
        assert_eq!(Op::Read.completion(&ret), completion);
        for adds in ["0 add 1\n0 ! 1\n0 add 2\n0 ! 2", "0 add 1\n0 ! 1\n0 add 1\n0 ?\n2 add 2\n2 ?"] {
            let mut history = history::<Op>(&format!("{adds}\n1 read\n1 ! [1,2]"));
            history.attempts.last_mut().unwrap().outcome = history::Outcome::Ok(ret.clone());
            let sentence = verdict_of(&set(), &history);
            assert!(sentence.starts_with("process 1 read {1, 2, 1}"), "{sentence}");
            assert!(sentence.ends_with("with 1 more than once, but a set has each value once"), "{sentence}");
        }
    }
}
