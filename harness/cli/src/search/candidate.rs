//! The reducer's working copy of a case, with the faults as an editable list of steps.

use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{End, FaultEntry, RequestFault, Roles, Schedule, Start, Step, Time, Trigger, Wait};
use runner::{RealRun, ScriptedOp};

use super::recorded::duration;
use crate::case::Case;
use crate::conditions::requests::{MAX_REDUCED_STEPS, waits_for};
use crate::long_faults::span;

/// The longest gap between faults in a reduced schedule. The reducer shortens longer gaps.
pub(super) const MAX_GAP: Duration = Duration::from_secs(1);
pub(super) const SCHEDULE: &str = "schedule.toml";

/// A case with at most this many request faults runs long enough to inject each of them at least twice. A
/// case with more faults may only have time to inject each once.
pub(super) const SMALL_GROUP: usize = 8;
/// The number of kills at different requests to try in one run. Each restart takes a few seconds.
pub(super) const KILLS_PER_RUN: usize = 4;
/// The number of consecutive reruns that must fail for a case to count as a reliable reproduction.
pub(super) const CONFIRMATIONS: usize = 3;
/// The number of times that the rarest targeted request should occur in a run. The run is extended for this,
/// up to `MAX_WAIT`.
const OCCURRENCES: u32 = 5;
const MAX_WAIT: Duration = Duration::from_secs(45);
/// The minimum time limit of a case with repeating steps. Its last `COOL_DOWN` has no faults.
const MIN_TIME_LIMIT: Duration = Duration::from_secs(13);
const COOL_DOWN: Duration = Duration::from_secs(3);
/// The delay before the next step after a network fault. `RESTART_GAP` applies after a killed node restarts.
const NETWORK_GAP: Duration = Duration::from_millis(500);
const RESTART_GAP: Duration = Duration::from_millis(2500);
/// The pause between two rounds of repeating faults. It gives the system time to complete a retry or fire a
/// timer.
const ROUND_GAP: Duration = Duration::from_secs(1);

pub(super) fn repeats_at_request(step: &Step) -> bool {
    step.every.is_some() && step.request_fault().is_some()
}

/// Returns the duration of a step's fault, or zero if the step has an end time instead.
pub(super) fn lasting(step: &Step) -> Duration {
    match step.end {
        End::Lasting(wait) => wait.mean().duration(),
        End::Until(_) => Duration::ZERO,
    }
}

/// A test case that the reducer edits, with its faults as a list of schedule steps.
#[derive(Clone)]
pub(super) struct Candidate {
    /// The case without its faults and time limit. The reducer may change the harness-generated flags and the
    /// operations in it, but not the user's flags.
    pub(super) base: Case,
    pub(super) steps: Vec<Step>,
    /// The roles of the original cluster. The node IDs in `steps` refer to these, even after the reducer has
    /// removed nodes.
    pub(super) roles: Roles,
    pub(super) time_limit: Duration,
}

impl Candidate {
    /// Returns the case to run.
    pub(super) fn to_case(&self) -> Case {
        let mut case = self.base.clone();
        case.generated.common.time_limit = Some(self.time_limit.as_secs_f64());
        if !self.steps.is_empty() {
            let mut schedule = Schedule::from(self.steps.clone());
            if self.steps.iter().all(repeats_at_request) {
                schedule.until = Some(Time::default().after(self.time_limit.saturating_sub(COOL_DOWN)));
            }
            case.schedule = Some(schedule.to_toml_by_role(&self.roles));
        }
        case
    }

    /// Returns a case that injects these request faults in rotation, and lasts at least `min_time`. The
    /// faults repeat, because a single injection may hit a harmless request, such as a duplicate.
    pub(super) fn repeating(&self, mut steps: Vec<Step>, min_time: Duration) -> Candidate {
        // A kill can hide the reaction to another fault, so kills come last.
        let is_kill = |step: &Step| step.request_fault() == Some(RequestFault::Kill);
        steps.sort_by_key(is_kill);
        let mut offset = Duration::ZERO;
        for step in &mut steps {
            step.start = Start::At(Time::default().after(MAX_GAP + offset));
            step.start_cue = None;
            if matches!(step.end, End::Until(_)) {
                step.end = End::Lasting(Wait::Exactly(span(MAX_GAP)));
            }
            offset += if is_kill(step) { lasting(step) + RESTART_GAP } else { NETWORK_GAP };
        }
        let period = steps.iter().map(lasting).fold(offset, Duration::max) + ROUND_GAP;
        for step in &mut steps {
            step.every = Some(Wait::Exactly(span(period)));
        }
        let rounds: u32 = match steps.len() {
            count if count <= MAX_REDUCED_STEPS => 3,
            count if count <= SMALL_GROUP => 2,
            _ => 1,
        };
        let time_limit = (MAX_GAP + period * rounds + COOL_DOWN).max(min_time).max(MIN_TIME_LIMIT);
        Candidate { base: self.base.clone(), steps, roles: self.roles.clone(), time_limit }
    }

