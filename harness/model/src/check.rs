//! Model-checks one *profile*, which is an initial state with limits on the events that follow, and returns a
//! verdict.

use std::hash::Hash;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::Bugs;
use stateright::Model;

use crate::raft_model::milestone::Milestone;
use crate::raft_model::profile::Profile;
use crate::raft_model::{Move, RaftModel, RaftViolation};
use crate::search::{Figures, Limit, Limits, SearchOutcome, search};

/// A protocol model that [`check_model`] can check.
pub trait Checked: Model<State: Clone + Hash + Send + Sync, Action: Clone> + Sync {
    /// The type of a property violation.
    type Failure: Clone;
    /// The type of a coverage goal.
    type Milestone;

    /// Returns the property violation in `state`, if any.
    fn failure(&self, state: &Self::State) -> Option<Arc<Self::Failure>>;

    /// Returns the profile's required coverage goals that no visited state has reached so far.
    fn unreached(&self) -> Vec<Self::Milestone>;
}

impl Checked for RaftModel {
    type Failure = RaftViolation;
    type Milestone = Milestone;

    fn failure(&self, state: &Self::State) -> Option<Arc<RaftViolation>> {
        RaftModel::failure(self, state)
    }

    fn unreached(&self) -> Vec<Milestone> {
        RaftModel::unreached(self)
    }
}

/// The [`SearchVerdict`] type for model `M`.
pub type VerdictOn<M> =
    SearchVerdict<<M as Checked>::Failure, <M as Model>::Action, <M as Checked>::Milestone>;

/// The result of a search.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SearchVerdict<E = RaftViolation, A = Move, M = Milestone> {
    /// No state within the bounds violates a property, and all of the profile's milestones were reached.
    Valid,
    /// A property is violated.
    Invalid {
        /// The violation.
        failure: E,
        /// A shortest path to the violation.
        path: Vec<A>,
    },
    /// No violation was found, but the search is inconclusive.
    Unknown(Unknown<M>),
}

/// The reason why a search is inconclusive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Unknown<M = Milestone> {
    /// The search hit a limit before it had visited all states.
    Stopped(Limit),
    /// The search visited all states but never reached these milestones, so it didn't test the profile's
    /// scenario.
    Unreached(Vec<M>),
}

/// A search and its result.
pub struct Report {
    /// The profile that bounded the search.
    pub profile: Profile,
    /// The result.
    pub verdict: SearchVerdict,
    /// How many states were visited.
    pub figures: Figures,
    /// The duration of the search.
    pub took: Duration,
    /// True if the search shrank the state space by dropping messages that no node would react to. See
    /// `raft_model/stale_messages.rs`.
    pub stale_removed: bool,
    /// The model that was searched, which can print paths.
    pub model: RaftModel,
}

/// Explores all states of the Raft model within `profile`, with these bugs enabled.
pub fn check(
    profile: Profile,
    bugs: Bugs,
    limits: Limits<'_>,
    progress: &(dyn Fn(Figures) + Sync),
) -> Report {
    let report = search_once(RaftModel::new(profile, bugs), limits, progress);
    // The first search drops stale messages to save states. A violation that it finds is always real.
    // Otherwise, if a dropped message could have mattered, search again with all messages.
    if matches!(report.verdict, SearchVerdict::Invalid { .. }) || report.model.stale_removal_is_sound() {
        return report;
    }
    let first = report.took;
    let limits = Limits { time: limits.time.map(|time| time.saturating_sub(first)), ..limits };
    let again = search_once(RaftModel::new(profile, bugs).keeping_stale_messages(), limits, progress);
    Report { took: first + again.took, ..again }
}

fn search_once(model: RaftModel, limits: Limits<'_>, progress: &(dyn Fn(Figures) + Sync)) -> Report {
    let (verdict, figures, took) = check_model(&model, limits, progress);
    Report {
        profile: *model.profile(),
        verdict,
        figures,
        took,
        stale_removed: model.removes_stale_messages(),
        model,
    }
}

/// Explores all states of `model` within `limits`. Returns the verdict, the search statistics and the elapsed
/// time.
pub fn check_model<M: Checked>(
    model: &M,
    limits: Limits<'_>,
    progress: &(dyn Fn(Figures) + Sync),
) -> (VerdictOn<M>, Figures, Duration) {
    let started = Instant::now();
    let (outcome, figures) = search(model, limits, progress);
    let verdict = match outcome {
        SearchOutcome::Broken(path) => SearchVerdict::Invalid { failure: failure_of(model, &path), path },
        SearchOutcome::Stopped(limit) => SearchVerdict::Unknown(Unknown::Stopped(limit)),
        SearchOutcome::Exhausted => match model.unreached() {
            unreached if unreached.is_empty() => SearchVerdict::Valid,
            unreached => SearchVerdict::Unknown(Unknown::Unreached(unreached)),
        },
    };
    (verdict, figures, started.elapsed())
}

/// Replays `path`, and returns the violation in its final state.
fn failure_of<M: Checked>(model: &M, path: &[M::Action]) -> M::Failure {
    let first = model.init_states().into_iter().next().expect("a profile has an initial state");
    let step = |state, step: &M::Action| {
        model.next_state(&state, step.clone()).expect("the steps of a found path are possible")
    };
    let last = path.iter().fold(first, step);
    (*model.failure(&last).expect("a counterexample ends in a violation")).clone()
}
