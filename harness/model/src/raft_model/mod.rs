//! A model that runs the production Raft core.
//!
//! A state is a whole cluster: the nodes with their disks, the messages in flight, the ops of clients, the
//! state of the invariants, and what is left of the budget. A step is one event: a message arrives, a timer
//! fires, a write finishes, a node crashes, a client sends an op. The core decides its effects; this adapter
//! treats messages and logs as opaque.
//!
//! **Time doesn't advance**, and the minimum election timeout is zero. Any timer may therefore fire at any
//! moment. No node ignores candidates because it recently heard from a leader, and no node stays passive
//! after starting. Those rules only *forbid* steps, so the model covers a superset of a real cluster's
//! behavior.
//!
//! Leases depend on clocks for safety, so a profile may have [`Clocks`]. Time then advances in ticks that are
//! charged to the budget, and election timers can't fire early. Each clock runs at a constant rate with the
//! maximum allowed drift: the leader's is slow, and the others are fast. Any number of events may happen
//! between two ticks.
//!
//! **What is checked** in every state:
//! - [`Invariants`], which scripts and simulated runs use as well. The invariant checker's state is part of
//!   the model's state, since a property may depend on the past. That adds few states, because clusters with
//!   different pasts usually differ anyway.
//! - The client history is linearizable.
//! - No node fences itself, since no disk is lost, and no assertion of the core fails.
//! - When nothing more can happen, the cluster can still serve (`liveness.rs`).
//!
//! **What is not tried**, and why nothing is missed:
//! - *Steps without effect.* Delivering a message that changes nothing and gets no reply only removes that
//!   message, which enables no new behavior.
//! - *Permutations of nodes* (symmetry reduction). Nodes differ only by name, so the search only tries
//!   executions in which the nodes first act in name order. That leaves 243,000 of the 1.17 million states of
//!   the profile `elections`. Profiles with a setup don't use this reduction.
//! - *Losing a message* where messages may overtake each other: a message that never arrives has the same
//!   effect.
//! - *A node that is down*, and *a crash that keeps some of the writes*: see `node.rs`.
//! - *Stale messages*: see `stale_messages.rs`.
mod cause;
pub(crate) mod counterexample;
pub(crate) mod explore;
mod liveness;
pub(crate) mod milestone;
mod node;
pub(crate) mod profile;
mod setup;
mod stale_messages;
mod state;

use std::fmt;
use std::sync::Arc;

use raft::{Bugs, Diverged, Envelope, Invariants, NodeId, Violation, Voters};
use smallvec::SmallVec;
use stateright::{Model, Property};

use crate::intern::{Handle, Memo, Pool};
use crate::ops::{MAX_OPS, Ops};
use crate::panics;
use cause::{
    ABANDON_TRANSFER, CHANGE, CRASH, ELECTION_TIMEOUT, FETCH, FIRST_HANDLE, HEARTBEAT_TIMEOUT, READ,
    SNAPSHOT, TICK, TORN_CRASH, TRANSFER, WRITE, WRITE_DONE,
};
use milestone::{Milestone, Milestones, Reached};
use node::{Cause, ClusterConfig, Effects, Node, Observation, Response};
use profile::Profile;
pub use state::{MessageId, Move, State};
use state::{Traits, place};

/// A property violation.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum RaftViolation {
    /// A Raft safety invariant was violated.
    Broken(Violation),
    /// A node halted because its state diverged from the cluster's. That should only happen after disk loss,
    /// which isn't modeled.
    Halted(NodeId, Diverged),
    /// An assertion in the Raft core failed on this node. The string is the panic message.
    Asserted(NodeId, String),
    /// The client history is not linearizable.
    NotLinearizable(String),
    /// The cluster can't serve requests even after the faults stop. The string describes its nodes.
    Stuck(String),
}

impl RaftViolation {
    /// The name of the property that does not hold.
    pub fn property(&self) -> &'static str {
        match self {
            RaftViolation::Broken(violation) => violation.property().name(),
            RaftViolation::Halted(..) => HALTED,
            RaftViolation::Asserted(..) => ASSERTED,
            RaftViolation::NotLinearizable(_) => LINEARIZABLE,
            RaftViolation::Stuck(_) => SERVES,
        }
    }
}

