//! The end of a run: the healed cluster recovers, its nodes agree, and clients read every key once more.

use std::sync::Arc;
use std::time::{Duration, Instant};

use nemesis::{Nodes, Target as _};
use serde_json::{Value, json};
use tokio::task::block_in_place;

use super::Run;
use crate::cluster::Cluster;
use crate::cluster::disks::FailedRecovery;
use crate::cluster::interface::protocol::NoAgreement;
use crate::error::Error;
use crate::execution::coverage::service::Requirement;
use crate::execution::drive::{Drive, End};
use crate::execution::progress::Phase;
use crate::execution::recorder::Recorder;

/// How long clients continue at least after the heal.
const AFTER_HEAL: Duration = Duration::from_millis(500);
/// For how many timeouts of an op clients try to be served at the end: after faults, and in a run without any.
const TIMEOUTS_AFTER_FAULTS: u32 = 15;
const TIMEOUTS_WITHOUT_FAULTS: u32 = 3;
/// How often the nodes are compared until they agree: by the harness, and by a command of the system file.
const COMPARE_EVERY: Duration = Duration::from_millis(100);
const ASK_EVERY: Duration = Duration::from_millis(500);
/// How long the final reads may take.
const FINAL_READS: Duration = Duration::from_mins(1);

impl Run {
    /// All that follows the heal. If `outlive_all_nodes`, the reads are repeated after all nodes were killed.
    pub(super) async fn finish(
        &mut self,
        cluster: &mut Cluster,
        drive: &mut Drive<'_>,
        recorder: &Recorder,
        outlive_all_nodes: bool,
    ) -> Result<(), Error> {
        let system = Arc::clone(&self.system);
        let protocol = system.protocol();
        self.recover(cluster, recorder).await?;
        if let Some(FailedRecovery { sentence, output }) = cluster.failed_recovery() {
            self.ending.finding = Some(sentence);
            self.ending.explanations.extend(output);
            return Ok(());
        }
        let failing = self.cancel.run_until_cancelled(cluster.await_stable_nodes()).await;
        self.ending.doubts.extend(failing.unwrap_or_default());
        self.await_service(drive, recorder).await?;

        // Only the nodes of SQL databases are compared row by row.
        let agree = self.await_agreement(cluster).await && protocol.isolates();
        self.ending.agreed_from = agree.then(|| recorder.next_index());
        self.cancel.run_until_cancelled(self.invariants.await_background_work()).await;
        self.progress.phase(Phase::FinalReads);
        self.read_all(drive).await?;
        if outlive_all_nodes && cluster.can_restart_all() && !self.ending.interrupted {
            restart_all(cluster, recorder)?;
            self.recover(cluster, recorder).await?;
            self.await_agreement(cluster).await;
            self.read_all(drive).await?;
        }
        if self.ending.failings.disagreement.is_none() {
            self.ending.failings.disagreement = protocol.disagreement(&cluster.addresses()).await;
        }
        self.evaluate_invariants(recorder).await
    }

    /// Lets clients continue until the system has shown that it still serves them.
    async fn await_service(&mut self, drive: &mut Drive<'_>, recorder: &Recorder) -> Result<(), Error> {
        let layout = &self.settings.layout;
        let requirement = Requirement {
            faults: self.ending.played.span(),
            closing: recorder.time(),
            nodes: &layout.clients,
            has_plain_refusals: self.system.protocol().starts_programs(),
            login: self.login(),
        };
        let timeouts = layout.timeouts;
        let limit = if requirement.faults.is_some() {
            let to_reconnect = (timeouts.for_op() * TIMEOUTS_AFTER_FAULTS).min(timeouts.for_recovery());
            to_reconnect.max(timeouts.failover.unwrap_or_default())
        } else {
            timeouts.for_op() * TIMEOUTS_WITHOUT_FAULTS
        };
        let deadline = Instant::now() + limit;

        if self.settings.has_faults() {
            drive.go_on();
            drive.run(Instant::now() + AFTER_HEAL, &self.cancel).await?;
        }
        // The report already names nodes that have not recovered.
        if !self.ending.failings.stuck.is_empty() {
            return Ok(());
        }
        let mut gaps = recorder.with_log(|log| requirement.gaps(log));
        while !gaps.is_empty() && Instant::now() < deadline && !self.cancel.is_cancelled() {
            drive.go_on();
            let end = drive.run(Instant::now() + AFTER_HEAL, &self.cancel).await?;
            gaps = recorder.with_log(|log| requirement.gaps(log));
            if end == End::Done {
                break;
            }
        }
        // The first gap is the most general one.
        let gap = gaps.into_iter().find(|gap| gap.is_decisive);
        self.ending.outage = gap.as_ref().filter(|gap| gap.has_errors).map(|gap| gap.sentence.clone());
        self.ending.doubts.extend(gap.map(|gap| gap.sentence));
        Ok(())
    }

