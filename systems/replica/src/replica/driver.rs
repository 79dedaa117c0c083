//! Passes inputs to the Raft core, and executes the actions that it returns in the right order.

use raft::{Bug, ClientResponse, Input, NodeId, Now, Output, StateMachine};
use wal::Disk;

use super::Replica;
use crate::interface::{CallOutcome, Effects, Halt, Noted, Timer};

/// The maximum number of messages that can wait for a stalled disk. Beyond that, the oldest are dropped, as
/// if the network had lost them.
const MAX_HELD: usize = 4096;

impl<M: StateMachine, D: Disk> Replica<M, D> {
    pub(crate) fn drive(&mut self, now: Now, input: Input, effects: &mut Effects<M::Reply>) {
        let before = (self.raft.term(), self.raft.leader());
        let mut out = Output::default();
        self.note_input(&input);
        self.raft.step(now, input, &mut out);
        self.perform(out, effects);
        if (self.raft.term(), self.raft.leader()) != before {
            self.on_leader_change(before.1, effects);
        }
        if self.raft.removed() {
            self.halt(Halt::Removed, effects);
        }
    }

    fn on_leader_change(&mut self, before: Option<NodeId>, effects: &mut Effects<M::Reply>) {
        if before.is_some() {
            self.waiting.leader_changed(&mut effects.reply);
        }
        self.own.on_new_leader();
    }

    /// Executes the actions of the core, and holds back messages that must wait for the disk.
    pub(super) fn perform(&mut self, out: Output, effects: &mut Effects<M::Reply>) {
        effects.send.extend(out.send_now);
        for persist in out.persist {
            self.unwritten.1 = persist.id;
            self.unwritten.0.add(persist);
        }
        let last_write = self.last_write();
        for envelope in out.send_after {
            match last_write {
                Some(write) => self.held.push_back((write, envelope)),
                None => effects.send.push(envelope),
            }
        }
        let surplus = self.held.len().saturating_sub(MAX_HELD);
        self.held.drain(..surplus);
        if let Some(checkpoint) = &out.install {
            self.install(checkpoint, effects);
        }
        for entry in out.apply {
            self.apply(&entry, effects);
        }
        for response in out.answer {
            if let Some(journal) = &mut self.journal {
                journal.noted.push(Noted::Responded(response));
            }
            self.on_answer(response, effects);
        }
        self.answer_due_reads(effects);
        for timer in out.arm {
            effects.arm.insert(Timer::Raft(timer), self.wait_for(timer));
        }
        if let Some(offer) = out.fetch {
            self.on_offer(offer, effects);
        }
        if let Some(why) = out.halt {
            self.halt(why.into(), effects);
        }
    }

    fn on_answer(&mut self, response: ClientResponse, effects: &mut Effects<M::Reply>) {
        match response {
            ClientResponse::Accepted { id, entry } => {
                self.waiting.accepted(id, entry);
                if self.config.bugs.has(Bug::ExecuteBeforeCommit) {
                    self.execute_early(entry.index, effects);
                }
            }
            ClientResponse::Forwarded { id, .. } => self.waiting.forwarded(id),
            ClientResponse::ReadAt { id, index } => self.waiting.read_at(id, index),
            ClientResponse::Transferred { id, to } => {
                self.waiting.transferred(id, CallOutcome::Leads(to), &mut effects.reply);
            }
            ClientResponse::Rejected { id, why } => {
                // If the rejected request was to open this node's session, don't retry it immediately. A node
                // that is wrong about the leader would retry in a tight loop. Wait for the backoff or a
                // leader change instead.
                self.own.rejected(id);
                self.waiting.rejected(id, why, &mut effects.reply);
            }
        }
    }
}
