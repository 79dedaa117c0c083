//! Leadership transfer (dissertation §3.10).
//!
//! A leader can hand over without waiting for an election timeout, for example before a shutdown or when its
//! disk is slow. It stops accepting proposals, brings the target's log up to date and sends it `TimeoutNow`.
//! The target starts an election immediately. Its vote requests are marked as a transfer, so nodes vote even
//! if they have recently heard from the leader.
//!
//! A transfer ends when any node becomes leader or the transfer times out, and the leader then accepts
//! proposals again. A delayed `TimeoutNow` can still trigger an election later, so a leader that has sent it
//! stops using its lease for the rest of the term.

use crate::ids::{NodeId, RequestId};
use crate::interface::{ClientResponse, Output, RequestError, Timer};
use crate::leader::Leader;
use crate::message::Message;
use crate::raft::{Raft, Standing};

/// A leadership transfer in progress.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Transfer {
    /// The node that should become the leader.
    to: NodeId,
    /// The requests that wait for the outcome.
    ids: Vec<RequestId>,
    /// Whether `TimeoutNow` was sent.
    called: bool,
}

impl Raft {
    /// Whether this leader accepts no proposals because it is transferring leadership.
    pub fn gives_away(&self) -> bool {
        self.transfer.is_some()
    }

    pub(crate) fn transfer(&mut self, id: RequestId, to: Option<NodeId>, out: &mut Output) {
        let to = to.or_else(|| self.most_up_to_date_voter());
        match (self.leader(), to) {
            (None, _) => self.reject(None, vec![id], RequestError::NoLeader, out),
            (Some(leader), Some(to)) if leader == to => {
                out.answer.push(ClientResponse::Transferred { id, to });
            }
            (Some(leader), _) if leader != self.config.id => {
                self.reject(None, vec![id], RequestError::NotLeader, out);
            }
            (_, Some(to)) if self.membership.votes(to) => self.begin_transfer(id, to, out),
            (_, Some(to)) => self.reject(None, vec![id], RequestError::BadTransferee(to), out),
            // The request named no target, and there is no other live voter to choose.
            (_, None) => self.reject(None, vec![id], RequestError::Untransferred, out),
        }
    }

    /// Returns the recently active voter with the highest match index.
    pub(crate) fn most_up_to_date_voter(&self) -> Option<NodeId> {
        let membership = &self.membership;
        let Standing::Leader(Leader { followers, .. }) = &self.standing else { return None };
        let voters =
            followers.iter().filter(|(node, progress)| membership.votes(**node) && progress.heard_lately());
        voters.max_by_key(|(node, progress)| (progress.matched, **node)).map(|(node, _)| *node)
    }

    fn begin_transfer(&mut self, id: RequestId, to: NodeId, out: &mut Output) {
        match &mut self.transfer {
            Some(transfer) if transfer.to == to => transfer.ids.push(id),
            other => {
                let before = other.replace(Transfer { to, ids: vec![id], called: false });
                let ids = before.map_or_else(Vec::new, |before| before.ids);
                self.reject(None, ids, RequestError::Untransferred, out);
                out.arm.insert(Timer::Transfer);
                self.send_timeout_now_if_ready(to, out);
                self.send_append(to, out);
            }
        }
    }

    /// Sends `TimeoutNow` to `from` if it is the transfer's target and has acknowledged the whole log.
    pub(crate) fn send_timeout_now_if_ready(&mut self, from: NodeId, out: &mut Output) {
        let last = self.log.last().index;
        let Some(transfer) = self.transfer.as_mut().filter(|transfer| transfer.to == from) else { return };
        let called = transfer.called;
        let Some(leader) = self.leader_state() else { return };
        let ready = leader.followers.get(&from).is_some_and(|progress| progress.matched == last);
        if !ready || called {
            return;
        }
        // The lease is no longer safe: nodes that just acknowledged a heartbeat may now elect another leader.
        leader.lease.end();
        if let Some(transfer) = &mut self.transfer {
            transfer.called = true;
        }
        self.send_now(from, Message::TimeoutNow, out);
    }

    /// Completes the transfer after an election. Pending requests get the new leader's ID, or are rejected if
    /// this node won.
    pub(crate) fn finish_transfer(&mut self, leader: NodeId, out: &mut Output) {
        let Some(transfer) = self.transfer.take() else { return };
        if leader == self.config.id {
            self.reject(None, transfer.ids, RequestError::Untransferred, out);
        } else {
            out.answer
                .extend(transfer.ids.into_iter().map(|id| ClientResponse::Transferred { id, to: leader }));
        }
    }

    pub(crate) fn on_transfer_timeout(&mut self, out: &mut Output) {
        let rules = self.rules();
        if let Some(transfer) = self.transfer.take_if(|_| rules.transfer_ends()) {
            self.reject(None, transfer.ids, RequestError::Untransferred, out);
        }
    }

    /// Cancels the transfer if the target is no longer a voter.
    pub(crate) fn cancel_transfer_to_non_voter(&mut self, out: &mut Output) {
        let membership = self.membership.clone();
        if let Some(transfer) = self.transfer.take_if(|transfer| !membership.votes(transfer.to)) {
            self.reject(None, transfer.ids, RequestError::BadTransferee(transfer.to), out);
        }
    }
}