/// The only property that `stateright` checks. The [`RaftViolation`] says what went wrong.
const NOTHING_WRONG: &str = "nothing goes wrong";
const HALTED: &str = "no node is fenced";
const ASSERTED: &str = "assertions hold";
const LINEARIZABLE: &str = "linearizable";
const SERVES: &str = "liveness";

impl fmt::Display for RaftViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RaftViolation::Broken(violation) => violation.fmt(f),
            RaftViolation::Halted(node, why) => write!(f, "{node} halted: {why}"),
            RaftViolation::Asserted(node, panic_message) => {
                write!(f, "an assertion failed on {node}: {panic_message}")
            }
            RaftViolation::Stuck(nodes) => {
                write!(f, "the cluster made no progress after all faults were healed: {nodes}")
            }
            RaftViolation::NotLinearizable(ops) => write!(f, "the results are not linearizable: {ops}"),
        }
    }
}

/// The effects of one input on a node. They don't depend on the rest of the cluster.
struct Transition {
    node: Handle,
    sent: Box<[Handle]>,
    responses: SmallVec<Response, 1>,
    reached: Milestones,
    failure: Option<Handle>,
    /// True if the input had no effect: the node didn't change, and sent nothing.
    quiet: bool,
    /// True if the input is a message from an older term, which the node ignores now and should always
    /// ignore.
    stale: bool,
}

/// The Raft model for one profile.
pub struct RaftModel {
    profile: Profile,
    cluster: ClusterConfig,
    nodes: Pool<Node>,
    messages: Pool<Envelope>,
    invariants: Pool<Invariants>,
    failures: Pool<RaftViolation>,
    transitions: Memo<(Handle, Handle), Arc<Transition>>,
    invariant_checks: Memo<(Handle, Handle, Handle), Result<Handle, Handle>>,
    liveness: Memo<SmallVec<Handle, 3>, Option<Handle>>,
    reached: Reached,
    /// True to drop in-flight messages from older terms that their receiver ignores, which reduces the number
    /// of states.
    removes_stale: bool,
}

impl RaftModel {
    /// Creates a model of `profile` with these bugs enabled.
    pub fn new(profile: Profile, bugs: Bugs) -> RaftModel {
        let budget = profile.budget;
        assert!(usize::from(budget.writes) + usize::from(budget.reads) <= MAX_OPS, "a profile has few ops");
        RaftModel {
            profile,
            cluster: ClusterConfig {
                voters: Voters::new((1..=profile.voters).map(NodeId)),
                append_bytes: if profile.small_appends { 1 } else { 1 << 20 },
                tail: profile.tail,
                bugs,
                clocks: profile.clocks,
                changes: profile.all_changes().into_iter().map(cause::changes).collect(),
                instant_writes: profile.instant_writes,
            },
            nodes: Pool::new(),
            messages: Pool::new(),
            invariants: Pool::new(),
            failures: Pool::new(),
            transitions: Memo::new(),
            invariant_checks: Memo::new(),
            liveness: Memo::new(),
            reached: Reached::default(),
            removes_stale: !profile.in_order,
        }
    }

    /// Returns the profile, which bounds the search.
    pub(crate) fn profile(&self) -> &Profile {
        &self.profile
    }

    /// Returns the property violation in `state`, if any.
    pub fn failure(&self, state: &State) -> Option<Arc<RaftViolation>> {
        state.failure.map(|failure| self.failures.get(failure))
    }

    /// Returns the profile's required coverage goals that no visited state has reached so far.
    pub(crate) fn unreached(&self) -> Vec<Milestone> {
        self.profile.must_reach.iter().copied().filter(|milestone| !self.has_reached(*milestone)).collect()
    }

    /// Whether any visited state has reached this milestone.
    pub(crate) fn has_reached(&self, milestone: Milestone) -> bool {
        self.reached.so_far().has(milestone)
    }

    fn intern_node(&self, node: Node) -> Handle {
        let tag = Traits::tag(&node, &self.cluster);
        self.nodes.intern(node, tag)
    }

