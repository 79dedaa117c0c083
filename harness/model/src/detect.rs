//! Checks that the model detects a deliberately enabled Raft bug, by trying each profile until one reveals
//! it. Most bugs appear early in some profile, so the first round visits only a few states per profile. The
//! second round visits ten times as many, and the last round visits all of them.
//!
//! Every bug gets the same search, with no hint about where to look. A bug counts as detected when it
//! violates an invariant, fences a node, breaks linearizability or leaves the cluster stuck. A failed
//! assertion in the core also ends the search, but doesn't show harm to a client. Callers that count
//! detections must treat that case ([`RaftViolation::Asserted`]) separately.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::{Bug, Bugs};

use crate::check::{SearchVerdict, check};
use crate::raft_model::RaftViolation;
use crate::raft_model::profile::Profile;
use crate::search::Limits;

/// Returns the bugs that the Raft model can detect, which are the bugs in the `raft` crate.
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
    /// The bug that was enabled.
    pub(crate) bug: Bug,
    /// The violation, if one was found.
    pub found: Option<Found>,
    /// The number of states visited, summed over all profiles and rounds.
    pub states: u64,
    /// The total duration of the search.
    pub took: Duration,
}

/// A violation caused by a bug.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found {
    /// The name of the profile in which the violation was found.
    pub profile: &'static str,
    /// The number of steps in the counterexample.
    pub steps: usize,
    /// The violation in the counterexample's final state.
    pub end: RaftViolation,
}

/// The state limit per profile, for each round of the search.
const ROUNDS: [Option<u64>; 3] = [Some(20_000), Some(200_000), None];

/// Searches these profiles, in order, for a violation caused by `bug`.
pub fn detect(bug: Bug, profiles: &[Profile], limits: Limits<'_>) -> Row {
    let mut row = Row { bug, found: None, states: 0, took: Duration::ZERO };
    for states in ROUNDS {
        for profile in profiles {
            if limits.stop.load(Ordering::Relaxed) {
                return row;
            }
            let report = check(*profile, Bugs::of([bug]), Limits { states, ..limits }, &|_| {});
            row.states += report.figures.unique;
            row.took += report.took;
            if let SearchVerdict::Invalid { failure: end, path } = report.verdict {
                row.found = Some(Found { profile: profile.name, steps: path.len(), end });
                return row;
            }
        }
    }
    row
}
