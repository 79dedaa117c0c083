//! The course of a run, from the first process to the verdict.
//!
//! ```text
//! start the nodes, role by role ─ wait until each serves
//! create what clients need                   the time of the history begins after that
//! client programs answer their first op      the time of the schedule begins after that
//! clients and faults are active              until the time limit, plus the wait for failovers
//! heal all faults ─ wait until each serves   with a deadline: TCP and elections need a moment
//! clients continue for half a second         only a later write shows that the system works again
//! wait until the nodes agree                 with a deadline: replicas need a moment
//! read every key once more                   some workloads: kill all nodes, start them, read again
//! evaluate the invariants of an application
//! clean up ─ stop all nodes ─ check the history
//! ```
//!
//! A verdict is *valid* only if the run could have found something: if faults were requested, one must have had
//! an effect; if a kind of op was invoked ten times, one must have succeeded; no node may have ended by itself;
//! the cluster must have recovered after the heal; a failover that the system promises must have happened; and every final read must have been answered. The history
//! itself must [be able to show a violation](checker::proof). Otherwise a history without a contradiction is
//! *unknown*, with the reason, and so is one of a workload without a checker. A contradiction is *invalid*
//! whatever else went wrong. So are a response with data that no client wrote, and nodes that hold different
//! data at the same revision at the end, or that all serve and never agree, and a node that does not start after a power
//! failure. Only if the harness's own file system has failed, nothing is a finding.
//!
//! If one kind of fault had no effect and others had, the verdict stays as it is, and the report names that
//! kind.

mod final_reads;
mod observer;

use std::io;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use checker::{Verdict, proof};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::{Nemesis, Time};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::block_in_place;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use workload::Remark;
use workload::registry::Choice;

use self::observer::{Observer, several_leaders};
use crate::again::{Commands, flags_with};
use crate::application::Evaluation;
use crate::cleanup::Cleanup;
use crate::cluster::Cluster;
use crate::drive::{Drive, End};
use crate::error::Error;
use crate::execution::conclude::{Ending, Subject, conclude};
use crate::execution::failover::{Failovers, Waiting};
use crate::execution::online_check::OnlineCheck;
use crate::execution::ops::{Ops, ops_of};
use crate::execution::run_record::{RunRecord, fingerprint, resolved, table};
use crate::execution::schedule::{schedule_of, with_random_moments, with_rolling_restarts};
use crate::folder::Folder;
use crate::overrides::Overrides;
use crate::plan::Plan;
use crate::play::{Player, Recovery};
use crate::probe::Leadership;
use crate::progress::{Live, Phase, Progress};
use crate::recorder::Recorder;
use crate::report::{Check, Program, Report, Results, Sent};
use crate::running::{Running, unique_offset};
use crate::system::addresses::Endpoints;
use crate::system::interface::System;
use crate::system::programs::is_file;
use crate::system::{Layout, LeaderSource};

/// How long it may take at least to create what clients need.
const PREPARATION: Duration = Duration::from_mins(2);
/// How often the progress is reported.
const TICK: Duration = Duration::from_millis(200);

/// Carries out a plan. Cancelling ends it early. In any case, no process outlives the call.
///
/// Needs an async runtime of several threads, with blocking threads.
pub fn run(
    plan: Plan,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
) -> BoxFuture<'static, Result<Report, Error>> {
    let run = run_with(plan, Overrides::default(), progress, cancel);
    Box::pin(async { Ok(run.await?.report) })
}

/// The same, with what the user changes about roles and time limits, and with more results.
pub fn run_with(
    plan: Plan,
    overrides: Overrides,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
) -> BoxFuture<'static, Result<Results, Error>> {
    // Boxed, since an `async fn` is compiled again in each crate that awaits it.
    Box::pin(start(plan, overrides, progress, cancel))
}

