//! The phases of a run, from starting the first process to checking the history.
//!
//! 1. Start the nodes, role by role, and wait until they serve.
//! 2. Create what clients need, such as tables. The history's clock starts afterwards.
//! 3. Wait for client programs to complete their first op. The fault schedule's clock starts afterwards.
//! 4. Run clients and faults until the time limit, plus any time spent on failovers and retried faults.
//! 5. Heal all faults, and wait until all nodes serve.
//! 6. Retry each kind of op until it succeeds, to show that the system has recovered.
//! 7. Wait until all nodes hold the same data.
//! 8. Read every key once more. Some workloads then kill and restart all nodes, and read again.
//! 9. Reread keys with missing writes at every node for a few seconds, because a replica may lag.
//! 10. Evaluate the application's invariants.
//! 11. Clean up, stop all nodes, and check the history.
//!
//! Steps 5 to 7 each have a timeout. A violation under `--fail-fast` ends step 4 early, and so does a
//! shortage of resources, such as memory: see [`early_stop`]. An interruption skips to the cleanup.

mod early_stop;
mod final_reads;
mod isolation;
mod observer;
mod recovery;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use checker::{Verdict, Witness, proof};
use nemesis::{Kind, NodeId, Time};
use report::Fact;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::block_in_place;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use workload::Remark;

use self::observer::{Observer, leaders_over_time, several_leaders};
use crate::cluster::Cluster;
use crate::cluster::addresses::Endpoints;
use crate::cluster::cleanup::Cleanup;
use crate::cluster::interface::protocol::Transactions;
use crate::cluster::interface::system::tested_program;
use crate::cluster::leaders::successions;
use crate::cluster::outside::left_by_other_runs;
use crate::cluster::places::Obstacle;
use crate::cluster::plan::Plan;
use crate::cluster::probe::Leadership;
use crate::directory::RealRunDirectory;
use crate::error::Error;
use crate::execution::coverage;
use crate::execution::disk_use::discount_bypassed_disks;
use crate::execution::doubt::{Doubt, Reason};
use crate::execution::drive::{Drive, End};
use crate::execution::failover::{Failovers, Waiting};
use crate::execution::findings::{Check, Sent};
use crate::execution::invariants::Evaluation;
use crate::execution::online_check::OnlineCheck;
use crate::execution::ops::{Ops, ops_of};
use crate::execution::outcome::{ExecutionOutcome, RunState};
use crate::execution::play::{Extension, Played, Player, Recovery, Retries};
use crate::execution::progress::{Live, Phase, Progress};
use crate::execution::record::{Observed, RealRun};
use crate::execution::recorder::Recorder;
use crate::execution::resources::shortage;
use crate::execution::run_info::{RunInfo, fingerprint, resolved, table};
use crate::execution::schedule::nemesis_of;
use crate::execution::stalled_election::{ElectionWatch, election_timeout};
use crate::paths::is_file;
use crate::settings::layout::LeaderSource;

/// The minimum timeout for creating what clients need, such as tables.
const PREPARATION: Duration = Duration::from_mins(2);
/// How often the progress is reported.
const TICK: Duration = Duration::from_millis(200);

/// A run in progress.
pub(crate) struct Run {
    plan: Plan,
    directory: RealRunDirectory,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
    /// The check that runs alongside the clients, and ends the run early if it finds a violation.
    online: OnlineCheck,
    /// True if the online check has ended the main phase.
    has_stopped_early: bool,
    /// The record that the phases fill in. Its verdict is *unknown* until the run is concluded.
    record: RealRun,
    state: RunState,
    invariants: Evaluation,
    cleanup: Cleanup,
}

impl Run {
    pub(crate) fn new(
        plan: Plan,
        directory: RealRunDirectory,
        cleanup: Cleanup,
        progress: Arc<dyn Progress>,
        cancel: CancellationToken,
    ) -> Run {
        let mut record =
            Observed::default().into_record(&plan.layout, plan.seed, report::RunVerdict::Unknown);
        record.details.program.system.clone_from(&plan.system.spec().name);
        let online = OnlineCheck::new(cancel.child_token());
        Run {
            plan,
            directory,
            progress,
            cancel,
            online,
            has_stopped_early: false,
            record,
            state: RunState::default(),
            invariants: Evaluation::default(),
            cleanup,
        }
    }

