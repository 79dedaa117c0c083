//! Takes snapshots, sends them to peers and installs them.
//!
//! # Taking
//! When a snapshot is due ([`Rule`]), the replica freezes the state machine between two entries. It includes
//! the session table, because a node that installs the state must know which requests were applied. The state
//! is written one piece at a time, so a log write waits for at most one piece, unless the log is outgrowing
//! the snapshot.
//!
//! Once the file is durable, the replica notifies the core, which compacts its log. The compacted segments
//! are deleted before the next write. The previous snapshot is deleted unless a peer is fetching it.
//!
//! Attachments on which the snapshot depends are stored before it is taken, in files of their own
//! ([`attachments`](crate::attachments)).
//!
//! # Damaged snapshots
//! A node verifies each piece before sending it. If its snapshot is corrupt, it immediately takes a new
//! snapshot from memory, so that a follower doesn't keep fetching corrupt data. On startup there is no state
//! in memory, so a node with a corrupt snapshot fails to start.
//!
//! # Full disks
//! If a snapshot can't be written, the node abandons it and keeps running. It tries again after
//! the usual number of entries, and the log grows until then.
//!
//! # Limitations
//! A snapshot is installed in one step, so a node serves no requests while it installs a large state.

use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};

use bytes::{Buf, BufMut, Bytes, TryGetError};
use raft::machine::{Attachment, Unreadable};
use raft::{Bug, Checkpoint, EntryId, Envelope, Index, Input, Message, NodeId, Now, StateMachine};
use wal::{Disk, Source};

use crate::fetching::Fetching;
use crate::interface::{Discarded, Effects, Halt, Members, Noted};
use crate::replica::Replica;
use crate::sessions::Sessions;

/// Settings that control when snapshots are taken and how they are sent.
///
/// A snapshot writes the whole state, however little has changed. To limit write amplification, a large
/// snapshot is delayed until the log has grown by the size of the previous snapshot. Data that has since
/// moved to attachments doesn't count toward that size. The delay is capped, because the log is also kept in
/// memory and replayed on every start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rule {
    /// The number of applied entries that triggers a snapshot.
    pub entries: u64,
    /// The number of applied bytes that triggers a snapshot, even with fewer entries.
    pub bytes: u64,
    /// The size in bytes up to which a snapshot counts as small. After a larger snapshot, the next snapshot
    /// also waits until the log has grown by that snapshot's size.
    pub small: u64,
    /// The cap on the log growth that is required after a large snapshot, in bytes. See `small`.
    pub large: u64,
    /// The size of the pieces that are sent to a peer, in bytes.
    pub piece: usize,
}

impl Default for Rule {
    /// Takes a snapshot every 10,000 entries or 64 MiB, and sends it in 256 KiB pieces. `small` is 4 MiB, and
    /// `large` is 256 MiB.
    fn default() -> Rule {
        Rule { entries: 10_000, bytes: 64 << 20, small: 4 << 20, large: 256 << 20, piece: 256 << 10 }
    }
}

impl Rule {
    /// True if a snapshot is due. `entries` and `bytes` measure the log's growth since the last attempt.
    /// `since` is its growth in bytes since the last successful snapshot, and `last` is that snapshot's size.
    fn is_due(&self, entries: u64, bytes: u64, since: u64, last: u64) -> bool {
        let grown = entries >= self.entries || (entries > 0 && bytes >= self.bytes);
        grown && (last <= self.small || since >= last.min(self.large))
    }
}

/// The state of taking and fetching snapshots.
pub(crate) struct Snapshots<F> {
    /// The applied index when a snapshot was last attempted or installed.
    since: Index,
    /// The size of the entries applied after index `since`, in bytes.
    bytes: u64,
    /// The bytes of entries that were executed since the latest snapshot on disk.
    since_last: u64,
    taking: Option<Taking<F>>,
    pub(crate) fetching: Option<Fetching>,
    /// Field 0 is true if an attachment file was stored after index `since`. Field 1 estimates how many bytes
    /// of the latest snapshot have moved to attachment files.
    attached: (bool, u64),
    /// The snapshots that peers have requested since the latest snapshot was written.
    requested: BTreeSet<EntryId>,
    /// The index of the latest snapshot reported to the core.
    pub(crate) reported: Index,
}

struct Taking<F> {
    sessions: VecDeque<Bytes>,
    machine: F,
    /// The number of bytes that have been passed to the disk.
    written: u64,
}

