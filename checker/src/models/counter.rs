//! A counter: numbers are added to it, and a read returns the sum.
//!
//! It starts at 0. Numbers may be negative. The order of the adds never matters, so a read only tells the sum
//! of those adds in flight that had taken effect. Errors that can be found: a sum without an acknowledged
//! add, a sum with more than was added, and two reads that do not fit together.
//!
//! As JSON:
//!
//! | op | asked | answered |
//! |---|---|---|
//! | add | `"f":"add","value":3` | `"value":3` |
//! | read | `"f":"read","value":null` | `"value":17` |
//!
//! A rule finds sums outside of the possible bounds, however many adds are unanswered. Whether a sum within
//! them can be made up of unanswered adds is a knapsack problem, and left to the search. To the search, adds
//! of the same number are interchangeable. So a workload that adds few different numbers is checked faster,
//! and a history with many may end in *unknown*.

use history::{Answered, Asked, Operation, Unreadable};
use serde_json::{Value, json};

use crate::engine::meter::{Meter, Stop};
use crate::engine::rules::{Clash, Rule, Ruling};
use crate::evidence::explain::{Explanation, Refuted, in_general, index, place};
use crate::evidence::explain_states::few_ops_or_states;
use crate::interface::{Interval, Model};
use crate::linearizable::Linearizable;
use crate::models::{bad_value, fields};
use crate::span::Span;
use crate::testing::Mutant;

/// An op on a counter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Adds a number.
    Add(i64),
    /// Returns the sum.
    Read,
}

/// An answer of a counter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// An add was carried out.
    Added,
    /// The sum that was read.
    Value(i64),
}

impl Operation for Op {
    type Ret = Ret;

    fn ask(&self) -> Asked {
        let (f, value) = match *self {
            Op::Add(delta) => ("add", json!(delta)),
            Op::Read => ("read", Value::Null),
        };
        Asked { f: f.to_owned(), value }
    }

    fn read_ask(asked: &Asked) -> Result<Op, Unreadable> {
        match asked.f.as_str() {
            "add" => match asked.value.as_i64() {
                Some(delta) => Ok(Op::Add(delta)),
                None => Err(bad_value("add", "a whole number", &asked.value)),
            },
            "read" if asked.value.is_null() => Ok(Op::Read),
            "read" => Err(bad_value("read", "null in its invocation", &asked.value)),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "add, read" }),
        }
    }

    fn answer(&self, ret: &Ret) -> Answered {
        let value = match *ret {
            Ret::Added => self.ask().value,
            Ret::Value(sum) => json!(sum),
        };
        Answered { value, result: None }
    }

    fn read_answer(&self, answered: &Answered) -> Result<Ret, Unreadable> {
        let value = &answered.value;
        match self {
            Op::Add(_) => fields::no_result(self, answered)?,
            Op::Read => fields::answer_in_value("read", answered)?,
        }
        match self {
            Op::Add(_) if value.is_null() || *value == self.ask().value => Ok(Ret::Added),
            Op::Add(_) => Err(bad_value("add", "the same as in its invocation, or null", value)),
            Op::Read => match value.as_i64() {
                Some(sum) => Ok(Ret::Value(sum)),
                None => Err(bad_value("read", "a whole number", value)),
            },
        }
    }

    fn is_write(&self) -> bool {
        !matches!(self, Op::Read | Op::Add(0))
    }

    fn is_read(&self) -> bool {
        *self == Op::Read
    }
}

/// The model of a counter. An add whose sum does not fit into 64 bits has to fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Counter;

impl Model for Counter {
    type Op = Op;
    type State = i64;

    fn init(&self) -> i64 {
        0
    }

    fn advance(&self, sum: &mut i64, op: &Op, ret: Option<&Ret>, _: Interval) -> Option<bool> {
        let answer = match *op {
            Op::Add(delta) => {
                let Some(more) = sum.checked_add(delta) else { return Some(false) };
                *sum = more;
                Ret::Added
            }
            Op::Read => Ret::Value(*sum),
        };
        Some(ret.is_none_or(|given| *given == answer))
    }

    fn only_looks(&self, op: &Op, _: Option<&Ret>) -> bool {
        matches!(op, Op::Read | Op::Add(0))
    }

    fn explain(&self, refuted: &Refuted<'_, Counter>) -> Explanation {
        out_of_reach(refuted)
            .or_else(|| few_ops_or_states(refuted, statement))
            .unwrap_or_else(|| in_general(refuted))
    }
}

/// Checks a counter.
pub fn counter() -> Linearizable<Counter> {
    Linearizable::new("counter", Counter).ruled_by(&RULES)
}

