//! The sequential model that tests check their histories against, with its constructors, limits and check
//! methods.

use std::fmt::{self, Debug};
use std::hash::Hash;
use std::path::PathBuf;
use std::time::Duration;

use checker_core::step_function::{Deterministic, Nondeterministic};
use checker_core::{Budget, Checker};
use history::{History, Operation};

use super::CheckError;
use super::method::{ByChecker, BySteps, Checked, Method};

/// A description of how a system behaves when its operations run one at a time.
///
/// `Op` is an operation with its arguments, and `Ret` is a result. Reports show both in their `Debug` format.
pub struct Model<Op, Ret> {
    method: Box<dyn Method<Op, Ret>>,
    budget: Budget,
    pub(super) report_dir: Option<PathBuf>,
}

impl<Op: Eq + Hash + Debug, Ret: Eq + Hash + Debug> Model<Op, Ret> {
    /// Creates a model from an initial state, and a function that executes one operation and returns its
    /// result.
    ///
    /// `step` must depend only on its arguments. The checker also tries orders that never happened, so `step`
    /// must accept every operation in every state. It doesn't need to handle timeouts or failures.
    pub fn new<State>(initial: State, step: impl Fn(&mut State, &Op) -> Ret + Send + Sync + 'static) -> Self
    where
        State: Clone + Eq + Hash + Send + Sync + 'static,
    {
        Model::with_method(BySteps { initial, step: Deterministic(step) })
    }

    /// Creates a model whose `step` returns every allowed pair of next state and result. If it returns none,
    /// the operation can't take effect in that state, like a blocking `lock` of a held mutex.
    ///
    /// ```
    /// # use checker::testkit::{Model, Recorder, assert_linearizable};
    /// // A sequence that may skip one number.
    /// let model = Model::nondeterministic(0, |last, _op| [(last + 1, last + 1), (last + 2, last + 2)]);
    ///
    /// let recorder = Recorder::new();
    /// recorder.record("next", || 2);
    /// assert_linearizable(&model, &recorder.history());
    /// recorder.record("next", || 5);
    /// assert!(model.check(&recorder.history()).is_err());
    /// ```
    pub fn nondeterministic<State, Outcomes>(
        initial: State,
        step: impl Fn(&State, &Op) -> Outcomes + Send + Sync + 'static,
    ) -> Self
    where
        State: Clone + Eq + Hash + Send + Sync + 'static,
        Outcomes: IntoIterator<Item = (State, Ret)>,
    {
        Model::with_method(BySteps { initial, step: Nondeterministic(step) })
    }
}

impl<Op: Operation> Model<Op, Op::Ret> {
    /// Creates a model from a built-in checker, which keeps its specialized algorithms and explanations.
    ///
    /// ```
    /// # use checker::testkit::{Model, Recorder, assert_linearizable};
    /// use checker::register::{Op, Ret, register};
    ///
    /// let recorder = Recorder::new();
    /// recorder.for_key("x").record(Op::Write(7), || Ret::Written);
    /// recorder.for_key("y").record(Op::Read, || Ret::Value(None));
    /// assert_linearizable(&Model::from_checker(register()), &recorder.history());
    /// ```
    pub fn from_checker(checker: impl Checker<Op, Op::Ret> + 'static) -> Self {
        Model::with_method(ByChecker(checker))
    }
}

impl<Op, Ret> Model<Op, Ret> {
    fn with_method(method: impl Method<Op, Ret> + 'static) -> Self {
        Model { method: Box::new(method), budget: Budget::default(), report_dir: None }
    }

    /// Sets how long the search for a verdict may take. The default is one minute.
    #[must_use]
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.budget.time = limit;
        self
    }

    /// Sets roughly how many bytes the search may use. The default is 1 GiB.
    #[must_use]
    pub fn memory_limit(mut self, bytes: usize) -> Self {
        self.budget.memory = bytes;
        self
    }

    /// Sets where a failed assertion saves its HTML report. The default is `target/linearizability`, or the
    /// system's temporary directory if the program runs from outside Cargo's target directory.
    #[must_use]
    pub fn report_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.report_dir = Some(directory.into());
        self
    }

    /// Checks a history and explains a violation, without panicking or writing a file.
    pub fn check(&self, history: &History<Op, Ret>) -> Result<(), CheckError> {
        match self.find_violation(history)? {
            Some(explain) => Err(CheckError::NotLinearizable(explain())),
            None => Ok(()),
        }
    }

    /// Checks a history, and returns `false` for a violation instead of spending time on an explanation.
    pub fn is_linearizable(&self, history: &History<Op, Ret>) -> Result<bool, CheckError> {
        Ok(self.find_violation(history)?.is_none())
    }

    fn find_violation<'a>(&'a self, history: &'a History<Op, Ret>) -> Checked<'a> {
        if history.attempts.iter().all(|attempt| attempt.ret().is_none()) {
            return Err(CheckError::NothingSucceeded);
        }
        // Validate the order, because the caller may have built the history by hand instead of with a
        // `Recorder`.
        let is_sorted = history.attempts.is_sorted_by(|one, next| one.invoked.index < next.invoked.index);
        let mut successes = history.attempts.iter().filter(|op| op.ret().is_some());
        if !is_sorted || !successes.all(|op| op.completed.is_some_and(|end| end.index > op.invoked.index)) {
            let reason = "operations must be sorted by invocation, and complete after they are invoked";
            return Err(CheckError::Unsupported(reason.to_owned()));
        }
        self.method.find_violation(history, self.budget)
    }
}

impl<Op, Ret> Debug for Model<Op, Ret> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Model").field("budget", &self.budget).finish_non_exhaustive()
    }
}
