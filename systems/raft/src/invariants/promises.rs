//! After a restart, a node remembers everything that its messages promised (Figure 2, "persistent state").
//!
//! A vote or vote request promises that the node's vote is persisted. A reply to a leader promises the same
//! for the term, and an acknowledgment for the entries. After a crash, the disk must hold at least this
//! state.
//!
//! A later leader may overwrite acknowledged entries that are not committed. Once the node has done so in
//! memory, they are no longer promised, and the disk may have them or not.

use super::{State, Violation};
use crate::ids::{EntryId, Index, NodeId, Term};
use crate::interface::HardState;
use crate::log::Log;
use crate::message::{Envelope, Message};

/// The state that a node must remember after a crash, because it has sent messages that depend on that state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Promises {
    /// The highest term that the node's messages require it to have persisted.
    term: Term,
    /// The node's latest vote, as (term, candidate).
    vote: Option<(Term, NodeId)>,
    /// The last index that the node has acknowledged and not truncated since.
    acknowledged: Index,
}

impl Promises {
    /// Records the promises that `envelope` makes. `state` and `log` belong to the sender.
    pub(super) fn sent(
        &mut self,
        envelope: &Envelope,
        state: State,
        log: &[EntryId],
    ) -> Result<(), Violation> {
        match envelope.message {
            Message::RequestVote { .. } => self.vote(envelope.from, envelope.term, envelope.from)?,
            Message::Vote { granted: true } => self.vote(envelope.from, envelope.term, envelope.to)?,
            // Track only acknowledgments from the current term, because entries that were acknowledged
            // earlier may already have been overwritten.
            Message::Matched { upto } if envelope.term == state.hard.term => {
                let last = log.last().copied().unwrap_or_default();
                if upto > last.index {
                    return Err(Violation::AcknowledgedMissing { node: envelope.from, upto, last });
                }
                self.acknowledged = self.acknowledged.max(upto);
            }
            Message::Append { .. } | Message::Heartbeat { .. } | Message::HeartbeatReply { .. } => {}
            _ => return Ok(()),
        }
        self.term = self.term.max(envelope.term);
        Ok(())
    }

    fn vote(&mut self, node: NodeId, term: Term, candidate: NodeId) -> Result<(), Violation> {
        match self.vote {
            Some((given, first)) if given == term && first != candidate => {
                Err(Violation::VotedTwice { node, term, first, second: candidate })
            }
            Some((given, _)) if given > term => Ok(()),
            _ => {
                self.vote = Some((term, candidate));
                Ok(())
            }
        }
    }

    /// Records that the node truncated its log to the first `kept` entries.
    pub(super) fn dropped(&mut self, kept: usize) {
        self.acknowledged = self.acknowledged.min(Index(kept as u64));
    }

    /// Checks the recovered `hard` and `log` against the node's promises. `before` is its log before the
    /// restart.
    pub(super) fn kept(
        &self,
        node: NodeId,
        hard: HardState,
        log: &Log,
        before: &[EntryId],
    ) -> Result<(), Violation> {
        if hard.term < self.term {
            return Err(Violation::TermForgotten { node, promised: self.term, found: hard.term });
        }
        match self.vote {
            Some((term, candidate)) if term == hard.term && hard.vote != Some(candidate) => {
                return Err(Violation::VoteForgotten { node, term, candidate, found: hard.vote });
            }
            _ => {}
        }
        let last = self.acknowledged.0.checked_sub(1).and_then(|at| before.get(usize::try_from(at).ok()?));
        match last {
            // Entries that a snapshot covers need not be in the log.
            Some(entry) if entry.index > log.base().index() && !log.has(*entry) => {
                Err(Violation::EntryForgotten { node, entry: *entry })
            }
            _ => Ok(()),
        }
    }
}
