//! The crash model: ops go in, and the states that a power failure can leave come out. It does no I/O.
//!
//! A finding is only as good as this model, so it prefers missing a bug to producing a state that no disk leaves. The
//! numbers of the rules are those in `docs/testing/disks.md`.
//!
//! Each file and each folder has a current state, a durable one, and the list of changes in between. A sync moves
//! changes into the durable state. A [`Crash`] lists what a power failure has to decide about the remaining ones.
//!
//! Not here: the simulator's disk. Its rules are harsher, which is fine for our own log but would accuse others falsely.

pub(crate) mod content;
mod crash;
mod file;
pub(crate) mod image;
mod names;
mod op;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use self::content::Content;
pub use self::crash::{Crash, LostData, Outcome, Pattern};
use self::file::File;
use self::image::Entry;
pub use self::image::Image;
use self::names::{Change, Entries, Names, Tree};
pub use self::op::{Inode, Kind, Name, Op};

/// Rule 9: when Linux, with its usual settings, writes data and names without being asked.
const MAX_AGE_OF_DATA: Duration = Duration::from_secs(35);
const MAX_AGE_OF_NAMES: Duration = Duration::from_secs(5);
/// Rule 9: the memory for unsynced changes, in bytes. Linux also starts to write when too many pages are dirty.
const MAX_UNSYNCED: u64 = 64 << 20;

/// The space that a file or folder takes beside its data, in bytes: about its memory in this model.
const INODE_SIZE: u64 = 1024;

/// The longest chain of folders that a description follows.
const MAX_DEPTH: usize = 256;

/// The parts of the model that a user can choose.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Rules {
    /// What a disk writes atomically.
    pub sector: Sector,
    /// When names become durable.
    pub names: NameModel,
}

/// The unit that a disk writes atomically.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Sector {
    /// 512 bytes.
    Small,
    /// 4,096 bytes.
    #[default]
    Page,
}

impl Sector {
    /// Its size.
    pub fn bytes(self) -> u64 {
        match self {
            Sector::Small => 512,
            Sector::Page => content::PAGE,
        }
    }
}

/// When creations, links, removals and renames become durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum NameModel {
    /// As with ext4 and XFS: they survive in order, and any sync commits all of them.
    #[default]
    Journal,
    /// Only what POSIX promises: they survive independently, and only a sync of their folder commits them.
    Posix,
}

impl NameModel {
    /// Its name in flags and reports.
    pub fn name(self) -> &'static str {
        match self {
            NameModel::Journal => "journal",
            NameModel::Posix => "posix",
        }
    }
}

/// A file system that knows what is durable. Times are measured from the Unix epoch.
#[derive(Clone, Debug)]
pub struct FileSystem {
    rules: Rules,
    nodes: BTreeMap<Inode, Node>,
    names: Names,
    next_inode: Inode,
    /// The number of the last op. The first one has number 1.
    ops: u64,
    /// The files with unsynced changes, and those among them whose length was set.
    dirty: BTreeSet<Inode>,
    resized: BTreeSet<Inode>,
    /// The sum of [`Content::stored`] over all files.
    stored: u64,
}

/// A file or folder.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) kind: Kind,
    pub(crate) mode: u16,
    pub(crate) links: u32,
    pub(crate) modified: Duration,
    /// The name that it was given last.
    pub(crate) name: Option<Name>,
    file: File,
}

impl Node {
    pub(crate) fn content(&self) -> &Content {
        &self.file.current
    }
}

