//! Decides the verdict of a run from its findings and doubts. A *doubt* is a reason why the run is
//! inconclusive, for example that no fault had an effect.
//!
//! A violation makes a run *invalid*, unless the harness itself failed or the system was allowed to lose its
//! data. Without a violation, any doubt makes it *unknown*. A crash or a hang doesn't contradict the history.
//! It is reported as a finding, but only makes the run *unknown*, unless the user passes `--fail-on-crash`.

use std::time::Duration;

use checker::{Circumstances, Diagnosis, Verdict, Why};
use history::{History, Untyped};
use itertools::Itertools as _;
use nemesis::{Roles, Time};
use report::RunVerdict::{Invalid, Unknown, Valid};
use report::{Finding, Kind, Naming};
use system_file::OutputPatterns;
use workload::application::{self, Ruling};

use super::Observed;
use super::findings::Timeline;
use super::invariants::Invariants;
use crate::cluster::plan::Plan;
use crate::execution::doubt::{ATTEMPTS_WITHOUT_SUCCESS, Doubt, Reason};
use crate::execution::final_check::Checked;
use crate::execution::findings::{Check, Untested};
use crate::execution::outcome::RunState;
use crate::execution::play::{untested, without_effect};
use crate::execution::recorder::{Recorder, Tally};
use crate::execution::required_faults::RequiredFault;
use crate::logs::{Growth, LogReport};
use crate::settings::layout::Layout;

const FAILURE_HINT: &str = "this alone doesn't make a run invalid; add --fail-on-crash if it should";
/// The name of the finding for a stalled election.
const NO_LEADER: &str = "no leader was elected";
/// The checkers whose rules hold even if a node hangs forever. The others expect progress, for example that
/// replicas converge, messages are redelivered or leases expire.
const SAFETY_CHECKERS: &[&str] = &[
    "bank",
    "cas-register",
    "counter",
    "events",
    "lock",
    "projection",
    "register",
    "sessions",
    "set",
    "transactions",
    "unique-ids",
    "watch",
    // This check only uses reads from after the nodes were seen to agree.
    Check::DURABILITY,
];

/// The settings and observations from which a run's verdict is decided.
pub(super) struct Facts<'a> {
    pub(super) plan: &'a Plan,
    pub(super) observed: &'a Observed,
    pub(super) state: &'a RunState,
    pub(super) checked: &'a Checked,
    pub(super) recorder: &'a Recorder,
    pub(super) tally: &'a Tally,
    pub(super) output: &'a [Growth],
}

/// The verdict of a run, and its reasons.
pub(super) struct Judgment {
    pub(super) verdict: report::RunVerdict,
    pub(super) reason: Option<String>,
    /// One finding per signature, the most serious first.
    pub(super) findings: Vec<Finding>,
    pub(super) doubts: Vec<Finding>,
    pub(super) untested: Vec<Untested>,
    /// For an invalid run, the messages that would otherwise have made it unknown. They are shown as notes,
    /// because they may help to explain the violation.
    pub(super) unused_doubts: Vec<String>,
    pub(super) checker_gave_up: bool,
    /// The diagnosis of the first violation that a checker found.
    pub(super) diagnosis: Option<Diagnosis>,
}

