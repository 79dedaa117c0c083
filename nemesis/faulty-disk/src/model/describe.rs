//! Human-readable descriptions of paths and ops.

use std::ops::Range;

use super::{FileSystem, Inode, Kind, Name, Op, WHOLE_FILE};

/// The maximum number of path components to follow when building a path.
const MAX_DEPTH: usize = 256;

impl FileSystem {
    /// Returns the most recent path of a file or directory, relative to the root.
    pub fn path(&self, inode: Inode) -> String {
        match self.nodes.get(&inode).and_then(|node| node.name.as_ref()) {
            Some(name) => self.path_of(name),
            None if inode == Inode::ROOT => ".".to_owned(),
            None => "(unnamed)".to_owned(),
        }
    }

    /// Returns the path of a directory entry, relative to the root.
    pub fn path_of(&self, name: &Name) -> String {
        let mut parts: Vec<_> = self.upwards(name).map(|(_, name)| name.to_string_lossy()).collect();
        parts.reverse();
        parts.join("/")
    }

    /// Iterates over `name` and the entries of its ancestor directories, towards the root.
    pub(super) fn upwards<'a>(&'a self, name: &'a Name) -> impl Iterator<Item = &'a Name> {
        std::iter::successors(Some(name), |(directory, _)| self.nodes.get(directory)?.name.as_ref())
            .take(MAX_DEPTH)
    }

    /// Describes an op, for example as `rename db.new to db`. Call this before applying the op.
    pub fn describe(&self, op: &Op) -> String {
        self.describe_as(op, None)
    }

    /// Like `describe`, but shows `other_path`, if given, as the path of the op's inode.
    pub fn describe_as(&self, op: &Op, other_path: Option<&str>) -> String {
        let path = |inode: &Inode| other_path.map_or_else(|| self.path(*inode), str::to_owned);
        match op {
            Op::Create { name: None, .. } => "create an unnamed file".to_owned(),
            Op::Create { name: Some(name), kind: Kind::Directory, .. } => {
                format!("mkdir {}", self.path_of(name))
            }
            Op::Create { name: Some(name), .. } => format!("create {}", self.path_of(name)),
            Op::Link(inode, name) => format!("link {} as {}", path(inode), self.path_of(name)),
            Op::Remove(name) => format!("remove {}", self.path_of(name)),
            Op::Rename(from, to) => format!("rename {} to {}", self.path_of(from), self.path_of(to)),
            Op::Exchange(a, b) => format!("exchange {} and {}", self.path_of(a), self.path_of(b)),
            Op::Write(inode, offset, data) | Op::Store(inode, offset, data) => {
                let unit = if data.len() == 1 { "byte" } else { "bytes" };
                format!("write {} {unit} to {} at {offset}", data.len(), path(inode))
            }
            Op::Resize(inode, len) => format!("truncate {} to {len} bytes", path(inode)),
            Op::SetMode(inode, mode) => format!("chmod {mode:o} {}", path(inode)),
            Op::SetTime(inode, _) => format!("set the time of {}", path(inode)),
            Op::Allocate(inode, bytes) => format!("allocate or free {}", part_of(&path(inode), bytes)),
            Op::Sync(Inode::ROOT) => "sync the data directory".to_owned(),
            Op::Sync(inode) if self.node(*inode).kind == Kind::Directory => {
                format!("sync the directory {}", path(inode))
            }
            Op::Sync(inode) => format!("sync {}", path(inode)),
            Op::PartialSync { inode, bytes, .. } => format!("sync {}", part_of(&path(inode), bytes)),
            Op::StartWriteback(inode, bytes) => {
                format!("start writing {}, which makes nothing durable", part_of(&path(inode), bytes))
            }
            Op::FailedSync(inode) => format!("fail to sync {}", path(inode)),
            Op::SyncAll | Op::LateSyncAll => "sync the whole file system".to_owned(),
        }
    }
}

fn part_of(path: &str, bytes: &Range<u64>) -> String {
    if *bytes == WHOLE_FILE {
        path.to_owned()
    } else if bytes.end >= WHOLE_FILE.end {
        format!("{path} from byte {}", bytes.start)
    } else {
        format!("bytes {} to {} of {path}", bytes.start, bytes.end - 1)
    }
}