async fn start(
    mut plan: Plan,
    mut overrides: Overrides,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
) -> Result<Results, Error> {
    plan.move_password(&mut overrides)?;
    let system = plan.check_with(&overrides)?;
    let mut layout = plan.layout(&*system)?;
    if layout.has_running_nodes() {
        let offset = unique_offset(SystemTime::now());
        for op in Arc::make_mut(&mut layout.ops).values_mut() {
            op.unique_offset = offset;
        }
    }
    let workload = overrides.workload_of(&plan).with_ops(Arc::clone(&layout.ops));
    layout.timeouts = overrides.timeouts.or(layout.timeouts);
    let folder = Folder::create_for(
        &plan,
        &*system,
        workload.entry(),
        &overrides.faults_of(&plan),
        SystemTime::now(),
    )?;
    let cleanup = Cleanup::new(folder.clone());
    let report = Report {
        program: Program { system: system.name().to_owned(), ..Program::default() },
        seed: plan.seed,
        folder: folder.path().to_owned(),
        ..Report::default()
    };
    progress.begun(plan.seed, folder.path());
    let mut run = Run {
        plan: plan.clone().settled_for(&*system, workload.entry()),
        workload,
        online: OnlineCheck::new(cancel.child_token()),
        ending: Ending::default(),
        invariants: Evaluation::default(),
        cleanup: cleanup.clone(),
        system,
        layout,
        overrides,
        folder,
        progress,
        cancel,
        report,
    };
    if plan.schedule.is_some() && plan.faults().is_empty() {
        run.warn("the schedule has no faults".to_owned());
    }
    // What they have left may be why this run cannot start.
    let reaches_outside = run.layout.has_running_nodes() || run.layout.roles.own_faults().next().is_some();
    let left_by_others = if reaches_outside { cleanup.of_other_runs() } else { Vec::new() };
    for warning in run.layout.warnings.clone().into_iter().chain(left_by_others) {
        run.warn(warning);
    }

    // A run that has ended in order has cleaned up already.
    let ended = AssertUnwindSafe(Box::pin(run.carry_out(plan))).catch_unwind().await;
    let had_faults = cleanup.has_faults();
    match (ended, cleanup.finish().await) {
        (Ok(Err(Error::Fault { fault, source })), None) if had_faults => {
            let source = io::Error::other(format!("{source}; a second attempt has healed everything"));
            Err(Error::Fault { fault, source })
        }
        (Ok(Err(error)), Some(left)) => Err(Error::Machine {
            what: "the run failed",
            source: io::Error::other(format!("{error}\n{left}")),
        }),
        (Ok(ended), _) => ended,
        (Err(panic), left) => {
            left.inspect(|left| tracing::warn!("{left}"));
            resume_unwind(panic)
        }
    }
}

/// A run under way.
struct Run {
    system: Arc<dyn System>,
    /// Its time limits are those of the run.
    layout: Layout,
    plan: Plan,
    workload: Choice,
    overrides: Overrides,
    folder: Folder,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
    /// Ends the run early if it finds a violation.
    online: OnlineCheck,
    report: Report,
    ending: Ending,
    invariants: Evaluation,
    cleanup: Cleanup,
}

impl Run {
    /// `requested` is the plan as the user gave it.
    async fn carry_out(mut self, mut requested: Plan) -> Result<Results, Error> {
        let timeouts = self.layout.timeouts;
        let mut record =
            RunRecord::new(self.workload.clone(), self.overrides.faults_of(&self.plan), timeouts);
        record.write(&self.plan, &self.folder)?;
        self.progress.phase(Phase::Starting);
        let mut cluster = tokio::select! {
            started = Cluster::start_for_run(Arc::clone(&self.system), &self.plan, &self.folder, &self.overrides) => Some(started?),
            () = self.cancel.cancelled() => None,
        };
        if let Some(cluster) = &mut cluster {
            let invariants = std::mem::take(&mut cluster.invariants);
            self.invariants = Evaluation::new(invariants, &self.layout.ops, timeouts.for_setup());
            record.nodes = table(cluster);
            record.write(&self.plan, &self.folder)?;
            // The addresses of a private network mean other machines after the run, so no command may be repeated then.
            let is_private = self.plan.is_private() || self.system.needs_private_network();
            cluster.cleanup = (!is_private).then(|| self.cleanup.clone());
            if let Some(Err(error)) = self.cancel.clone().run_until_cancelled(self.prepare(cluster)).await {
                if let Err(left) = self.stop(cluster).await {
                    tracing::warn!("{left}");
                }
                return Err(error);
            }
            self.cancel.clone().run_until_cancelled(self.identify(cluster, &mut record)).await;
        }
        let recorder = Arc::new(Recorder::without_copy(self.folder.create_file("history.jsonl")?));
        let mut ops = ops_of(&self.workload, &self.plan, timeouts.for_op(), &recorder);
        if let Some(cluster) = cluster {
            self.carry_out_on(cluster, &mut *ops, &recorder, &mut record).await?;
        } else {
            self.interrupt("interrupted before the cluster had started".to_owned());
        }
        self.progress.phase(Phase::Checking);
        let excuse = self.ending.played.excuse.as_ref();
        let mut checked = ops.check(self.online, excuse.map(|(_, from)| *from), self.ending.agreed_from);
        let protocol = self.system.protocol();
        for check in &mut checked.checks {
            if matches!(check.verdict, Verdict::Invalid { .. }) && check.name != Check::DURABILITY {
                check.remarks.extend(protocol.caveat(&self.plan));
            }
        }
        let shown = checked.checks.iter().find_map(|check| match &check.verdict {
            Verdict::Invalid { witness } => Some(witness),
            _ => None,
        });
        for (witness, op) in
            shown.into_iter().flat_map(|witness| witness.ops.iter().map(move |op| (witness, op)))
        {
            let requests = protocol.sent(op, &self.plan);
            self.report.sent.extend((!requests.is_empty()).then(|| Sent::of(witness, op, requests)));
        }

        // The recorded schedule has the faults as long as they were, so a repetition needs the longer run.
        requested.time_limit += Duration::from_secs_f64(recorder.overtime().as_secs_f64().ceil());
        let flags = flags_with(&requested, &self.overrides, &self.layout);
        self.report.commands = Commands::with_flags(&requested, &flags, self.folder.path());
        let run = Subject {
            plan: &self.plan,
            workload: &self.workload,
            layout: &self.layout,
            targets: &self.overrides.targets,
        };
        conclude(self.report, run, &self.folder, &recorder, self.ending, checked)
    }