impl Facts<'_> {
    pub(super) fn judge(&self, history: &History<Untyped<'_>, ()>) -> Judgment {
        let Facts { observed, state, checked, .. } = *self;
        let names = self.plan.names();
        let timeline = Timeline {
            played: &state.played,
            origin: self.recorder.instant(Time::default()),
            circumstances: Circumstances::new(history, Some(&self.observed.leadership), &names),
            names,
        };
        let (mut contradictions, diagnosis) = self.contradictions(history, &timeline);
        let untested = self.untested();
        let mut doubts = self.doubts(&untested, !contradictions.is_empty());

        // An in-memory system may lose its data when all replicas are killed, so the checkers' violations
        // then only make the run unknown. An invalid response or a log finding still makes it invalid.
        if let Some((exemption, _)) = &state.played.exemption
            && let Some(first) = contradictions.first()
            && checked.is_exempt
        {
            let sentence = format!("{exemption}; otherwise invalid: {}", self.reason_for(first));
            doubts.insert(0, Reason::LossAllowed.because(sentence));
            contradictions.clear();
        }
        if let (Some(why), Some(first)) = (&state.unconfirmed_cluster, contradictions.first()) {
            let sentence = format!("{why}; otherwise invalid: {}", self.reason_for(first));
            doubts.insert(0, Reason::UnconfirmedCluster.because(sentence));
            contradictions.clear();
        }
        let of_responses = self.recorder.findings().into_iter().map(|finding| {
            let time = Duration::from_millis(finding.at_millis.unwrap_or_default());
            timeline.placed_at(finding, time)
        });
        let mut findings = of_responses.chain(contradictions).collect_vec();
        findings.extend(self.violations_of_nodes(&timeline));

        // Set `checker_gave_up` only if the checker's time or memory limit is the sole reason for an unknown
        // verdict.
        let undecided = undecided(&checked.checks);
        let has_only_given_up =
            doubts.is_empty() && observed.failings.ended.is_empty() && !checked.checks.is_empty();
        let checker_gave_up = undecided.is_some() && has_only_given_up && findings.is_empty();
        doubts.extend(undecided);

        // If the harness's own disk or tracer failed, the nodes are not to blame. Discard all findings and
        // return unknown.
        if let Some(why) = self.discount_own_failures(&mut findings) {
            let doubts = vec![Reason::HarnessFailed.because(why).into()];
            let reason = Some(why.clone());
            let (findings, unused_doubts) = Default::default();
            return Judgment {
                verdict: Unknown,
                reason,
                findings,
                doubts,
                untested,
                unused_doubts,
                checker_gave_up: false,
                diagnosis,
            };
        }

        let mut failures = self.failures_of_nodes(&timeline);
        let decisive = match findings.first() {
            Some(violation) => Some(self.reason_for(violation)),
            None if self.plan.checks.fails_on_crash => {
                failures.first().map(|failure| failure.sentence.clone())
            }
            None => None,
        };
        let mut sentences = observed.failings.ended.clone();
        sentences.extend(doubts.iter().map(|doubt| doubt.sentence.clone()));
        let (verdict, reason) = match decisive {
            Some(sentence) => (Invalid, Some(sentence)),
            None if sentences.is_empty() => (Valid, None),
            None => (Unknown, Some(sentences.iter().unique().join("; "))),
        };
        sentences.retain(|sentence| verdict == Invalid && Some(sentence) != reason.as_ref());

        // If a node is down, drop the doubts that follow from the outage, such as failed final reads. Keep
        // all other doubts, so that a user who ignores the crash still sees them.
        if failures.iter().any(|failure| failure.signature != NO_LEADER) || state.failed_recovery.is_some() {
            doubts.retain(|doubt| !doubt.reason.follows_from_outage());
        }
        if self.stalled_election().is_some() {
            doubts.retain(|doubt| !matches!(doubt.reason, Reason::NoFailover));
        }
        if verdict == Unknown {
            for synopsis in failures.iter_mut().filter_map(|failure| failure.synopsis.as_mut()) {
                synopsis.hint = Some(FAILURE_HINT.to_owned());
            }
        }
        findings.extend(failures);
        for finding in &mut findings {
            timeline.name_precondition(finding, self.plan.disks.faulty.rules.names);
        }
        Judgment {
            verdict,
            reason,
            findings: merge_duplicates(findings, self.plan.layout.roles()),
            doubts: doubts.into_iter().map(Finding::from).collect(),
            untested,
            unused_doubts: sentences,
            checker_gave_up,
            diagnosis,
        }
    }

    /// Removes the violations that a suspected hang may explain. Returns the failure of the harness that
    /// makes the run unknown, if there is one.
    fn discount_own_failures(&self, findings: &mut Vec<Finding>) -> Option<&String> {
        let RunState { own_failure, suspected_hang, .. } = self.state;
        if own_failure.is_some() || suspected_hang.is_none() {
            return own_failure.as_ref();
        }
        // A hung node can cause errors on other nodes, or leave work undone that a checker expects. It can't
        // justify a safety violation, such as a stale read.
        let checks = &self.checked.checks;
        let is_safety_check = |index: usize| SAFETY_CHECKERS.contains(&checks[index].name.as_str());
        findings.retain(|finding| finding.check.is_some_and(is_safety_check));
        if findings.is_empty() { suspected_hang.as_ref() } else { None }
    }

    /// Returns the sentence that explains an invalid verdict: the description of the checker's counterexample
    /// if there is one, or else the finding's own sentence.
    fn reason_for(&self, finding: &Finding) -> String {
        match finding.check.map(|index| &self.checked.checks[index].verdict) {
            Some(Verdict::Invalid { witness }) => witness.sentence.clone(),
            _ => finding.sentence.clone(),
        }
    }

    /// Returns the violations that the checkers found, and the diagnosis of the first failed check.
    fn contradictions(
        &self,
        history: &History<Untyped<'_>, ()>,
        timeline: &Timeline<'_>,
    ) -> (Vec<Finding>, Option<Diagnosis>) {
        let Checked { checks, invariants, totals, .. } = self.checked;
        let leadership = Some(&self.observed.leadership);
        let mut findings = Vec::new();
        let mut first_diagnosis = None;
        for (index, check) in checks.iter().enumerate() {
            let Verdict::Invalid { witness } = &check.verdict else { continue };
            let mut assessment = self.checked.assessment(index);
            assessment.names = timeline.names.clone();
            let diagnosis = Diagnosis::with_totals(history, &assessment, leadership, totals.as_ref());
            let diagnosis = diagnosis.expect("the check is invalid");
            if check.name == application::NAME {
                let queries = &self.state.queries;
                let invariants = Invariants {
                    results: invariants,
                    queries,
                    check: index,
                    witness,
                    layout: &self.plan.layout,
                    output: self.output,
                };
                findings.extend(timeline.of_invariants(&invariants, history));
            } else {
                let of_check = timeline.of_contradiction(check, &diagnosis);
                findings
                    .extend(of_check.into_iter().map(|finding| Finding { check: Some(index), ..finding }));
            }
            first_diagnosis.get_or_insert(diagnosis);
        }
        (findings, first_diagnosis)
    }

    /// Returns the violations that were observed on the nodes rather than in the history: a failed recovery,
    /// diverged replicas, and log lines that match `output.findings`.
    fn violations_of_nodes(&self, timeline: &Timeline<'_>) -> Vec<Finding> {
        let failed_recovery = self.state.failed_recovery.clone().map(|failure| timeline.of_node(failure));
        let disagreement = self.observed.failings.disagreement.as_ref().map(|sentence| {
            timeline.placed_at(Finding::new(Kind::Invariant, "nodes differ", sentence), self.end())
        });
        failed_recovery.into_iter().chain(disagreement).chain(timeline.of_logs(&self.observed.logs)).collect()
    }

    /// Returns findings for crashes, failed restarts and a stalled election. An outage is included only if no
    /// node failed.
    fn failures_of_nodes(&self, timeline: &Timeline<'_>) -> Vec<Finding> {
        let RunState { node_failures, failed_recovery, .. } = self.state;
        let Observed { outage, harness_failure, .. } = self.observed;
        // Report no node failures if one of the harness's own links or disks failed, because the system under
        // test is not to blame.
        if harness_failure.is_some() {
            return Vec::new();
        }
        let stalled = self.stalled_election().into_iter().map(|(time, sentence)| {
            let finding = Finding::new(Kind::Liveness, NO_LEADER, sentence);
            timeline.placed_at(finding, time.since(Time::default()))
        });
        // If a node is down, report its failure instead of the resulting outage.
        if !node_failures.is_empty() || failed_recovery.is_some() {
            return node_failures
                .iter()
                .map(|failure| timeline.of_node(failure.clone()))
                .chain(stalled)
                .collect();
        }
        let outage = outage
            .iter()
            .map(|sentence| Finding::new(Kind::Liveness, "the cluster did not recover", sentence));
        stalled.chain(outage.map(|finding| timeline.placed_at(finding, self.end()))).collect()
    }

    /// Returns the stalled election, unless a crash or a failure of the harness may explain it.
    fn stalled_election(&self) -> Option<&(Time, String)> {
        let RunState { node_failures, failed_recovery, played, .. } = self.state;
        let has_crash = node_failures.iter().any(|failure| !failure.was_exit_allowed);
        let is_explained = has_crash || failed_recovery.is_some() || self.observed.harness_failure.is_some();
        if is_explained { None } else { played.elections.stalled.as_ref() }
    }

    fn end(&self) -> Duration {
        self.recorder.time().since(Time::default())
    }

    /// True if the fault schedule ran to completion. False if the run was interrupted or the online check
    /// found a violation, in which case faults may be missing or cut short.
    fn has_all_faults(&self) -> bool {
        self.checked.found_online.is_none() && !self.state.interrupted
    }

    fn untested(&self) -> Vec<Untested> {
        if !self.has_all_faults() {
            return Vec::new();
        }
        untested(&self.plan.faults.names(), &self.state.played)
    }

    /// Returns the reasons why the run hasn't tested the requested faults.
    fn fault_doubts(&self, untested: &[Untested]) -> Vec<Doubt> {
        let Facts { plan, state: RunState { played, .. }, .. } = *self;
        if plan.faults.is_empty() {
            return Vec::new();
        }
        if let Some(why) = played.requests.doubt().or_else(|| without_effect(played)) {
            let is_bypassed = !played.bypassed_kinds.is_empty();
            let reason = if is_bypassed { Reason::DiskBypassed } else { Reason::FaultUntested };
            return vec![reason.because(why)];
        }

        let required = RequiredFault::all(plan);
        let mut doubts = required.iter().filter_map(|fault| fault.doubt(played)).collect_vec();
        if plan.faults.sweeps_requests() && !plan.injection.shares_requests {
            let mut all = plan.injection.earlier_requests.clone();
            all.merge(played.requests.table.rows());
            doubts.extend(all.describe_gaps().map(|gaps| Reason::WritesUntested.because(gaps)));
        }
        if plan.checks.strict {
            let is_optional = |kind: &&Untested| !required.contains(&RequiredFault::Kind(kind.fault.clone()));
            for kind in untested.iter().filter(is_optional) {
                doubts.push(Reason::FaultUntested.because(format!("requested but not tested: {kind}")));
            }
        }
        doubts
    }

    /// Returns a message if some command never succeeded. A slow command runs too rarely for
    /// [`never_acknowledged`].
    fn failing_command(&self) -> Option<String> {
        let mut commands = self.plan.layout.repeated_commands();
        let name = commands.find(|name| self.tally.by_f.get(*name).is_some_and(|counts| counts.ok == 0))?;
        let error = self.recorder.with_log(|log| log.last_error_of(name).map(str::to_owned))?;
        Some(format!("the command of `{name}` never succeeded; the last error: {error}"))
    }

    /// Returns the reasons why the run is inconclusive even if the checkers find no violation, for example
    /// that no fault had an effect.
    fn doubts(&self, untested: &[Untested], has_contradiction: bool) -> Vec<Doubt> {
        let Facts { plan, state, checked, .. } = *self;
        let mut doubts = state.doubts.clone();
        if self.has_all_faults() {
            doubts.extend(state.played.requests.missed_step_doubt());
            doubts.extend(self.fault_doubts(untested));
        }
        let mut add = |reason: Reason, sentences: &mut dyn Iterator<Item = String>| {
            doubts.extend(sentences.map(|sentence| reason.because(sentence)));
        };
        if self.has_all_faults() {
            // Ignore the last missing failover if the run stopped waiting for it because the machine ran
            // short of memory or disk space.
            let failovers = &state.played.failovers;
            let unfinished = usize::from(failovers.was_cut_short && state.shortage.is_some());
            add(Reason::NoFailover, &mut failovers.missing.iter().dropping_back(unfinished).cloned());
            add(Reason::ElectionCutShort, &mut state.played.elections.cut_short.iter().cloned());
        }
        add(
            Reason::NoFailover,
            &mut self.stalled_election().into_iter().map(|(_, sentence)| sentence.clone()),
        );
        add(Reason::HarnessFailed, &mut state.suspected_hang.iter().cloned());
        let never_succeeded = self.failing_command().or_else(|| never_acknowledged(self.tally));
        add(Reason::OpNeverSucceeded, &mut never_succeeded.into_iter());
        add(
            Reason::OutputUnsearched,
            &mut unsearched_for_findings(&self.observed.logs, &plan.layout).into_iter(),
        );
        if has_contradiction {
            return doubts;
        }

        // The online check found a violation, but the final check didn't. Either one of them is wrong, or the
        // final check ran out of time or memory.
        let found = checked.found_online.iter();
        add(
            Reason::ChecksDisagree,
            &mut found.map(|sentence| format!("the check during the run found: {sentence}")),
        );
        // Once a violation has been found, it no longer matters whether the run tested enough.
        if self.recorder.violations().is_empty() {
            add(Reason::TooFewOps, &mut checked.unproven.iter().cloned());
            let has_undecided_invariant = checked.invariants.iter().any(|one| one.verdict == Ruling::Unknown);
            let reason =
                if has_undecided_invariant { Reason::InvariantUndecided } else { Reason::ResultsUnchecked };
            // Skip the checker's warning about unchecked results (`caveat`) if the run had too few
            // operations, which already explains it. Always report an undecided invariant.
            if checked.unproven.is_none() || has_undecided_invariant {
                add(reason, &mut checked.caveat.iter().cloned());
            }
        }
        doubts
    }
}

