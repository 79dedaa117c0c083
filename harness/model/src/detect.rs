//! Searches for switchable bugs by trying each profile in turn until one reveals the bug. Most bugs appear
//! early in some profile, so the first round visits only a few states per profile. The second round visits
//! ten times as many, and the last round visits all of them.
//!
//! Every bug gets the same search, with no hint about where to look. A bug counts as detected when it
//! violates an invariant, fences a node, breaks linearizability or leaves the cluster stuck. A failed
//! assertion in the core also ends the search, but doesn't show harm to a client. Callers that count
//! detections must treat that case ([`Failure::Asserted`]) separately.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::{Bug, Bugs};

use crate::check::{Verdict, check};
use crate::raft_model::Failure;
use crate::raft_model::profile::Profile;
use crate::search::Limits;

/// The bugs that a search of the Raft core can detect: those in the core.
pub fn within() -> Vec<Bug> {
    Bug::ALL.into_iter().filter(|bug| shows(*bug)).collect()
}

/// Whether this bug is in the Raft core.
pub fn shows(bug: Bug) -> bool {
    bug.crate_name() == "raft"
}

/// The result of the search for one bug.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// The bug.
    pub bug: Bug,
    /// The violation, if one was found.
    pub found: Option<Found>,
    /// How many states were visited in all profiles together; some of them more than once.
    pub states: u64,
    /// How long it took.
    pub took: Duration,
}

/// A violation caused by a bug.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found {
    /// The name of the profile that shows it.
    pub profile: &'static str,
    /// The length of the path.
    pub steps: usize,
    /// The failure at the end of the path.
    pub end: Failure,
}

#[cfg(feature = "bugs")]
fn only(bug: Bug) -> Bugs {
    Bugs::of([bug])
}

/// This build has no switchable bugs.
#[cfg(not(feature = "bugs"))]
fn only(_bug: Bug) -> Bugs {
    Bugs::none()
}

/// How many states of each profile are visited, per round.
const ROUNDS: [Option<u64>; 3] = [Some(20_000), Some(200_000), None];

/// Searches these profiles, in order, for a violation caused by `bug`.
pub fn detect(bug: Bug, profiles: &[Profile], limits: Limits<'_>) -> Row {
    let mut row = Row { bug, found: None, states: 0, took: Duration::ZERO };
    for states in ROUNDS {
        for profile in profiles {
            if limits.stop.load(Ordering::Relaxed) {
                return row;
            }
            let report = check(*profile, only(bug), Limits { states, ..limits }, &|_| {});
            row.states += report.figures.unique;
            row.took += report.took;
            if let Verdict::Invalid { failure: end, path } = report.verdict {
                row.found = Some(Found { profile: profile.name, steps: path.len(), end });
                return row;
            }
        }
    }
    row
}