    /// Returns a case that repeats these steps. Its time limit is extended so that the rarest targeted
    /// request can occur several times, based on that request's frequency in `run`.
    pub(super) fn repeating_long_enough(&self, steps: &[Step], run: &RealRun) -> Candidate {
        let rows = run.details.requests.rows().iter().filter(|row| !row.is_placeholder());
        let awaited = rows.filter(|row| steps.iter().any(|step| waits_for(step, row, &self.roles)));
        let seen = awaited.filter_map(|row| u32::try_from(row.seen).ok()).min();
        let interval = seen.and_then(|seen| duration(run).checked_div(seen)).unwrap_or_default();
        // Allow less time for a group of steps than for a single step. Nearly every group targets some rare
        // request, and waiting for it in every run would use up the reducer's budget.
        let limit = if steps.len() == 1 { MAX_WAIT } else { MAX_WAIT / 2 };
        let wait = Duration::from_secs((interval * OCCURRENCES).min(limit).as_secs());
        self.repeating(steps.to_vec(), wait)
    }

    /// Returns a case that injects each fault at every request of the role that it is paired with. The case
    /// doesn't have to reach all of these requests to pass.
    pub(super) fn sweep<'a>(
        &self,
        faults: impl IntoIterator<Item = (RequestFault, &'a str)>,
        time_limit: Duration,
    ) -> Case {
        let entries =
            faults.into_iter().unique().map(|(fault, from)| FaultEntry::new(fault.sweep_name(), Some(from)));
        let mut case = self.repeating(Vec::new(), time_limit).to_case();
        case.generated.common.nemesis = Some(entries.collect_vec().into());
        case.shares_requests = true;
        case
    }

    pub(super) fn set_ops(&mut self, ops: &[ScriptedOp]) {
        self.base.ops = Some(ops.to_vec());
        let op_times = ops.iter().map(|op| Duration::from_nanos(op.time));
        let fault_ends = self.steps.iter().filter_map(|step| match step.end {
            End::Until(until) => Some(until.since(Time::default())),
            End::Lasting(_) => None,
        });
        self.time_limit = op_times.chain(fault_ends).max().unwrap_or_default() + MAX_GAP;
    }

    /// Replaces the steps without changing their times.
    pub(super) fn replace_steps(&mut self, steps: &[Step]) {
        self.steps = steps.to_vec();
        // Remove any reference to the previous fault from the new first step.
        if let Some(first) = self.steps.first_mut() {
            first.hits_previous = false;
            if let Some(cue) = &mut first.start_cue
                && cue.trigger != Trigger::Recovered
            {
                cue.trigger = Trigger::Serving;
            }
        }
    }

    /// Replaces the steps. If they all have fixed times, also shortens the gaps between them to `MAX_GAP`,
    /// and ends the run shortly after the last step.
    pub(super) fn set_steps(&mut self, steps: &[Step]) {
        self.replace_steps(steps);
        let time_of = |step: &Step| if let Start::At(at) = step.start { Some(at) } else { None };
        if steps.iter().any(|step| time_of(step).is_none()) {
            return;
        }
        self.steps.sort_by_key(time_of);
        let mut healed = Time::default();
        let mut shift = 0;
        for step in &mut self.steps {
            let (Start::At(at), End::Until(until)) = (&mut step.start, &mut step.end) else { return };
            shift += (at.0 - shift).saturating_sub(healed.after(MAX_GAP).0);
            at.0 -= shift;
            until.0 -= shift;
            healed = healed.max(*until);
        }
        if !self.steps.is_empty() {
            self.time_limit = healed.after(MAX_GAP).since(Time::default());
        }
    }
}

#[cfg(test)]
mod tests {
    use nemesis::{Aim, Kind};

    use super::*;
    use crate::conditions::requests::tests::{kill_at, roles};

    #[test]
    fn gaps_are_closed_and_overlaps_stay() {
        let step = |at, until| {
            Step::once(
                Start::At(Time::seconds(at)),
                End::Until(Time::seconds(until)),
                Aim::telling(Kind::Kill),
            )
        };
        let mut case = Candidate {
            base: Case::default(),
            steps: Vec::new(),
            roles: Roles::single(nemesis::cluster(3)),
            time_limit: Duration::ZERO,
        };
        case.set_steps(&[step(12, 13), step(10, 15), step(30, 32)]);
        assert_eq!(case.steps, [step(1, 6), step(3, 4), step(7, 9)]);
        assert_eq!(case.time_limit, Duration::from_secs(10));
    }

    #[test]
    fn step_at_a_request_repeats_and_leaves_time_to_recover() {
        let empty = Candidate {
            base: Case::default(),
            steps: Vec::new(),
            roles: roles(),
            time_limit: Duration::ZERO,
        };
        let case = empty.repeating(vec![kill_at("COMMIT")], Duration::from_secs(20)).to_case();
        let schedule = Schedule::parse(&case.schedule.unwrap(), &roles()).unwrap();
        assert_eq!(schedule.steps[0].every, Some("3600ms".parse().unwrap()));
        assert_eq!(schedule.until, Some(Time::seconds(17)));
    }
}
