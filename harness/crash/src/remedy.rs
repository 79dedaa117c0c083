//! Finds the syncs that would have prevented a failure, and verifies them.
//!
//! The candidate is a sync after the first lost op. It is inserted into the recording, also after all similar ops, as a
//! change to the program's code would do. Then the states of the new recording are checked. If one still fails alike,
//! its first lost op gives the next candidate. A sync is suggested only when no such failure is left, and only
//! if the failure returns without it. That no sync helps is said only if one after every op does not.

use std::collections::HashMap;

use faulty_disk::model::{Inode, Op, WHOLE_FILE};
use frontend::exit::Refusal;

use crate::explore::{Example, Explored, Explorer, Group};
use crate::moments::without_digits;
use crate::recording::{Recording, position};
use crate::shrink::shrink;
use crate::steps::Action;

/// How many candidates are tried for one kind of failure.
const MAX_ROUNDS: usize = 5;
/// How many states are checked to verify a candidate.
const MAX_STATES: usize = 500;

/// What prevents a kind of failure.
pub(crate) enum Remedy {
    /// These syncs together. `is_complete` says whether all states were checked with them, or a sample.
    Syncs {
        syncs: Vec<AddedSync>,
        is_complete: bool,
        /// Whether a failure of another kind remains with them.
        leaves_failures: bool,
        /// Whether stores into a mapping were first seen after one of them, and so may have been made before it.
        precedes_stores: bool,
    },
    /// A sync after every op, but none of the shorter lists that were tried.
    SyncEverything,
    /// No sync, since the failure needs no loss.
    NothingLost {
        has_mappings: bool,
    },
    /// The failure remained with a sync after every op.
    NoSync,
    /// No sync between the recorded ops. One between two stores into a mapping might help.
    HiddenByMapping,
    OutOfTime,
    NotSearched,
}

/// A sync that the program lacks.
pub(crate) struct AddedSync {
    /// Such as `sync the folder logs`.
    pub(crate) description: String,
    /// The position of the op that it follows in the example.
    pub(crate) after: usize,
    /// How many similar ops need it, too.
    pub(crate) similar: usize,
}

/// The ops that probably come from the same line of the program: they do the same, and their files have the same fate.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Site {
    action: Action,
    /// The next other action on the file.
    then: Option<Action>,
}

/// An op that a power failure can lose.
#[derive(PartialEq, Eq)]
struct Losable {
    site: Site,
    /// The file or folder whose sync makes it durable.
    synced: Inode,
    /// The path without its digits. For a file, it is the last path, since a temporary one can be random.
    path: String,
}

/// A sync after the ops of a site.
#[derive(Clone)]
struct Candidate {
    site: Site,
    /// The position of the lost op that has led to it.
    cause: usize,
    /// Whether it follows each of several consecutive ops, or only the last of them.
    follows_each: bool,
    /// Whether it follows only the ops on the path of its cause.
    is_for_one_path: bool,
}

/// The search for the remedy of one kind of failure.
struct Search<'a> {
    recording: &'a Recording,
    /// By position.
    ops: Vec<Option<Losable>>,
    explorer: &'a Explorer<'a>,
    kind: &'a str,
    max_states: usize,
}

pub(crate) fn find(
    example: &Example,
    recording: &Recording,
    explorer: &Explorer<'_>,
    max_states: usize,
) -> Result<Remedy, Refusal> {
    let lost_ops = &example.outcome.lost_ops;
    let Some(first_lost) = lost_ops.first() else {
        return Ok(Remedy::NothingLost { has_mappings: !recording.mapped_files.is_empty() });
    };
    let (kind, max_states) = (&example.complaint.kind, max_states.min(MAX_STATES));
    let search = Search { recording, ops: losable_ops(recording), explorer, kind, max_states };
    if let Some(syncs) = search.few_syncs(position(*first_lost))? {
        return Ok(syncs);
    }
    let loses_stores =
        lost_ops.iter().any(|number| recording.steps[position(*number)].action == Action::Store);
    Ok(match search.sync_everything()? {
        Remedy::NoSync if loses_stores => Remedy::HiddenByMapping,
        remedy => remedy,
    })
}

