//! Polls the nodes, and derives the leader and the cluster's readiness from their responses.

use std::net::SocketAddr;

use futures_util::future::LocalBoxFuture;

use super::Supervisor;
use crate::local::server::{Node, Observation};
use crate::local::slot::Slot;

/// The result of polling a node.
pub(in crate::local) struct Poll {
    node: Node,
    epoch: u64,
    observation: Option<Observation>,
}

impl Supervisor<'_> {
    /// Starts a poll of each node that should respond and isn't being polled.
    pub(in crate::local) fn poll(&mut self) -> Vec<LocalBoxFuture<'static, Poll>> {
        let running = self.running();
        let mut polls: Vec<LocalBoxFuture<'static, Poll>> = Vec::new();
        for slot in self.slots.iter_mut().filter(|slot| slot.state.should_respond() && !slot.is_polling) {
            slot.is_polling = true;
            let node = slot.node().clone();
            let epoch = self.epoch;
            let observation = self.server.observe(&node, running.clone());
            polls.push(Box::pin(async move { Poll { node, epoch, observation: observation.await } }));
        }
        polls
    }

    pub(in crate::local) fn record(&mut self, poll: Poll) {
        let Some(slot) = self.slots.iter_mut().find(|slot| *slot.node() == poll.node) else { return };
        slot.is_polling = false;
        // Ignore the poll if it is stale, or if the process has exited, which `reap` reports instead.
        let has_exited = slot.process.as_mut().is_none_or(|process| process.exit().is_some());
        if poll.epoch != self.epoch || has_exited {
            return;
        }
        slot.is_current = poll.observation.is_some();
        let change = slot.observe(poll.observation);
        // Don't log role changes during startup, when they are only noise.
        if let (Some(change), false) = (change, self.is_starting) {
            self.events.push(format!("{} {change}", slot.name()));
        }
        self.announce_roles();
    }

    /// Logs a new leader or primary.
    fn announce_roles(&mut self) {
        for (role, announced) in self.roles().into_iter().zip(&mut self.announced) {
            if role.is_some() && role != *announced {
                self.events.extend(role.clone());
                *announced = role;
            }
        }
    }

    /// True if there is a leader and a primary, and every node that isn't down or paused has reported since
    /// the last action that it can serve clients. False while a running node is leaving.
    pub(in crate::local) fn is_ready(&self) -> bool {
        let is_ready = |slot: &Slot| {
            let reports_ready = slot.observation.as_ref().is_some_and(|observation| observation.is_ready);
            slot.is_current && reports_ready && !slot.member.is_leaving
        };
        let mut running = self.slots.iter().filter(|slot| slot.state.should_respond());
        self.leader().is_some() && self.primary().is_some() && running.all(is_ready)
    }

    /// Logs that the cluster is ready, and ends the startup.
    pub(in crate::local) fn announce_ready(&mut self) {
        let observation = self.leader().and_then(|index| self.slots[index].observation.as_ref());
        let note = observation.map_or_default(|observation| observation.note.clone());
        // Log the leader's note about the cluster if it changed. Skip this at startup, when the note
        // describes a previous run.
        if note != self.note && !note.is_empty() && !self.is_starting {
            self.events.push(note.clone());
        }
        self.note = note;
        self.is_starting = false;
        self.events.push("the cluster is ready".to_owned());
    }

    pub(super) fn leader(&self) -> Option<usize> {
        self.find(|observation| observation.is_leader)
    }

    pub(super) fn primary(&self) -> Option<usize> {
        self.find(|observation| observation.is_primary)
    }

    /// Returns the index of the node whose reported status satisfies `has_role`. If several do, such as an
    /// old and a new leader, picks the node with the highest term.
    fn find(&self, has_role: fn(&Observation) -> bool) -> Option<usize> {
        let observations = self
            .slots
            .iter()
            .enumerate()
            .filter_map(|(index, slot)| Some((index, slot.observation.as_ref()?)));
        let claims = observations.filter(|(_, observation)| has_role(observation));
        claims.max_by_key(|(_, observation)| observation.term).map(|(index, _)| index)
    }

    pub(super) fn running(&self) -> Vec<SocketAddr> {
        let running = self.slots.iter().filter(|slot| slot.state.should_respond());
        running.map(|slot| slot.node().client_address()).collect()
    }
}
