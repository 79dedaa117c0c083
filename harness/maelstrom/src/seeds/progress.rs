//! Distinguishes a stuck cluster from one that is slow or overwhelmed by faults.
//!
//! These look the same in one short run, so the case is run again, either for longer or without faults.

use frontend::exit::Refusal;
use maelstrom_core::{Ending, Finding, PlannedFault, Record, SECOND, Stall, Verdict, Workload};
use maelstrom_search::{Case, Run};

use super::trials::Trials;
use crate::course::{self, Duty, MAJORITY_TIME};

/// The length of the first extension of a partition whose majority has stalled.
const SHORT_EXTENSION: u64 = 5 * SECOND;

impl Trials<'_> {
    /// True if some kind of op never succeeded under the faults, but succeeds without them. That isn't the
    /// program's fault: a few fault mixes prevent even a correct program from making progress.
    pub(super) fn is_overwhelmed(&self, case: &Case, run: &Run) -> Result<bool, Refusal> {
        let lacks_success = |run: &Run| run.finding().is_some_and(|finding| finding.rule == "no-success");
        // In real time, the few ops of a reduced case may all coincide with an election.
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

    /// True if a run has ended in a stall although progress is required, and has no worse problem. Ops from a
    /// list can't continue, so they never qualify.
    pub(super) fn may_be_stuck(&self, case: &Case, run: &Run) -> bool {
        let is_required = self.test.settings.needs_progress && !case.settings.needs_progress;
        // A stall may affect far more ops than a malformed message or a dead thread does.
        let is_minor = |finding: &Finding| {
            let mut complaints = run.record.complaints.iter();
            finding.rule == "dead-thread" || complaints.any(|complaint| complaint.rule == finding.rule)
        };
        let is_worst = run.results.findings().all(is_minor) && run.record.ending == Ending::Complete;
        is_required && is_worst && case.script.ops.is_none() && run.results.stall.is_some()
    }

    /// Repeats a run, and lets it go on after its time limit. Returns that longer run if the cluster stays
    /// stuck, or if the additional ops show a violation.
    pub(super) fn await_recovery(&self, case: Case, mut run: Run) -> Result<(Case, Run), Refusal> {
        let mut longer_case = case.clone();
        longer_case.settings.needs_progress = true;
        let longer = self.run_case(&longer_case)?;

        let is_same_stall = |stall: &Stall| stall.since < case.settings.time_limit;
        let is_stuck = longer.results.stall.as_ref().is_some_and(is_same_stall)
            && longer.results.verdict != Verdict::Valid;
        if is_stuck || longer.finding().is_some_and(|finding| finding.rule != "no-progress") {
            return Ok((longer_case, longer));
        }
        run.results.stall = longer.results.stall.filter(is_same_stall);
        Ok((case, run))
    }

    /// Reruns the case with more time for each stalled majority. Returns the first extended run that is not
    /// valid.
    pub(super) fn await_majorities(&self, case: &Case, run: &Run) -> Result<Option<(Case, Run)>, Refusal> {
        let is_strict_register = case.settings.strict && case.settings.workload == Workload::LinKv;
        let is_implied = is_strict_register && self.test.is_mixed && self.test.rules.is_empty();
        let Some(duty) = self.test.majority.or(is_implied.then_some(Duty::Commit)) else { return Ok(None) };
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
        duty: Duty,
    ) -> Result<Option<(Case, Run)>, Refusal> {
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

        // Most majorities are only a little slow, which a short extension shows.
        let (short_case, short) = run_with(course::extended(faults, partition, SHORT_EXTENSION))?;
        if short.finding().is_some() {
            return Ok(Some((short_case, short)));
        }
        if duty.is_done_at_end(&short.record) {
            return Ok(None);
        }

        // A store with a fixed primary doesn't promise this. That exemption ends if the store has already
        // served without these nodes, for example after a leader change, or if it serves when this partition
        // is its only fault.
        let has_served_before = course::has_served_without_minority(record, partition);
        if self.test.majority.is_none() && !has_served_before {
            let alone =
                PlannedFault::new(partition.from, partition.from + SHORT_EXTENSION, partition.fault.clone());
            if !duty.is_done_at_end(&run_with(vec![alone])?.1.record) {
                return Ok(None);
            }
        }
        let (long_case, mut long) = run_with(course::extended(faults, partition, MAJORITY_TIME))?;
        if long.results.verdict == Verdict::Valid
            && let Some(mut finding) = duty.check(&long.record)
        {
            finding.sentence += if has_served_before {
                "; earlier in the run, writes succeeded without the nodes that were cut off"
            } else {
                "; without the earlier faults, they do"
            };
            long.results.verdict = Verdict::Invalid(finding);
        }
        Ok((long.results.verdict != Verdict::Valid).then_some((long_case, long)))
    }
}
