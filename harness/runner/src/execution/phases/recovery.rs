//! The recovery phase: after the last heal, the system has to show that it works again.
//!
//! First every node must pass its readiness check. That check may be as weak as an open port, so then clients
//! continue until every kind of op that worked before has [worked
//! again](crate::execution::coverage::service). They also continue until every node that isn't a standby has
//! served them. Each step may take the whole recovery timeout before it counts as a failure.
//!
//! A command such as a test suite can outlast that timeout, so it also gets a minimum number of attempts.

use std::time::{Duration, Instant};

use itertools::Itertools as _;
use nemesis::{NodeId, Nodes};
use serde_json::{Value, json};
use tokio::task::block_in_place;
use workload::application::Ops;

use super::Run;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::execution::aftermath::restart_error;
use crate::execution::coverage::service::{Cause, ENOUGH_FAILURES, Gap, Instead, Requirement};
use crate::execution::doubt::{ATTEMPTS_WITHOUT_SUCCESS, Reason};
use crate::execution::drive::{Drive, End};
use crate::execution::recorder::{Recorder, Tally};

/// The minimum time for which clients keep running after the heal. It is also the interval at which their
/// results are checked.
pub(super) const AFTER_HEAL: Duration = Duration::from_millis(500);
/// The time for which only one node's clients get ops, if that node has yet to serve them.
const HEAD_START: Duration = Duration::from_secs(1);
/// In a run without faults, clients retry failing ops after the main phase for this many op timeouts.
const TIMEOUTS_WITHOUT_FAULTS: u32 = 3;
/// The time that clients get to reconnect and try every kind of op, as a multiple of the op timeout.
const TIMEOUTS_TO_RECONNECT: u32 = 15;
/// The number of rounds per command after which the timeout applies, even if some op lacks attempts.
const MAX_ROUNDS_PER_COMMAND: usize = 20;

impl Run {
    /// Waits until the nodes of the healed cluster are ready. Records the start and the result of the wait in
    /// the history.
    pub(super) async fn recover(&mut self, cluster: &mut Cluster, recorder: &Recorder) -> Result<(), Error> {
        recorder.nemesis("await-health", Value::Null)?;
        let limit = cluster.layout.timeouts.for_recovery();
        let mut revived = Nodes::new();
        let mut repaired = Nodes::new();
        self.revive(cluster, &mut revived)?;
        let missing = loop {
            // Don't wait if crashes have destroyed the quorum. The verdict is already decided, and the other
            // nodes can't recover.
            if self.ends_at_crash()
                && self.plan.system.protocol().spec().elects_leaders
                && let Some(crashed) = cluster.crashed_quorum()
            {
                break crashed;
            }
            let Some(missing) = self.cancel.run_until_cancelled(cluster.await_health(limit)).await else {
                return Ok(());
            };
            if self.revive(cluster, &mut revived)? {
                continue;
            }
            // Also repair nodes that are still running but report a corrupt file, or have stopped writing
            // after a disk error.
            let damaged = self.cancel.run_until_cancelled(cluster.damaged_by_flips(&repaired)).await;
            let Some(mut damaged) = damaged else { break missing };
            let stalled = &cluster.nodes_stalled_by_disk_errors() - &repaired;
            damaged.extend(self.explain_restarts(stalled.into_iter().filter(|node| missing.contains(node))));
            if damaged.is_empty() {
                break missing;
            }
            block_in_place(|| cluster.repair(&damaged)).map_err(restart_error)?;
            repaired.extend(damaged);
        };
        recorder.nemesis("await-health", json!({ "healthy": missing.is_empty(), "missing": missing }))?;
        let generic = self.state.played.faults.iter().filter(|report| report.fault.kind().is_generic());
        let last_heal = generic.map(|report| report.heal_requested).max();
        if missing.is_empty() && self.record.details.recovery_s.is_none() {
            self.record.details.recovery_s =
                last_heal.map(|healed| recorder.time().since(healed).as_secs_f64());
        }
        self.report_missing_nodes(cluster, &missing, limit).await;
        Ok(())
    }

    /// Starts the nodes that are down because of their disks, except for those in `tried`. Returns true if
    /// there were any.
    fn revive(&mut self, cluster: &mut Cluster, tried: &mut Nodes) -> Result<bool, Error> {
        block_in_place(|| {
            let restarted = self.state.played.follow_disk_faults(cluster)?;
            Ok(cluster.revive(tried).map_err(restart_error)? || !restarted.is_empty())
        })
    }

    /// Tells the user that these nodes needed a restart after a disk error, and returns them.
    fn explain_restarts(&mut self, nodes: impl Iterator<Item = NodeId>) -> Nodes {
        let nodes: Nodes = nodes.collect();
        if !nodes.is_empty() {
            let names = nodes.iter().join(" ");
            let note = format!("the harness restarted {names}, which had stopped writing after a disk error");
            self.record.details.notes.push(note);
        }
        nodes
    }

