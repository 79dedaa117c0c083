//! The crash model, which computes the states that a power failure can leave after a sequence of file system
//! ops. It does no I/O.
//!
//! To avoid false alarms, the model prefers missing a bug to producing a state that no real disk could have.
//! Rule numbers in comments refer to `docs/testing/disks.md`.
//!
//! Each file and directory has a current state, a durable state, and a list of the changes between them. A
//! sync moves changes into the durable state. A [`Crash`] lists the ways in which the remaining changes can
//! survive or be lost.
//!
//! The simulator has a separate disk model. Its harsher rules suit our own log, but would cause false alarms
//! for third-party software.

mod blocks;
pub(crate) mod content;
mod crash;
mod describe;
mod file;
pub(crate) mod image;
mod names;
mod op;
#[cfg(test)]
mod real_file_systems;
mod sync;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use self::content::Content;
pub use self::crash::{Crash, CrashOutcome, LostData, Pattern};
use self::file::File;
use self::image::Entry;
pub use self::image::Image;
use self::names::{Change, Entries, Names, Tree};
pub use self::op::{Inode, Kind, Name, Op, WHOLE_FILE};

/// An upper bound on the kernel's clock tick. A write only changes a file's modification time if the clock
/// has ticked since the previous write. The bound is generous, because programs run more slowly here than on
/// a real disk.
const MAX_TICK: Duration = Duration::from_secs(1);

/// The space charged for each inode, in bytes. This is roughly its memory use in the model.
const INODE_SIZE: u64 = 1024;

/// The configurable parts of the crash model.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Rules {
    /// The unit of atomic writes.
    pub sector: Sector,
    /// The rule for when directory changes, such as renames, become durable.
    pub names: NameModel,
}

/// The unit that a disk writes atomically.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Sector {
    /// 512 bytes.
    Small,
    /// 4,096 bytes.
    #[default]
    Page,
}

impl Sector {
    /// Returns the sector size in bytes.
    pub fn bytes(self) -> u64 {
        match self {
            Sector::Small => 512,
            Sector::Page => content::PAGE,
        }
    }
}

/// The rule for when directory changes (creations, links, removals and renames) become durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum NameModel {
    /// Directory changes survive in order, as on ext4 and XFS. Syncing a file commits all changes up to the
    /// last change that involves the file.
    #[default]
    Journal,
    /// Directory changes survive independently, and only a sync of their directory commits them. This is all
    /// that POSIX guarantees.
    Posix,
}

impl NameModel {
    /// Returns the model's name as used in flags and reports.
    pub fn name(self) -> &'static str {
        match self {
            NameModel::Journal => "journal",
            NameModel::Posix => "posix",
        }
    }
}

/// An in-memory file system that tracks which changes are durable. Times are measured from the Unix epoch.
#[derive(Clone, Debug)]
pub struct FileSystem {
    rules: Rules,
    nodes: BTreeMap<Inode, Node>,
    names: Names,
    next_inode: Inode,
    /// The number of ops applied so far, which is also the latest op's sequence number.
    ops: u64,
    /// The files with unsynced changes. `resized` is the subset with an unsynced resize.
    dirty: BTreeSet<Inode>,
    resized: BTreeSet<Inode>,
    /// The sum of [`Content::stored`] over all files.
    stored: u64,
}

/// A file or directory.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) kind: Kind,
    pub(crate) mode: u16,
    pub(crate) links: u32,
    pub(crate) modified: Duration,
    /// The most recent name given to this inode, used to build its path.
    pub(crate) name: Option<Name>,
    file: File,
    /// The number of the op that created this inode, or of its last `fallocate`. Any sync of the inode
    /// commits the journal up to that op.
    last_allocation: u64,
    /// The number of the last op that changed this inode's names, entries, permissions or time. `fsync`
    /// commits the journal up to that op, but `fdatasync` doesn't.
    last_change: u64,
    /// True if an op has set `modified`. If the time still comes from the initial image, it is assumed to be
    /// more than a clock tick old.
    is_modified_here: bool,
}

impl Node {
    fn new(kind: Kind, mode: u16, modified: Duration, content: Content) -> Node {
        let file = File::from_content(content);
        Node {
            kind,
            mode,
            links: 0,
            modified,
            name: None,
            file,
            last_allocation: 0,
            last_change: 0,
            is_modified_here: false,
        }
    }

    pub(crate) fn content(&self) -> &Content {
        &self.file.current
    }
}

