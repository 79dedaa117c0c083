//! This node's own session, which gives request IDs to the writes of clients that have no session.
//!
//! The session is opened through the Raft log. Until then, writes are queued (*parked*).

use std::time::Duration;

use raft::{Mono, Now, Proposal, Request, RequestError, RequestId, SessionId, StateMachine};
use wal::Disk;

use super::Replica;
use super::calls::CHECK_CALLS;
use crate::interface::{CallId, Effects};

/// This node's session, which provides request IDs for clients that have no session.
#[derive(Debug)]
pub(crate) struct OwnSession {
    pub(crate) id: SessionId,
    next: u64,
    state: Opening,
    /// The backoff before retrying the request that opens the session.
    pause: Duration,
    /// Writes that are waiting for the session to open.
    pub(super) parked: Vec<(RequestId, raft::Wanted)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Opening {
    Closed,
    /// A leader was asked to open the session. The request is retried at this time, or when the leader
    /// changes.
    Requested(Mono),
    Open,
}

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Assigns a write a request ID from this node's own session, and queues (*parks*) the write until that
    /// session is open.
    pub(super) fn park(&mut self, id: CallId, wanted: raft::Wanted, deadline: Mono) {
        // Check the session table first, because this node's session may have been evicted since the last
        // write.
        self.own.update(self.sessions.knows(self.own.id));
        let request = self.own.next_request_id();
        self.waiting.add_write(request, id, deadline);
        self.own.parked.push((request, wanted));
    }

    /// If this node's session is open, adds the writes that were waiting for it to the next batch of
    /// proposals. Otherwise, asks the leader to open the session.
    pub(super) fn open_own_session(&mut self, now: Now) {
        match self.own.state {
            Opening::Open => {
                for (id, wanted) in std::mem::take(&mut self.own.parked) {
                    if self.waiting.is_unsent(id) {
                        let floor = self.waiting.floor(self.own.id).unwrap_or(id.seq);
                        let request = Request { id, floor };
                        self.batch.proposals.push(Proposal { request, wanted });
                    }
                }
            }
            Opening::Closed if self.raft.leader().is_some() => {
                self.own.requested(now.mono, self.config.call_timeout);
                let request = Request { id: self.own.opening(), floor: 1 };
                self.batch.proposals.push(Proposal { request, wanted: raft::Wanted::Session });
            }
            Opening::Closed | Opening::Requested(_) => {}
        }
    }

    /// Rejects the writes that are waiting for this node's session to open. Called when there is no leader.
    pub(super) fn reject_parked(&mut self, effects: &mut Effects<M::Reply>) {
        for (id, _) in std::mem::take(&mut self.own.parked) {
            self.waiting.rejected(id, RequestError::NoLeader, &mut effects.reply);
        }
    }
}

impl OwnSession {
    pub(super) fn new(id: SessionId) -> OwnSession {
        OwnSession { id, next: 2, state: Opening::Closed, pause: CHECK_CALLS, parked: Vec::new() }
    }

    /// Returns the ID of the request that opens the session.
    fn opening(&self) -> RequestId {
        RequestId { session: self.id, seq: 1 }
    }

    pub(super) fn next_request_id(&mut self) -> RequestId {
        let seq = self.next;
        self.next += 1;
        RequestId { session: self.id, seq }
    }

    pub(super) fn opened(&mut self, id: RequestId) {
        if id == self.opening() {
            self.state = Opening::Open;
        }
    }

    /// Records that a leader was asked to open the session, and schedules a retry in case the request is
    /// lost.
    ///
    /// Duplicates are safe, but each adds a log entry, so frequent retries could keep a backlog from
    /// draining. The backoff therefore doubles, up to a quarter of the call timeout. With that cap, two
    /// requests can be lost before a write that is waiting for the session times out.
    fn requested(&mut self, now: Mono, call_timeout: Duration) {
        self.state = Opening::Requested(now.after(self.pause));
        self.pause = (self.pause * 2).min(call_timeout / 4).max(CHECK_CALLS);
    }

    /// Resets the backoff if the opening request was rejected, because a rejected request adds no log entry.
    pub(super) fn rejected(&mut self, id: RequestId) {
        if id == self.opening() {
            self.pause = CHECK_CALLS;
        }
    }

    /// Allows the request that opens the session to be sent again once the backoff has expired.
    pub(super) fn check_timeout(&mut self, now: Mono) {
        if matches!(self.state, Opening::Requested(until) if until <= now) {
            self.state = Opening::Closed;
        }
    }

    /// Allows the request that opens the session to be resent immediately, because the new leader may not
    /// have received it.
    pub(super) fn on_new_leader(&mut self) {
        self.pause = CHECK_CALLS;
        if let Opening::Requested(_) = self.state {
            self.state = Opening::Closed;
        }
    }

    /// Marks this session as open if the session table contains it (`known`). Replaces an open session that
    /// is no longer in the table.
    pub(crate) fn update(&mut self, known: bool) {
        match (self.state, known) {
            (_, true) => self.state = Opening::Open,
            (Opening::Open, false) => self.evicted(),
            (_, false) => {}
        }
    }

    /// Replaces an evicted session with a new session that has the next ID.
    pub(super) fn evicted(&mut self) {
        self.id = SessionId(self.id.0.wrapping_add(1));
        self.next = 2;
        self.state = Opening::Closed;
        self.pause = CHECK_CALLS;
    }
}
