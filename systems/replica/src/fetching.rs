//! Fetches a snapshot from a peer, along with its attachments (immutable state files that it refers to).
//!
//! A follower that is offered a snapshot requests it piece by piece, by offset. A [`FetchWindow`] decides
//! how many requests are in flight, puts the pieces in order, and repeats the requests for lost pieces. A
//! piece that doesn't match an open request is ignored.
//!
//! A snapshot's first piece lists its attachments. Missing attachments are fetched in the same way, and each
//! gets its final name once its hash is verified. Only then does the replica rename the snapshot and notify
//! the core. Otherwise, a node could acknowledge entries without having all their data, and later be the only
//! node left with those entries.
//!
//! Attachments are identical on all nodes, so if one member can't send an attachment, the replica tries the
//! next member. Complete attachments are kept even if the snapshot is discarded, so a retry skips them.
//!
//! A new offer replaces the current fetch only if the fetch is stuck or its snapshot is no longer available.
//! Otherwise, newer snapshots could keep restarting a slow fetch forever. Even an *older* snapshot replaces a
//! stuck fetch, because the only peer with the newer snapshot may be permanently lost.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::machine::Attachment;
use raft::{Bug, Checkpoint, EntryId, Message, NodeId, Offer, StateMachine};
use wal::{Disk, Source};

use crate::fetch_window::FetchWindow;
use crate::interface::{Discarded, Effects, Noted, Timer, Wait};
use crate::replica::Replica;
use crate::snapshots::{attachments_of, not_installed};

/// The number of unanswered requests after which a fetch is stuck. Another offer may then replace the fetch,
/// and an attachment is requested from the next member.
const MAX_TRIES: u32 = 5;

/// A fetch in progress. Files are fetched one at a time.
pub(crate) struct Fetching {
    /// The peer to request pieces from.
    from: NodeId,
    checkpoint: Checkpoint,
    /// How many bytes of the file have been passed to the disk.
    received: u64,
    window: FetchWindow,
    /// True while pieces are being written to disk. No more are requested meanwhile, so that pieces don't
    /// pile up in memory if the disk is slow.
    writing: bool,
    /// The length of the file, once it is known.
    total: Option<u64>,
    /// The number of times that the next piece has been requested.
    tries: u32,
    /// The numbered attachments that remain to be fetched, starting with the current attachment. `None` while
    /// the snapshot file itself is being fetched.
    missing: Option<VecDeque<(u64, Attachment)>>,
    /// The number of consecutive members that couldn't send the next piece of the current attachment.
    rejected: usize,
}

impl Fetching {
    fn attachment(&self) -> Option<(u64, Attachment)> {
        self.missing.as_ref()?.front().copied()
    }

    /// Switches the fetch to the next member in round-robin order, skipping this node (`here`).
    fn select_next_member(&mut self, here: NodeId) {
        let members = self.checkpoint.membership.nodes();
        let others = || members.iter().copied().filter(|id| *id != here);
        let next = others().find(|id| *id > self.from).or_else(|| others().next());
        self.from = next.unwrap_or(self.from);
        // Reset the window, because its pending requests and latency estimate apply to the previous member.
        self.window = FetchWindow::default();
    }