impl FileSystem {
    /// A file system with these files, all of them durable.
    pub(crate) fn new(rules: Rules, image: &Image) -> FileSystem {
        let root = Node { links: 1, ..Node::new(Kind::Directory, 0o700, Duration::ZERO, Content::default()) };
        let mut nodes = BTreeMap::from([(Inode::ROOT, root)]);
        let mut tree = Tree::default();
        let mut directories = BTreeMap::from([(Path::new(""), Inode::ROOT)]);
        for Entry { path, inode, kind, mode, modified, content } in &image.entries {
            let (parent, name) = path.parent().zip(path.file_name()).expect("an entry has a name");
            let name = (directories[parent], name.to_owned());
            tree.set(&name, Some(*inode));
            let node =
                nodes.entry(*inode).or_insert_with(|| Node::new(*kind, *mode, *modified, content.clone()));
            node.links += 1;
            node.name = Some(name);
            if *kind == Kind::Directory {
                directories.insert(path, *inode);
            }
        }
        for (inode, pages) in &image.zeroed {
            nodes.entry(*inode).and_modify(|node| node.file.zeroed.clone_from(pages));
        }
        for (inode, bytes) in &image.reserved {
            nodes.entry(*inode).and_modify(|node| node.file.reserved.insert(content::pages_of(0..*bytes)));
        }
        let Inode(last) = *nodes.keys().next_back().expect("there is a root");
        FileSystem {
            rules,
            stored: nodes.values().map(|node| node.content().stored()).sum(),
            nodes,
            names: Names { current: tree.clone(), durable: tree, pending: Vec::new() },
            next_inode: Inode(last + 1),
            ops: 0,
            dirty: BTreeSet::new(),
            resized: BTreeSet::new(),
        }
    }

    /// Replaces all files by those of an image.
    pub(crate) fn reset(&mut self, image: &Image) {
        let before = std::mem::replace(self, FileSystem::new(self.rules, image));
        for (inode, node) in &mut self.nodes {
            let Some(former) = before.nodes.get(inode) else { continue };
            node.file.zeroed = former.file.durably_zeroed(node.content().len());
            node.file.reserved.clone_from(&former.file.reserved);
        }
        self.next_inode = self.next_inode.max(before.next_inode);
    }

    /// The inode that the next [`Op::Create`] creates.
    pub fn next_inode(&self) -> Inode {
        self.next_inode
    }

    /// Looks up the inode that a name currently refers to.
    pub fn find(&self, (directory, name): &Name) -> Option<Inode> {
        self.entries(*directory).get(name).copied()
    }

    /// The length of a file now; 0 if it does not exist.
    pub fn len_of(&self, inode: Inode) -> u64 {
        self.nodes.get(&inode).map_or(0, |node| node.content().len())
    }

    pub(crate) fn entries(&self, directory: Inode) -> &Entries {
        self.names.current.entries(directory)
    }

    pub(crate) fn node(&self, inode: Inode) -> &Node {
        &self.nodes[&inode]
    }

    fn node_mut(&mut self, inode: Inode) -> &mut Node {
        self.nodes.get_mut(&inode).expect("an inode is kept while it is in use")
    }

    /// The regular files that have a name.
    pub(crate) fn files(&self) -> impl Iterator<Item = (Inode, &Node)> {
        let nodes = self.nodes.iter().map(|(inode, node)| (*inode, node));
        nodes.filter(|(_, node)| node.kind == Kind::File && node.links > 0)
    }

    /// The space that files take, in bytes. Pages of zeros take none.
    pub(crate) fn stored(&self) -> u64 {
        self.stored
    }

    /// The space used by file data and by all inodes except the root, in bytes.
    pub(crate) fn used(&self) -> u64 {
        self.stored() + (self.nodes.len() as u64 - 1) * INODE_SIZE
    }

    /// Applies an op at the time `now`, and returns the op's sequence number.
    pub fn apply(&mut self, op: &Op, now: Duration) -> u64 {
        self.ops += 1;
        let number = self.ops;
        match op {
            Op::Create { name, kind, mode, target } => {
                let inode = self.next_inode;
                self.next_inode.0 += 1;
                let node = Node {
                    last_allocation: number,
                    is_modified_here: true,
                    ..Node::new(*kind, *mode, now, Content::from_bytes(target))
                };
                self.stored += node.content().stored();
                self.nodes.insert(inode, node);
                if let Some(name) = name {
                    self.change_names(op, now, &[(name, Some(inode))]);
                }
            }
            Op::Link(inode, name) => self.change_names(op, now, &[(name, Some(*inode))]),
            Op::Remove(name) => self.change_names(op, now, &[(name, None)]),
            Op::Rename(from, to) => self.change_names(op, now, &[(from, None), (to, self.find(from))]),
            Op::Exchange(a, b) => self.change_names(op, now, &[(a, self.find(b)), (b, self.find(a))]),
            Op::Write(inode, offset, data) => {
                self.change_file(*inode, |file| file.write(number, now, *offset, data.clone(), false));
                let node = self.node_mut(*inode);
                if !node.is_modified_here || now > node.modified + MAX_TICK {
                    node.last_change = number;
                }
                self.set_modified(*inode, now);
            }
            Op::Store(inode, offset, data) => {
                self.change_file(*inode, |file| file.write(number, now, *offset, data.clone(), true));
                self.set_modified(*inode, now);
            }
            Op::Resize(inode, len) => {
                self.change_file(*inode, |file| file.resize(number, now, *len));
                self.resized.insert(*inode);
                self.set_modified(*inode, now);
            }
            Op::SetMode(inode, mode) => {
                let former = std::mem::replace(&mut self.node_mut(*inode).mode, *mode);
                self.node_mut(*inode).last_change = number;
                if self.rules.names == NameModel::Journal && former != *mode {
                    let description = self.describe(op);
                    let former_mode = Some((*inode, former));
                    let change =
                        Change { op: number, time: now, description, former_mode, ..Change::default() };
                    self.names.pending.push(change);
                }
            }
            Op::SetTime(inode, time) => {
                self.set_modified(*inode, *time);
                self.node_mut(*inode).last_change = number;
            }
            Op::Allocate(inode, bytes) => {
                let node = self.node_mut(*inode);
                node.file.allocate(bytes.clone());
                node.last_allocation = number;
            }
            Op::Sync(inode) => self.sync(*inode, WHOLE_FILE, false),
            Op::PartialSync { inode, bytes, is_data_only } => self.sync(*inode, bytes.clone(), *is_data_only),
            Op::StartWriteback(..) => {}
            Op::FailedSync(inode) => {
                self.change_file(*inode, |file| file.fail_sync(number, now));
                self.resized.insert(*inode);
            }
            Op::SyncAll | Op::LateSyncAll => self.sync_all(),
        }
        number
    }

