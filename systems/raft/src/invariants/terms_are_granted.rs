//! A node starts an election only after a quorum granted its pre-vote (dissertation §9.6).
//!
//! This is about availability, not safety: a node that cannot reach a quorum does not increment its term, and
//! so does not depose a working leader when it returns. A violation loses no data and only makes the service
//! worse, which no history shows. Leadership transfers are exempt: they need no pre-vote.

use std::collections::{BTreeMap, BTreeSet};

use super::{State, Violation};
use crate::ids::{NodeId, Term};
use crate::membership::Membership;
use crate::message::{Envelope, Message};

/// How many terms are remembered for each candidate. A granted pre-vote may arrive late, for a term that the
/// candidate has left or, after a crash, does not know any more.
const REMEMBERED: usize = 16;

/// The granted pre-votes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct PreVotes {
    /// Whether any message was reported. Without messages, this property is not checked.
    any_sent: bool,
    granted: BTreeMap<NodeId, BTreeMap<Term, BTreeSet<NodeId>>>,
    /// The targets of leadership transfers, with the term that they start.
    transfers: BTreeSet<(Term, NodeId)>,
}

impl PreVotes {
    /// Records `envelope` if it grants a pre-vote or transfers leadership.
    pub(super) fn sent(&mut self, envelope: &Envelope) {
        self.any_sent = true;
        if envelope.message == Message::TimeoutNow {
            self.transfers.insert((envelope.term.next(), envelope.to));
            if self.transfers.len() > REMEMBERED {
                self.transfers.pop_first();
            }
        }
        if envelope.message != (Message::PreVote { granted: true }) {
            return;
        }
        let granted = self.granted.entry(envelope.to).or_default();
        granted.entry(envelope.term.next()).or_default().insert(envelope.from);
        if granted.len() > REMEMBERED {
            granted.pop_first();
        }
    }

    /// Checks that `node` had a quorum of pre-votes, if it started an election in this step.
    pub(super) fn check(
        &self,
        members: &Membership,
        node: NodeId,
        before: State,
        now: State,
    ) -> Result<(), Violation> {
        let term = now.hard.term;
        let opens = term > before.hard.term && now.hard.vote == Some(node);
        if !opens || !self.any_sent || self.transfers.contains(&(term, node)) {
            return Ok(());
        }
        let mut voters = BTreeSet::from([node]);
        voters.extend(self.granted.get(&node).and_then(|granted| granted.get(&term)).into_iter().flatten());
        if members.decide(&voters) {
            return Ok(());
        }
        Err(Violation::TermNotGranted {
            node,
            term,
            consented: voters.len(),
            quorum: members.voters().quorum(),
        })
    }
}