    /// Runs all phases, including the check of the history. After an error, the caller must finish the
    /// cleanup.
    pub(crate) async fn run_phases(mut self) -> Result<ExecutionOutcome, Error> {
        self.warn_of_settings();
        let mut info = RunInfo::default();
        info.write(&self.plan, &self.directory)?;

        // Start the nodes, and create what clients need.
        self.progress.phase(Phase::Starting);
        let began = Instant::now();
        let mut cluster = tokio::select! {
            started = Cluster::start_for_run(&self.plan, &self.directory, &self.cleanup) => Some(started?),
            () = self.cancel.cancelled() => None,
        };
        if let Some(cluster) = &mut cluster {
            self.set_up(cluster, &mut info).await?;
        }
        self.record.details.startup_s = began.elapsed().as_secs_f64();

        // Run clients and faults. A run that is interrupted before that still gets a history, which is empty.
        let recorder = Recorder::new(self.directory.create_file("history.jsonl")?);
        let recorder = Arc::new(recorder.redacting(&self.plan.layout.secrets));
        let mut ops = ops_of(&self.plan, &recorder)?;
        ops.rely_on_file(self.directory.file("history.jsonl"));
        if let Some(cluster) = cluster {
            Box::pin(self.run_on_cluster(cluster, &mut *ops, &recorder, &mut info)).await?;
        } else {
            self.interrupt(Reason::Interrupted.because("interrupted before the cluster had started"));
        }

        // Check the history.
        self.progress.phase(Phase::Checking);
        let exempt_from = self.state.played.exemption.as_ref().map(|(_, from)| *from);
        let mut checked = ops.check(self.online, exempt_from, self.state.agreed_from);
        if let Some(redeliveries) = checked.redeliveries {
            self.record.coverage.add(Fact::REDELIVERY, redeliveries);
        }
        if let Some(transactions) = self.plan.system.protocol().transactions() {
            self.record.details.sent = explain_contradiction(&mut checked.checks, transactions, &self.plan);
        }

        let is_invalid = checked.checks.iter().any(|check| matches!(check.verdict, Verdict::Invalid { .. }));
        if !is_invalid
            && recorder.violations().is_empty()
            && self.state.has_healthy_nodes(&self.record.details)
        {
            discount_bypassed_disks(&mut self.state, &mut self.record, &self.plan.layout.roles);
        }

        // Record an interruption that arrived during the cleanup or the check. Both still ran to completion,
        // but an interrupted run is never valid.
        if self.cancel.is_cancelled() && !self.state.interrupted {
            self.state.interrupted = true;
            self.state.doubts.push(Reason::Interrupted.because("interrupted after the final reads"));
        }
        Ok(ExecutionOutcome { recorder, record: self.record, state: self.state, checked })
    }

    fn warn_of_settings(&mut self) {
        let Plan { layout, faults, .. } = &self.plan;
        let mut warnings = Vec::new();
        if faults.schedule().is_some() && faults.is_empty() {
            warnings.push("the schedule has no faults".to_owned());
        }
        warnings.extend(layout.warnings.iter().cloned());
        warnings.extend(faults.note_on_roles(&layout.roles));
        warnings.extend(left_by_other_runs(layout, &self.cleanup));
        for warning in warnings {
            self.warn(warning);
        }
    }