    /// Tells the user at once, and again in the report.
    fn warn(&mut self, warning: String) {
        self.progress.warning(&warning);
        self.report.notes.push(warning);
    }

    /// Says what the run will change outside its own processes, and makes sure that it can be undone.
    async fn record_changes(&mut self, cluster: &Cluster) -> Result<(), Error> {
        let (_, own_faults) = self.overrides.targets.split(&self.plan.faults());
        let data = self.own_data().cloned();
        if data.is_none() && (cluster.cleanup.is_none() || own_faults.is_empty()) {
            return Ok(());
        }
        if let Some(running) = data {
            let addresses: Vec<_> = cluster.addresses().into_values().collect();
            for warning in running.survey(&addresses).await.map_err(Error::Plan)? {
                self.warn(warning);
            }
            self.cleanup.add_data(&running).await?;
            self.progress
                .announce(&format!("this run creates {}, and removes them at its end", running.data()));
        }
        self.progress.announce(&format!("if it is killed, clean up with: {}", self.cleanup.command()));
        Ok(())
    }

    /// The system that already runs in which a built-in client creates tables or keys.
    fn own_data(&self) -> Option<&Running> {
        let running = self.layout.running_at(*self.layout.clients.first()?)?;
        let is_built_in = self.layout.ops.is_empty() && !self.system.protocol().starts_programs();
        is_built_in.then_some(running)
    }

    /// Finds out which version runs, and whether the leader is clear.
    async fn identify(&mut self, cluster: &Cluster, record: &mut RunRecord) {
        let statuses = cluster.probes().statuses().await;
        record.versions = statuses.into_iter().map(|(node, status)| (node, status.version)).collect();
        let of_protocol =
            record.versions.values().next().cloned().filter(|_| self.system.reports_own_version());
        self.report.program.version = match cluster.version().await {
            None => of_protocol,
            Some(Ok(version)) => Some(version),
            Some(Err(why)) => {
                self.warn(format!("the version is not known: the command `version` failed ({why})"));
                None
            }
        };
        if let Some(warning) = several_leaders(cluster).await {
            self.warn(warning);
        }
    }

    /// Creates what clients need, and refuses a cluster that cannot be tested.
    async fn prepare(&mut self, cluster: &Cluster) -> Result<(), Error> {
        self.record_changes(cluster).await?;
        let (protocol, nodes) = (self.system.protocol(), cluster.addresses());
        let limit = self.layout.timeouts.for_setup().max(PREPARATION);
        let prepared = timeout(limit, protocol.prepare(&nodes)).await;
        if let Err(why) = prepared.unwrap_or_else(|_| Err(format!("timed out after {limit:?}"))) {
            let error = Error::Machine { what: "creating the tables", source: io::Error::other(why) };
            return Err(if self.system.is_user_defined() {
                Error::OwnSystem(Box::new(error))
            } else {
                error
            });
        }
        match protocol.obstacle(&nodes, &self.plan).await {
            Some(obstacle) => Err(Error::Plan(obstacle)),
            None => self.invariants.try_queries().await,
        }
    }

