//! Reduces a failing case to a smaller case that fails in the same way.
//!
//! Each test engine, such as the simulator, knows what can be removed from its cases and proposes smaller
//! candidates. The reducer runs each candidate, keeps it if it still fails, and stops when the budget is
//! spent. A case is kept only after it has been seen to fail, so the result is always a real failure. It is
//! not necessarily the smallest one possible.
//!
//! A candidate that still has the bug can pass by chance. Removing part of a case changes later random
//! choices, and runs of real processes never repeat exactly. The reducer may therefore try a candidate
//! several times, possibly in parallel. The tries are numbered, and the reducer keeps the lowest-numbered one
//! that fails, so the result doesn't depend on which thread finishes first.

use std::ops::ControlFlow;

use crate::delta_debugging::reduce;
use crate::seeds::run_seeds;

/// An engine whose failing cases can be reduced. The implementation also decides whether a run reproduces the
/// original failure.
pub trait Reducible: Sync {
    /// The complete input of a run.
    type Case: Clone + Send + Sync;
    /// The result of a run.
    type Run: Send;
    /// An error in the harness or on the host. It stops the reduction.
    type Error: Send;

    /// Runs a case.
    fn run(&self, case: &Self::Case) -> Result<Self::Run, Self::Error>;

    /// True if this run reproduces the original failure.
    fn fails_alike(&self, run: &Self::Run) -> bool;

    /// Returns the amount to charge to the budget for this run. If the cost measures work instead of elapsed
    /// time, the reduction gives the same result on any machine.
    fn cost(&self, run: &Self::Run) -> u64;

    /// True if the reduction was interrupted.
    fn is_stopped(&self) -> bool;

    /// Modifies a case so that each try runs differently. For example, a deterministic engine adds
    /// `try_number` to the seed. Tries are numbered from 0.
    fn vary(&self, _case: &mut Self::Case, _try_number: u64) {}

    /// The number of tries that may run concurrently.
    fn threads(&self) -> usize {
        1
    }
}

/// The state of a reduction in progress.
pub struct Reducer<'a, E: Reducible> {
    engine: &'a E,
    /// The smallest case so far.
    case: E::Case,
    /// The failing run of `case`. It is `None` only until `start` has reproduced the failure.
    run: Option<E::Run>,
    budget: u64,
    spent: u64,
    error: Option<E::Error>,
    progress: &'a mut dyn FnMut(&E::Case, u64),
}

