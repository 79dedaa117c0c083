//! Carries out the schedule of faults. The history gets two lines for each begin and end: the request, and the
//! evidence.
//!
//! Faults take effect through calls that block (until a process has ended, until a node answers), so the
//! nemesis has a thread of its own. It returns the cluster when it is done.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use itertools::Itertools as _;
use nemesis::{
    AnyAim, AnyFault, Effect, Evidence, Fault, Kind, Met, Nemesis, NodeId, Nodes, Roles, Seen, Time, Turn,
};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::Cluster;
use crate::cluster::disks::{PowerLoss, Repair};
use crate::cluster::probe::Leadership;
use crate::error::Error;
use crate::execution::aftermath::{self, Aftermath};
use crate::execution::effects::{self, Onset};
use crate::execution::failover::Failovers;
use crate::execution::findings::{FaultReport, Standing, Untested};
use crate::execution::moments::{self, Moments};
use crate::execution::own_faults::OwnFaults;
use crate::execution::progress::Progress;
use crate::execution::recorder::{ClientState, Recorder};
use crate::execution::stalled_election::{ElectionWatch, Observation};
use crate::folder::Folder;

/// The nemesis of a run, with all that it needs.
pub struct Player {
    /// Decides the next fault.
    pub nemesis: Nemesis,
    /// The nodes that faults act on.
    pub cluster: Cluster,
    /// The history.
    pub recorder: Arc<Recorder>,
    /// The folder for `schedule.toml`.
    pub folder: Folder,
    /// The current leader.
    pub leader: watch::Receiver<Leadership>,
    /// Receives a line about each fault.
    pub progress: Arc<dyn Progress>,
    /// The active faults, for the progress.
    pub active_faults: watch::Sender<Vec<String>>,
    /// Whether the nodes hold all data again.
    pub recovery: Recovery,
}

/// The nodes of a system that keeps its data in memory are asked whether another one can end without a loss. They may
/// answer slowly, and faults must be healed meanwhile.
#[derive(Default)]
pub struct Recovery(Option<AbortOnDropHandle<Vec<NodeId>>>);

impl Recovery {
    /// Whether all nodes served when they were last asked.
    fn is_complete(&mut self, cluster: &Cluster, runtime: &Handle) -> bool {
        let ask = || {
            let probes = cluster.probes();
            AbortOnDropHandle::new(runtime.spawn(async move { probes.missing().await }))
        };
        let asked = self.0.get_or_insert_with(ask);
        if !asked.is_finished() {
            return false;
        }
        let missing = self.0.take().map(|asked| runtime.block_on(asked));
        matches!(missing, Some(Ok(missing)) if missing.is_empty())
    }
}

/// An active fault.
struct ActiveFault {
    fault: Fault,
    onset: Onset,
    /// When it had taken effect.
    confirmed: Time,
    /// The state of the clients when they could first notice it.
    at_effect: ClientState,
    evidence: Evidence,
}

/// The faults of a run.
#[derive(Default)]
pub struct Played {
    /// All that were injected and healed, in the order of their beginnings.
    pub faults: Vec<FaultReport>,
    /// All built-in ones that could not be injected, each with a line that says why.
    pub skipped: Vec<(Kind, String)>,
    active: Vec<ActiveFault>,
    /// Each network fault that had an effect, with the nodes whose traffic it affected.
    pub(super) disturbed: Vec<(Kind, Nodes)>,
    /// The time at which each injection was complete, by the fault's start time and description.
    pub(crate) confirmed: BTreeMap<(Time, String), Time>,
    /// Active faults whose heal must wait for the end of all others.
    postponed: Vec<AnyFault>,
    /// Why the system may lose data and still keeps its promises, and from which line on.
    pub(crate) excuse: Option<(String, u64)>,
    pub(crate) failovers: Failovers,
    pub(crate) elections: ElectionWatch,
    pub(crate) own: OwnFaults,
    /// A line for each moment that a step has waited for in vain.
    pub(crate) missed_moments: Vec<String>,
    /// The faults of the steps whose moment has never come.
    without_moment: Vec<Kind>,
    /// The leaders of other roles than the default one.
    pub(super) other_leaders: Vec<(String, watch::Receiver<Leadership>)>,
    /// True if the faults end as soon as a node crashes or an election stalls.
    ends_at_crash: bool,
    aftermath: Aftermath,
    /// The restarts that became necessary after disk faults.
    pub(crate) repairs: Vec<Repair>,
    /// The data that power failures have destroyed, in the order of time.
    pub(crate) power_losses: Vec<PowerLoss>,
}

