//! The interface between data types, checkers and their callers.

use std::fmt::Debug;
use std::hash::Hash;
use std::ops::Deref;
use std::time::Duration;

use history::{History, Line, Moment, Operation, Pairing};
use smallvec::SmallVec;

use crate::assessment::Assessment;
use crate::evidence::explain::{self, Explanation, Refuted};
use crate::span::Span;
use crate::verdict::Verdict;

/// The result type of a model's ops.
pub type RetOf<M> = <<M as Model>::Op as Operation>::Ret;

/// The sequential specification of a data type: a pure function that gives each op's effect and result.
///
/// A concurrent history is linearizable if its results match a sequential execution in which each op takes
/// effect between its invocation and its completion. The model defines the legal sequential executions, and
/// the checker searches for one that matches.
///
/// In a test, `checker::testkit::Model` is simpler: it needs only an initial state and a step function.
pub trait Model: Sized + Send + Sync {
    /// The operation type, which also determines the result type.
    type Op: Operation<Ret: Eq + Hash + Sync> + Eq + Hash + Sync;
    /// The state of the data type.
    type State: Clone + Eq + Hash + Debug + Send + Sync;
    /// True if [`Model::step`] depends on the op's interval. Otherwise, ops with the same arguments and
    /// result are interchangeable.
    const TIMED: bool = false;

    /// The state before the first op.
    fn init(&self) -> Self::State;

    /// Pushes onto `next` every state that can follow when `op` runs in `state` and returns `ret`. Pushes
    /// nothing if that result is impossible. If `ret` is `None`, the result is unknown and any result is
    /// allowed.
    ///
    /// `when` is the op's interval, for models that depend on time.
    ///
    /// The default implementation calls [`Model::advance`]. A model must implement at least one of the two
    /// methods.
    fn step(
        &self,
        state: &Self::State,
        op: &Self::Op,
        ret: Option<&RetOf<Self>>,
        when: Interval,
        next: &mut NextStates<Self::State>,
    ) {
        let mut state = state.clone();
        if self.advance(&mut state, op, ret, when).expect("a model has `step` or `advance`") {
            next.push(state);
        }
    }

    /// An in-place version of [`Model::step`]. Returns whether the op can have this result, or `None` if
    /// several states may follow and `step` must be used.
    fn advance(
        &self,
        _state: &mut Self::State,
        _op: &Self::Op,
        _ret: Option<&RetOf<Self>>,
        _when: Interval,
    ) -> Option<bool> {
        None
    }

    /// True if an op with this result never changes the state. The search applies such an op as soon as its
    /// result matches, and skips it if the result is unknown. Returning `false` is always safe.
    fn only_looks(&self, _op: &Self::Op, _ret: Option<&RetOf<Self>>) -> bool {
        false
    }

    /// Removes unanswered ops that can't affect whether the history is linearizable. `ops` is in invocation
    /// order, which must be preserved. Removing nothing is always safe.
    fn thin(&self, ops: &mut Vec<Span<'_, Self::Op>>) {
        ops.retain(|op| !(op.is_open() && self.only_looks(&op.attempt.op, None)));
    }

    /// Returns the states that the `earlier` ops could have produced, regardless of their results. One
    /// representative is enough for states that the `later` ops can't distinguish. `earlier` includes failed
    /// ops, which had no effect. Returns `None` if there are too many states to list.
    fn left_by(
        &self,
        _earlier: &[Span<'_, Self::Op>],
        _later: &[Span<'_, Self::Op>],
    ) -> Option<Vec<Self::State>> {
        None
    }

    /// Returns a model whose initial state matches any content, for checking a suffix of a history. This is
    /// an alternative to [`Model::left_by`] when too many states are possible.
    fn resumed(&self) -> Option<Self> {
        None
    }

    /// Returns the state's heap usage in bytes. Each state counts separately towards [`Budget::memory`].
    fn heap(&self, _state: &Self::State) -> usize {
        0
    }

    /// Formats a state for display.
    fn show(&self, state: &Self::State) -> String {
        format!("{state:?}")
    }

    /// Formats an op's result for display. Defaults to the response's `result` field, or else its `value`.
    fn show_answer(&self, op: &Self::Op, ret: &RetOf<Self>) -> String {
        explain::written_answer(op, ret)
    }

    /// Explains why the history is not linearizable, in one sentence that names the ops involved. The search
    /// knows only that it failed, while the model knows how its ops can contradict each other.
    fn explain(&self, refuted: &Refuted<'_, Self>) -> Explanation {
        explain::in_general(refuted)
    }
}

/// The states that can follow an op, as collected by [`Model::step`]. A single state needs no allocation.
#[derive(Clone, Debug)]
pub struct NextStates<State>(pub(crate) SmallVec<State, 1>);

impl<State> NextStates<State> {
    /// Adds a state.
    pub fn push(&mut self, state: State) {
        self.0.push(state);
    }
}

impl<State> Default for NextStates<State> {
    fn default() -> NextStates<State> {
        NextStates(SmallVec::new())
    }
}

impl<State> Extend<State> for NextStates<State> {
    fn extend<I: IntoIterator<Item = State>>(&mut self, states: I) {
        self.0.extend(states);
    }
}

impl<State> Deref for NextStates<State> {
    type Target = [State];

    fn deref(&self) -> &[State] {
        &self.0
    }
}

/// The interval from an op's invocation to its acknowledgement. An open op has no end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Interval {
    /// The line of the invocation.
    pub from: Moment,
    /// The line of the acknowledgement.
    pub to: Option<Moment>,
}

/// The resource limits of a check. A check that can't decide within them returns [`Verdict::Unknown`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budget {
    /// The limit on wall-clock time.
    pub time: Duration,
    /// The memory limit in bytes, shared by all keys.
    pub memory: usize,
    /// The limit on search steps, shared by all keys. A search may overshoot it by a few hundred steps.
    /// Unlike time, step counts are the same on every machine. A check with a step limit runs on one thread,
    /// so that its verdict is reproducible.
    pub steps: u64,
}