    fn begin_file(&mut self, total: Option<u64>) {
        self.received = 0;
        self.writing = false;
        self.total = total;
        self.tries = 0;
    }
}

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Starts to fetch an offered snapshot, unless it isn't needed or another fetch is making progress.
    pub(crate) fn on_offer(&mut self, offer: Offer, effects: &mut Effects<M::Reply>) {
        let Offer { from, checkpoint } = offer;
        if let Some(fetching) = &mut self.snapshots.fetching {
            if fetching.checkpoint.id == checkpoint.id {
                // This is a repeated offer of the snapshot that is being fetched. Continue with the offer's
                // sender, unless the fetch has reached the attachments, which may have to come from another
                // member.
                if fetching.missing.is_none() {
                    fetching.from = from;
                }
                return;
            }
            if fetching.tries < MAX_TRIES {
                return;
            }
            self.stop_fetching(Discarded::Stuck);
        }
        let newer = self.wal.snapshot().is_some_and(|ours| ours.index() >= checkpoint.index());
        if newer || self.wal.draft(Source::Fetched).is_some() {
            return;
        }
        if self.wal.begin_draft(Source::Fetched, &checkpoint).is_ok() {
            self.snapshots.fetching = Some(Fetching {
                from,
                checkpoint,
                received: 0,
                window: FetchWindow::default(),
                writing: false,
                total: None,
                tries: 0,
                missing: None,
                rejected: 0,
            });
            self.request_pieces(effects);
        }
    }

    pub(crate) fn stop_fetching(&mut self, why: Discarded) {
        self.discard_fetched(why);
        self.wal.give_up_draft(Source::Fetched);
    }

    /// Ends the fetch, and records why.
    pub(crate) fn discard_fetched(&mut self, why: Discarded) {
        if let Some(fetching) = self.snapshots.fetching.take() {
            self.wal.give_up_attachment(Source::Fetched);
            self.note_discarded(fetching.checkpoint.id, why);
        }
    }

    pub(crate) fn note_discarded(&mut self, snapshot: EntryId, why: Discarded) {
        if let Some(journal) = &mut self.journal {
            journal.noted.push(Noted::Discarded(snapshot, why));
        }
    }

    /// Repeats the request for the next piece, unless the fetch is only waiting for the disk.
    pub(crate) fn on_fetch_timeout(&mut self, effects: &mut Effects<M::Reply>) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        if !fetching.writing {
            fetching.window.on_timeout();
        }
        self.request_pieces(effects);
    }

    /// Requests as many pieces as the flow control window allows, and arms the retry timer.
    fn request_pieces(&mut self, effects: &mut Effects<M::Reply>) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        effects.arm.insert(Timer::Fetch, Wait::Exactly(fetching.window.timeout()));
        if fetching.writing || fetching.total == Some(fetching.received) {
            return;
        }
        if fetching.missing.is_some() && fetching.tries > 0 && fetching.tries.is_multiple_of(MAX_TRIES) {
            fetching.select_next_member(self.raft.id());
        }
        fetching.tries = fetching.tries.saturating_add(1);
        let to = fetching.from;
        let id = fetching.checkpoint.id;
        let attachment = fetching.attachment();
        for offset in fetching.window.requests(self.now, fetching.received, fetching.total) {
            let message = match attachment {
                Some((number, _)) => Message::FetchAttachment { number, offset },
                None => Message::Fetch { id, offset },
            };
            self.send_message(to, message, effects);
        }
    }

    /// Handles a received piece of a snapshot.
    pub(crate) fn on_piece(&mut self, id: EntryId, offset: u64, total: u64, bytes: Bytes) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        let known = fetching.total.unwrap_or(total);
        if fetching.missing.is_some() || fetching.checkpoint.id != id || !fetching.window.expects(offset) {
            return;
        }
        let end = offset + bytes.len() as u64;
        // Give up if the peer no longer has the snapshot, or its file has a different length than expected.
        // The leader will make a new offer.
        if bytes.is_empty() || known != total || end > total {
            self.stop_fetching(Discarded::Gone);
            return;
        }
        fetching.total = Some(total);
        fetching.window.receive(self.now, offset, bytes, total);
        self.write_pieces();
    }

    /// Handles a received piece of an attachment.
    pub(crate) fn on_attachment_piece(
        &mut self,
        from: NodeId,
        (number, offset): (u64, u64),
        bytes: Bytes,
        effects: &mut Effects<M::Reply>,
    ) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        let Some((wanted, attachment)) = fetching.attachment() else { return };
        if from != fetching.from || wanted != number || !fetching.window.expects(offset) {
            return;
        }
        if bytes.is_empty() || offset + bytes.len() as u64 > attachment.length {
            self.ask_next_member(effects);
            return;
        }
        fetching.window.receive(self.now, offset, bytes, attachment.length);
        self.write_pieces();
    }

    /// Writes the received pieces in order, up to the first gap.
    fn write_pieces(&mut self) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        while let Some(bytes) = fetching.window.take(fetching.received) {
            fetching.tries = 0;
            fetching.rejected = 0;
            fetching.writing = true;
            if fetching.attachment().is_some() {
                fetching.received = self.wal.add_to_attachment(Source::Fetched, bytes);
                self.wal.sync_attachment(Source::Fetched);
            } else {
                fetching.received = self.wal.add_bytes(bytes);
            }
        }
        // Drop any pending requests once the file is complete. Some can remain if the fetch switched to a
        // sender with longer pieces.
        if fetching.total == Some(fetching.received) {
            fetching.window.end_file();
        }
    }

    /// Requests more pieces, or finishes the file. Called when all queued pieces have been written.
    pub(crate) fn continue_fetching(&mut self, effects: &mut Effects<M::Reply>) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        // Do nothing if no pieces were being written. Creating the empty file also triggers this call, but
        // the first piece has already been requested by then.
        if !std::mem::take(&mut fetching.writing) {
            return;
        }
        if fetching.total != Some(fetching.received) {
            return self.request_pieces(effects);
        }
        let Some((_, attachment)) = fetching.attachment() else { return self.find_missing(effects) };
        // If the file's hash is wrong, there is no way to tell which piece is bad. Fetch the whole file again
        // from the next member.
        if self.wal.finish_attachment(Source::Fetched, Some(attachment)).is_err() {
            fetching.select_next_member(self.raft.id());
            self.fetch_next(effects);
        }
    }

    /// Finds and starts to fetch the missing attachments, once the whole snapshot has arrived.
    fn find_missing(&mut self, effects: &mut Effects<M::Reply>) {
        let first = self.wal.first_piece(Source::Fetched);
        let Some(wanted) = first.and_then(|first| attachments_of(first).ok()) else {
            return self.stop_fetching(Discarded::Damaged);
        };
        let ours = self.machine.attachments();
        // Attachments depend only on the log, so a mismatch means that the nodes have diverged. Halt instead
        // of mixing their files.
        if let Some(place) = ours.iter().zip(&wanted).position(|(ours, wanted)| ours != wanted) {
            let why = format!("attachment {} differs from this node's own", place + 1);
            return self.halt(not_installed(why), effects);
        }
        let missing = (1..).zip(wanted).skip(ours.len()).collect();
        if let Some(fetching) = &mut self.snapshots.fetching {
            fetching.missing = Some(missing);
        }
        if self.config.bugs.has(Bug::InstallBeforeFiles) {
            self.rename_snapshot();
        }
        self.fetch_next(effects);
    }

    /// Renames the snapshot to its final name. The core is notified when the rename is durable.
    fn rename_snapshot(&mut self) {
        if self.wal.finish_draft(Source::Fetched).is_err() {
            self.discard_fetched(Discarded::Damaged);
        }
    }

    /// Ends the fetch after the snapshot has been renamed. With `Bug::InstallBeforeFiles`, attachments may
    /// still be missing, and the fetch continues.
    pub(crate) fn on_fetched(&mut self) {
        let lacks_files =
            self.snapshots.fetching.as_ref().is_some_and(|fetching| fetching.attachment().is_some());
        if !lacks_files {
            self.snapshots.fetching = None;
        }
    }

    /// Fetches the next missing attachment. After the last one, renames the snapshot.
    pub(crate) fn fetch_next(&mut self, effects: &mut Effects<M::Reply>) {
        // Only one fetched attachment can be written at a time, and an earlier fetch may still be renaming
        // its file. `on_attached` calls this function again after the rename.
        if self.wal.files_attachment(Source::Fetched) {
            return;
        }
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        let Some(missing) = &mut fetching.missing else { return };
        while missing.front().is_some_and(|(number, wanted)| self.wal.has_attachment(*number, *wanted)) {
            missing.pop_front();
            fetching.rejected = 0;
        }
        let Some((number, attachment)) = missing.front().copied() else {
            if self.config.bugs.has(Bug::InstallBeforeFiles) {
                self.snapshots.fetching = None;
                return;
            }
            return self.rename_snapshot();
        };
        fetching.begin_file(Some(attachment.length));
        if self.wal.begin_attachment(Source::Fetched, number).is_err() {
            return self.stop_fetching(Discarded::Disk);
        }
        self.request_pieces(effects);
    }

    /// Requests the piece from the next member, because the current member's copy is missing or corrupt.
    /// Abandons the fetch if no member can send the piece.
    fn ask_next_member(&mut self, effects: &mut Effects<M::Reply>) {
        let here = self.raft.id();
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        fetching.rejected += 1;
        if fetching.rejected > fetching.checkpoint.membership.nodes().len() {
            return self.stop_fetching(Discarded::Gone);
        }
        fetching.select_next_member(here);
        self.request_pieces(effects);
    }
}
