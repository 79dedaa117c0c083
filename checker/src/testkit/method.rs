//! Decides whether a history passes, with either a step function or a built-in checker.

use std::fmt::Debug;
use std::hash::Hash;
use std::mem::discriminant;

use checker_core::proof::{unproven, unproven_ignoring_events};
use checker_core::step_function::{Step, refute};
use checker_core::{Budget, Caveat, Checker, Verdict};
use history::{Attempt, History, Operation};
use rustc_hash::FxHashSet;

use super::{CheckError, Violation, explain};
use crate::draw::text::{caption, shortened};

/// The result of a check: `None` if the history passed, or a closure that builds the violation. Building is
/// deferred because it can cost more than the check.
pub(super) type Checked<'a> = Result<Option<Box<dyn FnOnce() -> Violation + 'a>>, CheckError>;

/// A way to check histories. It hides the type of the model's state.
pub(super) trait Method<Op, Ret>: Send + Sync {
    fn find_violation<'a>(&'a self, history: &'a History<Op, Ret>, budget: Budget) -> Checked<'a>;
}

pub(super) struct BySteps<State, F> {
    pub initial: State,
    pub step: F,
}

impl<State, Op, Ret, F> Method<Op, Ret> for BySteps<State, F>
where
    State: Clone + Eq + Hash + Send + Sync,
    Op: Eq + Hash + Debug,
    Ret: Eq + Hash + Debug,
    F: Step<State, Op, Ret> + Send + Sync,
{
    fn find_violation<'a>(&'a self, history: &'a History<Op, Ret>, budget: Budget) -> Checked<'a> {
        reject_mixed_keys(history.attempts.iter())?;
        let refuted = refute(&self.initial, &self.step, history, budget).map_err(CheckError::gave_up)?;
        let Some(reduce) = refuted else {
            return require_success_of_each_kind(history).map(|()| None);
        };
        Ok(Some(Box::new(move || explain::violation(&explain::labeled(history), &reduce()))))
    }
}

pub(super) struct ByChecker<C>(pub C);

impl<Op: Operation, C: Checker<Op, Op::Ret>> Method<Op, Op::Ret> for ByChecker<C> {
    fn find_violation<'a>(&'a self, history: &'a History<Op, Op::Ret>, budget: Budget) -> Checked<'a> {
        reject_mixed_keys(history.attempts.iter().filter(|attempt| !attempt.op.is_about_all_keys()))?;
        reject_mismatched_results(history)?;
        let unchecked = |caveat| match caveat {
            Some(Caveat::Uncheckable(reason)) => Err(CheckError::Unsupported(reason)),
            Some(Caveat::Unchecked(reason)) => Ok(Some(reason)),
            None => Ok(None),
        };
        let doubt = unchecked(self.0.audit().and_then(|audit| audit(history)))?;
        let assessment = self.0.assess(history, &budget);
        let doubt = unchecked(assessment.caveat.clone())?.or(doubt);

        let unproven = if self.0.name() == "events" { unproven } else { unproven_ignoring_events };
        match &assessment.verdict {
            Verdict::Invalid { witness } => {
                let sentences = [witness.sentence.clone(), caption(witness)];
                Ok(Some(Box::new(move || Violation::new(history, &assessment, &sentences))))
            }
            Verdict::Unknown { why } => Err(CheckError::gave_up(*why)),
            Verdict::Valid { .. } => match doubt.or_else(|| unproven(history)) {
                Some(reason) => Err(CheckError::Inconclusive(reason)),
                None => Ok(None),
            },
        }
    }
}

/// Fails if only some operations have a key. Keys are checked separately, which would give wrong verdicts if
/// a keyless operation such as `clear` affected them all.
fn reject_mixed_keys<'a, Op: 'a, Ret: 'a>(
    attempts: impl Iterator<Item = &'a Attempt<Op, Ret>>,
) -> Result<(), CheckError> {
    let mut has_key = attempts.map(|attempt| attempt.key.is_some());
    let first = has_key.next();
    if has_key.all(|other| Some(other) == first) { Ok(()) } else { Err(CheckError::MixedKeys) }
}

/// Fails if an operation has the wrong kind of result, such as a read that returned `Written`. Checkers leave
/// this to the file parser, which an in-memory history bypasses.
fn reject_mismatched_results<Op: Operation>(history: &History<Op, Op::Ret>) -> Result<(), CheckError> {
    for attempt @ Attempt { op, invoked, .. } in &history.attempts {
        let Some(result) = attempt.ret() else { continue };
        let fields = op.completion(result);
        let fits =
            op.read_completion(&fields).is_ok_and(|parsed| discriminant(&parsed) == discriminant(result));
        if !fits && !op.is_impossible(&fields) {
            let reason = format!("the operation at index {} has the wrong kind of result", invoked.index);
            return Err(CheckError::Unsupported(reason));
        }
    }
    Ok(())
}

/// Fails as inconclusive unless every invoked variant of `Op` succeeded at least once. For example, a queue
/// whose `pop` always times out would pass without ever being observed.
fn require_success_of_each_kind<Op: Debug, Ret>(history: &History<Op, Ret>) -> Result<(), CheckError> {
    let successes = history.attempts.iter().filter(|attempt| attempt.ret().is_some());
    let kinds: FxHashSet<_> = successes.map(|attempt| discriminant(&attempt.op)).collect();
    match history.attempts.iter().find(|attempt| !kinds.contains(&discriminant(&attempt.op))) {
        Some(Attempt { op, .. }) => {
            let op = shortened(&format!("{op:?}"), explain::MAX_LABEL);
            Err(CheckError::Inconclusive(format!("no operation like {op} succeeded")))
        }
        None => Ok(()),
    }
}
