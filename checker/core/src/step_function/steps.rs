//! Connects a user's step function to the search engines, which see operations and states only as numbers.

use std::fmt::Debug;
use std::hash::{Hash, Hasher};

use history::Attempt;
use rustc_hash::{FxHashMap, FxHasher};
use smallvec::SmallVec;

use super::problem::{Class, Expect, Partition, StateTable};
use crate::engine::meter::{Meter, Stop};
use crate::engine::numbering::{ClassId, Next, Numbers, StateId, States};

/// A model's step function, either deterministic or nondeterministic.
pub trait Step<State, Op, Ret> {
    /// Calls `visit` with each possible next state and result. `scratch` is a spare state whose memory can be
    /// reused.
    fn outcomes(&self, state: &State, op: &Op, scratch: &mut State, visit: impl FnMut(&State, Ret));
}

/// A step function that updates the state in place and returns the only possible result.
pub struct Deterministic<F>(pub F);

impl<State: Clone, Op, Ret, F: Fn(&mut State, &Op) -> Ret> Step<State, Op, Ret> for Deterministic<F> {
    fn outcomes(&self, state: &State, op: &Op, scratch: &mut State, mut visit: impl FnMut(&State, Ret)) {
        scratch.clone_from(state);
        let result = self.0(scratch, op);
        visit(scratch, result);
    }
}

/// A step function that returns every possible pair of next state and result.
pub struct Nondeterministic<F>(pub F);

impl<State, Op, Ret, Outcomes, F> Step<State, Op, Ret> for Nondeterministic<F>
where
    F: Fn(&State, &Op) -> Outcomes,
    Outcomes: IntoIterator<Item = (State, Ret)>,
{
    fn outcomes(&self, state: &State, op: &Op, _: &mut State, mut visit: impl FnMut(&State, Ret)) {
        for (next, result) in self.0(state, op) {
            visit(&next, result);
        }
    }
}

/// The operations of one key that didn't fail, together with their model.
pub(super) struct KeyOps<'a, State, Op, Ret, F> {
    initial: &'a State,
    step: &'a F,
    pub attempts: Vec<&'a Attempt<Op, Ret>>,
    /// For each operation, the position of the first operation with the same arguments.
    same_arguments: Vec<usize>,
    /// For each operation, the position of the first operation with the same arguments and result.
    same_result: Vec<usize>,
}

impl<'a, State, Op: Eq + Hash, Ret: Eq + Hash, F> KeyOps<'a, State, Op, Ret, F> {
    pub(super) fn new(initial: &'a State, step: &'a F, attempts: Vec<&'a Attempt<Op, Ret>>) -> Self {
        let mut positions = FxHashMap::default();
        let mut same_arguments = Vec::new();
        let mut same_result = Vec::new();
        for (position, attempt) in attempts.iter().enumerate() {
            same_arguments.push(*positions.entry((&attempt.op, None)).or_insert(position));
            same_result.push(*positions.entry((&attempt.op, attempt.ret())).or_insert(position));
        }
        KeyOps { initial, step, attempts, same_arguments, same_result }
    }
}

impl<State, Op, Ret, F> Partition for KeyOps<'_, State, Op, Ret, F>
where
    State: Clone + Eq + Hash,
    Ret: Eq + Debug,
    F: Step<State, Op, Ret>,
{
    fn class(&self, position: usize, expect: Expect) -> Class {
        let first = if expect == Expect::RecordedResult { &self.same_result } else { &self.same_arguments };
        Class { position: first[position], expect }
    }

    fn begin<'m>(&'m self, classes: &[Class], meter: &'m Meter) -> Result<Box<dyn StateTable + 'm>, Stop> {
        let scratch = self.initial.clone();
        let mut table = Table { ops: self, classes: classes.to_vec(), states: Numbers::new(meter), scratch };
        table.intern(self.initial.clone())?;
        Ok(Box::new(table))
    }
}

struct Table<'a, State, Op, Ret, F> {
    ops: &'a KeyOps<'a, State, Op, Ret, F>,
    classes: Vec<Class>,
    states: Numbers<'a, State>,
    scratch: State,
}

impl<State: Eq + Hash, Op, Ret, F> Table<'_, State, Op, Ret, F> {
    fn intern(&mut self, state: State) -> Result<StateId, Stop> {
        let measured = SizeHasher::measure(&state);
        match self.states.find(measured.finish(), |known| *known == state) {
            Some(id) => Ok(id),
            None => self.states.add(measured.finish(), state, measured.heap_estimate()),
        }
    }
}

impl<State, Op, Ret, F> States for Table<'_, State, Op, Ret, F>
where
    State: Clone + Eq + Hash,
    Ret: Eq,
    F: Step<State, Op, Ret>,
{
    fn after(&mut self, id: StateId, class: ClassId) -> Result<Next, Stop> {
        let Class { position, expect } = self.classes[class as usize];
        let attempt = self.ops.attempts[position];
        let state = self.states.get(id);
        let mut can_stay = expect == Expect::MaybeNoEffect;
        let mut changed: SmallVec<State, 1> = SmallVec::new();
        self.ops.step.outcomes(state, &attempt.op, &mut self.scratch, |next, result| {
            if expect == Expect::RecordedResult && attempt.ret() != Some(&result) {
                return;
            }
            // Skip cloning and interning if the state is unchanged, as it is after every read.
            if next == state { can_stay = true } else { changed.push(next.clone()) }
        });

        let mut ids = Next::new();
        for next in changed {
            let next = self.intern(next)?;
            if !ids.contains(&next) {
                ids.push(next);
            }
        }
        if can_stay {
            ids.push(id);
        }
        Ok(ids)
    }

    fn known(&self) -> (usize, usize) {
        (self.states.len(), self.classes.len())
    }

    fn retain(&mut self, states: &[StateId], classes: &[ClassId]) {
        self.states.retain(states, |state| SizeHasher::measure(state).heap_estimate());
        self.classes = classes.iter().map(|&class| self.classes[class as usize]).collect();
    }

    // Does nothing, because the test kit's failure messages don't list the states in which the search got
    // stuck.
    fn report(&self, _: &[StateId]) {}
}

impl<State, Op, Ret, F> StateTable for Table<'_, State, Op, Ret, F>
where
    State: Clone + Eq + Hash,
    Ret: Eq + Debug,
    F: Step<State, Op, Ret>,
{
    fn result(&mut self, from: StateId, position: usize, to: StateId) -> Option<String> {
        let op = &self.ops.attempts[position].op;
        let mut found = None;
        self.ops.step.outcomes(self.states.get(from), op, &mut self.scratch, |next, result| {
            if next == self.states.get(to) {
                found = Some(format!("{result:?}"));
            }
        });
        found
    }
}

/// A hasher that also counts the bytes that it hashes. The count estimates a state's size, so users don't
/// have to supply a size function.
#[derive(Default)]
struct SizeHasher {
    hasher: FxHasher,
    bytes: usize,
}

impl SizeHasher {
    fn measure(state: &impl Hash) -> SizeHasher {
        let mut hasher = SizeHasher::default();
        state.hash(&mut hasher);
        hasher
    }

    /// Estimates heap usage as three times the hashed bytes, to cover pointers, spare capacity and allocator
    /// overhead.
    fn heap_estimate(&self) -> usize {
        3 * self.bytes
    }
}

impl Hasher for SizeHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len();
        self.hasher.write(bytes);
    }

    fn finish(&self) -> u64 {
        self.hasher.finish()
    }
}