impl Played {
    /// Prepares for a run that waits for these failovers.
    pub(super) fn new(
        failovers: Failovers,
        elections: ElectionWatch,
        other_leaders: Vec<(String, watch::Receiver<Leadership>)>,
        ends_at_crash: bool,
    ) -> Played {
        Played { failovers, elections, other_leaders, ends_at_crash, ..Played::default() }
    }

    /// Handles the [late effects](aftermath) of disk faults, and returns the nodes that it has restarted. This call blocks.
    pub(super) fn follow_disk_faults(&mut self, cluster: &mut Cluster) -> Result<Nodes, Error> {
        let on_nodes = self.active.iter().filter(|active| ends_nodes(&active.fault));
        let faulty = on_nodes.flat_map(|active| active.fault.nodes()).collect();
        self.aftermath.follow(cluster, &faulty, &mut self.faults)
    }

    /// Shortens a wait, if disk faults have to be followed meanwhile.
    fn next_check(&self, until: Instant) -> Instant {
        if self.aftermath.is_empty() { until } else { until.min(Instant::now() + aftermath::POLL) }
    }

    /// The faults that were still active when the run was interrupted.
    pub(crate) fn interrupted_faults(&self) -> impl Iterator<Item = &Fault> {
        self.active.iter().map(|active| &active.fault)
    }

    /// When the first fault began, and when the last one was healed.
    pub(super) fn span(&self) -> Option<(Time, Time)> {
        let built_in = self.faults.iter().map(|fault| (fault.began, fault.heal_effective));
        let own = self.own.reports.iter().map(|fault| (fault.began, fault.heal_effective));
        built_in.chain(own).reduce(|all, one| (all.0.min(one.0), all.1.max(one.1)))
    }

    fn note_overlaps(&mut self) {
        if self.active.len() + self.own.active.len() > 1 {
            let built_in = self.active.iter_mut().map(|active| &mut active.onset);
            let own = self.own.active.iter_mut().map(|active| &mut active.onset);
            built_in.chain(own).for_each(|onset| onset.overlaps = true);
        }
    }

    fn skip(&mut self, aim: &AnyAim, line: String) {
        if let Some(kind) = aim.kind() {
            self.skipped.push((kind, line));
        } else {
            self.own.skipped.insert(aim.name().to_owned());
            self.own.skipped_lines.push((self.skipped.len(), line));
        }
    }

    /// A line for each fault of either sort that could not be injected, in their order.
    pub(crate) fn skipped_lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.skipped.iter().map(|(_, line)| line.clone()).collect();
        for (position, line) in self.own.skipped_lines.iter().rev() {
            lines.insert(*position, line.clone());
        }
        lines
    }
}

/// Whether the heal of a fault waits until no fault but wrong clocks is active. A new member needs a quorum of the
/// others to join, and this thread would wait for a quorum that only it can restore.
fn heals_last(fault: &AnyFault) -> bool {
    matches!(fault.built_in(), Some(Fault::Membership { .. }))
}

/// Whether it ends nodes, or removes one.
fn ends_nodes(fault: &Fault) -> bool {
    matches!(fault, Fault::Membership { .. }) || fault.harm().is_some_and(|(harm, _)| harm.ends_nodes())
}

impl Player {
    /// Injects and heals faults until `stop`, then heals those that are active. If the whole run is cancelled,
    /// they stay, except those of the user: the cluster is about to be stopped anyway. Returns the cluster.
    pub fn play(
        self,
        runtime: &Handle,
        stop: &CancellationToken,
        cancel: &CancellationToken,
    ) -> (Cluster, Result<Played, Error>) {
        self.play_with(Played::default(), runtime, stop, cancel)
    }

