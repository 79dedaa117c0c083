//! A node starts an election only after a quorum granted its pre-vote (dissertation §9.6).
//!
//! This is about availability, not safety: a node that cannot reach a quorum does not increment its term, and
//! so does not depose a working leader when it returns. A violation loses no data, so checking the clients'
//! history wouldn't detect it. Leadership transfers are exempt: they need no pre-vote.

use std::collections::{BTreeMap, BTreeSet};

use super::{State, Violation};
use crate::ids::{NodeId, Term};
use crate::membership::Membership;
use crate::message::{Envelope, Message};

/// The number of terms for which each candidate's pre-votes are kept. One term isn't enough, because a
/// pre-vote may be granted late, after the candidate has changed its term or restarted.
const REMEMBERED: usize = 16;

/// The granted pre-votes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct PreVotes {
    /// Whether any message was reported. Without messages, this property is not checked.
    any_sent: bool,
    granted: BTreeMap<NodeId, BTreeMap<Term, BTreeSet<NodeId>>>,
    /// Recent leadership transfers, as (term of the resulting election, target node).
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
