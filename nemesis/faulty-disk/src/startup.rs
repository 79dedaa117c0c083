//! Tracks the files that programs write during their startup, and never sync.
//!
//! This needs separate tracking, because the crash model doesn't record whether a file became durable through
//! a sync, or because the harness or the kernel's timer wrote it.

use std::collections::BTreeSet;

use crate::model::{FileSystem, Inode, Op};

#[derive(Default)]
pub(crate) struct Startup {
    pub(crate) is_over: bool,
    /// The files that were written during startup, and that no program has synced since.
    unsynced: BTreeSet<Inode>,
}

impl Startup {
    /// Updates the set of unsynced startup files for an op that a program performed.
    pub(crate) fn observe(&mut self, op: &Op) {
        match op {
            Op::Write(inode, ..) | Op::Store(inode, ..) if !self.is_over => {
                self.unsynced.insert(*inode);
            }
            Op::Sync(inode) | Op::PartialSync { inode, .. } => {
                self.unsynced.remove(inode);
            }
            Op::SyncAll | Op::LateSyncAll => self.unsynced.clear(),
            _ => {}
        }
    }

    /// The paths of the files that were never synced, and whose content a power failure would still leave
    /// intact.
    pub(crate) fn spared_files(&self, files: &FileSystem) -> Vec<String> {
        let never_synced = files.files().filter(|(inode, _)| self.unsynced.contains(inode));
        // Skip files that have unsynced writes, such as logs, because a power failure can still damage them.
        let spared = never_synced.filter(|(inode, _)| files.unsynced_bytes(*inode) == 0);
        spared.map(|(inode, _)| files.path(inode)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::model::{Image, Kind, Rules};

    struct Program {
        files: FileSystem,
        startup: Startup,
    }

    impl Program {
        fn apply(&mut self, op: &Op) {
            self.startup.observe(op);
            self.files.apply(op, Duration::ZERO);
        }

        fn write(&mut self, inode: Inode) {
            self.apply(&Op::Write(inode, 0, b"data".to_vec().into()));
        }

        fn create(&mut self, name: &str) -> Inode {
            let inode = self.files.next_inode();
            let name = Some((Inode::ROOT, name.into()));
            self.apply(&Op::Create { name, kind: Kind::File, mode: 0o600, target: Vec::new() });
            self.write(inode);
            inode
        }
    }

    #[test]
    fn only_startup_files_that_are_never_synced_are_spared() {
        let files = FileSystem::new(Rules::default(), &Image::default());
        let mut program = Program { files, startup: Startup::default() };
        let [_, synced, synced_later, log, _] =
            ["id", "synced", "synced-later", "log", "removed"].map(|name| program.create(name));
        program.apply(&Op::Sync(synced));
        assert!(program.startup.spared_files(&program.files).is_empty(), "a power failure would lose them");

        // End the startup as the harness does, by making everything durable without a sync from the program.
        program.startup.is_over = true;
        program.files.apply(&Op::SyncAll, Duration::ZERO);
        program.apply(&Op::Sync(synced_later));
        program.apply(&Op::Remove((Inode::ROOT, "removed".into())));
        program.write(log);
        program.create("new");

        assert_eq!(program.startup.spared_files(&program.files), ["id"]);
    }
}
