//! Heals faults without blocking the schedule.
//!
//! Restarting a node can take much longer than the fault that stopped it. Such a heal therefore stays pending
//! until each node responds, exits, times out or is stopped by another fault. Only then is its completion
//! recorded in the history. Other steps continue in the meantime.

use std::time::Duration;

use nemesis::{AnyFault, Effect, Evidence, Fault, Met, Nodes, Time};
use tokio_util::sync::CancellationToken;

use super::{ActiveFault, Played, Player, failed, heals_last, line_value, met, ops_since};
use crate::error::Error;
use crate::execution::effects::{self, Symptoms};
use crate::execution::findings::{FaultReport, split_effect};

/// The polling interval for unfinished heals.
pub(super) const POLL: Duration = Duration::from_millis(10);

/// A heal in progress, with the evidence collected so far for the fault's report.
pub(super) struct Heal {
    pub(super) active: ActiveFault,
    requested: Time,
    met: Met,
    symptoms: Symptoms,
    evidence: Evidence,
    /// The restarted nodes that the heal is still waiting for.
    starting: Nodes,
}

impl Player {
    pub(super) fn heal(&mut self, fault: &AnyFault, played: &mut Played) -> Result<(), Error> {
        if let Some(position) = played.requests.active.iter().position(|active| active.fault == *fault) {
            return self.heal_hit(position, played);
        }
        played.elections.before_heal(fault, self.observe());
        if fault.command().is_some() {
            return self.end_maintenance(fault, played);
        }
        let Some(fault) = fault.built_in() else {
            self.heal_own(played.own.position(fault), played, false)?;
            return self.publish(played);
        };
        let active = played.active.iter().position(|active| active.fault == *fault);
        let mut active = played.active.remove(active.expect("only active faults are healed"));
        let name = fault.kind().heal_name();
        let requested = self.recorder.nemesis(name, line_value(fault, active.request.as_ref(), None))?;
        let met = met(&active, requested, self.recorder.client_state(&fault.nodes()));
        let mut symptoms = self.symptoms(&active.onset, &fault.nodes(), played);
        match fault {
            Fault::Pause { nodes } => {
                symptoms.add_traffic(
                    nodes,
                    &self.cluster.traffic()?,
                    self.roles(),
                    active.onset.time,
                    requested,
                );
            }
            Fault::Power { nodes } => active.details.extend(self.cluster.mounted.take_damaged_files(nodes)),
            _ => {}
        }

        if fault.harm().is_some_and(|(harm, _)| harm.ends_nodes()) {
            let evidence = self.cluster.begin_heal(fault).map_err(|source| failed(fault, name, source))?;
            played.heals.push(Heal { active, requested, met, symptoms, evidence, starting: fault.nodes() });
            return self.publish(played);
        }
        self.recorder.fault_ended();
        let evidence = fault.heal(&mut self.cluster).map_err(|source| failed(fault, name, source))?;
        self.record_heal(Heal { active, requested, met, symptoms, evidence, starting: Nodes::new() }, played)
    }

    /// Heals the postponed faults once no other built-in fault is active. Clock faults are ignored, because
    /// they last a long time and don't block the heal.
    pub(super) fn heal_postponed(&mut self, played: &mut Played) -> Result<(), Error> {
        let hinders = |active: &&ActiveFault| !matches!(active.fault, Fault::Clock { .. });
        if played.heals.is_empty() && played.active.iter().filter(hinders).count() == played.postponed.len() {
            for fault in std::mem::take(&mut played.postponed) {
                self.heal(&fault, played)?;
            }
        }
        Ok(())
    }

    /// Ends the schedule, heals its active faults, and waits until all heals have finished.
    pub(super) fn heal_all(&mut self, played: &mut Played, cancel: &CancellationToken) -> Result<(), Error> {
        for fault in self.nemesis.finish(self.recorder.schedule_time()) {
            if heals_last(&fault) {
                played.postponed.push(fault);
            } else {
                self.heal(&fault, played)?;
            }
        }
        while played.is_healing() && !cancel.is_cancelled() {
            std::thread::sleep(POLL);
            self.finish_heals(played)?;
        }
        self.heal_postponed(played)
    }

    /// Completes and records the heals that are no longer waiting for a node to restart.
    pub(in crate::execution) fn finish_heals(&mut self, played: &mut Played) -> Result<(), Error> {
        for heal in &mut played.heals {
            self.cluster.retain_starting(&mut heal.starting);
        }
        while let Some(index) = played.heals.iter().position(|heal| heal.starting.is_empty()) {
            let mut heal = played.heals.remove(index);
            let fault = &heal.active.fault;
            let finished = self.cluster.finish_heal(fault, &mut heal.evidence);
            finished.map_err(|source| failed(fault, fault.kind().heal_name(), source))?;
            self.cluster.mounted.note_ready(&fault.nodes());
            self.recorder.fault_ended();
            heal.met.ops = ops_since(&heal.active, self.recorder.client_state(&fault.nodes()));
            self.record_heal(heal, played)?;
        }
        self.finish_maintenance(played)
    }

    /// Makes pending heals stop waiting for these nodes to restart, because another fault is about to stop
    /// them.
    pub(super) fn interrupt_heals(&mut self, nodes: &Nodes, played: &mut Played) -> Result<(), Error> {
        for heal in &mut played.heals {
            heal.starting.retain(|node| !nodes.contains(node));
        }
        self.finish_heals(played)
    }

    fn record_heal(&self, heal: Heal, played: &mut Played) -> Result<(), Error> {
        let Heal { active, requested, met, symptoms, evidence, .. } = heal;
        let fault = &active.fault;
        let effective = self
            .recorder
            .nemesis(fault.kind().heal_name(), line_value(fault, active.request.as_ref(), Some(&evidence)))?;
        let is_on_links = matches!(fault, Fault::Partition { .. } | Fault::Packets { .. });
        let mut effect = match self.cluster.breakdown() {
            Some(why) if is_on_links => Effect::NotObserved(format!("its effect is unknown: {why}")),
            _ => effects::effect(fault, &active.evidence, &evidence, met, symptoms),
        };
        if let Effect::Observed(because) = &mut effect {
            for detail in &active.details {
                *because = format!("{because}; {detail}");
            }
        }
        if effect.is_observed() && is_on_links {
            played.disturbed.push((fault.kind(), effects::disturbed_nodes(&evidence)));
        }
        let (took_effect, because) = split_effect(effect);
        self.report(&format!("healed: {}", self.roles().describe(fault)));
        played.faults.push(FaultReport {
            fault: fault.clone(),
            began: active.onset.time,
            heal_requested: requested,
            heal_effective: effective,
            ops: met.ops,
            took_effect,
            because,
        });
        played.aftermath.add(fault, active.onset.time, active.evidence, evidence);
        self.publish(played)
    }
}
