//! Shrinks the state space by removing in-flight messages that no node will ever react to. For the
//! `elections` profile, this cuts 579,000 states to 243,000. If a search finds no violation, the removal is
//! checked for soundness.
//!
//! If messages can be reordered, a message can stay in flight forever. States that differ only in such
//! messages are distinct, which inflates the state space. Most of these messages are replies from an older
//! term, which a node ignores both now and later.
//!
//! *Now* can be tested: handling the message changes nothing. *Later* rests on two rules of the core: replies
//! to requests of another term are ignored, and a term that was persisted never decreases. So a message is
//! removed when its receiver has a later term on disk and would not react to it now.
//!
//! The core may break these rules; `Bug::CountOldAnswers` does. So after a search that found nothing, each
//! removed message is delivered to every state of its receiver that was ever reached with a later term on
//! disk ([`RaftModel::stale_removal_is_sound`]). These are a few thousand steps. If one of them has an
//! effect, or if a term on disk ever decreased, the search is repeated without this reduction.
//!
//! To see why this is sound, assume that a removed message has an effect in some execution, and consider the
//! first such delivery. Removing messages doesn't change the execution before that point. The search has
//! therefore visited the receiver's state, and the check has tried this delivery.

use raft::NodeId;

use super::RaftModel;
use super::cause::FIRST_HANDLE;
use super::state::{MessageId, State, place};
use crate::intern::Handle;

impl RaftModel {
    /// Disables the removal of stale messages.
    #[must_use]
    pub fn keeping_stale_messages(mut self) -> RaftModel {
        self.removes_stale = false;
        self
    }

    /// True if the search drops in-flight messages from older terms that their receiver ignores.
    pub fn removes_stale_messages(&self) -> bool {
        self.removes_stale
    }

    /// Whether this message is from an older term than the one on this node's disk.
    pub(super) fn is_stale(&self, node: Handle, message: Handle) -> bool {
        self.messages.get(message).term < self.nodes.get(node).term_on_disk()
    }

    /// Removes stale messages. Only new messages and messages to the changed node need to be checked.
    pub(super) fn remove_stale(&self, state: &mut State, changed: NodeId, sent: &[Handle]) {
        let nodes = &state.nodes;
        let stale = |handle: &Handle| {
            let to = MessageId(*handle).to();
            (to == changed || sent.contains(handle)) && self.transition(nodes[place(to)], *handle).stale
        };
        if state.in_flight.iter().any(stale) {
            state.in_flight = state.in_flight.iter().copied().filter(|handle| !stale(handle)).collect();
        }
    }

    /// True if dropping stale messages can't have hidden a violation: no dropped message would have had an
    /// effect, and no durable term ever decreased. Call this after a search.
    pub fn stale_removal_is_sound(&self) -> bool {
        if !self.removes_stale {
            return true;
        }
        let questions = self.transitions.keys();
        let stale_removed = questions
            .iter()
            .filter(|(node, message)| message.0 >= FIRST_HANDLE && self.transition(*node, *message).stale);
        let mut stale_removed: Vec<Handle> = stale_removed.map(|(_, message)| *message).collect();
        stale_removed.sort_unstable();
        stale_removed.dedup();
        let fell = |(node, cause): &(Handle, Handle)| {
            self.nodes.get(self.transition(*node, *cause).node).term_on_disk()
                < self.nodes.get(*node).term_on_disk()
        };
        if questions.iter().any(fell) {
            return false;
        }
        let nodes: Vec<(Handle, NodeId)> =
            self.nodes.handles().into_iter().map(|node| (node, self.nodes.get(node).core().id())).collect();
        stale_removed.into_iter().all(|message| {
            let own = nodes.iter().filter(|(_, id)| *id == MessageId(message).to()).map(|(node, _)| *node);
            own.filter(|node| self.is_stale(*node, message)).all(|node| self.transition(node, message).quiet)
        })
    }
}