    /// An invariant may rely on every op of its application, above all on the final ones.
    async fn evaluate_invariants(&mut self, recorder: &Recorder) -> Result<(), Error> {
        let tally = recorder.tally();
        for (f, op) in self.settings.layout.ops.iter().filter(|(f, _)| !tally.by_f.contains_key(*f)) {
            let mut sources =
                op.sources().map(|(source, path)| format!("`{source}` with `{}`", path.join(".")));
            let why = sources.next().map_or_else(String::new, |first| {
                format!(
                    "; it needs an answer to {}",
                    itertools::join([first].into_iter().chain(sources), " and ")
                )
            });
            self.ending.doubts.push(format!("the op `{f}` was never invoked{why}"));
        }
        if self.ending.interrupted || self.ending.misses_final_reads {
            return Ok(());
        }
        let history = self.folder.file("history.jsonl");
        match self.cancel.run_until_cancelled(self.invariants.conclude(recorder, &history)).await {
            Some(concluded) => concluded,
            None => Ok(()),
        }
    }

    /// Gives the healed cluster time to recover, and records the beginning and the result.
    async fn recover(&mut self, cluster: &mut Cluster, recorder: &Recorder) -> Result<(), Error> {
        recorder.nemesis("await-health", Value::Null)?;
        let limit = cluster.layout.timeouts.for_recovery();
        let failure =
            |source| Error::Machine { what: "restarting nodes after faults of their disks", source };
        let (mut revived, mut repaired) = (Nodes::new(), Nodes::new());
        block_in_place(|| cluster.revive(&mut revived)).map_err(failure)?;
        let missing = loop {
            let Some(missing) = self.cancel.run_until_cancelled(cluster.await_health(limit)).await else {
                return Ok(());
            };
            if block_in_place(|| cluster.revive(&mut revived)).map_err(failure)? {
                continue;
            }
            // A node that detects a flipped bit may refuse to read that file, and keep running.
            let damaged = self.cancel.run_until_cancelled(cluster.damaged_by_flips(&repaired)).await;
            let Some(damaged) = damaged.filter(|nodes| !nodes.is_empty()) else { break missing };
            block_in_place(|| cluster.repair(&damaged)).map_err(failure)?;
            repaired.extend(damaged);
        };
        recorder.nemesis("await-health", json!({ "healthy": missing.is_empty(), "missing": missing }))?;
        if let Some(first) = missing.first() {
            self.ending.explanations.extend(cluster.unfinished_recoveries(&missing));
            let nodes = itertools::join(&missing, " ");
            let refusal = cluster.probes().of(*first).refusal().await;
            let why = refusal.map_or_else(String::new, |why| format!(" ({first}: {why:.300})"));
            let sentence =
                format!("{nodes} did not resume serving clients after the faults were healed{why}");
            self.ending.outage = Some(sentence.clone());
            self.ending.failings.stuck.push(sentence);
        }
        Ok(())
    }

    /// Waits until the nodes agree: a final read at a replica that is behind would look like a lost write.
    /// Returns whether they do.
    async fn await_agreement(&mut self, cluster: &Cluster) -> bool {
        let nodes = cluster.addresses();
        if nodes.len() == 1 && !cluster.has_agree_command() {
            return true;
        }
        // Nodes that have not recovered need not agree, and the report names them already.
        if !self.ending.failings.stuck.is_empty() || cluster.breakdown().is_some() {
            return false;
        }

        let limit = cluster.layout.timeouts.for_recovery();
        let deadline = Instant::now() + limit;
        let seconds = limit.as_secs();
        while let Some(Err(why)) = self.cancel.run_until_cancelled(cluster.agrees()).await {
            if Instant::now() >= deadline {
                self.ending.doubts.push(format!("the command `agree` still fails after {seconds} s ({why})"));
                return false;
            }
            tokio::time::sleep(ASK_EVERY).await;
        }

        let protocol = self.system.protocol();
        let deadline = Instant::now() + limit;
        while nodes.len() > 1
            && let Some(Err(why)) = self.cancel.run_until_cancelled(protocol.agreement(&nodes)).await
        {
            match why {
                _ if Instant::now() < deadline => tokio::time::sleep(COMPARE_EVERY).await,
                NoAgreement::Difference(what) => {
                    let finding = format!(
                        "the nodes still differ after {seconds} s with no faults or client traffic: {what}"
                    );
                    self.ending.failings.disagreement = Some(finding);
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
        let end = drive.run(Instant::now() + FINAL_READS, &self.cancel).await?;
        self.ending.misses_final_reads |= end != End::Done || drive.given_up() > 0;
        match end {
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
}

/// Kills all nodes and starts them again: only what is on their disks is left.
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
