//! The interface between data types, checkers and their callers.

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use history::{History, Line, Moment, Operation, Pairing};
use smallvec::SmallVec;

use crate::assessment::Assessment;
use crate::evidence::explain::{self, Explanation, Refuted};
use crate::span::Span;
use crate::verdict::Verdict;

/// The answers to a model's ops.
pub type RetOf<M> = <<M as Model>::Op as Operation>::Ret;

/// The sequential specification of a data type: what its ops do and answer, one at a time. A pure function.
///
/// A concurrent history is linearizable if it can be explained by running its ops one after the other, each
/// at some moment between its invocation and its end. The model defines the "one after the other"; the search
/// finds the moments.
///
/// In a test, [`testkit::Model`](crate::testkit::Model) is simpler: it needs only an initial state and a step function.
pub trait Model: Sized + Send + Sync {
    /// An op, and with it the type of its answer.
    type Op: Operation<Ret: Eq + Hash + Sync> + Eq + Hash + Sync;
    /// The state of the data type.
    type State: Clone + Eq + Hash + Debug + Send + Sync;
    /// Whether [`Model::step`] looks at the op's interval. If not, two ops with the same arguments and the
    /// same answer are interchangeable.
    const TIMED: bool = false;

    /// The state before the first op.
    fn init(&self) -> Self::State;

    /// Pushes every state that `op` may leave when applied to `state` and answered with `ret`; none if it
    /// cannot give that answer. Without `ret` the answer is unknown, and any is allowed.
    ///
    /// `when` is the op's interval, for models in which time counts.
    ///
    /// By default, the one state that [`Model::advance`] leaves. A model has at least one of the two.
    fn step(
        &self,
        state: &Self::State,
        op: &Self::Op,
        ret: Option<&RetOf<Self>>,
        when: Interval,
        next: &mut SmallVec<[Self::State; 1]>,
    ) {
        let mut state = state.clone();
        if self.advance(&mut state, op, ret, when).expect("a model has `step` or `advance`") {
            next.push(state);
        }
    }

    /// The same as [`Model::step`], in place. Returns whether the op can have given this answer, or `None` if
    /// `step` must be used because several states may follow.
    fn advance(
        &self,
        _state: &mut Self::State,
        _op: &Self::Op,
        _ret: Option<&RetOf<Self>>,
        _when: Interval,
    ) -> Option<bool> {
        None
    }

    /// Whether an op with this answer leaves every state as it is. Such an op takes effect as soon as its
    /// answer fits, and is left out if it was never answered. If in doubt, `false`.
    fn only_looks(&self, _op: &Self::Op, _ret: Option<&RetOf<Self>>) -> bool {
        false
    }

    /// Removes unanswered ops that make no difference: there is an order without them exactly if there is one
    /// with them. `ops` are in the order of their invocations and stay so. If in doubt, removes nothing.
    fn thin(&self, ops: &mut Vec<Span<'_, Self::Op>>) {
        ops.retain(|op| !(op.is_open() && self.only_looks(&op.attempt.op, None)));
    }

    /// States that stand for every state which `earlier` ops may have left, whatever their answers, as far as
    /// `later` ops can tell them apart. Failed ops are among `earlier`, and left nothing. `None` if there are
    /// too many states to be worth it.
    fn left_by(
        &self,
        _earlier: &[Span<'_, Self::Op>],
        _later: &[Span<'_, Self::Op>],
    ) -> Option<Vec<Self::State>> {
        None
    }

    /// The same data type for a history whose beginning is missing: its first state stands for any content.
    /// An alternative to [`Model::left_by`] where too many states are possible.
    fn resumed(&self) -> Option<Self> {
        None
    }

    /// How many bytes this state holds on the heap, counted for each state separately. They count towards
    /// [`Budget::memory`].
    fn heap(&self, _state: &Self::State) -> usize {
        0
    }

    /// The state as text for people.
    fn show(&self, state: &Self::State) -> String {
        format!("{state:?}")
    }

    /// The answer to an op as text for people. By default, the `result` of its line, or else the `value`.
    fn show_answer(&self, op: &Self::Op, ret: &RetOf<Self>) -> String {
        explain::written_answer(op, ret)
    }

    /// Explains in one sentence, naming at least two ops, why no order explains the history. The search only
    /// knows that there is none; the data type knows how its ops contradict each other.
    fn explain(&self, refuted: &Refuted<'_, Self>) -> Explanation {
        explain::in_general(refuted)
    }
}

/// From an op's invocation to its acknowledgement, or without end if it is open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Interval {
    /// The line of the invocation.
    pub from: Moment,
    /// The line of the acknowledgement.
    pub to: Option<Moment>,
}

/// What a check may use before it must give up and answer [`Verdict::Unknown`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budget {
    /// Wall-clock time.
    pub time: Duration,
    /// Bytes of memory, for all keys together.
    pub memory: usize,
    /// Steps of the search, for all keys together; exceeded by a few hundred at most. Unlike time, steps are
    /// the same on every machine. So that the verdict is, too, a check with limited steps uses only one
    /// thread.
    pub steps: u64,
}

