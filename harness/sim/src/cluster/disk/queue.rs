//! The queue of pending disk changes, and their completion times.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use litemap::LiteMap;
use rand::{Rng, RngExt};
use wal::disk::Change;
use wal::{FileId, Ticket};

/// An ordering domain for disk changes: one file, or the directory. Changes in the same lane complete in
/// request order, but changes in different lanes may be reordered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Lane {
    Directory,
    File(FileId),
}

impl Lane {
    pub(super) fn from_change(change: &Change) -> Lane {
        match change {
            Change::Edit(file, _) | Change::Sync(file) => Lane::File(*file),
            Change::Rename(..) | Change::Remove(_) | Change::SyncDir => Lane::Directory,
        }
    }
}

fn is_sync(change: &Change) -> bool {
    matches!(change, Change::Sync(_) | Change::SyncDir)
}

/// The latencies of a write to the page cache, a normal sync and an unusually slow sync, in nanoseconds.
const WRITE: Range<u64> = 10_000..40_000;
const SYNC: Range<u64> = 50_000..500_000;
const SLOW_SYNC: Range<u64> = 500_000..10_000_000;
/// One in this many syncs is unusually slow.
const SLOW_SYNC_EVERY: u32 = 200;

#[derive(Debug, Default)]
pub(super) struct Queue {
    last: u64,
    /// All incomplete changes.
    changes: LiteMap<Ticket, Change>,
    /// Changes that haven't started.
    waiting: VecDeque<Ticket>,
    /// Changes that started while the disk was stuck.
    hanging: Vec<Ticket>,
    /// For each file and for the directory, the completion time of the last change that has started.
    busy_until: LiteMap<Lane, u64>,
}

impl Queue {
    pub(super) fn add(&mut self, change: Change) -> Ticket {
        self.last += 1;
        let ticket = Ticket(self.last);
        self.changes.insert(ticket, change);
        self.waiting.push_back(ticket);
        ticket
    }

    /// True if this file has a pending change.
    pub(super) fn concerns(&self, file: FileId) -> bool {
        self.changes.iter().any(|(_, change)| Lane::from_change(change) == Lane::File(file))
    }

    /// The last ticket that was issued.
    pub(super) fn last(&self) -> Ticket {
        Ticket(self.last)
    }

    /// Dequeues the oldest change that hasn't started, and returns its ticket.
    pub(super) fn next(&mut self) -> Option<Ticket> {
        std::iter::from_fn(|| self.waiting.pop_front()).find(|ticket| self.changes.get(ticket).is_some())
    }

    pub(super) fn hang(&mut self, ticket: Ticket) {
        self.hanging.push(ticket);
    }

    pub(super) fn take_hanging(&mut self) -> Vec<Ticket> {
        let mut hanging = std::mem::take(&mut self.hanging);
        hanging.retain(|ticket| self.changes.get(ticket).is_some());
        hanging
    }

    /// True if `ticket` identifies a pending file or directory sync.
    pub(super) fn is_sync(&self, ticket: Ticket) -> bool {
        self.changes.get(&ticket).is_some_and(is_sync)
    }

    /// Chooses the completion time of a change that starts now, after all earlier changes to the same file or
    /// directory.
    pub(super) fn time(&mut self, ticket: Ticket, now: u64, slow: Duration, rng: &mut impl Rng) -> u64 {
        let change = self.changes.get(&ticket).expect("it has not begun");
        let takes = if is_sync(change) {
            let slow = u64::try_from(slow.as_nanos()).unwrap_or(u64::MAX);
            let range = if rng.random_ratio(1, SLOW_SYNC_EVERY) { SLOW_SYNC } else { SYNC };
            rng.random_range(range).saturating_add(slow)
        } else {
            rng.random_range(WRITE)
        };
        let busy = self.busy_until.entry(Lane::from_change(change)).or_insert(0);
        *busy = now.max(*busy).saturating_add(takes);
        *busy
    }

    /// Removes and returns a change, if it is still incomplete.
    pub(super) fn take(&mut self, ticket: Ticket) -> Option<Change> {
        let change = self.changes.remove(&ticket)?;
        assert!(
            self.changes
                .iter()
                .take_while(|(earlier, _)| **earlier < ticket)
                .all(|(_, earlier)| Lane::from_change(earlier) != Lane::from_change(&change)),
            "the changes of one file are done in order"
        );
        Some(change)
    }

    /// Returns the oldest pending change, if its ticket is at most `upto`.
    pub(super) fn oldest(&self, upto: Ticket) -> Option<Ticket> {
        self.changes.first().map(|(oldest, _)| *oldest).filter(|oldest| *oldest <= upto)
    }

    /// Empties the queue when the process is killed. Returns the changes that had already reached the kernel:
    /// a random prefix for each file, and for the directory.
    pub(super) fn abandon(&mut self, rng: &mut impl Rng) -> Vec<Change> {
        let mut left: LiteMap<Lane, usize> = LiteMap::default();
        for (_, change) in self.changes.iter() {
            *left.entry(Lane::from_change(change)).or_insert(0_usize) += 1;
        }
        for (_, count) in left.iter_mut() {
            *count = rng.random_range(0..=*count);
        }
        let changes = std::mem::take(&mut self.changes);
        self.clear();
        let mut reached = Vec::new();
        for (_, change) in changes {
            if let Some(more) = left.get_mut(&Lane::from_change(&change)).filter(|more| **more > 0) {
                *more -= 1;
                reached.push(change);
            }
        }
        reached
    }

    /// Removes all changes. Ticket numbers are not used again.
    pub(super) fn clear(&mut self) {
        *self = Queue { last: self.last, ..Queue::default() };
    }
}