/// Keeps one finding for each bug, and adds the signatures of its duplicates to its `former_signatures`.
///
/// A crash and a failed restart with the same error count as one bug. They differ only in whether the node
/// responded before it exited.
fn merge_duplicates(findings: Vec<Finding>, roles: &Roles) -> Vec<Finding> {
    let restarts = findings.iter().filter(|finding| finding.kind == Kind::Restart).cloned().collect_vec();
    let mut merged: Vec<Finding> = Vec::new();
    for finding in findings {
        let main =
            restarts.iter().find(|restart| duplicates_restart(&finding, restart, roles)).unwrap_or(&finding);
        let position = merged.iter().position(|kept| kept.signature == main.signature);
        let position = position.unwrap_or_else(|| {
            merged.push(main.clone());
            merged.len() - 1
        });
        let kept = &mut merged[position];
        for name in finding.former_signatures.into_iter().chain([finding.signature]) {
            if name != kept.signature && !kept.former_signatures.contains(&name) {
                kept.former_signatures.push(name);
            }
        }
    }
    merged
}

/// True if `finding` is a crash that duplicates the failed `restart`. On the same node, both must have exited
/// in the same way. Different nodes must have the same role and error message.
fn duplicates_restart(finding: &Finding, restart: &Finding, roles: &Roles) -> bool {
    if finding.kind != Kind::Crash {
        return false;
    }
    if finding.nodes == restart.nodes {
        return finding.may_have_name(&restart.signature, Naming::Current);
    }
    let role_of = |names: &[String]| {
        roles
            .as_slice()
            .iter()
            .position(|role| role.nodes().iter().any(|node| names.contains(&node.to_string())))
    };
    role_of(&finding.nodes) == role_of(&restart.nodes)
        && finding.has_name(&restart.signature, Naming::Current)
}

