//! Checks the safety properties of Figure 3 in the Raft paper, and several related properties.
//!
//! A driver that sees all nodes (scripts, random tests, the simulator, the model checker) reports events to
//! [`Invariants`] as they happen. Each check returns the first [`Violation`], if there is one. The driver
//! calls:
//!
//! - [`observe`](Invariants::observe) after every step of a node.
//! - [`sent`](Invariants::sent) when a message leaves a node, after any writes that it waits for.
//! - [`applied`](Invariants::applied) when a node applies an entry. The step that committed the entry must
//!   have been observed first.
//! - [`restarted`](Invariants::restarted) when a node has restarted from its disk.
//! - [`lost_disk`](Invariants::lost_disk) before a node restarts with an empty disk.
//! - [`asked`](Invariants::asked) when a read is submitted to the core.
//! - [`answered`](Invariants::answered) when the core returns a request's result.
//!
//! Reports are optional. Without `sent`, [`Property::PromisesKept`] and [`Property::TermsAreGranted`] are not
//! checked.
//!
//! # Cost
//! The checks run millions of times, so they are incremental. A step that changes nothing costs one lookup
//! and a few comparisons. After a write, only the changed entries are compared (see
//! [`Log::touched_since`](crate::Log::touched_since)). A restart compares the whole log.
//!
//! # Not detected
//! These checks don't cover timing or client replies. A message that is sent before its write is durable is
//! only detected if a crash follows. After [`lost_disk`](Invariants::lost_disk), even correct code can
//! violate any property, because the node has forgotten its votes and acknowledgments.

mod applied_in_order;
mod election_safety;
mod leader_append_only;
mod leader_completeness;
mod log_matching;
mod no_way_back;
mod one_change;
mod promises;
mod quorum_holds;
mod reads_are_current;
mod state_machine_safety;
mod terms_are_granted;
#[cfg(test)]
mod tests;
mod violation;

use std::collections::BTreeMap;

pub use violation::{Property, Violation};

use crate::entry::Entry;
use crate::ids::{EntryId, Index, NodeId, RequestId};
use crate::interface::{ClientResponse, HardState, Role};
use crate::log::Log;
use crate::message::Envelope;
use crate::raft::Raft;
use crate::uncompared::Uncompared;
use election_safety::Leaders;
use log_matching::KnownEntries;
use promises::Promises;
use reads_are_current::Reads;
use state_machine_safety::{Committed, CommittedLog};
use terms_are_granted::PreVotes;

/// The state that the checks need. The default is a cluster in which nothing has happened.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Invariants {
    nodes: BTreeMap<NodeId, View>,
    leaders: Leaders,
    known_entries: KnownEntries,
    committed_log: CommittedLog,
    reads: Reads,
    pre_votes: PreVotes,
    broken: Option<Box<Violation>>,
}

/// A node as last observed. Kept while the node is down.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct View {
    state: State,
    /// The IDs of the node's log entries, starting at index 1.
    log: Vec<EntryId>,
    /// The log's write count at the last observation.
    writes: Uncompared<u64>,
    applied: Index,
    promises: Promises,
}

/// The state of a node without its log.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct State {
    hard: HardState,
    role: Role,
    commit: Index,
}

impl State {
    fn from_node(node: &Raft) -> State {
        State { hard: node.hard(), role: node.role(), commit: node.commit() }
    }

    /// Whether the node became leader between this state and `now`.
    fn becomes_leader(self, now: State) -> bool {
        now.role == Role::Leader && (self.role != Role::Leader || self.hard.term != now.hard.term)
    }
}

impl View {
    /// Creates an empty view. `promises` holds the votes and acknowledgments that the node sent before a
    /// restart.
    fn blank(promises: Promises) -> View {
        let state = State { hard: HardState::default(), role: Role::Follower, commit: Index(0) };
        View { state, log: Vec::new(), writes: Uncompared(0), applied: Index(0), promises }
    }

    fn has(&self, id: EntryId) -> bool {
        has(&self.log, id)
    }
}

