//! Converts the disk's raw ops into steps. It reassembles writes that the kernel split, and classifies and
//! describes each op.

use std::collections::HashMap;
use std::time::Duration;

use faulty_disk::Cause;
use faulty_disk::model::{FileSystem, Inode, Op};

/// A raw file system operation, as reported by the faulty disk.
pub(crate) struct Reported {
    pub(crate) op: Op,
    pub(crate) cause: Cause,
    pub(crate) time: Duration,
    pub(crate) printed: usize,
}

/// A recorded file operation, with the details that reports show.
#[derive(Clone)]
pub(crate) struct Step {
    pub(crate) op: Op,
    pub(crate) action: Action,
    /// The file or directory that the op changes, names or syncs.
    pub(crate) subject: Option<Inode>,
    /// The path that the program used for `subject`.
    pub(crate) path: String,
    pub(crate) description: String,
    /// The process and system call, such as `git#2: fsync`. Empty if unknown.
    pub(crate) caller: String,
    /// The time of the op, since the Unix epoch.
    pub(crate) time: Duration,
    /// The length of the program's output before the op took effect, in bytes.
    pub(crate) printed: usize,
}

/// The kind of an op, independent of its file.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Action {
    Append,
    Overwrite,
    /// A write through `mmap`.
    Store,
    Truncate,
    Grow,
    Chmod,
    Create,
    Rename,
    Remove,
    Sync,
    /// An op that changes nothing that a power failure could lose.
    Other,
}

impl Action {
    /// The name of the action in a sentence, as in `after the rename`.
    pub(crate) fn noun(self) -> &'static str {
        match self {
            Action::Append | Action::Overwrite | Action::Store => "write",
            Action::Truncate => "truncation",
            Action::Grow => "extension",
            Action::Chmod => "chmod",
            Action::Create => "creation",
            Action::Rename => "rename",
            Action::Remove => "removal",
            Action::Sync => "sync",
            Action::Other => "change",
        }
    }

    pub(crate) fn is_write(self) -> bool {
        matches!(self, Action::Append | Action::Overwrite | Action::Store)
    }

    /// True for a truncation, a rename or a removal, each of which can discard a file's contents.
    pub(crate) fn is_destructive(self) -> bool {
        matches!(self, Action::Truncate | Action::Rename | Action::Remove)
    }
}

impl Step {
    /// Returns a step for inserting `sync` directly after this step. It keeps this step's output length,
    /// because the program would print nothing until the sync returns.
    pub(crate) fn followed_by(&self, sync: Op) -> Step {
        Step { action: Action::Sync, subject: sync.synced_inode(), op: sync, ..self.clone() }
    }

    /// Formats the step as a trace line, with its caller in parentheses.
    pub(crate) fn line(&self) -> String {
        self.with_caller(&self.description)
    }

    pub(crate) fn with_caller(&self, description: &str) -> String {
        if self.caller.is_empty() {
            description.to_owned()
        } else {
            format!("{description}  ({})", self.caller)
        }
    }
}

/// Converts raw ops into steps by replaying them on the file system `start`.
pub(crate) fn of(start: &FileSystem, reported: &[Reported]) -> Vec<Step> {
    let mut files = start.clone();
    let mut callers = Callers::default();
    let mut steps = Vec::new();
    for pieces in
        reported.chunk_by(|previous, next| next.cause.is_continuation && next.printed == previous.printed)
    {
        let Reported { cause, time, printed, .. } = &pieces[0];
        let op = joined(pieces);
        let (action, subject) = classify(&files, &op);
        let description = files.describe_as(&op, cause.path.as_deref());
        let path = path_of_subject(&files, &op, subject, cause);
        files.apply(&op, *time);
        let caller = if action == Action::Store {
            "through mmap, at some time since the last sync".to_owned()
        } else {
            callers.describe(cause)
        };
        steps.push(Step { op, action, subject, path, description, caller, time: *time, printed: *printed });
    }
    steps
}

/// Reassembles a write that the kernel split into pieces.
fn joined(pieces: &[Reported]) -> Op {
    let mut op = pieces[0].op.clone();
    if let (Op::Write(_, _, whole) | Op::Store(_, _, whole), [_, _, ..]) = (&mut op, pieces) {
        let parts = pieces.iter().map(|piece| match &piece.op {
            Op::Write(_, _, data) | Op::Store(_, _, data) => &data[..],
            _ => &[],
        });
        *whole = parts.collect::<Vec<_>>().concat().into();
    }
    op
}

/// Returns the path of the file that an op concerns, before the op is applied.
fn path_of_subject(files: &FileSystem, op: &Op, subject: Option<Inode>, cause: &Cause) -> String {
    match op {
        Op::Create { name: Some(name), .. }
        | Op::Link(_, name)
        | Op::Rename(name, _)
        | Op::Exchange(name, _)
        | Op::Remove(name) => files.path_of(name),
        _ => cause.path.clone().or_else(|| Some(files.path(subject?))).unwrap_or_default(),
    }
}

fn classify(files: &FileSystem, op: &Op) -> (Action, Option<Inode>) {
    match op {
        Op::Store(file, ..) => (Action::Store, Some(*file)),
        Op::Write(file, offset, data) if offset + data.len() as u64 > files.len_of(*file) => {
            (Action::Append, Some(*file))
        }
        Op::Write(file, ..) => (Action::Overwrite, Some(*file)),
        Op::Resize(file, len) if *len > files.len_of(*file) => (Action::Grow, Some(*file)),
        Op::Resize(file, _) => (Action::Truncate, Some(*file)),
        Op::SetMode(file, _) => (Action::Chmod, Some(*file)),
        Op::Create { .. } => (Action::Create, Some(files.next_inode())),
        Op::Link(file, _) => (Action::Create, Some(*file)),
        Op::Rename(name, _) | Op::Exchange(name, _) => (Action::Rename, files.find(name)),
        Op::Remove(name) => (Action::Remove, files.find(name)),
        _ if op.is_sync() => (Action::Sync, op.synced_inode()),
        _ => (Action::Other, None),
    }
}

/// Labels processes that share a name as `git`, `git#2` and so on. Unlike PIDs, these labels don't vary
/// between runs.
#[derive(Default)]
struct Callers(HashMap<String, HashMap<u32, usize>>);

impl Callers {
    fn describe(&mut self, cause: &Cause) -> String {
        let process = cause.process.as_ref().map(|(id, name)| {
            let namesakes = self.0.entry(name.clone()).or_default();
            let next = namesakes.len() + 1;
            match *namesakes.entry(*id).or_insert(next) {
                1 => name.clone(),
                number => format!("{name}#{number}"),
            }
        });
        let parts: Vec<&str> = process.as_deref().into_iter().chain(cause.call).collect();
        parts.join(": ")
    }
}