    /// Like [`Player::play`], with the settings of [`Played::new`].
    pub(crate) fn play_with(
        mut self,
        mut played: Played,
        runtime: &Handle,
        stop: &CancellationToken,
        cancel: &CancellationToken,
    ) -> (Cluster, Result<Played, Error>) {
        let mut outcome = self.play_until(&mut played, runtime, stop, cancel);
        // After an interruption or an error, the user's faults would outlive the run.
        while let Some(last) = played.own.active.len().checked_sub(1) {
            outcome = outcome.and(self.heal_own(last, &mut played, true));
        }
        (self.cluster, outcome.map(|()| played))
    }

    fn play_until(
        &mut self,
        played: &mut Played,
        runtime: &Handle,
        stop: &CancellationToken,
        cancel: &CancellationToken,
    ) -> Result<(), Error> {
        self.keep_schedule()?;
        let mut moments = Moments::default();
        while !stop.is_cancelled() {
            self.watch(&mut moments)?;
            for node in played.follow_disk_faults(&mut self.cluster)? {
                let node = self.roles().label(&[node].into());
                self.report(&format!("restarted {node}, which had exited after a fault of its disk"));
            }
            if played.ends_at_crash && !self.cluster.exit_failures().is_empty() {
                self.report("a node has crashed, so the remaining faults are skipped");
                break;
            }
            if played.ends_at_crash && played.elections.stalled.is_some() {
                self.report("an election has stalled, so the remaining faults are skipped");
                break;
            }
            let seen = self.seen();
            self.nemesis.observe_writes(self.recorder.writes());
            for (role, leadership) in &played.other_leaders {
                self.nemesis.observe_leader(role, leadership.borrow().leader);
            }
            let is_ending = played.active.iter().any(|active| ends_nodes(&active.fault));
            let (cluster, recovery) = (&self.cluster, &mut self.recovery);
            self.nemesis.observe_recovery(self.recorder.schedule_time(), || {
                played.elections.is_healthy = recovery.is_complete(cluster, runtime);
                played.elections.is_healthy
            });
            let mut may_begin = |fault: &Fault| {
                let is_safe = !ends_nodes(fault) || !cluster.loses_data();
                is_safe || !is_ending && recovery.is_complete(cluster, runtime)
            };
            match self.nemesis.next_turn(self.recorder.schedule_time(), &seen, &mut may_begin) {
                Turn::Inject(fault) => {
                    match fault.built_in() {
                        Some(built_in) => self.inject(built_in.clone(), played)?,
                        None => self.inject_own(&fault, played)?,
                    }
                    played.note_overlaps();
                    // A successor may have been elected while the fault was being injected.
                    let before = Observation { leader_changes: seen.leader_changes, ..self.observe() };
                    played.elections.after_injection(&fault, seen.leader, before);
                    self.publish(played)?;
                    self.watch(&mut moments)?;
                    played.failovers.after_injection(self, stop, &fault, seen.leader);
                }
                Turn::Heal(fault) if heals_last(&fault) => {
                    played.postponed.push(fault);
                    self.heal_postponed(played)?;
                }
                Turn::Heal(fault) => {
                    self.heal(&fault, played)?;
                    self.heal_postponed(played)?;
                    played.failovers.after_heal(self, stop, runtime, &fault);
                }
                Turn::Skip(aim, why) => {
                    let why = moments.take_given_up(&self.nemesis).unwrap_or(why);
                    let step = self.nemesis.describe_latest().unwrap_or_else(|| aim.to_string());
                    let line = format!("{step}: not injected, {why}");
                    self.report(&line);
                    played.skip(&aim, line);
                }
                Turn::Wait(until) => {
                    self.watch(&mut moments)?;
                    let until = self.recorder.schedule_instant(until);
                    let until =
                        if moments.is_empty() { until } else { until.min(Instant::now() + moments::POLL) };
                    runtime.block_on(pause(played.next_check(until), stop));
                }
                // The schedule is done.
                _ => {
                    self.recorder.note_last_heal();
                    if played.aftermath.is_empty() {
                        runtime.block_on(stop.cancelled());
                    } else {
                        runtime.block_on(pause(Instant::now() + aftermath::POLL, stop));
                    }
                }
            }
        }
        if cancel.is_cancelled() {
            return Ok(());
        }
        for step in moments.never_come() {
            let aim = self.nemesis.aim_of_step(step);
            match aim.kind() {
                Some(kind) => played.without_moment.push(kind),
                None => drop(played.own.without_moment.insert(aim.name().to_owned())),
            }
        }
        played.missed_moments.extend(moments.missed());
        for ((start, aim), step) in self.nemesis.waiting_aims().zip(self.nemesis.describe_waiting()) {
            played.skip(&aim, format!("{step} {start}: not injected, the run had ended"));
        }
        let (late, at_once): (Vec<AnyFault>, Vec<AnyFault>) =
            self.nemesis.finish(self.recorder.schedule_time()).into_iter().partition(heals_last);
        for fault in at_once {
            self.heal(&fault, played)?;
        }
        played.postponed.extend(late);
        self.heal_postponed(played)?;
        played.faults.sort_by_key(|fault| fault.began);
        Ok(())
    }