    async fn report_missing_nodes(&mut self, cluster: &mut Cluster, missing: &[NodeId], limit: Duration) {
        let Some(first) = missing.first() else { return };
        self.state.explanations.extend(cluster.unfinished_recoveries(missing));
        let nodes = missing.iter().join(" ");
        let rejection = cluster.probes().of(*first).rejection().await;
        let rejection = rejection.map(|why| self.plan.layout.secrets.concealed(&why));
        let rejection = rejection.or_else(|| cluster.health_error(*first));
        let why = rejection.map_or_else(String::new, |why| format!(" ({first}: {why:.300})"));

        // Suggest a longer timeout only if one of the nodes is still running.
        let has_waited = missing.iter().any(|node| !cluster.has_ended(*node).unwrap_or(true));
        let wait = if has_waited {
            format!("; the harness waited {} s, so raise --start-timeout to wait longer", limit.as_secs())
        } else {
            String::new()
        };
        let sentence =
            format!("{nodes} did not resume serving clients after the faults were healed{why}{wait}");
        self.record.details.outage = Some(sentence.clone());
        self.state.doubts.push(Reason::NoRecovery.because(&sentence));
        self.record.details.failings.stuck.push(sentence);
        for node in missing {
            self.state.node_failures.extend(cluster.hanging_restart(*node));
            self.state.node_failures.extend(cluster.exit_after_repair(*node));
        }
    }

    /// How long clients keep trying after the main phase, while ops fail.
    pub(super) fn service_limit(&self) -> Duration {
        let timeouts = self.plan.layout.timeouts;
        if self.state.played.span().is_none() {
            return timeouts.for_op() * TIMEOUTS_WITHOUT_FAULTS;
        }
        timeouts.for_recovery().max(timeouts.failover.unwrap_or(self.plan.faults.style().failover_wait()))
    }

    /// Lets clients continue until the system has shown that it still serves them.
    pub(super) async fn await_service(
        &mut self,
        cluster: &mut Cluster,
        drive: &mut Drive<'_>,
        recorder: &Recorder,
    ) -> Result<(), Error> {
        if self.cancel.is_cancelled() {
            return Ok(());
        }
        let layout = self.plan.layout.clone();
        let login = self.login().map(str::to_owned);
        let requirement = Requirement {
            healed: self.state.played.span().map(|(_, healed)| healed),
            closing: recorder.time(),
            nodes: &layout.clients,
            // Clients that follow the leader can't return to a former leader, which is now a replica.
            standbys: if layout.follows_leader { &layout.clients } else { &layout.standbys },
            relays_errors: !layout.ops.is_empty() && layout.roles.as_slice().len() > 1,
            has_plain_rejections: self.plan.system.protocol().spec().starts_programs,
            is_scripted: self.plan.load.script.is_some(),
            is_application: !layout.ops.is_empty(),
            login: login.as_deref(),
        };
        let mut limit = self.service_limit();
        let short_limit = (layout.timeouts.for_op() * TIMEOUTS_TO_RECONNECT).min(limit);
        let mut began = Instant::now();
        let before_heal = if requirement.healed.is_some() { recorder.tally() } else { Tally::default() };
        let max_extra_rounds = layout.repeated_commands().count() * MAX_ROUNDS_PER_COMMAND;

        if !self.plan.faults.is_empty() {
            drive.go_on();
            drive.run(Instant::now() + AFTER_HEAL, &self.cancel).await?;
        }
        // Don't wait for ops to succeed if some nodes haven't recovered, which is already reported.
        if !self.record.details.failings.stuck.is_empty() {
            return Ok(());
        }

        let mut last_failure = began;
        let mut repaired = Nodes::new();
        let mut can_continue = true;
        let mut rounds = 0;
        let gaps = loop {
            // Report nothing after a cancellation, because the system didn't get its full time to recover.
            if self.cancel.is_cancelled() {
                return Ok(());
            }
            // Reset the timeout if a node was just restarted after a disk fault.
            if !block_in_place(|| self.state.played.follow_disk_faults(cluster))?.is_empty() {
                began = Instant::now();
            }
            let mut gaps = recorder.with_log(|log| requirement.gaps(log));
            let replicas = self.replicas(cluster, gaps.iter().filter_map(Gap::unserved_node).collect()).await;
            gaps.retain(|gap| gap.unserved_node().is_none_or(|node| !replicas.contains(&node)));
            let mut wanted = gaps.iter().filter_map(|gap| gap.op.clone()).collect_vec();
            let may_try_more = requirement.can_choose_ops() && began.elapsed() < short_limit;
            let tally = recorder.tally();
            let mut untried = if may_try_more { untried_ops(&layout.ops, &tally) } else { Vec::new() };
            let mut lacks_attempts = false;
            if requirement.can_choose_ops() && rounds < max_extra_rounds {
                let commands = untried_commands(layout.repeated_commands(), &before_heal, &tally);
                lacks_attempts =
                    !commands.is_empty() || gaps.iter().any(|gap| gap.attempts < ENOUGH_FAILURES);
                untried.extend(commands);
            }
            if (gaps.is_empty() && untried.is_empty()) || !can_continue {
                break gaps;
            }

            // Give up after `short_limit` if the only ops still missing are rare ones that the workload
            // hasn't invoked.
            if gaps.iter().any(|gap| gap.is_decisive || gap.cause != Cause::NotInvoked) {
                last_failure = Instant::now();
            } else if last_failure.elapsed() >= short_limit && untried.is_empty() {
                break gaps;
            }
            // A node may still be starting, or its clients may have to wait for a lease, so allow the longer
            // timeout even without faults.
            if gaps.iter().any(needs_long_timeout) {
                limit = limit.max(layout.timeouts.for_recovery());
            }
            if began.elapsed() >= limit && !lacks_attempts {
                let stalled = &cluster.nodes_stalled_by_disk_errors() - &repaired;
                if stalled.is_empty() {
                    break gaps;
                }
                self.explain_restarts(stalled.iter().copied());
                block_in_place(|| cluster.repair(&stalled)).map_err(restart_error)?;
                repaired.extend(stalled);
                began = Instant::now();
            }

            wanted.extend(untried);
            drive.prefer(&wanted);
            // Let the starved nodes take turns, so that a broken node doesn't block a slow one.
            let starved = gaps.iter().filter_map(|gap| gap.starved_node).unique().collect_vec();
            let favored = starved.iter().cycle().nth(rounds).copied();
            rounds += 1;
            can_continue = self.run_round(drive, favored).await? != End::Done;
        };
        self.report_gaps(&gaps, began.elapsed().min(limit), &requirement);
        Ok(())
    }

