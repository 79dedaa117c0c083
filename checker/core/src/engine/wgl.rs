//! The classic backtracking search for a linearization (Wing & Gong 1993, with memoization from Lowe 2017).
//!
//! The search looks for an order of one key's ops in which each op takes effect within its interval and
//! returns its recorded result. The problem is NP-complete, but in real histories few ops overlap.
//!
//! All invocations and completions are in one list, in history order. The search linearizes an op by removing
//! it from the list:
//!
//! 1. Walk from the head of the list. Any op that is invoked before the first remaining completion may be
//!    next, because no remaining op precedes it in real time.
//! 2. If the model allows the op's result in the current state, remove its entries, move to the resulting
//!    state, and restart from the head.
//! 3. Reaching a completion means that no candidate worked, so backtrack: restore the last removed op and
//!    continue after its invocation. If there is nothing to undo, there is no linearization.
//! 4. When no completions remain, the removed ops form a linearization. Any remaining ops are open, and are
//!    treated as never having taken effect.
//!
//! Two orders of the same ops that leave the same state can continue in the same ways. So each configuration
//! (the set of removed ops, and the state) is visited only once; [`Memo`] records them. This makes the search
//! feasible: `k` overlapping ops have `k!` orders, but only `2^k` subsets.
//!
//! This implementation differs from the papers in two ways. First, an open op has no completion in the list,
//! so linearizing it is optional. Second, an open op is skipped if it wouldn't change the state, because the
//! linearization is equally valid without it.
//!
//! A search that fails has visited every reachable configuration. The history is therefore linearizable up to
//! the line before the farthest completion that the search reached, and the search has seen every state that
//! is possible there. [`crate::linearizable`] uses this to build a witness.
//!
//! The faster engines are tested against this one, so it deliberately omits symmetry reduction, dominance and
//! any knowledge of the data type. It can run out of memory on a long invalid history with many open ops, and
//! the verdict is then *unknown*.

use crate::engine::events::Event;
use crate::engine::memo::{Bits, Memo};
use crate::engine::meter::{Meter, STRIDE, Stop};
use crate::engine::numbering::{Next, Op, StateId, States};
use crate::engine::{MAX_REPORTED_STATES, Problem, Solution};
use crate::evidence::certificate::small;
use crate::testing::Mutant;

/// Searches for a linearization.
pub(crate) fn search(problem: &Problem<'_>) -> Result<Solution, Stop> {
    let states = problem.data_type.begin(problem.meter)?;
    let (begin, _) = states.known();
    let mut search = Search::new(problem, states);
    for state in 0..small(begin) {
        search.state = state;
        if let Some(order) = search.run()? {
            return Ok(Solution::Order(order));
        }
    }
    Ok(search.no_order())
}

/// An entry of the backtracking stack: an op that the search has tentatively linearized.
struct Choice {
    op: u32,
    /// The state before the op.
    before: StateId,
    /// The op's other possible next states, which have not been tried yet.
    alternatives: Next,
}

struct Search<'a> {
    ops: &'a [Op],
    meter: &'a Meter,
    turn: usize,
    mutant: Mutant,
    list: List<'a>,
    /// Each op's bit index in either `required` or `open`.
    bit: Vec<u32>,
    required: Bits,
    open: Bits,
    no_open: Bits,
    /// The number of completions left in the list.
    ends: usize,
    memo: Memo<'a>,
    states: Box<dyn States + 'a>,
    state: StateId,
    choices: Vec<Choice>,
    /// The list entry of the farthest completion reached. `farthest_states` holds states in which it was
    /// reached.
    farthest: usize,
    farthest_states: Vec<StateId>,
    steps: u32,
}