    /// Decodes the handle `cause` into an input, and applies it to `node`. Returns the panic message if an
    /// assertion fails.
    fn apply(&self, node: Handle, cause: Handle, cluster: &ClusterConfig) -> Result<Effects, String> {
        let node = self.nodes.get(node);
        let envelope;
        let number = cause.0 >> 8;
        let [_, small, ..] = cause.0.to_le_bytes();
        let cause = match cause.0 & 0xff {
            _ if cause.0 >= FIRST_HANDLE => {
                envelope = self.messages.get(cause);
                Cause::Receive(&envelope)
            }
            ELECTION_TIMEOUT => Cause::ElectionTimeout,
            HEARTBEAT_TIMEOUT => Cause::HeartbeatTimeout,
            WRITE_DONE => Cause::WriteDone,
            CRASH => Cause::Crash,
            TORN_CRASH => Cause::TornCrash,
            WRITE => Cause::Write(number),
            READ => Cause::Read(number),
            CHANGE => Cause::Change(number),
            TRANSFER => Cause::Transfer(NodeId(small.into())),
            ABANDON_TRANSFER => Cause::AbandonTransfer,
            SNAPSHOT => Cause::Snapshot,
            FETCH => Cause::Fetch(small),
            _ => Cause::Tick,
        };
        panics::caught(|| node.apply(cause, cluster))
    }

    fn transition(&self, node: Handle, cause: Handle) -> Arc<Transition> {
        self.transitions.get_or_compute((node, cause), |_| {
            let mut transition = self.compute_transition(node, self.apply(node, cause, &self.cluster));
            transition.stale = transition.quiet && cause.0 >= FIRST_HANDLE && self.is_stale(node, cause);
            let arrives = |sent: &&Handle| {
                !self.profile.are_disconnected(MessageId(**sent).from(), MessageId(**sent).to())
            };
            transition.sent = transition.sent.iter().filter(arrives).copied().collect();
            Arc::new(transition)
        })
    }

    fn compute_transition(&self, before: Handle, effects: Result<Effects, String>) -> Transition {
        let id = self.nodes.get(before).core().id();
        let nothing = Transition {
            node: before,
            sent: Box::default(),
            responses: SmallVec::new(),
            reached: Milestones::default(),
            failure: None,
            quiet: false,
            stale: false,
        };
        let effects = match effects {
            Ok(effects) => effects,
            Err(panic_message) => {
                return Transition {
                    failure: Some(self.intern_failure(RaftViolation::Asserted(id, panic_message))),
                    ..nothing
                };
            }
        };
        // Drop messages to members that don't exist in this profile.
        let exists = |sent: &&Envelope| sent.to.0 <= self.profile.nodes;
        let sent = effects.sent().filter(exists);
        let sent: Box<[Handle]> =
            sent.map(|sent| self.messages.intern(sent.clone(), MessageId::tag(sent))).collect();
        let failure = effects.halted.map(|why| self.intern_failure(RaftViolation::Halted(id, why)));
        let node = self.intern_node(effects.node);
        let quiet = node == before && sent.is_empty() && effects.responses.is_empty() && failure.is_none();
        Transition {
            node,
            sent,
            responses: effects.responses.into(),
            reached: effects.reached,
            failure,
            quiet,
            stale: false,
        }
    }

    fn intern_failure(&self, failure: RaftViolation) -> Handle {
        self.failures.intern(failure, 0)
    }

    /// Updates the invariant checker with the effects of input `cause` on `node`. Returns the handle of the
    /// checker's new state, or of the violation that it found.
    fn check_invariants(&self, invariants: Handle, node: Handle, cause: Handle) -> Result<Handle, Handle> {
        self.invariant_checks.get_or_compute((invariants, node, cause), |_| {
            match self.apply(node, cause, &self.cluster) {
                Ok(effects) => self.update_invariants(invariants, node, &effects),
                // Ignore a failed assertion here, because `compute_transition` already reports it.
                Err(_) => Ok(invariants),
            }
        })
    }

    fn update_invariants(
        &self,
        invariants: Handle,
        node: Handle,
        effects: &Effects,
    ) -> Result<Handle, Handle> {
        let id = self.nodes.get(node).core().id();
        let mut invariants = (*self.invariants.get(invariants)).clone();
        let verdict = effects.observed.iter().try_for_each(|observed| match observed {
            Observation::ReadStarted(read) => {
                invariants.asked(*read);
                Ok(())
            }
            Observation::Stepped(core) => invariants.observe(core),
            Observation::Started(core) => invariants.restarted(core),
            Observation::Sent(envelope) if self.profile.observe_messages => invariants.sent(envelope),
            Observation::Sent(_) => Ok(()),
            Observation::Executed(entry) => invariants.applied(id, entry),
            Observation::Responded(response) => invariants.answered(id, response),
        });
        match verdict {
            Ok(()) => Ok(self.invariants.intern(invariants, 0)),
            Err(violation) => Err(self.intern_failure(RaftViolation::Broken(violation))),
        }
    }

