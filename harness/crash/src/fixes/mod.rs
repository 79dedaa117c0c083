//! Finds the syncs that would have prevented a failure, and verifies them.
//!
//! The first candidate is a sync after the first lost op. It is inserted into the recording there and after
//! all similar ops, as a code change would do. Then the new recording's states are checked. If one still
//! fails in the same way, its first lost op gives the next candidate. A sync is suggested only if the failure
//! disappears with that sync and recurs without it. We report that no sync helps only if the failure needs no
//! data loss, or remains with a sync after every op.
//!
//! Each kind of failure has its own search. [`combine`] then merges the results into one list, and verifies
//! that list.

mod combined;
mod editor;

use faulty_disk::model::Op;
use report::exit::CliError;

pub(crate) use self::combined::{CombinedSyncs, combine};
pub(crate) use self::editor::AddedSync;
use self::editor::{Candidate, Editor, Losable};
use crate::explore::{Example, Explored, Explorer, Group, Purpose};
use crate::recording::{Recording, position};
use crate::shrink::shrink;
use crate::steps::Action;

/// The maximum number of candidate fixes to try for one kind of failure.
const MAX_ROUNDS: usize = 5;
/// The maximum number of crash states to check when verifying a candidate fix.
const MAX_STATES: usize = 500;

/// The fix for one kind of failure.
pub(crate) enum SuggestedFix {
    /// Adding all of `syncs` prevents the failure. `is_complete` is true if that was verified on all states
    /// rather than a sample.
    Syncs {
        syncs: Vec<AddedSync>,
        is_complete: bool,
    },
    /// Syncing after every op prevents the failure, but none of the shorter lists that were tried does.
    SyncEverything,
    /// No sync helps, since the failure occurs without data loss.
    NothingLost {
        has_mappings: bool,
    },
    /// The failure remained with a sync after every op.
    NoSync,
    /// No sync between recorded ops helps, but a sync between two stores into a mapping might.
    HiddenByMapping,
    OutOfTime,
    NotSearched,
}

/// The search for a fix for one kind of failure.
struct Search<'a> {
    editor: Editor<'a>,
    explorer: &'a Explorer<'a>,
    kind: &'a str,
    max_states: usize,
}

pub(crate) fn find(
    example: &Example,
    recording: &Recording,
    explorer: &Explorer<'_>,
    max_states: usize,
) -> Result<SuggestedFix, CliError> {
    let lost_ops = &example.outcome.lost_ops;
    let Some(first_lost) = lost_ops.first() else {
        return Ok(SuggestedFix::NothingLost { has_mappings: !recording.mapped_files.is_empty() });
    };
    let kind = &example.check_failure.kind;
    let max_states = max_states.min(MAX_STATES);
    let search = Search { editor: Editor::new(recording), explorer, kind, max_states };
    if let Some(syncs) = search.few_syncs(position(*first_lost))? {
        return Ok(syncs);
    }
    let loses_stores =
        lost_ops.iter().any(|number| recording.steps[position(*number)].action == Action::Store);
    Ok(match search.sync_everything()? {
        SuggestedFix::NoSync if loses_stores => SuggestedFix::HiddenByMapping,
        fix => fix,
    })
}

impl SuggestedFix {
    pub(crate) fn syncs(&self) -> &[AddedSync] {
        match self {
            SuggestedFix::Syncs { syncs, .. } => syncs,
            _ => &[],
        }
    }
}