impl<F: Iterator<Item = Bytes>> Iterator for Taking<F> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.sessions.pop_front().or_else(|| self.machine.next())
    }
}

impl<F> Snapshots<F> {
    pub(crate) fn new(since: Index) -> Snapshots<F> {
        Snapshots {
            since,
            bytes: 0,
            since_last: 0,
            taking: None,
            fetching: None,
            attached: (false, 0),
            requested: BTreeSet::new(),
            reported: since,
        }
    }

    /// Records the size of an applied entry.
    pub(crate) fn executed(&mut self, weight: usize) {
        self.bytes += weight as u64;
        self.since_last += weight as u64;
    }

    /// Records that `length` bytes of state have moved to an attachment file, and estimates how much of the
    /// latest snapshot is now redundant. The estimate excludes bytes that were applied after that snapshot.
    pub(crate) fn attached(&mut self, length: u64) {
        self.attached = (true, self.attached.1 + length.saturating_sub(self.since_last));
    }

    fn begin_counting(&mut self, from: Index) {
        self.since = from;
        self.bytes = 0;
        self.attached = (false, 0);
    }
}

/// Prepends a header piece to the session table's pieces. The header has the number of table pieces (u64),
/// followed by each attachment's length (u64) and hash (32 bytes). The caller adds the state machine's
/// pieces.
pub(crate) fn with_header(sessions: Vec<Bytes>, attachments: &[Attachment]) -> VecDeque<Bytes> {
    let mut first = Vec::with_capacity(8 + 40 * attachments.len());
    first.put_u64_le(sessions.len() as u64);
    for Attachment { length, hash } in attachments {
        first.put_u64_le(*length);
        first.put_slice(hash);
    }
    std::iter::once(Bytes::from(first)).chain(sessions).collect()
}

/// Decodes the list of attachments from a snapshot's header piece. See [`with_header`] for the format.
pub(crate) fn attachments_of(mut first: Bytes) -> Result<Vec<Attachment>, TryGetError> {
    first.try_get_u64_le()?;
    let mut found = Vec::with_capacity(first.len() / 40);
    while !first.is_empty() {
        let length = first.try_get_u64_le()?;
        let mut hash = [0; 32];
        first.try_copy_to_slice(&mut hash)?;
        found.push(Attachment { length, hash });
    }
    Ok(found)
}

/// Restores the session table and then the state machine from a snapshot. `sessions` must be empty.
fn restore<M: StateMachine>(
    machine: &mut M,
    mut sessions: Sessions<M::Reply>,
    pieces: &mut dyn Iterator<Item = Bytes>,
) -> Result<Sessions<M::Reply>, Unreadable> {
    let short = || Unreadable("the snapshot ends too early".to_owned());
    let count = pieces.next().ok_or_else(short)?.try_get_u64_le().map_err(|_| short())?;
    for _ in 0..count {
        sessions.load(pieces.next().ok_or_else(short)?, M::decode_reply)?;
    }
    machine.restore(pieces)?;
    Ok(sessions)
}

impl<M: StateMachine, D: Disk> Replica<M, D> {
    // --- taking -------------------------------------------------------------------------------

    /// Begins to take a snapshot if one is due.
    pub(crate) fn take_snapshot(&mut self) {
        let entries = self.applied.0.saturating_sub(self.snapshots.since.0);
        let damaged = self.wal.is_snapshot_damaged();
        let rule = self.config.snapshots;
        let last = self.wal.snapshot_size();
        let (has_attached, attached) = self.snapshots.attached;
        let shrinks = has_attached && self.snapshots.since_last >= last.saturating_sub(attached);
        let is_requested = self.reclaiming.needs_snapshot_after(self.snapshots.reported);
        let due = damaged
            || shrinks
            || is_requested
            || rule.is_due(entries, self.snapshots.bytes, self.snapshots.since_last, last);
        if !due || self.snapshots.taking.is_some() || self.wal.draft(Source::Taken).is_some() {
            return;
        }
        // Wait for pending attachments, so that their data stays out of the snapshot. Limit the wait, so that
        // the log can't grow without bound.
        if self.snapshots.since_last < rule.large && self.machine.unstored().is_some() {
            return;
        }
        let upto = self.claimed_index();
        let ahead = if damaged { upto.next() } else { upto };
        let newer = self.wal.snapshot().is_some_and(|latest| latest.index() >= ahead);
        if newer {
            return;
        }
        let Some(checkpoint) = self.raft.log().checkpoint(upto) else { return };
        self.snapshots.begin_counting(self.applied);
        if let Err(failure) = self.wal.begin_draft(Source::Taken, &checkpoint) {
            return self.reclaiming.fail(failure);
        }
        let sessions = self.claimed_sessions().pieces(M::encode_reply);
        let sessions = with_header(sessions, &self.machine.attachments());
        self.snapshots.taking = Some(Taking { sessions, machine: self.machine.freeze(), written: 0 });
        if let Some(journal) = &mut self.journal {
            let state = (journal.wanted.state)(&self.machine, &self.sessions);
            journal.noted.push(Noted::Reached(self.applied, state));
        }
    }