    /// Returns a cluster of empty nodes, as it is before the profile's setup runs.
    fn empty_cluster(&self) -> State {
        let mut invariants = Invariants::default();
        let nodes = self.ids().map(|id| {
            let node = Node::empty(id, &self.cluster);
            invariants.restarted(node.core()).expect("an empty node violates nothing");
            self.intern_node(node)
        });
        let nodes = nodes.collect();
        State {
            nodes,
            in_flight: Box::default(),
            invariants: self.invariants.intern(invariants, 0),
            ops: Ops::default(),
            budget: self.profile.budget,
            active: 0,
            failure: None,
        }
    }

    /// Returns the IDs of all nodes in the profile, including nodes that aren't cluster members.
    fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.profile.nodes).map(NodeId)
    }

    /// Whether the election timer of this node may fire at all.
    fn may_campaign(&self, node: NodeId) -> bool {
        self.profile.candidates.is_empty() || self.profile.candidates.contains(&node.0)
    }

    /// Returns the input that makes `node` fetch the snapshot it was offered. Returns `None` if there is no
    /// offer, or if the offering node no longer has that snapshot.
    fn offered(&self, nodes: &[Handle], node: NodeId) -> Option<Handle> {
        let (from, index) = self.nodes.get(nodes[place(node)]).wanted()?;
        let value = self.nodes.get(nodes[place(from)]).saved(index)?;
        Some(Handle(FETCH | u64::from(value) << 8))
    }

    /// True if symmetry reduction allows `node` to act. Nodes that haven't acted yet are interchangeable, so
    /// they must start in name order.
    fn may_act(state: &State, node: NodeId) -> bool {
        place(node) <= usize::from(state.active)
    }

    /// The messages that may arrive next.
    fn deliverable<'a>(&'a self, state: &'a State) -> impl Iterator<Item = MessageId> + 'a {
        let in_order = self.profile.in_order;
        state
            .in_flight
            .iter()
            .enumerate()
            .filter(move |(at, handle)| {
                let before = at.checked_sub(1).map(|before| state.in_flight[before]);
                match before {
                    // With FIFO links, messages are sorted by link (the tag) and then by send order. Only the
                    // first message on each link can arrive.
                    Some(before) if in_order => before.tag() != handle.tag(),
                    // Messages are sorted by handle, so identical messages are adjacent. Try only the first
                    // of them.
                    Some(before) => before != **handle,
                    None => true,
                }
            })
            .map(|(_, handle)| MessageId(*handle))
    }

    /// The state after a step; `None` if the step has no effect.
    fn step(&self, state: &State, step: Move) -> Option<State> {
        let mut next = state.clone();
        next.budget.spend(step);
        if step == Move::Tick {
            for node in &mut next.nodes {
                *node = self.transition(*node, Handle(TICK)).node;
            }
            next.failure = if self.is_over(&next) { self.stuck(&next.nodes) } else { None };
            return Some(next);
        }
        let (node, cause) = self.cause(state, step);
        if let Move::Lose(message) = step {
            self.reached.add(Milestones::from_milestone(Milestone::Lost));
            next.in_flight = without(&state.in_flight, message.0);
            next.failure = if self.is_over(&next) { self.stuck(&next.nodes) } else { None };
            return Some(next);
        }
        let before = state.nodes[place(node)];
        let transition = self.transition(before, cause);
        let unblocks = matches!(step, Move::Deliver(_)) && self.profile.in_order;
        if transition.quiet && !unblocks {
            return None;
        }
        let in_flight = match step {
            Move::Deliver(message) => without(&state.in_flight, message.0),
            _ => state.in_flight.clone(),
        };
        next.in_flight = self.with(in_flight, &transition.sent);
        next.nodes[place(node)] = transition.node;
        if self.removes_stale {
            self.remove_stale(&mut next, node, &transition.sent);
        }
        next.active = next.active.max(u8::try_from(node.0).expect("nodes are few"));
        match step {
            Move::Write(_) => {
                next.ops.write();
            }
            Move::Read(_) => next.ops.read(),
            _ => {}
        }
        next.failure = transition.failure;
        match self.check_invariants(state.invariants, before, cause) {
            Ok(invariants) => next.invariants = invariants,
            Err(failure) => next.failure = Some(failure),
        }
        self.record_responses(&mut next, &transition.responses);
        self.record_milestones(state, step, &transition);
        if next.failure.is_none() && self.is_over(&next) {
            next.failure = self.stuck(&next.nodes);
        }
        Some(next)
    }

    /// Adds the responses to the client history, and sets `state.failure` if it is no longer linearizable.
    fn record_responses(&self, state: &mut State, responses: &[Response]) {
        for response in responses {
            if !state.ops.answered(response.number, response.found) && state.failure.is_none() {
                state.failure =
                    Some(self.intern_failure(RaftViolation::NotLinearizable(state.ops.to_string())));
            }
        }
    }

    fn record_milestones(&self, state: &State, step: Move, transition: &Transition) {
        let mut reached = transition.reached;
        if reached.has(Milestone::Leader) && state.nodes.iter().any(|node| Traits::from_node(*node).leads()) {
            reached.add(Milestone::TwoLeaders);
        }
        if let Move::Duplicate(_) = step {
            reached.add(Milestone::Duplicated);
        }
        self.reached.add(reached);
    }

    fn with(&self, in_flight: Box<[Handle]>, sent: &[Handle]) -> Box<[Handle]> {
        if sent.is_empty() {
            return in_flight;
        }
        let mut in_flight = in_flight.into_vec();
        in_flight.extend_from_slice(sent);
        if self.profile.in_order {
            // A stable sort: messages of one link keep their order.
            in_flight.sort_by_key(|handle| handle.tag());
        } else {
            in_flight.sort_unstable();
        }
        in_flight.into()
    }
}

