//! Executes the fault schedule. Each injection and each heal adds two lines to the history: the request, and
//! then the evidence.
//!
//! Injecting or healing a fault can block, for example until a process exits or a member joins. The nemesis
//! therefore runs on its own thread, and returns the cluster when it is done.

mod custom;
mod extension;
mod heals;
mod injection;
mod maintenance;
mod requests;
mod retries;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use itertools::Itertools as _;
use nemesis::{Aim, Fault, Kind, Nemesis, NodeId, Nodes, Roles, Seen, Time, Turn};
use report::InjectedFault;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

pub(super) use self::extension::Extension;
use self::injection::ActiveFault;
pub(super) use self::retries::Retries;
use crate::cluster::Cluster;
use crate::cluster::disks::{PowerLoss, Repair};
use crate::cluster::probe::Leadership;
use crate::directory::RealRunDirectory;
use crate::error::Error;
use crate::execution::aftermath::{self, Aftermath};
use crate::execution::failover::Failovers;
use crate::execution::findings::Untested;
use crate::execution::moments::{self, Moments};
use crate::execution::progress::Progress;
use crate::execution::recorder::Recorder;
use crate::execution::required_faults::Injection;
use crate::execution::stalled_election::{ElectionWatch, Observation};

/// Applies the decisions of the nemesis to a cluster, and records them.
pub(crate) struct Player {
    /// Decides the next fault.
    pub(crate) nemesis: Nemesis,
    /// The nodes that faults act on.
    pub(crate) cluster: Cluster,
    /// Records the faults in the history.
    pub(crate) recorder: Arc<Recorder>,
    /// The run directory, to which `schedule.toml` is written.
    pub(crate) directory: RealRunDirectory,
    /// The current leader.
    pub(crate) leader: watch::Receiver<Leadership>,
    /// Receives a progress message for each fault that is injected, healed or skipped.
    pub(crate) progress: Arc<dyn Progress>,
    /// Publishes the active faults for the progress display.
    pub(crate) active_faults: watch::Sender<Vec<String>>,
    /// Tracks whether the nodes have recovered.
    pub(crate) recovery: Recovery,
}

/// A background check that all nodes are serving again. An in-memory system could lose data if another node
/// stopped before then. The check doesn't block, because nodes may respond slowly, and faults must still be
/// healed on time.
#[derive(Default)]
pub(crate) struct Recovery(Option<AbortOnDropHandle<Vec<NodeId>>>);

impl Recovery {
    /// True if stopping another node can't destroy the last copy of data that is only in memory.
    fn can_spare_node(&mut self, played: &Played, cluster: &Cluster, runtime: &Handle) -> bool {
        let is_node_down = played.unhealed_faults().any(ends_nodes);
        !cluster.loses_data() || (!is_node_down && self.is_complete(cluster, runtime))
    }

