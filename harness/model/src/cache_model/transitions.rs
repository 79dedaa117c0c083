//! The steps that are possible in a state, and their effects.

use std::collections::BTreeSet;
use std::sync::Arc;

use cache::Bug;
use cache::map::{Change, Incarnation, Proposal};
use cache::replication::{MessageError, Node};
use raft::{Index, NodeId};
use stateright::{Model, Property};

use super::milestone::Milestone;
use super::state::{Process, Shared, State};
use super::step::{Ask, Step};
use super::{CacheModel, CacheViolation, EXPIRY};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

impl Model for CacheModel {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let mut state = self.new_cluster();
        for line in self.profile.setup.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let step: Step = line.parse().expect("each setup line is a valid step");
            self.apply(&mut state, step);
        }
        state.budget = self.profile.budget;
        vec![state]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.failure.is_some() {
            return;
        }
        for id in NODES {
            self.learn_steps(state, id, steps);
            steps.extend(
                NODES
                    .into_iter()
                    .filter(|from| state.stream(*from, id).is_some())
                    .map(|from| Step::Arrive(from, id)),
            );
            self.request_steps(state, id, steps);
            self.primary_steps(state, id, steps);
            self.restart_steps(state, id, steps);
        }
        for place in 0..state.proposals.len() {
            steps.push(Step::Commit(place));
            if state.budget.repeats > 0 {
                steps.extend([Step::CommitTwice(place), Step::Lose(place)]);
            }
        }
        if state.budget.changes > 0 {
            self.member_change_steps(state, steps);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        self.spend(&mut next, step);
        self.apply(&mut next, step);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<CacheModel>> {
        vec![Property::always("nothing goes wrong", |_, state: &State| state.failure.is_none())]
    }
}

impl CacheModel {
    #[expect(clippy::unused_self, reason = "like the other sources of steps")]
    fn learn_steps(&self, state: &State, id: NodeId, steps: &mut Vec<Step>) {
        let missing = state.maps.len() - 1 - state.process(id).version;
        if missing > 0 {
            steps.push(Step::Learn(id));
        }
        if missing > 1 {
            steps.push(Step::LearnNewest(id));
        }
    }

    fn request_steps(&self, state: &State, id: NodeId, steps: &mut Vec<Step>) {
        if state.budget.passes == 0 {
            return;
        }
        let process = state.process(id);
        let asks = [Ask::Nothing, Ask::Read, Ask::Write];
        let may = |shard: usize, ask: Ask| match ask {
            Ask::Nothing => true,
            _ if shard >= self.profile.shards || state.ops[shard].is_full() => false,
            Ask::Read => process.node.serves(shard, false),
            Ask::Write => state.budget.writes > 0 && process.node.serves(shard, true),
        };
        for first in asks.into_iter().filter(|ask| may(0, *ask)) {
            for second in asks.into_iter().filter(|ask| may(1, *ask)) {
                if (first, second) != (Ask::Nothing, Ask::Nothing) {
                    steps.push(Step::Ask(id, [first, second]));
                }
            }
        }
    }

    /// Adds the steps that node `id` can take as a primary: heartbeats, proposals, shard copies and
    /// handovers.
    fn primary_steps(&self, state: &State, id: NodeId, steps: &mut Vec<Step>) {
        let process = state.process(id);
        let node = &process.node;
        if state.budget.beats > 0 && node.peers().any(|(_, sent, acked)| sent == acked) {
            steps.push(Step::Beat(id));
        }
        if node.proposals().any(|change| !self.is_proposed(state, node, change)) {
            steps.push(Step::Repeat(id));
        }
        for shard in (0..self.profile.shards).filter(|shard| node.leads(*shard)) {
            let members: BTreeSet<NodeId> = node.members(shard).collect();
            if let Some((_, is_proposed)) = node.joining(shard) {
                if is_proposed {
                    continue;
                }
                steps.push(Step::GiveUp(id, shard));
                let others = members.iter().copied().filter(|member| *member != id).map(Some);
                for without in std::iter::once(None).chain(others) {
                    let without_all: Vec<NodeId> = without.into_iter().collect();
                    if node.clone().propose_joining(shard, &without_all) {
                        steps.push(Step::Add(id, shard, without));
                    }
                }
                continue;
            }
            if let Some((_, is_proposed)) = node.handover(shard) {
                if !is_proposed && node.clone().propose_handover(shard) {
                    steps.push(Step::ProposeHandover(id, shard));
                }
                continue;
            }
            if state.budget.copies > 0 {
                let others = NODES.into_iter().filter(|other| !members.contains(other));
                steps.extend(others.map(|other| Step::Copy(id, shard, other)));
            }
            if state.budget.handovers > 0 {
                let others = members.iter().filter(|member| **member != id);
                steps.extend(others.map(|other| Step::HandOver(id, shard, *other)));
            }
        }
    }

