//! Tracks pending client calls, and decides whether an unsuccessful write has *failed* or has an *unknown*
//! outcome.
//!
//! A write may only be reported as failed if it can never be applied. This node proposes each write once and
//! never retries it, so the decision depends on how far the write got:
//!
//! | State of the write | When it has definitely failed |
//! |---|---|
//! | not sent yet | when it times out |
//! | rejected by this node, for example because there is no leader | immediately |
//! | appended to this node's log, as leader | when a different entry is committed at its index |
//! | forwarded to the leader | never, because a duplicate may be in flight even if the leader rejects it |
//!
//! In all other cases, the outcome is unknown. A read has no side effects, so it is always safe to report it
//! as failed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft::{Bug, Bugs, Entry, EntryId, Index, Mono, RequestError, RequestId};

use crate::interface::{CallId, CallOutcome, Failed, Unknown};

/// The client calls that are waiting for a result.
#[derive(Debug)]
pub(crate) struct Waiting<Q> {
    writes: BTreeMap<RequestId, Write>,
    /// The pending writes that this node appended to its log as leader, keyed by log index.
    placed: BTreeMap<Index, (EntryId, RequestId)>,
    reads: BTreeMap<RequestId, Read<Q>>,
    /// Pending leadership transfers. They need no deadline here, because the Raft core times them out.
    transfers: BTreeMap<RequestId, CallId>,
    /// Reads that are waiting for the state machine to apply their read index.
    due: BTreeSet<(Index, RequestId)>,
    /// The deadlines of reads and writes, in order. Entries for completed calls are removed lazily.
    deadlines: VecDeque<(Mono, RequestId)>,
    /// The total number of pending calls.
    count: usize,
    bugs: Bugs,
}

