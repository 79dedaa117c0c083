//! Finds results that are impossible in any order, without a search.
//!
//! This check computes the states that the ops invoked so far could reach if they ran in any order and any
//! number of times. With few distinct values, there are few such states. A result that matches none of them
//! is impossible, however many ops are open.
//!
//! The check is the last resort before the depth-first search. For example, it finds a read of a value that
//! was never written even with hundreds of clients, when the exact frontier doesn't fit in memory.

use super::transitions::Transitions;
use crate::engine::Problem;
use crate::engine::events::Event;
use crate::engine::meter::Stop;
use crate::engine::numbering::{ClassId, StateId};
use crate::evidence::certificate::small;

/// The check gives up if it finds more reachable states, or more distinct ops (classes), than this.
const MAX_TRACKED: usize = 256;

/// Returns the first op whose result is impossible in every reachable state. Returns `None` if there is no
/// such op, or if there are too many states or classes.
pub(crate) fn first_impossible_result(problem: &Problem<'_>) -> Result<Option<u32>, Stop> {
    let states = problem.data_type.begin(problem.meter)?;
    let (begin, _) = states.known();
    let mut reach =
        Reachable { transitions: Transitions::new(states), states: Vec::new(), classes: Vec::new() };
    for state in 0..small(begin) {
        reach.add(state)?;
    }
    let mut fits: Vec<ClassId> = Vec::new();
    for event in problem.events {
        match *event {
            Event::Invoked(op) => reach.allow(problem.ops[op as usize].class)?,
            Event::Acknowledged(op) => {
                let class = problem.ops[op as usize].class;
                if !fits.contains(&class) {
                    if !reach.fits(class)? {
                        return Ok(Some(op));
                    }
                    fits.push(class);
                }
            }
        }
        if reach.states.len() > MAX_TRACKED || reach.classes.len() > MAX_TRACKED {
            return Ok(None);
        }
    }
    Ok(None)
}

struct Reachable<'a> {
    transitions: Transitions<'a>,
    /// The reachable states.
    states: Vec<StateId>,
    /// The distinct ops invoked so far. Ops with the same arguments and result share a class ID.
    classes: Vec<ClassId>,
}

impl Reachable<'_> {
    /// Records that an op of this class was invoked, and adds the states that become reachable.
    fn allow(&mut self, class: ClassId) -> Result<(), Stop> {
        if self.classes.contains(&class) {
            return Ok(());
        }
        self.classes.push(class);
        for at in 0..self.states.len() {
            for state in self.transitions.next(self.states[at], class)? {
                self.add(state)?;
            }
        }
        Ok(())
    }

    /// Adds a state and all states that are reachable from it.
    fn add(&mut self, state: StateId) -> Result<(), Stop> {
        let mut new = vec![state];
        while let Some(state) = new.pop() {
            if self.states.len() > MAX_TRACKED || self.states.contains(&state) {
                continue;
            }
            self.states.push(state);
            for &class in &self.classes {
                new.extend(self.transitions.next(state, class)?);
            }
        }
        Ok(())
    }

    /// True if an op of this class could return its result in some reachable state.
    fn fits(&mut self, class: ClassId) -> Result<bool, Stop> {
        for &state in &self.states {
            if !self.transitions.next(state, class)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::engine::meter::Meter;
    use crate::engine::numbering::Numbering;
    use crate::engine::setup::Setup;
    use crate::engine::{Task, numbered};
    use crate::interface::Budget;
    use crate::register::Register;
    use crate::span::{by_key, spans};
    use crate::testing::Mutant;
    use crate::testing::brute_force::{Values, cases, explainable, histories, runner};

    #[test]
    fn linearizable_history_has_no_impossible_result() {
        let found = std::cell::Cell::new(0);
        let outcome = runner(cases(8_000)).run(&histories(Values::Unique), |history| {
            for (_, attempts) in by_key(&history) {
                let (meter, spans) =
                    (Meter::new(&Budget::default()), spans(&attempts, u64::MAX, Mutant::None));
                let (model, setup) = (&Register, Setup::default());
                let task = Task { model, spans: &spans, initial: &[None], setup, meter: &meter, turn: 0 };
                let numbering = Numbering::new(model, &[None], &meter);
                let found_op = numbered(&task, &numbering, first_impossible_result);
                if let Some(op) = found_op.expect("a minute is enough") {
                    let line = spans[op as usize].end();
                    found.set(found.get() + 1);
                    prop_assert!(!explainable(&attempts, line), "up to {}", line);
                }
            }
            Ok(())
        });
        outcome.unwrap();
        assert!(found.get() > cases(100), "{} answers were impossible", found.get());
    }
}