    fn restart_steps(&self, state: &State, id: NodeId, steps: &mut Vec<Step>) {
        let process = state.process(id);
        if state.budget.expiries > 0 && process.time < EXPIRY {
            steps.push(Step::Expire(id));
        }
        if state.budget.restarts > 0 && (self.profile.ends_any_time || state.can_spare()) {
            steps.push(Step::Restart(id));
        }
        if !process.node.is_registered()
            && !state.proposals.iter().any(|proposal| **proposal == registration(process))
        {
            steps.push(Step::Register(id));
        }
    }

    /// Adds a step for each valid change to a shard's members that a node other than its primary could
    /// propose.
    fn member_change_steps(&self, state: &State, steps: &mut Vec<Step>) {
        let map = state.map();
        for (shard, known) in map.shards.iter().enumerate() {
            for members in 1..8_u8 {
                if nodes_of(members) == known.members {
                    continue;
                }
                for primary in nodes_of(members) {
                    let step = Step::Change(shard, primary, members);
                    let proposal = self.change(state, shard, primary, members);
                    if proposal
                        .is_some_and(|proposal| (**map).clone().apply(next(state), &proposal, self.bugs))
                    {
                        steps.push(step);
                    }
                }
            }
        }
    }

    #[expect(clippy::unused_self, reason = "like the other sources of steps")]
    fn is_proposed(&self, state: &State, node: &Node, change: &Change) -> bool {
        let proposal = Proposal::Change { by: node.incarnation(), shards: vec![change.clone()] };
        state.proposals.iter().any(|known| **known == proposal)
    }

    #[expect(clippy::unused_self, reason = "like the other sources of steps")]
    fn spend(&self, state: &mut State, step: Step) {
        let budget = &mut state.budget;
        match step {
            Step::Ask(_, asks) => {
                budget.passes -= 1;
                let writes = asks.into_iter().filter(|ask| *ask == Ask::Write).count();
                budget.writes = budget.writes.saturating_sub(u8::try_from(writes).unwrap_or(u8::MAX));
            }
            Step::Beat(_) => budget.beats -= 1,
            Step::Copy(..) => budget.copies -= 1,
            Step::HandOver(..) => budget.handovers -= 1,
            Step::CommitTwice(_) | Step::Lose(_) => budget.repeats -= 1,
            Step::Change(..) => budget.changes -= 1,
            Step::Restart(_) => budget.restarts -= 1,
            Step::Expire(_) => budget.expiries -= 1,
            _ => {}
        }
    }

    /// Executes a step without charging it to the budget. An impossible step changes nothing.
    pub(super) fn apply(&self, state: &mut State, step: Step) {
        match step {
            Step::Learn(id) => self.learn(state, id, state.process(id).version + 1),
            Step::LearnNewest(id) => self.learn(state, id, state.maps.len() - 1),
            Step::Arrive(from, to) => self.arrive(state, from, to),
            Step::Ask(id, asks) => self.ask(state, id, asks),
            Step::Beat(id) => self.pass(state, id, true, |_| Ok(())),
            Step::Copy(id, shard, to) => self.on(state, id, |node| node.copy_to(shard, to)),
            Step::GiveUp(id, shard) => self.on(state, id, |node| node.give_up_copy(shard)),
            Step::Add(id, shard, without) => {
                let without: Vec<NodeId> = without.into_iter().collect();
                self.on(state, id, |node| {
                    node.propose_joining(shard, &without);
                });
                self.propose(state, id);
            }
            Step::HandOver(id, shard, to) => self.on(state, id, |node| node.hand_over(shard, to)),
            Step::ProposeHandover(id, shard) => {
                self.on(state, id, |node| {
                    node.propose_handover(shard);
                });
                self.propose(state, id);
            }
            Step::Repeat(id) => self.propose(state, id),
            Step::Commit(place) => {
                if place < state.proposals.len() {
                    let proposal = state.proposals.remove(place);
                    self.commit(state, &proposal);
                }
            }
            Step::CommitTwice(place) => {
                if let Some(proposal) = state.proposals.get(place).cloned() {
                    self.commit(state, &proposal);
                }
            }
            Step::Lose(place) => {
                if place < state.proposals.len() {
                    state.proposals.remove(place);
                }
            }
            Step::Change(shard, primary, members) => {
                if let Some(proposal) = self.change(state, shard, primary, members) {
                    self.commit(state, &proposal);
                }
            }
            Step::Restart(id) => self.restart(state, id),
            Step::Register(id) => {
                let proposal = Shared::new(registration(state.process(id)));
                state.proposals.push(proposal);
            }
            Step::Expire(id) => self.with(state, id, |process| {
                process.time = EXPIRY;
                process.node.expire(EXPIRY, usize::MAX);
                Ok(())
            }),
            Step::Rest => self.settle(state, None),
            Step::RestExcept(from, to) => self.settle(state, Some((from, to))),
        }
    }

    fn on(&self, state: &mut State, id: NodeId, what: impl FnOnce(&mut Node)) {
        self.with(state, id, |process| {
            what(&mut process.node);
            Ok(())
        });
    }