    /// Prepares a started cluster for the first op. Stops the nodes if the preparation fails.
    async fn set_up(&mut self, cluster: &mut Cluster, info: &mut RunInfo) -> Result<(), Error> {
        let layout = &self.plan.layout;
        let mut invariants = std::mem::take(&mut cluster.invariants);
        for deadline in invariants.iter_mut().filter_map(|invariant| invariant.eventually.as_mut()) {
            *deadline = deadline.saturating_add(self.plan.checks.catch_up_time);
        }
        self.invariants = Evaluation::new(invariants, layout, self.directory.file("history.jsonl"));
        info.nodes = table(cluster);
        info.write(&self.plan, &self.directory)?;
        cluster.record_custom_faults_in(&self.cleanup);

        let cancel = self.cancel.clone();
        if let Some(Err(error)) = cancel.run_until_cancelled(self.prepare(cluster)).await {
            if let Err(left) = self.stop(cluster).await {
                tracing::warn!("{left}");
            }
            return Err(error);
        }
        cancel.run_until_cancelled(self.identify(cluster, info)).await;
        Ok(())
    }

    /// Shows a warning immediately, and adds it to the report.
    fn warn(&mut self, warning: String) {
        self.progress.warning(&warning);
        self.record.details.notes.push(warning);
    }

    /// Tells the user about the run's changes to external systems, and records them for cleanup.
    async fn record_changes(&mut self, cluster: &Cluster) -> Result<(), Error> {
        let has_custom_faults = self.plan.faults.kinds().contains(&Kind::Custom);
        let changes = cluster.record_changes(&self.cleanup, has_custom_faults).await?;
        for warning in changes.warnings {
            self.warn(warning);
        }
        for line in changes.announcements {
            self.progress.announce(&line);
        }
        Ok(())
    }

    /// Records the system's version, and warns if several nodes claim to be the leader.
    async fn identify(&mut self, cluster: &Cluster, info: &mut RunInfo) {
        let statuses = cluster.probes().statuses().await;
        info.versions = statuses.into_iter().map(|(node, status)| (node, status.version)).collect();
        let of_protocol =
            info.versions.values().next().cloned().filter(|_| self.plan.system.spec().reports_own_version);
        self.record.details.program.version = match cluster.version().await {
            None => of_protocol,
            Some(Ok(version)) => Some(version),
            Some(Err(why)) => {
                self.warn(format!("the version is unknown: the `version` command failed ({why})"));
                None
            }
        };
        if let Some(warning) = several_leaders(cluster).await {
            self.warn(warning);
        }
    }

    /// Creates what clients need, and rejects a cluster that can't be tested.
    async fn prepare(&mut self, cluster: &Cluster) -> Result<(), Error> {
        self.record_changes(cluster).await?;
        self.state.unconfirmed_cluster = cluster.confirm_one_cluster().await?;
        let protocol = self.plan.system.protocol();
        let nodes = cluster.addresses();
        let limit = self.plan.layout.timeouts.for_setup().max(PREPARATION);
        let prepared = timeout(limit, protocol.prepare(&nodes)).await;
        if let Err(why) = prepared.unwrap_or_else(|_| Err(format!("timed out after {limit:?}"))) {
            let error = Error::Machine { what: "creating the tables", source: io::Error::other(why) };
            return Err(if self.plan.system.spec().is_user_defined() {
                Error::UserSystem(Box::new(error))
            } else {
                error
            });
        }
        self.check_promised_level()?;
        match self.plan.system.protocol().obstacle(&nodes, &self.plan).await {
            Some(obstacle) => Err(Error::Plan(obstacle)),
            None => self.invariants.try_queries().await,
        }
    }

    /// Removes the clients' test data, and stops the nodes. The error describes what could not be removed.
    async fn stop(&self, cluster: &mut Cluster) -> Result<(), String> {
        self.progress.phase(Phase::Stopping);
        let cleaned = cluster.clean_up(self.directory.path()).await;
        block_in_place(|| cluster.stop());
        cleaned
    }