    /// Returns the index to record in a new snapshot. This is the applied index, but `Bug::ExecuteTwice`
    /// makes it one too low.
    fn claimed_index(&self) -> Index {
        if self.config.bugs.has(Bug::ExecuteTwice) { self.applied.previous() } else { self.applied }
    }

    /// Returns the session table to store in a snapshot. `Bug::SnapshotWithoutSessions` empties the table,
    /// and `Bug::ExecuteTwice` omits the last applied request.
    fn claimed_sessions(&self) -> Cow<'_, Sessions<M::Reply>> {
        let mut sessions = Cow::Borrowed(&self.sessions);
        if self.config.bugs.has(Bug::SnapshotWithoutSessions) {
            sessions = Cow::Owned(Sessions::new(self.config.sessions));
        }
        let beyond = self.raft.log().between(self.claimed_index(), self.applied);
        for request in beyond.iter().filter_map(|entry| entry.request) {
            sessions.to_mut().forget(request.id);
        }
        sessions
    }

    /// Writes or fetches more of a snapshot. Called when all of its queued pieces have been written.
    pub(crate) fn on_draft_written(&mut self, source: Source, effects: &mut Effects<M::Reply>) {
        match source {
            Source::Taken => self.write_state(),
            Source::Fetched => self.continue_fetching(effects),
        }
    }

    fn write_state(&mut self) {
        let Some(taking) = &mut self.snapshots.taking else { return };
        // Write one piece, or more if the log is growing faster than the snapshot is written. New entries
        // stay in memory until the snapshot is complete, so don't fall more than `Rule::bytes` behind.
        let min_written = self.snapshots.bytes.saturating_sub(self.config.snapshots.bytes);
        while let Some(piece) = taking.next() {
            self.wal.add_state(&piece);
            taking.written += piece.len() as u64;
            if taking.written >= min_written {
                return;
            }
        }
        self.snapshots.taking = None;
        // Ignore the result, because `finish_draft` only fails for snapshots fetched from a peer.
        let _ = self.wal.finish_draft(Source::Taken);
    }

    /// Cancels the snapshot that is being taken, unless its file is complete and is being synced and renamed.
    pub(crate) fn cancel_snapshot(&mut self) {
        if self.snapshots.taking.take().is_some() {
            self.wal.give_up_draft(Source::Taken);
        }
    }

    /// Cleans up after a snapshot couldn't be written. The node keeps running.
    pub(crate) fn on_draft_given_up(&mut self, source: Source, failure: wal::DiskError) {
        match source {
            Source::Taken => {
                self.snapshots.taking = None;
                self.reclaiming.fail(failure);
            }
            Source::Fetched => self.discard_fetched(Discarded::Disk),
        }
    }

    /// Handles a snapshot that has become durable.
    pub(crate) fn on_snapshot(
        &mut self,
        now: Now,
        source: Source,
        checkpoint: Checkpoint,
        effects: &mut Effects<M::Reply>,
    ) {
        if source == Source::Fetched {
            let id = checkpoint.id;
            self.on_fetched();
            self.drive(now, Input::Fetched(checkpoint), effects);
            if self.raft.log().base().id != id {
                self.note_discarded(id, Discarded::Unneeded);
            }
        }
        self.report_snapshot(now, effects);
    }

    /// Reports the latest durable snapshot to the core, once its index has been applied. A fetched snapshot
    /// can be ahead of the state machine if the same entries arrived through the log first.
    ///
    /// Older snapshots are deleted only afterward, so the core never offers a missing file. They are kept if
    /// a peer is still fetching them.
    pub(crate) fn report_snapshot(&mut self, now: Now, effects: &mut Effects<M::Reply>) {
        let latest = self.wal.snapshot().map_or(Index(0), Checkpoint::index);
        if latest <= self.snapshots.reported || latest > self.applied {
            return;
        }
        self.snapshots.reported = latest;
        // The entries that were applied while the snapshot was being written aren't in it, so count them
        // toward the next snapshot.
        self.snapshots.since_last = self.snapshots.bytes;
        self.drive(now, Input::Snapshotted(latest), effects);
        let requested = std::mem::take(&mut self.snapshots.requested);
        self.wal.drop_snapshots(|id| requested.contains(&id));
    }

    // --- sending ------------------------------------------------------------------------------

    /// Sends a peer the requested piece of snapshot `id`. An empty piece means that the snapshot is missing
    /// or corrupt.
    pub(crate) fn send_piece(
        &mut self,
        to: NodeId,
        id: EntryId,
        offset: u64,
        effects: &mut Effects<M::Reply>,
    ) {
        self.snapshots.requested.insert(id);
        match self.wal.read_snapshot(id, offset, self.config.snapshots.piece) {
            Ok(found) => {
                let (total, bytes) = found.unwrap_or_default();
                self.send_message(to, Message::Piece { id, offset, total, bytes }, effects);
            }
            Err(failure) => self.halt(failure.into(), effects),
        }
    }

    /// Sends a message directly to a peer, bypassing the Raft core.
    pub(crate) fn send_message(&self, to: NodeId, message: Message, effects: &mut Effects<M::Reply>) {
        let (from, term) = (self.raft.id(), self.raft.term());
        effects.send.push(Envelope { from, to, term, message });
    }

    // --- installing ---------------------------------------------------------------------------

    /// Restores the state from a snapshot on disk.
    pub(crate) fn install(&mut self, checkpoint: &Checkpoint, effects: &mut Effects<M::Reply>) {
        assert_eq!(self.wal.snapshot(), Some(checkpoint), "the fetched snapshot must be the latest one");
        match read(&self.wal, &mut self.machine, Sessions::new(self.config.sessions)) {
            Ok(sessions) => self.sessions = sessions,
            Err(why) => return self.halt(why, effects),
        }
        self.applied = checkpoint.index();
        self.members = Members { now: checkpoint.membership.clone(), since: checkpoint.since };
        self.snapshots.begin_counting(self.applied);
        self.snapshots.since_last = 0;
        // Abandon any local snapshot or attachment in progress, because it comes from the replaced state.
        self.snapshots.taking = None;
        self.wal.give_up_draft(Source::Taken);
        self.stop_storing();
        self.own.update(self.sessions.knows(self.own.id));
        if let Some(journal) = &mut self.journal {
            let state = (journal.wanted.state)(&self.machine, &self.sessions);
            journal.noted.push(Noted::Installed(checkpoint.clone(), state));
        }
    }
}