impl Default for Budget {
    /// A minute and a gibibyte, which a laptop can spare.
    fn default() -> Budget {
        Budget { time: Duration::from_mins(1), memory: 1 << 30, steps: u64::MAX }
    }
}

/// Why the verdict of a checker on a history cannot be taken as it is.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Caveat {
    /// The ops break an assumption of the checker, so neither *valid* nor *invalid* means anything.
    #[error("{0}")]
    Unfit(String),
    /// Some answers could not be checked. *Invalid* holds, and *valid* does not.
    #[error("{0}")]
    Unchecked(String),
}

/// Finds the [`Caveat`] of a whole history, if it has one.
pub type Audit<Op, Ret> = fn(&History<Op, Ret>) -> Option<Caveat>;

/// What a checker needs to know about how much time has passed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum TimeUse {
    /// Nothing: the order of the lines is enough.
    None,
    /// It reads times, and does not say *invalid* because they are missing or too short.
    Optional,
    /// Without times, its verdict means nothing.
    Required,
}

/// Checks histories of one kind.
pub trait Checker<Op, Ret>: Send + Sync {
    /// The name of the data type, for reports.
    fn name(&self) -> &'static str;

    /// Checks a complete history.
    ///
    /// An empty history, or one with only timeouts, contradicts nothing and is *valid*. In a test, use
    /// [`assert_linearizable`](crate::testkit::assert_linearizable), which rejects such histories.
    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict;

    /// The same, with remarks for people.
    fn check_with_remarks(&self, history: &History<Op, Ret>, budget: &Budget) -> (Verdict, Vec<String>) {
        (self.check(history, budget), Vec::new())
    }

    /// The same, with all else that it can say.
    fn assess(&self, history: &History<Op, Ret>, budget: &Budget) -> Assessment {
        let (verdict, remarks) = self.check_with_remarks(history, budget);
        Assessment::new(verdict, remarks)
    }

    /// Checks a history that was merged by timestamp from the files of several clients. Lines with equal timestamps are
    /// in their true order only if they belong to the same client.
    ///
    /// Returns `None` if the checker has no special support for this. Unless the verdict is *valid*, the caller also lets
    /// ops with equal timestamps overlap, even ops of the same client, and calls [`assess`](Checker::assess).
    fn check_by_time(&self, _history: &History<Op, Ret>, _budget: &Budget) -> Option<Verdict> {
        None
    }

    /// Whether times matter in a history with this op. If so, a verdict holds only in the right unit.
    fn time_use(&self, _op: &Op) -> TimeUse {
        TimeUse::None
    }

    /// Whether only [`assess`](Checker::assess) tells all about a history, so that it cannot be checked line by line.
    fn needs_whole_history(&self) -> bool {
        false
    }

    /// Whether [`watch`](Checker::watch) can find a violation before the last line.
    fn can_fail_early(&self) -> bool {
        !self.needs_whole_history()
    }

    /// Checks a history while it is being written. Ends at the first answer that cannot be explained, or when
    /// there are no more lines. Calls `checked` with the index of each line once it is checked; the calls lag
    /// behind the lines, and those of different keys come out of order. The time of the budget is that of the
    /// whole run.
    ///
    /// By default, waits for the last line and then checks the complete history.
    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<Op, Ret>>,
        budget: &Budget,
        checked: &mut dyn FnMut(u64),
    ) -> Verdict {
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
        verdict
    }

    /// The same, with remarks for people.
    fn watch_with_remarks(
        &self,
        lines: &mut dyn Iterator<Item = Line<Op, Ret>>,
        budget: &Budget,
        checked: &mut dyn FnMut(u64),
    ) -> (Verdict, Vec<String>) {
        (self.watch(lines, budget, checked), Vec::new())
    }

    /// The test of what this checker assumes about the ops, if it assumes anything. Our workloads keep these
    /// assumptions; a history that was recorded elsewhere may not.
    fn audit(&self) -> Option<Audit<Op, Ret>> {
        None
    }
}