    /// Runs the phases that need the cluster, and then stops it.
    async fn run_on_cluster(
        &mut self,
        cluster: Cluster,
        ops: &mut dyn Ops,
        recorder: &Arc<Recorder>,
        info: &mut RunInfo,
    ) -> Result<(), Error> {
        // Identify the program under test. Fingerprinting it can be slow, so do that in the background.
        let program = cluster.tested_launch().map(tested_program);
        self.record.details.program.path = if is_file(self.plan.source()) {
            Some(PathBuf::from(self.plan.source()))
        } else {
            program
                .as_deref()
                .map(resolved)
                .filter(|_| !self.plan.system.spec().is_user_defined() || self.plan.nodes.bin.is_some())
        };
        let binary = tokio::task::spawn_blocking(move || program.map(|path| fingerprint(&path)));

        // If there are several roles, record them in the history. The checker needs them to tell whether a
        // quorum survived a fault.
        if let roles @ [_, _, ..] = self.plan.layout.roles.as_slice() {
            let roles = roles.iter().map(|role| (role.name().to_owned(), json!(role.nodes())));
            recorder.nemesis(proof::ROLES, Value::Object(roles.collect()))?;
        }
        if self.plan.layout.repeats_commands() {
            recorder.nemesis(proof::COMMAND_OPS, json!(self.plan.layout.command_ops))?;
        }

        // Run clients and faults, while leaders and invariants are watched.
        let observer =
            Observer::start(&cluster, recorder, self.plan.faults.follow_system(), &self.cancel).await;
        self.invariants.watch(recorder);
        let mut cluster = self.work(cluster, ops, recorder, &observer).await?;
        self.invariants.stop().await?;
        self.state.queries = self.invariants.query_records();
        let leaders = observer.leaders.observations();
        drop(observer);
        self.record.details.leadership = leaders_over_time(&leaders, &self.plan.layout);
        self.record_coverage(&cluster, recorder, &leaders);
        self.state.doubts.extend(recorder.doubt().map(|why| Reason::ClientCheckFailed.because(why)));

        // Collect the cluster's failures and notes while its nodes can still be queried.
        let exits = cluster.exit_failures();
        self.record.details.failings.ended.extend(exits.iter().map(|exit| exit.finding.sentence.clone()));
        self.state.node_failures.extend(exits);
        self.record.details.failings.stuck.extend(cluster.doubts());
        self.state.doubts.extend(doubts_of(&cluster));
        self.record.details.notes.extend(cluster.losses());
        self.record.details.notes.extend(self.state.played.maintenance.errors().into_values());
        self.record.details.notes.extend(cluster.supervised_restarts());
        self.state.upgrades = cluster.upgrades(&info.versions).await;
        self.state.disk_uses = cluster.mounted.uses();
        self.record.details.coverage_notes.extend(cluster.limits());
        let loses_startup_writes = self.plan.disks.loses_startup_writes;
        self.record
            .details
            .coverage_notes
            .extend(cluster.mounted.note_on_startup_files(loses_startup_writes));
        self.state.played.repairs = std::mem::take(&mut cluster.mounted.repairs);
        self.state.explanations.splice(..0, cluster.mounted.losses.iter().map(ToString::to_string));
        self.state.played.power_losses = std::mem::take(&mut cluster.mounted.losses);
        match cluster.obstacle() {
            Some(Obstacle::Failure(why)) => self.state.own_failure = Some(why),
            Some(Obstacle::SuspectedHang(why)) => self.state.suspected_hang = Some(why),
            None => {}
        }
        let failure = self.state.own_failure.as_ref().or(self.state.suspected_hang.as_ref()).cloned();
        let overflow = cluster.mounted.overflows().next();
        self.record.details.harness_failure = failure.or(overflow).or(cluster.breakdown());

        // Stop the nodes, and clean up any custom faults, containers and external test data.
        let left = self.stop(&mut cluster).await.err();
        self.record.details.notes.extend(left);
        self.record.details.left = self.cleanup.finish().await;
        self.record.details.notes.append(&mut cluster.closing_notes);
        info.binary = binary.await.expect("reading a file does not panic");
        info.write(&self.plan, &self.directory)
    }

    /// The name of the op with which clients log in.
    fn login(&self) -> Option<&str> {
        self.plan.layout.ops.iter().find(|(_, op)| op.is_login).map(|(f, _)| f.as_str())
    }

