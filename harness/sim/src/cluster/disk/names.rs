//! A simulated directory, which tracks both its visible and its durable entries.

use std::io;

use litemap::LiteMap;
use wal::FileId;

#[derive(Debug, Default)]
pub(super) struct Names {
    now: LiteMap<String, FileId>,
    durable: LiteMap<String, FileId>,
    /// The entries that the page cache treats as durable after a failed sync, and won't write again.
    assumed_durable: Option<LiteMap<String, FileId>>,
}

impl Names {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, FileId)> {
        self.now.iter().map(|(name, file)| (name, *file))
    }

    /// The names that survive a power cut.
    pub(super) fn durable(&self) -> impl Iterator<Item = (&String, FileId)> {
        self.durable.iter().map(|(name, file)| (name, *file))
    }

    pub(super) fn find(&self, name: &str) -> Option<FileId> {
        self.now.get(name).copied()
    }

    pub(super) fn add(&mut self, name: &str, file: FileId) {
        self.now.insert(name.to_owned(), file);
    }

    pub(super) fn rename(&mut self, from: &str, to: String) -> io::Result<()> {
        let file = self.now.remove(from).ok_or(io::ErrorKind::NotFound)?;
        self.now.insert(to, file);
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) -> io::Result<()> {
        self.now.remove(name).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) fn sync(&mut self) {
        match self.assumed_durable.take() {
            None => self.durable.clone_from(&self.now),
            Some(assumed_durable) => {
                carry_over(&assumed_durable, &self.now, &mut self.durable);
                self.assumed_durable = Some(self.now.clone());
            }
        }
    }

    /// Fails a directory sync. As with file data, the entries are marked clean and stay visible, but later
    /// syncs don't write them.
    pub(super) fn fail_sync(&mut self) {
        self.assumed_durable = Some(self.now.clone());
    }

    /// Evicts the entries of failed syncs from the page cache. Called when the process exits.
    pub(super) fn evict(&mut self) {
        if let Some(assumed_durable) = self.assumed_durable.take() {
            let seen = std::mem::replace(&mut self.now, self.durable.clone());
            carry_over(&assumed_durable, &seen, &mut self.now);
        }
    }

    /// True if a visible or a durable directory entry points to the file.
    pub(super) fn is_named(&self, file: FileId) -> bool {
        self.now.iter().chain(self.durable.iter()).any(|(_, there)| *there == file)
    }

    /// Cuts the power. Each unsynced entry either survives or reverts to its state at the last directory
    /// sync. Returns the number of entries that reverted.
    pub(super) fn cut(&mut self, mut keep: impl FnMut() -> bool) -> u64 {
        let mut touched: Vec<String> =
            self.now.iter().chain(self.durable.iter()).map(|(name, _)| name.clone()).collect();
        touched.sort_unstable();
        touched.dedup();
        touched.retain(|name| self.now.get(name) != self.durable.get(name));
        let assumed_durable = self.assumed_durable.take();
        let forgotten = |name: &String, now: Option<&FileId>| {
            assumed_durable.as_ref().is_some_and(|assumed_durable| assumed_durable.get(name) == now)
        };
        let mut lost = 0;
        for name in touched {
            if forgotten(&name, self.now.get(&name)) || !keep() {
                lost += 1;
            } else if let Some(&file) = self.now.get(&name) {
                self.durable.insert(name, file);
            } else {
                self.durable.remove(&name);
            }
        }
        self.now.clone_from(&self.durable);
        lost
    }

    /// Copies each file that has several names, so that every name has its own file. A power cut after a
    /// rename can leave both the old and the new name.
    pub(super) fn separate_copies(&mut self, mut copy: impl FnMut(FileId) -> FileId) {
        let mut seen = Vec::new();
        for (_, file) in self.now.iter_mut() {
            if seen.contains(file) {
                *file = copy(*file);
            } else {
                seen.push(*file);
            }
        }
        self.durable.clone_from(&self.now);
    }
}

/// Applies the difference between `before` and `after` to `to`.
fn carry_over(
    before: &LiteMap<String, FileId>,
    after: &LiteMap<String, FileId>,
    to: &mut LiteMap<String, FileId>,
) {
    for (name, _) in before.iter().filter(|(name, _)| !after.contains_key(*name)) {
        to.remove(name);
    }
    for (name, file) in after.iter().filter(|(name, file)| before.get(*name) != Some(*file)) {
        to.insert(name.clone(), *file);
    }
}