    /// Lets clients continue for a moment. The clients of `favored` first run alone: without competition, a
    /// slow node accepts a write, but a broken one doesn't.
    async fn run_round(&self, drive: &mut Drive<'_>, favored: Option<NodeId>) -> Result<End, Error> {
        let layout = &self.plan.layout;
        let mut length = AFTER_HEAL;
        match favored {
            // With fewer clients than nodes, this node's only client may have moved on after a timeout.
            Some(node) if self.plan.concurrency() < layout.clients.len() && !layout.follows_leader => {
                drive.talk_to(&Nodes::from([node]));
                drive.go_on();
                drive.run(Instant::now() + HEAD_START, &self.cancel).await?;
                drive.talk_to(&layout.clients);
            }
            Some(node) => {
                drive.give_head_start(node, HEAD_START);
                length += HEAD_START;
            }
            None => {}
        }
        drive.go_on();
        drive.run(Instant::now() + length, &self.cancel).await
    }

    /// Returns the `nodes` that the system file's `leader` check or a SQL database calls replicas. The
    /// other protocols' probes are no use here, because the followers that they report do serve clients.
    fn replicas(&self, cluster: &Cluster, nodes: Nodes) -> impl Future<Output = Nodes> + use<> {
        let layout = &self.plan.layout;
        let has_leader_check =
            layout.needs_leader && layout.clients.is_subset(layout.roles.default_role().nodes());
        let can_tell = has_leader_check || self.plan.system.protocol().isolates();
        let asked = if can_tell && !nodes.is_empty() { layout.clients.clone() } else { Nodes::new() };
        let probes = cluster.probes().only(&asked);
        async move {
            let statuses = probes.statuses().await;
            // If no node is the leader, failing the check doesn't make a node a replica.
            if statuses.iter().all(|(_, status)| status.leader == 0) {
                return Nodes::new();
            }
            let followers = statuses.into_iter().filter(|(_, status)| status.leader == 0);
            followers.map(|(node, _)| node).filter(|node| nodes.contains(node)).collect()
        }
    }

