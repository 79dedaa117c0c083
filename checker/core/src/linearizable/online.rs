//! Checks a history while it is being written.
//!
//! The frontier engine never backtracks, so it can follow a running test and stop it at the first violation.
//! This differs from checking a complete history in two ways:
//!
//! - The frontier needs an op's result at its invocation, because a read may take effect in a state that is
//!   gone by the time it returns. So each line is buffered until all earlier ops on its key have completed.
//!   The verdict lags by the duration of the longest open op, and the buffer counts towards the memory
//!   budget.
//! - The rest of the history is unknown, such as whether values are unique or will ever be read, so no rule
//!   applies. Obsolete states and classes are discarded, so that memory grows with the number of keys and
//!   open ops, not with the length of the history.
//!
//! A full witness would require keeping the history. The verdict only names the impossible result and the
//! states that were possible. For more detail, check the recorded history with
//! [`Checker::check`](crate::Checker::check).

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use history::{Attempt, Key, Kind, Line, Moment, Observation, Outcome, Process};
use rustc_hash::FxHashMap;

use crate::engine::MAX_REPORTED_STATES;
use crate::engine::frontier::{Precision, Progress, Sweep};
use crate::engine::meter::{Meter, Stop};
use crate::engine::numbering::{Numbering, Op, Reached, States};
use crate::engine::setup::Setup;
use crate::evidence::certificate::small;
use crate::evidence::explain;
use crate::interface::{Budget, Model, RetOf};
use crate::linearizable::Linearizable;
use crate::span::span_at;
use crate::testing::Mutant;
use crate::verdict::{By, Verdict, Why, Witness, WitnessOp};

/// The number of 64-bit words in the bitset of open ops. This allows 256 concurrent ops per key.
const WORDS: usize = 4;

/// The number of search configurations above which the online check abandons a key, because it would fall too
/// far behind the running test.
const MAX_CONFIGS: usize = 1 << 16;

/// The approximate bookkeeping cost of a buffered op, in bytes.
const OVERHEAD: usize = 32;

/// The number of keys with an active search above which idle keys are deactivated to save memory.
const MAX_ACTIVE_KEYS: usize = 64;

/// The type-erased part of the online check. It refers to keys and ops by index, and [`Content`] holds their
/// data.
struct OnlineCheck<'s, 'a> {
    content: &'s dyn Content<'a>,
    setup: Setup,
    meter: &'a Meter,
    /// The memory charged for each buffered op, in bytes.
    op_bytes: usize,
    numbers: FxHashMap<Option<Key>, usize>,
    /// The state of each key, indexed by its entry in `numbers`.
    keys: Vec<KeyState<'a>>,
    /// The ops that are in flight or whose completion is still buffered. `free` lists the slots that can be
    /// reused.
    ops: Vec<Seen>,
    free: Vec<usize>,
    /// The open op of each process.
    open: FxHashMap<Process, usize>,
    /// The number of keys that have an active search ([`Sweep`]).
    followed: usize,
    /// The first budget limit that made the check abandon a key, if any.
    unknown: Option<Why>,
}

/// The state of the online check of one key.
enum KeyState<'a> {
    /// No op is open, so only the key's possible states are kept.
    AtRest,
    Followed(Box<Followed<'a>>),
    /// The key exceeded the budget and is no longer checked.
    GivenUp,
}

struct Followed<'a> {
    sweep: Sweep<'a, WORDS>,
    /// The buffered lines and their ops. The first line is waiting for its op to complete.
    waiting: VecDeque<(u64, usize)>,
    /// The number of this key's ops in [`OnlineCheck::ops`].
    ops: usize,
}

/// An op's key, its lines and its outcome so far.
#[derive(Clone, Copy)]
struct Seen {
    key: usize,
    from: u64,
    to: Option<u64>,
    end: End,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Answered,
    Failed,
    Unknown,
}

