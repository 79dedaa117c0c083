//! Checks that all nodes execute the log in the same way, and that no request is executed twice.
//!
//! Nodes with identical logs can still diverge: a node may skip an entry, execute a retried request again, or
//! depend on its own clock or on hash map order. Clients would notice late, or never if they don't use that
//! node. So the first execution of an entry is the reference for all later executions, including those after
//! a restart.
//!
//! * After each entry: a *chain*, which is a hash of the previous chain, the entry and its result. Its cost
//!   is proportional to the length of the entry. Two nodes with the same chain executed the same entries with
//!   the same results.
//! * After every [`INTERVAL`] entries, at each snapshot, and at the end of the run: a hash of the state
//!   machine and the sessions. A state can be wrong before any reply shows it.
//! * Each request is executed by only one entry. A membership entry counts regardless of its result, because
//!   the change takes effect when the entry is appended.
//!
//! A bug that affects all nodes equally is left to the history checkers. A session that was evicted and
//! reopened may legitimately execute its first request twice, so runs with client sessions don't lower the
//! session limit.

use std::collections::BTreeMap;
use std::hash::Hash;

use litemap::LiteMap;
use raft::machine::Attachment;
use raft::{Entry, EntryId, Index, NodeId, RequestId};
use replica::Fate;

use crate::checks::digest::Digest;
use crate::checks::outcome::Breach;

/// The number of entries between comparisons of the full state.
pub(crate) const INTERVAL: u64 = 64;

/// The results of each log entry's first execution, which later executions must match, and each node's
/// progress through the log.
#[derive(Default)]
pub(crate) struct Executions {
    /// For each log entry, the running hash of all entries and results up to it, and the node that executed
    /// it first.
    chain_after: Vec<(Digest, NodeId)>,
    states: LiteMap<Index, (u64, NodeId)>,
    /// Each node's last executed index, and its running hash at that index.
    chains: LiteMap<NodeId, (Index, Digest)>,
    requests: BTreeMap<RequestId, EntryId>,
    attachments: LiteMap<u64, (Attachment, NodeId)>,
}

impl Executions {
    /// Resets `node` to resume after index `base`, from a snapshot or the empty state. The running hash at
    /// `base` is known, because some node has executed those entries.
    pub(crate) fn restarted(&mut self, node: NodeId, base: Index) {
        let place = base.0.checked_sub(1).and_then(|place| usize::try_from(place).ok());
        match place.and_then(|place| self.chain_after.get(place)) {
            Some((chain, _)) => self.chains.insert(node, (base, *chain)),
            None => self.chains.remove(&node),
        };
    }

    /// Checks the result that `node` got for `entry`, and that the entry's request was not executed twice.
    /// The order of entries is checked elsewhere.
    pub(crate) fn executed<R: Hash>(
        &mut self,
        node: NodeId,
        entry: &Entry,
        fate: &Fate<R>,
    ) -> Result<(), Breach> {
        let (at, chain) = self.chains.entry(node).or_default();
        entry.hash(chain);
        fate.hash(chain);
        let place = usize::try_from(at.0).expect("the entries are in memory");
        let chain = *chain;
        *at = at.next();
        match self.chain_after.get(place) {
            None => self.chain_after.push((chain, node)),
            Some((known, _)) if *known == chain => {}
            Some((_, first)) => {
                return Err(Breach::DifferentExecution { node, first: *first, entry: entry.id });
            }
        }
        let effective = matches!(fate, Fate::Done(_)) || entry.membership().is_some();
        if effective && let Some(request) = entry.request {
            let first = *self.requests.entry(request.id).or_insert(entry.id);
            if first != entry.id {
                return Err(Breach::ExecutedTwice { node, request: request.id, first, again: entry.id });
            }
        }
        Ok(())
    }

    /// Checks that the state hash of `node` at index `upto` matches the first hash reported for that index.
    pub(crate) fn reached(&mut self, node: NodeId, upto: Index, state: u64) -> Result<(), Breach> {
        let (known, first) = *self.states.entry(upto).or_insert((state, node));
        if known == state { Ok(()) } else { Err(Breach::DifferentState { node, first, upto }) }
    }

