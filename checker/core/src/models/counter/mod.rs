//! A counter: numbers are added to it, and a read returns the sum.
//!
//! The counter starts at 0, and deltas may be negative. Adds commute, so a read reveals only the total of the
//! adds that have taken effect. The checker detects a sum that is missing an acknowledged add, a sum that
//! includes more than was added, and reads that contradict each other.
//!
//! As JSON:
//!
//! | op | invocation | completion |
//! |---|---|---|
//! | add | `"f":"add","value":3` | `"value":3` |
//! | read | `"f":"read","value":null` | `"value":17` |
//!
//! `bounds` finds sums outside of the possible bounds, however many adds timed out. Whether a sum within the
//! bounds can be made up of such adds is a knapsack problem. `sums` solves it greedily, which works best if
//! the workload adds few different numbers. If that fails, the general search decides, and may end in
//! *unknown*.

mod bounds;
mod explain;
mod sums;

use history::{Completion, Invocation, Operation, Unreadable};
use serde_json::{Value, json};

use crate::engine::rules::OwnSearch;
use crate::evidence::explain::{Explanation, Refuted};
use crate::interface::{Interval, Model};
use crate::linearizable::Linearizable;
use crate::models::{bad_value, fields};
use crate::verdict::By;

/// An op on a counter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Adds a number.
    Add(i64),
    /// Returns the sum.
    Read,
}

/// The result of a counter op.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The add was applied.
    Added,
    /// The sum that was read.
    Value(i64),
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, value) = match *self {
            Op::Add(delta) => ("add", json!(delta)),
            Op::Read => ("read", Value::Null),
        };
        Invocation { f: f.to_owned(), value }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        match invocation.f.as_str() {
            "add" => match invocation.value.as_i64() {
                Some(delta) => Ok(Op::Add(delta)),
                None => Err(bad_value("add", "a whole number", &invocation.value)),
            },
            "read" if invocation.value.is_null() => Ok(Op::Read),
            "read" => Err(bad_value("read", "null in its invocation", &invocation.value)),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "add, read" }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        let value = match *ret {
            Ret::Added => self.invocation().value,
            Ret::Value(sum) => json!(sum),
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
            Op::Add(_) if value.is_null() || *value == self.invocation().value => Ok(Ret::Added),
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

/// The model of a counter. An add that would overflow an `i64` must fail.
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
        explain::explain(refuted)
    }
}

/// Creates a linearizability checker for a counter.
pub fn counter() -> Linearizable<Counter> {
    let by = By {
        engine: "subset sums".into(),
        since: "only the sum of the adds before each read matters".into(),
    };
    Linearizable::new("counter", Counter)
        .read_as(|sum| json!(sum))
        .prechecked_by(&bounds::PRECHECK)
        .searching_by(OwnSearch { by, decide: sums::decide })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::prechecks::assert_is_sound;
    use crate::testing::random::{Subject, agrees_with_plain_search, histories, history, steps, verdict_of};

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

    #[test]
    fn violations_of_the_bounds_are_contradictions() {
        let ops = prop_oneof![(-2_i64..4).prop_map(Op::Add), Just(Op::Read)];
        assert_is_sound(&Counter, &bounds::PRECHECK, &[0, 1], histories(Reference, ops));
    }

    fn check_lines(lines: &str) -> String {
        verdict_of(&counter(), &history::<Op>(lines))
    }

    #[test]
    fn sum_contains_acknowledged_adds_and_no_unknown_ones() {
        assert_eq!(
            check_lines("0 add 3\n0 ! 3\n1 read\n1 ! 0"),
            "process 1 read 0 (index 3), but the adds acknowledged before that read began make 3, \
             and no other add can have changed that; the last one acknowledged: process 0's add of 3 (index 1)"
        );
        assert_eq!(
            check_lines("0 add 3\n0 ! 3\n1 add 2\n2 read\n2 ! 6"),
            "process 2 read 6 (index 4), but the adds acknowledged before that read began make 3, \
             and with the other adds it can be between 3 and 5; the last one acknowledged: \
             process 0's add of 3 (index 1)"
        );
    }

    #[test]
    fn sum_may_need_several_indeterminate_adds() {
        assert_eq!(check_lines("0 add 1\n0 ?\n1 add 2\n1 ?\n2 read\n2 ! 3"), "valid");
        assert_eq!(check_lines("0 add 1\n0 ?\n1 add 2\n1 ?\n2 read\n2 ! 0\n2 read\n2 ! 2"), "valid");
        let wrong = check_lines("0 add 2\n0 ?\n1 add 2\n1 ?\n2 read\n2 ! 3");
        assert!(wrong.starts_with("process 2 read 3 (index 5), which no order of the ops"), "{wrong}");
    }

    #[test]
    fn sum_does_not_wrap_around() {
        let max = i64::MAX;
        let add = format!("0 add {max}\n0 ! {max}\n");
        assert_ne!(check_lines(&format!("{add}0 add 1\n0 ! 1\n1 read\n1 ! {}", i64::MIN)), "valid");
        assert_eq!(check_lines(&format!("{add}0 add 1\n0 x\n1 read\n1 ! {max}")), "valid");
    }

    /// Each pending add doubles the number of subsets that a search would have to try.
    #[test]
    fn sum_out_of_bounds_is_found_among_many_indeterminate_adds() {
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
            "process 1 read 0 (index 4), but process 1 read 1 (index 2) before that read began, \
             and with the adds since then the sum must be at least 1"
        );
    }
}