/// A type-erased interface to the ops and model states of all keys.
trait Content<'a> {
    /// Activates a key and returns its possible states. A new key starts in the initial state.
    fn follow(&self, key: usize) -> Result<Box<dyn States + 'a>, Stop>;

    /// Deactivates an idle key. Keeps only its possible states, which the caller must first save with
    /// `Sweep::report`.
    fn rest(&self, key: usize);

    /// Frees the memory of a key that is not checked any more.
    fn forget(&self, key: usize);

    fn op(&self, key: usize, op: usize) -> Result<Op, Stop>;

    /// Returns the parts of a witness: a sentence that explains why the result of `culprit` is impossible,
    /// `ops` as they stood at line `cut`, and the key's possible states as strings.
    fn explain(&self, key: usize, ops: &[usize], culprit: usize, cut: u64) -> Evidence;
}

type Evidence = (String, Vec<WitnessOp>, Vec<String>);

impl OnlineCheck<'_, '_> {
    fn invoke(&mut self, process: Process, key: Option<Key>, from: u64) -> usize {
        let new = self.keys.len();
        let key = *self.numbers.entry(key).or_insert(new);
        if key == new {
            self.keys.push(KeyState::AtRest);
        }
        let op = self.free.pop().unwrap_or(self.ops.len());
        let seen = Seen { key, from, to: None, end: End::Unknown };
        if op == self.ops.len() {
            self.ops.push(seen);
        } else {
            self.ops[op] = seen;
        }
        self.open.insert(process, op);
        op
    }

    /// Completes the process's open op and returns its index, or `None` if it has no open op.
    fn end(&mut self, process: Process, to: u64, end: End) -> Option<usize> {
        let op = self.open.remove(&process)?;
        self.ops[op].to = Some(to);
        self.ops[op].end = end;
        Some(op)
    }

    /// Processes the line on which `op` is invoked or completes. Returns a verdict if this reveals a
    /// violation.
    fn next_line(&mut self, line: u64, op: usize, checked: &mut dyn FnMut(u64)) -> Option<Verdict> {
        let key = self.ops[op].key;
        match self.follow(key, line, op, checked) {
            Ok(None) => {}
            Ok(Some(culprit)) => {
                let name = self.numbers.iter().find(|&(_, number)| *number == key);
                return Some(self.violation(name.and_then(|(name, _)| name.clone()), culprit));
            }
            Err(stop) => {
                if let KeyState::Followed(followed) = &self.keys[key] {
                    self.followed -= 1;
                    self.meter.release(followed.ops * self.op_bytes);
                    followed.waiting.iter().for_each(|&(line, _)| checked(line));
                }
                self.keys[key] = KeyState::GivenUp;
                self.content.forget(key);
                self.give_up(stop);
            }
        }
        None
    }

    fn follow(
        &mut self,
        key: usize,
        line: u64,
        op: usize,
        checked: &mut dyn FnMut(u64),
    ) -> Result<Option<usize>, Stop> {
        let begins = self.ops[op].from == line;
        if let KeyState::AtRest = self.keys[key] {
            let states = self.content.follow(key)?;
            let sweep = Sweep::new(states, self.meter, self.setup, 0, Precision::Exact, MAX_CONFIGS)?;
            self.keys[key] =
                KeyState::Followed(Box::new(Followed { sweep, waiting: VecDeque::new(), ops: 0 }));
            self.followed += 1;
        }
        let KeyState::Followed(followed) = &mut self.keys[key] else {
            checked(line);
            if !begins {
                self.free.push(op);
            }
            return Ok(None);
        };
        followed.waiting.push_back((line, op));
        if begins {
            self.meter.charge(self.op_bytes)?;
            followed.ops += 1;
        }
        let culprit = self.check_ready(key, false, checked)?;
        if let KeyState::Followed(followed) = &mut self.keys[key]
            && culprit.is_none()
        {
            if self.followed > MAX_ACTIVE_KEYS && followed.ops == 0 && followed.sweep.is_idle() {
                followed.sweep.report(usize::MAX);
                self.content.rest(key);
                self.keys[key] = KeyState::AtRest;
                self.followed -= 1;
            } else {
                followed.sweep.forget_obsolete()?;
            }
        }
        Ok(culprit)
    }

