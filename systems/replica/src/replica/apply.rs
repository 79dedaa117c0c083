//! Applies committed entries to the state machine, and skips duplicate requests.

use std::sync::Arc;

use raft::{Bug, Entry, Index, Payload, RequestId, StateMachine};
use wal::Disk;

use super::Replica;
use crate::interface::{Effects, Fate, Halt, Members, Noted};
use crate::sessions::SessionCheck;

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Executes a committed entry, unless its request was executed before.
    pub(crate) fn apply(&mut self, entry: &Entry, effects: &mut Effects<M::Reply>) {
        if self.halted {
            return;
        }
        if let Payload::Command(command) = &entry.payload
            && let Err(why) = self.machine.check(command)
        {
            let index = entry.id.index;
            let why = format!("this node must be upgraded, because it cannot apply entry {index}: {why}");
            return self.halt(Halt::Snapshot(why), effects);
        }
        self.applied = entry.id.index;
        self.snapshots.executed(entry.weight());
        self.storing.executed += entry.weight() as u64;
        self.waiting.committed(entry, &mut effects.reply);
        if let Payload::Membership(membership) = &entry.payload {
            self.members = Members { now: Arc::clone(membership), since: entry.id.index };
        }
        let fate = self.fate(entry);
        if let Some(journal) = &mut self.journal {
            journal.noted.push(Noted::Executed(entry.clone(), fate.clone()));
            if self.applied.0.is_multiple_of(journal.wanted.every) {
                let state = (journal.wanted.state)(&self.machine, &self.sessions);
                journal.noted.push(Noted::Reached(self.applied, state));
            }
        }
        let Some((request, outcome)) = entry.request.as_ref().zip(fate.outcome()) else { return };
        if request.id.session == self.own.id && !self.sessions.knows(self.own.id) {
            self.own.evicted();
        }
        self.waiting.settle(request.id, &outcome, &mut effects.reply);
    }

    fn fate(&mut self, entry: &Entry) -> Fate<M::Reply> {
        let Some(request) = &entry.request else {
            if let Payload::Membership(membership) = &entry.payload {
                self.machine.membership(entry, membership);
            }
            return Fate::Passed;
        };
        match self.sessions.admit(request, entry.stamp, entry.id.index.0) {
            SessionCheck::Repeat(_) if self.config.bugs.has(Bug::IgnoreSessions) => {
                self.execute(request.id, entry)
            }
            SessionCheck::Repeat(reply) => Fate::Repeated(reply),
            SessionCheck::Forgotten => Fate::Forgotten,
            SessionCheck::Execute => self.execute(request.id, entry),
        }
    }

    /// Passes an entry's command or membership change to the state machine, and records the reply in the
    /// session table. Other entries have no reply.
    fn execute(&mut self, id: RequestId, entry: &Entry) -> Fate<M::Reply> {
        let reply = match &entry.payload {
            Payload::Command(command) => self.machine.apply(entry, command),
            Payload::Membership(membership) => self.machine.membership(entry, membership),
            Payload::Noop | Payload::OpenSession => {
                self.sessions.record(id, None);
                self.own.opened(id);
                return Fate::Opened;
            }
        };
        self.sessions.record(id, Some(reply.clone()));
        Fate::Done(reply)
    }

    /// Implements `Bug::ExecuteBeforeCommit`: applies an uncommitted entry, which may still be overwritten.
    /// The session table keeps the entry from being executed again when it commits.
    pub(super) fn execute_early(&mut self, index: Index, effects: &mut Effects<M::Reply>) {
        if let Some(entry) = self.raft.log().get(index).cloned() {
            self.apply(&entry, effects);
        }
    }
}