    fn change_names(&mut self, op: &Op, time: Duration, slots: &[(&Name, Option<Inode>)]) {
        let description = self.describe(op);
        let mut destination = Vec::new();
        if slots.iter().any(|(name, _)| name.0 != slots[0].0.0) {
            for (name, _) in slots.iter().filter(|(_, to)| to.is_some()) {
                destination.extend(self.upwards(name).skip(1).cloned());
            }
        }
        let replaced = match op {
            Op::Remove(name) | Op::Rename(_, name) => self.find(name),
            _ => None,
        };
        let removed_directory = replaced.filter(|inode| self.node(*inode).kind == Kind::Directory);

        for &(name, to) in slots {
            self.set_modified(name.0, time);
            let former = self.names.current.set(name, to);
            for changed in [Some(name.0), former, to].into_iter().flatten() {
                self.node_mut(changed).last_change = self.ops;
            }
            if let Some(former) = former {
                self.node_mut(former).links -= 1;
            }
            if let Some(inode) = to {
                let node = self.node_mut(inode);
                node.links += 1;
                node.name = Some(name.clone());
            }
        }
        let slots = slots.iter().map(|&(name, to)| (name.clone(), to)).collect();
        let change = Change {
            op: self.ops,
            time,
            description,
            slots,
            removed_directory,
            destination,
            former_mode: None,
        };
        self.names.pending.push(change);
    }

    fn change_file(&mut self, inode: Inode, change: impl FnOnce(&mut File)) {
        let file = &mut self.node_mut(inode).file;
        let before = file.current.stored();
        change(file);
        let after = file.current.stored();
        self.stored = self.stored + after - before;
        self.dirty.insert(inode);
    }

    fn set_modified(&mut self, inode: Inode, time: Duration) {
        let node = self.node_mut(inode);
        node.modified = time;
        node.is_modified_here = true;
    }

    /// Returns the number of bytes in this file's unsynced writes.
    pub(crate) fn unsynced_bytes(&self, inode: Inode) -> u64 {
        self.node(inode).file.unsynced_bytes()
    }

    /// Flips a bit, to simulate media corruption.
    pub(crate) fn flip(&mut self, inode: Inode, offset: u64, bit: u8) {
        if self.nodes.contains_key(&inode) {
            self.change_file(inode, |file| file.flip(offset, bit));
        }
    }

    /// Frees the files that are not in use, have no name, and cannot regain one in a power failure.
    pub(crate) fn free_unreachable(&mut self, in_use: impl IntoIterator<Item = Inode>) {
        let reachable = self.names.reachable(in_use);
        for (inode, node) in self.nodes.extract_if(.., |inode, _| !reachable.contains(inode)) {
            self.stored -= node.content().stored();
            self.dirty.remove(&inode);
            self.resized.remove(&inode);
        }
        self.names.retain(&reachable);
    }

    /// Returns the choices that determine the outcome of a power failure at this moment.
    pub fn crash(&self) -> Crash<'_> {
        Crash::new(self)
    }

    /// The files as programs see them now.
    pub fn image(&self) -> Image {
        self.image_of(&self.names.current, |inode| self.node(inode).content().clone())
    }

    fn image_of(&self, tree: &Tree, mut content: impl FnMut(Inode) -> Content) -> Image {
        let mut entries = Vec::new();
        let mut directories = vec![(PathBuf::new(), Inode::ROOT)];
        let mut seen = BTreeSet::new();
        while let Some((parent, directory)) = directories.pop() {
            for (name, &inode) in tree.entries(directory) {
                let Node { kind, mode, modified, .. } = *self.node(inode);
                let path = parent.join(name);
                if kind == Kind::Directory {
                    // List each directory only once. If only some of its renames survive a crash, a directory
                    // can end up with two names.
                    if !seen.insert(inode) {
                        continue;
                    }
                    directories.push((path.clone(), inode));
                }
                entries.push(Entry { path, inode, kind, mode, modified, content: content(inode) });
            }
        }
        Image { entries, ..Image::default() }
    }
}
