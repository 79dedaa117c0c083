//! Blocks a program in a chosen file system call, so that a fault can be injected at exactly that point.
//!
//! A sync is blocked before it takes effect. A write or rename is blocked after it takes effect, but before
//! it returns. These are the riskiest moments for a fault.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::{FileSystem, Op};
use crate::state::Shared;

/// The calls that a trap can wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Call {
    /// A sync of a file or directory.
    Sync,
    /// A rename; either of its paths can match.
    Rename,
    /// A write. The kernel may split a large one, and then each part counts.
    Write,
}

/// Matches a path that is relative to the disk's root.
type Filter = Box<dyn Fn(&str) -> bool + Send>;

/// A breakpoint on a call. Once triggered, it blocks that call and all syncs until it is dropped.
pub struct Trap {
    shared: Arc<Shared>,
    id: u64,
}

impl Trap {
    pub(crate) fn set(shared: Arc<Shared>, call: Call, nth: u64, matches: Filter) -> Trap {
        let mut state = shared.lock();
        state.traps.last_id += 1;
        let id = state.traps.last_id;
        state.traps.set.insert(id, Entry { call, matches, remaining: nth, caught: None });
        drop(state);
        Trap { shared, id }
    }

    /// Describes the call that triggered the trap, if any.
    pub fn caught(&self) -> Option<String> {
        self.shared.lock().traps.set[&self.id].caught.clone()
    }
}

impl Drop for Trap {
    fn drop(&mut self) {
        self.shared.change(|state| state.traps.set.remove(&self.id));
    }
}

/// All traps of a disk.
#[derive(Default)]
pub(crate) struct Traps {
    set: BTreeMap<u64, Entry>,
    last_id: u64,
}

struct Entry {
    call: Call,
    matches: Filter,
    /// The number of matching calls left, including the one that triggers the trap.
    remaining: u64,
    caught: Option<String>,
}

impl Traps {
    /// Counts an op towards each matching trap, before the op is applied. Returns true if the op triggers a
    /// trap.
    pub(crate) fn spring(&mut self, files: &FileSystem, op: &Op) -> bool {
        let mut is_caught = false;
        for trap in self.set.values_mut().filter(|trap| trap.caught.is_none()) {
            let paths = match (trap.call, op) {
                (Call::Sync, Op::Sync(inode) | Op::PartialSync { inode, .. })
                | (Call::Write, Op::Write(inode, ..) | Op::Store(inode, ..)) => {
                    vec![files.path(*inode)]
                }
                (Call::Rename, Op::Rename(from, to) | Op::Exchange(from, to)) => {
                    vec![files.path_of(from), files.path_of(to)]
                }
                _ => continue,
            };
            if paths.iter().any(|path| (trap.matches)(path)) {
                trap.remaining = trap.remaining.saturating_sub(1);
            }
            if trap.remaining == 0 {
                trap.caught = Some(files.describe(op));
                is_caught = true;
            }
        }
        is_caught
    }

    pub(crate) fn any_has_sprung(&self) -> bool {
        self.set.values().any(|trap| trap.caught.is_some())
    }
}
