//! Fetching a snapshot from a peer, with the attachments on which it depends.
//!
//! A follower that is offered a snapshot requests it piece by piece, by offset. A [`FetchWindow`] decides
//! how many requests are in flight, puts the pieces in order, and repeats the requests for lost pieces. A piece
//! that doesn't match an open request is ignored.
//!
//! The first piece of a complete snapshot lists its attachments. Those that this node lacks are fetched in
//! the same way, and each is renamed to its final name when its hash is correct. Only then is the snapshot
//! renamed, and the core told. Otherwise a node could acknowledge the snapshot's entries and lack a part of
//! their data, although it may become the last node that has them. Attachments are the same on all nodes, so
//! any member can send them: if one cannot, the next is asked. They are kept, whatever happens to the
//! snapshot, so a repeated fetch requests only the others.
//!
//! Another offer replaces a fetch under way only if that is stuck, or its snapshot is no longer available.
//! Otherwise a state that takes long to fetch would never arrive, since there is always a newer one. An
//! *older* snapshot also replaces a stuck fetch: the peer with the newer one may be lost for good, and the
//! current leader may never have had it.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::machine::Attachment;
use raft::{Bug, Checkpoint, EntryId, Message, NodeId, Offer, StateMachine};
use wal::{Disk, Source};

use crate::fetch_window::FetchWindow;
use crate::interface::{Discarded, Effects, Noted, Timer, Wait};
use crate::replica::Replica;
use crate::snapshots::{attachments_of, not_installed};

/// After how many requests without an answer a fetch is stuck. Then another offer may replace it; for an
/// attachment, the next member is asked.
const STUCK: u32 = 5;

/// A fetch in progress, of one file after the other.
pub(crate) struct Fetching {
    /// The node that is asked.
    from: NodeId,
    checkpoint: Checkpoint,
    /// How many bytes of the file have been passed to the disk.
    received: u64,
    window: FetchWindow,
    /// True while pieces are being written. Nothing is requested meanwhile, so a slow disk can't fill the memory.
    writing: bool,
    /// The length of the file, once it is known.
    total: Option<u64>,
    /// How often the next piece was requested.
    tries: u32,
    /// The attachments that are missing; the first is being fetched. `None` until the snapshot is complete.
    missing: Option<VecDeque<(u64, Attachment)>>,
    /// How many members in a row could not send the next piece of the first one.
    refused: usize,
}

impl Fetching {
    fn attachment(&self) -> Option<(u64, Attachment)> {
        self.missing.as_ref()?.front().copied()
    }

    /// Selects the next member.
    fn select_next_member(&mut self, here: NodeId) {
        let members = self.checkpoint.membership.nodes();
        let others = || members.iter().copied().filter(|id| *id != here);
        let next = others().find(|id| *id > self.from).or_else(|| others().next());
        self.from = next.unwrap_or(self.from);
        // The open requests and the measured latency belong to the previous member.
        self.window = FetchWindow::default();
    }