    /// Checks buffered lines up to the first op that is still in flight, or all of them if `end` is true.
    /// Returns the first op with an impossible result.
    fn check_ready(
        &mut self,
        key: usize,
        end: bool,
        checked: &mut dyn FnMut(u64),
    ) -> Result<Option<usize>, Stop> {
        let KeyState::Followed(followed) = &mut self.keys[key] else { return Ok(None) };
        while let Some(&(line, op)) = followed.waiting.front() {
            let seen = self.ops[op];
            if line == seen.from {
                if !end && must_wait(seen, self.setup.mutant) {
                    break;
                }
                if seen.end != End::Failed {
                    followed.sweep.invoke(small(op), self.content.op(key, op)?)?;
                }
                checked(line);
            } else {
                self.meter.release(self.op_bytes);
                followed.ops -= 1;
                self.free.push(op);
                let progress = match seen.end {
                    End::Answered => followed.sweep.acknowledge(small(op))?,
                    End::Failed | End::Unknown => Progress::Explained,
                };
                if let Progress::TooLarge = progress {
                    return Err(Stop::out_of_memory());
                }
                checked(line);
                if let Progress::Stuck = progress {
                    return Ok(Some(op));
                }
            }
            followed.waiting.pop_front();
        }
        Ok(None)
    }

    fn give_up(&mut self, stop: Stop) {
        let why = if let Stop::Budget(why) = stop { why } else { Why::OutOfTime };
        self.unknown = self.unknown.or(Some(why));
    }

    /// Returns the verdict after the last line. Ops that are still in flight count as unanswered.
    fn finish(&mut self, checked: &mut dyn FnMut(u64)) -> Verdict {
        let mut keys: Vec<(Option<Key>, usize)> = self.numbers.drain().collect();
        keys.sort_unstable();
        for (name, key) in keys {
            match self.check_ready(key, true, checked) {
                Ok(None) => {}
                Ok(Some(culprit)) => return self.violation(name, culprit),
                Err(stop) => self.give_up(stop),
            }
        }
        match self.unknown {
            Some(why) => Verdict::Unknown { why },
            None => Verdict::Valid { linearization: None },
        }
    }

    /// Builds the *invalid* verdict for `culprit`, the op with an impossible result. The witness also
    /// includes the concurrent ops that returned later, because the search has already used their results.
    fn violation(&self, name: Option<Key>, culprit: usize) -> Verdict {
        let Seen { key, to, .. } = self.ops[culprit];
        let KeyState::Followed(followed) = &self.keys[key] else { unreachable!("the key is active") };
        let mut ops: Vec<(u64, usize)> = Vec::new();
        for &(line, op) in &followed.waiting {
            let Seen { from, end, .. } = self.ops[op];
            if line != from && end == End::Answered && Some(from) < to {
                ops.push((from, op));
            }
        }
        ops.sort_unstable();
        let ops: Vec<usize> = ops.into_iter().map(|(_, op)| op).collect();
        let cut = ops.iter().filter_map(|&op| self.ops[op].to).max();
        let cut = cut.expect("the unexplained op was acknowledged");
        followed.sweep.report(MAX_REPORTED_STATES);
        let (sentence, ops, states) = self.content.explain(key, &ops, culprit, cut);
        let witness = Witness {
            sentence,
            key: name,
            by: By { engine: "frontier".into(), since: "the history was still being written".into() },
            prefix_ends: cut,
            shortest: false,
            ops,
            others: 0,
            minimal: false,
            since: None,
            states,
        };
        Verdict::Invalid { witness: Box::new(witness) }
    }
}

/// True if the op's invocation can't be checked yet. The search needs the op's result, so it must wait for
/// the completion.
fn must_wait(op: Seen, mutant: Mutant) -> bool {
    op.to.is_none() && !mutant.is(Mutant::ChecksTooSoon)
}

// --- the data type --------------------------------------------------------------------------------

struct Typed<'a, M: Model + 'static> {
    checker: &'a Linearizable<M>,
    meter: &'a Meter,
    keys: RefCell<Vec<TypedKey<'a, M>>>,
    ops: RefCell<Vec<Attempt<M::Op, RetOf<M>>>>,
}

enum TypedKey<'a, M: Model> {
    AtRest(Vec<M::State>),
    Followed(Rc<Numbering<'a, M>>),
}

impl<'a, M: Model> Typed<'a, M> {
    fn begin(&self, op: usize, attempt: Attempt<M::Op, RetOf<M>>) -> usize {
        let mut ops = self.ops.borrow_mut();
        if op == ops.len() {
            ops.push(attempt);
        } else {
            ops[op] = attempt;
        }
        op
    }

