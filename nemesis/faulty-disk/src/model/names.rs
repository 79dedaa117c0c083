//! Tracks the current and the durable directory entries, and the pending changes between them (rule 5 in
//! `docs/testing/disks.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::time::Duration;

use super::op::{Inode, Name};

/// The entries of one directory.
pub(crate) type Entries = BTreeMap<OsString, Inode>;

static EMPTY: Entries = Entries::new();

/// The entries of each directory. Empty directories may be omitted.
#[derive(Clone, Debug, Default)]
pub(super) struct Tree(BTreeMap<Inode, Entries>);

impl Tree {
    pub(super) fn entries(&self, directory: Inode) -> &Entries {
        self.0.get(&directory).unwrap_or(&EMPTY)
    }

    /// Sets or removes a name, and returns what it referred to before.
    pub(super) fn set(&mut self, (directory, name): &Name, to: Option<Inode>) -> Option<Inode> {
        let entries = self.0.entry(*directory).or_default();
        match to {
            Some(inode) => entries.insert(name.clone(), inode),
            None => entries.remove(name),
        }
    }

    fn apply(&mut self, change: &Change) {
        for (name, to) in &change.slots {
            self.set(name, *to);
        }
    }
}

/// An atomic creation, link, removal or rename. In the `journal` model, a `chmod` is a change too.
#[derive(Clone, Debug, Default)]
pub(super) struct Change {
    pub(super) op: u64,
    pub(super) time: Duration,
    pub(super) description: String,
    pub(super) slots: Vec<(Name, Option<Inode>)>,
    /// The directory that this change removes or replaces, if any. The change depends on the earlier changes
    /// that emptied that directory.
    pub(super) removed_directory: Option<Inode>,
    /// For a move between directories, the entries on the path to the destination directory. The move only
    /// survives a crash if those entries survive, so that the file can't vanish.
    pub(super) destination: Vec<Name>,
    /// For a `chmod`, the inode and its previous permissions.
    pub(super) former_mode: Option<(Inode, u16)>,
}

impl Change {
    fn names(&self) -> impl Iterator<Item = &Name> {
        self.slots.iter().map(|(name, _)| name)
    }

    /// Returns the names whose earlier changes this change depends on.
    fn needed_names(&self) -> impl Iterator<Item = &Name> {
        self.names().chain(&self.destination)
    }
}

/// The directory entries of a whole file system.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    pub(super) current: Tree,
    pub(super) durable: Tree,
    /// The changes that are not durable, oldest first.
    pub(super) pending: Vec<Change>,
}

impl Names {
    /// Makes the pending changes durable, up to and including op number `last_op`.
    pub(super) fn commit_until(&mut self, last_op: u64) {
        let committed = self.pending.partition_point(|change| change.op <= last_op);
        for change in self.pending.drain(..committed) {
            self.durable.apply(&change);
        }
    }

    /// Makes the changes in one directory durable, along with the earlier changes that they depend on.
    pub(super) fn commit_directory(&mut self, directory: Inode) {
        let mut needed = BTreeSet::new();
        let mut directories = BTreeSet::from([directory]);
        let mut committed = BTreeSet::new();
        for change in self.pending.iter().rev() {
            if change.names().any(|name| directories.contains(&name.0) || needed.contains(name)) {
                needed.extend(change.needed_names());
                directories.extend(change.removed_directory);
                committed.insert(change.op);
            }
        }
        for change in self.pending.extract_if(.., |change| committed.contains(&change.op)) {
            self.durable.apply(&change);
        }
    }

    /// Returns the directory tree after a power failure, and the lost changes. A change is lost if `survives`
    /// rejects its op number, or if it depends on a lost change.
    pub(super) fn after_crash(&self, survives: impl Fn(u64) -> bool) -> (Tree, Vec<&Change>) {
        let mut tree = self.durable.clone();
        let mut lost = Vec::new();
        let mut lost_names = BTreeSet::new();
        let mut directories_with_losses = BTreeSet::new();
        for change in &self.pending {
            let builds_on_loss = change.needed_names().any(|name| lost_names.contains(name))
                || change
                    .removed_directory
                    .is_some_and(|directory| directories_with_losses.contains(&directory));
            if survives(change.op) && !builds_on_loss {
                tree.apply(change);
            } else {
                lost_names.extend(change.names());
                directories_with_losses.extend(change.names().map(|(directory, _)| *directory));
                lost.push(change);
            }
        }
        (tree, lost)
    }

    /// Returns the inodes that must be kept: `roots`, and every inode that has a name now or may have a name
    /// after a power failure.
    pub(super) fn reachable(&self, roots: impl IntoIterator<Item = Inode>) -> BTreeSet<Inode> {
        let mut next: Vec<Inode> = roots.into_iter().chain([Inode::ROOT]).collect();
        for ((directory, _), to) in self.pending.iter().flat_map(|change| &change.slots) {
            next.push(*directory);
            next.extend(to);
        }
        let mut found = BTreeSet::new();
        while let Some(inode) = next.pop() {
            if found.insert(inode) {
                next.extend(self.current.entries(inode).values());
                next.extend(self.durable.entries(inode).values());
            }
        }
        found
    }

    pub(super) fn retain(&mut self, directories: &BTreeSet<Inode>) {
        for tree in [&mut self.current, &mut self.durable] {
            tree.0.retain(|directory, _| directories.contains(directory));
        }
    }
}
