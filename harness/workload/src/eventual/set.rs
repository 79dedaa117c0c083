//! An eventually consistent grow-only set.
//!
//! A read may only return elements whose adds had been invoked and didn't fail, and must not return
//! duplicates. A final read must also include every element that was acknowledged, or returned by a non-final
//! read, before it began.

use std::time::Duration;

use checker::{Assessment, Budget, Checker, Fates, Verdict, Witness};
use history::{Attempt, Completion, FINAL_READ, History, Invocation, Operation, Unreadable, printable};
use rand_chacha::ChaCha8Rng;
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;

use super::generator::{Converging, Growing};
use super::{Ops, SETTLE, ask_read, assess_keys, is_final, may_precede, witness};
use crate::generator::{Generator, Workload};
use crate::messages::{acknowledged, bad, is_before, named};
use crate::per_key::Subject;
use crate::registry::Definition;

pub(crate) fn definition() -> Definition<EventualSets> {
    let description = "adds of unique values to sets, and reads that may be stale; checks that no read invents a value, \
         and that every node ends with all acknowledged values";
    Definition::new("eventual-set", description, |choice| EventualSets {
        settle: choice.given_duration(SETTLE),
    })
    .with_flags(&[SETTLE])
    .for_programs()
}

/// The `eventual-set` workload, which also acts as its own checker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventualSets {
    pub(super) settle: Option<Duration>,
}

/// An arbitrary JSON value. Most elements are integers, which are stored without allocating a string.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Element {
    Integer(i64),
    Other(Box<str>),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Op {
    Add(Element),
    /// The same operation as `Add`, under the name that Maelstrom's `broadcast` workload uses.
    Broadcast(Element),
    Read {
        is_final: bool,
    },
}

/// The elements that a read returned. Empty for an add.
pub(crate) type Ret = Box<[Element]>;

impl Element {
    fn read(value: &Value) -> Element {
        value.as_i64().map_or_else(|| Element::Other(value.to_string().into()), Element::Integer)
    }

    fn to_json(&self) -> Value {
        match self {
            Element::Integer(number) => (*number).into(),
            Element::Other(json) => serde_json::from_str(json).unwrap_or_default(),
        }
    }

    fn shown(&self) -> String {
        printable(&self.to_json().to_string()).into_owned()
    }
}

impl Op {
    fn added(&self) -> Option<&Element> {
        match self {
            Op::Add(element) | Op::Broadcast(element) => Some(element),
            Op::Read { .. } => None,
        }
    }
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        match self {
            Op::Add(element) => Invocation { f: "add".to_owned(), value: element.to_json() },
            Op::Broadcast(element) => Invocation { f: "broadcast".to_owned(), value: element.to_json() },
            Op::Read { is_final } => ask_read(*is_final),
        }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        match invocation.f.as_str() {
            "add" => Ok(Op::Add(Element::read(&invocation.value))),
            "broadcast" => Ok(Op::Broadcast(Element::read(&invocation.value))),
            "read" => Ok(Op::Read { is_final: is_final(invocation)? }),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "add, broadcast and read" }),
        }
    }

    fn modified(&self, name: &str) -> Option<Op> {
        (name == FINAL_READ && self.is_read()).then_some(Op::Read { is_final: true })
    }

    fn completion(&self, elements: &Ret) -> Completion {
        let value =
            self.added().map_or_else(|| elements.iter().map(Element::to_json).collect(), Element::to_json);
        Completion { value, result: None }
    }

    fn read_completion(&self, Completion { value, .. }: &Completion) -> Result<Ret, Unreadable> {
        match (self.added(), value) {
            (Some(added), _) if value.is_null() || Element::read(value) == *added => Ok(Ret::default()),
            (Some(_), _) => Err(bad("value", "add", "the same as in its invocation, or null", value)),
            (None, Value::Array(elements)) => Ok(elements.iter().map(Element::read).collect()),
            (None, _) => Err(bad("value", "read", "a list of values", value)),
        }
    }

    fn is_write(&self) -> bool {
        self.added().is_some()
    }
}

impl Workload for EventualSets {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        Box::new(Converging::new(Adds { last: 0 }, Op::Read { is_final: true }, self.settle, seed))
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(*self)]
    }
}

struct Adds {
    last: i64,
}

impl Subject for Adds {
    type Op = Op;
    type Ret = Ret;

    fn change(&mut self, _: &mut ChaCha8Rng) -> Op {
        self.last += 1;
        Op::Add(Element::Integer(self.last))
    }

