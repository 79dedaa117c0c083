//! Injects and heals the faults of a script, and records them as they happened.

use std::collections::VecDeque;

use history::{Line, NemesisOp, NodeId};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::chase::{Chase, Cluster, Cut, Strike};
use super::{Phase, Run, Stop};
use crate::driver::MILLISECOND;
use crate::driver::place::Notice;
use crate::driver::random::Stream;
use crate::driver::script::{Fault, PlannedFault, Script};
use crate::driver::settings::DriverSettings;
use crate::driver::workloads::Workload;

/// The pending fault injections and heals.
pub(super) struct Faults<'a> {
    planned: &'a [PlannedFault],
    /// The pending changes in time order, each with its time and its fault's index in `planned`.
    changes: VecDeque<(u64, Change, usize)>,
    /// The active [`Fault::Chase`] faults, each with the index of its current partition in the recorded
    /// script.
    chases: Vec<(Chase, usize)>,
    rng: ChaCha8Rng,
}

/// A fault transition. `Heal` sorts first, so it is applied before an injection with the same time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Heal,
    Inject,
}

impl<'a> Faults<'a> {
    pub(super) fn new(settings: &DriverSettings, script: &'a Script) -> Faults<'a> {
        let mut changes = Vec::new();
        for (position, PlannedFault { from, until, .. }) in script.faults.iter().enumerate() {
            let until = settings.time_limit.min(*until);
            if *from < until {
                changes.extend([(*from, Change::Inject, position), (until, Change::Heal, position)]);
            }
        }
        changes.sort_unstable();
        let rng = Stream::Chase.of(settings.seed);
        Faults { planned: &script.faults, changes: changes.into(), chases: Vec::new(), rng }
    }

    pub(super) fn on_change_of_role(&mut self, now: u64) {
        for (chase, _) in &mut self.chases {
            chase.on_change_of_role(now);
        }
    }

    pub(super) fn on_delivery(&mut self, now: u64) {
        for (chase, _) in &mut self.chases {
            chase.on_delivery(now);
        }
    }

    pub(super) fn awaits_write_at(&self, node: usize) -> bool {
        self.chases.iter().any(|(chase, _)| chase.awaits_write_at(node))
    }

    pub(super) fn on_write(&mut self, now: u64, node: usize, invocation: u64) {
        for (chase, _) in &mut self.chases {
            chase.on_write(now, node, invocation);
        }
    }
}

impl Run<'_> {
    pub(super) fn next_fault(&self) -> Option<u64> {
        let strikes = self.faults.chases.iter().map(|(chase, _)| chase.due);
        strikes.chain(self.next_change()).min()
    }

    fn next_change(&self) -> Option<u64> {
        self.faults.changes.front().map(|(time, ..)| self.began + time)
    }

    pub(super) fn play_faults(&mut self) -> Result<(), Stop> {
        while matches!(self.phase, Phase::Ops { .. }) && self.next_change().is_some_and(|due| due <= self.now)
        {
            let (_, change, position) = self.faults.changes.pop_front().expect("a change is due");
            match change {
                Change::Inject => self.inject(position),
                Change::Heal => self.heal(position),
            }
            self.update_nodes()?;
        }
        while let Some((chase, played)) = self.faults.chases.iter().find(|(chase, _)| chase.due <= self.now) {
            let Chase { position, interval, .. } = *chase;
            self.played.faults[*played].until = self.now - self.began;
            self.strike(position, interval, self.now - self.began);
        }
        Ok(())
    }

    /// Heals the active faults, and drops those that are still to come.
    pub(super) fn end_faults(&mut self) -> Result<(), Stop> {
        self.faults.changes.clear();
        while let Some((&position, _)) = self.router.faults.first_key_value() {
            self.heal(position);
        }
        for played in &mut self.played.faults {
            played.until = played.until.min(self.now - self.began);
        }
        self.update_nodes()
    }

    fn inject(&mut self, position: usize) {
        let mut planned = self.faults.planned[position].clone();
        match planned.fault {
            Fault::Chase { interval } => return self.strike(position, interval, planned.from),
            Fault::Isolate => planned.fault = self.isolation(&[self.router.busiest()]),
            _ => {}
        }
        self.begin(position, planned);
    }

    /// Heals the chase's previous partition, and cuts off its next target, which is usually the leader.
    fn strike(&mut self, position: usize, interval: u64, from: u64) {
        // Look for the leader among the nodes that can reach a majority. An isolated node keeps sending, but
        // no longer leads.
        let settings = self.settings;
        let nodes = &settings.nodes;
        let reaches_majority = |node: &usize| {
            let is_cut = |other| self.router.faults.values().any(|fault| fault.cuts(nodes[*node], other));
            let reached = nodes.iter().filter(|other| !is_cut(**other));
            reached.count() > nodes.len() / 2
        };
        let leader = self.activity.leader((0..nodes.len()).filter(reaches_majority));
        let leader = leader.or_else(|| self.activity.leader(0..nodes.len())).unwrap_or_default();
        let previous =
            self.faults.chases.iter().map(|(chase, _)| chase).find(|chase| chase.position == position);
        let has_writes = settings.workload == Workload::LinKv;
        let cluster = Cluster { size: nodes.len(), leader, lines: self.lines, has_writes };
        let chase = Chase::next(position, interval, previous, self.now, cluster, &mut self.faults.rng);
        if self.router.faults.contains_key(&position) {
            self.heal(position);
        }

        let Strike { cut, target, has_burst, .. } = chase.strike;
        let fault = match cut {
            Cut::Leader | Cut::Follower => self.isolation(&[target]),
            Cut::Minority { follower } => self.isolation(&[leader, follower]),
            Cut::OneWay => self.inbound_cut(leader),
            Cut::Steered { favorite } => steering(nodes, nodes[leader], nodes[favorite]),
        };
        if has_burst {
            self.begin_burst(leader, usize::MAX);
        }
        self.faults.chases.push((chase, self.played.faults.len()));
        self.begin(position, PlannedFault::new(from, self.faults.planned[position].until, fault));
    }