    /// Polls the background readiness check, starting it if necessary. Returns true if it has finished and
    /// found all nodes serving.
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

/// The state and results of a run's fault injection.
#[derive(Default)]
pub(crate) struct Played {
    /// The faults that were injected and healed. Once the player has finished, they are ordered by start
    /// time, and a fault's ID is its index.
    pub(crate) faults: Vec<InjectedFault>,
    /// The name of each fault that could not be injected, with a line that gives the reason.
    pub(crate) skipped: Vec<(String, String)>,
    active: Vec<ActiveFault>,
    /// The heals that are waiting for restarted nodes to come back.
    heals: Vec<heals::Heal>,
    /// The number of faults that killed a node while it was still recovering from a restart.
    pub(super) crashes_during_recovery: u64,
    /// Each network fault that had an effect, with the nodes whose traffic it affected.
    pub(super) disturbed: Vec<(Kind, Nodes)>,
    /// The membership faults whose heal is postponed until other faults have ended. See `heals_last`.
    postponed: Vec<Fault>,
    /// The reason why the system is allowed to lose data, and the history line from which that applies.
    pub(crate) exemption: Option<(String, u64)>,
    pub(crate) failovers: Failovers,
    pub(crate) elections: ElectionWatch,
    pub(crate) maintenance: maintenance::Maintenance,
    pub(crate) requests: requests::RequestFaults,
    pub(crate) retries: Retries,
    extension: Option<Extension>,
    /// The step that injected each fault, except for faults at requests.
    pub(crate) injections: Vec<Injection>,
    /// The kinds of disk fault that hit nodes whose data isn't on the faulty disk.
    pub(crate) bypassed_kinds: BTreeSet<&'static str>,
    /// A message for each step whose trigger, such as a file operation or an output line, didn't occur.
    pub(crate) missed_moments: Vec<String>,
    /// The names of the faults whose trigger never occurred in some step.
    without_moment: BTreeSet<String>,
    /// The leader of each role other than the default role.
    pub(super) other_leaders: Vec<(String, watch::Receiver<Leadership>)>,
    /// True if the remaining faults are skipped once a node crashes or an election stalls.
    ends_at_crash: bool,
    aftermath: Aftermath,
    /// The restarts that became necessary after disk faults.
    pub(crate) repairs: Vec<Repair>,
    /// The data that power failures destroyed, in chronological order.
    pub(crate) power_losses: Vec<PowerLoss>,
}

impl Played {
    /// Creates the initial state, before any fault is injected.
    pub(super) fn new(
        failovers: Failovers,
        elections: ElectionWatch,
        retries: Retries,
        extension: Option<Extension>,
        other_leaders: Vec<(String, watch::Receiver<Leadership>)>,
        ends_at_crash: bool,
    ) -> Played {
        Played { failovers, elections, retries, extension, other_leaders, ends_at_crash, ..Played::default() }
    }

    /// Handles the [late effects](aftermath) of disk faults, and returns the nodes that it has restarted.
    /// This call blocks.
    pub(super) fn follow_disk_faults(&mut self, cluster: &mut Cluster) -> Result<Nodes, Error> {
        let on_nodes = self.unhealed_faults().filter(|fault| ends_nodes(fault));
        let faulty = on_nodes.flat_map(Fault::nodes).collect();
        self.aftermath.follow(cluster, &faulty, &mut self.faults)
    }

    /// True if a heal was requested and has not finished.
    fn is_healing(&self) -> bool {
        !self.heals.is_empty() || self.active.iter().any(ActiveFault::is_overdue)
    }

    /// Returns `until`, or an earlier time if requests, heals or disk faults need polling.
    fn next_check(&self, until: Instant) -> Instant {
        if self.requests.is_enabled {
            return until.min(Instant::now() + moments::POLL);
        }
        if self.is_healing() {
            return until.min(Instant::now() + heals::POLL);
        }
        if self.aftermath.is_empty() { until } else { until.min(Instant::now() + aftermath::POLL) }
    }

    /// The faults that are active or still being healed. Only an interrupted run ends with any.
    pub(crate) fn unhealed_faults(&self) -> impl Iterator<Item = &Fault> {
        self.active.iter().chain(self.heals.iter().map(|heal| &heal.active)).map(|active| &active.fault)
    }

    /// When the first fault began, and when the last one was healed.
    pub(super) fn span(&self) -> Option<(Time, Time)> {
        let spans = self.faults.iter().map(|fault| (fault.began, fault.heal_effective));
        spans.reduce(|all, one| (all.0.min(one.0), all.1.max(one.1)))
    }

    fn note_overlaps(&mut self) {
        if self.unhealed_faults().count() > 1 {
            for active in &mut self.active {
                active.onset.overlaps = true;
            }
        }
    }

    fn note_missed_moment(&mut self, aim: &Aim) {
        self.without_moment.insert(aim.name().to_owned());
    }

    fn skip(&mut self, aim: &Aim, line: String) {
        self.skipped.push((aim.name().to_owned(), line));
    }

