//! Checks that the model detects a deliberately enabled cache bug. Searches each CI profile with a small
//! state limit, then with a larger limit, and finally tries random walks.

use std::time::{Duration, Instant};

use cache::{Bug, Bugs};

use super::CacheModel;
use super::profile::CI;
use super::walk::{Finding, walk};
use crate::check::{Verdict, check_model};
use crate::search::Limits;

/// The state limit per profile, for each round of the search.
const ROUNDS: [u64; 2] = [20_000, 300_000];

/// The result of the search for one bug.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Row {
    /// The bug that was enabled.
    pub(crate) bug: Bug,
    /// The violation that the bug causes, if one was found. Its profile is named `walks` if a random walk
    /// found it.
    pub(crate) found: Option<Finding>,
    /// The duration of the search.
    pub(crate) took: Duration,
}

/// Searches for a violation caused by `bug`, until it finds one or reaches a limit.
pub(crate) fn detect(bug: Bug, limits: Limits<'_>) -> Row {
    let started = Instant::now();
    let bugs = only(bug);
    let budget = || limits.time.map(|time| time.saturating_sub(started.elapsed()));
    for states in ROUNDS {
        for profile in CI {
            let model = CacheModel::new(*profile, bugs);
            let limits = Limits { states: Some(states), time: budget(), ..limits };
            if let (Verdict::Invalid { failure, path }, ..) = check_model(&model, limits, &|_| {}) {
                let found = Some(Finding { profile: *model.profile(), path, failure });
                return Row { bug, found, took: started.elapsed() };
            }
        }
    }
    let found = walk(bugs, 1, Limits { time: budget(), ..limits }).found;
    Row { bug, found, took: started.elapsed() }
}

#[cfg(feature = "bugs")]
fn only(bug: Bug) -> Bugs {
    Bugs::of([bug])
}

/// Enables nothing, because this build lacks the `bugs` feature.
#[cfg(not(feature = "bugs"))]
fn only(_: Bug) -> Bugs {
    Bugs::none()
}