/// True if `log`, which starts at index 1, contains `id`.
fn has(log: &[EntryId], id: EntryId) -> bool {
    let place = id.index.0.checked_sub(1).and_then(|place| usize::try_from(place).ok());
    place.and_then(|place| log.get(place)) == Some(&id)
}

impl Invariants {
    /// Checks `node` after a step. The first observation of a node is treated as its startup.
    pub fn observe(&mut self, node: &Raft) -> Result<(), Violation> {
        self.check_once(|whole| whole.on_step(node))
    }

    /// Reports that `envelope` was sent. The sender's last step must already have been observed.
    pub fn sent(&mut self, envelope: &Envelope) -> Result<(), Violation> {
        self.pre_votes.sent(envelope);
        self.check_once(|whole| match whole.nodes.get_mut(&envelope.from) {
            Some(view) => view.promises.sent(envelope, view.state, &view.log),
            None => Ok(()),
        })
    }

    /// Reports that `node` applied `entry`.
    pub fn applied(&mut self, node: NodeId, entry: &Entry) -> Result<(), Violation> {
        self.check_once(|whole| {
            let view = whole.nodes.entry(node).or_insert_with(|| View::blank(Promises::default()));
            applied_in_order::check(node, view.applied, entry.id)?;
            view.applied = entry.id.index;
            whole.committed_log.execute(node, entry, &whole.known_entries)
        })
    }

    /// Reports that `node` restarted, and checks that it persisted everything that its messages promised.
    pub fn restarted(&mut self, node: &Raft) -> Result<(), Violation> {
        self.check_once(|whole| whole.on_start(node))
    }

