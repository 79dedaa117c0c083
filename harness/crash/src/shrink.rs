//! Reduces a failing state to the least loss that causes the same kind of failure.
//!
//! A state has one *pick* per unsynced item, such as a sector, which selects the version that survives. A
//! higher pick never loses more data. So picks are raised as long as the check fails in the same way: first
//! in groups by delta debugging, and then individually by bisection.

use std::sync::Arc;

use engine::{Reducer, Reducible};
use report::exit::CliError;

use crate::check::{CheckFailure, CheckResult, Checker};
use crate::explore::Example;
use crate::recording::{CrashPoint, Recording, position};

/// The maximum number of crash states to check while reducing one failure.
const MAX_ATTEMPTS: u64 = 200;

/// A crash point, and the picks that decide which data survives.
#[derive(Clone)]
struct State {
    point: CrashPoint,
    picks: Vec<usize>,
}

/// The goal of a reduction: each smaller crash state must fail the check in the same way as `check_failure`.
struct Goal<'a> {
    checker: &'a Checker<'a>,
    check_failure: &'a CheckFailure,
}

impl Reducible for Goal<'_> {
    type Case = State;
    /// The failure, or `None` if the check passed or was skipped.
    type Run = Option<Example>;
    type Error = CliError;

    fn run(&self, state: &State) -> Result<Option<Example>, CliError> {
        let State { point, picks } = state.clone();
        let outcome = point.files.crash().outcome(&picks);
        Ok(match self.checker.check(&outcome.image, point.printed)? {
            CheckResult::Failed(check_failure) => Some(Example { point, picks, outcome, check_failure }),
            CheckResult::Passed | CheckResult::Skipped => None,
        })
    }

    fn fails_alike(&self, example: &Option<Example>) -> bool {
        example.as_ref().is_some_and(|example| example.check_failure.kind == self.check_failure.kind)
    }

    fn cost(&self, _: &Option<Example>) -> u64 {
        1
    }

    fn is_stopped(&self) -> bool {
        self.checker.is_stopped()
    }
}

pub(crate) fn shrink(
    example: Example,
    recording: &Recording,
    checker: &Checker<'_>,
) -> Result<Example, CliError> {
    let check_failure = Arc::clone(&example.check_failure);
    let goal = Goal { checker, check_failure: &check_failure };
    let state = State { point: example.point.clone(), picks: example.picks.clone() };
    let mut progress = |_: &State, _| {};
    let Some(mut reducer) = Reducer::start(&goal, state, 1, MAX_ATTEMPTS, &mut progress)? else {
        return Ok(example);
    };

    // First lose as few items as possible. Each *choice* is an unsynced item, such as a sector, and its
    // greatest pick loses nothing.
    let greatest = example.point.files.crash().greatest_picks();
    let lossy_choices = |picks: &[usize]| -> Vec<usize> {
        (0..greatest.len()).filter(|choice| picks[*choice] < greatest[*choice]).collect()
    };
    let lose_only = |state: &mut State, choices: &[usize]| {
        state.picks.clone_from(&greatest);
        for choice in choices {
            state.picks[*choice] = example.picks[*choice];
        }
    };
    // Reverse the list, because the reducer drops items from the end. It then restores the earliest writes
    // first, which a real disk is likelier to keep.
    let latest_first: Vec<usize> = lossy_choices(&example.picks).into_iter().rev().collect();
    reducer.drop_items(&latest_first, |_| 1, lose_only);

    // For each remaining choice, find the latest version that still fails.
    for choice in lossy_choices(&reducer.case().picks) {
        let failing = reducer.case().picks[choice] as u64;
        reducer.bisect(failing, greatest[choice] as u64, 1, |state, pick| {
            state.picks[choice] = usize::try_from(pick).expect("it lies between two picks");
        });
    }

    // Try crashing just before the first lost op, since the failure may not need any data loss. Skip this for
    // a program that uses `mmap`, which may never have been in that state.
    let first_lost = reducer.run().as_ref().and_then(|smallest| smallest.outcome.lost_ops.first().copied());
    if let Some(first) = first_lost
        && recording.mapped_files.is_empty()
    {
        let point = recording.replay().until(position(first));
        let picks = point.files.crash().greatest_picks();
        reducer.attempt(1, |state| *state = State { point, picks });
    }
    let (_, smallest) = reducer.finish()?;
    Ok(smallest.unwrap_or(example))
}