    /// Watches for the moments that steps wait for, and releases the nodes of steps that have begun.
    fn watch(&mut self, moments: &mut Moments) -> Result<(), Error> {
        let come = moments.update(&mut self.nemesis, &self.cluster);
        let come = come.map_err(|source| Error::Machine { what: "reading the output of a node", source })?;
        for line in come {
            self.report(&line);
        }
        Ok(())
    }

    /// Heals the faults that had to wait, if no other fault is active. Wrong clocks do not hinder them, and last for long.
    fn heal_postponed(&mut self, played: &mut Played) -> Result<(), Error> {
        let hinders = |active: &&ActiveFault| !matches!(active.fault, Fault::Clock { .. });
        if played.active.iter().filter(hinders).count() == played.postponed.len() {
            for fault in std::mem::take(&mut played.postponed) {
                self.heal(&fault, played)?;
            }
        }
        Ok(())
    }

    /// Whether all nodes served when they were last asked. It does not wait for their answers.
    pub(super) fn all_nodes_serve(&mut self, runtime: &Handle) -> bool {
        self.recovery.is_complete(&self.cluster, runtime)
    }

    /// What the nemesis may know about the cluster.
    fn seen(&self) -> Seen {
        let leadership = *self.leader.borrow();
        let ops = self.recorder.client_state(&Nodes::new()).invoked;
        Seen { leader: leadership.leader, ops, leader_changes: leadership.changes }
    }

    fn observe(&self) -> Observation {
        let leadership = *self.leader.borrow();
        Observation {
            time: self.recorder.time(),
            leader_changes: leadership.changes,
            // Read in this order, a write that completes in between counts twice instead of never.
            open_ops: self.recorder.client_state(&Nodes::new()).open,
            successful_writes: self.recorder.writes(),
        }
    }

    fn inject(&mut self, fault: Fault, played: &mut Played) -> Result<(), Error> {
        self.recovery = Recovery::default();
        let (name, from) = (fault.kind().name(), self.recorder.next_index());
        let began = self.recorder.nemesis(name, line_value(&fault, None))?;
        let onset = self.onset(began, played);
        self.recorder.fault_began();
        self.recorder.injects(true);
        let at_request = self.recorder.client_state(&fault.nodes());
        let evidence = fault.inject(&mut self.cluster).map_err(|source| failed(&fault, name, source))?;
        self.recorder.injects(false);
        let confirmed = self.recorder.nemesis(name, line_value(&fault, Some(&evidence)))?;
        played.confirmed.insert((began, fault.to_string()), confirmed);
        let at_effect = match fault {
            // The shutdown is part of a restart, and a slow one takes all of its time.
            Fault::Restart { .. } => at_request,
            _ => self.recorder.client_state(&fault.nodes()),
        };
        if ends_nodes(&fault) && played.excuse.is_none() {
            played.excuse = self.cluster.excuse(&fault.nodes()).map(|why| (why, from));
        }
        self.report(&self.roles().describe(&fault));
        played.active.push(ActiveFault { fault, onset, confirmed, at_effect, evidence });
        Ok(())
    }