    /// Removes what would outlive the run, and stops the nodes. The error says what is left.
    async fn stop(&self, cluster: &mut Cluster) -> Result<(), String> {
        self.progress.phase(Phase::Stopping);
        // Data in a system that already runs is removed later, when no proxy holds a connection any more.
        let cleaned = match self.own_data() {
            Some(_) => Ok(()),
            None => self.system.protocol().clean_up(&cluster.addresses(), self.folder.path()).await,
        };
        block_in_place(|| cluster.stop());
        cleaned
    }

    /// All that needs the cluster. Stops it at the end.
    async fn carry_out_on(
        &mut self,
        cluster: Cluster,
        ops: &mut dyn Ops,
        recorder: &Arc<Recorder>,
        record: &mut RunRecord,
    ) -> Result<(), Error> {
        let tested = self.layout.roles.default_role().nodes();
        let first = cluster.table().find(|started| tested.contains(&started.node));
        let first = first.filter(|started| self.layout.running_at(started.node).is_none());
        let program = first.map(|node| self.system.program(node.launch));
        self.report.program.path = if is_file(&self.plan.system) {
            Some(PathBuf::from(&self.plan.system))
        } else {
            program
                .as_deref()
                .map(resolved)
                .filter(|_| !self.system.is_user_defined() || self.plan.bin.is_some())
        };
        let binary = tokio::task::spawn_blocking(move || program.map(|path| fingerprint(&path)));

        // The check needs the roles to tell whether a fault has left a quorum.
        if let roles @ [_, _, ..] = self.layout.roles.as_slice() {
            let roles = roles.iter().map(|role| (role.name().to_owned(), json!(role.nodes())));
            recorder.nemesis(proof::ROLES, Value::Object(roles.collect()))?;
        }

        let observer = Observer::start(&cluster, recorder, &self.cancel).await;
        self.invariants.watch(recorder);
        let mut cluster = self.work(cluster, ops, recorder, &observer).await?;
        self.invariants.stop().await?;
        self.report.leaders = observer.changes.changes();
        drop(observer);
        self.report.failings.ended.extend(cluster.unexpected_exits());
        self.report.failings.stuck.extend(cluster.doubts());
        self.report.notes.extend(cluster.losses());
        self.ending.upgrades = cluster.upgrades(&record.versions).await;
        self.report.notes.extend(cluster.mounted.note_on_syncs());
        self.ending.explanations.splice(..0, std::mem::take(&mut cluster.mounted.losses));
        self.ending.disk_failure = cluster.mounted.failure();
        let left = self.stop(&mut cluster).await.err();
        self.report.notes.extend(left);
        self.ending.left = self.cleanup.finish().await;
        self.report.notes.append(&mut cluster.closing_notes);
        record.binary = binary.await.expect("reading a file does not panic");
        record.write(&self.plan, &self.folder)
    }