/// Returns a reason for an *unknown* verdict if no checker ran, or if a checker ran out of time or memory.
fn undecided(checks: &[Check]) -> Option<Doubt> {
    if checks.is_empty() {
        return Some(Reason::TooFewOps.because("this workload has no checker yet"));
    }
    let why = checks.iter().find_map(|check| match check.verdict {
        Verdict::Unknown { why: Why::OutOfTime } => Some("the checker ran out of time"),
        Verdict::Unknown { why: Why::OutOfMemory } => Some("the checker ran out of memory"),
        Verdict::Valid { .. } | Verdict::Invalid { .. } => None,
    })?;
    Some(Reason::CheckUndecided.because(why))
}

/// Returns a message for each node that has `output.findings` patterns, but whose output could not be
/// searched completely.
fn unsearched_for_findings(logs: &LogReport, layout: &Layout) -> Vec<String> {
    let has_findings = |node| layout.output_patterns.get(&node).is_some_and(OutputPatterns::has_findings);
    logs.unsearched().filter(|(node, _)| has_findings(*node)).map(|(_, doubt)| doubt).collect()
}

/// Returns a message if some kind of op was invoked often and never succeeded.
pub(super) fn never_acknowledged(tally: &Tally) -> Option<String> {
    let never = tally
        .by_f
        .iter()
        .find(|(_, counts)| counts.ok == 0 && counts.fail + counts.info >= ATTEMPTS_WITHOUT_SUCCESS);
    never
        .map(|(f, counts)| format!("none of {} `{f}` operations was acknowledged", counts.fail + counts.info))
}
