//! Snapshots: taking, sending and installing them.
//!
//! # Taking
//! When it is time ([`Rule`]), the state machine is frozen between two entries, together with the session
//! table: a node that installs the state must know which requests it includes. The frozen state is written
//! piece by piece, the next one when the previous one has been passed to the disk, so that writes of the log
//! wait for one piece at most, unless the log is outgrowing the snapshot.
//!
//! When the file is durable, the core is told, and the log removes the entries
//! that the core removes: from memory at once, from disk before the next write. The previous snapshot is
//! removed unless a peer is fetching it.
//!
//! Attachments on which the snapshot depends are stored before it is taken, in files of their own
//! ([`attachments`](crate::attachments)).
//!
//! # Damaged snapshots
//! A node checks each piece before it sends it. If its snapshot was damaged on disk, it takes another one at
//! once from the state in memory; otherwise a follower would fetch the same damage again and again. A node
//! that finds its own snapshot damaged when it starts has no such state, and does not start.
//!
//! # Full disks
//! A draft that cannot be written is given up, and the node continues. The next snapshot is taken after as
//! many entries as usual. Until then, the log grows.
//!
//! # Left out
//! A state is installed in one step: a node that installs a large one answers no requests meanwhile.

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

/// When a snapshot is taken, and the size of the pieces in which it is sent.
///
/// A snapshot writes the whole state, however little of it has changed. So a large one waits until the
/// entries since the last one have as many bytes as that snapshot had: then all snapshots together write no
/// more than the log does. But it does not wait for ever, because the log is also in memory, and is executed
/// again at each start. Attachments that were stored meanwhile are no longer part of the state, so their size
/// is subtracted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rule {
    /// After this many entries.
    pub entries: u64,
    /// Or after entries with this many bytes.
    pub bytes: u64,
    /// A state of up to this many bytes is small, and does not wait for anything else.
    pub small: u64,
    /// However large the state is, it waits for no more than this many bytes.
    pub large: u64,
    /// The size of the pieces that are sent to a peer, in bytes.
    pub piece: usize,
}

impl Default for Rule {
    /// 10,000 entries, 64 MiB; small is 4 MiB, and large 256 MiB; pieces of 256 KiB.
    fn default() -> Rule {
        Rule { entries: 10_000, bytes: 64 << 20, small: 4 << 20, large: 256 << 20, piece: 256 << 10 }
    }
}

impl Rule {
    /// Whether a snapshot is due. The last attempt was `entries` entries with `bytes` bytes ago; the last
    /// snapshot had `last` bytes, and was `since` bytes ago.
    fn is_due(&self, entries: u64, bytes: u64, since: u64, last: u64) -> bool {
        let grown = entries >= self.entries || (entries > 0 && bytes >= self.bytes);
        grown && (last <= self.small || since >= last.min(self.large))
    }
}

/// The state of taking and fetching snapshots.
pub(crate) struct Snapshots<F> {
    /// The index at which the latest snapshot was taken or installed, or its draft was given up.
    since: Index,
    /// The bytes of entries that were executed since.
    bytes: u64,
    /// The bytes of entries that were executed since the latest snapshot on disk.
    since_last: u64,
    taking: Option<Taking<F>>,
    pub(crate) fetching: Option<Fetching>,
    /// Whether an attachment was stored since, and how many bytes of the latest snapshot are in attachments now.
    attached: (bool, u64),
    /// Snapshots of which peers have requested pieces since the latest one was written.
    requested: BTreeSet<EntryId>,
    /// The latest snapshot that the core knows.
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

    /// An entry of this size was executed.
    pub(crate) fn executed(&mut self, weight: usize) {
        self.bytes += weight as u64;
        self.since_last += weight as u64;
    }

    /// An attachment was stored. What was executed since the latest snapshot is not in that.
    pub(crate) fn attached(&mut self, length: u64) {
        self.attached = (true, self.attached.1 + length.saturating_sub(self.since_last));
    }

    fn begin_counting(&mut self, from: Index) {
        self.since = from;
        self.bytes = 0;
        self.attached = (false, 0);
    }
}

/// The pieces of the session table; those of the state machine follow. A first piece has the number of the
/// table's pieces (u64), then the attachments on which the snapshot depends: length u64, hash (32).
pub(crate) fn with_count(sessions: Vec<Bytes>, attachments: &[Attachment]) -> VecDeque<Bytes> {
    let mut first = Vec::with_capacity(8 + 40 * attachments.len());
    first.put_u64_le(sessions.len() as u64);
    for Attachment { length, hash } in attachments {
        first.put_u64_le(*length);
        first.put_slice(hash);
    }
    std::iter::once(Bytes::from(first)).chain(sessions).collect()
}

/// Decodes the attachments in the first piece of a snapshot.
pub(crate) fn attachments_of(mut first: Bytes) -> Result<Vec<Attachment>, TryGetError> {
    first.try_get_u64_le()?;
    let mut found = Vec::with_capacity(first.len() / 40);
    while !first.is_empty() {
        let (length, mut hash) = (first.try_get_u64_le()?, [0; 32]);
        first.try_copy_to_slice(&mut hash)?;
        found.push(Attachment { length, hash });
    }
    Ok(found)
}

