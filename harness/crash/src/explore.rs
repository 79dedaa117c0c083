//! Checks the states of a recording on all cores, and groups the failures by kind.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use faulty_disk::model::{CrashOutcome, LostData};
use rayon::iter::{ParallelBridge as _, ParallelIterator as _};
use report::Board;
use report::exit::CliError;
use report::render::abridged;

use crate::MAX_KINDS;
use crate::check::{CheckFailure, CheckResult, Checker};
use crate::recording::{CrashPoint, Recording};
use crate::states::{self, CrashPointCounts, State};

/// The width of the progress bar, in characters.
const BAR_WIDTH: usize = 30;

pub(crate) struct Explorer<'a> {
    pub(crate) checker: &'a Checker<'a>,
    pub(crate) board: &'a Board,
    pub(crate) seed: u64,
}

/// Why the states of a recording are checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose<'a> {
    /// To find all failures. New kinds of failure are printed as they appear.
    Search,
    /// To see whether added syncs prevent this kind of failure. One such failure is enough to stop.
    VerifyKind(&'a str),
    /// To see which failures remain with added syncs.
    VerifyAll,
    /// To see whether the program still fails. One failure is enough to stop.
    Recheck,
}

/// The result of checking the states of a recording.
#[derive(Default)]
pub(crate) struct Explored {
    /// The numbers of states that were selected, were checked, and failed.
    pub(crate) selected: usize,
    pub(crate) checked: usize,
    pub(crate) failed: usize,
    /// The number of checked states that lost at least one op.
    pub(crate) lossy: usize,
    /// The number of crash points at which states were checked.
    pub(crate) checked_points: usize,
    pub(crate) moments: CrashPointCounts,
    /// True if every possible crash state was checked, rather than a sample.
    pub(crate) is_complete: bool,
    /// The failures, grouped by kind and ordered by increasing data loss. Groups whose check was killed come
    /// last.
    pub(crate) groups: Vec<Group>,
}

/// The failures of one kind.
pub(crate) struct Group {
    pub(crate) states: usize,
    /// The state that loses the least data. `check_failure` is its check result.
    state: State,
    pub(crate) check_failure: Arc<CheckFailure>,
    rank: Rank,
}

/// A sort key that puts the state with the least data loss first. Its `position` in the selection breaks
/// ties, independently of thread scheduling.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    lost_ops: usize,
    lost_bytes: u64,
    position: usize,
}

/// A state that fails the check.
#[derive(Clone)]
pub(crate) struct Example {
    pub(crate) point: CrashPoint,
    pub(crate) picks: Vec<usize>,
    pub(crate) outcome: CrashOutcome,
    pub(crate) check_failure: Arc<CheckFailure>,
}

impl Example {
    pub(crate) fn new(group: &Group, recording: &Recording) -> Example {
        let point = recording.replay().until(group.state.ops);
        let crash = point.files.crash();
        let picks = group.state.loss.picks(&crash);
        let outcome = crash.outcome(&picks);
        Example { point, picks, outcome, check_failure: Arc::clone(&group.check_failure) }
    }
}

/// The running totals for the crash states checked so far, shared by all checking threads.
#[derive(Default)]
struct Tally {
    checked: usize,
    failed: usize,
    lossy: usize,
    /// The crash points of the checked states, each identified by the number of ops before it.
    moments: BTreeSet<usize>,
    groups: BTreeMap<String, Group>,
}

impl Tally {
    fn add_failure(&mut self, single: Group) {
        self.failed += 1;
        match self.groups.get_mut(&single.check_failure.kind) {
            Some(group) if single.rank < group.rank => *group = Group { states: group.states + 1, ..single },
            Some(group) => group.states += 1,
            None => drop(self.groups.insert(single.check_failure.kind.clone(), single)),
        }
    }

    fn progress(&self, selected: usize) -> String {
        let done = BAR_WIDTH * self.checked / selected;
        let bar = "█".repeat(done) + &"░".repeat(BAR_WIDTH - done);
        format!("{bar} {} of {selected} states", self.checked)
    }
}

impl Explorer<'_> {
    /// Checks up to `max_states` states.
    pub(crate) fn explore(
        &self,
        recording: &Recording,
        max_states: usize,
        purpose: Purpose<'_>,
    ) -> Result<Explored, CliError> {
        self.board.state(|| "building states".to_owned());
        let selection = states::select(recording, self.checker, max_states, self.seed);
        let selected = selection.states.len();

        let tally = Mutex::new(Tally::default());
        let lock = || tally.lock().unwrap_or_else(PoisonError::into_inner);
        let is_found = || match purpose {
            Purpose::VerifyKind(kind) => lock().groups.contains_key(kind),
            Purpose::Recheck => lock().failed > 0,
            Purpose::Search | Purpose::VerifyAll => false,
        };
        let is_done = || self.checker.is_stopped() || is_found();

        // Build the states lazily from a single pass over the recording, so that only those being checked are
        // in memory.
        let mut replay = recording.replay();
        let states = selection.states.iter().enumerate().take_while(|_| !is_done());
        let work = states.map(|(position, state)| (position, *state, replay.until(state.ops)));
        work.par_bridge().try_for_each(|(position, state, point)| -> Result<(), CliError> {
            let crash = point.files.crash();
            let outcome = crash.outcome(&state.loss.picks(&crash));
            let answer = self.checker.check(&outcome.image, point.printed)?;

            let mut tally = lock();
            if !matches!(answer, CheckResult::Skipped) {
                tally.checked += 1;
                tally.lossy += usize::from(!outcome.lost_ops.is_empty());
                tally.moments.insert(state.ops);
            }
            if let CheckResult::Failed(check_failure) = answer {
                let is_new = !tally.groups.contains_key(&check_failure.kind);
                if is_new && purpose == Purpose::Search && tally.groups.len() < MAX_KINDS {
                    self.board.line(&abridged(&format!(
                        "found a failure after op {}: {}",
                        state.ops,
                        check_failure.summary()
                    )));
                }
                let lost_bytes = outcome.lost_data.iter().map(LostData::bytes).sum();
                let rank = Rank { lost_ops: outcome.lost_ops.len(), lost_bytes, position };
                tally.add_failure(Group { states: 1, state, check_failure, rank });
            }
            self.board.state(|| match purpose {
                Purpose::Search => format!("{}, {} failed", tally.progress(selected), tally.failed),
                _ => format!("{} with added fsyncs", tally.progress(selected)),
            });
            Ok(())
        })?;

        let Tally { checked, failed, lossy, moments, groups } = std::mem::take(&mut *lock());
        let mut groups: Vec<Group> = groups.into_values().collect();
        groups.sort_by_key(|group| (group.check_failure.is_undecided, group.rank));
        let is_complete = selection.is_complete && checked == selected;
        // A crash point whose states all duplicate earlier states still counts as checked.
        let planned = selection.moments;
        let checked_points =
            if checked == selected { planned.total - planned.skipped } else { moments.len() };
        Ok(Explored {
            selected,
            checked,
            failed,
            lossy,
            checked_points,
            moments: planned,
            is_complete,
            groups,
        })
    }
}