    fn end(&self, op: usize, at: Moment, outcome: Outcome<RetOf<M>>) -> usize {
        let ended = &mut self.ops.borrow_mut()[op];
        ended.completed = Some(at);
        ended.outcome = outcome;
        op
    }

    fn numbering(&self, key: usize) -> Rc<Numbering<'a, M>> {
        match &self.keys.borrow()[key] {
            TypedKey::Followed(numbering) => Rc::clone(numbering),
            TypedKey::AtRest(_) => unreachable!("only an active key is checked"),
        }
    }
}

impl<'a, M: Model> Content<'a> for Typed<'a, M> {
    fn follow(&self, key: usize) -> Result<Box<dyn States + 'a>, Stop> {
        let mut keys = self.keys.borrow_mut();
        if key == keys.len() {
            keys.push(TypedKey::AtRest(vec![self.checker.initial()]));
        }
        let numbering = Numbering::new(self.checker.model(), &[], self.meter);
        let known = std::mem::replace(&mut keys[key], TypedKey::Followed(Rc::clone(&numbering)));
        let states = if let TypedKey::AtRest(states) = known { states } else { Vec::new() };
        Ok(Box::new(Reached::new(&numbering, &states, self.meter)?))
    }

    fn rest(&self, key: usize) {
        let states = self.numbering(key).reported();
        self.keys.borrow_mut()[key] = TypedKey::AtRest(states);
    }

    fn forget(&self, key: usize) {
        self.keys.borrow_mut()[key] = TypedKey::AtRest(Vec::new());
    }

    fn op(&self, key: usize, op: usize) -> Result<Op, Stop> {
        self.numbering(key).op(&span_at(&self.ops.borrow()[op], u64::MAX))
    }

    fn explain(&self, key: usize, ops: &[usize], culprit: usize, cut: u64) -> Evidence {
        let all = self.ops.borrow();
        let mut states = Vec::new();
        for state in self.numbering(key).reported() {
            states.push(self.checker.model().show(&state));
        }
        let mut shown = Vec::new();
        for &op in ops {
            shown.push(explain::witness_op(&span_at(&all[op], cut), false, op == culprit));
        }
        (explain::by_states(&span_at(&all[culprit], cut), &states), shown, states)
    }
}

/// Checks lines as they come; see [`Checker::watch`](crate::Checker::watch).
pub(crate) fn watch<M: Model>(
    checker: &Linearizable<M>,
    lines: &mut dyn Iterator<Item = Line<M::Op, RetOf<M>>>,
    budget: &Budget,
    checked: &mut dyn FnMut(u64),
) -> Verdict {
    let meter = Meter::new(budget);
    let typed = Typed { checker, meter: &meter, keys: RefCell::default(), ops: RefCell::default() };
    let mut online = OnlineCheck {
        content: &typed,
        setup: checker.setup(),
        meter: &meter,
        op_bytes: OVERHEAD + size_of::<Attempt<M::Op, RetOf<M>>>(),
        numbers: FxHashMap::default(),
        keys: Vec::new(),
        ops: Vec::new(),
        free: Vec::new(),
        open: FxHashMap::default(),
        followed: 0,
        unknown: None,
    };
    for line in lines {
        let Observation { index, time, process, node, key, kind } = match line {
            Line::Client(seen) => seen,
            Line::Nemesis(op) => {
                checked(op.index);
                continue;
            }
        };
        let at = Moment { index, time };
        let mut end = |end, outcome| Some(typed.end(online.end(process, index, end)?, at, outcome));
        let op = match kind {
            Kind::Invoke(op) => {
                let outcome = Outcome::Info(String::new());
                let number = online.invoke(process, key.clone(), index);
                let attempt = Attempt { process, node, key, op, invoked: at, completed: None, outcome };
                Some(typed.begin(number, attempt))
            }
            Kind::Ok(ret) => end(End::Answered, Outcome::Ok(ret)),
            Kind::Fail(why) => end(End::Failed, Outcome::Fail(why)),
            Kind::Info(why) => end(End::Unknown, Outcome::Info(why)),
        };
        if let Some(verdict) = op.and_then(|op| online.next_line(index, op, checked)) {
            return verdict;
        }
    }
    online.finish(checked)
}