    fn heal(&mut self, fault: &AnyFault, played: &mut Played) -> Result<(), Error> {
        played.elections.before_heal(fault, self.observe());
        let Some(fault) = fault.built_in() else {
            self.heal_own(played.own.position(fault), played, false)?;
            return self.publish(played);
        };
        let active = played.active.iter().position(|active| active.fault == *fault);
        let active = played.active.remove(active.expect("only what was injected is healed"));
        let name = fault.kind().heal_name();
        let requested = self.recorder.nemesis(name, line_value(fault, None))?;
        let mut met = met(&active, requested, self.recorder.client_state(&fault.nodes()));
        let mut symptoms = self.symptoms(&active.onset, &fault.nodes(), played);
        if let Fault::Pause { nodes } = fault {
            symptoms.add_traffic(nodes, &self.cluster.traffic()?, self.roles(), active.onset.time, requested);
        }
        // A node is down until it has started again, which may take much longer than the fault itself.
        let lasts_until_restart = fault.harm().is_some_and(|(harm, _)| harm.ends_nodes());
        if !lasts_until_restart {
            self.recorder.fault_ended();
        }
        let evidence = fault.heal(&mut self.cluster).map_err(|source| failed(fault, name, source))?;
        if lasts_until_restart {
            self.recorder.fault_ended();
            met.ops = ops_since(&active, self.recorder.client_state(&fault.nodes()));
        }
        let effective = self.recorder.nemesis(name, line_value(fault, Some(&evidence)))?;
        let mut effect = match self.cluster.breakdown() {
            Some(why) if matches!(fault, Fault::Partition { .. } | Fault::Packets { .. }) => {
                Effect::NotObserved(format!("its effect is unknown: {why}"))
            }
            _ => effects::effect(fault, &active.evidence, &evidence, met, symptoms),
        };
        if let (Fault::Power { .. }, Effect::Observed(because)) = (fault, &mut effect)
            && let Some(files) = self.cluster.mounted.take_damaged_files(&fault.nodes())
        {
            *because = format!("{because}; {files}");
        }
        if effect.is_observed() && matches!(fault, Fault::Partition { .. } | Fault::Packets { .. }) {
            played.disturbed.push((fault.kind(), effects::disturbed_nodes(&evidence)));
        }
        let bite = Standing::from(effect);
        self.report(&format!("healed: {}", self.roles().describe(fault)));
        played.faults.push(FaultReport {
            fault: fault.clone(),
            began: active.onset.time,
            heal_requested: requested,
            heal_effective: effective,
            ops: met.ops,
            took_effect: bite.bit,
            because: bite.because.clone(),
            bite,
        });
        played.aftermath.add(fault, active.onset.time, active.evidence, evidence);
        self.publish(played)
    }

    /// Writes all faults so far, so that a run that was killed can be repeated up to there.
    fn keep_schedule(&self) -> Result<(), Error> {
        let begins = Time::default().after(self.recorder.schedule_start());
        self.folder.write("schedule.toml", self.nemesis.replay_from(begins))
    }

    /// Updates the progress and the schedule after a fault has begun or ended.
    fn publish(&self, played: &Played) -> Result<(), Error> {
        let active = played.active.iter().map(|active| self.roles().describe(&active.fault));
        self.active_faults.send_replace(
            active.chain(played.own.active.iter().map(|own| self.describe_own(&own.fault))).collect(),
        );
        self.keep_schedule()
    }

    pub(super) fn roles(&self) -> &Roles {
        &self.cluster.layout.roles
    }

    pub(super) fn report(&self, line: &str) {
        self.cluster.comment(line);
        self.progress.fault(self.recorder.time().since(Time::default()), line);
    }
}

/// The clients' ops between the time when they could first notice the fault and the request to heal it.
fn met(active: &ActiveFault, until: Time, after: ClientState) -> Met {
    let before = active.at_effect;
    Met {
        ops: ops_since(active, after),
        outlived: after.open_here + after.lost_here - before.lost_here,
        lasted: until.since(active.confirmed),
    }
}

/// The ops that were open when clients could first notice the fault, or that have begun since.
fn ops_since(active: &ActiveFault, now: ClientState) -> u64 {
    now.invoked - active.at_effect.invoked + active.at_effect.open
}

/// The value of a history line about a fault. The second line of each pair has the evidence.
fn line_value(fault: &Fault, evidence: Option<&Evidence>) -> Value {
    let mut value = json!(fault);
    if let Value::Object(fields) = &mut value {
        fields.shift_remove("fault"); // the line has it as `f`
        fields.extend(evidence.map(|evidence| ("evidence".to_owned(), json!(evidence))));
    }
    value
}

