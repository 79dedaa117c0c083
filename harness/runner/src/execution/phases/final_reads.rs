//! The end of a run: the healed cluster [recovers](super::recovery), its nodes agree, and clients read every
//! key once more.

use std::time::{Duration, Instant};

use history::Key;
use nemesis::{Target as _, Time};
use serde_json::{Value, json};
use tokio::task::block_in_place;

use super::Run;
use super::recovery::AFTER_HEAL;
use crate::cluster::Cluster;
use crate::cluster::disks::FailedRecovery;
use crate::cluster::interface::protocol::NoAgreement;
use crate::error::Error;
use crate::execution::doubt::Reason;
use crate::execution::drive::{Drive, End};
use crate::execution::progress::Phase;
use crate::execution::recorder::Recorder;

/// The interval between the built-in comparisons of the nodes' data.
const COMPARE_EVERY: Duration = Duration::from_millis(100);
/// The number of recovery timeouts for which the harness waits while replicas are still catching up.
const MAX_CATCH_UP: u32 = 4;
/// The interval between runs of the system file's `agree` command.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The minimum timeout for the final reads. Long runs get more time.
pub(super) const FINAL_READS: Duration = Duration::from_mins(1);
/// How long after its acknowledgement a write may be missing at every node before it counts as lost.
const MAX_LAG: Duration = Duration::from_secs(5);
/// The pause before missing writes are read for the second time. It doubles with each round.
const FIRST_REREAD_PAUSE: Duration = Duration::from_millis(250);
/// The number of consecutive failed reads after which a node is skipped. One isn't enough, because the first
/// attempt may use a connection that a fault broke.
pub(super) const TRIES_PER_NODE: u32 = 3;

impl Run {
    /// Runs the phases after the heal. If `outlive_all_nodes` is set, also kills and restarts all nodes, and
    /// repeats the final reads.
    pub(super) async fn finish(
        &mut self,
        cluster: &mut Cluster,
        drive: &mut Drive<'_>,
        recorder: &Recorder,
        outlive_all_nodes: bool,
    ) -> Result<(), Error> {
        // Wait for in-flight ops, which remain if a violation ended the main phase early.
        drive.drain(&self.cancel).await?;
        self.recover(cluster, recorder).await?;
        if let Some(FailedRecovery { failure, output }) = cluster.failed_recovery() {
            self.state.failed_recovery = Some(failure);
            self.state.explanations.extend(output);
            return Ok(());
        }

        // Wait for the cluster to serve clients. This returns promptly if the run is cancelled, so check for
        // cancellation afterwards.
        self.prepare_final_reads(cluster, drive, recorder).await?;
        if self.cancel.is_cancelled() {
            return self
                .interrupt_clients("interrupted while the cluster was recovering".to_owned(), recorder);
        }
        self.progress.phase(Phase::FinalReads);
        self.read_all(drive, recorder).await?;
        if outlive_all_nodes && cluster.can_restart_all() && !self.cancel.is_cancelled() {
            restart_all(cluster, recorder)?;
            self.recover(cluster, recorder).await?;
            self.await_agreement(cluster).await;
            self.read_all(drive, recorder).await?;
        }
        self.reread_unsettled_keys(drive, recorder).await?;
        if self.cancel.is_cancelled() {
            return self.interrupt_clients("interrupted during the final reads".to_owned(), recorder);
        }

        // Compare the nodes' data and evaluate the invariants even after an early stop. They can reveal
        // further bugs, which must be reported if `--ignore` matches the first violation.
        if self.record.details.failings.disagreement.is_none() {
            let nodes = cluster.addresses();
            let compared =
                self.cancel.run_until_cancelled(self.plan.system.protocol().disagreement(&nodes)).await;
            self.record.details.failings.disagreement = compared.flatten();
        }
        if let Some(why) = &self.state.unconfirmed_cluster
            && let Some(difference) = self.record.details.failings.disagreement.take()
        {
            let sentence = format!("{why}; otherwise invalid: {difference}");
            self.state.doubts.push(Reason::UnconfirmedCluster.because(sentence));
        }
        self.evaluate_invariants(recorder).await
    }