    fn learn(&self, state: &mut State, id: NodeId, version: usize) {
        let Some(map) = state.maps.get(version).map(Shared::shared) else { return };
        self.with(state, id, |process| {
            process.version = version;
            process.node.learn(&map)
        });
    }

    fn arrive(&self, state: &mut State, from: NodeId, to: NodeId) {
        let Some(place) = state.stream(from, to) else { return };
        let stream = &mut state.streams[place];
        let sender = stream.from.1;
        let message = stream.messages.pop_front();
        if stream.messages.is_empty() {
            state.streams.remove(place);
        }
        let Some(message) = message else { return };
        self.with(state, to, |process| match process.node.receive_frame(from, sender, (*message).clone()) {
            Ok(()) => Ok(()),
            Err(MessageError::Fault(fault)) => Err(fault),
            // A gap in the stream only occurs with `IgnoreMapVersion`. Drop the frame: the real server would
            // reconnect, but connections aren't modeled.
            Err(MessageError::Missing(_)) if self.bugs.has(Bug::IgnoreMapVersion) => Ok(()),
            Err(MessageError::Missing(missing)) => panic!("streams keep their order: {missing}"),
        });
    }

    /// Submits the changes that a process proposes, unless they are already in flight.
    fn propose(&self, state: &mut State, id: NodeId) {
        let node = &state.process(id).node;
        let by = node.incarnation();
        let new: Vec<Proposal> = node
            .proposals()
            .filter(|change| !self.is_proposed(state, node, change))
            .map(|change| Proposal::Change { by, shards: vec![change.clone()] })
            .collect();
        state.proposals.extend(new.into_iter().map(Shared::new));
    }

    fn commit(&self, state: &mut State, proposal: &Proposal) {
        let before = state.map().shared();
        let mut map = (*before).clone();
        if !map.apply(next(state), proposal, self.bugs) {
            return;
        }
        for (shard, (old, new)) in before.shards.iter().zip(&map.shards).enumerate() {
            if new.generation != old.generation {
                self.reached.note(Milestone::Lost);
                if !self.profile.ends_any_time {
                    state.failure.get_or_insert_with(|| Arc::new(CacheViolation::Lost(shard)));
                }
            } else if new.primary != old.primary {
                let is_planned = new.members == old.members;
                self.reached.note(if is_planned { Milestone::HandedOver } else { Milestone::Takeover });
            } else if new.members.difference(&old.members).next().is_some() {
                self.reached.note(Milestone::Added);
            }
        }
        if map.forced > before.forced {
            self.reached.note(Milestone::Forced);
        }
        if matches!(proposal, Proposal::Register { .. }) {
            self.reached.note(Milestone::Restarted);
        }
        state.maps.push(Shared::new(map));
    }

    /// Builds a proposal, from a node other than the current primary, to give `shard` this primary and these
    /// members (a bitmask).
    fn change(&self, state: &State, shard: usize, primary: NodeId, members: u8) -> Option<Proposal> {
        let map = state.map();
        let known = map.shards.get(shard)?;
        let members = nodes_of(members);
        let is_forced = self.profile.forces && members.len() < map.min_in_sync;
        let by = if is_forced {
            // Require the proposer to be the node's live process. Forcing a takeover on behalf of a crashed
            // process would lose the shard.
            let id = *members.first()?;
            map.incarnation(id).filter(|by| *by == state.process(id).node.incarnation())?
        } else {
            let (_, by) = map.nodes.iter().find(|(node, _)| Some(**node) != known.primary)?;
            by.incarnation
        };
        let shards = vec![Change { shard, epoch: known.epoch, primary, members, added: None }];
        Some(if is_forced { Proposal::Force { by, shards } } else { Proposal::Change { by, shards } })
    }

    fn restart(&self, state: &mut State, id: NodeId) {
        state.incarnations += 1;
        let incarnation = Incarnation(state.incarnations);
        let old = state.process(id).node.incarnation();
        // Drop the messages to the old process. Messages from the old process can still arrive.
        state.streams.retain(|stream| stream.to != (id, old));
        let node = Node::new(id, incarnation, self.profile.shards, self.bugs).with_pieces_of(1);
        let time = state.process(id).time;
        let first = state.maps[0].shared();
        state.nodes[usize::from(id.0) - 1] =
            Shared::new(Process { node, version: 0, time, answers: Vec::new() });
        self.with(state, id, |process| process.node.learn(&first));
    }
}

/// Returns the Raft log index at which the next shard map change commits.
fn next(state: &State) -> Index {
    state.map().version.next()
}

fn nodes_of(members: u8) -> BTreeSet<NodeId> {
    NODES.into_iter().filter(|node| members >> (node.0 - 1) & 1 == 1).collect()
}

fn registration(process: &Process) -> Proposal {
    let node = &process.node;
    Proposal::Register {
        node: node.id(),
        incarnation: node.incarnation(),
        replaces: node.map().incarnation(node.id()),
        address: String::new(),
        founders: 3,
    }
}
