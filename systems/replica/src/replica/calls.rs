//! Accepts client calls, serves reads once their read index is applied, and checks for timeouts.

use std::time::Duration;

use raft::{Input, Mono, Now, Proposal, Request, StateMachine};
use wal::Disk;

use super::Replica;
use crate::interface::{Call, CallId, CallOutcome, Effects, Failed, Timer, Wait};

/// How often calls are checked for timeouts.
pub(super) const CHECK_CALLS: Duration = Duration::from_millis(100);

impl<M: StateMachine, D: Disk> Replica<M, D> {
    pub(super) fn on_call(
        &mut self,
        now: Now,
        id: CallId,
        call: Call<M::Query>,
        effects: &mut Effects<M::Reply>,
    ) {
        let deadline = now.mono.after(self.config.call_timeout);
        if self.waiting.is_empty() {
            effects.arm.insert(Timer::Calls, Wait::Exactly(CHECK_CALLS));
        }
        match call {
            Call::Stale(query) => effects.reply.push((id, CallOutcome::Done(self.machine.query(&query)))),
            _ if self.waiting.len() >= self.config.calls => {
                effects.reply.push((id, CallOutcome::Failed(Failed::Busy)));
            }
            Call::Read(query) => self.queue_read(id, Some(query), deadline),
            Call::Members => self.queue_read(id, None, deadline),
            Call::Write { request: Some(request), command } => {
                if self.waiting.add_write(request, id, deadline) {
                    // Set `floor` to this request, so that the session can discard all earlier replies. This
                    // is safe because a client sends one request at a time.
                    let request = Request { id: request, floor: request.seq };
                    self.batch.proposals.push(Proposal { request, wanted: raft::Wanted::Command(command) });
                }
            }
            Call::Write { request: None, command } => self.park(id, raft::Wanted::Command(command), deadline),
            Call::Change(changes) => self.park(id, raft::Wanted::Change(changes), deadline),
            Call::Transfer(to) => {
                let request = self.own.next_request_id();
                self.waiting.add_transfer(request, id);
                self.drive(now, Input::Transfer { id: request, to }, effects);
            }
        }
    }

    /// Queues a linearizable read for the next flush. A `query` of `None` reads the membership.
    fn queue_read(&mut self, id: CallId, query: Option<M::Query>, deadline: Mono) {
        let request = self.own.next_request_id();
        self.waiting.add_read(request, id, query, deadline);
        self.batch.reads.push(request);
    }

    pub(super) fn answer_due_reads(&mut self, effects: &mut Effects<M::Reply>) {
        for (call, query) in self.waiting.due(self.applied) {
            let outcome = match query {
                Some(query) => CallOutcome::Done(self.machine.query(&query)),
                None => CallOutcome::Members(self.members.clone()),
            };
            effects.reply.push((call, outcome));
        }
    }

    pub(super) fn check_calls(&mut self, now: Now, effects: &mut Effects<M::Reply>) {
        self.waiting.expire(now.mono, &mut effects.reply);
        let waiting = &self.waiting;
        self.own.parked.retain(|(id, _)| waiting.is_unsent(*id));
        self.own.check_timeout(now.mono);
        if !self.waiting.is_empty() {
            effects.arm.insert(Timer::Calls, Wait::Exactly(CHECK_CALLS));
        }
    }
}