impl Search<'_> {
    /// Adds syncs until the failure disappears, starting with the lost op at position `cause`. Returns `None`
    /// if the search gives up.
    fn few_syncs(&self, mut cause: usize) -> Result<Option<SuggestedFix>, CliError> {
        let mut candidates: Vec<Candidate> = Vec::new();
        for _ in 0..MAX_ROUNDS {
            // If this call site already syncs after its last op, try syncing after each op, since their order
            // may matter. That can't be done for `mmap` stores, whose order is unknown.
            let Some(Losable { site, .. }) = self.editor.ops[cause] else { break };
            match candidates.iter_mut().find(|candidate| candidate.site == site) {
                Some(candidate) if candidate.follows_each || site.action == Action::Store => break,
                Some(candidate) => {
                    candidate.follows_each = true;
                    candidate.cause = cause;
                }
                None => {
                    candidates.push(Candidate { site, cause, follows_each: false, is_for_one_path: false });
                }
            }

            let (changed, origins) = self.editor.with_candidates(&candidates);
            let explored = self.explore(&changed)?;
            if self.explorer.checker.is_stopped() {
                break;
            }
            let Some(group) = self.failure_in(&explored) else {
                return self.reduce_syncs(candidates, explored);
            };
            let remaining = shrink(Example::new(group, &changed), &changed, self.explorer.checker)?;
            let Some(first_lost) = remaining.outcome.lost_ops.first() else { break };
            cause = origins[position(*first_lost)];
        }
        Ok(None)
    }

    /// Builds a fix from candidates that prevent the failure, dropping unnecessary syncs.
    fn reduce_syncs(
        &self,
        mut candidates: Vec<Candidate>,
        mut explored: Explored,
    ) -> Result<Option<SuggestedFix>, CliError> {
        let mut keep_if_enough =
            |candidates: &mut Vec<Candidate>, fewer: Vec<Candidate>| -> Result<(), CliError> {
                let verified = self.explore(&self.editor.with_candidates(&fewer).0)?;
                if self.failure_in(&verified).is_none() && !self.explorer.checker.is_stopped() {
                    *candidates = fewer;
                    explored = verified;
                }
                Ok(())
            };

        // Try dropping each earlier candidate, which a later one may have made unnecessary.
        for index in (0..candidates.len() - 1).rev() {
            let mut fewer = candidates.clone();
            fewer.remove(index);
            keep_if_enough(&mut candidates, fewer)?;
        }
        // Try restricting each candidate to one path, because its call site may also write files that the
        // check ignores.
        for index in 0..candidates.len() {
            let mut fewer = candidates.clone();
            fewer[index].is_for_one_path = true;
            if self.editor.syncs_of(&fewer[index]).len() < self.editor.syncs_of(&candidates[index]).len() {
                keep_if_enough(&mut candidates, fewer)?;
            }
        }

        let syncs = self.editor.describe_all(&candidates);
        // If no sync was added, nothing was fixed: the verification's smaller sample just missed the failure.
        if syncs.is_empty() {
            return Ok(None);
        }
        Ok(Some(SuggestedFix::Syncs { syncs, is_complete: self.editor.covers_all_states(&explored) }))
    }

    fn sync_everything(&self) -> Result<SuggestedFix, CliError> {
        let is_store =
            |at: usize| self.editor.recording.steps.get(at).is_some_and(|step| step.action == Action::Store);
        let can_sync_after = |at: usize| self.editor.ops[at].is_some() && !(is_store(at) && is_store(at + 1));
        let (changed, _) = self.editor.with_syncs(|at| can_sync_after(at).then_some(Op::SyncAll));
        let explored = self.explore(&changed)?;
        let checker = self.explorer.checker;
        Ok(match self.failure_in(&explored) {
            Some(_) => SuggestedFix::NoSync,
            None if checker.is_out_of_time() => SuggestedFix::OutOfTime,
            None if checker.is_stopped() => SuggestedFix::NotSearched,
            None => SuggestedFix::SyncEverything,
        })
    }

    fn explore(&self, changed: &Recording) -> Result<Explored, CliError> {
        self.explorer.explore(changed, self.max_states, Purpose::VerifyKind(self.kind))
    }

    fn failure_in<'a>(&self, explored: &'a Explored) -> Option<&'a Group> {
        explored.groups.iter().find(|group| group.check_failure.kind == self.kind)
    }
}
