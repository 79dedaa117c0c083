//! Repeats a run with only its [further faults](crate::search::further_faults), to look for a second bug with
//! the name of a known one.
//!
//! Kills at the other requests of a known sender need more evidence than one failure. A kill also interrupts
//! the sender's concurrent work, so a kill at any request triggers the known bug now and then. Such a kill
//! therefore shows a second bug only if it fails reliably on its own, which is the reducer's rule too.

use nemesis::Step;
use report::exit::CliError;
use report::{Finding, RequestTable, RunOutcome};
use runner::RealRun;

use super::{KnownFindings, has_new_bug};
use crate::case::{self, Case};
use crate::conditions::requests::{waits_for, was_hit};
use crate::search::candidate::{CONFIRMATIONS, Candidate, KILLS_PER_RUN};
use crate::search::further_faults::FurtherFaults;
use crate::search::process::Ended;
use crate::search::recorded::record_of;
use crate::search::variations::{FAULT_NOT_TESTED, TRIGGER_MISSING, allow_missed_steps};

/// The number of times to repeat a run without the known faults. Once is not enough in real time, where a
/// second bug may not appear in every run.
pub(super) const REPEATS: usize = 2;

/// The result of repeating a run without the faults that trigger the known findings.
pub(super) enum Repetition {
    Passed,
    Failed(Box<(Case, RunOutcome)>),
    Undecided,
    Interrupted,
}

impl KnownFindings {
    /// Tests whether the `further` faults of the run in `record` cause a violation without the faults of the
    /// known findings with this `name`. The `run` callback executes a case.
    pub(super) fn rerun(
        &self,
        further: &FurtherFaults,
        record: &RealRun,
        name: &str,
        run: &dyn Fn(&Case) -> Result<Ended, CliError>,
    ) -> Result<Repetition, CliError> {
        let FurtherFaults { rest, kills } = further;
        if !rest.steps.is_empty() || kills.is_empty() {
            let repeats = if rest.base.flags().virtual_time { 1 } else { REPEATS };
            match self.repeat(rest, repeats, name, run)? {
                Repetition::Passed => {}
                result => return Ok(result),
            }
        }

        // Try the kills in groups. If a group fails, try each of its kills alone.
        let try_kills = |steps: &[Step], attempts| {
            self.repeat_until_passed(&rest.repeating_long_enough(steps, record), attempts, name, run)
        };
        for group in kills.chunks(KILLS_PER_RUN) {
            if group.len() > 1 {
                match try_kills(group, 1)? {
                    Repetition::Passed => continue,
                    Repetition::Interrupted => return Ok(Repetition::Interrupted),
                    result if self.has_other_bug(&result)? => return Ok(result),
                    _ => {}
                }
            }
            for step in group.chunks(1) {
                match try_kills(step, CONFIRMATIONS)? {
                    Repetition::Passed => {}
                    result => return Ok(result),
                }
            }
        }
        Ok(Repetition::Passed)
    }

    /// Runs a case up to `attempts` times, until it passes or shows an unrelated bug. Prefers a failed run to
    /// an undecided one.
    fn repeat_until_passed(
        &self,
        candidate: &Candidate,
        attempts: usize,
        name: &str,
        run: &dyn Fn(&Case) -> Result<Ended, CliError>,
    ) -> Result<Repetition, CliError> {
        let mut failure = None;
        for _ in 0..attempts {
            match self.repeat(candidate, 1, name, run)? {
                Repetition::Undecided => {}
                result @ Repetition::Failed(_) if !self.has_other_bug(&result)? => failure = Some(result),
                result => return Ok(result),
            }
        }
        Ok(failure.unwrap_or(Repetition::Undecided))
    }

    /// True if the rerun has a violation that no known finding could explain.
    fn has_other_bug(&self, result: &Repetition) -> Result<bool, CliError> {
        let Repetition::Failed(failed) = result else { return Ok(false) };
        let (case, outcome) = &**failed;
        Ok(has_new_bug(outcome, &self.matches(case, outcome)?))
    }

    /// Runs a case up to `repeats` times, until it fails.
    fn repeat(
        &self,
        candidate: &Candidate,
        repeats: usize,
        name: &str,
        run: &dyn Fn(&Case) -> Result<Ended, CliError>,
    ) -> Result<Repetition, CliError> {
        let mut case = candidate.to_case();
        let mut has_passed = false;
        let mut requests = RequestTable::default();
        for _ in 0..repeats {
            let mut outcome = match run(&case)? {
                Ended::Outcome(outcome) => *outcome,
                Ended::Failure(_) => continue,
                Ended::Interrupted | Ended::NotStarted => return Ok(Repetition::Interrupted),
            };
            let mut matches = self.matches(&case, &outcome)?;
            matches.retain(|known| !known.is_ruled_out(name));
            if has_new_bug(&outcome, &matches) {
                case.file = outcome.directory.as_ref().map(|directory| directory.join(case::FILE));
                return Ok(Repetition::Failed(Box::new((case, outcome))));
            }
            self.move_out(&matches, 0, &mut outcome);
            // Accept steps that never fired. They may wait for requests from error handlers that only the
            // removed faults trigger.
            allow_missed_steps(&mut outcome);
            // The rerun passes if its only problem is that injected faults had no effect, since those can't
            // have caused the finding. After any other problem, it may have missed a second bug.
            let record = record_of(&outcome)?;
            let has_skipped_fault = record.as_ref().is_some_and(|run| !run.details.skipped.is_empty());
            let is_harmless = |doubt: &Finding| {
                doubt.signature == TRIGGER_MISSING
                    || (doubt.signature == FAULT_NOT_TESTED && !has_skipped_fault)
            };
            if outcome.findings().all(is_harmless) {
                has_passed = true;
                requests.merge(record.as_ref().map_or_default(|run| run.details.requests.rows()));
            }
        }
        let is_cleared = has_passed && !misses_important_request(candidate, &requests);
        Ok(if is_cleared { Repetition::Passed } else { Repetition::Undecided })
    }
}

/// True if a step of the case never fired, although the request or response that it waits for is a common
/// write.
fn misses_important_request(candidate: &Candidate, requests: &RequestTable) -> bool {
    candidate.steps.iter().any(|step| {
        let (Some(fault), Some(moment)) = (step.request_fault(), &step.moment) else { return false };
        let awaited = requests.rows().iter().filter(|row| waits_for(step, row, &candidate.roles));
        if awaited.clone().any(|row| was_hit(step, row)) {
            return false;
        }
        awaited.cloned().any(|mut row| {
            row.request(fault);
            row.gaps().any(|gap| gap.is_required && gap.fault == fault && gap.is_at_empty == moment.is_empty)
        })
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::conditions::requests::tests::{kill_at, roles, run_with};

    #[test]
    fn rerun_must_hit_the_writes_that_occur() {
        let steps = vec![kill_at("SET b")];
        let candidate =
            Candidate { base: Case::default(), steps, roles: roles(), time_limit: Duration::ZERO };
        let misses = |hits| misses_important_request(&candidate, &run_with("kill", hits).details.requests);
        assert!(misses(&[("SET b", 0)]));
        assert!(!misses(&[("SET b", 1)]));
        assert!(!misses(&[("SET c", 0)]), "only the removed faults may cause the request");
    }
}