    /// The main phase, the heal, and the final reads.
    async fn work(
        &mut self,
        cluster: Cluster,
        ops: &mut dyn Ops,
        recorder: &Arc<Recorder>,
        observer: &Observer,
    ) -> Result<Cluster, Error> {
        let (faults_sender, active_faults) = watch::channel(Vec::new());
        let _ticker = self.ticker(recorder, &observer.leader, active_faults);
        if self.plan.fail_fast {
            ops.check_online(&mut self.online);
        }

        self.progress.phase(Phase::Running);
        let outlive_all_nodes = ops.outlive_all_nodes();
        let system = Arc::clone(&self.system);
        let protocol = system.protocol();
        let reads = self.plan.reads;
        let connect = |node, endpoints: &Endpoints| protocol.client(node, endpoints, reads);
        let mut drive = Drive::of(ops, connect, recorder, cluster.endpoints());
        if self.layout.follows_leader {
            drive.follow(observer.leader.clone());
        }
        if protocol.starts_programs() && !self.warm_up(&mut drive, recorder).await? {
            return Ok(cluster);
        }

        cluster.mounted.settle();
        let limit = Time::default().after(self.plan.time_limit);
        let player = Player {
            nemesis: self.nemesis(limit),
            cluster,
            recorder: Arc::clone(recorder),
            folder: self.folder.clone(),
            leader: observer.leader.clone(),
            progress: Arc::clone(&self.progress),
            active_faults: faults_sender,
            recovery: Recovery::default(),
        };
        // If a contradiction ends the run, faults are healed as usual, which shows their effects.
        let (stop, cancel, runtime) = (CancellationToken::new(), self.cancel.clone(), Handle::current());
        let _stops_when_dropped = stop.clone().drop_guard();
        let stopped = stop.clone();
        let failovers = self.failovers();
        let other_roles = observer.other_roles.clone();
        let play = move || player.play_with(failovers, &other_roles, &runtime, &stopped, &cancel);
        let mut nemesis = tokio::task::spawn_blocking(play);

        let deadline = recorder.schedule_instant(limit);
        let mut failed = None;
        let mut driven = Ok(End::Done);
        tokio::select! {
            end = drive.run_past(deadline, self.online.ending()) => driven = end,
            // The nemesis ends by itself only if it fails.
            ended = &mut nemesis => failed = Some(ended),
        }
        let lasted = recorder.time().since(Time::default());
        self.ending.lasted = lasted;
        stop.cancel();
        self.progress.phase(Phase::Healing);
        let ended = match failed {
            Some(ended) => ended,
            None => nemesis.await,
        };
        let (mut cluster, played) = ended.expect("the nemesis does not panic");
        self.ending.played = played?;
        let driven = driven?;
        match drive.remark_on_pauses() {
            Some(Remark::Doubt(doubt)) => self.ending.doubts.push(doubt),
            Some(Remark::Note(note)) => self.report.notes.push(note),
            _ => {}
        }
        if let Some(sentence) = self.online.found() {
            self.report.notes.push(format!("ended early, after {lasted:.1?}: {sentence}"));
            return Ok(cluster);
        }
        if driven == End::Cancelled || self.cancel.is_cancelled() {
            self.interrupt(format!("interrupted after {lasted:.1?}"));
            return Ok(cluster);
        }
        self.finish(&mut cluster, &mut drive, recorder, outlive_all_nodes).await?;
        Ok(cluster)
    }

    fn interrupt(&mut self, doubt: String) {
        self.ending.interrupted = true;
        self.ending.doubts.push(doubt);
    }

    /// Starts the client programs, and then the clock of the schedule. Returns whether the run can go on.
    async fn warm_up(&mut self, drive: &mut Drive<'_>, recorder: &Recorder) -> Result<bool, Error> {
        drive.warm_up(&self.cancel).await?;
        recorder.start_schedule();
        let counts = recorder.counts();
        let limit = self.layout.timeouts.for_client();
        let is_silent = counts.ok + counts.fail == 0 && recorder.time().since(Time::default()) >= limit;
        if is_silent {
            self.interrupt(format!(
                "no client program answered its first op within {limit:?}; it must flush each line that it prints, and \
                 `timeouts.client` gives it more time to start"
            ));
        }
        Ok(!is_silent)
    }

    fn nemesis(&self, limit: Time) -> Nemesis {
        let roles = self.layout.roles.clone();
        let mut schedule = schedule_of(&self.plan, &*self.system, roles.default_role().nodes().len(), limit);
        if self.overrides.upgrade_to.is_some() && self.plan.schedule.is_none() {
            schedule = with_rolling_restarts(schedule, &self.layout.clients);
        }
        let targets = with_random_moments(self.overrides.targets.clone(), &schedule, &self.plan);
        Nemesis::with_roles(schedule, roles, &targets, self.plan.seed, limit)
    }

    fn failovers(&self) -> Failovers {
        let timeouts = self.layout.timeouts;
        let has_durations = self.plan.schedule.is_some() || self.overrides.keeps_fault_durations;
        let failover = timeouts.failover.filter(|_| self.layout.can_show_failover() && !has_durations);
        Failovers::new(failover.map(|failover| Waiting {
            failover,
            recovery: timeouts.for_recovery(),
            extends_run: !self.overrides.keeps_time_limit,
        }))
    }

    fn ticker(
        &self,
        recorder: &Arc<Recorder>,
        leadership: &watch::Receiver<Leadership>,
        active_faults: watch::Receiver<Vec<String>>,
    ) -> AbortOnDropHandle<()> {
        let (recorder, leadership) = (Arc::clone(recorder), leadership.clone());
        let progress = Arc::clone(&self.progress);
        let is_observed = self.layout.leader == LeaderSource::Observed;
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