#[derive(Debug)]
struct Write {
    /// The calls that are waiting for this write. There are several if the client retried the request.
    calls: Vec<CallId>,
    place: Place,
    /// The deadline of the current attempt. `deadlines` may still hold the deadline of an earlier attempt
    /// with the same request ID.
    deadline: Mono,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Place {
    Unsent,
    OwnLog,
    Forwarded,
}

#[derive(Debug)]
struct Read<Q> {
    call: CallId,
    /// The query, or `None` for a request to list the members.
    query: Option<Q>,
    /// The index that must be applied before the read is served, or `None` until the leader has provided it.
    at: Option<Index>,
}

/// The outcomes of completed calls, which the replica returns to its caller.
type Replies<R> = Vec<(CallId, CallOutcome<R>)>;

impl<Q> Waiting<Q> {
    pub(crate) fn new(bugs: Bugs) -> Waiting<Q> {
        Waiting {
            writes: BTreeMap::new(),
            placed: BTreeMap::new(),
            reads: BTreeMap::new(),
            transfers: BTreeMap::new(),
            due: BTreeSet::new(),
            deadlines: VecDeque::new(),
            count: 0,
            bugs,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Adds a write, and returns true if it is new. If the write is a retry of a pending write, both calls
    /// get the same outcome, and the caller must not propose the write again.
    pub(crate) fn add_write(&mut self, id: RequestId, call: CallId, deadline: Mono) -> bool {
        self.add_deadline(deadline, id);
        let new = Write { calls: Vec::new(), place: Place::Unsent, deadline };
        let write = self.writes.entry(id).or_insert(new);
        write.calls.push(call);
        write.calls.len() == 1
    }

    pub(crate) fn add_read(&mut self, id: RequestId, call: CallId, query: Option<Q>, deadline: Mono) {
        self.add_deadline(deadline, id);
        self.reads.insert(id, Read { call, query, at: None });
    }

    pub(crate) fn add_transfer(&mut self, id: RequestId, call: CallId) {
        self.count += 1;
        self.transfers.insert(id, call);
    }

    /// Completes a leadership transfer with the given outcome.
    pub(crate) fn transferred<R>(
        &mut self,
        id: RequestId,
        outcome: CallOutcome<R>,
        replies: &mut Replies<R>,
    ) {
        if let Some(call) = self.transfers.remove(&id) {
            self.count -= 1;
            replies.push((call, outcome));
        }
    }

    /// Adds the deadline of a new call. If no other call is pending, all queued deadlines belong to completed
    /// calls, so they are discarded first.
    fn add_deadline(&mut self, deadline: Mono, id: RequestId) {
        if self.count == 0 {
            self.deadlines.clear();
        }
        self.deadlines.push_back((deadline, id));
        self.count += 1;
    }

    /// Records that a write was appended to this node's own log.
    pub(crate) fn accepted(&mut self, id: RequestId, entry: EntryId) {
        if let Some(write) = self.writes.get_mut(&id) {
            write.place = Place::OwnLog;
            self.placed.insert(entry.index, (entry, id));
        }
    }

    /// Records that a write was forwarded to the leader.
    pub(crate) fn forwarded(&mut self, id: RequestId) {
        if let Some(write) = self.writes.get_mut(&id) {
            write.place = Place::Forwarded;
        }
    }

    /// Completes a call that Raft rejected. If the call is a write that was forwarded to the leader, its
    /// outcome is unknown. The network may have duplicated the message, and the leader could still accept the
    /// duplicate.
    pub(crate) fn rejected<R: Clone>(
        &mut self,
        id: RequestId,
        rejection: RequestError,
        replies: &mut Replies<R>,
    ) {
        let why = Failed::from(rejection);
        self.transferred(id, CallOutcome::Failed(why), replies);
        if let Some(read) = self.take_read(id) {
            replies.push((read.call, CallOutcome::Failed(why)));
        }
        let outcome = match self.writes.get(&id).map(|write| write.place) {
            Some(Place::Unsent) => CallOutcome::Failed(why),
            Some(Place::Forwarded) => self.in_doubt(Unknown::Refused(rejection)),
            Some(Place::OwnLog) | None => return,
        };
        self.settle(id, &outcome, replies);
    }

    /// Returns the outcome for a write that may or may not take effect.
    fn in_doubt<R>(&self, why: Unknown) -> CallOutcome<R> {
        if self.bugs.has(Bug::FailInDoubt) {
            return CallOutcome::Failed(Failed::LeaderChanged);
        }
        CallOutcome::Unknown(why)
    }

    /// Completes all calls that are waiting for the write with this ID.
    pub(crate) fn settle<R: Clone>(
        &mut self,
        id: RequestId,
        outcome: &CallOutcome<R>,
        replies: &mut Replies<R>,
    ) {
        if let Some(write) = self.writes.remove(&id) {
            self.count -= write.calls.len();
            replies.extend(write.calls.into_iter().map(|call| (call, outcome.clone())));
        }
    }

    /// Handles a committed entry. If this node had appended a different write at the same index, that write
    /// fails. A write is proposed only once, so it can't be committed at another index.
    pub(crate) fn committed<R: Clone>(&mut self, entry: &Entry, replies: &mut Replies<R>) {
        if let Some((expected, id)) = self.placed.remove(&entry.id.index)
            && expected != entry.id
        {
            self.settle(id, &CallOutcome::Failed(Failed::Overwritten), replies);
        }
    }

    /// Records that a read can be served once `index` is applied.
    pub(crate) fn read_at(&mut self, id: RequestId, index: Index) {
        if let Some(read) = self.reads.get_mut(&id)
            && read.at.is_none()
        {
            read.at = Some(index);
            self.due.insert((index, id));
        }
    }

    /// Removes and returns the reads whose read index has been applied.
    pub(crate) fn due(&mut self, applied: Index) -> Vec<(CallId, Option<Q>)> {
        let mut ready = Vec::new();
        while let Some((index, id)) = self.due.first().copied() {
            if index > applied {
                break;
            }
            self.due.pop_first();
            ready.extend(self.take_read(id).map(|read| (read.call, read.query)));
        }
        ready
    }

    /// Called when the leader changes or is no longer known. Writes that were already proposed get an unknown
    /// outcome. Reads fail if they haven't received a read index yet.
    pub(crate) fn leader_changed<R: Clone>(&mut self, replies: &mut Replies<R>) {
        let in_doubt_ids: Vec<RequestId> =
            self.writes.iter().filter(|(_, write)| write.place != Place::Unsent).map(|(id, _)| *id).collect();
        for id in in_doubt_ids {
            self.settle(id, &self.in_doubt(Unknown::LeaderChanged), replies);
        }
        self.placed.clear();
        let unconfirmed: Vec<RequestId> =
            self.reads.iter().filter(|(_, read)| read.at.is_none()).map(|(id, _)| *id).collect();
        for id in unconfirmed {
            replies.extend(
                self.take_read(id).map(|read| (read.call, CallOutcome::Failed(Failed::LeaderChanged))),
            );
        }
    }

    /// Completes the calls that have timed out.
    pub(crate) fn expire<R: Clone>(&mut self, now: Mono, replies: &mut Replies<R>) {
        while let Some((deadline, id)) = self.deadlines.front().copied() {
            // Discard the deadlines of completed calls too, so that the queue stays short.
            let completed = !self.writes.contains_key(&id) && !self.reads.contains_key(&id);
            if deadline > now && !completed {
                break;
            }
            self.deadlines.pop_front();
            if let Some(read) = self.take_read(id) {
                replies.push((read.call, CallOutcome::Failed(Failed::ReadTimeout)));
            }
            // Check the write's own deadline, because the queued deadline may belong to an earlier attempt.
            let due = self.writes.get(&id).filter(|write| write.deadline <= now);
            let outcome = match due.map(|write| write.place) {
                Some(Place::Unsent) => CallOutcome::Failed(Failed::NotSent),
                Some(_) => self.in_doubt(Unknown::Timeout),
                None => continue,
            };
            self.settle(id, &outcome, replies);
        }
    }

    /// Completes all calls because this node is stopping. Reads fail, and writes and transfers get an unknown
    /// outcome.
    pub(crate) fn abandon<R: Clone>(&mut self, replies: &mut Replies<R>) {
        for id in self.writes.keys().copied().collect::<Vec<_>>() {
            self.settle(id, &CallOutcome::Unknown(Unknown::Halted), replies);
        }
        for id in self.reads.keys().copied().collect::<Vec<_>>() {
            replies.extend(self.take_read(id).map(|read| (read.call, CallOutcome::Failed(Failed::Halted))));
        }
        for id in self.transfers.keys().copied().collect::<Vec<_>>() {
            self.transferred(id, CallOutcome::Unknown(Unknown::Halted), replies);
        }
    }

    /// True if a write is pending and hasn't been sent yet.
    pub(crate) fn is_unsent(&self, id: RequestId) -> bool {
        self.writes.get(&id).is_some_and(|write| write.place == Place::Unsent)
    }

    /// Returns the lowest sequence number among a session's pending writes. All earlier writes have
    /// completed.
    pub(crate) fn floor(&self, session: raft::SessionId) -> Option<u64> {
        let from = RequestId { session, seq: 0 };
        let to = RequestId { session, seq: u64::MAX };
        self.writes.range(from..=to).next().map(|(id, _)| id.seq)
    }

    fn take_read(&mut self, id: RequestId) -> Option<Read<Q>> {
        let read = self.reads.remove(&id)?;
        self.count -= 1;
        if let Some(index) = read.at {
            self.due.remove(&(index, id));
        }
        Some(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::SessionId;

    const ID: RequestId = RequestId { session: SessionId(1), seq: 1 };

    #[test]
    fn deadlines_of_answered_calls_are_removed() {
        let mut waiting: Waiting<()> = Waiting::new(Bugs::none());
        let mut replies: Replies<()> = Vec::new();
        for seq in 0..100 {
            let id = RequestId { seq, ..ID };
            waiting.add_write(id, CallId(seq), Mono(seq));
            waiting.settle(id, &CallOutcome::Done(()), &mut replies);
        }
        assert!(waiting.deadlines.len() <= 1, "{} deadlines are left over", waiting.deadlines.len());
    }

    #[test]
    fn deadline_of_earlier_attempt_is_ignored() {
        let mut waiting: Waiting<()> = Waiting::new(Bugs::none());
        let mut replies: Replies<()> = Vec::new();
        waiting.add_write(RequestId { seq: 9, ..ID }, CallId(9), Mono(50));
        waiting.add_write(ID, CallId(1), Mono(50));
        waiting.settle(ID, &CallOutcome::Done(()), &mut replies);
        waiting.add_write(ID, CallId(2), Mono(90));
        replies.clear();
        waiting.expire(Mono(50), &mut replies);
        assert_eq!(replies, [(CallId(9), CallOutcome::Failed(Failed::NotSent))]);
        waiting.expire(Mono(90), &mut replies);
        assert_eq!(replies.len(), 2);
    }
}