    fn record_coverage(
        &mut self,
        cluster: &Cluster,
        recorder: &Recorder,
        leaders: &[(Time, Option<NodeId>)],
    ) {
        self.record.details.synced_nodes = cluster.mounted.synced_nodes();
        self.record.details.nodes_without_service =
            recorder.with_log(|log| coverage::service::nodes_without_service(log, self.login()));
        let successions = successions(leaders);
        self.record.details.leaders = successions.iter().map(|(_, change)| *change).collect();
        let RunState { played, doubts, .. } = &mut self.state;
        let coverage = &mut self.record.coverage;

        let layout = &self.plan.layout;
        let mut supported = self.plan.system.spec().allowed_faults();
        supported.retain(|kind| self.plan.capabilities.supports(*kind));
        *coverage = recorder.with_log(|log| coverage::tried(layout, &supported, played, &successions, log));
        if self.plan.faults.sweeps_requests() {
            played.requests.add_to(coverage);
        }
        // Check that clients sent requests to deposed leaders. Skip this if there are fewer clients than
        // nodes, because some nodes then have no client.
        if self.plan.concurrency() >= layout.clients.len() {
            let silence = recorder.with_log(|log| coverage::silence(layout, played, &successions, log));
            doubts.extend(silence.map(|why| Reason::TooFewOps.because(why)));
        }
        if let Some(checks) = self.invariants.checks() {
            coverage.add(Fact::INVARIANT_CHECK, checks);
        }
        coverage.setbacks.restarts = cluster.restarts_by_role();
        for (name, counts) in recorder.tally().by_f.iter().filter(|(f, _)| layout.command_ops.contains(*f)) {
            coverage.setbacks.add_command(name, counts.ok, counts.info);
        }
        if self.plan.nodes.upgrade_to.is_some() {
            coverage.add(Fact::UPGRADE, cluster.upgraded_nodes());
        }
    }

    /// Returns the initial state in which the player collects the faults of a schedule that ends at `limit`.
    fn new_record_of_faults(&self, observer: &Observer, limit: Time) -> Played {
        let voters = self.plan.layout.roles.default_role().nodes().clone();
        let elections = ElectionWatch::new(election_timeout(&self.plan), voters, limit);
        let retries = Retries::new(&self.plan, limit);
        let extension = Extension::new(&self.plan);
        Played::new(
            self.failovers(),
            elections,
            retries,
            extension,
            observer.other_roles.clone(),
            self.ends_at_crash(),
        )
    }