    /// Reports that `node` lost its disk, so it is no longer expected to remember its votes and
    /// acknowledgments.
    pub fn lost_disk(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    /// Reports that a read was submitted to a node.
    pub fn asked(&mut self, read: RequestId) {
        self.reads.asked(read, self.committed_log.upto());
    }

    /// Reports the result that `node` returned for a request.
    pub fn answered(&mut self, node: NodeId, response: &ClientResponse) -> Result<(), Violation> {
        self.check_once(|whole| whole.reads.answered(node, response))
    }

    /// The highest commit index that any node has had.
    pub fn committed(&self) -> Index {
        self.committed_log.upto()
    }

    /// Runs a check, unless an earlier check failed. In that case, returns the first violation again, because
    /// later violations may only be its consequences.
    fn check_once(
        &mut self,
        inspect: impl FnOnce(&mut Invariants) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        if let Some(violation) = &self.broken {
            return Err((**violation).clone());
        }
        let verdict = inspect(self);
        self.broken = verdict.as_ref().err().cloned().map(Box::new);
        verdict
    }

    fn on_step(&mut self, node: &Raft) -> Result<(), Violation> {
        let id = node.id();
        let Some(view) = self.nodes.get_mut(&id) else { return self.on_start(node) };
        let (before, now) = (view.state, State::from_node(node));
        let touched = node.log().touched_since(view.writes.0);
        if before == now && touched.is_none() {
            return Ok(());
        }
        no_way_back::check(id, before, now, node.log().last())?;
        self.pre_votes.check(node.log().membership(), id, before, now)?;
        view.state = now;
        if let Some(from) = touched {
            self.read_log(node, from, before)?;
        }
        if before.becomes_leader(now) {
            self.on_lead(id)?;
        }
        if now.commit > before.commit {
            self.on_commit(node, before.commit)?;
        }
        one_change::check(id, node.log(), self.committed_log.upto())
    }

    fn on_start(&mut self, node: &Raft) -> Result<(), Violation> {
        let id = node.id();
        let old = self.nodes.remove(&id).unwrap_or_else(|| View::blank(Promises::default()));
        old.promises.kept(id, node.hard(), node.log(), &old.log)?;
        let had = |id| has(&old.log, id);
        let mut view = View::blank(old.promises);
        let before = view.state;
        view.state = State::from_node(node);
        self.nodes.insert(id, view);
        self.read_log(node, Index(1), before)?;
        let lost = |committed: &&Committed| had(committed.id) && !self.nodes[&id].has(committed.id);
        match self.committed_log.last().filter(lost) {
            Some(committed) => quorum_holds::check(&self.nodes, committed, id),
            None => Ok(()),
        }
    }

    /// Checks the log of `node` from index `from`, the first index that may have changed, and updates its
    /// view.
    fn read_log(&mut self, node: &Raft, from: Index, before: State) -> Result<(), Violation> {
        let (id, log) = (node.id(), node.log());
        self.take_over_base(id, log, before.commit)?;
        let from = from.max(log.base().index().next());
        let view = self.nodes.get_mut(&id).expect("the node was observed before");
        let from = usize::try_from(from.previous().0)
            .expect("the length of a log in memory fits usize")
            .min(view.log.len());
        let written = log.between(Index(from as u64), log.last().index);
        let same = view.log[from..].iter().zip(written).take_while(|(old, new)| **old == new.id).count();
        let kept = from + same;
        let mut taken_back = None;
        if let Some(lost) = view.log.get(kept).copied() {
            leader_append_only::check(id, before, view.state, lost)?;
            CommittedLog::dropped(id, before.commit, lost)?;
            taken_back = self.committed_log.among(kept, &view.log[kept..]);
            view.promises.dropped(kept);
        }
        view.log.truncate(from);
        view.writes = Uncompared(log.writes());
        for entry in written {
            let last = view.log.last().copied().unwrap_or_default();
            let place = Index(view.log.len() as u64).next();
            self.known_entries.record(id, place, last, entry)?;
            view.log.push(entry.id);
        }
        match taken_back {
            Some(committed) => quorum_holds::check(&self.nodes, committed, id),
            None => Ok(()),
        }
    }

    /// If node `id` has installed a new snapshot, copies the committed entries that it covers into the node's
    /// view. The snapshot must end with a committed entry.
    fn take_over_base(&mut self, id: NodeId, log: &Log, commit: Index) -> Result<(), Violation> {
        let base = log.base().id;
        let view = self.nodes.get_mut(&id).expect("the node was observed before");
        if base == EntryId::default() || view.has(base) {
            return Ok(());
        }
        let end = usize::try_from(base.index.0).expect("the length of a log in memory fits usize");
        let committed = self.committed_log.at(end - 1).map(|committed| committed.id);
        if committed != Some(base) {
            return Err(Violation::OtherBase { node: id, base, committed });
        }
        let same = view
            .log
            .iter()
            .zip(self.committed_log.names(0, base.index))
            .take_while(|(a, b)| **a == *b)
            .count();
        if let Some(lost) = view.log.get(same).copied() {
            CommittedLog::dropped(id, commit, lost)?;
        }
        view.promises.dropped(same);
        view.log.truncate(same);
        view.log.extend(self.committed_log.names(same, base.index));
        view.applied = base.index;
        Ok(())
    }

    fn on_lead(&mut self, id: NodeId) -> Result<(), Violation> {
        let view = &self.nodes[&id];
        let term = view.state.hard.term;
        self.leaders.claim(term, id)?;
        self.committed_log
            .before(term)
            .map_or(Ok(()), |committed| leader_completeness::check(id, view, committed))
    }

    /// Checks the entries that `node` has committed since its commit index was `before`.
    fn on_commit(&mut self, node: &Raft, before: Index) -> Result<(), Violation> {
        let id = node.id();
        let view = &self.nodes[&id];
        let known = self.committed_log.upto();
        let place =
            |index: Index| usize::try_from(index.0).expect("the length of a log in memory fits usize");
        for at in place(before)..place(view.state.commit) {
            self.committed_log.commit(id, view.state.hard.term, at, view.log[at], node.log().membership())?;
        }
        let last = self.committed_log.at(place(view.state.commit) - 1).expect("it was just committed");
        for (other, view) in &self.nodes {
            leader_completeness::check(*other, view, last)?;
        }
        if view.state.commit > known {
            quorum_holds::check(&self.nodes, last, id)?;
        }
        Ok(())
    }
}
