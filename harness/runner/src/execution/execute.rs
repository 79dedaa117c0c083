//! The course of a run, from the first process to the verdict.
//!
//! ```text
//! start all nodes ─ wait until each serves
//! create what clients need                   the time of the history begins after that
//! clients and faults are active              until the time limit
//! heal all faults ─ wait until each serves   with a deadline: TCP and elections need a moment
//! clients continue for half a second         only a later write shows that the system works again
//! wait until the nodes agree                 with a deadline: replicas need a moment
//! read every key once more                   some workloads: kill all nodes, start them, read again
//! clean up ─ stop all nodes ─ check the history
//! ```
//!
//! A verdict is *valid* only if the run could have found something: if faults were requested, one must have had
//! an effect; if a kind of op was invoked ten times, one must have succeeded; no node may have ended by itself;
//! the cluster must have recovered after the heal; and every final read must have been answered. The history
//! itself must [be able to show a violation](checker::proof). Otherwise a history without a contradiction is
//! *unknown*, with the reason, and so is one of a workload without a checker. A contradiction is *invalid*
//! whatever else went wrong. So are a response with data that no client wrote, and nodes that hold different
//! data at the same revision at the end, or that all serve and never agree.
//!
//! If one kind of fault had no effect and others had, the verdict stays as it is, and the report names that
//! kind.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use checker::Verdict;
use futures_util::future::BoxFuture;
use nemesis::{Nemesis, Target as _, Time, ids};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::block_in_place;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::again::Commands;
use crate::cluster::Cluster;
use crate::cluster::leaders::Leaders;
use crate::drive::{Drive, End};
use crate::error::Error;
use crate::execution::conclude::{Ending, conclude};
use crate::execution::online_check::OnlineCheck;
use crate::execution::ops::{Ops, ops_of};
use crate::execution::run_record::{RunRecord, fingerprint, resolved, table};
use crate::execution::schedule::schedule_of;
use crate::folder::Folder;
use crate::plan::Plan;
use crate::play::{Player, Recovery};
use crate::probe::Leadership;
use crate::progress::{Live, Phase, Progress};
use crate::protocol::NoAgreement;
use crate::recorder::Recorder;
use crate::report::{Check, Program, Report, Sent};
use crate::system::addresses::Endpoints;
use crate::system::interface::System;
use crate::system::programs::is_file;

/// How long it may take to create what clients need.
const PREPARATION: Duration = Duration::from_mins(2);
/// How long a healed cluster may take to serve clients again.
const RECOVERY: Duration = Duration::from_secs(30);
/// How long clients continue after the heal.
const AFTER_HEAL: Duration = Duration::from_millis(500);
/// How long the nodes may take to agree, and how often they are compared meanwhile.
const AGREEMENT: Duration = Duration::from_secs(30);
const COMPARE_EVERY: Duration = Duration::from_millis(100);
/// How long the final reads may take.
const FINAL_READS: Duration = Duration::from_mins(1);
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
    // Boxed, since an `async fn` is compiled again in each crate that awaits it.
    Box::pin(start(plan, progress, cancel))
}

async fn start(plan: Plan, progress: Arc<dyn Progress>, cancel: CancellationToken) -> Result<Report, Error> {
    let system = plan.check()?;
    let folder = Folder::create(&plan, &*system, SystemTime::now())?;
    let is_empty = plan.schedule.as_ref().is_some_and(|schedule| schedule.last().is_none());
    let report = Report {
        notes: is_empty.then(|| "the schedule has no faults".to_owned()).into_iter().collect(),
        program: Program { system: system.name().to_owned(), ..Program::default() },
        seed: plan.seed,
        folder: folder.path().to_owned(),
        commands: Commands::of(&plan, folder.path()),
        ..Report::default()
    };
    let plan = plan.settled(&*system);
    progress.begun(plan.seed, folder.path());
    let online = OnlineCheck::new(cancel.child_token());
    Run { system, plan, folder, progress, cancel, online, report, ending: Ending::default() }
        .carry_out()
        .await
}

