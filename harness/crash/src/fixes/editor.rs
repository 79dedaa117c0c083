//! Inserts syncs into a recording, to simulate adding an `fsync` call to the program. A sync is inserted
//! after every op that appears to come from the same call site.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use faulty_disk::model::{Inode, Op, WHOLE_FILE};

use crate::crash_points::without_digits;
use crate::explore::Explored;
use crate::recording::Recording;
use crate::steps::Action;

/// A sync that the program lacks.
pub(crate) struct AddedSync {
    /// A description such as `sync the directory logs`.
    pub(crate) description: String,
    /// The file or directory to sync, such as `the directory logs`.
    pub(crate) target: String,
    /// The action of the op that this sync should follow.
    pub(crate) follows: Action,
    /// The index in the recording of the op that this sync should follow.
    pub(crate) after: usize,
    /// The number of other, similar ops that also need this sync.
    pub(crate) similar: usize,
    /// True if `mmap` stores are recorded between this sync and the next. Stores are observed late, so the
    /// program may really have made them earlier.
    pub(crate) precedes_stores: bool,
    pub(super) candidate: Candidate,
}

/// An inferred call site. Two ops probably come from the same line of code if they have the same action and
/// the same next action on their files, such as a write followed by a rename.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Site {
    pub(super) action: Action,
    /// The next different action on the file.
    then: Option<Action>,
}

/// An op that a power failure can lose.
#[derive(PartialEq, Eq)]
pub(super) struct Losable {
    pub(super) site: Site,
    /// The file or directory that must be synced to make the op durable.
    synced: Inode,
    /// The path with digits removed. A file's final path is used, since a temporary name can be random.
    path: String,
}

/// A candidate fix: add a sync after the ops of one call site.
#[derive(Clone)]
pub(super) struct Candidate {
    pub(super) site: Site,
    /// The position of the lost op that suggested this sync.
    pub(super) cause: usize,
    /// True to sync after each of several consecutive ops, and false to sync only after the last.
    pub(super) follows_each: bool,
    /// True to sync only after ops with the same path as the op at `cause`.
    pub(super) is_for_one_path: bool,
}

/// Builds copies of a recording with the syncs of candidate fixes inserted.
pub(super) struct Editor<'a> {
    pub(super) recording: &'a Recording,
    /// The losable ops, indexed by position in the recording.
    pub(super) ops: Vec<Option<Losable>>,
}

impl<'a> Editor<'a> {
    pub(super) fn new(recording: &'a Recording) -> Editor<'a> {
        Editor { recording, ops: losable_ops(recording) }
    }

    pub(super) fn covers_all_states(&self, explored: &Explored) -> bool {
        explored.is_complete && self.recording.mapped_files.is_empty()
    }

    /// Returns the candidate fixes, except those whose syncs are all added by other candidates.
    pub(super) fn without_duplicates<'b>(
        &self,
        candidates: impl Iterator<Item = &'b Candidate>,
    ) -> Vec<Candidate> {
        let mut broadest_first: Vec<_> = candidates.map(|one| (one, self.syncs_of(one))).collect();
        broadest_first.sort_by_key(|(_, syncs)| Reverse(syncs.len()));

        let mut covered = BTreeSet::new();
        let mut distinct = Vec::new();
        for (candidate, syncs) in broadest_first {
            if syncs.iter().any(|(position, _)| !covered.contains(position)) {
                covered.extend(syncs.iter().map(|(position, _)| *position));
                distinct.push(candidate.clone());
            }
        }
        distinct
    }

    pub(super) fn with_candidates(&self, candidates: &[Candidate]) -> (Recording, Vec<usize>) {
        self.with_syncs(|at| candidates.iter().find_map(|candidate| self.sync_after(candidate, at)))
    }

    /// Returns the recording with syncs inserted, and the original position of each of its ops.
    pub(super) fn with_syncs(&self, sync_after: impl Fn(usize) -> Option<Op>) -> (Recording, Vec<usize>) {
        let mut steps = Vec::new();
        let mut origins = Vec::new();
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

        // Skip this sync if the next op is an equivalent sync, or continues a sequence that is synced at its
        // end. That is only safe if the program acknowledges nothing in between.
        let is_continued = !candidate.follows_each && self.ops[at + 1] == self.ops[at];
        let data_sync = Op::PartialSync { inode: op.synced, bytes: WHOLE_FILE, is_data_only: true };
        let is_synced = next.op == sync || (next.op == data_sync && op.site.action != Action::Chmod);
        let is_silent = next.printed == self.recording.steps[at].printed;
        let is_redundant = is_silent && (is_continued || is_synced);
        (!is_redundant).then_some(sync)
    }

    /// The syncs that a candidate adds, each with the position of the op before it.
    pub(super) fn syncs_of(&self, candidate: &Candidate) -> Vec<(usize, Op)> {
        (0..self.ops.len()).filter_map(|at| Some((at, self.sync_after(candidate, at)?))).collect()
    }

    /// Returns the syncs of these candidates, in the order of their ops.
    pub(super) fn describe_all(&self, candidates: &[Candidate]) -> Vec<AddedSync> {
        let mut syncs: Vec<AddedSync> = candidates.iter().filter_map(|one| self.describe(one)).collect();
        syncs.sort_by_key(|sync| sync.after);
        syncs
    }

    /// Describes a candidate, or returns `None` if the program already makes all of its syncs.
    fn describe(&self, candidate: &Candidate) -> Option<AddedSync> {
        let added = self.syncs_of(candidate);
        let (after, sync) = added.iter().find(|(at, _)| *at >= candidate.cause).or(added.last())?;
        let files = self.recording.replay().until(after + 1).files;
        let follows = self.recording.steps[*after].action;
        let changes_names = matches!(follows, Action::Create | Action::Rename | Action::Remove);
        let target = match sync.synced_inode()? {
            Inode::ROOT => "the data directory".to_owned(),
            directory if changes_names => format!("the directory {}", files.path(directory)),
            file => files.path(file),
        };
        Some(AddedSync {
            description: files.describe(sync),
            target,
            follows,
            after: *after,
            similar: added.len() - 1,
            precedes_stores: self.is_before_stores(*after),
            candidate: candidate.clone(),
        })
    }

    /// True if an `mmap` store is recorded between position `at` and the next sync.
    fn is_before_stores(&self, at: usize) -> bool {
        let mut unsynced =
            self.recording.steps[at + 1..].iter().take_while(|step| step.action != Action::Sync);
        unsynced.any(|step| step.action == Action::Store)
    }
}

fn losable_ops(recording: &Recording) -> Vec<Option<Losable>> {
    let end = recording.replay().until(recording.steps.len()).files;
    // Iterate backwards, and track the call site of the next op on each file.
    let mut following: HashMap<Option<Inode>, Site> = HashMap::new();
    let mut ops = Vec::new();
    for step in recording.steps.iter().rev() {
        // Treat appends as overwrites, because one line of code can do both.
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