/// Loads the latest snapshot into a state machine and an empty session table.
pub(crate) fn read<M: StateMachine, D: Disk>(
    wal: &wal::Wal<D>,
    machine: &mut M,
    sessions: Sessions<M::Reply>,
) -> Result<Sessions<M::Reply>, Halt> {
    let mut read_error = None;
    let mut pieces = wal.pieces().map_while(|piece| piece.map_err(|error| read_error = Some(error)).ok());
    let restored = restore(machine, sessions, &mut pieces);
    match read_error {
        Some(error) => Err(not_installed(error)),
        None => restored.map_err(not_installed),
    }
}

pub(crate) fn not_installed(why: impl std::fmt::Display) -> Halt {
    Halt::Snapshot(format!("the snapshot cannot be installed: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_state_waits_until_the_log_has_grown_as_much() {
        let rule = Rule { entries: 10, bytes: 500, small: 100, large: 1_000, piece: 1 };
        let due = |entries, bytes, last| rule.is_due(entries, bytes, bytes, last);
        assert!(!due(9, 499, 0));
        assert!(due(10, 1, 0) && due(1, 500, 0), "the first snapshot");
        assert!(!due(0, 500, 0), "nothing has changed");
        assert!(due(10, 1, 100), "the state is small");
        assert!(!due(10, 100, 101) && !due(900, 800, 801), "the state is large");
        assert!(due(10, 101, 101) && due(900, 801, 801));
        assert!(!due(9, 101, 101), "the number of entries still matters");
        assert!(
            !due(900, 999, u64::MAX) && due(900, 1_000, u64::MAX),
            "even the largest state does not wait for ever"
        );
        assert!(
            rule.is_due(10, 1, 101, 101),
            "after a failed attempt, the next one waits for as many entries"
        );
        assert!(!rule.is_due(9, 1, 101, 101));
    }
}