/// A run under way.
struct Run {
    system: Arc<dyn System>,
    plan: Plan,
    folder: Folder,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
    /// Ends the run early if it finds a violation.
    online: OnlineCheck,
    report: Report,
    ending: Ending,
}

impl Run {
    async fn carry_out(mut self) -> Result<Report, Error> {
        let mut record = RunRecord::default();
        record.write(&self.plan, &self.folder)?;
        self.progress.phase(Phase::Starting);
        let mut cluster = tokio::select! {
            started = Cluster::start(Arc::clone(&self.system), &self.plan, &self.folder) => Some(started?),
            () = self.cancel.cancelled() => None,
        };
        if let Some(cluster) = &mut cluster {
            record.nodes = table(cluster);
            record.write(&self.plan, &self.folder)?;
            if let Some(Err(error)) = self.cancel.run_until_cancelled(self.prepare(cluster)).await {
                if let Err(left) = self.stop(cluster).await {
                    tracing::warn!("{left}");
                }
                return Err(error);
            }
        }
        let recorder = Arc::new(Recorder::without_copy(self.folder.create_file("history.jsonl")?));
        let mut ops = ops_of(&self.plan, &recorder);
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
        conclude(self.report, &self.plan, &self.folder, &recorder, self.ending, checked)
    }

    /// Creates what clients need, and refuses a cluster that cannot be tested.
    async fn prepare(&self, cluster: &Cluster) -> Result<(), Error> {
        let (protocol, nodes) = (self.system.protocol(), cluster.addresses());
        let prepared = timeout(PREPARATION, protocol.prepare(&nodes)).await;
        if let Err(why) = prepared.unwrap_or_else(|_| Err(format!("timed out after {PREPARATION:?}"))) {
            let error = Error::Machine { what: "creating the tables", source: io::Error::other(why) };
            return Err(if self.system.is_user_defined() {
                Error::OwnSystem(Box::new(error))
            } else {
                error
            });
        }
        match protocol.obstacle(&nodes, &self.plan).await {
            Some(obstacle) => Err(Error::Plan(obstacle)),
            None => Ok(()),
        }
    }

    /// Removes what would outlive the run, and stops the nodes. The error says what is left.
    async fn stop(&self, cluster: &mut Cluster) -> Result<(), String> {
        self.progress.phase(Phase::Stopping);
        let cleaned = self.system.protocol().clean_up(&cluster.addresses(), self.folder.path()).await;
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
        let program = cluster.table().next().map(|node| self.system.program(node.launch));
        self.report.program.path = if is_file(&self.plan.system) {
            Some(PathBuf::from(&self.plan.system))
        } else {
            program.as_deref().map(resolved)
        };
        let binary = tokio::task::spawn_blocking(move || program.map(|path| fingerprint(&path)));

        let (changes, leadership) = watch::channel(Leadership::default());
        let probes = cluster.probes();
        record.versions =
            probes.statuses().await.into_iter().map(|(node, status)| (node, status.version)).collect();
        self.report.program.version =
            record.versions.values().next().cloned().filter(|_| self.system.reports_own_version());
        let _watch = AbortOnDropHandle::new(tokio::spawn(probes.watch(changes)));
        let clock = Arc::clone(recorder);
        let leaders = Leaders::record(leadership.clone(), move || clock.time());

        let mut cluster = self.work(cluster, ops, recorder, &leadership).await?;
        self.report.leaders = leaders.changes();
        self.ending.leader_changes = leadership.borrow().changes;
        self.report.failings.ended.extend(cluster.unexpected_exits());
        self.report.failings.stuck.extend(cluster.doubts());
        self.report.notes.extend(cluster.losses());
        let left = self.stop(&mut cluster).await.err();
        self.report.notes.extend(left);
        self.report.notes.append(&mut cluster.network_notes);
        record.binary = binary.await.expect("reading a file does not panic");
        record.write(&self.plan, &self.folder)
    }