    fn report_gaps(&mut self, gaps: &[Gap], waited: Duration, requirement: &Requirement<'_>) {
        let has_had_faults = requirement.healed.is_some();
        // Report only the first gap that affects the verdict. Gaps are ordered from general to specific, so
        // the first usually explains the rest.
        let Some(gap) = gaps.iter().find(|gap| gap.is_decisive) else {
            if has_had_faults && !gaps.is_empty() {
                let subjects = gaps.iter().map(|gap| &gap.subject).unique().join(", ");
                self.record
                    .details
                    .coverage_notes
                    .push(format!("not tested after the last fault: {subjects}"));
            }
            return;
        };
        let has_long_timeout = has_had_faults || needs_long_timeout(gap);
        let mut sentence =
            gap.sentence(waited, if has_long_timeout { "--start-timeout" } else { "--op-timeout" });
        let may_be_standby =
            matches!(gap.cause, Cause::NeverServed(_, Instead::Fails | Instead::RejectsWrites));
        if may_be_standby && self.plan.system.spec().is_user_defined() {
            sentence += &standby_hint(gaps, requirement.standbys);
        }
        let reason = match gap.cause {
            Cause::NotInvoked | Cause::FewErrors => Reason::TooFewOps,
            // A fixed list of ops may end before a healthy node has had its chance.
            Cause::NeverServed(..) if requirement.is_scripted => Reason::TooFewOps,
            Cause::NeverServed(_, Instead::Fails | Instead::GrantsLocksLate) => Reason::NodeNeverServed,
            Cause::Rejections => Reason::OnlyRejections,
            Cause::RejectionsAtNode | Cause::NeverServed(_, Instead::RejectsWrites) => {
                Reason::NodeRejectsWrites
            }
            Cause::Errors => {
                self.record.details.outage = Some(sentence.clone());
                Reason::NoRecovery
            }
        };
        self.state.doubts.push(reason.because(sentence));
    }
}

fn needs_long_timeout(gap: &Gap) -> bool {
    gap.starved_node.is_some() || gap.unserved_node().is_some()
}

/// Says how to exempt the nodes that never served. `declared` are the system file's current standbys.
fn standby_hint(gaps: &[Gap], declared: &Nodes) -> String {
    let unserved: Nodes = gaps.iter().filter(|gap| gap.is_decisive).filter_map(Gap::unserved_node).collect();
    let list = unserved.union(declared).map(|node| format!("\"{node}\"")).join(", ");
    let nodes = unserved.iter().join(" and ");
    format!("; if {nodes} should not serve clients, set `standbys = [{list}]` in the system file")
}

/// Returns the ops of an application that have never succeeded, but were tried too rarely to call them
/// broken.
fn untried_ops(ops: &Ops, tally: &Tally) -> Vec<String> {
    let is_untried = |name: &String| {
        let counts = tally.by_f.get(name).copied().unwrap_or_default();
        counts.ok == 0 && counts.fail + counts.info < ATTEMPTS_WITHOUT_SUCCESS
    };
    let chosen_by_clients = ops.iter().filter(|(_, op)| op.weight > 0 && !op.is_login);
    chosen_by_clients.map(|(name, _)| name.clone()).filter(is_untried).collect()
}

/// Returns the commands that have never succeeded, and have failed only a few times since `earlier`.
fn untried_commands<'a>(
    commands: impl Iterator<Item = &'a String>,
    earlier: &Tally,
    now: &Tally,
) -> Vec<String> {
    let is_untried = |name: &&String| {
        let [earlier, now] = [earlier, now].map(|tally| tally.by_f.get(*name).copied().unwrap_or_default());
        now.ok == 0 && now.info - earlier.info < ENOUGH_FAILURES
    };
    commands.filter(is_untried).cloned().collect()
}

#[cfg(test)]
mod tests {
    use workload::application::OpSpec;

    use super::*;
    use crate::execution::recorder::Counts;

    #[test]
    fn rare_op_is_tried_until_it_succeeds_or_is_known_to_fail() {
        let mut ops = Ops::new();
        let mut tally = Tally::default();
        for (name, weight, ok, info) in [
            ("works", 1, 1, 3),
            ("broken", 1, 0, 10),
            ("failed", 1, 0, 9),
            ("never", 1, 0, 0),
            ("final", 0, 0, 0),
        ] {
            ops.insert(name.to_owned(), OpSpec { weight, ..OpSpec::default() });
            if ok + info > 0 {
                tally.by_f.insert(name.to_owned(), Counts { ok, fail: 0, info });
            }
        }
        assert_eq!(untried_ops(&ops, &tally), ["failed", "never"]);
    }

    #[test]
    fn failures_during_faults_do_not_use_up_the_attempts_of_a_command() {
        let tally = |counts: [(u64, u64); 3]| {
            let names = ["broken", "unlucky", "works"].map(str::to_owned);
            let counts = counts.map(|(ok, info)| Counts { ok, fail: 0, info });
            Tally { by_f: names.into_iter().zip(counts).collect(), ..Tally::default() }
        };
        let earlier = tally([(0, 1), (0, 20), (1, 0)]);
        let now = tally([(0, 4), (0, 22), (1, 0)]);
        assert_eq!(untried_commands(now.by_f.keys(), &earlier, &now), ["unlucky"]);
    }
}