    fn begin_file(&mut self, total: Option<u64>) {
        (self.received, self.writing, self.total, self.tries) = (0, false, total, 0);
    }
}

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// The core needs a snapshot that a peer offers.
    pub(crate) fn on_offer(&mut self, offer: Offer, effects: &mut Effects<M::Reply>) {
        let Offer { from, checkpoint } = offer;
        if let Some(fetching) = &mut self.snapshots.fetching {
            if fetching.checkpoint.id == checkpoint.id {
                // Attachments may have to come from other members than the leader, which repeats its offer
                // regularly.
                if fetching.missing.is_none() {
                    fetching.from = from;
                }
                return;
            }
            if fetching.tries < STUCK {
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
                refused: 0,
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

    /// Fills the window with requests, and arms the timer that repeats them.
    fn request_pieces(&mut self, effects: &mut Effects<M::Reply>) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        effects.arm.insert(Timer::Fetch, Wait::Exactly(fetching.window.timeout()));
        if fetching.writing || fetching.total == Some(fetching.received) {
            return;
        }
        if fetching.missing.is_some() && fetching.tries > 0 && fetching.tries.is_multiple_of(STUCK) {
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

    /// A piece of a snapshot arrived.
    pub(crate) fn on_piece(&mut self, id: EntryId, offset: u64, total: u64, bytes: Bytes) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        let known = fetching.total.unwrap_or(total);
        if fetching.missing.is_some() || fetching.checkpoint.id != id || !fetching.window.expects(offset) {
            return;
        }
        let end = offset + bytes.len() as u64;
        // The peer does not have the snapshot, or has a different one with this name. The leader will offer
        // another.
        if bytes.is_empty() || known != total || end > total {
            self.stop_fetching(Discarded::Gone);
            return;
        }
        fetching.total = Some(total);
        fetching.window.receive(self.now, offset, bytes, total);
        self.write_pieces();
    }

    /// A piece of an attachment arrived.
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

    /// Passes the pieces that continue the file to the disk.
    fn write_pieces(&mut self) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        while let Some(bytes) = fetching.window.take(fetching.received) {
            fetching.tries = 0;
            fetching.refused = 0;
            fetching.writing = true;
            if fetching.attachment().is_some() {
                fetching.received = self.wal.add_to_attachment(Source::Fetched, bytes);
                self.wal.sync_attachment(Source::Fetched);
            } else {
                fetching.received = self.wal.add_bytes(bytes);
            }
        }
        // If the sender changed, longer pieces may have completed the file while other requests are still open.
        if fetching.total == Some(fetching.received) {
            fetching.window.end_file();
        }
    }

    /// Everything that was added to a file is written: continues with the next piece.
    pub(crate) fn continue_fetching(&mut self, effects: &mut Effects<M::Reply>) {
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        // The first report only says that the draft is empty; the first piece has been requested already.
        if !std::mem::take(&mut fetching.writing) {
            return;
        }
        if fetching.total != Some(fetching.received) {
            return self.request_pieces(effects);
        }
        let Some((_, attachment)) = fetching.attachment() else { return self.find_missing(effects) };
        // The sender has checked each piece, so there is another problem. The file is fetched again from the
        // beginning.
        if self.wal.finish_attachment(Source::Fetched, Some(attachment)).is_err() {
            fetching.select_next_member(self.raft.id());
            self.fetch_next(effects);
        }
    }

    /// The snapshot is complete: determines which of its attachments this node lacks.
    fn find_missing(&mut self, effects: &mut Effects<M::Reply>) {
        let first = self.wal.first_piece(Source::Fetched);
        let Some(wanted) = first.and_then(|first| attachments_of(first).ok()) else {
            return self.stop_fetching(Discarded::Damaged);
        };
        let ours = self.machine.attachments();
        // Attachments depend only on the log. If they differ, this node must not mix its files with those of
        // others.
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

    /// Renames the snapshot to its final name. After that, the core is told.
    fn rename_snapshot(&mut self) {
        if self.wal.finish_draft(Source::Fetched).is_err() {
            self.discard_fetched(Discarded::Damaged);
        }
    }

    /// A fetched snapshot has its final name, which ends the fetch, except with `Bug::InstallBeforeFiles`,
    /// where attachments are still missing.
    pub(crate) fn on_fetched(&mut self) {
        let lacks_files =
            self.snapshots.fetching.as_ref().is_some_and(|fetching| fetching.attachment().is_some());
        if !lacks_files {
            self.snapshots.fetching = None;
        }
    }

    /// Fetches the next missing attachment. After the last one, renames the snapshot.
    pub(crate) fn fetch_next(&mut self, effects: &mut Effects<M::Reply>) {
        // One of an earlier fetch may be about to be renamed; after that, this is called again.
        if self.wal.files_attachment(Source::Fetched) {
            return;
        }
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        let Some(missing) = &mut fetching.missing else { return };
        while missing.front().is_some_and(|(number, wanted)| self.wal.has_attachment(*number, *wanted)) {
            missing.pop_front();
            fetching.refused = 0;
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

    /// The current member cannot send the next piece. Another one may have it: files can be damaged in
    /// different places.
    fn ask_next_member(&mut self, effects: &mut Effects<M::Reply>) {
        let here = self.raft.id();
        let Some(fetching) = &mut self.snapshots.fetching else { return };
        fetching.refused += 1;
        if fetching.refused > fetching.checkpoint.membership.nodes().len() {
            return self.stop_fetching(Discarded::Gone);
        }
        fetching.select_next_member(here);
        self.request_pieces(effects);
    }
}