    /// Returns a line for each fault that could not be injected, in chronological order.
    pub(crate) fn skipped_lines(&self) -> Vec<String> {
        self.skipped.iter().map(|(_, line)| line.clone()).collect()
    }
}

/// True for a membership fault, which is healed only after all other faults except clock faults. Adding a
/// member blocks until there is a quorum, and only this thread can heal the faults that prevent one.
fn heals_last(fault: &Fault) -> bool {
    fault.kind() == Kind::Membership
}

/// True if the fault terminates nodes or removes a member.
fn ends_nodes(fault: &Fault) -> bool {
    fault.kind() == Kind::Membership || fault.kind().ends_nodes()
}

/// True if `fault` must wait until the nodes of `healing` have restarted.
///
/// A crash may overlap with a startup. A planned restart or membership change waits, as an operator would.
/// Faults also wait if disk damage is involved, because losing a second node could destroy the last copy of
/// some data.
fn waits_for_heal(fault: &Fault, healing: &Fault) -> bool {
    let is_planned = matches!(fault, Fault::Restart { .. } | Fault::Membership { .. });
    let damages_disk = |fault: &Fault| fault.kind().may_need_repair();
    is_planned || damages_disk(fault) || (damages_disk(healing) && ends_nodes(fault))
}

impl Player {
    /// Injects and heals faults until `stop` is cancelled, heals the remaining faults, and returns the
    /// cluster. If the whole run is cancelled, only custom faults are healed, because the cluster is about to
    /// stop anyway. `played` is the initial state, which the caller has configured.
    pub(crate) fn play(
        mut self,
        mut played: Played,
        runtime: &Handle,
        stop: &CancellationToken,
        cancel: &CancellationToken,
    ) -> (Cluster, Result<Played, Error>) {
        played.requests.is_enabled = self.cluster.with_traps(|_| ()).is_some();
        let mut outcome = self.play_until(&mut played, runtime, stop, cancel);
        outcome = outcome.and(self.finish_requests(&mut played));
        // Heal any custom faults that an interruption or an error left active, because they would outlive the
        // run.
        while let Some(last) = played.active.iter().rposition(|active| active.fault.kind() == Kind::Custom) {
            let active = played.active.remove(last);
            outcome = outcome.and(self.heal_custom(&active, &mut played, true));
        }
        // Kill the maintenance commands that are still running. The request faults have ended above.
        played.active.retain(|active| active.fault.kind().is_generic());
        played.faults.sort_by_key(|injected| injected.began);
        (self.cluster, outcome.map(|()| played))
    }