fn failed(fault: &Fault, half: &str, source: std::io::Error) -> Error {
    let half = if fault.kind().heal_name() == half { "healing " } else { "" };
    Error::Fault { fault: format!("{half}{fault}"), source }
}

async fn pause(until: Instant, stop: &CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = tokio::time::sleep_until(until.into()) => {}
    }
}

/// Why no fault had an effect although some were requested; none if one had.
pub fn vacuous(asked: &[Kind], played: &Played) -> Option<String> {
    if asked.is_empty() { None } else { without_effect(played) }
}

/// The same for a run that has requested faults of any sort.
pub(crate) fn without_effect(played: &Played) -> Option<String> {
    let own = &played.own.reports;
    if played.faults.iter().any(|fault| fault.took_effect) || own.iter().any(|own| own.took_effect) {
        return None;
    }
    let reasons: Vec<String> = played
        .faults
        .iter()
        .map(|fault| format!("{}: {}", fault.fault, fault.because))
        .chain(own.iter().map(|own| format!("{}: {}", own.fault, own.because)))
        .chain(played.skipped_lines())
        .unique()
        .collect();
    Some(match reasons.as_slice() {
        [] => "faults were requested, but the run was too short for any to be injected".to_owned(),
        some => format!("faults were requested, but none had an effect ({})", some.join("; ")),
    })
}

/// The requested kinds of fault that never had an effect, or not at a requested moment: a valid verdict says nothing
/// about them.
pub fn untested(asked: &[Kind], played: &Played) -> Vec<Untested> {
    let why = |kind: Kind| {
        let injected = played.faults.iter().filter(|fault| fault.fault.kind() == kind);
        let was_skipped = played.skipped.iter().any(|(skipped, _)| *skipped == kind);
        Untested::why(
            played.without_moment.contains(&kind),
            injected.map(|fault| fault.took_effect),
            was_skipped,
        )
    };
    asked.iter().filter_map(|kind| Some(Untested { fault: kind.name(), why: why(*kind)? })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_without_effect_are_named() {
        let report = |took_effect| FaultReport {
            fault: Fault::Kill { nodes: nemesis::cluster(1) },
            began: Time::seconds(1),
            heal_requested: Time::seconds(2),
            heal_effective: Time::seconds(2),
            ops: 1,
            took_effect,
            because: "so it was".to_owned(),
            bite: Standing { bit: took_effect, because: "so it was".to_owned() },
        };
        let played = |took_effect| Played {
            faults: vec![report(took_effect)],
            skipped: vec![(Kind::Pause, "pause leader: not injected, nobody leads".to_owned())],
            ..Played::default()
        };
        let asked = [Kind::Partition, Kind::Kill, Kind::Pause];
        assert_eq!(vacuous(&asked, &played(true)), None);
        let lines = |took_effect| {
            let untested = untested(&asked, &played(took_effect));
            untested.iter().map(ToString::to_string).collect::<Vec<String>>()
        };
        let never = "partition was not injected: the run was too short";
        let given_up = "pause could not be injected";
        assert_eq!(lines(true), [never, given_up]);
        assert_eq!(lines(false), [never, "kill had no effect", given_up]);
        assert!(
            vacuous(&asked, &played(false))
                .unwrap()
                .contains("none had an effect (kill n1: so it was; pause")
        );
        assert_eq!(vacuous(&[], &Played::default()), None);
        let short = vacuous(&asked, &Played::default()).unwrap();
        assert!(short.contains("the run was too short"), "{short}");
    }

    #[test]
    fn ops_during_a_fault_are_counted_from_effect_to_heal() {
        let active = ActiveFault {
            fault: Fault::Pause { nodes: nemesis::cluster(1) },
            onset: Onset::default(),
            confirmed: Time::seconds(2),
            at_effect: ClientState { invoked: 100, open: 4, open_here: 2, lost_here: 7 },
            evidence: Evidence::default(),
        };
        let after = ClientState { invoked: 110, open: 5, open_here: 1, lost_here: 9 };
        let met = met(&active, Time::seconds(6), after);
        assert_eq!(met, Met { ops: 14, outlived: 3, lasted: std::time::Duration::from_secs(4) });
    }
}