    fn inbound_cut(&self, node: usize) -> Fault {
        let deaf = self.settings.nodes[node];
        let others = self.settings.nodes.iter().filter(|other| **other != deaf);
        Fault::Cut { links: others.map(|other| (*other, deaf)).collect() }
    }

    fn isolation(&self, positions: &[usize]) -> Fault {
        let nodes = &self.settings.nodes;
        let is_isolated = |node: &NodeId| positions.iter().any(|position| nodes[*position] == *node);
        let (isolated, others) = nodes.iter().copied().partition(is_isolated);
        Fault::Partition { blocks: vec![isolated, others] }
    }

    fn begin(&mut self, position: usize, planned: PlannedFault) {
        self.observer.notice(self.now, Notice::Injected(&planned.fault));
        self.record_fault(planned.fault.name(), &planned.fault);
        self.router.faults.insert(position, planned.fault.clone());
        self.played.faults.push(planned);
    }

    fn heal(&mut self, position: usize) {
        let fault = self.router.faults.remove(&position).expect("a fault is injected before it is healed");
        self.observer.notice(self.now, Notice::Healed(&fault));
        self.record_fault(&format!("heal-{}", fault.name()), &fault);
        self.faults.chases.retain(|(chase, _)| chase.position != position);
        if let Fault::Hold { .. } = fault {
            self.router.release_all(self.now);
        }
        self.source.on_heal();

        // Track recovery only if ops are generated. Waiting for it takes extra ops, which a replayed script
        // can't supply.
        if self.settings.awaits_recovery && self.source.is_generated() {
            let node = match fault {
                Fault::Kill { node } | Fault::Pause { node } => {
                    self.settings.nodes.iter().position(|other| *other == node)
                }
                _ => None,
            };
            self.recovery.on_heal(self.lines, node);
        }
    }

    /// Kills, restarts, pauses or resumes each node to match the active faults. Deriving the state this way
    /// allows faults to overlap arbitrarily.
    fn update_nodes(&mut self) -> Result<(), Stop> {
        for (position, &node) in self.settings.nodes.iter().enumerate() {
            let is_active = |fault: Fault| self.router.faults.values().any(|active| *active == fault);
            let is_killed = is_active(Fault::Kill { node });
            let is_paused = is_active(Fault::Pause { node });
            match (self.nodes[position].is_down, is_killed) {
                (false, true) => {
                    self.place.kill(position)?;
                    self.flush_log(position);
                    self.nodes[position].is_down = true;
                    continue;
                }
                (true, true) => continue,
                (true, false) => self.restart(position)?,
                (false, false) => {}
            }

            let state = &mut self.nodes[position];
            match (state.paused, is_paused) {
                (None, true) => {
                    state.paused = Some(self.now);
                    self.place.pause(position)?;
                }
                (Some(since), false) => {
                    state.paused = None;
                    if let Some((_, deadline)) = &mut state.setup.waiting {
                        *deadline += self.now - since;
                    }
                    self.place.resume(position)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Records a fault as two history lines, because the format expects an invocation and a completion.
    fn record_fault(&mut self, f: &str, fault: &Fault) {
        let value = match fault {
            Fault::Partition { blocks } => json!({ "blocks": blocks }),
            Fault::Cut { links } => {
                json!({ "links": links.iter().map(|(from, to)| format!("{from}→{to}")).collect::<Value>() })
            }
            Fault::Isolate | Fault::Chase { .. } => Value::Null,
            Fault::Loss { percent } | Fault::Hold { percent } => json!({ "messages": format!("{percent}%") }),
            Fault::Late { percent, max_delay } | Fault::Duplicates { percent, max_delay } => {
                json!({ "messages": format!("{percent}%"), "delay": format!("up to {} ms", max_delay / MILLISECOND) })
            }
            Fault::Pause { node } | Fault::Kill { node } => json!({ "nodes": [node] }),
        };
        for value in [value.clone(), value] {
            let index = self.next_line();
            self.history.push(Line::Nemesis(NemesisOp {
                index,
                time: self.now,
                f: f.to_owned(),
                value,
                error: None,
            }));
        }
    }
}

/// Cuts all links except those between the `favorite` and the other followers.
fn steering(nodes: &[NodeId], leader: NodeId, favorite: NodeId) -> Fault {
    let pairs = nodes.iter().flat_map(|&from| nodes.iter().map(move |&to| (from, to)));
    let is_open = |ends: [NodeId; 2]| ends.contains(&favorite) && !ends.contains(&leader);
    Fault::Cut { links: pairs.filter(|&(from, to)| from != to && !is_open([from, to])).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_favorite_reaches_a_majority() {
        let nodes: Vec<NodeId> = (0..5).map(NodeId).collect();
        let fault = steering(&nodes, nodes[0], nodes[3]);
        let reached = |from: &NodeId| nodes.iter().filter(|to| !fault.cuts(*from, **to)).count();
        assert_eq!(nodes.iter().map(reached).collect::<Vec<_>>(), [1, 2, 2, 4, 2]);
    }
}
