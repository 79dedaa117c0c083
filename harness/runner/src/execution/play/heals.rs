//! Heals faults without blocking the schedule.
//!
//! Restarting a node can take much longer than the fault that stopped it. Such a heal therefore stays pending
//! until each node responds, exits, times out or is stopped by another fault. Only then is its completion
//! recorded in the history. Other steps continue in the meantime.

use std::io;
use std::time::Duration;

use nemesis::{Effect, Evidence, Fault, Kind, Met, Nodes, Time};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{ActiveFault, Played, Player, heals_last};
use crate::error::Error;
use crate::execution::effects::{self, Symptoms};

/// The polling interval for unfinished heals.
pub(super) const POLL: Duration = Duration::from_millis(10);

/// A heal in progress, with the evidence collected so far for the fault's record.
pub(super) struct Heal {
    pub(super) active: ActiveFault,
    requested: Time,
    met: Met,
    symptoms: Symptoms,
    evidence: Evidence,
    /// The restarted nodes that the heal is still waiting for.
    starting: Nodes,
}

impl Played {
    fn take_active(&mut self, fault: &Fault) -> ActiveFault {
        let position = self.active.iter().position(|active| active.fault == *fault);
        self.active.remove(position.expect("only active faults are healed"))
    }
}

pub(super) fn heal_error(fault: &Fault) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Fault { fault: format!("healing {fault}"), source }
}

/// True if the fault can make its nodes unavailable to a node that restarts. A membership fault is left out,
/// because its heal waits for that restart.
fn can_block_restart(fault: &Fault) -> bool {
    fault.kind().is_generic() && !matches!(fault.kind(), Kind::Membership | Kind::Clock)
}

impl Player {
    pub(super) fn heal(&mut self, fault: &Fault, played: &mut Played) -> Result<(), Error> {
        // A lost or delayed request can't cause an election.
        if !matches!(fault, Fault::Request { .. }) {
            played.elections.before_heal(fault, self.observe());
        }
        match fault {
            Fault::Maintenance { .. } => self.end_maintenance(fault, played),
            Fault::Request { .. } => self.heal_request(&played.take_active(fault), played),
            Fault::Custom { .. } => {
                self.heal_custom(&played.take_active(fault), played, false)?;
                self.publish(played)
            }
            _ => self.heal_generic(fault, played),
        }
    }

    /// Writes a history line of a fault's heal, and returns its time. The first line has no `evidence`.
    pub(super) fn record_heal(&self, active: &ActiveFault, evidence: Option<Value>) -> Result<Time, Error> {
        self.recorder.nemesis(&active.fault.heal_name(), active.line_value(evidence))
    }

    fn heal_generic(&mut self, fault: &Fault, played: &mut Played) -> Result<(), Error> {
        let mut active = played.take_active(fault);
        let requested = self.record_heal(&active, None)?;
        let met = active.met(requested, self.recorder.client_state(&fault.nodes()));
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

        if fault.kind().ends_nodes() {
            let evidence = self.cluster.begin_heal(fault).map_err(heal_error(fault))?;
            played.heals.push(Heal { active, requested, met, symptoms, evidence, starting: fault.nodes() });
            return self.publish(played);
        }
        self.recorder.fault_ended();
        let evidence = fault.heal(&mut self.cluster).map_err(heal_error(fault))?;
        self.complete_heal(
            Heal { active, requested, met, symptoms, evidence, starting: Nodes::new() },
            played,
        )
    }

    /// Heals the postponed faults once no other generic fault is active. Clock faults are ignored, because
    /// they last a long time and don't block the heal.
    pub(super) fn heal_postponed(&mut self, played: &mut Played) -> Result<(), Error> {
        let hinders =
            |active: &&ActiveFault| active.fault.kind().is_generic() && active.fault.kind() != Kind::Clock;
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
        let active = played.active.iter().map(|active| &active.fault);
        let faulty = active.filter(|fault| can_block_restart(fault)).flat_map(Fault::nodes).collect();
        for heal in &mut played.heals {
            for node in &heal.starting {
                if self.cluster.retry_restart(*node, &faulty).map_err(heal_error(&heal.active.fault))? {
                    let node = self.roles().label(&[*node].into());
                    self.report(&format!(
                        "restarted {node}, which had exited during or after a fault at an earlier role"
                    ));
                }
            }
            self.cluster.retain_starting(&mut heal.starting);
        }
        while let Some(index) = played.heals.iter().position(|heal| heal.starting.is_empty()) {
            let mut heal = played.heals.remove(index);
            let fault = &heal.active.fault;
            let finished = self.cluster.finish_heal(fault, &mut heal.evidence);
            finished.map_err(heal_error(fault))?;
            self.cluster.mounted.note_ready(&fault.nodes());
            self.recorder.fault_ended();
            heal.met.ops = heal.active.ops_until(self.recorder.client_state(&fault.nodes()));
            self.complete_heal(heal, played)?;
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

    fn complete_heal(&self, heal: Heal, played: &mut Played) -> Result<(), Error> {
        let Heal { active, requested, met, symptoms, evidence, .. } = heal;
        let fault = &active.fault;
        let effective = self.record_heal(&active, Some(json!(evidence)))?;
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
        self.report(&format!("healed: {}", self.roles().describe(fault)));
        played.faults.push(active.healed(requested, effective, met.ops, effect));
        played.aftermath.add(fault, active.onset.time, active.evidence, evidence);
        self.publish(played)
    }
}
