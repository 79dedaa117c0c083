//! Groups a leader's writes into fewer, larger batches.
//!
//! Each batch costs a write, a sync and several wake-ups on every node, which together take far more CPU time
//! than a small write. If every write were proposed immediately, a busy leader would send many small batches.
//! So new writes are held while earlier entries are uncommitted, and are then proposed together. This adds
//! little latency, because the disk syncs one group at a time, and the writes would have waited there anyway.
//! An idle leader never delays a write.
//!
//! Batching does not affect safety. To the replica, a held write has not arrived yet, and a message that is
//! dropped here was lost by the network.

use std::time::Duration;

use raft::{Envelope, Message, Mono};

/// The maximum time that a write is held. This lets several batches be in flight on a slow network.
const MAX_WAIT: Duration = Duration::from_millis(2);
/// A batch of this many writes is proposed immediately, because a larger batch would save little.
const FULL: usize = 64;

/// Writes that have not been passed to the replica yet, in the order of their arrival.
pub(crate) struct Batch<W> {
    writes: Vec<W>,
    deadline: Option<Mono>,
}

impl<W> Batch<W> {
    pub(crate) fn new() -> Batch<W> {
        Batch { writes: Vec::new(), deadline: None }
    }

    pub(crate) fn add(&mut self, write: W, now: Mono) {
        self.writes.push(write);
        self.deadline.get_or_insert(now.after(MAX_WAIT));
    }

    /// Returns the time by which the writes must be proposed, or `None` if the batch is empty.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    /// Takes all writes if they are due, and otherwise none. `is_replicating` is true if this node is the
    /// leader and has uncommitted entries.
    pub(crate) fn take_due(&mut self, is_replicating: bool, now: Mono) -> Vec<W> {
        let may_wait = self.writes.len() < FULL && self.deadline.is_some_and(|deadline| now < deadline);
        if is_replicating && may_wait {
            return Vec::new();
        }
        self.deadline = None;
        std::mem::take(&mut self.writes)
    }
}

/// Returns true if `envelope` is an empty append that a `later` append to the same follower makes redundant.
/// An empty append only announces the commit index, which the later append does too. Dropping it saves a
/// message and a response.
pub(crate) fn is_superseded(envelope: &Envelope, later: &[Envelope]) -> bool {
    let Message::Append { suffix: notice, .. } = &envelope.message else { return false };
    let replaces = |next: &Envelope| {
        let continues =
            matches!(&next.message, Message::Append { suffix, .. } if suffix.after() == notice.after());
        continues && next.to == envelope.to && next.term == envelope.term
    };
    notice.entries().is_empty() && later.iter().any(replaces)
}

#[cfg(test)]
mod tests {
    use raft::{Entry, EntryId, Index, NodeId, Payload, Suffix, Term, Wall};

    use super::*;

    const START: Mono = Mono(1_000);

    fn batch_of(count: usize) -> Batch<usize> {
        let mut batch = Batch::new();
        (0..count).for_each(|write| batch.add(write, START));
        batch
    }

    #[test]
    fn writes_wait_only_for_uncommitted_entries() {
        let mut batch = batch_of(3);
        assert!(batch.take_due(true, START).is_empty());
        assert_eq!(batch.take_due(false, START), [0, 1, 2]);
        assert_eq!(batch.deadline(), None);
    }

    #[test]
    fn later_writes_do_not_extend_the_wait() {
        let mut batch = batch_of(1);
        batch.add(1, START.after(MAX_WAIT / 2));
        assert_eq!(batch.take_due(true, START.after(MAX_WAIT)), [0, 1]);
    }

    #[test]
    fn full_batch_does_not_wait() {
        assert_eq!(batch_of(FULL).take_due(true, START).len(), FULL);
    }

    fn append(to: u16, after: u64, count: u64) -> Envelope {
        let entry = |index| Entry {
            id: EntryId::new(index, 1),
            stamp: Wall(1),
            request: None,
            payload: Payload::Noop,
        };
        let suffix =
            Suffix::new(EntryId::new(after, 1), (after + 1..=after + count).map(entry).collect()).unwrap();
        let message = Message::Append { suffix, commit: Index(after) };
        Envelope { from: NodeId(1), to: NodeId(to), term: Term(1), message }
    }

    #[test]
    fn only_an_empty_append_that_is_repeated_is_superseded() {
        assert!(is_superseded(&append(2, 5, 0), &[append(3, 5, 1), append(2, 5, 1)]));
        assert!(!is_superseded(&append(2, 5, 0), &[append(3, 5, 1)]), "another follower");
        assert!(!is_superseded(&append(2, 5, 0), &[append(2, 3, 1)]), "another place in the log");
        assert!(!is_superseded(&append(2, 5, 1), &[append(2, 5, 1)]), "it has entries");
    }
}