// --- the rule -------------------------------------------------------------------------------------

static RULES: [Rule<Counter>; 1] = [Rule {
    name: "bounds",
    assumes: "a sum contains all acknowledged adds and no others than those in the history",
    decide,
}];

/// Checks each read by itself. What passes is left to the search.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "a rule is given a model, however small")]
fn decide(_: &Counter, spans: &[Span<'_, Op>], meter: &Meter, _: Mutant) -> Result<Ruling, Stop> {
    meter.check(0)?;
    let bounds = Bounds::new(spans);
    let impossible = (0..).zip(spans).filter_map(|(number, span)| match span.ret() {
        Some(Ret::Value(sum)) if !bounds.of(span).allow(*sum) => Some((span.to()?, number)),
        _ => None,
    });
    Ok(match impossible.min() {
        Some((bad, read)) => Ruling::Contradiction(Clash { ops: vec![read], bad, earliest: false }),
        None => Ruling::Declined,
    })
}

/// The sums of several adds.
#[derive(Clone, Copy, Default)]
struct Sums {
    /// Of the negative ones.
    less: i128,
    /// Of the positive ones.
    more: i128,
}

/// For each line, the sums of all adds that began up to there, and of those acknowledged up to there.
struct Bounds {
    begun: Vec<(u64, Sums)>,
    acknowledged: Vec<(u64, Sums)>,
}

impl Bounds {
    fn new(spans: &[Span<'_, Op>]) -> Bounds {
        let adds =
            spans.iter().filter(|span| !span.attempt.failed()).filter_map(|span| match span.attempt.op {
                Op::Add(delta) => Some((span, i128::from(delta))),
                Op::Read => None,
            });
        let begun = adds.clone().map(|(span, delta)| (span.from(), delta)).collect();
        let acknowledged = adds.filter_map(|(span, delta)| Some((span.to()?, delta))).collect();
        Bounds { begun: summed(begun), acknowledged: summed(acknowledged) }
    }

    /// The sums that a read can have returned: all adds acknowledged before it began, with any of the others
    /// that had begun before it ended.
    fn of(&self, read: &Span<'_, Op>) -> Range {
        let (certain, possible) = (before(&self.acknowledged, read.from()), before(&self.begun, read.end()));
        let certain_sum = certain.less + certain.more;
        Range {
            certain: certain_sum,
            least: certain_sum + possible.less - certain.less,
            most: certain_sum + possible.more - certain.more,
        }
    }
}

/// For each line, the sums of the adds up to there.
fn summed(mut adds: Vec<(u64, i128)>) -> Vec<(u64, Sums)> {
    adds.sort_unstable();
    let mut sums = Sums::default();
    let sum = |(line, delta): (u64, i128)| {
        sums.less += delta.min(0);
        sums.more += delta.max(0);
        (line, sums)
    };
    adds.into_iter().map(sum).collect()
}

fn before(sums: &[(u64, Sums)], line: u64) -> Sums {
    let place = sums.partition_point(|&(other, _)| other < line);
    place.checked_sub(1).map_or_else(Sums::default, |last| sums[last].1)
}

/// The sums that a read can have returned.
struct Range {
    /// The sum of the adds acknowledged before it began.
    certain: i128,
    least: i128,
    most: i128,
}

impl Range {
    /// Whether this sum is possible.
    fn allow(&self, sum: i64) -> bool {
        (self.least..=self.most).contains(&i128::from(sum))
    }
}

// --- phrases --------------------------------------------------------------------------------------

/// Explains a sum that is below the least or above the greatest possible one.
fn out_of_reach(refuted: &Refuted<'_, Counter>) -> Option<Explanation> {
    let culprit = refuted.culprit();
    let Some(Ret::Value(sum)) = culprit.ret() else { return None };
    let range = Bounds::new(&refuted.spans).of(culprit);
    if refuted.initial != 0 || range.allow(*sum) {
        return None;
    }
    let Range { certain, least, most } = range;
    let last = refuted.last_before(|span| matches!(span.attempt.op, Op::Add(_)));
    let reach = if least == most {
        "there was no other add".to_owned()
    } else {
        format!("with the other adds it can be between {least} and {most}")
    };
    let last_of_them = last.map_or_else(String::new, |last| {
        format!("; the last one acknowledged: {}", op_name(&refuted.spans[last]))
    });
    Some(Explanation {
        sentence: format!(
            "{}, but the adds acknowledged before that read began make {certain}, and {reach}{last_of_them}",
            statement(culprit)
        ),
        named: [refuted.culprit].into_iter().chain(last).collect(),
    })
}

/// Such as "process 3 read 17 from n1 (index 41)".
fn statement(span: &Span<'_, Op>) -> String {
    match span.ret() {
        Some(Ret::Value(sum)) => {
            let (process, from) = (span.attempt.process, place("from", span));
            format!("process {process} read {sum}{from} {}", index(span))
        }
        Some(Ret::Added) => format!("{} was acknowledged", op_name(span)),
        None => format!("{} began", op_name(span)),
    }
}

/// Such as "process 1's add of 3 to n2 (index 37)".
fn op_name(span: &Span<'_, Op>) -> String {
    let (process, index) = (span.attempt.process, index(span));
    match span.attempt.op {
        Op::Read => format!("process {process}'s read{} {index}", place("from", span)),
        Op::Add(delta) => format!("process {process}'s add of {delta}{} {index}", place("to", span)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::random::{Subject, agrees_with_plain_search, history, steps, verdict_of};

    struct Reference;

    impl Subject for Reference {
        type Op = Op;
        type State = i64;

        fn effect(&self, sum: &mut i64, op: &Op) -> Ret {
            match *op {
                Op::Add(delta) => {
                    *sum += delta;
                    Ret::Added
                }
                Op::Read => Ret::Value(*sum),
            }
        }

        fn lie(&self, ret: Ret, number: u64) -> Ret {
            match ret {
                Ret::Added => Ret::Added,
                Ret::Value(sum) => Ret::Value(sum + i64::try_from(number).unwrap() - 2),
            }
        }
    }

    #[test]
    fn search_and_rule_agree_with_plain_search() {
        let ops = prop_oneof![(-1_i64..4).prop_map(Op::Add), Just(Op::Read)];
        agrees_with_plain_search(&counter, &Reference, steps(ops));
    }

    fn check_lines(lines: &str) -> String {
        verdict_of(&counter(), &history::<Op>(lines))
    }

    #[test]
    fn sum_contains_acknowledged_adds_and_no_unknown_ones() {
        assert_eq!(
            check_lines("0 add 3\n0 ! 3\n1 read\n1 ! 0"),
            "process 1 read 0 (index 3), but the adds acknowledged before that read began make 3, \
             and there was no other add; the last one acknowledged: process 0's add of 3 (index 1)"
        );
        assert_eq!(
            check_lines("0 add 3\n0 ! 3\n1 add 2\n2 read\n2 ! 6"),
            "process 2 read 6 (index 4), but the adds acknowledged before that read began make 3, \
             and with the other adds it can be between 3 and 5; the last one acknowledged: \
             process 0's add of 3 (index 1)"
        );
    }

    #[test]
    fn sum_may_need_several_unanswered_adds() {
        assert_eq!(check_lines("0 add 1\n0 ?\n1 add 2\n1 ?\n2 read\n2 ! 3"), "valid");
        assert_eq!(check_lines("0 add 1\n0 ?\n1 add 2\n1 ?\n2 read\n2 ! 0\n2 read\n2 ! 2"), "valid");
        let wrong = check_lines("0 add 2\n0 ?\n1 add 2\n1 ?\n2 read\n2 ! 3");
        assert!(wrong.starts_with("process 2 read 3 (index 5), which no order of the ops"), "{wrong}");
    }

    #[test]
    fn sum_does_not_wrap_around() {
        let most = i64::MAX;
        let add = format!("0 add {most}\n0 ! {most}\n");
        assert_ne!(check_lines(&format!("{add}0 add 1\n0 ! 1\n1 read\n1 ! {}", i64::MIN)), "valid");
        assert_eq!(check_lines(&format!("{add}0 add 1\n0 x\n1 read\n1 ! {most}")), "valid");
    }

    /// Each unanswered add doubles the number of possible sums.
    #[test]
    fn sum_out_of_bounds_is_found_among_many_unanswered_adds() {
        let adds: Vec<String> = (0..60).map(|process| format!("{process} add {}", process + 1)).collect();
        let wrong = check_lines(&format!("{}\n99 read\n99 ! 1831", adds.join("\n")));
        assert!(
            wrong.starts_with("process 99 read 1831 (index 61), but") && wrong.contains("between 0 and 1830"),
            "{wrong}"
        );
    }

    #[test]
    fn later_read_contains_what_an_earlier_one_did() {
        let wrong = check_lines("0 add 1\n1 read\n1 ! 1\n1 read\n1 ! 0");
        assert_eq!(
            wrong,
            "process 1 read 0 (index 4), but process 1 read 1 (index 2), and no order explains both"
        );
    }
}
