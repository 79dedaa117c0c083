//! Merges the fsyncs that were suggested for each kind of failure into one list, and checks the crash states
//! again with all of them added.

use std::sync::Arc;

use report::exit::CliError;

use super::editor::{AddedSync, Candidate, Editor};
use super::{MAX_STATES, SuggestedFix};
use crate::check::CheckFailure;
use crate::explore::{Explorer, Purpose};
use crate::recording::Recording;

/// The merged list of fsyncs that were suggested for all kinds of failure.
pub(crate) struct CombinedSyncs {
    /// The syncs to add, in program order. Never empty.
    pub(crate) syncs: Vec<AddedSync>,
    /// The result of checking with all these syncs added, or `None` if checking stopped early.
    pub(crate) verification: Option<Verification>,
}

/// The result of checking a recording with all its missing syncs added.
pub(crate) struct Verification {
    /// Whether all states were checked, and not only a sample.
    pub(crate) is_complete: bool,
    /// One failure of each kind that remains.
    pub(crate) remaining: Vec<Arc<CheckFailure>>,
}

/// Merges the syncs of several fixes into one list without duplicates. Returns `None` if no fix adds a sync.
pub(crate) fn combine<'a>(
    fixes: impl Iterator<Item = &'a SuggestedFix>,
    recording: &Recording,
    explorer: &Explorer<'_>,
    max_states: usize,
) -> Result<Option<CombinedSyncs>, CliError> {
    let lists: Vec<&[AddedSync]> = fixes.map(SuggestedFix::syncs).filter(|syncs| !syncs.is_empty()).collect();
    if lists.is_empty() {
        return Ok(None);
    }
    let editor = Editor::new(recording);
    let mut candidates =
        editor.without_duplicates(lists.iter().copied().flatten().map(|sync| &sync.candidate));

    let verify = |candidates: &[Candidate]| -> Result<Option<Verification>, CliError> {
        let (changed, _) = editor.with_candidates(candidates);
        let explored = explorer.explore(&changed, max_states.min(MAX_STATES), Purpose::VerifyAll)?;
        let is_complete = editor.covers_all_states(&explored);
        let remaining = explored.groups.into_iter().map(|group| group.check_failure).collect();
        Ok((!explorer.checker.is_stopped()).then_some(Verification { is_complete, remaining }))
    };
    let mut verification = verify(&candidates)?;

    // Try dropping each sync, because the fix for one failure may also prevent another. A single failure's
    // list is already minimal.
    if lists.len() > 1 {
        for index in (0..candidates.len()).rev() {
            let Some(with_all) = &verification else { break };
            let mut fewer = candidates.clone();
            fewer.remove(index);
            if !fewer.is_empty()
                && let Some(with_fewer) = verify(&fewer)?
                && with_fewer.is_as_good_as(with_all)
            {
                candidates = fewer;
                verification = Some(with_fewer);
            }
        }
    }
    Ok(Some(CombinedSyncs { syncs: editor.describe_all(&candidates), verification }))
}

impl Verification {
    /// True if all states were checked, and every remaining kind of failure also remains in `other`. A sample
    /// isn't enough, since it could miss a failure.
    fn is_as_good_as(&self, other: &Verification) -> bool {
        let remains_in_other =
            |kind: &str| other.remaining.iter().any(|check_failure| check_failure.kind == kind);
        self.is_complete && self.remaining.iter().all(|check_failure| remains_in_other(&check_failure.kind))
    }
}
