//! An eventually consistent counter.
//!
//! A final read must equal the sum of the adds that were acknowledged before it began, plus some subset of
//! the other adds that may have happened. Any other read only has to lie between the smallest and largest
//! possible sums so far.

use std::time::Duration;

use checker::{Assessment, Budget, Caveat, Checker, Verdict, Witness};
use history::{Attempt, Completion, FINAL_READ, History, Invocation, Operation, Unreadable};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::generator::{Converging, Growing};
use super::{Ops, SETTLE, ask_read, assess_keys, is_final, may_precede, witness};
use crate::generator::{Generator, Workload};
use crate::messages::{bad, is_before, named};
use crate::per_key::Subject;
use crate::registry::Definition;

/// The maximum number of ranges that represent the possible sums. Small adds need few ranges, but large adds
/// can need exponentially many.
const MAX_RANGES: usize = 1 << 16;

pub(crate) fn definition() -> Definition<EventualCounters> {
    let description = "adds of small numbers to counters, and reads that may be stale; checks that every node ends with \
         the sum of the acknowledged adds";
    Definition::new("eventual-counter", description, |choice| EventualCounters {
        settle: choice.given_duration(SETTLE),
    })
    .with_flags(&[SETTLE])
    .for_programs()
}

/// The `eventual-counter` workload, which also acts as its own checker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventualCounters {
    pub(super) settle: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Op {
    Add(i64),
    Read { is_final: bool },
}

impl Operation for Op {
    /// The sum that was read, or the number that was added.
    type Ret = i64;

    fn invocation(&self) -> Invocation {
        match *self {
            Op::Add(delta) => Invocation { f: "add".to_owned(), value: delta.into() },
            Op::Read { is_final } => ask_read(is_final),
        }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        match invocation.f.as_str() {
            "add" => invocation
                .value
                .as_i64()
                .map(Op::Add)
                .ok_or_else(|| bad("value", "add", "a whole number", &invocation.value)),
            "read" => Ok(Op::Read { is_final: is_final(invocation)? }),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "add and read" }),
        }
    }

    fn modified(&self, name: &str) -> Option<Op> {
        (name == FINAL_READ && self.is_read()).then_some(Op::Read { is_final: true })
    }

    fn completion(&self, ret: &i64) -> Completion {
        Completion { value: (*ret).into(), result: None }
    }

    fn read_completion(&self, Completion { value, .. }: &Completion) -> Result<i64, Unreadable> {
        match *self {
            Op::Add(delta) if value.is_null() || *value == delta => Ok(delta),
            Op::Add(_) => Err(bad("value", "add", "the same as in its invocation, or null", value)),
            Op::Read { .. } => value.as_i64().ok_or_else(|| bad("value", "read", "a whole number", value)),
        }
    }

    fn is_write(&self) -> bool {
        matches!(self, Op::Add(_))
    }
}

impl Workload for EventualCounters {
    type Op = Op;
    type Ret = i64;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = i64>> {
        Box::new(Converging::new(Adds, Op::Read { is_final: true }, self.settle, seed))
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, i64>>> {
        vec![Box::new(*self)]
    }
}

struct Adds;

impl Subject for Adds {
    type Op = Op;
    type Ret = i64;

    fn change(&mut self, rng: &mut ChaCha8Rng) -> Op {
        Op::Add(rng.random_range(1..=5))
    }

    fn read() -> Op {
        Op::Read { is_final: false }
    }
}

impl Growing for Adds {
    fn growth(op: &Op) -> i64 {
        if let Op::Add(delta) = op { *delta } else { 0 }
    }

    fn size(sum: &i64) -> i64 {
        *sum
    }
}

impl Checker<Op, i64> for EventualCounters {
    fn name(&self) -> &'static str {
        "eventual-counter"
    }

    fn check(&self, history: &History<Op, i64>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Op, i64>, _: &Budget) -> Assessment {
        let mut is_undecided = false;
        let mut assessment = assess_keys(&history.attempts, |ops| {
            find_wrong_sum(ops, &mut is_undecided).or_else(|| find_out_of_bounds(ops))
        });
        if is_undecided {
            let why = "the adds with an unknown outcome have too many possible sums to check a final read";
            assessment.caveat = Some(Caveat::Unchecked(why.to_owned()));
        }
        assessment
    }

    fn needs_whole_history(&self) -> bool {
        true
    }
}

fn adds<'a>(ops: &Ops<'a, Op>) -> impl Iterator<Item = (&'a Attempt<Op, i64>, i128)> {
    ops.iter().filter_map(|add| if let Op::Add(delta) = add.op { Some((*add, delta.into())) } else { None })
}

/// Returns the successful reads that match `is_final`, each with the sum that it read.
fn reads<'a>(ops: &Ops<'a, Op>, is_final: bool) -> impl Iterator<Item = (&'a Attempt<Op, i64>, i128)> {
    let reads = ops.iter().filter(move |read| read.op == Op::Read { is_final });
    reads.filter_map(|read| Some((*read, (*read.ret()?).into())))
}

fn find_wrong_sum(ops: &Ops<'_, Op>, is_undecided: &mut bool) -> Option<Witness> {
    for (read, value) in reads(ops, true) {
        let possible = adds(ops).filter(|(add, _)| may_precede(add, read));
        let (certain, open): (Vec<_>, Vec<_>) = possible.partition(|(add, _)| is_before(add, read));
        let sum: i128 = certain.iter().map(|(_, delta)| delta).sum();
        let Some(ranges) = subset_sums(open.iter().map(|(_, delta)| *delta)) else {
            *is_undecided = true;
            continue;
        };
        if !ranges.iter().any(|(low, high)| (low..=high).contains(&&(value - sum))) {
            let others = match open.len() {
                0 => String::new(),
                count => {
                    format!(", and no subset of the {count} with an unknown outcome sums to {}", value - sum)
                }
            };
            let sentence = format!(
                "a final read, {}, returned {value}, but the acknowledged adds sum to {sum}{others}",
                named(read)
            );
            return Some(witness(sentence, &[read]));
        }
    }
    None
}

/// Returns all subset sums as sorted inclusive ranges, or `None` if that takes more than `MAX_RANGES` ranges.
fn subset_sums(numbers: impl Iterator<Item = i128>) -> Option<Vec<(i128, i128)>> {
    let mut ranges = vec![(0, 0)];
    for number in numbers {
        let shifted: Vec<_> = ranges.iter().map(|(low, high)| (low + number, high + number)).collect();
        ranges.extend(shifted);
        ranges.sort_unstable();
        ranges.dedup_by(|(low, high), (_, end)| {
            let touches = *low <= *end + 1;
            if touches {
                *end = (*end).max(*high);
            }
            touches
        });
        if ranges.len() > MAX_RANGES {
            return None;
        }
    }
    Some(ranges)
}

fn find_out_of_bounds(ops: &Ops<'_, Op>) -> Option<Witness> {
    let mut reads: Vec<_> = reads(ops, false).collect();
    reads.sort_by_key(|(read, _)| read.completed);
    let mut adds = adds(ops).filter(|(add, _)| !add.failed()).peekable();
    let (mut min, mut greatest) = (0, 0);
    for (read, value) in reads {
        while let Some((_, delta)) = adds.next_if(|(add, _)| may_precede(add, read)) {
            min += delta.min(0);
            greatest += delta.max(0);
        }
        if !(min..=greatest).contains(&value) {
            let sentence = format!(
                "{} returned {value}, but the adds so far give only sums from {min} to {greatest}",
                named(read)
            );
            return Some(witness(sentence, &[read]));
        }
    }
    None
}
