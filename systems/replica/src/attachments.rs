//! Writes attachments to disk. An attachment is an immutable part of the state that is stored in its own
//! file.
//!
//! The state machine provides the next attachment ([`StateMachine::unstored`]), and keeps it in memory until
//! its file is durable. The file is on the same disk as the log. It is written one chunk at a time, so that a
//! log write never waits for more than one chunk.
//!
//! Attachments must be written faster than new data arrives, or they would pile up in memory. The chunk size
//! therefore grows with the load. It is twice the number of bytes applied to the state machine since the
//! previous chunk, and at least 64 KiB.
//!
//! The replica delays a snapshot until pending attachments are stored, so that the snapshot doesn't have to
//! include their data. [`Rule`](crate::Rule) limits the delay.
//!
//! After a restart, a node only relies on the attachments that its snapshot lists. Replaying the log produces
//! any later attachments again, with the same contents.

use bytes::Bytes;
use raft::machine::{Attachment, Content};
use raft::{Bug, Index, Message, NodeId, StateMachine};
use wal::{Disk, Source};

use crate::interface::{Effects, Noted};
use crate::replica::Replica;

/// The minimum size of a chunk, in bytes. The last chunk of an attachment may be smaller.
const MIN_CHUNK_BYTES: u64 = 64 << 10;

/// The progress of writing an attachment to disk.
#[derive(Default)]
pub(crate) struct Storing {
    content: Option<Content>,
    /// The total size of the log entries applied since the previous chunk was queued, in bytes.
    pub(crate) executed: u64,
    /// After a failed write, the replica retries once it has applied this log index. It retries sooner if it
    /// applies enough bytes to trigger a snapshot.
    not_before: Index,
}

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Starts to store the next attachment, if there is one. Does nothing while another attachment is in
    /// progress or a retry isn't due yet.
    pub(crate) fn store(&mut self) {
        let is_busy = self.storing.content.is_some() || self.wal.files_attachment(Source::Taken);
        let storing = &self.storing;
        let is_early = self.applied < storing.not_before && storing.executed < self.config.snapshots.bytes;
        if is_busy || is_early {
            return;
        }
        let Some(content) = self.machine.unstored() else { return };
        let number = self.machine.attachments().len() as u64 + 1;
        match self.wal.begin_attachment(Source::Taken, number) {
            Ok(()) => {
                // The default values reset the count of applied bytes and the retry delay.
                self.storing = Storing { content: Some(content), ..Storing::default() };
            }
            Err(_) => self.store_later(),
        }
    }

    /// Schedules a retry after an attachment couldn't be written. The failure isn't fatal, so the replica
    /// tries again after it has applied enough log entries to trigger a snapshot.
    pub(crate) fn store_later(&mut self) {
        let not_before = Index(self.applied.0.saturating_add(self.config.snapshots.entries));
        self.storing = Storing { not_before, ..Storing::default() };
    }

    /// Abandons the current attachment because the state machine's state has been replaced.
    pub(crate) fn stop_storing(&mut self) {
        self.storing = Storing::default();
        self.wal.give_up_attachment(Source::Taken);
    }

    /// Queues the next chunk, or finishes the attachment. Called when the previous chunk has been written.
    pub(crate) fn continue_storing(&mut self) {
        let Some(content) = &mut self.storing.content else { return };
        // Write at least twice as fast as new data arrives, so that attachments don't pile up in memory.
        let chunk_bytes = (2 * std::mem::take(&mut self.storing.executed)).max(MIN_CHUNK_BYTES);
        let mut queued = 0;
        while queued < chunk_bytes
            && let Some(piece) = content.next()
        {
            queued += piece.len() as u64;
            self.wal.add_to_attachment(Source::Taken, piece);
        }
        // Sync each chunk separately, so that a single large sync can't hold up the log.
        if queued > 0 {
            self.wal.sync_attachment(Source::Taken);
        } else {
            self.storing.content = None;
            // Ignore the result. This call only fails for attachments fetched from a peer, and this
            // attachment was created locally.
            let _ = self.wal.finish_attachment(Source::Taken, None);
            if self.config.bugs.has(Bug::SnapshotBeforeFiles)
                && let Some(whole) = self.wal.whole_attachment(Source::Taken)
            {
                self.count_as_stored(whole);
            }
        }
    }

    fn count_as_stored(&mut self, (number, attachment): (u64, Attachment)) {
        // Notify the state machine only if it is still waiting for this attachment. A snapshot that was
        // installed during the write may already include it.
        let is_next = self.machine.attachments().len() as u64 + 1 == number;
        if is_next && self.machine.unstored().is_some() {
            self.machine.stored(attachment);
            self.snapshots.attached(attachment.length);
        }
    }

    /// Handles an attachment that has become durable.
    pub(crate) fn on_attached(
        &mut self,
        source: Source,
        (number, attachment): (u64, Attachment),
        effects: &mut Effects<M::Reply>,
    ) {
        if let Some(journal) = &mut self.journal {
            journal.noted.push(Noted::Attached(source, number, attachment));
        }
        match source {
            Source::Fetched => self.fetch_next(effects),
            Source::Taken => self.count_as_stored((number, attachment)),
        }
    }

    /// Sends a piece of an attachment to a peer. An empty piece means that this node can't provide the data.
    pub(crate) fn send_attachment(
        &mut self,
        to: NodeId,
        (number, offset): (u64, u64),
        effects: &mut Effects<M::Reply>,
    ) {
        let found = self.wal.read_attachment(number, offset, self.config.snapshots.piece);
        let bytes: Bytes = found.unwrap_or_default();
        self.send_message(to, Message::AttachmentPiece { number, offset, bytes }, effects);
    }
}