impl<'a> Search<'a> {
    fn new(problem: &Problem<'a>, states: Box<dyn States + 'a>) -> Search<'a> {
        let Problem { ops, events, meter, turn, setup, .. } = *problem;
        let (mut required, mut open) = (0, 0);
        let bit = ops.iter().map(|op| {
            let count = if op.is_open { &mut open } else { &mut required };
            *count += 1;
            *count - 1
        });
        let bit = bit.collect();
        Search {
            ops,
            meter,
            turn,
            mutant: setup.mutant,
            list: List::new(events, ops.len()),
            bit,
            required: Bits::new(required as usize),
            open: Bits::new(open as usize),
            no_open: Bits::new(0),
            ends: required as usize,
            memo: Memo::new(meter),
            states,
            state: 0,
            choices: Vec::new(),
            farthest: 0,
            farthest_states: Vec::new(),
            steps: 0,
        }
    }

    fn run(&mut self) -> Result<Option<Vec<u32>>, Stop> {
        let mut at = self.list.after(HEAD);
        while self.ends > 0 {
            self.check_budget()?;
            at = match self.list.event(at) {
                Event::Invoked(op) => {
                    let taken = self.remove(op)?;
                    self.list.after(if taken { HEAD } else { at })
                }
                Event::Acknowledged(_) => {
                    self.reach_end(at);
                    let Some(next) = self.undo()? else { return Ok(None) };
                    next
                }
            };
        }
        Ok(Some(self.choices.iter().map(|choice| choice.op).collect()))
    }

    /// Checks the budget every [`STRIDE`] steps, because reading the clock costs more than a step.
    fn check_budget(&mut self) -> Result<(), Stop> {
        self.steps = self.steps.wrapping_add(1);
        if self.steps % STRIDE == 1 { self.meter.check(self.turn) } else { Ok(()) }
    }

    /// Tries to linearize `op` next. Returns false if its result is impossible or it leads to no new
    /// configuration.
    fn remove(&mut self, op: u32) -> Result<bool, Stop> {
        let Op { class, is_open, .. } = self.ops[op as usize];
        let mut alternatives = self.states.after(self.state, class)?;
        alternatives.retain(|state| !(is_open && *state == self.state));
        if alternatives.is_empty() {
            return Ok(false);
        }
        self.mark(op);
        match self.next_unvisited(&mut alternatives)? {
            None => {
                self.unmark(op);
                Ok(false)
            }
            Some(state) => {
                self.list.remove(op);
                self.choices.push(Choice { op, before: self.state, alternatives });
                self.state = state;
                Ok(true)
            }
        }
    }

    /// Pops `states` until a state forms an unvisited configuration with the linearized ops, and returns that
    /// state.
    fn next_unvisited(&mut self, states: &mut Next) -> Result<Option<StateId>, Stop> {
        while let Some(state) = states.pop() {
            if self.is_new(state)? {
                return Ok(Some(state));
            }
        }
        Ok(None)
    }

    /// Marks a configuration as visited, and returns true if it is new. Two partial linearizations are
    /// equivalent only if they contain the same ops, including open ops, and end in the same state.
    fn is_new(&mut self, state: StateId) -> Result<bool, Stop> {
        let open = if self.mutant.is(Mutant::MemoIgnoresOpenOps) { &self.no_open } else { &self.open };
        let state = if self.mutant.is(Mutant::MemoIgnoresState) { 0 } else { state };
        self.memo.insert(state, &self.required, open)
    }

    /// Tries the last op's next alternative state, or else undoes the op. Returns the list entry at which to
    /// continue, or `None` if there is nothing to undo.
    fn undo(&mut self) -> Result<Option<usize>, Stop> {
        let Some(mut choice) = self.choices.pop() else { return Ok(None) };
        if let Some(state) = self.next_unvisited(&mut choice.alternatives)? {
            self.choices.push(choice);
            self.state = state;
            return Ok(Some(self.list.after(HEAD)));
        }
        self.state = choice.before;
        self.unmark(choice.op);
        self.list.put_back(choice.op);
        Ok(Some(self.list.after(self.list.invocation[choice.op as usize] as usize)))
    }

    fn mark(&mut self, op: u32) {
        let bit = self.bit[op as usize] as usize;
        if self.ops[op as usize].is_open {
            self.open.insert(bit);
        } else {
            self.required.insert(bit);
            self.ends -= 1;
        }
    }

    fn unmark(&mut self, op: u32) {
        let bit = self.bit[op as usize] as usize;
        if self.ops[op as usize].is_open {
            self.open.remove(bit);
        } else {
            self.required.remove(bit);
            self.ends += 1;
        }
    }

    /// Tracks the farthest completion reached, and the states in which it was reached.
    fn reach_end(&mut self, end: usize) {
        if end > self.farthest {
            self.farthest = end;
            self.farthest_states.clear();
        }
        if end == self.farthest
            && self.farthest_states.len() < MAX_REPORTED_STATES
            && !self.farthest_states.contains(&self.state)
        {
            self.farthest_states.push(self.state);
        }
    }

    fn no_order(self) -> Solution {
        self.states.report(&self.farthest_states);
        let answered = |event: &Event| match *event {
            Event::Invoked(_) => None,
            Event::Acknowledged(op) => Some(op),
        };
        let stuck = answered(&self.list.event(self.farthest));
        let bad = self.list.events.iter().rev().find_map(answered).expect("an end was reached");
        Solution::NoOrder { stuck, bad, reported: true }
    }
}

/// The entry before the first event.
const HEAD: usize = 0;

/// A doubly linked list of invocations and completions in history order. Removed entries keep their links, so
/// they can be restored in constant time, in reverse order of removal.
struct List<'a> {
    /// Entry `n` is `events[n - 1]`, because entry 0 is the head.
    events: &'a [Event],
    before: Vec<u32>,
    after: Vec<u32>,
    /// The entry of each op's invocation.
    invocation: Vec<u32>,
    /// The entry of each op's completion, or [`HEAD`] for an open op.
    end: Vec<u32>,
}

impl<'a> List<'a> {
    fn new(events: &'a [Event], ops: usize) -> List<'a> {
        let (mut invocation, mut end) = (vec![0; ops], vec![0; ops]);
        for (at, event) in (1..).zip(events) {
            match *event {
                Event::Invoked(op) => invocation[op as usize] = at,
                Event::Acknowledged(op) => end[op as usize] = at,
            }
        }
        let last = small(events.len()) + 1;
        let before = (0..=last).map(|at| at.saturating_sub(1)).collect();
        List { events, before, after: (1..=last + 1).collect(), invocation, end }
    }

    fn event(&self, at: usize) -> Event {
        self.events[at - 1]
    }

    fn after(&self, at: usize) -> usize {
        self.after[at] as usize
    }

    fn remove(&mut self, op: u32) {
        for at in [self.invocation[op as usize], self.end[op as usize]] {
            if at as usize != HEAD {
                let (before, after) = (self.before[at as usize], self.after[at as usize]);
                self.after[before as usize] = after;
                self.before[after as usize] = before;
            }
        }
    }

    fn put_back(&mut self, op: u32) {
        for at in [self.end[op as usize], self.invocation[op as usize]] {
            if at as usize != HEAD {
                let (before, after) = (self.before[at as usize], self.after[at as usize]);
                self.after[before as usize] = at;
                self.before[after as usize] = at;
            }
        }
    }
}
