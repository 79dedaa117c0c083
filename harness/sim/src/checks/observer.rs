//! Checks a node after every step: the invariants of the protocol, the reads it answers, and the entries it
//! executes.

use std::hash::Hash;

use litemap::LiteMap;
use raft::machine::Attachment;
use raft::script::{Move, What};
use raft::{ClientResponse, EntryId, Index, Invariants, NodeId, Raft, RequestId, StateMachine};
use replica::{CallId, CallOutcome, Discarded, Effects, Fate, Noted, Replica};
use wal::Source;

use crate::checks::audit::Timeline;
use crate::checks::coverage::Coverage;
use crate::checks::executions::Executions;
use crate::checks::outcome::Breach;
use crate::cluster::disk::SimDisk;

/// The cluster-wide state that the checks accumulate during a run.
#[derive(Default)]
pub(crate) struct ClusterView {
    pub(crate) invariants: Invariants,
    /// For each pending read, the highest commit index in the cluster when the read reached its node.
    pub(crate) reads: LiteMap<CallId, Index>,
    pub(crate) executions: Executions,
    /// The inputs to each Raft core, if recording is enabled.
    pub(crate) moves: Option<Vec<Move>>,
    /// The timestamped log for the end-of-run audit, or `None` if the workload has no audit.
    pub(crate) timeline: Option<Timeline>,
}

impl ClusterView {
    /// Records an input to a Raft core, if recording is enabled.
    pub(crate) fn record_input(&mut self, at: u64, node: NodeId, what: What) {
        if let Some(moves) = &mut self.moves {
            moves.push(Move { at, node, what });
        }
    }

    /// Records that a node restarted from its disk, and checks the recovered state.
    pub(crate) fn restarted(&mut self, now: u64, node: &Raft) -> Result<(), Breach> {
        self.record_input(now, node.id(), What::Started(node.hard(), node.log().last()));
        self.executions.restarted(node.id(), node.log().base().index());
        self.invariants.restarted(node).map_err(Breach::Invariant)
    }
}

/// Counts lease reads. With more than one voter, a read can complete in the step in which it arrived only by
/// using a lease.
fn count_lease_reads<R>(asked: &[RequestId], node: &Raft, events: &[Noted<R>]) -> u64 {
    if asked.is_empty() || node.membership().voters().len() == 1 {
        return 0;
    }
    let immediate = |event: &&Noted<R>| match event {
        Noted::Responded(ClientResponse::ReadAt { id, .. }) => asked.contains(id),
        _ => false,
    };
    events.iter().filter(immediate).count() as u64
}

/// Checks one node during one iteration of its event loop, which may consist of several steps.
pub(crate) struct Observer<'a> {
    view: &'a mut ClusterView,
    coverage: &'a mut Coverage,
    now: u64,
    /// The number of replies that have already been checked.
    replies: usize,
    /// The first violation that this observer found.
    pub(crate) breach: Option<Breach>,
    /// The snapshots that the node fetched but discarded, each as its last entry and the reason.
    pub(crate) discarded: Vec<(EntryId, Discarded)>,
    /// The event files that were stored, each as (origin, file number, description).
    pub(crate) attached: Vec<(Source, u64, Attachment)>,
}

impl<'a> Observer<'a> {
    /// Creates an observer for one iteration of a node's event loop.
    pub(crate) fn new(view: &'a mut ClusterView, coverage: &'a mut Coverage, now: u64) -> Observer<'a> {
        Observer {
            view,
            coverage,
            now,
            replies: 0,
            breach: None,
            discarded: Vec::new(),
            attached: Vec::new(),
        }
    }

    /// Checks the replica after a step. `effects` holds all effects of the current event loop iteration so
    /// far.
    pub(crate) fn after_step<M: StateMachine<Reply: Hash>>(
        &mut self,
        replica: &mut Replica<M, SimDisk>,
        effects: &Effects<M::Reply>,
    ) {
        let events = replica.take_journal();
        // Register new reads first, because they need not see entries that were committed in the same step.
        let asked = events.iter().filter_map(|event| match event {
            Noted::ReadsSubmitted(reads) => Some(reads),
            _ => None,
        });
        let asked: Vec<RequestId> = asked.flatten().copied().collect();
        for read in &asked {
            self.view.invariants.asked(*read);
        }
        self.coverage.lease_reads += count_lease_reads(&asked, replica.raft(), &events);
        let observed = self.view.invariants.observe(replica.raft());
        self.keep(observed.map_err(Breach::Invariant));
        let node = replica.raft().id();
        if let Some(timeline) = &mut self.view.timeline {
            timeline.terms.entry(replica.raft().term()).or_insert(self.now);
        }
        for event in events {
            self.check_event(node, event);
        }
        for (call, outcome) in &effects.reply[self.replies..] {
            self.check_read(replica, *call, matches!(outcome, CallOutcome::Done(_)));
        }
        self.replies = effects.reply.len();
    }

    fn check_event<R: Hash>(&mut self, node: NodeId, event: Noted<R>) {
        let ClusterView { invariants, executions, timeline, .. } = &mut *self.view;
        let verdict = match event {
            Noted::Executed(entry, fate) => {
                if let (Some(timeline), Fate::Done(_)) = (timeline, &fate) {
                    timeline.executed(self.now, &entry);
                }
                let agreed = invariants.applied(node, &entry).map_err(Breach::Invariant);
                agreed.and_then(|()| executions.executed(node, &entry, &fate))
            }
            Noted::Installed(checkpoint, state) => {
                self.coverage.installs += 1;
                executions.restarted(node, checkpoint.index());
                executions.reached(node, checkpoint.index(), state)
            }
            Noted::Reached(upto, state) => executions.reached(node, upto, state),
            Noted::Attached(source, number, attachment) => {
                let is_fetched = source == Source::Fetched;
                self.coverage.files_fetched += u64::from(is_fetched);
                self.coverage.files_stored += u64::from(!is_fetched);
                self.attached.push((source, number, attachment));
                executions.attached(node, number, attachment)
            }
            Noted::Responded(response) => invariants.answered(node, &response).map_err(Breach::Invariant),
            Noted::Given(input) => {
                self.view.record_input(self.now, node, What::Given(input));
                Ok(())
            }
            Noted::ReadsSubmitted(_) => Ok(()),
            Noted::Discarded(snapshot, why) => {
                self.discarded.push((snapshot, why));
                Ok(())
            }
        };
        self.keep(verdict);
    }

    fn keep(&mut self, verdict: Result<(), Breach>) {
        if let Err(breach) = verdict {
            self.breach.get_or_insert(breach);
        }
    }

    /// Checks that a completed read saw everything that was committed when it reached the node (Raft
    /// dissertation, §6.4).
    fn check_read<M: StateMachine>(&mut self, replica: &Replica<M, SimDisk>, call: CallId, done: bool) {
        let Some(needs) = self.view.reads.remove(&call).filter(|_| done) else { return };
        let applied = replica.status().applied;
        if applied < needs {
            self.breach.get_or_insert(Breach::StaleRead { node: replica.raft().id(), applied, needs });
        }
    }
}