    /// Waits until the recovered cluster serves clients and its nodes agree.
    async fn prepare_final_reads(
        &mut self,
        cluster: &mut Cluster,
        drive: &mut Drive<'_>,
        recorder: &Recorder,
    ) -> Result<(), Error> {
        let failing = self.cancel.run_until_cancelled(cluster.await_stable_nodes()).await;
        self.state
            .doubts
            .extend(failing.into_iter().flatten().map(|why| Reason::NodeKeepsFailing.because(why)));

        let avoids_writes = self.has_stopped_early && drive.can_read_keys();
        if !avoids_writes {
            self.await_service(cluster, drive, recorder).await?;
        } else if !self.plan.faults.is_empty() {
            // Give a deposed leader time to notice the heal, as `await_service` would have.
            self.pause(AFTER_HEAL).await;
        }

        // Agreement proves that the data is identical only for SQL databases (`isolates`), whose nodes are
        // compared row by row.
        let agree = self.await_agreement(cluster).await && self.plan.system.protocol().isolates();
        if avoids_writes {
            self.await_reads(drive, recorder).await?;
        }
        self.state.agreed_from = agree.then(|| recorder.next_index());
        self.cancel.run_until_cancelled(self.invariants.await_background_work(&*self.progress)).await;
        Ok(())
    }

    /// Sleeps. Returns false if the run is cancelled meanwhile.
    pub(super) async fn pause(&self, duration: Duration) -> bool {
        self.cancel.run_until_cancelled(tokio::time::sleep(duration)).await.is_some()
    }

    /// Evaluates the invariants, unless final reads are missing. An invariant may depend on any of the
    /// application's ops, especially the final ones.
    async fn evaluate_invariants(&mut self, recorder: &Recorder) -> Result<(), Error> {
        let tally = recorder.tally();
        let missing = self.plan.layout.missing_ops(&|f| tally.by_f.contains_key(f));
        self.state.doubts.extend(missing.into_iter().map(|sentence| Reason::TooFewOps.because(sentence)));
        if self.state.misses_final_reads {
            return Ok(());
        }
        match self.cancel.run_until_cancelled(self.invariants.conclude(recorder, &*self.progress)).await {
            Some(concluded) => concluded,
            None => Ok(()),
        }
    }