/// Loads a snapshot: the session table, which must be empty before, then the state machine.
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
        let damaged = self.wal.snapshot_rotten();
        let (rule, last) = (self.config.snapshots, self.wal.snapshot_size());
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
        // Data that has no attachment yet would become part of the snapshot. That is better than a log that
        // grows without bound.
        if self.snapshots.since_last < rule.large && self.machine.unstored().is_some() {
            return;
        }
        let upto = self.claimed_index();
        let ahead = if damaged { upto.next() } else { upto };
        let newer = self.wal.snapshot().is_some_and(|latest| latest.index() >= ahead);
        let Some(checkpoint) = self.raft.log().checkpoint(upto).filter(|_| !newer) else { return };
        self.snapshots.begin_counting(self.applied);
        if let Err(failure) = self.wal.begin_draft(Source::Taken, &checkpoint) {
            return self.reclaiming.fail(failure);
        }
        let sessions = self.claimed_sessions().pieces(M::encode_reply);
        let sessions = with_count(sessions, &self.machine.attachments());
        self.snapshots.taking = Some(Taking { sessions, machine: self.machine.freeze(), written: 0 });
        if let Some(journal) = &mut self.journal {
            let state = (journal.wanted.state)(&self.machine, &self.sessions);
            journal.noted.push(Noted::Reached(self.applied, state));
        }
    }

    /// The last entry that a new snapshot claims to cover: the last executed one, except with
    /// `Bug::ExecuteTwice`.
    fn claimed_index(&self) -> Index {
        if self.config.bugs.has(Bug::ExecuteTwice) { self.applied.previous() } else { self.applied }
    }

    /// The session table for a snapshot. It is complete, except with `Bug::SnapshotWithoutSessions` and
    /// `Bug::ExecuteTwice`.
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

    /// Everything that was added to a draft is written: continues with the next piece.
    pub(crate) fn on_draft_written(&mut self, source: Source, effects: &mut Effects<M::Reply>) {
        match source {
            Source::Taken => self.write_state(),
            Source::Fetched => self.continue_fetching(effects),
        }
    }

    fn write_state(&mut self) {
        let Some(taking) = &mut self.snapshots.taking else { return };
        // The disk alternates between the log and the snapshot, and a write to the log can be far larger than a piece.
        // The log stays in memory until the snapshot is complete, so it only gets a limited head start.
        let min_written = self.snapshots.bytes.saturating_sub(self.config.snapshots.bytes);
        while let Some(piece) = taking.next() {
            self.wal.add_state(&piece);
            taking.written += piece.len() as u64;
            if taking.written >= min_written {
                return;
            }
        }
        self.snapshots.taking = None;
        // This fails only for fetched snapshots.
        let _ = self.wal.finish_draft(Source::Taken);
    }

    /// Gives up the snapshot that is being taken, unless it is almost finished.
    pub(crate) fn cancel_snapshot(&mut self) {
        if self.snapshots.taking.take().is_some() {
            self.wal.give_up_draft(Source::Taken);
        }
    }

    /// A draft cannot be written. Nothing else is affected.
    pub(crate) fn on_draft_given_up(&mut self, source: Source, failure: wal::Failure) {
        match source {
            Source::Taken => {
                self.snapshots.taking = None;
                self.reclaiming.fail(failure);
            }
            Source::Fetched => self.discard_fetched(Discarded::Disk),
        }
    }

    /// A snapshot is durable.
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
        self.tell_of_snapshot(now, effects);
    }

    /// Tells the core of the latest snapshot, once the state has reached it: a fetched snapshot may be ahead
    /// of the state if the log was faster. Snapshots that the core offers to others are on disk. Those that
    /// it no longer offers are removed, unless a peer is still fetching them.
    pub(crate) fn tell_of_snapshot(&mut self, now: Now, effects: &mut Effects<M::Reply>) {
        let latest = self.wal.snapshot().map_or(Index(0), Checkpoint::index);
        if latest <= self.snapshots.reported || latest > self.applied {
            return;
        }
        self.snapshots.reported = latest;
        // Entries that were executed while the snapshot was written are not in it.
        self.snapshots.since_last = self.snapshots.bytes;
        self.drive(now, Input::Snapshotted(latest), effects);
        let requested = std::mem::take(&mut self.snapshots.requested);
        self.wal.drop_snapshots(|id| requested.contains(&id));
    }

    // --- sending ------------------------------------------------------------------------------

    /// Sends a piece that a peer has requested.
    pub(crate) fn give_piece(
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

    /// Sends a message that does not involve the core.
    pub(crate) fn send_message(&self, to: NodeId, message: Message, effects: &mut Effects<M::Reply>) {
        let (from, term) = (self.raft.id(), self.raft.term());
        effects.send.push(Envelope { from, to, term, message });
    }

    // --- installing ---------------------------------------------------------------------------

    /// Replaces the state by that of a snapshot on disk.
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
        // A snapshot of an earlier state is no longer useful.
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