    fn play_until(
        &mut self,
        played: &mut Played,
        runtime: &Handle,
        stop: &CancellationToken,
        cancel: &CancellationToken,
    ) -> Result<(), Error> {
        self.save_schedule()?;
        let mut moments = Moments::new(&self.cluster);
        while !stop.is_cancelled() {
            if played.requests.is_enabled {
                self.follow_requests(played, runtime)?;
                self.extend_for_gaps(played);
            }
            self.watch(&mut moments)?;
            self.finish_heals(played)?;
            self.heal_postponed(played)?;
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
            self.follow_required_faults(played);
            let seen = self.seen();
            match self.next_turn(&seen, played, runtime) {
                Turn::Inject(fault) => {
                    let step = self.nemesis.latest_step().expect("a step has begun");
                    let requested = self.recorder.time();
                    // A later step may wait for the first file operation or output line of a command.
                    if fault.kind() == Kind::Maintenance {
                        self.watch_ahead(&mut moments)?;
                    }
                    self.inject(&fault, None, played)?;
                    played.injections.push(Injection { step, period: requested..=self.recorder.time() });
                    played.note_overlaps();
                    // Use the count of leader changes from before the injection, because a successor may have
                    // been elected while it was in progress.
                    let before = Observation { leader_changes: seen.leader_changes, ..self.observe() };
                    played.elections.after_injection(&fault, seen.leader, before);
                    self.publish(played)?;
                    self.watch(&mut moments)?;
                    self.await_failover(played, stop, &fault, seen.leader)?;
                }
                Turn::Heal(fault) if heals_last(&fault) => played.postponed.push(fault),
                Turn::Heal(fault) => {
                    self.watch_ahead(&mut moments)?;
                    self.heal(&fault, played)?;
                    self.await_old_leader(played, stop, runtime, &fault)?;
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
                _ if played.is_healing() => runtime.block_on(pause(Instant::now() + heals::POLL, stop)),
                _ if let Some(candidate) = played.retries.next() => self.retry(candidate, played),
                Turn::Done => {
                    self.recorder.note_last_heal();
                    if played.aftermath.is_empty() && !played.requests.is_enabled {
                        runtime.block_on(stop.cancelled());
                    } else {
                        runtime.block_on(pause(played.next_check(Instant::now() + aftermath::POLL), stop));
                    }
                }
            }
        }
        if cancel.is_cancelled() {
            return Ok(());
        }
        for step in moments.never_triggered() {
            played.note_missed_moment(&self.nemesis.aim_of_step(step));
        }
        self.end_request_faults()?;
        self.note_missed_requests(played);
        played.missed_moments.extend(moments.missed());
        self.skip_waiting_steps(played);
        self.heal_all(played, cancel)?;
        Ok(())
    }

    /// Reports the steps that haven't begun as skipped.
    fn skip_waiting_steps(&self, played: &mut Played) {
        for ((start, aim), step) in self.nemesis.waiting_aims().zip(self.nemesis.describe_waiting()) {
            played.skip(&aim, format!("{step} {start}: not injected, the run had ended"));
        }
    }

    /// Tells the nemesis about the state of the run, and returns its decision.
    fn next_turn(&mut self, seen: &Seen, played: &mut Played, runtime: &Handle) -> Turn {
        self.nemesis.observe_writes(self.recorder.writes());
        if played.is_healing() {
            self.nemesis.observe_unfinished_heal(self.recorder.schedule_time());
        }
        for (role, leadership) in &played.other_leaders {
            self.nemesis.observe_leader(role, leadership.borrow().leader);
        }
        let cluster = &self.cluster;
        let recovery = &mut self.recovery;
        self.nemesis.observe_recovery(self.recorder.schedule_time(), || {
            played.elections.is_healthy = recovery.is_complete(cluster, runtime);
            played.elections.is_healthy
        });
        let mut may_begin = |fault: &Fault| {
            if played.heals.iter().any(|heal| waits_for_heal(fault, &heal.active.fault)) {
                return false;
            }
            !ends_nodes(fault) || recovery.can_spare_node(played, cluster, runtime)
        };
        self.nemesis.next_turn(self.recorder.schedule_time(), seen, &mut may_begin)
    }

    /// Starts watching for triggers before an action that may cause them. For example, a later step may be
    /// waiting for the first output line of a restarted node.
    fn watch_ahead(&mut self, moments: &mut Moments) -> Result<(), Error> {
        let seen = self.seen();
        self.nemesis.await_due_moments(self.recorder.schedule_time(), &seen);
        self.watch(moments)
    }

    /// Polls for the file operations and output lines that trigger steps, and unblocks the nodes of steps
    /// that have begun.
    fn watch(&mut self, moments: &mut Moments) -> Result<(), Error> {
        let come = moments.update(&mut self.nemesis, &self.cluster);
        let come = come.map_err(|source| Error::Machine { what: "reading the output of a node", source })?;
        for line in come {
            self.report(&line);
        }
        Ok(())
    }

    /// Polls whether all nodes are serving. Returns false instead of blocking if the probes haven't finished.
    pub(super) fn all_nodes_serve(&mut self, runtime: &Handle) -> bool {
        self.recovery.is_complete(&self.cluster, runtime)
    }

    /// Returns the cluster state that is visible to the nemesis.
    fn seen(&self) -> Seen {
        let leadership = *self.leader.borrow();
        let ops = self.recorder.client_state(&Nodes::new()).invoked;
        Seen { leader: leadership.leader, ops, leader_changes: leadership.changes }
    }

    fn observe(&self) -> Observation {
        let leadership = *self.leader.borrow();
        Observation {
            time: self.recorder.time(),
            time_used: self
                .recorder
                .schedule_time()
                .since(Time::default())
                .saturating_sub(self.recorder.overtime()),
            leader_changes: leadership.changes,
            // Read the open ops first, so that a write that completes in between is counted twice instead of
            // being missed.
            open_ops: self.recorder.client_state(&Nodes::new()).open,
            successful_writes: self.recorder.writes(),
        }
    }

    /// Saves the faults so far to `schedule.toml`, so that they can be replayed even if the run is killed.
    fn save_schedule(&self) -> Result<(), Error> {
        let begins = Time::default().after(self.recorder.schedule_start());
        self.directory.write_or_defer("schedule.toml", self.nemesis.replay(begins))
    }

    /// Updates the progress and the schedule after a fault has begun or ended.
    fn publish(&self, played: &Played) -> Result<(), Error> {
        // Request faults are too brief and frequent for the progress display.
        let shown = played.unhealed_faults().filter(|fault| !matches!(fault, Fault::Request { .. }));
        self.active_faults.send_replace(shown.map(|fault| self.roles().describe(fault)).collect());
        self.save_schedule()
    }

    pub(super) fn roles(&self) -> &Roles {
        &self.cluster.layout.roles
    }

    pub(super) fn report(&self, line: &str) {
        self.cluster.comment(line);
        self.progress.fault(self.recorder.time().since(Time::default()), line);
    }
}

async fn pause(until: Instant, stop: &CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = tokio::time::sleep_until(until.into()) => {}
    }
}

/// Returns an explanation if no fault had an effect. Assumes that faults were requested.
pub(crate) fn without_effect(played: &Played) -> Option<String> {
    if played.faults.iter().any(InjectedFault::took_effect) {
        return None;
    }
    let reasons: Vec<String> = played
        .faults
        .iter()
        .map(|fault| format!("{}: {}", fault.fault, fault.reason()))
        .chain(played.skipped_lines())
        .unique()
        .collect();
    Some(match reasons.as_slice() {
        [] => "faults were requested, but the run was too short for any to be injected".to_owned(),
        some => format!("faults were requested, but none had an effect ({})", some.join("; ")),
    })
}

/// Returns the requested faults that never had an effect, or whose requested moment never occurred. A
/// valid verdict says nothing about them.
pub(crate) fn untested(requested: &[&str], played: &Played) -> Vec<Untested> {
    let untested = |name: &str| {
        let injections = played.faults.iter().filter(|injected| injected.fault.name() == name);
        let effects = injections.map(InjectedFault::took_effect);
        let was_skipped = played.skipped.iter().any(|(skipped, _)| skipped == name);
        let why = Untested::why(played.without_moment.contains(name), effects, was_skipped)?;
        Some(Untested { fault: name.to_owned(), why: why.to_owned() })
    };
    requested.iter().copied().filter_map(untested).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::injected;

    #[test]
    fn planned_and_damaging_faults_wait_for_a_starting_node() {
        let kill = Fault::Kill { nodes: nemesis::cluster(1) };
        let wipe = Fault::Wipe { nodes: nemesis::cluster(1) };
        assert!(!waits_for_heal(&kill, &kill));
        assert!(waits_for_heal(&Fault::Restart { nodes: nemesis::cluster(1) }, &kill));
        assert!(waits_for_heal(&wipe, &kill));
        assert!(waits_for_heal(&kill, &wipe));
    }

    #[test]
    fn faults_without_effect_are_named() {
        let kill = Fault::Kill { nodes: nemesis::cluster(1) };
        let played = |took_effect| Played {
            faults: vec![injected(kill.clone(), took_effect, "so it was")],
            skipped: vec![("pause".to_owned(), "pause leader: not injected, nobody leads".to_owned())],
            ..Played::default()
        };
        let asked = ["partition", "kill", "pause"];
        assert_eq!(without_effect(&played(true)), None);
        let lines = |took_effect| {
            let untested = untested(&asked, &played(took_effect));
            untested.iter().map(ToString::to_string).collect::<Vec<String>>()
        };
        let never = "partition was not injected: the run was too short";
        let given_up = "pause could not be injected";
        assert_eq!(lines(true), [never, given_up]);
        assert_eq!(lines(false), [never, "kill had no effect", given_up]);
        assert!(
            without_effect(&played(false)).unwrap().contains("none had an effect (kill n1: so it was; pause")
        );
        let short = without_effect(&Played::default()).unwrap();
        assert!(short.contains("the run was too short"), "{short}");
    }
}
