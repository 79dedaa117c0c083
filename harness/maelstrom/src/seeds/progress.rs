//! Distinguishes a stuck cluster from one that is slow or overwhelmed by faults.
//!
//! These look the same in one short run, so the case is run again, either for longer or without faults.

use report::exit::CliError;

use super::trials::Trials;
use crate::course::{self, MAJORITY_TIME, RequiredProgress};
use crate::driver::{DriverVerdict, Ending, Finding, PlannedFault, Record, SECOND, Stall, Workload};
use crate::search::{Case, Run};

/// If the majority side of a partition stalls, the first rerun extends the partition by this much.
const SHORT_EXTENSION: u64 = 5 * SECOND;

impl Trials<'_> {
    /// True if some kind of op never succeeded under the faults, but succeeds without them. That isn't the
    /// program's fault: a few fault mixes prevent even a correct program from making progress.
    pub(super) fn is_overwhelmed(&self, case: &Case, run: &Run) -> Result<bool, CliError> {
        let lacks_success = |run: &Run| run.finding().is_some_and(|finding| finding.rule == "no-success");
        // Don't blame the program when replaying fixed ops in real time. A reduced case has so few ops that
        // they may all fall within an election.
        if lacks_success(run) && !self.is_virtual && case.script.ops.is_some() {
            return Ok(true);
        }
        if !lacks_success(run) || case.script.faults.is_empty() {
            return Ok(false);
        }
        let mut calm = case.clone();
        calm.script.faults.clear();
        Ok(!lacks_success(&self.run_case(&calm)?))
    }

    /// True if the run should be extended to see whether the cluster recovers. That is the case if the test
    /// requires progress, and the run ended in a stall without a more serious finding. A case with a fixed
    /// list of ops can't be extended.
    pub(super) fn may_be_stuck(&self, case: &Case, run: &Run) -> bool {
        let is_required = self.test.settings.needs_progress && !case.settings.needs_progress;
        // Treat a malformed message or a dead thread as minor, because a stall may affect far more ops.
        let is_minor = |finding: &Finding| {
            let mut protocol_errors = run.record.protocol_errors.iter();
            finding.rule == "dead-thread"
                || protocol_errors.any(|protocol_error| protocol_error.rule == finding.rule)
        };
        let is_worst = run.results.findings().all(is_minor) && run.record.ending == Ending::Complete;
        is_required && is_worst && case.script.ops.is_none() && run.results.stall.is_some()
    }

    /// Repeats a stalled run, letting it continue past its time limit. Returns the longer run if the cluster
    /// stays stuck or the additional ops show a violation. Otherwise returns the original run.
    pub(super) fn await_recovery(&self, case: Case, mut run: Run) -> Result<(Case, Run), CliError> {
        let mut longer_case = case.clone();
        longer_case.settings.needs_progress = true;
        let longer = self.run_case(&longer_case)?;

        let is_same_stall = |stall: &Stall| stall.since < case.settings.time_limit;
        let is_stuck = longer.results.stall.as_ref().is_some_and(is_same_stall)
            && longer.results.verdict != DriverVerdict::Valid;
        if is_stuck || longer.finding().is_some_and(|finding| finding.rule != "no-progress") {
            return Ok((longer_case, longer));
        }
        run.results.stall = longer.results.stall.filter(is_same_stall);
        Ok((case, run))
    }

    /// For each partition whose majority side made no progress, reruns the case with that partition extended.
    /// Returns the first extended run that is not valid.
    pub(super) fn await_majorities(&self, case: &Case, run: &Run) -> Result<Option<(Case, Run)>, CliError> {
        let is_strict_register = case.settings.strict && case.settings.workload == Workload::LinKv;
        let is_implied = is_strict_register && self.test.is_mixed && self.test.rules.is_empty();
        let Some(duty) = self.test.majority.or(is_implied.then_some(RequiredProgress::Commit)) else {
            return Ok(None);
        };
        if run.finding().is_some() || run.record.ending != Ending::Complete {
            return Ok(None);
        }
        for partition in duty.suspects(&run.record) {
            if let Some(longer) = self.await_majority(case, &run.record, &partition, duty)? {
                return Ok(Some(longer));
            }
        }
        Ok(None)
    }

    fn await_majority(
        &self,
        case: &Case,
        record: &Record,
        partition: &PlannedFault,
        duty: RequiredProgress,
    ) -> Result<Option<(Case, Run)>, CliError> {
        let faults = &record.script.faults;
        let run_with = |faults: Vec<PlannedFault>| {
            let mut other = case.clone();
            other.settings.time_limit = faults.last().map_or(0, |last| last.until);
            other.settings.needs_progress = false;
            other.settings.awaits_recovery = false;
            other.settings.needs_successes = false;
            other.script.faults = faults;
            // Generate the ops, because a fixed list would run out before the extension.
            other.script.ops = None;
            self.run_case(&other).map(|run| (other, run))
        };

        // Try a short extension first, because most stalled majorities are just slightly slow.
        let (short_case, short) = run_with(course::extended(faults, partition, SHORT_EXTENSION))?;
        if short.finding().is_some() {
            return Ok(Some((short_case, short)));
        }
        if duty.is_done_at_end(&short.record) {
            return Ok(None);
        }

        // A store with a fixed primary may legitimately stall while the primary is cut off. So unless the
        // test requires majority progress, report the stall only if the store can work without the minority.
        // Either it did so earlier in the run, or it does so in a rerun with only this partition.
        let has_served_before = course::has_served_without_minority(record, partition);
        if self.test.majority.is_none() && !has_served_before {
            let alone =
                PlannedFault::new(partition.from, partition.from + SHORT_EXTENSION, partition.fault.clone());
            if !duty.is_done_at_end(&run_with(vec![alone])?.1.record) {
                return Ok(None);
            }
        }
        let (long_case, mut long) = run_with(course::extended(faults, partition, MAJORITY_TIME))?;
        if long.results.verdict == DriverVerdict::Valid
            && let Some(mut finding) = duty.check(&long.record)
        {
            finding.sentence += if has_served_before {
                "; earlier in the run, writes succeeded without the nodes that were cut off"
            } else {
                "; without the earlier faults, they do"
            };
            long.results.verdict = DriverVerdict::Invalid(finding);
        }
        Ok((long.results.verdict != DriverVerdict::Valid).then_some((long_case, long)))
    }
}