    /// The main phase, the heal, and the final reads.
    async fn work(
        &mut self,
        cluster: Cluster,
        ops: &mut dyn Ops,
        recorder: &Arc<Recorder>,
        leadership: &watch::Receiver<Leadership>,
    ) -> Result<Cluster, Error> {
        let limit = Time::default().after(self.plan.time_limit);
        let nodes = cluster.endpoints();
        let (faults_sender, active_faults) = watch::channel(Vec::new());
        let _ticker = self.ticker(recorder, leadership, active_faults);
        let player = Player {
            nemesis: self.nemesis(limit),
            cluster,
            recorder: Arc::clone(recorder),
            folder: self.folder.clone(),
            leader: leadership.clone(),
            progress: Arc::clone(&self.progress),
            active_faults: faults_sender,
            recovery: Recovery::default(),
        };
        if self.plan.fail_fast {
            ops.check_online(&mut self.online);
        }
        // If a contradiction ends the run, faults are healed as usual, which shows their effects.
        let (stop, cancel, runtime) = (CancellationToken::new(), self.cancel.clone(), Handle::current());
        let _stops_when_dropped = stop.clone().drop_guard();
        let stopped = stop.clone();
        let mut nemesis = tokio::task::spawn_blocking(move || player.play(&runtime, &stopped, &cancel));

        self.progress.phase(Phase::Running);
        let outlive_all_nodes = ops.outlive_all_nodes();
        let system = Arc::clone(&self.system);
        let protocol = system.protocol();
        let reads = self.plan.reads;
        let connect = |node, endpoints: &Endpoints| protocol.client(node, endpoints, reads);
        let mut drive = Drive::of(ops, connect, recorder, nodes);
        let deadline = recorder.instant(limit);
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
        if drive.stood_still > 0 {
            let times = drive.stood_still;
            self.report.notes.push(format!(
                "clients were paused {times} times for 0.5 to 2 s while holding a lock; a lock that can \
                     expire during a pause needs --fencing"
            ));
        }
        if let Some(sentence) = self.online.found() {
            self.report.notes.push(format!("ended early, after {lasted:.1?}: {sentence}"));
            return Ok(cluster);
        }
        if driven == End::Cancelled || self.cancel.is_cancelled() {
            self.interrupt(format!("interrupted after {lasted:.1?}"));
            return Ok(cluster);
        }
        self.recover(&mut cluster, recorder).await?;
        if !self.plan.faults().is_empty() {
            // Reads alone do not show that the system works again.
            drive.go_on();
            drive.run(Instant::now() + AFTER_HEAL, &self.cancel).await?;
        }

        // Only the nodes of SQL databases are compared row by row.
        let agree = self.await_agreement(&cluster).await && protocol.isolates();
        self.ending.agreed_from = agree.then(|| recorder.next_index());
        self.progress.phase(Phase::FinalReads);
        self.read_all(&mut drive).await?;
        if outlive_all_nodes && !self.system.loses_data() && !self.ending.interrupted {
            restart_all(&mut cluster, recorder)?;
            self.recover(&mut cluster, recorder).await?;
            self.await_agreement(&cluster).await;
            self.read_all(&mut drive).await?;
        }
        if self.report.failings.disagreement.is_none() {
            self.report.failings.disagreement = protocol.disagreement(&cluster.addresses()).await;
        }
        Ok(cluster)
    }