impl Default for Budget {
    /// One minute and 1 GiB, which a laptop can spare.
    fn default() -> Budget {
        Budget { time: Duration::from_mins(1), memory: 1 << 30, steps: u64::MAX }
    }
}

/// A reason why a checker's verdict can't be fully trusted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Caveat {
    /// The ops break an assumption of the checker, so neither *valid* nor *invalid* means anything.
    #[error("{0}")]
    Uncheckable(String),
    /// Some results could not be checked. An *invalid* verdict is reliable, but a *valid* verdict is not.
    #[error("{0}")]
    Unchecked(String),
}

/// A function that checks a whole history against a checker's assumptions, and returns a [`Caveat`] if the
/// verdict can't be fully trusted.
pub type Audit<Op, Ret> = fn(&History<Op, Ret>) -> Option<Caveat>;

/// The extent to which a checker depends on timestamps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TimeUse {
    /// The checker uses only the order of the lines.
    None,
    /// The checker uses timestamps, but missing times or understated durations never cause an *invalid*
    /// verdict.
    Optional,
    /// The verdict is meaningless without timestamps.
    Required,
}

/// A checker for the histories of one data type, such as a register or a set.
pub trait Checker<Op, Ret>: Send + Sync {
    /// The name of the data type, for reports.
    fn name(&self) -> &'static str;

    /// Checks a complete history.
    ///
    /// An empty history, or one with only timeouts, contradicts nothing and is *valid*. In a test, use
    /// `checker::testkit::assert_linearizable`, which rejects such histories.
    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict;

    /// Checks a complete history, and returns the verdict with all supporting details.
    fn assess(&self, history: &History<Op, Ret>, budget: &Budget) -> Assessment {
        Assessment::new(self.check(history, budget), Vec::new())
    }

    /// Checks a history that was merged by timestamp from the files of several clients. Lines with equal
    /// timestamps are in their true order only if they belong to the same client.
    ///
    /// Returns `None` if the checker has no special support for this. Unless the result is *valid*, the
    /// caller also runs [`assess`](Checker::assess) on a relaxed history, in which all ops with equal
    /// timestamps overlap.
    fn check_by_time(&self, _history: &History<Op, Ret>, _budget: &Budget) -> Option<Verdict> {
        None
    }

    /// Returns whether timestamps matter in a history with this op. If they do, they must be in the correct
    /// unit.
    fn time_use(&self, _op: &Op) -> TimeUse {
        TimeUse::None
    }

    /// True if the full result is only available from [`assess`](Checker::assess), so the history can't be
    /// checked line by line.
    fn needs_whole_history(&self) -> bool {
        false
    }

    /// Whether [`watch`](Checker::watch) can find a violation before the last line.
    fn can_fail_early(&self) -> bool {
        !self.needs_whole_history()
    }

    /// Checks a history while it is being written. Stops at the first violation or after the last line. The
    /// time budget covers the whole run.
    ///
    /// Calls `checked` with each line's index once that line has been checked. These calls lag behind the
    /// input, and may be out of order across keys.
    ///
    /// By default, waits for the last line and then checks the complete history.
    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<Op, Ret>>,
        budget: &Budget,
        checked: &mut dyn FnMut(u64),
    ) -> Assessment {
        let (mut pairing, mut indexes) = (Pairing::default(), Vec::new());
        for line in lines {
            indexes.push(match &line {
                Line::Client(seen) => seen.index,
                Line::Nemesis(op) => op.index,
            });
            pairing.push(line);
        }
        let verdict = self.check(&pairing.finish(), budget);
        indexes.into_iter().for_each(checked);
        Assessment::new(verdict, Vec::new())
    }

    /// Returns a function that validates the checker's assumptions about the ops, if it has any. The built-in
    /// workloads satisfy these assumptions, but an imported history may not.
    fn audit(&self) -> Option<Audit<Op, Ret>> {
        None
    }
}