impl FileSystem {
    /// A file system with these files, all of them durable.
    pub fn new(rules: Rules, image: &Image) -> FileSystem {
        let node = |kind, mode, modified, content| Node {
            kind,
            mode,
            links: 0,
            modified,
            name: None,
            file: File::of(content),
        };
        let root = Node { links: 1, ..node(Kind::Folder, 0o700, Duration::ZERO, Content::default()) };
        let mut nodes = BTreeMap::from([(Inode::ROOT, root)]);
        let mut tree = Tree::default();
        let mut folders = BTreeMap::from([(Path::new(""), Inode::ROOT)]);
        for Entry { path, inode, kind, mode, modified, content } in &image.entries {
            let (parent, name) = path.parent().zip(path.file_name()).expect("an entry has a name");
            let name = (folders[parent], name.to_owned());
            tree.set(&name, Some(*inode));
            let node = nodes.entry(*inode).or_insert_with(|| node(*kind, *mode, *modified, content.clone()));
            node.links += 1;
            node.name = Some(name);
            if *kind == Kind::Folder {
                folders.insert(path, *inode);
            }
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
        let next_inode = self.next_inode;
        *self = FileSystem::new(self.rules, image);
        self.next_inode = self.next_inode.max(next_inode);
    }

    /// The inode that the next [`Op::Create`] creates.
    pub fn next_inode(&self) -> Inode {
        self.next_inode
    }

    /// What a name refers to now.
    pub fn find(&self, (folder, name): &Name) -> Option<Inode> {
        self.entries(*folder).get(name).copied()
    }

    pub(crate) fn entries(&self, folder: Inode) -> &Entries {
        self.names.current.entries(folder)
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

    /// The same, with the space for the inodes below the top.
    pub(crate) fn used(&self) -> u64 {
        self.stored() + (self.nodes.len() as u64 - 1) * INODE_SIZE
    }

    /// Applies an op at this time, and returns its number.
    pub fn apply(&mut self, op: &Op, now: Duration) -> u64 {
        self.ops += 1;
        let number = self.ops;
        match op {
            Op::Create { name, kind, mode, target } => {
                let inode = self.next_inode;
                self.next_inode.0 += 1;
                let file = File::of(Content::of(target));
                self.stored += file.current.stored();
                self.nodes.insert(
                    inode,
                    Node { kind: *kind, mode: *mode, links: 0, modified: now, name: None, file },
                );
                if let Some(name) = name {
                    self.change_names(op, now, &[(name, Some(inode))]);
                }
            }
            Op::Link(inode, name) => self.change_names(op, now, &[(name, Some(*inode))]),
            Op::Remove(name) => self.change_names(op, now, &[(name, None)]),
            Op::Rename(from, to) => self.change_names(op, now, &[(from, None), (to, self.find(from))]),
            Op::Exchange(a, b) => self.change_names(op, now, &[(a, self.find(b)), (b, self.find(a))]),
            Op::Write(inode, offset, data) => {
                self.change_file(*inode, |file| file.write(number, now, *offset, data.clone()));
                self.set_modified(*inode, now);
            }
            Op::Resize(inode, len) => {
                self.change_file(*inode, |file| file.resize(number, now, *len));
                self.resized.insert(*inode);
                self.set_modified(*inode, now);
            }
            Op::SetMode(inode, mode) => {
                let former = std::mem::replace(&mut self.node_mut(*inode).mode, *mode);
                if self.rules.names == NameModel::Journal && former != *mode {
                    let (description, former_mode) = (self.describe(op), Some((*inode, former)));
                    let change =
                        Change { op: number, time: now, description, former_mode, ..Change::default() };
                    self.names.pending.push(change);
                }
            }
            Op::SetTime(inode, time) => self.set_modified(*inode, *time),
            Op::Sync(inode) => {
                self.sync_file(*inode);
                match self.rules.names {
                    NameModel::Journal => self.commit_journal(),
                    NameModel::Posix if self.node(*inode).kind == Kind::Folder => {
                        self.names.commit_folder(*inode);
                    }
                    NameModel::Posix => {}
                }
            }
            Op::FailedSync(inode) => {
                self.change_file(*inode, |file| file.fail_sync(number, now));
                self.resized.insert(*inode);
            }
            Op::SyncAll | Op::LateSyncAll => {
                for inode in self.dirty.clone() {
                    self.sync_file(inode);
                }
                self.names.commit_all();
            }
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
        let removed_folder = replaced.filter(|inode| self.node(*inode).kind == Kind::Folder);

        for &(name, to) in slots {
            self.set_modified(name.0, time);
            if let Some(former) = self.names.current.set(name, to) {
                self.node_mut(former).links -= 1;
            }
            if let Some(inode) = to {
                let node = self.node_mut(inode);
                node.links += 1;
                node.name = Some(name.clone());
            }
        }
        let slots = slots.iter().map(|&(name, to)| (name.clone(), to)).collect();
        let change =
            Change { op: self.ops, time, description, slots, removed_folder, destination, former_mode: None };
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

    fn sync_file(&mut self, inode: Inode) {
        self.node_mut(inode).file.sync();
        self.dirty.remove(&inode);
        self.resized.remove(&inode);
    }

    fn commit_journal(&mut self) {
        self.names.commit_all();
        for inode in std::mem::take(&mut self.resized) {
            self.node_mut(inode).file.commit_resizes();
        }
    }

    /// Makes all names durable, as the kernel does after some time, or when it needs the space of deleted files.
    pub(crate) fn commit_names(&mut self) {
        match self.rules.names {
            NameModel::Journal => self.commit_journal(),
            NameModel::Posix => self.names.commit_all(),
        }
    }

    fn set_modified(&mut self, inode: Inode, time: Duration) {
        self.node_mut(inode).modified = time;
    }

    /// The bytes that were written to this file since its last sync.
    pub(crate) fn unsynced_bytes(&self, inode: Inode) -> u64 {
        self.node(inode).file.unsynced_bytes()
    }

    /// Inverts a bit, as a defect of the medium does.
    pub(crate) fn flip(&mut self, inode: Inode, offset: u64, bit: u8) {
        if self.nodes.contains_key(&inode) {
            self.change_file(inode, |file| file.flip(offset, bit));
        }
    }

    /// Rule 9: makes durable what the kernel would have written by now without being asked.
    pub fn write_back(&mut self, now: Duration) {
        if self.names.pending.first().is_some_and(|oldest| oldest.time + MAX_AGE_OF_NAMES <= now) {
            self.commit_names();
        }

        // As in Linux, a file is written as a whole, and the one that has been dirty for longest comes first.
        let files = self.dirty.iter().map(|inode| (*inode, &self.node(*inode).file));
        let mut files: Vec<_> = files.map(|(inode, file)| (file.dirty_since, file.unsynced, inode)).collect();
        files.sort_unstable();
        let mut unsynced: u64 = files.iter().map(|(_, bytes, _)| bytes).sum();
        for (since, bytes, inode) in files {
            if since.is_some_and(|since| now < since + MAX_AGE_OF_DATA) && unsynced <= MAX_UNSYNCED {
                break;
            }
            // A new length reaches the disk through the journal, after all that precedes it there.
            if self.rules.names == NameModel::Journal && !self.node(inode).file.lengths().is_empty() {
                self.commit_journal();
            }
            self.sync_file(inode);
            unsynced -= bytes;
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

    /// What a power failure at this moment has to decide.
    pub fn crash(&self) -> Crash<'_> {
        Crash::of(self)
    }

    /// The files as programs see them now.
    pub fn image(&self) -> Image {
        self.image_of(&self.names.current, |inode| self.node(inode).content().clone())
    }

    fn image_of(&self, tree: &Tree, mut content: impl FnMut(Inode) -> Content) -> Image {
        let mut entries = Vec::new();
        let mut folders = vec![(PathBuf::new(), Inode::ROOT)];
        let mut seen = BTreeSet::new();
        while let Some((parent, folder)) = folders.pop() {
            for (name, &inode) in tree.entries(folder) {
                let Node { kind, mode, modified, .. } = *self.node(inode);
                let path = parent.join(name);
                if kind == Kind::Folder {
                    // Renames that survive independently could give a folder two names.
                    if !seen.insert(inode) {
                        continue;
                    }
                    folders.push((path.clone(), inode));
                }
                entries.push(Entry { path, inode, kind, mode, modified, content: content(inode) });
            }
        }
        Image { entries }
    }

    /// The last path of a file or folder, relative to the top.
    pub fn path(&self, inode: Inode) -> String {
        match self.nodes.get(&inode).and_then(|node| node.name.as_ref()) {
            Some(name) => self.path_of(name),
            None if inode == Inode::ROOT => ".".to_owned(),
            None => "(unnamed)".to_owned(),
        }
    }

    /// The path of a name, relative to the top.
    pub fn path_of(&self, name: &Name) -> String {
        let mut parts: Vec<_> = self.upwards(name).map(|(_, name)| name.to_string_lossy()).collect();
        parts.reverse();
        parts.join("/")
    }

    /// A name, and the names of the folders above it.
    fn upwards<'a>(&'a self, name: &'a Name) -> impl Iterator<Item = &'a Name> {
        std::iter::successors(Some(name), |(folder, _)| self.nodes.get(folder)?.name.as_ref()).take(MAX_DEPTH)
    }

    /// An op in words, such as `rename db.new to db`. Call it before the op is applied.
    pub fn describe(&self, op: &Op) -> String {
        match op {
            Op::Create { name: None, .. } => "create an unnamed file".to_owned(),
            Op::Create { name: Some(name), kind: Kind::Folder, .. } => {
                format!("mkdir {}", self.path_of(name))
            }
            Op::Create { name: Some(name), .. } => format!("create {}", self.path_of(name)),
            Op::Link(inode, name) => format!("link {} as {}", self.path(*inode), self.path_of(name)),
            Op::Remove(name) => format!("remove {}", self.path_of(name)),
            Op::Rename(from, to) => format!("rename {} to {}", self.path_of(from), self.path_of(to)),
            Op::Exchange(a, b) => format!("exchange {} and {}", self.path_of(a), self.path_of(b)),
            Op::Write(inode, offset, data) => {
                format!("write {} bytes to {} at {offset}", data.len(), self.path(*inode))
            }
            Op::Resize(inode, len) => format!("truncate {} to {len} bytes", self.path(*inode)),
            Op::SetMode(inode, mode) => format!("chmod {mode:o} {}", self.path(*inode)),
            Op::SetTime(inode, _) => format!("set the time of {}", self.path(*inode)),
            Op::Sync(Inode::ROOT) => "sync the data folder".to_owned(),
            Op::Sync(inode) if self.node(*inode).kind == Kind::Folder => {
                format!("sync the folder {}", self.path(*inode))
            }
            Op::Sync(inode) => format!("sync {}", self.path(*inode)),
            Op::FailedSync(inode) => format!("fail to sync {}", self.path(*inode)),
            Op::SyncAll | Op::LateSyncAll => "sync the whole file system".to_owned(),
        }
    }
}