/// Returns `in_flight` without the first occurrence of `message`.
fn without(in_flight: &[Handle], message: Handle) -> Box<[Handle]> {
    let at =
        in_flight.iter().position(|handle| *handle == message).expect("a message that arrives was in flight");
    in_flight.iter().enumerate().filter(|(place, _)| *place != at).map(|(_, handle)| *handle).collect()
}

impl Model for RaftModel {
    type State = State;
    type Action = Move;

    fn init_states(&self) -> Vec<State> {
        vec![self.initial().state]
    }

    fn actions(&self, state: &State, moves: &mut Vec<Move>) {
        if state.failure.is_some() {
            return;
        }
        let budget = state.budget;
        for message in self.deliverable(state).filter(|message| RaftModel::may_act(state, message.to())) {
            moves.push(Move::Deliver(message));
            if budget.duplicates > 0 {
                moves.push(Move::Duplicate(message));
            }
            if budget.losses > 0 {
                moves.push(Move::Lose(message));
            }
        }
        if budget.time > 0 {
            moves.push(Move::Tick);
        }
        for node in self.ids().filter(|node| RaftModel::may_act(state, *node)) {
            let traits = Traits::from_node(state.nodes[place(node)]);
            let asked = traits.leads() || self.profile.ask_any_node;
            let can = [
                (
                    budget.elections > 0 && traits.may_time_out() && self.may_campaign(node),
                    Move::ElectionTimeout(node),
                ),
                (budget.heartbeats > 0 && traits.leads(), Move::HeartbeatTimeout(node)),
                (traits.writes(), Move::WriteDone(node)),
                (budget.crashes > 0, Move::Crash(node)),
                (budget.crashes > 0 && traits.can_tear(), Move::TornCrash(node)),
                (budget.writes > 0 && asked, Move::Write(node)),
                (budget.reads > 0 && asked, Move::Read(node)),
                (traits.is_transferring(), Move::AbandonTransfer(node)),
                (budget.snapshots > 0, Move::Snapshot(node)),
                (traits.wants_snapshot() && self.offered(&state.nodes, node).is_some(), Move::Fetch(node)),
            ];
            moves.extend(can.into_iter().filter(|(can, _)| *can).map(|(_, step)| step));
            if budget.changes > 0 && traits.leads() {
                moves.extend((0..).zip(self.profile.changes).map(|(number, _)| Move::Change(node, number)));
            }
            if budget.transfers > 0 && traits.leads() {
                let others = self.ids().filter(|other| *other != node);
                moves.extend(others.map(|other| Move::Transfer(node, other)));
            }
        }
    }

    fn next_state(&self, state: &State, step: Move) -> Option<State> {
        self.step(state, step)
    }

    fn properties(&self) -> Vec<Property<RaftModel>> {
        vec![Property::always(NOTHING_WRONG, |_, state: &State| state.failure.is_none())]
    }
}