    fn read() -> Op {
        Op::Read { is_final: false }
    }
}

impl Growing for Adds {
    fn growth(op: &Op) -> i64 {
        i64::from(op.added().is_some())
    }

    fn size(elements: &Ret) -> i64 {
        i64::try_from(elements.len()).unwrap_or(i64::MAX)
    }
}

impl Checker<Op, Ret> for EventualSets {
    fn name(&self) -> &'static str {
        "eventual-set"
    }

    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Op, Ret>, _: &Budget) -> Assessment {
        let mut fates = Fates::default();
        let mut assessment = assess_keys(&history.attempts, |ops| find_missing(ops, &mut fates));
        if let Verdict::Invalid { witness } = assess_keys(&history.attempts, find_invented).verdict {
            if fates.lost.is_empty() {
                assessment.verdict = Verdict::Invalid { witness };
            } else {
                assessment.add_witness(*witness, None);
            }
        }
        assessment.fates = Some(fates);
        assessment
    }

    fn needs_whole_history(&self) -> bool {
        true
    }
}

fn answered_reads<'a>(ops: &Ops<'a, Op>) -> impl Iterator<Item = (&'a Attempt<Op, Ret>, &'a Ret)> {
    ops.iter().filter(|op| op.op.added().is_none()).filter_map(|read| Some((*read, read.ret()?)))
}

/// Finds a read that returned a duplicate, or an element that can't have been added by then.
fn find_invented(ops: &Ops<'_, Op>) -> Option<Witness> {
    // Map each element to its first add that didn't fail, and to the latest read that returned it.
    let mut adds: FxHashMap<&Element, (&Attempt<Op, Ret>, Option<u64>)> = FxHashMap::default();
    for (add, element) in ops.iter().filter_map(|add| Some((*add, add.op.added()?))) {
        let (first, _) = adds.entry(element).or_insert((add, None));
        if first.failed() {
            *first = add;
        }
    }

    for (read, elements) in answered_reads(ops) {
        for element in elements {
            let shows = || format!("{} shows {}", named(read), element.shown());
            let Some((add, last_read)) = adds.get_mut(element) else {
                return Some(witness(format!("{}, which no op has added", shows()), &[read]));
            };
            if !may_precede(add, read) {
                let why = if add.failed() { "has failed" } else { "began only later" };
                return Some(witness(format!("{}, but {} {why}", shows(), named(add)), &[add, read]));
            }
            if last_read.replace(read.invoked.index) == Some(read.invoked.index) {
                return Some(witness(format!("{} twice", shows()), &[read]));
            }
        }
    }
    None
}

/// Finds a final read that lacks an element that had already been acknowledged or read. Also counts the kept
/// and lost adds in `fates`.
fn find_missing(ops: &Ops<'_, Op>, fates: &mut Fates) -> Option<Witness> {
    let is_final = |read: &Attempt<Op, Ret>| read.op == Op::Read { is_final: true };
    let final_reads: Vec<(_, FxHashSet<&Element>)> = answered_reads(ops)
        .filter(|(read, _)| is_final(read))
        .map(|(read, all)| (read, all.iter().collect()))
        .collect();

    // A source is an op that proves that an element exists, so later final reads must contain the element.
    // Every acknowledged add is a source. A read is a source only for elements that no earlier op revealed.
    let mut sources: Vec<_> = ops.iter().filter(|op| op.ret().is_some() && !is_final(op)).copied().collect();
    sources.sort_by_key(|source| acknowledged(source));
    let mut known = FxHashSet::default();
    let mut first = None;
    for source in sources {
        let added = source.op.added();
        for element in added.into_iter().chain(source.ret().into_iter().flatten()) {
            if !known.insert(element) && added.is_none() {
                continue;
            }
            let later = || final_reads.iter().filter(|(read, _)| is_before(source, read));
            let lacking = later().find(|(_, shown)| !shown.contains(element));
            if added.is_some() {
                fates.acknowledged += 1;
                fates.kept += usize::from(lacking.is_none() && later().next().is_some());
                fates.lost.extend(lacking.and(source.completed));
            }
            first = first.or(lacking.map(|(read, _)| (element, source, *read)));
        }
    }

    first.map(|(element, source, read)| {
        let verb = if source.op.added().is_some() { "acknowledged" } else { "showed" };
        let sentence = format!(
            "{} {verb} the value {}, but a final read, {}, lacks it",
            named(source),
            element.shown(),
            named(read)
        );
        witness(sentence, &[source, read])
    })
}