    /// Runs the main phase, the heal and the final reads.
    async fn work(
        &mut self,
        mut cluster: Cluster,
        ops: &mut dyn Ops,
        recorder: &Arc<Recorder>,
        observer: &Observer,
    ) -> Result<Cluster, Error> {
        let (faults_sender, active_faults) = watch::channel(Vec::new());
        let _ticker = self.ticker(recorder, &observer.leader, active_faults.clone());
        if self.plan.checks.fail_fast {
            ops.check_online(&mut self.online);
        }

        // Connect the clients.
        self.progress.phase(Phase::Running);
        let outlive_all_nodes = ops.outlive_all_nodes();
        let plan = self.plan.clone();
        let connect = |node, endpoints: &Endpoints| plan.system.client(node, endpoints, &plan);
        let mut drive = Drive::new(ops, connect, recorder, cluster.endpoints());
        if self.plan.layout.follows_leader {
            drive.follow(observer.leader.clone());
        }
        cluster.with_traps(nemesis::RequestTraps::on_clients_started);
        // Warm up client programs and commands, unless the run replays a script, whose ops have fixed times.
        let starts_programs = plan.system.protocol().spec().starts_programs || plan.layout.repeats_commands();
        let warms_up = starts_programs && self.plan.load.script.is_none();
        if warms_up && !self.warm_up(&mut drive, recorder).await? {
            return Ok(cluster);
        }

        // The player takes ownership of the cluster, and runs on its own thread.
        cluster.mounted.end_startup(self.plan.disks.loses_startup_writes);
        if self.plan.disks.loses_synced_writes {
            cluster.mounted.set_checkpoints();
        }
        let limit = Time::default().after(self.plan.load.time_limit);
        let player = Player {
            nemesis: nemesis_of(&self.plan, limit),
            cluster,
            recorder: Arc::clone(recorder),
            directory: self.directory.clone(),
            leader: observer.leader.clone(),
            progress: Arc::clone(&self.progress),
            active_faults: faults_sender,
            recovery: Recovery::default(),
        };
        // Give the nemesis its own `stop` token. A violation then ends the run with a normal heal, which
        // records the faults' effects.
        let stop = CancellationToken::new();
        let cancel = self.cancel.clone();
        let runtime = Handle::current();
        let _stops_when_dropped = stop.clone().drop_guard();
        let stopped = stop.clone();
        let played = self.new_record_of_faults(observer, limit);
        let play = move || player.play(played, &runtime, &stopped, &cancel);
        let mut nemesis = tokio::task::spawn_blocking(play);

        // Run the clients until the time limit, or until a violation is found.
        let deadline = recorder.schedule_instant(limit);
        let follows_system = self.plan.faults.follow_system();
        let mut failed = None;
        let mut driven = Ok(End::Done);
        tokio::select! {
            end = drive.run_beside_faults(deadline, follows_system, self.online.ending()) => driven = end,
            // The nemesis ends early only if it fails, or if a crash has decided the verdict.
            ended = &mut nemesis => failed = Some(ended),
            lack = shortage(self.directory.file("history.jsonl")) => self.note_shortage(lack, recorder),
        }
        let lasted = recorder.time().since(Time::default());
        self.state.lasted = lasted;

        // Take the online check's result now. A violation that it finds later isn't what ended the run.
        let violation = self.online.found().cloned();
        let has_active_fault = !active_faults.borrow().is_empty();
        if let Some(key) = violation.as_ref().and_then(|witness| witness.key.clone())
            && has_active_fault
            && drive.can_read_keys()
            && driven.is_ok()
            && failed.is_none()
        {
            driven = self.read_before_heal(&mut drive, key).await.and(driven);
        }

        // Heal all faults, and get the cluster back.
        stop.cancel();
        self.progress.phase(Phase::Healing);
        let ended = match failed {
            Some(ended) => ended,
            None => nemesis.await,
        };
        let (mut cluster, played) = ended.expect("the nemesis does not panic");
        self.state.played = played?;
        driven?;

        // Record which nodes call which in the history. The checker needs this to tell whether a fault cut a
        // service off from a dependency.
        let calls = cluster.traffic()?.calls;
        if !calls.is_empty() {
            recorder.nemesis(proof::CALLS, json!(calls))?;
        }
        self.record.details.calls = calls;
        match drive.remark_on_pauses() {
            Some(Remark::Doubt(doubt)) => self.state.doubts.push(Reason::FaultUntested.because(doubt)),
            Some(Remark::Note(note)) => self.record.details.coverage_notes.push(note),
            _ => {}
        }

        if let Some(Witness { sentence, .. }) = violation {
            self.record.details.notes.push(format!("ended early, after {lasted:.1?}: {sentence}"));
            self.has_stopped_early = true;
        }
        if self.cancel.is_cancelled() {
            self.interrupt_clients(format!("interrupted after {lasted:.1?}"), recorder)?;
        } else {
            self.finish(&mut cluster, &mut drive, recorder, outlive_all_nodes).await?;
        }
        self.state.played.requests.collect_table(&cluster);
        Ok(cluster)
    }

    /// Marks the run as interrupted before its final reads completed. The history records this, because its
    /// last reads then can't prove that a write was lost.
    fn interrupt_clients(&mut self, doubt: String, recorder: &Recorder) -> Result<(), Error> {
        self.interrupt(Reason::Interrupted.because(doubt));
        self.state.agreed_from = None;
        recorder.nemesis(proof::INTERRUPTED, Value::Null)?;
        Ok(())
    }

    fn interrupt(&mut self, doubt: Doubt) {
        self.state.interrupted = true;
        self.state.doubts.push(doubt);
    }