impl Search<'_> {
    /// Adds candidates until the failure is gone, beginning with the op at this position.
    fn few_syncs(&self, mut cause: usize) -> Result<Option<Remedy>, Refusal> {
        let mut candidates: Vec<Candidate> = Vec::new();
        for _ in 0..MAX_ROUNDS {
            // If the site has a sync already, the order of its consecutive ops may matter. That of stores is not known.
            let Some(Losable { site, .. }) = self.ops[cause] else { break };
            match candidates.iter_mut().find(|candidate| candidate.site == site) {
                Some(candidate) if candidate.follows_each || site.action == Action::Store => break,
                Some(candidate) => (candidate.follows_each, candidate.cause) = (true, cause),
                None => {
                    candidates.push(Candidate { site, cause, follows_each: false, is_for_one_path: false });
                }
            }

            let (changed, origins) = self.with_candidates(&candidates);
            let explored = self.explore(&changed)?;
            if self.explorer.checker.is_stopped() {
                break;
            }
            let Some(group) = self.failure_in(&explored) else {
                return self.least_syncs(candidates, explored);
            };
            let remaining = shrink(Example::of(group, &changed), &changed, self.explorer.checker)?;
            let Some(first_lost) = remaining.outcome.lost_ops.first() else { break };
            cause = origins[position(*first_lost)];
        }
        Ok(None)
    }

    /// The remedy for candidates that prevent the failure, without the syncs that it does not need.
    fn least_syncs(
        &self,
        mut candidates: Vec<Candidate>,
        mut explored: Explored,
    ) -> Result<Option<Remedy>, Refusal> {
        let mut keep_if_enough =
            |candidates: &mut Vec<Candidate>, fewer: Vec<Candidate>| -> Result<(), Refusal> {
                let verified = self.explore(&self.with_candidates(&fewer).0)?;
                if self.failure_in(&verified).is_none() && !self.explorer.checker.is_stopped() {
                    (*candidates, explored) = (fewer, verified);
                }
                Ok(())
            };

        // Later candidates may have made earlier ones needless.
        for index in (0..candidates.len() - 1).rev() {
            let mut fewer = candidates.clone();
            fewer.remove(index);
            keep_if_enough(&mut candidates, fewer)?;
        }
        // A site can include files that the check does not care about.
        for index in 0..candidates.len() {
            let mut fewer = candidates.clone();
            fewer[index].is_for_one_path = true;
            if self.syncs_of(&fewer[index]).len() < self.syncs_of(&candidates[index]).len() {
                keep_if_enough(&mut candidates, fewer)?;
            }
        }

        candidates.sort_by_key(|candidate| candidate.cause);
        let syncs: Vec<AddedSync> =
            candidates.iter().filter_map(|candidate| self.describe(candidate)).collect();
        // Without a new sync, the smaller sample has merely missed the failure.
        if syncs.is_empty() {
            return Ok(None);
        }
        let is_complete = explored.is_complete && self.recording.mapped_files.is_empty();
        let precedes_stores = syncs.iter().any(|sync| self.is_before_stores(sync.after));
        Ok(Some(Remedy::Syncs { syncs, is_complete, leaves_failures: explored.failed > 0, precedes_stores }))
    }

    /// Whether stores into a mapping follow this position before the next sync.
    fn is_before_stores(&self, at: usize) -> bool {
        let mut unsynced =
            self.recording.steps[at + 1..].iter().take_while(|step| step.action != Action::Sync);
        unsynced.any(|step| step.action == Action::Store)
    }

    fn sync_everything(&self) -> Result<Remedy, Refusal> {
        let is_store =
            |at: usize| self.recording.steps.get(at).is_some_and(|step| step.action == Action::Store);
        let can_sync_after = |at: usize| self.ops[at].is_some() && !(is_store(at) && is_store(at + 1));
        let (changed, _) = self.with_syncs(|at| can_sync_after(at).then_some(Op::SyncAll));
        let explored = self.explore(&changed)?;
        let checker = self.explorer.checker;
        Ok(match self.failure_in(&explored) {
            Some(_) => Remedy::NoSync,
            None if checker.is_out_of_time() => Remedy::OutOfTime,
            None if checker.is_stopped() => Remedy::NotSearched,
            None => Remedy::SyncEverything,
        })
    }

    fn explore(&self, changed: &Recording) -> Result<Explored, Refusal> {
        self.explorer.explore(changed, self.max_states, Some(self.kind))
    }

    fn failure_in<'a>(&self, explored: &'a Explored) -> Option<&'a Group> {
        explored.groups.iter().find(|group| group.complaint.kind == self.kind)
    }

    fn with_candidates(&self, candidates: &[Candidate]) -> (Recording, Vec<usize>) {
        self.with_syncs(|at| candidates.iter().find_map(|candidate| self.sync_after(candidate, at)))
    }

    /// The recording with syncs after some positions, and for each of its ops the position in the original.
    fn with_syncs(&self, sync_after: impl Fn(usize) -> Option<Op>) -> (Recording, Vec<usize>) {
        let (mut steps, mut origins) = (Vec::new(), Vec::new());
        for (at, step) in self.recording.steps.iter().enumerate() {
            steps.push(step.clone());
            steps.extend(sync_after(at).map(|sync| step.followed_by(sync)));
            origins.resize(steps.len(), at);
        }
        let Recording { start, printed, mapped_files, .. } = self.recording;
        (
            Recording { start: start.clone(), steps, printed: *printed, mapped_files: mapped_files.clone() },
            origins,
        )
    }

    /// The sync that a candidate adds after the op at this position, if any.
    fn sync_after(&self, candidate: &Candidate, at: usize) -> Option<Op> {
        let op = self.ops[at].as_ref().filter(|op| op.site == candidate.site)?;
        if candidate.is_for_one_path && op.path != self.ops[candidate.cause].as_ref()?.path {
            return None;
        }
        let sync = Op::Sync(op.synced);
        let Some(next) = self.recording.steps.get(at + 1) else { return Some(sync) };

        // A later sync serves as well, unless the program acknowledges something before it.
        let is_continued = !candidate.follows_each && self.ops[at + 1] == self.ops[at];
        let data_sync = Op::PartialSync { inode: op.synced, bytes: WHOLE_FILE, is_data_only: true };
        let is_synced = next.op == sync || (next.op == data_sync && op.site.action != Action::Chmod);
        let is_silent = next.printed == self.recording.steps[at].printed;
        let is_redundant = is_silent && (is_continued || is_synced);
        (!is_redundant).then_some(sync)
    }

    /// The syncs that a candidate adds, each with the position of the op before it.
    fn syncs_of(&self, candidate: &Candidate) -> Vec<(usize, Op)> {
        (0..self.ops.len()).filter_map(|at| Some((at, self.sync_after(candidate, at)?))).collect()
    }

    /// None if the program has all its syncs already.
    fn describe(&self, candidate: &Candidate) -> Option<AddedSync> {
        let added = self.syncs_of(candidate);
        let (after, sync) = added.iter().find(|(at, _)| *at >= candidate.cause).or(added.last())?;
        let description = self.recording.replay().until(after + 1).files.describe(sync);
        Some(AddedSync { description, after: *after, similar: added.len() - 1 })
    }
}

fn losable_ops(recording: &Recording) -> Vec<Option<Losable>> {
    let end = recording.replay().until(recording.steps.len()).files;
    // Going backwards, this holds the site of the following op on each file.
    let mut following: HashMap<Option<Inode>, Site> = HashMap::new();
    let mut ops = Vec::new();
    for step in recording.steps.iter().rev() {
        // One line of a program can both append and overwrite.
        let action = if step.action == Action::Append { Action::Overwrite } else { step.action };
        let site = match following.get(&step.subject) {
            Some(next) if next.action == action => *next,
            next => Site { action, then: next.map(|next| next.action) },
        };
        following.insert(step.subject, site);

        let target = match &step.op {
            Op::Write(file, ..) | Op::Store(file, ..) | Op::Resize(file, _) | Op::SetMode(file, _) => {
                Some((*file, end.path(*file)))
            }
            Op::Create { name: Some(name), .. }
            | Op::Link(_, name)
            | Op::Rename(_, name)
            | Op::Exchange(_, name)
            | Op::Remove(name) => Some((name.0, end.path_of(name))),
            _ => None,
        };
        ops.push(target.map(|(synced, path)| Losable { site, synced, path: without_digits(&path) }));
    }
    ops.reverse();
    ops
}