    /// Checks that attachment `number`, such as an event file, is the same on `node` as on the node that
    /// stored it first.
    pub(crate) fn attached(
        &mut self,
        node: NodeId,
        number: u64,
        attachment: Attachment,
    ) -> Result<(), Breach> {
        let (known, first) = *self.attachments.entry(number).or_insert((attachment, node));
        if known == attachment { Ok(()) } else { Err(Breach::DifferentFile { node, first, number }) }
    }
}

#[cfg(test)]
mod tests {
    use raft::{Payload, Request, SessionId, Wall};

    use super::*;

    const ONE: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);

    fn entry(index: u64, seq: u64) -> Entry {
        let id = RequestId { session: SessionId(7), seq };
        Entry {
            id: EntryId::new(index, 1),
            stamp: Wall(index),
            request: Some(Request { id, floor: 1 }),
            payload: Payload::Command("x".into()),
        }
    }

    #[test]
    fn same_executions_agree_also_after_restart() {
        let mut executions = Executions::default();
        for node in [ONE, OTHER, ONE] {
            executions.restarted(node, Index(0));
            for index in 1..=3 {
                assert_eq!(executions.executed(node, &entry(index, index), &Fate::Done(index)), Ok(()));
            }
            assert_eq!(executions.reached(node, Index(3), 99), Ok(()));
        }
    }

    #[test]
    fn node_resumes_after_its_snapshot() {
        let mut executions = Executions::default();
        for index in 1..=5 {
            assert_eq!(executions.executed(ONE, &entry(index, index), &Fate::Done(index)), Ok(()));
        }
        executions.restarted(OTHER, Index(3));
        assert_eq!(executions.executed(OTHER, &entry(4, 4), &Fate::Done(4)), Ok(()));
        executions.restarted(OTHER, Index(3));
        assert!(executions.executed(OTHER, &entry(5, 5), &Fate::Done(5)).is_err(), "entry 4 was skipped");
        executions.restarted(OTHER, Index(3));
        assert!(executions.executed(OTHER, &entry(3, 3), &Fate::Done(3)).is_err(), "entry 3 is repeated");
    }

    #[test]
    fn different_reply_fate_or_content_is_detected() {
        let mut executions = Executions::default();
        assert_eq!(executions.executed(ONE, &entry(1, 1), &Fate::Done(1)), Ok(()));
        let expected = Err(Breach::DifferentExecution { node: OTHER, first: ONE, entry: EntryId::new(1, 1) });
        let other = Entry { payload: Payload::Command("y".into()), ..entry(1, 1) };
        for (entry, fate) in [
            (entry(1, 1), Fate::Done(2)),
            (entry(1, 1), Fate::Repeated(Some(1))),
            (entry(1, 1), Fate::Forgotten),
            (other, Fate::Done(1)),
        ] {
            executions.restarted(OTHER, Index(0));
            assert_eq!(executions.executed(OTHER, &entry, &fate), expected);
        }
    }

    #[test]
    fn different_state_is_detected_without_reply() {
        let mut executions = Executions::default();
        assert_eq!(executions.reached(ONE, Index(64), 1), Ok(()));
        let expected = Breach::DifferentState { node: OTHER, first: ONE, upto: Index(64) };
        assert_eq!(executions.reached(OTHER, Index(64), 2), Err(expected));
    }

    #[test]
    fn request_executed_twice_is_detected() {
        let mut executions = Executions::default();
        assert_eq!(executions.executed(ONE, &entry(1, 5), &Fate::Done(1)), Ok(()));
        assert_eq!(executions.executed(ONE, &entry(2, 5), &Fate::Repeated(Some(1))), Ok(()));
        let (first, again) = (EntryId::new(1, 1), EntryId::new(3, 1));
        let request = RequestId { session: SessionId(7), seq: 5 };
        let expected = Breach::ExecutedTwice { node: ONE, request, first, again };
        assert_eq!(executions.executed(ONE, &entry(3, 5), &Fate::Done(2)), Err(expected));
    }

    #[test]
    fn request_changing_members_twice_is_detected() {
        let change = |index| {
            let membership = raft::Membership::from_voters([ONE, OTHER]);
            Entry { payload: Payload::Membership(membership.into()), ..entry(index, 5) }
        };
        let mut executions = Executions::default();
        assert_eq!(executions.executed(ONE, &change(1), &Fate::Done(1)), Ok(()));
        let repeated = executions.executed(ONE, &change(2), &Fate::Repeated(Some(1)));
        assert!(matches!(repeated, Err(Breach::ExecutedTwice { .. })), "{repeated:?}");
    }
}