impl<'a, E: Reducible> Reducer<'a, E> {
    /// Starts a reduction by reproducing the failure. Runs the case up to `tries` times, and returns `None`
    /// if the failure never occurs.
    ///
    /// `progress` is called with each case that is kept, and with the budget spent so far.
    pub fn start(
        engine: &'a E,
        case: E::Case,
        tries: u64,
        budget: u64,
        progress: &'a mut dyn FnMut(&E::Case, u64),
    ) -> Result<Option<Reducer<'a, E>>, E::Error> {
        let mut reducer = Reducer { engine, case, run: None, budget, spent: 0, error: None, progress };
        let has_failed = reducer.attempt(tries, |_| {});
        reducer.error.take().map_or(Ok(has_failed.then_some(reducer)), Err)
    }

    /// Returns the smallest failing case so far.
    pub fn case(&self) -> &E::Case {
        &self.case
    }

    /// Returns the failing run of the smallest case.
    pub fn run(&self) -> &E::Run {
        self.run.as_ref().expect("`start` has seen it fail")
    }

    /// Returns the amount of the budget that has been spent.
    pub fn spent(&self) -> u64 {
        self.spent
    }

    /// True if the reduction is over, because the budget ran out, the user interrupted it, or the engine
    /// returned an error.
    pub fn is_done(&self) -> bool {
        self.spent > self.budget || self.error.is_some() || self.engine.is_stopped()
    }

    /// Returns the smallest case and its run, or the engine's error if there was one.
    pub fn finish(self) -> Result<(E::Case, E::Run), E::Error> {
        let run = self.run.expect("`start` has seen it fail");
        self.error.map_or(Ok((self.case, run)), Err)
    }

    /// Applies `change` to a copy of the smallest case, and runs the copy up to `tries` times. If a try fails
    /// in the same way, keeps the copy and returns true.
    pub fn attempt(&mut self, tries: u64, change: impl FnOnce(&mut E::Case)) -> bool {
        let mut candidate = self.case.clone();
        change(&mut candidate);
        let engine = self.engine;
        let run = |try_number| {
            let mut case = candidate.clone();
            engine.vary(&mut case, try_number);
            let run = engine.run(&case);
            (case, run)
        };

        // Run the first try alone, and only start the others if it passes. Most candidates that still have
        // the bug fail on the first try.
        for batch in [0..1, 1..tries] {
            if self.is_done() {
                break;
            }
            let flow = run_seeds(batch, engine.threads(), &run, &mut |_, (case, run)| self.take(case, run));
            if let ControlFlow::Break(is_kept) = flow {
                return is_kept;
            }
        }
        false
    }

    /// Processes the result of one try. Returns `Break(true)` if the case still fails and is kept,
    /// `Break(false)` if the reduction is over, and `Continue` otherwise.
    fn take(&mut self, case: E::Case, run: Result<E::Run, E::Error>) -> ControlFlow<bool> {
        let run = match run {
            Ok(_) if self.is_done() => return ControlFlow::Break(false),
            Ok(run) => run,
            Err(error) => {
                self.error = Some(error);
                return ControlFlow::Break(false);
            }
        };
        self.spent += self.engine.cost(&run);
        if !self.engine.fails_alike(&run) {
            return ControlFlow::Continue(());
        }
        (self.progress)(&case, self.spent);
        self.case = case;
        self.run = Some(run);
        ControlFlow::Break(true)
    }

    /// Removes as many of `items` as possible by delta debugging. `keep` restricts a case to a subset of the
    /// items. `tries` computes the number of tries per candidate from the smallest failing run so far.
    pub fn drop_items<T: Clone>(
        &mut self,
        items: &[T],
        tries: impl Fn(&E::Run) -> u64,
        keep: impl Fn(&mut E::Case, &[T]),
    ) {
        reduce(items, &mut |kept| self.attempt(tries(self.run()), |case| keep(case, kept)));
    }

    /// Reduces a numeric parameter by binary search. `failing` is its value in the smallest case, and
    /// `passing` is a value that is assumed to pass. Stops when the two are at most `precision` apart. Each
    /// value gets one try.
    pub fn bisect(
        &mut self,
        mut failing: u64,
        mut passing: u64,
        precision: u64,
        set: impl Fn(&mut E::Case, u64),
    ) {
        while failing.abs_diff(passing) > precision.max(1) && !self.is_done() {
            let middle = failing.midpoint(passing);
            if self.attempt(1, |case| set(case, middle)) {
                failing = middle;
            } else {
                passing = middle;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test engine whose case is a seed and some numbers. A case fails if it contains 3 and a number of at
    /// least 50, and its seed is divisible by 3. A brittle engine returns an error for an empty list.
    struct Numbers {
        threads: usize,
        is_brittle: bool,
    }

    type Case = (u64, Vec<u64>);

    impl Reducible for Numbers {
        type Case = Case;
        type Run = bool;
        type Error = &'static str;

        fn run(&self, (seed, numbers): &Case) -> Result<bool, &'static str> {
            if self.is_brittle && numbers.is_empty() {
                return Err("broken");
            }
            Ok(seed % 3 == 0 && numbers.contains(&3) && numbers.iter().any(|number| *number >= 50))
        }

        fn fails_alike(&self, has_failed: &bool) -> bool {
            *has_failed
        }

        fn cost(&self, _: &bool) -> u64 {
            1
        }

        fn is_stopped(&self) -> bool {
            false
        }

        fn vary(&self, (seed, _): &mut Case, try_number: u64) {
            *seed += try_number;
        }

        fn threads(&self) -> usize {
            self.threads
        }
    }

    fn reduce(engine: &Numbers, tries: u64, budget: u64) -> Result<Option<(Case, u64)>, &'static str> {
        let numbers = vec![1, 2, 3, 4, 5, 90];
        let mut progress = |_: &Case, _| {};
        let Some(mut reducer) = Reducer::start(engine, (1, numbers.clone()), tries, budget, &mut progress)?
        else {
            return Ok(None);
        };
        reducer.drop_items(&numbers, |_| tries, |case, kept| case.1 = kept.to_vec());
        reducer.bisect(90, 0, 1, |case, value| *case.1.last_mut().unwrap() = value);
        let spent = reducer.spent();
        Ok(Some((reducer.finish()?.0, spent)))
    }

    #[test]
    fn smallest_case_does_not_depend_on_the_threads() {
        let [alone, parallel] =
            [1, 4].map(|threads| reduce(&Numbers { threads, is_brittle: false }, 9, 1000));
        assert_eq!(alone, parallel);
        assert_eq!(alone.unwrap().unwrap().0, (3, vec![3, 50]));
    }

    #[test]
    fn reduction_stops_on_no_failure_spent_budget_or_error() {
        let engine = Numbers { threads: 1, is_brittle: false };
        assert_eq!(reduce(&engine, 2, 1000), Ok(None), "only the third try fails");
        assert_eq!(reduce(&engine, 9, 4), Ok(Some(((3, vec![1, 2, 3, 4, 5, 90]), 5))));
        assert_eq!(reduce(&Numbers { is_brittle: true, ..engine }, 9, 1000), Err("broken"));
    }
}