    /// Waits until all nodes hold the same data, and returns true if they do. Without this wait, a final read
    /// at a lagging replica would look like a lost write.
    async fn await_agreement(&mut self, cluster: &Cluster) -> bool {
        let nodes = cluster.addresses();
        if nodes.len() == 1 && !cluster.has_agree_command() {
            return true;
        }
        // Skip the comparison if the cluster hasn't recovered, which is already reported.
        if !self.record.details.failings.stuck.is_empty() || cluster.breakdown().is_some() {
            return false;
        }

        let limit = cluster.layout.timeouts.for_recovery();
        let deadline = Instant::now() + limit;
        let seconds = limit.as_secs();
        while let Some(Err(why)) = self.cancel.run_until_cancelled(cluster.agrees()).await {
            if Instant::now() >= deadline {
                let sentence = format!("the command `agree` still fails after {seconds} s ({why})");
                self.state.doubts.push(Reason::NoAgreement.because(sentence));
                return false;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        let protocol = self.plan.system.protocol();
        let last_deadline = Instant::now() + limit * MAX_CATCH_UP;
        let mut deadline = Instant::now() + limit;
        let mut last_difference = None;
        while nodes.len() > 1
            && let Some(Err(why)) = self.cancel.run_until_cancelled(protocol.agreement(&nodes)).await
        {
            // A difference that keeps changing shows that a replica is catching up, so give it more time.
            if let NoAgreement::Difference(what) = &why
                && last_difference.replace(what.clone()).is_some_and(|last| last != *what)
            {
                deadline = Instant::now() + limit;
            }
            match why {
                NoAgreement::Difference(what) if Instant::now() >= last_deadline => {
                    let waited = seconds * u64::from(MAX_CATCH_UP);
                    let sentence = format!("the nodes were still catching up after {waited} s: {what}");
                    self.state.doubts.push(Reason::NoRecovery.because(sentence));
                    return false;
                }
                _ if Instant::now() < deadline => tokio::time::sleep(COMPARE_EVERY).await,
                NoAgreement::Difference(what) => {
                    let finding = format!(
                        "the nodes still differ after {seconds} s with no faults or client traffic: {what}"
                    );
                    self.record.details.failings.disagreement = Some(finding);
                    return false;
                }
                NoAgreement::Unreadable(node, why) => {
                    let sentence = format!("{node} could not be compared with the others: {why}");
                    self.state.doubts.push(Reason::NoAgreement.because(sentence));
                    return false;
                }
            }
        }
        !self.cancel.is_cancelled()
    }

    /// Runs the final reads. If any are missing, the verdict can't be *valid*.
    async fn read_all(&mut self, drive: &mut Drive<'_>, recorder: &Recorder) -> Result<(), Error> {
        // Skip the final reads if the run was cancelled, because ops from the cancelled phase may still be in
        // flight.
        if self.cancel.is_cancelled() {
            return Ok(());
        }
        drive.conclude();
        // Scale the timeout with the run's length, because a longer run has more keys to read.
        let limit = FINAL_READS.max(self.state.lasted / 4);
        let end = drive.run(Instant::now() + limit, &self.cancel).await?;
        self.state.misses_final_reads |= end != End::Done || drive.given_up() > 0;
        let missing = match (end, drive.given_up()) {
            (End::Done, 0) | (End::Cancelled, _) => return Ok(()),
            (End::Done, some) => format!("{some} of the final reads never got a response"),
            (End::OutOfTime, _) => format!("the final reads did not finish within {limit:.0?}"),
        };
        let error = recorder
            .with_log(|log| log.latest_error().map(|error| format!("; the last error: {error:.200}")));
        self.state.doubts.push(Reason::FinalReadsMissing.because(missing + &error.unwrap_or_default()));
        Ok(())
    }

    /// Rereads, on every node, the keys whose final reads miss a write. The node that served the read may
    /// just be lagging, and many systems can't tell us whether their replicas have caught up.
    ///
    /// Stops when the writes appear, or after a round that began at least [`MAX_LAG`] after the newest
    /// missing write.
    async fn reread_unsettled_keys(&self, drive: &mut Drive<'_>, recorder: &Recorder) -> Result<(), Error> {
        let mut deadline = None;
        let mut pause = Duration::ZERO;
        let mut last_round = None;
        while !self.cancel.is_cancelled() && deadline.is_none_or(|deadline| Instant::now() < deadline) {
            let (keys, acknowledged): (Vec<Key>, Vec<Duration>) = drive.unsettled_keys().into_iter().unzip();
            // Start the timeout after the first `unsettled_keys` call, which is slow if it must reread the
            // history from disk.
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + FINAL_READS);
            let Some(newest) = acknowledged.into_iter().max() else { break };
            let overdue = recorder.instant(Time::default().after(newest + MAX_LAG));
            if last_round.is_some_and(|began| began >= overdue) {
                break;
            }
            self.pause(pause.min(overdue.saturating_duration_since(Instant::now()))).await;
            pause = FIRST_REREAD_PAUSE.max(pause * 2);
            last_round = Some(Instant::now());
            drive.read_at_every_node(&keys, TRIES_PER_NODE, deadline, &self.cancel).await?;
        }
        Ok(())
    }
}

/// Kills and restarts all nodes, so that only the data on their disks survives.
fn restart_all(cluster: &mut Cluster, recorder: &Recorder) -> Result<(), Error> {
    recorder.nemesis("restart-all", Value::Null)?;
    let nodes = cluster.layout.roles.nodes();
    let killed = block_in_place(|| {
        let killed = cluster.kill(&nodes)?.len();
        cluster.restart(&nodes).map(|_| killed)
    });
    let killed =
        killed.map_err(|source| Error::Machine { what: "killing and restarting all nodes", source })?;
    recorder.nemesis("restart-all", json!({ "killed": killed }))?;
    Ok(())
}