    /// Waits until the nodes agree: a final read at a replica that is behind would look like a lost write.
    /// Returns whether they do.
    async fn await_agreement(&mut self, cluster: &Cluster) -> bool {
        let (nodes, deadline) = (cluster.addresses(), Instant::now() + AGREEMENT);
        // Nodes that have not recovered need not agree, and the report names them already.
        if nodes.len() == 1 || !self.report.failings.stuck.is_empty() || cluster.breakdown().is_some() {
            return nodes.len() == 1;
        }
        let protocol = self.system.protocol();
        let seconds = AGREEMENT.as_secs();
        while let Some(Err(why)) = self.cancel.run_until_cancelled(protocol.agreement(&nodes)).await {
            match why {
                _ if Instant::now() < deadline => tokio::time::sleep(COMPARE_EVERY).await,
                NoAgreement::Difference(what) => {
                    let finding = format!(
                        "the nodes still differ after {seconds} s with no faults or client traffic: {what}"
                    );
                    self.report.failings.disagreement = Some(finding);
                    return false;
                }
                NoAgreement::Unreadable(node, why) => {
                    self.ending.doubts.push(format!("{node} could not be compared with the others: {why}"));
                    return false;
                }
            }
        }
        !self.cancel.is_cancelled()
    }

    /// The final reads.
    async fn read_all(&mut self, drive: &mut Drive<'_>) -> Result<(), Error> {
        drive.conclude();
        match drive.run(Instant::now() + FINAL_READS, &self.cancel).await? {
            End::Done => match drive.given_up() {
                0 => {}
                some => self.ending.doubts.push(format!("{some} of the final reads were never answered")),
            },
            End::OutOfTime => {
                self.ending.doubts.push(format!("the final reads did not finish within {FINAL_READS:?}"));
            }
            End::Cancelled => self.interrupt("interrupted during the final reads".to_owned()),
        }
        Ok(())
    }

    fn interrupt(&mut self, doubt: String) {
        self.ending.interrupted = true;
        self.ending.doubts.push(doubt);
    }

    fn nemesis(&self, limit: Time) -> Nemesis {
        let schedule = schedule_of(&self.plan, &*self.system, limit);
        Nemesis::new(schedule, ids::cluster(self.plan.nodes), self.plan.seed, limit)
    }

    /// Gives the healed cluster time to recover, and records the beginning and the result.
    async fn recover(&mut self, cluster: &mut Cluster, recorder: &Recorder) -> Result<(), Error> {
        recorder.nemesis("await-health", Value::Null)?;
        let missing = tokio::select! {
            missing = cluster.await_health(RECOVERY) => missing,
            () = self.cancel.cancelled() => return Ok(()),
        };
        recorder.nemesis("await-health", json!({ "healthy": missing.is_empty(), "missing": missing }))?;
        if !missing.is_empty() {
            let nodes = itertools::join(&missing, " ");
            self.report
                .failings
                .stuck
                .push(format!("{nodes} did not resume serving clients after the faults were healed"));
        }
        Ok(())
    }

    fn ticker(
        &self,
        recorder: &Arc<Recorder>,
        leadership: &watch::Receiver<Leadership>,
        active_faults: watch::Receiver<Vec<String>>,
    ) -> AbortOnDropHandle<()> {
        let (recorder, leadership) = (Arc::clone(recorder), leadership.clone());
        let progress = Arc::clone(&self.progress);
        AbortOnDropHandle::new(tokio::spawn(async move {
            let mut tick = tokio::time::interval(TICK);
            loop {
                tick.tick().await;
                let time = recorder.time().since(Time::default());
                let (faults, leader) = (active_faults.borrow().clone(), leadership.borrow().leader);
                progress.tick(&Live { time, counts: recorder.counts(), faults, leader });
            }
        }))
    }
}

/// Kills all nodes and starts them again: only what is on their disks is left.
fn restart_all(cluster: &mut Cluster, recorder: &Recorder) -> Result<(), Error> {
    recorder.nemesis("restart-all", Value::Null)?;
    let nodes = cluster.addresses().into_keys().collect();
    let killed = block_in_place(|| {
        let killed = cluster.kill(&nodes)?.len();
        cluster.restart(&nodes).map(|_| killed)
    });
    let killed =
        killed.map_err(|source| Error::Machine { what: "killing and restarting all nodes", source })?;
    recorder.nemesis("restart-all", json!({ "killed": killed }))?;
    Ok(())
}