    /// Starts the client programs, and then starts the fault schedule's clock. Returns false if no client
    /// responded in time.
    async fn warm_up(&mut self, drive: &mut Drive<'_>, recorder: &Recorder) -> Result<bool, Error> {
        drive.warm_up(&self.cancel).await?;
        recorder.start_schedule();
        // A slow command that has failed isn't silent, and may succeed next time.
        if self.plan.layout.repeats_commands() {
            return Ok(true);
        }
        let counts = recorder.counts();
        let limit = self.plan.layout.timeouts.for_client();
        let is_silent = counts.ok + counts.fail == 0 && recorder.time().since(Time::default()) >= limit;
        if is_silent {
            self.interrupt(Reason::ClientSilent.because(format!(
                "no client program responded to its first op within {limit:?}. Either it starts slowly, \
                 the system is not ready (see `timeouts.client` and `ready`), or it does not flush each \
                 line that it prints"
            )));
        }
        Ok(!is_silent)
    }

    /// True if the run should stop at the first node crash. That requires `--fail-fast`, crashes that count
    /// as violations, and a generated chain of faults.
    fn ends_at_crash(&self) -> bool {
        let Plan { checks, faults, .. } = &self.plan;
        checks.fail_fast && checks.fails_on_crash && faults.chain().is_some()
    }

    fn failovers(&self) -> Failovers {
        let timeouts = self.plan.layout.timeouts;
        let has_durations = !self.plan.faults.are_drawn() || self.plan.injection.keeps_durations;
        let failover = timeouts.failover.filter(|_| self.plan.layout.can_show_failover() && !has_durations);
        Failovers::new(failover.map(|failover| Waiting {
            failover,
            recovery: timeouts.for_recovery(),
            extends_run: self.plan.injection.may_extend_run,
        }))
    }

    fn ticker(
        &self,
        recorder: &Arc<Recorder>,
        leadership: &watch::Receiver<Leadership>,
        active_faults: watch::Receiver<Vec<String>>,
    ) -> AbortOnDropHandle<()> {
        let recorder = Arc::clone(recorder);
        let leadership = leadership.clone();
        let progress = Arc::clone(&self.progress);
        let is_observed = self.plan.layout.leader == LeaderSource::Observed;
        AbortOnDropHandle::new(tokio::spawn(async move {
            let mut tick = tokio::time::interval(TICK);
            loop {
                tick.tick().await;
                let time = recorder.time().since(Time::default());
                let faults = active_faults.borrow().clone();
                let leader = leadership.borrow().leader.filter(|_| is_observed);
                progress.extended(recorder.overtime());
                progress.tick(&Live { time, counts: recorder.counts(), faults, leader });
            }
        }))
    }
}

/// Returns the messages of [`Cluster::doubts`], each classified with its [`Reason`].
fn doubts_of(cluster: &Cluster) -> Vec<Doubt> {
    let of_members = cluster.slots.doubts().iter().map(|why| Reason::MembershipStuck.because(why));
    let of_harness = cluster.breakdown().into_iter().chain(cluster.mounted.overflows());
    let of_harness = of_harness.map(|why| Reason::HarnessFailed.because(why));
    let of_upgrades = cluster.missed_upgrades().map(|why| Reason::FaultUntested.because(why));
    of_members.chain(of_harness).chain(of_upgrades).collect()
}

/// Adds the protocol's caveat to each failed check except durability. Returns the requests that clients sent
/// for the ops in the first witness.
fn explain_contradiction(checks: &mut [Check], transactions: &dyn Transactions, plan: &Plan) -> Vec<Sent> {
    let caveat = plan.checked_level().and_then(|level| transactions.caveat(plan.load.isolation, level));
    for check in &mut *checks {
        if matches!(check.verdict, Verdict::Invalid { .. }) && check.name != Check::DURABILITY {
            check.remarks.extend(caveat.clone());
        }
    }
    let first = checks.iter().find_map(|check| match &check.verdict {
        Verdict::Invalid { witness } => Some(witness),
        _ => None,
    });
    let Some(witness) = first else { return Vec::new() };
    let mut sent = Vec::new();
    for op in &witness.ops {
        let requests = transactions.sent(op, plan);
        if !requests.is_empty() {
            sent.push(Sent::new(witness, op, requests));
        }
    }
    sent
}
